//! An old snapshot retains only the versions that it sees.

use std::collections::BTreeMap;

use cairn_base::seam::Rng;
use cairn_base::seam::sim::SimRng;
use cairn_engine_api::{
    Direction, Engine, KeyRange, LogIndex, Op, OpenSnapshots, SpaceId, SpaceOptions, Stamp, Timestamp,
};
use cairn_memtx::{MEMTX_CODE, Memtx, MemtxConfig};

const SPACE: SpaceId = SpaceId::new(MEMTX_CODE, 1);

type Rows = BTreeMap<u64, Vec<u8>>;

/// An engine, its newest rows, and the rows of each open snapshot.
struct Scene {
    engine: Memtx,
    now: u64,
    rows: Rows,
    snapshots: BTreeMap<u64, Rows>,
}

impl Scene {
    fn new(block_keys: usize) -> Self {
        let engine = Memtx::open_with_block_keys(MemtxConfig::default(), block_keys, None, &|_, _| {}).expect("opens");
        let mut scene = Self { engine, now: 0, rows: Rows::new(), snapshots: BTreeMap::new() };
        scene.apply(&[Op::CreateSpace { space: SPACE, options: SpaceOptions::default() }]);
        scene
    }

    fn watermark(&self) -> Timestamp {
        Timestamp(self.snapshots.keys().next().copied().unwrap_or(self.now))
    }

    fn apply(&mut self, ops: &[Op<'_>]) {
        let stamp = Stamp { at: Timestamp(self.now + 1), index: LogIndex(self.now + 1), watermark: self.watermark() };
        self.engine.apply(ops, stamp).expect("the batch is sound");
        self.now += 1;
    }

    /// Puts `row` under all `keys`, or deletes them.
    fn write(&mut self, keys: std::ops::Range<u64>, row: Option<&[u8]>) {
        let encoded: Vec<_> = keys.clone().map(u64::to_be_bytes).collect();
        let op = |key| row.map_or(Op::Delete { space: SPACE, key }, |value| Op::Put { space: SPACE, key, value });
        self.apply(&encoded.iter().map(|key| op(key.as_slice())).collect::<Vec<_>>());
        for key in keys {
            self.rows.remove(&key);
            self.rows.extend(row.map(|row| (key, row.to_vec())));
        }
    }

    fn open_snapshot(&mut self) {
        self.snapshots.insert(self.now, self.rows.clone());
    }

    fn publish(&self) {
        let points = self.snapshots.keys().copied().map(Timestamp).collect();
        self.engine.retain_snapshots(&OpenSnapshots::new(points, Timestamp(self.now)));
    }

    fn check(&self, context: &str) {
        for (at, expected) in self.snapshots.iter().chain([(&self.now, &self.rows)]) {
            let mut cursor = self.engine.scan(SPACE, KeyRange::ALL, Timestamp(*at), Direction::Forward).expect("opens");
            let mut found = Rows::new();
            while let Some(entry) = cursor.next().expect("memory does not fail") {
                found.insert(u64::from_be_bytes(entry.key.try_into().expect("a number")), entry.value.to_vec());
            }
            assert_eq!(&found, expected, "{context}, snapshot {at}");
        }
    }

    /// Runs `step` beside an idle snapshot, and returns the most memory that the space and its garbage queue have added.
    fn growth(mut self, step: impl Fn(&mut Self, u64)) -> u64 {
        self.open_snapshot();
        let (before, mut most) = (self.engine.stats(None).memory_bytes, 0);
        for number in 0..60_000 {
            step(&mut self, number);
            if number % 150 == 0 {
                self.publish();
                self.engine.collect(self.watermark()).expect("memory does not fail");
                most = most.max(self.engine.stats(None).memory_bytes.saturating_sub(before));
            }
        }
        self.check("after the load");
        most
    }
}

#[test]
fn an_idle_snapshot_costs_little_memory() {
    let filled = |rows: u64, row: &[u8]| {
        let mut scene = Scene::new(128);
        scene.write(0..rows, Some(row));
        scene
    };
    let updates = filled(5_000, &[0; 1000]).growth(|scene, number| {
        // Each rare update leaves a version that the snapshot needs, among many that it does not.
        let key = if number % 200 == 0 { 100 + number / 200 } else { number % 100 };
        scene.write(key..key + 1, Some(&[number as u8; 1000]));
    });
    assert!(updates < 6 << 20, "updates added {updates} bytes");
    for row in [&[7; 100][..], &[]] {
        let queue = filled(200, row).growth(|scene, number| {
            scene.write(200 + number..201 + number, Some(row));
            scene.write(number..number + 1, None);
        });
        assert!(queue < 1 << 20, "a queue with rows of {} bytes added {queue} bytes", row.len());
    }
    let toggles = filled(5_000, &[]).growth(|scene, number| {
        scene.write(number % 50..number % 50 + 1, None);
        scene.write((number + 25) % 50..(number + 25) % 50 + 1, Some(&[]));
    });
    assert!(toggles < 1 << 20, "index entries that come and go added {toggles} bytes");
}

#[test]
fn every_snapshot_keeps_its_rows() {
    let seeds = std::env::var("CAIRN_SEED").map_or(0..40, |seed| seed.parse().map(|n| n..n + 1).expect("a number"));
    for seed in seeds {
        let (mut rng, mut scene) = (SimRng::new(seed), Scene::new(2 + seed as usize % 3));
        let mut below = |limit: u64| rng.next_u64() % limit;
        let context = format!("CAIRN_SEED={seed}");
        for _ in 0..1_500 {
            let (first, row) = (below(40), vec![scene.now as u8; [0, 0, 8, 40][below(4) as usize]]);
            let keys = first..first + if below(10) == 0 { below(20) } else { 1 };
            match below(20) {
                0 if scene.snapshots.len() < 4 => scene.open_snapshot(),
                1 if below(3) == 0 => scene.snapshots.retain(|_, _| below(3) > 0),
                2 | 3 => scene.publish(),
                4 => drop(scene.engine.collect(scene.watermark())),
                5 | 6 => scene.check(&context),
                7..13 => scene.write(keys, None),
                _ => scene.write(keys, Some(&row)),
            }
        }
        scene.snapshots.clear();
        scene.write(0..100, None);
        while scene.engine.collect(scene.watermark()).expect("memory does not fail") {}
        assert_eq!(scene.engine.stats(Some(SPACE)), Default::default(), "{context}");
    }
}
