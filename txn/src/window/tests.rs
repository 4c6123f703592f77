use std::collections::BTreeMap;
use std::ops::Bound;

use cairn_engine_api::Op;
use proptest::prelude::*;

use super::*;
use crate::record::{self, Record};
use crate::run::Contents;

const SPACE: SpaceId = SpaceId(1);

fn run(at: u64, ops: &[Op<'_>]) -> Arc<Run> {
    let bytes: Arc<[u8]> = record::encode(ops, Timestamp(at));
    let contents = Contents::of(&bytes);
    Arc::new(Run::new(Record { bytes, at: Timestamp(at), index: LogIndex(at) }, contents))
}

/// Commits and applies a key while a snapshot at zero is open.
fn commit(window: &mut Window, at: u64, key: &[u8]) {
    window.add(run(at, &[Op::Put { space: SPACE, key, value: b"" }]), Timestamp::ZERO);
    window.applied(SPACE.engine(), LogIndex(at));
}

fn unlimited() -> Window {
    Window::new(Timestamp::ZERO, usize::MAX, usize::MAX)
}

#[test]
fn dropping_a_space_changes_every_read_of_it() {
    let mut window: Window = unlimited();
    window.add(run(5, &[Op::DropSpace { space: SPACE }]), Timestamp::ZERO);
    window.applied(SPACE.engine(), LogIndex(5));
    (6..500).for_each(|at| window.add(run(at, &[Op::Delete { space: SpaceId(2), key: b"k" }]), Timestamp::ZERO));
    let change = |since: u64| window.change(SPACE, Read::Point(b"x"), Timestamp(since));
    assert_eq!((change(4), change(5)), (Change::Changed, Change::None));
    assert!(!window.all_written(SPACE, KeyRange::ALL, Timestamp(4), |_| true));
}

#[test]
fn discarding_raises_the_floor() {
    let mut window: Window = unlimited();
    commit(&mut window, 5, b"k");
    window.discard(Timestamp(4));
    assert_eq!(window.len(), 1);
    window.discard(Timestamp(5));
    assert!(window.is_empty());
    assert_eq!(window.change(SPACE, Read::Point(b"k"), Timestamp(5)), Change::None);
    commit(&mut window, 6, b"k");
    assert_eq!(window.change(SPACE, Read::Point(b"k"), Timestamp(4)), Change::Unknown);
}

#[test]
fn the_limit_drops_the_oldest_commits() {
    let mut window = Window::new(Timestamp::ZERO, 256, usize::MAX);
    (1..=1_000u64).for_each(|at| commit(&mut window, at, &at.to_be_bytes()));
    assert!(window.len() <= 256);
    let change = |since: u64| window.change(SPACE, Read::Point(b"k"), Timestamp(since));
    assert_eq!((change(0), change(950)), (Change::Unknown, Change::None));
}

#[test]
fn an_old_snapshot_retains_few_segments_and_few_versions_of_a_key() {
    let mut window: Window = unlimited();
    (1..=20_000).for_each(|at| commit(&mut window, at, b"hot"));
    assert!(window.len() < 100, "{} keys", window.len());
    (20_001..=70_000u64).for_each(|at| commit(&mut window, at, &at.to_be_bytes()));
    assert!(window.segments.len() < 25, "{} segments", window.segments.len());
}

#[test]
fn a_stalled_engine_retains_only_its_own_keys() {
    let (mut window, stalled) = (unlimited(), SpaceId::new(EngineCode(1), 1));
    window.add(run(1, &[Op::Put { space: stalled, key: b"k", value: b"v" }]), Timestamp::MAX);
    for at in 2..1_000u64 {
        window.add(run(at, &[Op::Delete { space: SPACE, key: &at.to_be_bytes() }]), Timestamp::MAX);
        window.applied(SPACE.engine(), LogIndex(at));
        window.discard(Timestamp::MAX);
    }
    assert_eq!(window.len(), 1);
    assert_eq!(window.get(stalled, b"k", Timestamp::MAX).and_then(|version| version.row), Some(&b"v"[..]));
}

/// The writes of a commit: the engine, the key and the row.
type Writes = BTreeMap<(u8, u8), Option<u8>>;

#[derive(Clone, Debug)]
enum Step {
    Commit(Writes),
    /// Lets an engine apply all but this many commits.
    Apply(u8, u64),
    /// Closes the snapshots that are older than this many commits.
    Close(u64),
    /// Reads a range of an engine's space, this many commits ago.
    Read(u8, u8, u8, u64),
}

fn step() -> impl Strategy<Value = Step> {
    let writes = proptest::collection::btree_map((0..2u8, 0..60u8), proptest::option::of(any::<u8>()), 1..8);
    prop_oneof![
        100 => writes.prop_map(Step::Commit),
        2 => (0..2u8, 0..300u64).prop_map(|(engine, lag)| Step::Apply(engine, lag)),
        1 => (0..400u64).prop_map(Step::Close),
        40 => (0..2u8, 0..60u8, 0..60u8, 0..300u64).prop_map(|(engine, from, upto, age)| Step::Read(engine, from, upto, age)),
    ]
}

fn space_of(engine: u8) -> SpaceId {
    SpaceId::new(EngineCode(engine), 7)
}

/// Compares all searches with the list of commits, whose timestamps count from 1.
fn check_reads(window: &Window, commits: &[Writes], applied: u64, (engine, from, upto): (u8, u8, u8), at: u64) {
    let (space, bounds) = (space_of(engine), ([from], [upto]));
    let range = KeyRange { start: Bound::Included(&bounds.0), end: Bound::Excluded(&bounds.1) };
    let versions = |after: u64, until: u64| -> BTreeMap<u8, (u64, Option<u8>)> {
        let writes = (after..until).flat_map(|at| commits[at as usize].iter().map(move |write| (at + 1, write)));
        writes.filter(|(_, (key, _))| key.0 == engine).map(|(at, (key, row))| (key.1, (at, *row))).collect()
    };
    let plain = |version: crate::run::Visible<'_>| (version.index.0, version.row.map(|row| row[0]));
    let mut overlay = versions(applied, at);
    assert_eq!(window.get(space, &[from], Timestamp(at)).map(plain), overlay.get(&from).copied());
    overlay.retain(|key, _| (from..upto).contains(key));
    let scan = |direction| window.scan(space, range, Timestamp(at), direction).map(|(key, own)| (key[0], plain(own)));
    assert!(scan(Direction::Forward).eq(overlay.clone()) && scan(Direction::Backward).eq(overlay.into_iter().rev()));
    if window.reaches(Timestamp(at)) {
        let later = versions(at, commits.len() as u64);
        let is_changed = |read| window.change(space, read, Timestamp(at)) == Change::Changed;
        assert_eq!(is_changed(Read::Point(&bounds.0)), later.contains_key(&from));
        let expected: Vec<u8> = later.into_keys().filter(|key| (from..upto).contains(key)).collect();
        assert_eq!(is_changed(Read::Range(range)), !expected.is_empty());
        let mut listed: Vec<u8> = Vec::new();
        assert!(window.all_written(space, range, Timestamp(at), |key| {
            listed.push(key[0]);
            true
        }));
        assert_eq!(listed, expected);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn searches_agree_with_the_list_of_commits(steps in proptest::collection::vec(step(), 1..1500), large in 5..9usize) {
        let mut window = Window::new(Timestamp::ZERO, usize::MAX, large);
        let (mut commits, mut applied, mut horizon): (Vec<Writes>, [u64; 2], u64) = (Vec::new(), [0; 2], 0);
        for step in steps {
            let newest = commits.len() as u64;
            match step {
                Step::Commit(writes) => {
                    let ops: Vec<Op<'_>> = writes.iter().map(|((engine, key), row)| {
                        let (space, key) = (space_of(*engine), std::slice::from_ref(key));
                        row.as_ref().map_or(Op::Delete { space, key }, |row| Op::Put { space, key, value: std::slice::from_ref(row) })
                    }).collect();
                    window.add(run(newest + 1, &ops), Timestamp(horizon));
                    commits.push(writes);
                }
                Step::Apply(engine, lag) => {
                    let own = &mut applied[usize::from(engine)];
                    *own = newest.saturating_sub(lag).max(*own);
                    window.applied(EngineCode(engine), LogIndex(*own));
                    window.discard(Timestamp(horizon));
                }
                Step::Close(age) => {
                    horizon = horizon.max(newest.saturating_sub(age));
                    window.discard(Timestamp(horizon));
                }
                Step::Read(engine, from, upto, age) => {
                    check_reads(&window, &commits, applied[usize::from(engine)], (engine, from, upto), newest.saturating_sub(age));
                }
            }
            prop_assert!(window.reaches(Timestamp(horizon)));
        }
        (0..2).for_each(|engine| _ = window.applied(EngineCode(engine), LogIndex::MAX));
        window.discard(Timestamp::MAX);
        prop_assert_eq!((window.len(), window.overlay_len()), (0, 0));
    }
}
