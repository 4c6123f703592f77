;; The fields of the WASI preview 1 adapter. `wasi.rs` adds the functions that only return an error.
(import "env" "memory" (memory 0))
(import "cairn:wasi/system" "write" (func $write (param i32 i32 i32)))
(import "cairn:wasi/system" "now" (func $now (result i64)))
(import "cairn:wasi/system" "random" (func $random (result i64)))

(func (export "fd_write") (param $fd i32) (param $vector i32) (param $count i32) (param $written i32) (result i32)
  (local $total i32)
  ;; EBADF, except for standard output and standard error.
  (if (i32.gt_u (i32.sub (local.get $fd) (i32.const 1)) (i32.const 1)) (then (return (i32.const 8))))
  (loop $next
    (if (local.get $count) (then
      (call $write (i32.eq (local.get $fd) (i32.const 2))
        (i32.load (local.get $vector)) (i32.load offset=4 (local.get $vector)))
      (local.set $total (i32.add (local.get $total) (i32.load offset=4 (local.get $vector))))
      (local.set $vector (i32.add (local.get $vector) (i32.const 8)))
      (local.set $count (i32.sub (local.get $count) (i32.const 1)))
      (br $next))))
  (i32.store (local.get $written) (local.get $total))
  (i32.const 0))

(func (export "clock_time_get") (param $clock i32) (param $precision i64) (param $time i32) (result i32)
  ;; EINVAL for the clocks of CPU time.
  (if (i32.gt_u (local.get $clock) (i32.const 1)) (then (return (i32.const 28))))
  (i64.store (local.get $time) (i64.mul (call $now) (i64.const 1000)))
  (i32.const 0))

(func (export "clock_res_get") (param $clock i32) (param $resolution i32) (result i32)
  (i64.store (local.get $resolution) (i64.const 1000))
  (i32.const 0))

(func (export "random_get") (param $buffer i32) (param $length i32) (result i32)
  (loop $next
    (if (local.get $length) (then
      (local.set $length (i32.sub (local.get $length) (i32.const 1)))
      (i64.store8 (i32.add (local.get $buffer) (local.get $length)) (call $random))
      (br $next))))
  (i32.const 0))

(func (export "args_sizes_get") (export "environ_sizes_get") (param $count i32) (param $bytes i32) (result i32)
  (i32.store (local.get $count) (i32.const 0))
  (i32.store (local.get $bytes) (i32.const 0))
  (i32.const 0))

(func (export "args_get") (export "environ_get") (param i32 i32) (result i32) (i32.const 0))
(func (export "sched_yield") (result i32) (i32.const 0))
(func (export "proc_exit") (param i32) (unreachable))
