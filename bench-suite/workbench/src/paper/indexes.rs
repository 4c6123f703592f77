//! memtx's radix tree against other indexes, and with and without its compact second stage.

use std::collections::BTreeMap;

use cairn_base::seam::sim::SimRng;
use cairn_bench_suite::cpu::ThreadClock;
use cairn_bench_suite::interleave;
use cairn_bench_suite::keys::{KeyKind, shuffle};
use cairn_bench_suite::run::{Metric, Run};
use cairn_engine_api::{Direction, Engine, KeyRange, LogIndex, Op, SpaceId, SpaceOptions, Stamp, Timestamp};
use cairn_memtx::{MEMTX_CODE, Memtx, MemtxConfig};
use rustc_hash::FxHashMap;

use crate::{Error, report};

const LOOKUP: &str = "CPU ns per lookup";
const INSERT: &str = "CPU ns per insert";
const SORTED_INSERT: &str = "CPU ns per insert in key order";
const SCAN: &str = "CPU ns per scanned entry";
const NODE_BYTES: &str = "inner node bytes per key";
const BYTES: &str = "bytes per entry";
pub(super) const ART_PLOTTED: &[&str] = &[LOOKUP, NODE_BYTES];
pub(super) const HYBRID_PLOTTED: &[&str] = &[BYTES, LOOKUP, SCAN, INSERT, SORTED_INSERT];

const SPACE: SpaceId = SpaceId::new(MEMTX_CODE, 1);

/// Measures lookups of 8-byte keys. Each value is the next key to look up, so that lookups cannot overlap.
pub(super) fn art(run: &mut Run, quick: bool) -> Result<(), Error> {
    const SUBJECTS: [&str; 3] = ["ART (memtx)", "B-tree (BTreeMap)", "hash table (HashMap)"];
    let (counts, lookups, rounds): (&[usize], _, _) =
        if quick { (&[1 << 12], 1_000, 1) } else { (&[1 << 12, 1 << 16, 1 << 19, 1 << 22], 200_000, 5) };
    run.subjects = SUBJECTS.map(report::subject).to_vec();
    for (kind, &count) in
        [KeyKind::Dense, KeyKind::Sparse].into_iter().flat_map(|kind| std::iter::repeat(kind).zip(counts))
    {
        let case = [("distribution".to_owned(), kind.name().to_owned()), ("keys".to_owned(), count.to_string())];
        let keys: Vec<u64> = kind.keys(count, run.seed).iter().filter_map(|key| word(key)).collect();
        let mut pairs: Vec<(u64, u64)> = (0..count).map(|n| (keys[n], keys[(n + 1) % count])).collect();
        // Otherwise the leaves would lie in memory in the order of the lookups.
        shuffle(&mut pairs, &mut SimRng::new(!run.seed));
        let tree = load(pairs.iter().map(|(key, next)| (key.to_be_bytes(), next.to_be_bytes())))?;
        let btree: BTreeMap<u64, u64> = pairs.iter().copied().collect();
        let table: FxHashMap<u64, u64> = pairs.iter().copied().collect();
        let mut row = Vec::new();
        let mut in_tree = |key: u64| {
            row.clear();
            tree.get(SPACE, &key.to_be_bytes(), Timestamp::MAX, &mut row).ok().and_then(|_| word(&row))
        };
        for round in 0..rounds {
            let (first, last) = (keys[round * lookups % count], keys[(round + 1) * lookups % count]);
            for subject in interleave::order(SUBJECTS.len(), round) {
                let clock = ThreadClock::start();
                let reached = match subject {
                    0 => (0..lookups).try_fold(first, |key, _| in_tree(key)),
                    1 => (0..lookups).try_fold(first, |key, _| btree.get(&key).copied()),
                    _ => (0..lookups).try_fold(first, |key, _| table.get(&key).copied()),
                };
                if reached != Some(last) {
                    return Err(wrong_answer(SUBJECTS[subject], run.seed));
                }
                run.add(&case, SUBJECTS[subject], &Metric::lower(LOOKUP), clock.nanos() / lookups as f64);
            }
        }
        let nodes = tree.memory_usage().into_iter().find(|part| part.0 == "tree nodes").expect("memtx has nodes").1;
        run.add(&case, SUBJECTS[0], &Metric::lower(NODE_BYTES), nodes as f64 / count as f64);
    }
    Ok(())
}

/// Measures index entries, which are a key followed by an 8-byte row number.
///
/// Only an empty value makes memtx merge a space into blocks. Storing the last byte of each entry as its value therefore
/// turns the second stage off, without changing the amount of data.
pub(super) fn hybrid(run: &mut Run, quick: bool) -> Result<(), Error> {
    const SUBJECTS: [(&str, usize); 2] = [("hybrid: tree and blocks", 0), ("tree only", 1)];
    let (count, rounds) = if quick { (4_000, 1) } else { (500_000, 3) };
    run.subjects = SUBJECTS.map(|subject| report::subject(subject.0)).to_vec();
    for kind in [KeyKind::Dense, KeyKind::Sparse, KeyKind::Composite, KeyKind::Email] {
        let case = [("keys".to_owned(), kind.name().to_owned())];
        let entry = |(key, row): (&Vec<u8>, u64)| [&key[..], &row.to_be_bytes()].concat();
        let entries: Vec<Vec<u8>> = kind.keys(count, run.seed).iter().zip(0..).map(entry).collect();
        let mut shuffled: Vec<&Vec<u8>> = entries.iter().collect();
        let mut sorted: Vec<&Vec<u8>> = shuffled.clone();
        sorted.sort_unstable();
        shuffle(&mut shuffled, &mut SimRng::new(!run.seed));
        // The copies lie in memory in the order of their use.
        let probes: Vec<Vec<u8>> = shuffled.into_iter().take(count / 4).cloned().collect();
        let sorted: Vec<Vec<u8>> = sorted.into_iter().cloned().collect();
        for subject in (0..rounds).flat_map(|round| interleave::order(SUBJECTS.len(), round)) {
            let (name, value_bytes) = SUBJECTS[subject];
            let clock = ThreadClock::start();
            let index = load(entries.iter().map(|entry| entry.split_at(entry.len() - value_bytes)))?;
            run.add(&case, name, &Metric::lower(INSERT), clock.nanos() / count as f64);
            run.add(&case, name, &Metric::lower(BYTES), index.stats(Some(SPACE)).memory_bytes as f64 / count as f64);
            let (clock, mut row) = (ThreadClock::start(), Vec::new());
            for (key, value) in probes.iter().map(|entry| entry.split_at(entry.len() - value_bytes)) {
                row.clear();
                if !index.get(SPACE, key, Timestamp::MAX, &mut row)? || !row.iter().eq(value) {
                    return Err(wrong_answer(name, run.seed));
                }
            }
            run.add(&case, name, &Metric::lower(LOOKUP), clock.nanos() / probes.len() as f64);
            let clock = ThreadClock::start();
            if count_entries(&index)? != count {
                return Err(wrong_answer(name, run.seed));
            }
            run.add(&case, name, &Metric::lower(SCAN), clock.nanos() / count as f64);
            let clock = ThreadClock::start();
            let _index = load(sorted.iter().map(|entry| entry.split_at(entry.len() - value_bytes)))?;
            run.add(&case, name, &Metric::lower(SORTED_INSERT), clock.nanos() / count as f64);
        }
    }
    Ok(())
}

/// Inserts each row in its own batch, and finishes the pending merges.
fn load<B: AsRef<[u8]>>(rows: impl Iterator<Item = (B, B)>) -> Result<Memtx, Error> {
    let engine = Memtx::open(MemtxConfig::default(), None, &|_, _| {})?;
    let stamp = |n| Stamp { at: Timestamp(n), index: LogIndex(n), watermark: Timestamp(n - 1) };
    let mut batches = 1;
    engine.apply(&[Op::CreateSpace { space: SPACE, options: SpaceOptions::default() }], stamp(batches))?;
    for (key, value) in rows {
        batches += 1;
        engine.apply(&[Op::Put { space: SPACE, key: key.as_ref(), value: value.as_ref() }], stamp(batches))?;
    }
    while engine.collect(Timestamp(batches))? {}
    Ok(engine)
}

fn count_entries(index: &Memtx) -> Result<usize, Error> {
    let (mut cursor, mut count) = (index.scan(SPACE, KeyRange::ALL, Timestamp::MAX, Direction::Forward)?, 0);
    while cursor.next()?.is_some() {
        count += 1;
    }
    Ok(count)
}

fn word(bytes: &[u8]) -> Option<u64> {
    bytes.try_into().ok().map(u64::from_be_bytes)
}

fn wrong_answer(subject: &str, seed: u64) -> Error {
    Error::Failed(format!("a read of \"{subject}\" returned a wrong answer with --seed {seed}"))
}
