//! Disk fault injection. The n-th write, sync, open, rename or read of some kind of file fails, is torn, or succeeds
//! but reports an error. Every fault must lead to a clear error and a consistent restart:
//!
//! ```text
//!   arm -> (start) -> load -> the server keeps running, and each failed statement has a SQLSTATE,
//!                             or it exits with status 1, and its last line gives the reason and the file
//!   disarm -> start -> no acknowledged commit is lost, and every transaction is atomic
//! ```
//! `CAIRN_FAULTS` (8) sets the number of faults to trigger, and `make faults` sets 500. Each round draws an entry of
//! [`POINTS`] and a call number. The preloaded library cannot intercept io_uring, so a file size limit makes the kernel
//! fail those writes.

use std::path::Path;
use std::time::{Duration, Instant};

use cairn_tests::faults::{Fault, Faults};
use cairn_tests::{Bank, Client, Failure, Server, bank, number, seed};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

/// How long a load may run before it must have triggered the fault.
const TIMEOUT: Duration = Duration::from_secs(3);
/// How long to wait for a fault's effects.
const CONSEQUENCES: Duration = Duration::from_millis(150);

/// The fault points: operation, path pattern, failure modes, and the highest call number of the first failure.
const POINTS: &[(&str, &str, &[&str], u64)] = &[
    ("write", "*/log/*.log", &["eio", "enospc", "torn", "short"], 300),
    ("sync", "*/log/*.log", &["eio", "lie"], 300),
    ("open", "*/log/*", &["eio"], 12),
    ("write", "*/log/prepare.tmp", &["eio", "enospc", "torn"], 8),
    ("sync", "*/log/prepare.tmp", &["eio", "lie"], 3),
    ("rename", "*/log/*", &["eio", "enospc", "lie"], 4),
    ("unlink", "*/log/*", &["eio"], 3),
    ("sync", "*/log", &["eio", "lie"], 6),
    ("read", "*/log/*", &["eio", "short"], 20),
    ("open", "*/memtx/*", &["eio", "enospc"], 6),
    ("write", "*/memtx/*", &["eio", "enospc", "torn", "short"], 4),
    ("sync", "*/memtx/*", &["eio", "lie"], 4),
    ("rename", "*/memtx/*", &["eio", "lie"], 2),
    ("unlink", "*/memtx/*", &["eio"], 3),
    ("sync", "*/memtx", &["eio", "lie"], 3),
    ("read", "*/memtx/*", &["eio", "short"], 8),
    ("open", "*/vinyl/*.sst", &["eio", "enospc"], 8),
    ("write", "*/vinyl/*.sst", &["eio", "enospc", "torn", "short"], 12),
    ("sync", "*/vinyl/*.sst", &["eio", "lie"], 4),
    ("read", "*/vinyl/*.sst", &["eio"], 30),
    ("unlink", "*/vinyl/*.sst", &["eio"], 2),
    ("open", "*/vinyl/MANIFEST-*", &["eio", "enospc"], 3),
    ("write", "*/vinyl/MANIFEST-*", &["eio", "enospc", "torn", "short"], 6),
    ("sync", "*/vinyl/MANIFEST-*", &["eio", "lie"], 5),
    ("read", "*/vinyl/MANIFEST-*", &["eio"], 2),
    ("open", "*/vinyl/*", &["eio", "enospc"], 20),
    ("read", "*/vinyl/CURRENT", &["eio"], 2),
    ("rename", "*/vinyl/*", &["eio", "enospc", "lie"], 2),
    ("sync", "*/vinyl", &["eio", "lie"], 5),
    ("open", "/proc/self/fd/*", &["eio", "enospc"], 40),
    ("write", "*/data/*", &["eio", "enospc", "torn", "short"], 300),
    ("sync", "*/data/*", &["eio", "lie"], 300),
    ("read", "*/data/*", &["eio"], 40),
    ("grow", "*/data/*", &["eio", "enospc"], 30),
];

/// SQLSTATEs that a client may receive: disk full, I/O error, unknown outcome, shutdown and corruption.
const CODES: [&str; 7] = ["53100", "58030", "40003", "08007", "57P01", "57P02", "XX001"];

/// Counts of the rounds' outcomes.
#[derive(Debug, Default)]
struct Outcomes {
    rounds: u64,
    not_triggered: u64,
    start_refused: u64,
    server_stopped: u64,
    client_errors: u64,
    unnoticed: u64,
}

#[test]
fn every_io_error_ends_in_a_clear_error_and_a_consistent_reopen() {
    let seed = seed();
    let (began, wanted) = (Instant::now(), number("CAIRN_FAULTS", 8));
    let mut outcomes = Outcomes::default();
    // Whether the load reaches a call number in time depends on the machine.
    while outcomes.rounds - outcomes.not_triggered < wanted {
        assert!(outcomes.not_triggered < wanted + 30, "too few faults were triggered: {outcomes:?}");
        // Each round has its own seed, so `CAIRN_SEED=seed+round CAIRN_FAULTS=1` repeats it.
        let seed = seed + outcomes.rounds;
        let mut rng = StdRng::seed_from_u64(seed);
        let fault = draw(&mut rng);
        let at_start = rng.random_bool(0.4) || occurs_only_at_start(&fault);
        println!("CAIRN_SEED={seed}: {fault}{}", if at_start { ", at the start" } else { "" });
        let round_began = Instant::now();
        run_round(&mut rng, &fault, at_start, &mut outcomes);
        println!("  {:.1} s", round_began.elapsed().as_secs_f64());
    }
    println!("{:.0} s: {outcomes:?}", began.elapsed().as_secs_f64());
}

/// Returns whether a running server never makes the call.
fn occurs_only_at_start(fault: &Fault) -> bool {
    match fault.operation {
        "read" => !["*/vinyl/*.sst", "*/data/*"].contains(&fault.pattern),
        operation => [("open", "*/vinyl/MANIFEST-*"), ("rename", "*/vinyl/*")].contains(&(operation, fault.pattern)),
    }
}

#[test]
fn every_failed_call_of_wal_recovery_names_its_file() {
    let mut server = Server::prepare(&[&bank::SMALL[..], &["instance.wal.device=portable"]].concat());
    let faults = Faults::new(&mut server);
    server.restart().expect("nothing fails yet");
    server.connect().ok("create table t as select 7");
    for operation in ["open", "read", "write", "sync", "unlink"] {
        for first in 1.. {
            server.kill();
            faults.arm(&Fault { operation, answer: "eio", first, count: 1, pattern: "*/log/*" });
            let Err(reported) = server.restart() else {
                assert!(first > 1, "recovery ignored a failed {operation}");
                break;
            };
            let file = faults.fired().pop().expect("the fault has fired");
            assert!(last_line(&reported).contains(&*file.to_string_lossy()), "{}: {reported}", file.display());
        }
        faults.disarm();
        server.restart().expect("the fault is gone");
        assert_eq!(server.connect().ok("table t").value(), "7");
    }
}

#[test]
fn a_segment_that_cannot_be_created_is_named() {
    let mut server = Server::prepare(&[&bank::SMALL[..], &["instance.wal.device=portable"]].concat());
    let faults = Faults::new(&mut server);
    server.restart().expect("nothing fails yet");
    let mut client = server.connect();
    client.ok("create table filler (body text)");
    faults.arm(&Fault { operation: "unlink", answer: "eio", first: 1, count: 0, pattern: "*/log/prepare.tmp" });
    let insert = "insert into filler select repeat(md5(n::text), 50) from generate_series(1, 40) n";
    assert!((0..1000).any(|_| client.query(insert).is_err()), "the log needed no new segment");
    stopped(&mut server, &faults);
}

fn draw(rng: &mut StdRng) -> Fault {
    let (operation, pattern, answers, latest) = POINTS.choose(rng).expect("the list is not empty");
    let answer = answers.choose(rng).expect("the list is not empty");
    // Prefer early calls, which are more likely to be reached and affect more.
    let first = rng.random_range(1..=*latest).min(rng.random_range(1..=*latest));
    Fault { operation, answer, first, count: u64::from(rng.random_bool(0.5)), pattern }
}

fn run_round(rng: &mut StdRng, fault: &Fault, at_start: bool, outcomes: &mut Outcomes) {
    let mut server = Server::prepare(&[&bank::SMALL[..], &["instance.wal.device=portable"]].concat());
    let faults = Faults::new(&mut server);
    server.restart().expect("nothing fails yet");
    let mut bank = Bank::open(&server);
    create_files(&mut server, &mut bank, rng);
    outcomes.rounds += 1;
    if at_start {
        server.kill();
        faults.arm(fault);
        if let Err(reported) = server.restart() {
            assert_eq!(server.exit_code(), Some(1), "{fault}\n{reported}");
            names_a_file(last_line(&reported), &faults);
            outcomes.start_refused += 1;
            faults.disarm();
            return reopen(&mut server, &bank);
        }
    } else {
        faults.arm(fault);
    }
    let effect = run_until_fault(&mut server, &mut bank, rng, &faults, fault.answer == "enospc");
    outcomes.count(&effect, faults.fired().is_empty());
    assert!(!server.stderr().contains("panicked"), "{}", server.stderr());
    server.kill();
    faults.disarm();
    reopen(&mut server, &bank);
}

impl Outcomes {
    fn count(&mut self, effect: &Effect, silent: bool) {
        let counter = match effect {
            _ if silent => &mut self.not_triggered,
            Effect::Stopped => &mut self.server_stopped,
            Effect::ClientError => &mut self.client_errors,
            Effect::Nothing => &mut self.unnoticed,
        };
        *counter += 1;
    }
}

/// Runs a load and a checkpoint, so that files of all kinds exist before the fault.
fn create_files(server: &mut Server, bank: &mut Bank, rng: &mut StdRng) {
    let load = bank.load(server, rng);
    std::thread::sleep(Duration::from_millis(100));
    no_failures(&load.end());
    server.connect().ok("checkpoint");
    let load = bank.load(server, rng);
    std::thread::sleep(Duration::from_millis(50));
    no_failures(&load.end());
}

fn no_failures(failures: &[Failure]) {
    assert!(failures.is_empty(), "nothing fails yet: {failures:?}");
}

/// Keeps the disk full for a while after the fault has fired, and then frees it.
fn disarm_when_fired(faults: &Faults, deadline: Instant) {
    while faults.fired().is_empty() && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(10));
    }
    std::thread::sleep(CONSEQUENCES);
    faults.disarm();
}

/// The outcome of a load under a fault.
enum Effect {
    Nothing,
    ClientError,
    Stopped,
}

/// Runs a load until the fault has fired and taken effect, or until the timeout. A full disk is temporary, because
/// committed batches wait for space, and so do VACUUM and queries that must see them.
fn run_until_fault(server: &mut Server, bank: &mut Bank, rng: &mut StdRng, faults: &Faults, full: bool) -> Effect {
    let Ok(mut client) = server.try_connect() else { return stopped(server, faults) };
    let Ok(load) = bank.try_load(server, rng) else { return stopped(server, faults) };
    let deadline = Instant::now() + TIMEOUT;
    let mut failures = Vec::new();
    std::thread::scope(|scope| {
        if full {
            // Free the disk from another thread, because a query may be blocked waiting for space.
            scope.spawn(|| disarm_when_fired(faults, deadline));
        }
        while load.goes_on() && Instant::now() < deadline && faults.fired().is_empty() {
            failures.extend(client.query("checkpoint").err());
            failures
                .extend(client.query("select note from vinyl_done where id between 0 and 1000000000 limit 50").err());
            if !full {
                failures.extend(client.query("vacuum").err());
            }
        }
        std::thread::sleep(CONSEQUENCES);
    });
    failures.extend(client.query("checkpoint").err());
    failures.extend(load.end());
    let lives = lives(server, &failures);
    for failure in failures.iter().filter(|failure| lives || failure.code != "lost") {
        assert!(CODES.contains(&failure.code.as_str()), "{failure}, lives: {lives}\n{}", server.stderr());
    }
    if !lives {
        return stopped(server, faults);
    }
    if failures.is_empty() { Effect::Nothing } else { Effect::ClientError }
}

/// Returns whether the server keeps running. A lost connection means that it is about to exit.
fn lives(server: &mut Server, failures: &[Failure]) -> bool {
    let deadline = Instant::now() + Duration::from_secs(60);
    while failures.iter().any(|failure| failure.code == "lost") && server.is_running() && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(20));
    }
    server.is_running()
}

/// Waits for the server to exit and checks that it reports the reason.
fn stopped(server: &mut Server, faults: &Faults) -> Effect {
    let status = server.wait_for_end();
    let reported = server.stderr();
    assert_eq!(status.code(), Some(1), "{reported}");
    names_a_file(last_line(&reported), faults);
    Effect::Stopped
}

fn last_line(reported: &str) -> &str {
    reported.trim_end().lines().last().unwrap_or_default()
}

/// Asserts that the line is a Cairn error that names a failed file or its directory.
fn names_a_file(line: &str, faults: &Faults) {
    assert!(line.starts_with("cairn: "), "no reason at the end: {line}");
    let names = |path: &Path| {
        let name = path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
        // A temporary file may be reported under its final name.
        line.contains(&name) || line.contains(name.trim_end_matches(".tmp").trim_end_matches(".new"))
    };
    let fired = faults.fired();
    let named =
        fired.iter().any(|path| names(path) || path.parent().is_some_and(|dir| line.contains(&*dir.to_string_lossy())));
    assert!(named, "the reason names none of {fired:?}: {line}");
}

/// Restarts the server without faults and verifies the data.
fn reopen(server: &mut Server, bank: &Bank) {
    server.restart().unwrap_or_else(|reported| panic!("no start after the fault is gone: {reported}"));
    let mut client = server.connect();
    bank.check(&mut client);
    goes_on(&mut client, bank);
    server.kill();
    server.restart().unwrap_or_else(|reported| panic!("no second start: {reported}"));
    server.connect().ok("select count(*) from vinyl_account");
}

/// Checks that the server accepts writes again.
fn goes_on(client: &mut Client, bank: &Bank) {
    client.ok("checkpoint");
    bank.tidy(client);
}

/// Tests the default WAL device. A file size limit makes the kernel reject writes beyond an offset and cut short the
/// write that crosses it. If an engine's file reaches the limit before the WAL, the round must also end cleanly but is
/// not counted.
#[test]
fn the_kernel_refuses_the_logs_writes() {
    let mut rng = StdRng::seed_from_u64(seed());
    let (mut rounds, mut of_the_log) = (0, 0);
    while of_the_log < 3 {
        rounds += 1;
        assert!(rounds <= 20, "the log was refused only {of_the_log} times");
        let mut server = Server::start(&bank::SMALL);
        let mut bank = Bank::open(&server);
        create_files(&mut server, &mut bank, &mut rng);
        let log_offset = server.stderr().len();
        let load = bank.load(&server, &mut rng);
        // The limit also applies to the file of standard error, which is much smaller.
        limit_files(server.pid(), rng.random_range(20_000..60_000));
        let status = server.wait_for_end();
        let mut failures = load.end();
        failures.retain(|failure| failure.code != "lost");
        let reported = server.stderr().split_off(log_offset);
        assert!(failures.iter().all(|failure| CODES.contains(&failure.code.as_str())), "{failures:?}\n{reported}");
        assert_eq!(status.code(), Some(1), "{reported}");
        let line = last_line(&reported);
        assert!(line.starts_with("cairn: ") && line.contains("File too large"), "{line}");
        let is_the_log = line.starts_with("cairn: the log has failed: ");
        let place = if is_the_log { ".log" } else { "/data/" };
        assert!(line.contains(place), "no file is named: {line}");
        of_the_log += u32::from(is_the_log);
        reopen(&mut server, &bank);
    }
}

/// Limits the size of all files that the process writes.
fn limit_files(pid: u32, bytes: u64) {
    let limit = libc::rlimit64 { rlim_cur: bytes, rlim_max: libc::RLIM64_INFINITY };
    let pid = libc::pid_t::try_from(pid).expect("process ids fit");
    // SAFETY: prlimit(2) reads the limit, which outlives the call, and writes nothing without a place for the old one.
    let failed = unsafe { libc::prlimit64(pid, libc::RLIMIT_FSIZE, &raw const limit, std::ptr::null_mut()) };
    assert_eq!(failed, 0, "{}", std::io::Error::last_os_error());
}
