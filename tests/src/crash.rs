//! SIGKILL at random times: under load, during checkpoints, DDL and COPY, and during recovery. No acknowledged commit
//! is lost, every transaction is atomic, and indexes agree with their tables.
//!
//! `CAIRN_CRASHES` (3) sets the number of cycles, and `make crash` runs 1,000. One cycle:
//!
//! ```text
//!   start -> load ............ SIGKILL -> [start .. SIGKILL] 0 or more times -> start -> check -> empty the tables
//!            0.02 to 0.4 s                 within the usual startup time
//! ```
//! [`bank`] provides the load and the checks. Each cycle draws the WAL device and the durability
//! level, since `durability = os` must also survive a process crash.

use std::io::Write;
use std::time::{Duration, Instant};

use crate::files::files;
use crate::{Bank, Server, bank, eventually, number, seed};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

/// Number of cycles between progress reports.
const REPORT: u64 = 25;

/// Counts of the situations that the kills hit.
#[derive(Debug, Default)]
pub struct Coverage {
    kills: u64,
    recoveries_killed: u64,
    images_half_written: u64,
    segments_half_prepared: u64,
    acknowledged: usize,
    found: bank::Checked,
}

/// Runs the cycles, and panics at the first violation.
pub fn kill_and_recover() {
    kill_and_recover_with(&[]);
}

/// The same for a server with further settings.
pub fn kill_and_recover_with(settings: &[&str]) {
    let mut rng = StdRng::seed_from_u64(seed());
    let (began, cycles) = (Instant::now(), number("CAIRN_CRASHES", 3));
    let mut server = Server::start(&[&bank::SMALL, settings].concat());
    let mut bank = Bank::open(&server);
    let mut coverage = Coverage::default();
    let mut start_time = Duration::from_millis(100);
    for cycle in 0..cycles {
        crash_under_load(&mut server, &mut bank, &mut rng, &mut coverage);
        while rng.random_bool(0.4) {
            server.start_and_kill(start_time.mul_f64(rng.random_range(0.0..1.0)));
            coverage.recoveries_killed += 1;
        }
        let start = Instant::now();
        server.restart().unwrap_or_else(|error| panic!("no start after crash {cycle}: {error}"));
        start_time = start.elapsed();
        let mut client = server.connect();
        let found = bank.check(&mut client);
        coverage.add(&bank, found);
        bank.tidy(&mut client);
        if (cycle + 1) % REPORT == 0 || cycle + 1 == cycles {
            println!("{} of {cycles} cycles in {:.0} s: {coverage:?}", cycle + 1, began.elapsed().as_secs_f64());
            // Flush each line, even if the output is a file.
            let _ = std::io::stdout().flush();
        }
    }
    let log = server.stderr();
    let count = |words: &str| log.matches(words).count();
    println!("{} checkpoints, {} torn tails cut", count("checkpoint written"), count("truncated an incomplete record"));
    assert!(coverage.acknowledged > 0, "the load did nothing");
    assert_eq!(count("panicked"), 0, "{log}");
}

impl Coverage {
    fn add(&mut self, bank: &Bank, found: bank::Checked) {
        self.acknowledged += bank.acknowledged();
        self.found.transfers += found.transfers;
        self.found.copies += found.copies;
        self.found.things += found.things;
    }
}

/// Starts a load and kills the server at a random time.
pub fn crash_under_load(server: &mut Server, bank: &mut Bank, rng: &mut StdRng, coverage: &mut Coverage) {
    server.set_parameter("instance.durability", ["sync", "sync", "os"][rng.random_range(0..3)]);
    server.set_parameter("instance.wal.device", ["auto", "portable"][rng.random_range(0..2)]);
    let load = bank.load(server, rng);
    eventually(60, "the load commits", || bank.acknowledged() > 0);
    std::thread::sleep(Duration::from_millis(rng.random_range(20..400)));
    server.kill();
    let mut failures = load.end();
    failures.retain(|failure| failure.code != "lost");
    assert!(failures.is_empty(), "clients may see only conflicts and the lost connection: {failures:?}");
    coverage.kills += 1;
    coverage.images_half_written += files(&server.data().join("memtx"), "tmp").len() as u64;
    coverage.segments_half_prepared += files(&server.data().join("log"), "tmp").len() as u64;
}
