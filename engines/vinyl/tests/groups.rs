//! Batches that are written together keep their own timestamps.

use cairn_engine_api::{Engine, LogIndex, Op, Persisted, SpaceId, SpaceOptions, Stamp, Timestamp};
use cairn_vinyl::{VINYL_CODE, Vinyl, VinylConfig};

const SPACE: SpaceId = SpaceId::new(VINYL_CODE, 1);

fn stamp(index: u64) -> Stamp {
    Stamp { at: Timestamp(index), index: LogIndex(index), watermark: Timestamp::ZERO }
}

#[test]
fn a_group_keeps_its_versions_and_skips_applied_batches() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let vinyl = Vinyl::open(VinylConfig::default(), directory.path()).expect("a new directory");
    let put = |value: &'static [u8]| [Op::Put { space: SPACE, key: b"k", value }];
    let create = [Op::CreateSpace { space: SPACE, options: SpaceOptions::default() }];
    vinyl.apply_group(&[(&create[..], stamp(1)), (&put(b"a")[..], stamp(2))]).expect("valid batches");
    let (repeated, b, c) = (put(b"x"), put(b"b"), put(b"c"));
    vinyl.apply_group(&[(&repeated[..], stamp(2)), (&b[..], stamp(3)), (&c[..], stamp(5))]).expect("valid batches");

    let read = |at| {
        let mut row = Vec::new();
        vinyl.get(SPACE, b"k", Timestamp(at), &mut row).expect("the space exists");
        String::from_utf8(row).expect("a letter")
    };
    assert_eq!([1, 2, 3, 4, 5].map(read), ["", "a", "b", "b", "c"]);
    let persisted = vinyl.checkpoint(Persisted::default(), &|_| {}).expect("a flush");
    assert_eq!(persisted, Persisted { index: LogIndex(5), at: Timestamp(5) });
}
