//! The cache of deleted key ranges never hides a live row.

use cairn_engine_api::{Direction, Engine, KeyRange, LogIndex, Op, SpaceId, SpaceOptions, Stamp, Timestamp};
use cairn_vinyl::{VINYL_CODE, Vinyl, VinylConfig};

const SPACE: SpaceId = SpaceId::new(VINYL_CODE, 1);
/// Enough deleted rows for a scan to cache the range.
const DELETED: u32 = 50_000;

fn apply(vinyl: &Vinyl, index: u64, ops: &[Op<'_>]) {
    let stamp = Stamp { at: Timestamp(index), index: LogIndex(index), watermark: Timestamp::ZERO };
    vinyl.apply(ops, stamp).expect("a right batch");
}

#[test]
fn a_scan_that_began_before_a_batch_and_ran_after_it() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let vinyl = Vinyl::open(VinylConfig::default(), directory.path()).expect("a new directory");
    let keys: Vec<[u8; 4]> = (0..DELETED).map(u32::to_be_bytes).collect();
    apply(&vinyl, 1, &[Op::CreateSpace { space: SPACE, options: SpaceOptions::default() }]);
    apply(&vinyl, 2, &keys.iter().map(|key| Op::Put { space: SPACE, key, value: b"old" }).collect::<Vec<_>>());
    apply(&vinyl, 3, &keys.iter().map(|key| Op::Delete { space: SPACE, key }).collect::<Vec<_>>());

    // The timestamp of a reader that sees commits that the engine has not applied yet.
    let scan = || vinyl.scan(SPACE, KeyRange::ALL, Timestamp(4), Direction::Forward).expect("the space exists");
    let mut early = scan();
    apply(&vinyl, 4, &[Op::Put { space: SPACE, key: &keys[7], value: b"new" }]);
    assert!(early.next().expect("readable").is_none(), "it began before");
    let found = scan().next().expect("readable").map(|entry| entry.value.to_vec());
    assert_eq!(found.as_deref(), Some(&b"new"[..]));
}
