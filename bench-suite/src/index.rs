//! In-memory ordered indexes: point operations, scans and memory per key.
//!
//! A subject implements [`Index`]. In each round, every subject is built from keys in random order, read, scanned, read
//! by two threads, and emptied. Calls use static dispatch, so no subject pays for a virtual call.
//!
//! | metric | meaning |
//! |---|---|
//! | `get ns`, `insert ns`, `delete ns` | CPU time of the worker thread per key, with keys in random order |
//! | `scan ns`, `scan back ns` | scans of 100 rows from a random key, per row |
//! | `get ns, 2 threads` | wall time per key while two threads each read half of the keys |
//! | `bytes per key` | live bytes that the index has allocated |
//! | `nodes, bytes per key` | the same without separately stored rows, to compare with indexes that store a word |
//! | `get instructions`, `get allocations`, ... | see [`crate::counts`] |

use std::hint::black_box;
use std::path::Path;
use std::time::Instant;

use cairn_base::seam::sim::SimRng;
use cairn_engine_api::Direction;
use cairn_engine_testkit::allocator;
use clap::Args;

use crate::counts::{self, Counted};
use crate::error::BenchError;
use crate::hook::Hook;
use crate::interleave;
use crate::keys::{KeyKind, shuffle};
use crate::meter::{Clock, Meter};
use crate::progress::Progress;
use crate::run::{Metric, Run, Subject};

/// Number of rows per scan.
const SCAN_ROWS: usize = 100;

/// An ordered map from byte keys to 64-bit values that supports concurrent readers.
pub trait Index: Sync {
    /// Inserts a key that does not exist yet.
    fn insert(&mut self, key: &[u8], value: u64);
    /// Returns the value of a key.
    fn get(&self, key: &[u8]) -> Option<u64>;
    /// Removes a key. Returns whether it existed.
    fn remove(&mut self, key: &[u8]) -> bool;
    /// Scans up to `rows` rows starting at `from`. Returns their number and the wrapping sum of their values, or `None`
    /// if the index does not support the direction.
    fn scan(&self, from: &[u8], rows: usize, direction: Direction) -> Option<(usize, u64)>;
    /// Returns the size of the separately stored row for `key`, including key, value and row header. Returns 0 if the
    /// index stores values in its nodes.
    fn row_bytes(&self, _key: &[u8]) -> usize {
        0
    }
}

/// Options of the workload.
#[derive(Clone, Debug, Args)]
pub struct Options {
    /// Key distributions.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "dense,sparse,composite,url,email")]
    pub keys: Vec<KeyKind>,
    /// Numbers of keys.
    #[arg(long, value_delimiter = ',', default_value = "1000000")]
    pub counts: Vec<usize>,
    /// Number of rounds; each takes one sample.
    #[arg(long, default_value_t = 3)]
    pub rounds: usize,
    /// Random seed for the keys.
    #[arg(long, default_value_t = 42)]
    pub seed: u64,
    /// Number of keys for counting instructions and allocations; 0 disables counting.
    #[arg(long, default_value_t = 20_000)]
    pub counted_keys: usize,
    /// Only count for this subject. The suite passes this option to its child processes.
    #[arg(long, hide = true)]
    pub counted: Option<String>,
}

/// An index to measure.
pub struct Entry {
    /// Name and version.
    pub subject: Subject,
    /// Returns whether the index supports a kind of key.
    pub takes: fn(KeyKind) -> bool,
    /// Measures one round.
    pub round: fn(&Work<'_>, &mut Meter),
}

/// The keys of one round.
#[derive(Debug)]
pub struct Work<'a> {
    keys: &'a [Vec<u8>],
    probes: &'a [Vec<u8>],
}

impl Work<'_> {
    /// Returns the key length if all keys have the same length.
    pub fn key_width(&self) -> Option<usize> {
        let width = self.keys.first()?.len();
        self.keys.iter().all(|key| key.len() == width).then_some(width)
    }
}

/// Measures all subjects with all key kinds and counts. The program must use the testkit's counting allocator.
///
/// # Errors
/// If the hook fails.
pub fn measure(
    options: &Options,
    entries: &[Entry],
    hook: &Hook,
    run: &mut Run,
    directory: &Path,
) -> Result<(), BenchError> {
    run.subjects = entries.iter().map(|entry| entry.subject.clone()).collect();
    let progress = Progress::new(options.counts.len() * options.keys.len() * options.rounds * entries.len());
    for &count in &options.counts {
        for &kind in &options.keys {
            let (keys, probes) = keys_and_probes(kind, count, options.seed);
            hook.around(|| {
                for round in 0..options.rounds {
                    for entry in interleave::order(entries.len(), round).map(|place| &entries[place]) {
                        progress.begin(&format!("{} {count}, {}", kind.name(), entry.subject.name));
                        if (entry.takes)(kind) {
                            run.undisturbed(|run| {
                                let mut meter = Meter::timing();
                                (entry.round)(&Work { keys: &keys, probes: &probes }, &mut meter);
                                meter.headline("get ns");
                                run.take(&case(kind, count), &entry.subject.name, meter);
                                Ok(())
                            })?;
                        }
                        progress.end();
                    }
                }
                Ok(())
            })?;
        }
    }
    progress.finish();
    counts::measure(options.counted_keys as u64, hook, run, directory)
}

/// Counts instructions and allocations for the subject in `options.counted`. Runs in a child process.
///
/// # Errors
/// If there is no such subject.
pub fn count(options: &Options, entries: &[Entry]) -> Result<Vec<Counted>, BenchError> {
    let entry = counts::named(entries, |entry| &entry.subject, options.counted.as_deref())?;
    let taken = options.keys.iter().filter(|kind| (entry.takes)(**kind));
    let one = |kind: &KeyKind| {
        let (keys, probes) = keys_and_probes(*kind, options.counted_keys, options.seed);
        let mut meter = Meter::counting();
        (entry.round)(&Work { keys: &keys, probes: &probes }, &mut meter);
        Counted::of(&case(*kind, options.counted_keys), meter)
    };
    Ok(taken.map(one).collect())
}

fn case(kind: KeyKind, count: usize) -> [(String, String); 2] {
    [("keys".to_owned(), kind.name().to_owned()), ("count".to_owned(), count.to_string())]
}

/// Returns the keys in insertion order and in lookup order.
///
/// Both lists are fresh copies, so the keys lie in memory in the order of their use. A real caller has just built or
/// received its key, and a cache miss on the key would cost more than a lookup in a small index.
fn keys_and_probes(kind: KeyKind, count: usize, seed: u64) -> (Vec<Vec<u8>>, Vec<Vec<u8>>) {
    let mut drawn = kind.keys(count, seed);
    let keys = drawn.clone();
    shuffle(&mut drawn, &mut SimRng::new(seed + 1));
    let probes = drawn.clone();
    (keys, probes)
}

/// Measures one round of one subject.
pub fn round<I: Index>(make: impl FnOnce() -> I, work: &Work<'_>, meter: &mut Meter) {
    let count = work.keys.len() as u64;
    let before = allocator::bytes_in_use();
    let mut index = make();
    meter.section("insert", Clock::Cpu, || {
        for (value, key) in work.keys.iter().enumerate() {
            index.insert(black_box(key), value as u64);
        }
        count
    });
    let bytes = allocator::bytes_in_use().saturating_sub(before);
    meter.add(Metric::lower("bytes per key"), bytes as f64 / count as f64);
    let rows: usize = work.keys.iter().map(|key| index.row_bytes(key)).sum();
    meter.add(Metric::lower("nodes, bytes per key"), bytes.saturating_sub(rows as u64) as f64 / count as f64);
    meter.section("get", Clock::Cpu, || {
        look_up(&index, work.probes);
        count
    });
    let starts = &work.probes[..work.probes.len() / SCAN_ROWS];
    for (name, direction) in [("scan", Direction::Forward), ("scan back", Direction::Backward)] {
        if can_scan(&index, starts, direction) {
            meter.section(name, Clock::Cpu, || scan(&index, starts, direction));
        }
    }
    if !meter.counts() {
        let nanos = look_up_by_two(&index, work.probes);
        meter.add(Metric::lower("get ns, 2 threads"), nanos / count as f64);
    }
    meter.section("delete", Clock::Cpu, || {
        for key in work.probes {
            assert!(index.remove(black_box(key)), "an inserted key is missing");
        }
        count
    });
}

fn look_up<I: Index>(index: &I, probes: &[Vec<u8>]) {
    for key in probes {
        assert!(black_box(index.get(black_box(key))).is_some(), "an inserted key is missing");
    }
}

/// Returns the wall time in nanoseconds that two threads need to look up half of the keys each.
fn look_up_by_two<I: Index>(index: &I, probes: &[Vec<u8>]) -> f64 {
    let (first, second) = probes.split_at(probes.len() / 2);
    let begun = Instant::now();
    std::thread::scope(|threads| {
        threads.spawn(|| look_up(index, first));
        threads.spawn(|| look_up(index, second));
    });
    begun.elapsed().as_nanos() as f64
}

/// Returns whether the index supports scans in `direction`. If not, it gets no figure for them.
fn can_scan<I: Index>(index: &I, starts: &[Vec<u8>], direction: Direction) -> bool {
    starts.iter().take(1).all(|key| index.scan(key, 1, direction).is_some_and(|(seen, _)| seen == 1))
}

/// Scans from each start key and returns the total number of rows.
fn scan<I: Index>(index: &I, starts: &[Vec<u8>], direction: Direction) -> u64 {
    let mut rows = 0;
    for key in starts {
        let (seen, sum) = index.scan(black_box(key), SCAN_ROWS, direction).expect("the index supports this direction");
        black_box(sum);
        rows += seen as u64;
    }
    rows
}
