//! Cost of writing a batch of records to the WAL, with and without a sync, and of replaying the log.
//!
//! The files are created under Cargo's target directory, because `/tmp` may be in memory, where a sync costs nothing.

use std::hint::black_box;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_base::seam::{OsRng, RealDisk};
use cairn_wal::{Durability, Options, Place, Record, Resume, Wal};
use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use tempfile::TempDir;

const PAYLOAD: [u8; 128] = [7; 128];
const REPLAYED_RECORDS: u64 = 100_000;

fn directory() -> TempDir {
    tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("create a temporary directory")
}

/// Opens the log and replays all of it. Returns the log and the number of records replayed.
fn open(directory: &Path, durability: Durability) -> (Wal, u64) {
    let place = Place { disk: Arc::new(RealDisk), dir: directory.to_owned() };
    let options = Options { durability, ..Options::default() };
    let opened =
        Wal::open(place, options, &mut OsRng, Resume::EVERYTHING, &mut |_| Ok(()), &mut |_| {}).expect("open the log");
    (opened.wal, opened.recovery.replayed)
}

fn write_batch(wal: &mut Wal, records: u64) {
    for _ in 0..records {
        let record = Record { kind: 1, group: 0, index: wal.next_index(), payload: black_box(PAYLOAD.as_slice()) };
        wal.append(record).expect("append a record");
    }
    wal.flush().expect("flush the log");
}

fn write(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("wal/write");
    for (mode, durability) in [("os", Durability::Os), ("sync", Durability::Sync)] {
        for records in [1, 64] {
            let directory = directory();
            let (mut wal, _) = open(directory.path(), durability);
            group.throughput(Throughput::Elements(records));
            group.bench_function(format!("{mode}/{records}"), |bencher| {
                bencher.iter_custom(|batches| {
                    let start = Instant::now();
                    (0..batches).for_each(|_| write_batch(&mut wal, records));
                    let elapsed = start.elapsed();
                    // Removing old segments bounds the disk usage. It is not measured.
                    let synced = wal.sync().expect("sync the log");
                    wal.truncate_before(synced).expect("remove old segments");
                    elapsed
                });
            });
        }
    }
    group.finish();
}

/// Opens the log read-only, so that every iteration reads the same files, from the page cache.
fn replay(criterion: &mut Criterion) {
    let directory = directory();
    let (mut wal, _) = open(directory.path(), Durability::Os);
    (0..REPLAYED_RECORDS / 100).for_each(|_| write_batch(&mut wal, 100));
    wal.sync().expect("sync the log");
    drop(wal);

    let mut group = criterion.benchmark_group("wal");
    group.throughput(Throughput::Elements(REPLAYED_RECORDS)).measurement_time(Duration::from_secs(10));
    group.bench_function("replay", |bencher| {
        bencher.iter(|| assert_eq!(open(directory.path(), Durability::None).1, REPLAYED_RECORDS));
    });
    group.finish();
}

criterion_group!(all, write, replay);
criterion_main!(all);
