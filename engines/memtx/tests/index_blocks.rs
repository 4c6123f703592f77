//! Index blocks: random histories against a model, and the memory that index entries take.
//!
//! `CAIRN_SEED=n` selects the first history, and `CAIRN_ROUNDS=n` their number.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use cairn_base::seam::sim::SimRng;
use cairn_base::seam::{RealDisk, Rng};
use cairn_engine_api::{Direction, Engine, KeyRange, LogIndex, Op, Persisted, SpaceId, SpaceOptions, Stamp, Timestamp};
use cairn_memtx::{MEMTX_CODE, Memtx, MemtxConfig};
use tempfile::TempDir;

const SPACE: SpaceId = SpaceId::new(MEMTX_CODE, 1);

/// A row, or `None` for a deletion.
type Row = Option<&'static [u8]>;
const ENTRY: Row = Some(b"");

/// An engine with one space, and every version that was written to it.
struct Fixture {
    engine: Memtx,
    directory: TempDir,
    block_keys: usize,
    model: BTreeMap<Vec<u8>, Vec<(u64, Row)>>,
    now: u64,
    watermark: u64,
}

fn open(directory: &TempDir, block_keys: usize) -> Memtx {
    let home = (Arc::new(RealDisk) as _, directory.path().to_owned());
    Memtx::open_with_block_keys(MemtxConfig::default(), block_keys, Some(home), &|_, _| {}).expect("a sound directory")
}

fn visible(versions: &[(u64, Row)], at: u64) -> Row {
    versions.iter().rfind(|(written, _)| *written <= at)?.1
}

impl Fixture {
    fn new(block_keys: usize) -> Self {
        let directory = TempDir::new().expect("a temporary directory");
        let engine = open(&directory, block_keys);
        let mut fixture = Self { engine, directory, block_keys, model: BTreeMap::new(), now: 0, watermark: 0 };
        fixture.apply(&[Op::CreateSpace { space: SPACE, options: SpaceOptions::default() }]);
        fixture
    }

    fn apply(&mut self, ops: &[Op<'_>]) {
        self.now += 1;
        let stamp = Stamp { at: Timestamp(self.now), index: LogIndex(self.now), watermark: Timestamp(self.watermark) };
        self.engine.apply(ops, stamp).expect("a sound batch");
    }

    /// Applies one batch in key order.
    fn write(&mut self, rows: impl IntoIterator<Item = (Vec<u8>, Row)>) {
        let rows: BTreeMap<_, _> = rows.into_iter().collect();
        let ops = rows.iter().map(|(key, row)| match *row {
            Some(value) => Op::Put { space: SPACE, key, value },
            None => Op::Delete { space: SPACE, key },
        });
        self.apply(&ops.collect::<Vec<_>>());
        rows.into_iter().for_each(|(key, row)| self.model.entry(key).or_default().push((self.now, row)));
    }

    fn collect_all(&mut self) {
        self.watermark = self.now;
        while self.engine.collect(Timestamp(self.now)).expect("memory does not fail") {}
    }

    /// Restarts from a checkpoint that has the history since the watermark.
    fn restart(&mut self) {
        self.engine.retain_history(Timestamp(self.watermark));
        self.engine.checkpoint(Persisted::default(), &|_| {}).expect("the disk takes it");
        self.engine = open(&self.directory, self.block_keys);
    }

    fn bytes(&self, part: &str) -> u64 {
        self.engine.memory_usage().into_iter().find(|(name, _)| *name == part).expect("a known part").1
    }

    fn check_scan(&self, range: KeyRange<'_>, at: u64) {
        let inside = self.model.iter().filter(|(key, _)| range.contains(key));
        let mut rows: Vec<_> = inside.filter_map(|(key, rows)| Some((key.as_slice(), visible(rows, at)?))).collect();
        for direction in [Direction::Forward, Direction::Backward] {
            let mut cursor = self.engine.scan(SPACE, range, Timestamp(at), direction).expect("the space exists");
            for expected in rows.iter().copied().map(Some).chain([None]) {
                let found = cursor.next().expect("memory does not fail").map(|entry| (entry.key, entry.value));
                assert_eq!(found, expected, "{direction:?} at {at} of {} in {range:?}", self.now);
            }
            rows.reverse();
        }
    }

    fn check_all(&self, at: u64) {
        self.check_scan(KeyRange::ALL, at);
        for (key, versions) in &self.model {
            let mut row = Vec::new();
            let found = self.engine.get(SPACE, key, Timestamp(at), &mut row).expect("the space exists");
            assert_eq!(found.then_some(row.as_slice()), visible(versions, at), "{key:?} at {at} of {}", self.now);
        }
        let live = self.model.values().filter_map(|versions| visible(versions, self.now));
        assert_eq!(self.engine.stats(Some(SPACE)).rows, live.count() as u64);
    }
}

/// Returns a key of fixed width, of variable width, with other keys as prefixes, or of up to more than a block accepts.
fn key(shape: u64, n: u64) -> Vec<u8> {
    match shape % 4 {
        0 => (n * 7).to_be_bytes().to_vec(),
        1 => format!("{:03}/{n}", n / 10).into_bytes(),
        2 => format!("{:b}", n + 1).bytes().skip(1).map(|digit| (digit - b'0') * 255).collect(),
        _ => [&n.to_be_bytes()[..], &vec![7; (n * n % 1030) as usize]].concat(),
    }
}

fn bound<'k>(key: &'k [u8], rng: &mut SimRng) -> Bound<&'k [u8]> {
    [Bound::Included(key), Bound::Excluded(key), Bound::Unbounded][rng.below(3) as usize]
}

fn run_history(seed: u64) {
    let (mut rng, mut fixture) = (SimRng::new(seed), Fixture::new([2, 4, 16, 40, 128][seed as usize % 5]));
    let keys = 100 + 12 * fixture.block_keys as u64;
    // A third of the histories has only empty rows, and a third also has rows that are too long for a block.
    let [one, two, three]: [Row; 3] = match seed % 3 {
        0 => [ENTRY, Some(b"row"), Some(&[7; 25])],
        1 => [Some(b"one"), Some(b"two"), Some(&[3; 24])],
        _ => [ENTRY; 3],
    };
    let rows = [one, two, None, None, three];
    // Rows alone would stay in the tree of so small a space.
    let in_runs = if fixture.block_keys > 16 { [ENTRY, two] } else { [one, two] };
    let mut steps_with_blocks = 0;
    for _ in 0..250 {
        let first = rng.below(keys);
        let run = (first..keys).step_by(1 + rng.below(3).pow(3) as usize).take(rng.below(keys) as usize);
        match rng.below(40) {
            0..8 => fixture.write(run.map(|n| (key(seed, n), in_runs[usize::from(first.is_multiple_of(3))]))),
            8..12 => fixture.write(run.map(|n| (key(seed, n), None))),
            12..27 => {
                fixture.write((0..=first % 30).map(|_| (key(seed, rng.below(keys)), rows[rng.below(5) as usize])))
            }
            27..33 => fixture.watermark += rng.below(fixture.now - fixture.watermark + 1),
            33..38 => _ = fixture.engine.collect(Timestamp(fixture.watermark)).expect("memory does not fail"),
            38 => fixture.collect_all(),
            _ => fixture.restart(),
        }
        let at = fixture.watermark + rng.below(fixture.now - fixture.watermark + 1);
        let (low, high) = (key(seed, first), key(seed, rng.below(keys)));
        fixture.check_scan(KeyRange { start: bound(&low, &mut rng), end: bound(&high, &mut rng) }, fixture.now);
        fixture.check_all(at);
        steps_with_blocks += u32::from(fixture.bytes("index blocks") > 0);
    }
    assert!(steps_with_blocks > 100, "only {steps_with_blocks} steps had blocks");
    fixture.write((0..keys).map(|n| (key(seed, n), None)));
    fixture.collect_all();
    assert_eq!(fixture.engine.stats(Some(SPACE)), Default::default());
}

#[test]
fn random_histories_equal_the_model() {
    let number = |name: &str, default: u64| std::env::var(name).map_or(default, |text| text.parse().expect("a number"));
    for seed in (number("CAIRN_SEED", 0)..).take(number("CAIRN_ROUNDS", 20) as usize) {
        println!("CAIRN_SEED={seed}");
        run_history(seed);
    }
}

const POSTINGS: u64 = 40_000;

/// Returns an entry of an inverted index with 12 bytes: one of ten tokens, and a row number.
fn posting(n: u64) -> (Vec<u8>, Row) {
    ([&(n % 10).to_be_bytes()[..], &(n as u32).to_be_bytes()].concat(), ENTRY)
}

#[test]
fn builds_and_restarts_produce_blocks_and_retain_history() {
    let mut fixture = Fixture::new(128);
    for batch in 0..4 {
        fixture.write((0..POSTINGS).filter(|n| n / 10 % 4 == batch).map(posting));
    }
    for _ in 0..2 {
        assert!(fixture.bytes("rows") < POSTINGS / 10, "{:?}", fixture.engine.memory_usage());
        (1..=fixture.now).for_each(|at| fixture.check_all(at));
        fixture.restart();
    }
    fixture.collect_all();
    assert!(fixture.bytes("index blocks") < 4 * POSTINGS, "{:?}", fixture.engine.memory_usage());
    fixture.check_all(fixture.now);
}

#[test]
fn a_unique_index_stays_compact_through_updates_and_restarts() {
    let mut fixture = Fixture::new(128);
    fixture.write((0..POSTINGS).map(|n| (key(0, n), Some(&b"original"[..]))));
    for n in 0..POSTINGS / 2 {
        fixture.watermark = fixture.now;
        fixture.write([(key(0, n * 7919 % POSTINGS), Some(&b"replaced"[..]))]);
    }
    for _ in 0..2 {
        let stats = fixture.engine.stats(Some(SPACE));
        assert!(stats.memory_bytes < 20 * POSTINGS, "{stats:?}");
        (fixture.watermark..=fixture.now).for_each(|at| fixture.check_all(at));
        fixture.restart();
    }
}

#[test]
fn single_inserts_are_merged_without_collection() {
    let mut fixture = Fixture::new(128);
    for n in 0..POSTINGS {
        fixture.watermark = fixture.now;
        fixture.write([posting(n * 7919 % POSTINGS)]);
    }
    let stats = fixture.engine.stats(Some(SPACE));
    assert!(stats.memory_bytes < 10 * POSTINGS, "{stats:?}");
    fixture.check_all(fixture.now);
}

#[test]
fn a_queue_leaves_few_tombstones() {
    let mut fixture = Fixture::new(128);
    fixture.write((0..POSTINGS).map(|n| (key(0, n), ENTRY)));
    for n in 0..2000 {
        fixture.watermark = fixture.now;
        fixture.write([(key(0, n), None)]);
        let stats = fixture.engine.stats(Some(SPACE));
        assert!(stats.versions - stats.rows <= 40, "{stats:?}");
    }
}
