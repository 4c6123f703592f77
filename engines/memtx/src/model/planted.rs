//! Deliberate bugs that loom must detect. A failing model aborts its process, so each bug needs its own run:
//! `scripts/check-memory model` selects it with `CAIRN_FAULT` and requires the expected failure message.

use cairn_base::fault::switch_from_environment;

use super::explore::explore;
use super::stage::{Stage, get, row};
use crate::sync::{Arc, Guard, pin, unprotected};

/// Runs a reader at timestamp 1 concurrently with an update and with an insert that grows the node. `guard` pins the
/// epoch for the reader.
fn scene(guard: fn() -> Option<Guard>) {
    explore("planted", move || {
        let mut stage = Stage::with(&[b"ab", b"ac", b"ad", b"ae"]);
        let space = Arc::clone(&stage.space);
        loom::explore();
        let reader = loom::thread::spawn(move || {
            let guard = guard();
            // SAFETY: this is deliberately unsound without a guard, but under loom freed memory is retained.
            let guard = guard.as_ref().unwrap_or(unsafe { unprotected() });
            assert_eq!(get(&space, b"ab", 1, guard), Some(row(b"ab", 1)), "a row of the snapshot");
        });
        stage.put(b"ab", 2, 1);
        stage.put(b"af", 2, 1);
        stage.reclaim();
        reader.join().expect("the reader has said why");
        loom::stop_exploring();
        stage.end();
    });
}

/// Runs the smallest scenario that frees memory: a reader follows a chain to its end while the writer trims it.
fn small_scene() {
    explore("planted, small", || {
        let mut stage = Stage::with(&[b"k"]);
        stage.put(b"k", 2, 0);
        let space = Arc::clone(&stage.space);
        loom::explore();
        let reader = loom::thread::spawn(move || {
            let guard = pin();
            let newest = space.tree.find(b"k", &guard).expect("the key stays");
            assert!(newest.older().is_none_or(|older| older.key() == b"k"));
        });
        stage.sweep(b"k", 2);
        stage.free();
        reader.join().expect("the reader has said why");
        loom::stop_exploring();
        stage.end();
    });
}

/// Passes unless `CAIRN_FAULT` is set.
#[test]
fn a_bug_of_the_environment() {
    switch_from_environment("CAIRN_FAULT").expect("CAIRN_FAULT names a deliberate bug");
    small_scene();
    scene(|| Some(pin()));
}

#[test]
#[ignore = "a bug of the reader, which must fail: make model"]
fn a_reader_that_does_not_pin() {
    scene(|| None);
}
