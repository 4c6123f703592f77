//! Cost of lookups, scans and writes in the memtx radix tree, measured through the engine API on one thread.

use std::hint::black_box;
use std::ops::Bound;

use cairn_engine_api::{Direction, Engine, KeyRange, LogIndex, Op, SpaceId, SpaceOptions, Stamp, Timestamp};
use cairn_memtx::{MEMTX_CODE, Memtx, MemtxConfig};
use criterion::{Criterion, criterion_group, criterion_main};

const SPACE: SpaceId = SpaceId::new(MEMTX_CODE, 1);
const ROWS: u64 = 1_000_000;
const VALUE: [u8; 64] = [7; 64];
const SCANNED_ROWS: usize = 100;

/// Maps a row number to its key.
type KeyOf = fn(u64) -> [u8; 8];

/// An engine with one space of `ROWS` rows.
struct Table {
    engine: Memtx,
    key_of: KeyOf,
    batches: u64,
    row: u64,
}

impl Table {
    fn load(key_of: KeyOf) -> Self {
        let engine = Memtx::open(MemtxConfig::default(), None, &|_, _| {}).expect("open the engine");
        let mut table = Self { engine, key_of, batches: 0, row: 0 };
        table.apply(Op::CreateSpace { space: SPACE, options: SpaceOptions::default() });
        (0..ROWS).for_each(|row| table.put(key_of(row)));
        table
    }

    /// Applies a batch of one operation. The GC watermark follows the writes, so old versions do not accumulate.
    fn apply(&mut self, op: Op<'_>) {
        self.batches += 1;
        let at = Timestamp(self.batches);
        self.engine.apply(&[op], Stamp { at, index: LogIndex(self.batches), watermark: at }).expect("apply a batch");
    }

    fn put(&mut self, key: [u8; 8]) {
        self.apply(Op::Put { space: SPACE, key: &key, value: &VALUE });
    }

    /// Visits all rows in a scattered order: the step is coprime with `ROWS`.
    fn next_row(&mut self) -> u64 {
        self.row = (self.row + 618_033) % ROWS;
        self.row
    }

    fn get(&self, row: u64, out: &mut Vec<u8>) -> bool {
        out.clear();
        self.engine.get(SPACE, &(self.key_of)(row), Timestamp(self.batches), out).expect("get a row")
    }

    fn scan(&self, row: u64, direction: Direction) {
        let key = (self.key_of)(row);
        let bound = Bound::Included(key.as_slice());
        let range = match direction {
            Direction::Forward => KeyRange { start: bound, end: Bound::Unbounded },
            Direction::Backward => KeyRange { start: Bound::Unbounded, end: bound },
        };
        let mut cursor = self.engine.scan(SPACE, range, Timestamp(self.batches), direction).expect("open a cursor");
        for _ in 0..SCANNED_ROWS {
            black_box(cursor.next().expect("read a row"));
        }
    }
}

fn benches(criterion: &mut Criterion) {
    // Sequential keys fill the nodes. Scattered keys leave the lower nodes small.
    let distributions: [(&str, KeyOf); 2] =
        [("dense", u64::to_be_bytes), ("sparse", |row| row.wrapping_mul(0x9E37_79B9_7F4A_7C15).to_be_bytes())];
    for (distribution, key_of) in distributions {
        let mut table = Table::load(key_of);
        let mut out = Vec::new();
        let mut group = criterion.benchmark_group(format!("tree/{distribution}"));
        for (name, offset) in [("get", 0), ("get_missing", ROWS)] {
            group.bench_function(name, |bencher| {
                bencher.iter(|| {
                    let row = table.next_row() + offset;
                    table.get(row, &mut out)
                });
            });
        }
        for (name, direction) in [("scan_100", Direction::Forward), ("scan_100_backward", Direction::Backward)] {
            group.bench_function(name, |bencher| {
                bencher.iter(|| {
                    let row = table.next_row();
                    table.scan(row, direction);
                });
            });
        }
        group.bench_function("update", |bencher| {
            bencher.iter(|| {
                let key = key_of(table.next_row());
                table.put(key);
            });
        });
        group.bench_function("insert_and_delete", |bencher| {
            bencher.iter(|| {
                let key = key_of(ROWS + table.next_row());
                table.put(key);
                table.apply(Op::Delete { space: SPACE, key: &key });
            });
        });
        group.finish();
    }
}

criterion_group!(all, benches);
criterion_main!(all);
