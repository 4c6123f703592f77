//! A small executable model of parallel commit across shards.
//!
//! ```text
//!   gateway                      shard A                       shard B
//!     |--- Run, Run, ... ------->| locks, records reads        |
//!     |--- Prepare --------------|---------------------------->|   in parallel
//!     |                          | PREPARED at a, on a quorum  | PREPARED at b, on a quorum
//!     |<-- yes, a ---------------|-----------------------yes, b|
//!     committed at max(a, b): the client is acknowledged
//!     |--- Decide --------------------------------------------->   asynchronously
//! ```
//! A transaction is committed if and only if every participant's log holds its PREPARED record. There is no separate
//! decision record, so a participant that loses the gateway derives the outcome by querying the others. A snapshot
//! reader chooses a timestamp, and every shard returns what was committed up to it.
//!
//! Messages are lost, duplicated and delayed, leader changes lose unreplicated records, and gateways crash. Each
//! [`Flaw`] disables one rule of the protocol, and a check must detect it.

mod gateway;
mod shard;
mod world;

use world::{Violation, World};

/// A protocol rule to disable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Flaw {
    /// Each shard commits at its own timestamp instead of the common one.
    OwnTimes,
    /// Others may overwrite what a prepared transaction has read.
    ReadsAreFree,
    /// A shard votes yes before a quorum has the record.
    VotesEarly,
    /// A shard that reports a transaction as unknown may still prepare it later.
    UnknownIsNotFenced,
    /// A delayed message reopens a transaction on a new leader.
    OpensAtAnyLeader,
    /// A shard forgets an outcome before the other participants know it.
    ForgetsEarly,
    /// A shard reports an outcome before a quorum has the record. The others then forget it, although the shard's next
    /// leader may need to ask.
    ReportsOutcomeEarly,
    /// Snapshot readers do not wait for prepared transactions that might commit within the snapshot.
    SnapshotsDoNotWait,
    /// A new leader assigns timestamps below those of snapshots already read.
    CeilingIsForgotten,
}

const FLAWS: [Flaw; 9] = [
    Flaw::OwnTimes,
    Flaw::ReadsAreFree,
    Flaw::VotesEarly,
    Flaw::UnknownIsNotFenced,
    Flaw::OpensAtAnyLeader,
    Flaw::ForgetsEarly,
    Flaw::ReportsOutcomeEarly,
    Flaw::SnapshotsDoNotWait,
    Flaw::CeilingIsForgotten,
];

fn run(seed: u64, flaw: Option<Flaw>) -> Result<usize, Violation> {
    World::new(seed, flaw).run()
}

fn seeds(default: u64) -> std::ops::Range<u64> {
    let number = |name| std::env::var(name).ok().map(|text: String| text.parse().expect("a number"));
    let first = number("CAIRN_SEED").unwrap_or(0);
    first..first + number("CAIRN_SEEDS").unwrap_or(default)
}

#[test]
fn commit_is_atomic_and_serializable() {
    let mut committed = 0;
    for seed in seeds(3_000) {
        committed += run(seed, None).unwrap_or_else(|violation| panic!("CAIRN_SEED={seed}: {violation}"));
    }
    println!("{committed} transactions committed");
}

#[test]
fn every_rule_is_needed() {
    for flaw in FLAWS {
        let caught = (0..5_000).find_map(|seed| run(seed, Some(flaw)).err().map(|violation| (seed, violation)));
        let (seed, violation) = caught.unwrap_or_else(|| panic!("no check detects {flaw:?}"));
        println!("{flaw:?}: seed {seed}, {violation}");
    }
}
