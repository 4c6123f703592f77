//! Closed-loop clients without think time, each with its own thread and session.

use std::time::{Duration, Instant};

use super::workload::{OwnRows, Source, Workload};
use super::{Outcome, Session, Store};
use crate::error::BenchError;

/// An operation that conflicts this many times is an error.
const TRIES_MAX: u64 = 100_000;

/// Totals of one or more clients.
#[derive(Debug, Default)]
pub(super) struct Tally {
    /// Number of completed operations.
    pub(super) done: u64,
    /// Number of retries.
    pub(super) retried: u64,
    /// Latency of each operation in microseconds, including retries.
    pub(super) latencies: Vec<f64>,
    /// Elapsed time of the run.
    pub(super) seconds: f64,
}

/// The parameters of one sample.
#[derive(Clone, Copy, Debug)]
pub(super) struct Load {
    pub(super) workload: Workload,
    pub(super) clients: u64,
    pub(super) rows: u64,
    /// The start of an unused key range.
    pub(super) new_keys: u64,
    pub(super) time: Duration,
    pub(super) seed: u64,
}

/// Connects all clients and runs them for `load.time`.
pub(super) fn run(store: &dyn Store, load: Load) -> Result<Tally, BenchError> {
    let sessions = (0..load.clients).map(|_| store.connect()).collect::<Result<Vec<_>, _>>()?;
    let begun = Instant::now();
    let tallies = std::thread::scope(|threads| {
        let clients = sessions.into_iter().enumerate().map(|(number, session)| {
            let own = OwnRows { first: load.new_keys + number as u64, step: load.clients, count: 0 };
            let source = Source::new(load.workload, load.rows, own, load.seed * 1000 + number as u64);
            threads.spawn(move || client(session, source, begun + load.time))
        });
        // Collect first, so that all threads start before the first join.
        let clients: Vec<_> = clients.collect();
        clients.into_iter().map(|client| client.join().expect("a client does not panic")).collect::<Vec<_>>()
    });
    let mut sum = Tally { seconds: begun.elapsed().as_secs_f64(), ..Tally::default() };
    for tally in tallies {
        let tally = tally?;
        sum.done += tally.done;
        sum.retried += tally.retried;
        sum.latencies.extend(tally.latencies);
    }
    Ok(sum)
}

fn client(mut session: Box<dyn Session>, mut source: Source, until: Instant) -> Result<Tally, BenchError> {
    let mut tally = Tally::default();
    loop {
        let operation = source.next();
        let begun = Instant::now();
        if begun >= until {
            return Ok(tally);
        }
        let mut tries = 1;
        while session.perform(operation)? == Outcome::Conflict {
            tries += 1;
            if tries > TRIES_MAX {
                return Err(BenchError::parse("an attempt without a conflict", &format!("{operation:?}")));
            }
        }
        tally.done += 1;
        tally.retried += tries - 1;
        tally.latencies.push(begun.elapsed().as_secs_f64() * 1e6);
    }
}
