//! Reads through the range cache equal RocksDB's own scans, and a hit reads no block.

use std::ops::Bound;
use std::sync::atomic::{AtomicU64, Ordering};

use cairn_engine_api::{
    Cursor, Direction, Engine, KeyRange, LogIndex, Op, Persisted, ResidentRead, SpaceId, SpaceOptions, Stamp, Timestamp,
};
use cairn_vinyl::{VINYL_CODE, Vinyl, VinylConfig};
use proptest::prelude::*;
use tempfile::TempDir;

const SPACES: [SpaceId; 2] = [SpaceId::new(VINYL_CODE, 1), SpaceId::new(VINYL_CODE, 2)];
/// The index and timestamp of the batch that loads the rows.
const LOADED: u64 = 2;

fn apply(vinyl: &Vinyl, index: u64, ops: &[Op<'_>]) {
    let stamp = Stamp { at: Timestamp(index), index: LogIndex(index), watermark: Timestamp::ZERO };
    vinyl.apply(ops, stamp).expect("a valid batch");
}

/// Opens an engine with the smallest cache. Both spaces have a row for each even key.
fn open(row_bytes: usize) -> (Vinyl, TempDir) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let config = VinylConfig { block_cache_bytes: 1 << 20, statistics: true, ..VinylConfig::default() };
    let vinyl = Vinyl::open(config, directory.path()).expect("a new directory");
    apply(&vinyl, 1, &SPACES.map(|space| Op::CreateSpace { space, options: SpaceOptions::default() }));
    let (keys, value) = ((0..128).map(|half| key(2 * half)).collect::<Vec<_>>(), &vec![0; row_bytes]);
    let puts: Vec<_> = keys.iter().flat_map(|key| SPACES.map(|space| Op::Put { space, key, value })).collect();
    apply(&vinyl, LOADED, &puts);
    (vinyl, directory)
}

/// Returns ascending keys, of which many directly follow their predecessor.
fn key(number: u8) -> Vec<u8> {
    [number / 3, 0, 0][..=usize::from(number % 3)].to_vec()
}

fn take(cursor: &mut dyn Cursor, limit: usize) -> Vec<(Vec<u8>, Vec<u8>)> {
    let next = || cursor.next().expect("resident rows").map(|entry| (entry.key.to_vec(), entry.value.to_vec()));
    std::iter::from_fn(next).take(limit).collect()
}

/// A scan and a point read, with a write while the scan is open.
#[derive(Clone, Debug)]
struct Step {
    space: SpaceId,
    bounds: (Bound<Vec<u8>>, Bound<Vec<u8>>),
    direction: Direction,
    limit: usize,
    /// The number of batches that the snapshot lacks.
    age: u64,
    key: Vec<u8>,
    /// Whether `key` is put or deleted, if either.
    puts: Option<bool>,
}

prop_compose! {
    fn step()(
        (space, is_forward) in (0..2usize, any::<bool>()),
        (start, written) in any::<(u8, u8)>(),
        length in prop_oneof![0..6u8, 0..90u8],
        kinds in (0..15u8, 0..15u8),
        limit in prop_oneof![0..8usize, Just(usize::MAX)],
        age in prop_oneof![Just(0), 0..40u64],
        puts in any::<Option<bool>>(),
    ) -> Step {
        let bound = |kind, number| match kind {
            0 => Bound::Unbounded,
            1..8 => Bound::Included(key(number)),
            _ => Bound::Excluded(key(number)),
        };
        let bounds = (bound(kinds.0, start), bound(kinds.1, start.saturating_add(length)));
        let direction = if is_forward { Direction::Forward } else { Direction::Backward };
        Step { space: SPACES[space], bounds, direction, limit, age, key: key(written), puts }
    }
}

fn check(row_bytes: usize, steps: &[Step]) {
    let (engine, mut newest) = (open(row_bytes), LOADED);
    let vinyl = &engine.0;
    for step in steps {
        let Step { space, bounds: (ref start, ref end), direction, limit, age, ref key, puts } = *step;
        let at = Timestamp(newest.saturating_sub(age).max(1));
        let range = KeyRange { start: start.as_ref().map(Vec::as_slice), end: end.as_ref().map(Vec::as_slice) };
        let mut cached = vinyl.scan_resident(space, range, at, direction).expect("a space");
        if let Some(puts) = puts {
            newest += 1;
            let value = &vec![newest as u8; row_bytes];
            apply(vinyl, newest, &[if puts { Op::Put { space, key, value } } else { Op::Delete { space, key } }]);
        }
        let mut stored = vinyl.scan(space, range, at, direction).expect("a space");
        assert!(take(&mut *cached, limit) == take(&mut *stored, limit), "the scan of {step:?}");

        let point = KeyRange { start: Bound::Included(key), end: Bound::Included(key) };
        let stored = take(&mut *vinyl.scan(space, point, at, direction).expect("a space"), 1).pop();
        let mut row = Vec::new();
        let is_found = vinyl.get(space, key, at, &mut row).expect("a space");
        assert!(is_found.then_some(row) == stored.map(|(_, row)| row), "the point read of {step:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 16, max_shrink_iters: 200, ..ProptestConfig::default() })]

    /// The larger rows overflow both a page and the cache.
    #[test]
    fn cached_reads_equal_stored_rows(is_large: bool, steps in prop::collection::vec(step(), 1..2000)) {
        check(if is_large { 1500 } else { 4 }, &steps);
    }
}

#[test]
fn scans_beside_the_writer_see_their_snapshots() {
    let (engine, applied) = (open(8), AtomicU64::new(LOADED));
    let (vinyl, space) = (&engine.0, SPACES[0]);
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for index in LOADED + 1..3000 {
                apply(vinyl, index, &[Op::Put { space, key: &key(index as u8 % 16), value: &index.to_be_bytes() }]);
                applied.store(index, Ordering::Release);
            }
        });
        while !writer.is_finished() {
            let at = Timestamp(applied.load(Ordering::Acquire));
            let cached = |at| vinyl.scan_resident(space, KeyRange::ALL, at, Direction::Forward).expect("a space");
            // This scan can see a running write, which must not reach older snapshots through its page.
            take(&mut *cached(Timestamp::MAX), 16);
            let mut stored = vinyl.scan(space, KeyRange::ALL, at, Direction::Forward).expect("a space");
            assert_eq!(take(&mut *cached(at), 16), take(&mut *stored, 16));
        }
    });
}

#[test]
fn a_repeated_scan_reads_no_block_even_after_a_write() {
    let engine = open(100);
    let (vinyl, space) = (&engine.0, SPACES[0]);
    vinyl.checkpoint(Persisted { index: LogIndex(LOADED), at: Timestamp(LOADED) }, &|_| {}).expect("a flush");
    take(&mut *vinyl.scan(space, KeyRange::ALL, Timestamp(LOADED), Direction::Forward).expect("a space"), usize::MAX);
    let scan = |at| {
        let before = vinyl.read_counters();
        let mut cursor = vinyl.scan_resident(space, KeyRange::ALL, Timestamp(at), Direction::Forward).expect("a space");
        (take(&mut *cursor, usize::MAX).len(), vinyl.read_counters() != before)
    };
    assert_eq!([LOADED; 3].map(scan), [(128, true), (128, true), (128, false)]);
    apply(vinyl, LOADED + 1, &[Op::Delete { space, key: &key(10) }]);
    assert_eq!([LOADED, LOADED + 1].map(scan), [(128, false), (127, false)]);
}
