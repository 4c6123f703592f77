//! A reader races the writer, which moves keys from the tree into blocks, and splits and joins blocks.

use cairn_engine_api::{Cursor, Direction, KeyRange, Timestamp};

use super::explore::explore;
use super::stage::{Stage, get};
use crate::cursor::SpaceCursor;
use crate::sync::{Arc, pin};

/// Checks that a reader sees exactly the one-byte keys of `expected` while the writer merges what `prepare` has left.
fn race_merge(name: &str, expected: &'static [u8], direction: Direction, prepare: fn(&mut Stage)) {
    explore(name, move || {
        let mut stage = Stage::with(&[]);
        prepare(&mut stage);
        let space = Arc::clone(&stage.space);
        loom::explore();
        let reader = loom::thread::spawn(move || {
            assert_eq!(get(&space, &expected[..1], 1, &pin()), Some(Vec::new()));
            let mut cursor = SpaceCursor::new(space, KeyRange::ALL, Timestamp(1), direction);
            let mut found = Vec::new();
            while let Some(entry) = cursor.next().expect("memory does not fail") {
                found.extend_from_slice(entry.key);
            }
            assert_eq!(found, expected);
        });
        stage.merge();
        stage.reclaim();
        reader.join().expect("the reader has said why");
        loom::stop_exploring();
        stage.end();
    });
}

#[test]
fn keys_move_to_the_first_block() {
    race_merge("blocks, first", b"ab", Direction::Forward, |stage| stage.write_entries(b"ab", b""));
}

#[test]
fn a_block_is_split() {
    race_merge("blocks, split", b"cba", Direction::Backward, |stage| {
        stage.write_entries(b"ac", b"");
        stage.merge();
        stage.write_entries(b"b", b"");
    });
}

#[test]
fn blocks_are_joined() {
    race_merge("blocks, join", b"c", Direction::Forward, |stage| {
        stage.write_entries(b"abc", b"");
        stage.merge();
        stage.write_entries(b"", b"ab");
    });
}

#[test]
fn keys_are_marked_as_deleted_under_an_older_snapshot() {
    explore("blocks, mark", || {
        let mut stage = Stage::with(&[]);
        stage.write_entries(b"ab", b"");
        stage.merge();
        let space = Arc::clone(&stage.space);
        loom::explore();
        let reader = loom::thread::spawn(move || assert_eq!(get(&space, b"b", 1, &pin()), Some(Vec::new())));
        stage.mark_deleted(b"b");
        stage.reclaim();
        reader.join().expect("the reader has said why");
        loom::stop_exploring();
        assert_eq!(get(&stage.space, b"b", 2, &pin()), None);
        stage.end();
    });
}
