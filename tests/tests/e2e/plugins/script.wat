;; A plugin that uses WASI. Every function handler prints and executes each of its text arguments, whether or not the
;; earlier ones have failed, and returns the time in nanoseconds.
(module
  (import "cairn:plugin/host@0.1.0" "ask" (func $ask (param i32 i32 i32 i64 i32 i32 i32 i32 i32 i32 i32 i32 i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "clock_time_get" (func $time (param i32 i64 i32) (result i32)))
  (import "wasi_snapshot_preview1" "random_get" (func $random (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_prestat_get" (func $directory (param i32 i32) (result i32)))
  (memory (export "memory") 4)
  ;; The reply ok(nothing) is at 64, and ok(value(integer)) at 128.
  (data (i32.const 136) "\01")
  (data (i32.const 144) "\02")
  (global $free (mut i32) (i32.const 1024))
  (func (export "cabi_realloc") (param i32 i32 i32) (param $size i32) (result i32)
    (global.get $free)
    (global.set $free (i32.and (i32.add (i32.add (global.get $free) (local.get $size)) (i32.const 7)) (i32.const -8))))
  (func (export "handle") (param $params i32) (result i32) (local $value i32) (local $left i32)
    (if (i32.load8_u offset=8 (local.get $params)) (then (return (i32.const 64))))
    (if (i32.ne (call $directory (i32.const 3) (i32.const 256)) (i32.const 8)) (then (unreachable)))
    (drop (call $random (i32.const 512) (i32.const 8)))
    (if (i64.eqz (i64.load (i32.const 512))) (then (unreachable)))
    (local.set $value (i32.load offset=12 (local.get $params)))
    (local.set $left (i32.load offset=16 (local.get $params)))
    (loop $next
      (if (local.get $left) (then
        (if (i32.load8_u (local.get $value)) (then
          (drop (call $write (i32.const 1) (i32.add (local.get $value) (i32.const 8)) (i32.const 1) (i32.const 256)))
          (call $ask (i32.const 1) (i32.load offset=8 (local.get $value)) (i32.load offset=12 (local.get $value))
            (i64.const 0) (i32.const 0) (i32.const 0) (i32.const 0) (i32.const 0) (i32.const 0) (i32.const 0)
            (i32.const 0) (i32.const 0) (i32.const 256))))
        (local.set $value (i32.add (local.get $value) (i32.const 16)))
        (local.set $left (i32.sub (local.get $left) (i32.const 1)))
        (br $next))))
    (drop (call $time (i32.const 0) (i64.const 0) (i32.const 152)))
    (i32.const 128)))
