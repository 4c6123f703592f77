//! The conformance suite, and tests of the operations that the engine emulates on top of congee.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use cairn_base::key::{KeyOrder, KeyWriter};
use cairn_congee::{CONGEE_CODE, Congee};
use cairn_engine_api::{
    Direction, Engine, EngineError, KeyRange, LogIndex, Op, Persisted, SpaceId, SpaceOptions, Stamp, Timestamp,
};
use cairn_engine_testkit::EngineFactory;
use tempfile::TempDir;

const SPACE: SpaceId = SpaceId::new(CONGEE_CODE, 1);

struct Factory {
    directory: TempDir,
}

impl Factory {
    fn new() -> Self {
        Self { directory: tempfile::tempdir().expect("create a temporary directory") }
    }

    /// Opens the engine and stores `keys` at timestamp 1.
    fn open_with(&self, keys: &BTreeSet<Vec<u8>>) -> Arc<dyn Engine> {
        let engine = self.open().expect("open");
        let mut ops = vec![Op::CreateSpace { space: SPACE, options: SpaceOptions::default() }];
        ops.extend(keys.iter().map(|key| Op::Put { space: SPACE, key, value: b"row" }));
        engine.apply(&ops, stamp(1)).expect("apply");
        engine
    }
}

impl EngineFactory for Factory {
    fn open(&self) -> Result<Arc<dyn Engine>, EngineError> {
        Ok(Arc::new(Congee::open(self.directory.path())?))
    }

    /// Dropping the engine writes nothing, so it is equivalent to a crash.
    fn crash(&self, engine: Arc<dyn Engine>) -> Result<(), EngineError> {
        drop(engine);
        Ok(())
    }
}

cairn_engine_testkit::conformance_tests!(Factory::new());

fn stamp(n: u64) -> Stamp {
    Stamp { at: Timestamp(n), index: LogIndex(n), watermark: Timestamp(n) }
}

fn encoded(put: impl FnOnce(&mut KeyWriter<'_>)) -> Vec<u8> {
    let mut key = Vec::new();
    put(&mut KeyWriter::new(&mut key));
    key
}

fn bigint(value: i64) -> Vec<u8> {
    encoded(|key| key.put_i64(value, KeyOrder::ASC))
}

fn scan(engine: &dyn Engine, range: KeyRange<'_>, direction: Direction) -> Vec<Vec<u8>> {
    let mut cursor = engine.scan(SPACE, range, Timestamp::MAX, direction).expect("scan");
    std::iter::from_fn(|| cursor.next().expect("next").map(|entry| entry.key.to_vec())).collect()
}

/// Compares scans in both directions with `keys`, for bounds at the edges and spread over the whole set.
fn check_scans(keys: &BTreeSet<Vec<u8>>) {
    let factory = Factory::new();
    let engine = factory.open_with(keys);
    let samples = keys.iter().step_by(keys.len() / 4).chain(keys.last()).map(Vec::as_slice);
    let bounds: Vec<_> =
        samples.flat_map(|key| [Bound::Included(key), Bound::Excluded(key)]).chain([Bound::Unbounded]).collect();
    for &start in &bounds {
        for &end in &bounds {
            let range = KeyRange { start, end };
            let mut expected: Vec<_> = keys.iter().filter(|key| range.contains(key)).cloned().collect();
            assert_eq!(scan(engine.as_ref(), range, Direction::Forward), expected, "{range:?}");
            expected.reverse();
            assert_eq!(scan(engine.as_ref(), range, Direction::Backward), expected, "{range:?}");
        }
    }
}

#[test]
fn bigint_keys_scan_in_both_directions_including_the_extremes() {
    check_scans(&(-500..500).chain([i64::MIN, 1 << 40, i64::MAX - 1, i64::MAX]).map(bigint).collect());
}

#[test]
fn integer_keys_scan_in_both_directions_including_the_extremes() {
    let values = (-500..500).chain([i32::MIN, i32::MAX]);
    check_scans(&values.map(|value| encoded(|key| key.put_i32(value, KeyOrder::ASC))).collect());
}

#[test]
fn long_keys_with_a_common_prefix_scan_in_both_directions() {
    check_scans(&(0..1_000).map(|row| [bigint(row % 3), bigint(row)].concat()).collect());
}

/// The writer shifts the entries of a small tree node while the reader seeks into that node.
#[test]
fn a_scan_misses_no_key_during_concurrent_inserts_and_removals() {
    let factory = Factory::new();
    let (stable, transient) = (bigint(5), bigint(0));
    let engine = factory.open_with(&[bigint(1), stable.clone()].into());
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !done.load(Ordering::Acquire) {
                assert_eq!(scan(engine.as_ref(), KeyRange::from(&stable), Direction::Forward), [stable.as_slice()]);
            }
        });
        let written = (1..50_000).try_for_each(|n| {
            engine.apply(&[Op::Put { space: SPACE, key: &transient, value: b"" }], stamp(2 * n))?;
            engine.apply(&[Op::Delete { space: SPACE, key: &transient }], stamp(2 * n + 1))
        });
        done.store(true, Ordering::Release);
        written.expect("apply");
    });
}

#[test]
fn a_damaged_or_truncated_checkpoint_is_rejected() {
    let factory = Factory::new();
    factory.open_with(&(0..3).map(bigint).collect()).checkpoint(Persisted::default(), &|_| {}).expect("checkpoint");
    let path = factory.directory.path().join("rows.congee");
    let intact = std::fs::read(&path).expect("read");
    for offset in 0..intact.len() {
        let mut flipped = intact.clone();
        flipped[offset] ^= 1;
        for bytes in [&flipped[..], &intact[..offset]] {
            std::fs::write(&path, bytes).expect("write");
            assert!(matches!(factory.open(), Err(EngineError::Corrupt(_))), "offset {offset}");
        }
    }
}
