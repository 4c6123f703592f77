//! The simulator's command line.
//!
//! ```text
//!   sim-tiers run SEED [print]              runs one seed and prints the hash of its trace
//!   sim-tiers campaign COUNT [FIRST] [on]   runs many seeds in parallel; "on" continues after a failure
//!   sim-tiers seeds COUNT TEXT              lists the seeds below COUNT whose configuration contains the text
//!   sim-tiers bugs [NAME...]                checks that deliberate bugs are detected (feature `deliberate-bugs`)
//! ```

use std::process::ExitCode;

use cairn_base::seam::sim::SimRng;
use cairn_sim_tiers::campaign::{alone, campaign};
use cairn_sim_tiers::run::{Outcome, Plan};
use cairn_sim_tiers::swarm::Swarm;
use indicatif::{ProgressBar, ProgressStyle};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let done = match words.as_slice() {
        ["run", seed, rest @ ..] => seed.parse().ok().map(|seed| one(Plan { seed, print: rest.contains(&"print") })),
        ["campaign", count, rest @ ..] => many(count, rest),
        ["seeds", count, text] => count.parse().ok().map(|count| list(count, text)),
        #[cfg(feature = "deliberate-bugs")]
        ["bugs", only @ ..] => Some(bugs(only)),
        _ => None,
    };
    done.unwrap_or_else(|| {
        eprintln!(
            "usage: sim-tiers run SEED [print] | sim-tiers campaign COUNT [FIRST] [on] | sim-tiers seeds COUNT TEXT"
        );
        ExitCode::from(2)
    })
}

fn one(plan: Plan) -> ExitCode {
    match alone(plan) {
        Ok(Outcome { commits, lines, hash, .. }) => {
            println!("seed {}: {commits} commits, {lines} events, hash {hash:016x}", plan.seed);
            ExitCode::SUCCESS
        }
        Err(failure) => {
            println!("{failure}\nto reproduce: make sim-tiers SEED={}", failure.seed);
            ExitCode::FAILURE
        }
    }
}

fn list(count: u64, text: &str) -> ExitCode {
    let has_text = |seed: &u64| format!("{:?}", Swarm::draw(&mut SimRng::new(*seed).split())).contains(text);
    (0..count).filter(has_text).for_each(|seed| println!("{seed}"));
    ExitCode::SUCCESS
}

fn many(count: &str, rest: &[&str]) -> Option<ExitCode> {
    let count: u64 = count.parse().ok()?;
    let go_on = rest.contains(&"on");
    let first: u64 = rest.iter().find(|word| **word != "on").map_or(Some(0), |word| word.parse().ok())?;
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let style = ProgressStyle::with_template("{pos}/{len} seeds [{bar:40}] {elapsed}, {eta} to go").ok()?;
    let bar = ProgressBar::new(count).with_style(style);
    let began = std::time::Instant::now();
    let report = campaign(first..first + count, threads, go_on, &|done| bar.set_position(done));
    bar.finish_and_clear();
    println!("{} seeds, {} commits in {:.1} s", report.seeds, report.commits, began.elapsed().as_secs_f64());
    let share = |seeds: u64| format!("{seeds} ({} %)", 100 * seeds / report.seeds.max(1));
    println!("seeds with an election during a commit: {}", share(report.seeds_with_election));
    println!("seeds with a hand-over: {}", share(report.seeds_with_handover));
    println!("local transactions: {}", report.local_transactions);
    println!("follower reads: {}", report.follower_reads);
    let Some(failure) = report.failures.values().next() else { return Some(ExitCode::SUCCESS) };
    if !go_on {
        println!("{failure}\nto reproduce: make sim-tiers SEED={}", failure.seed);
    }
    for (seed, failure) in report.failures.iter().filter(|_| go_on) {
        println!("seed {seed}: {}", failure.violation);
    }
    Some(ExitCode::FAILURE)
}

/// Checks that the named deliberate bugs, or all that have no scenario, are detected.
#[cfg(feature = "deliberate-bugs")]
fn bugs(only: &[&str]) -> ExitCode {
    use cairn_base::fault::{Fault, switch};

    /// A bug counts as undetected after this many seeds.
    const SEEDS_MAX: u64 = 10_000;
    /// The bugs that seeds must find. The scripted scenarios of `tests/it/bugs.rs` detect the others.
    const SEARCHED: [Fault; 10] = [
        Fault::CountBeforeAllPromise,
        Fault::MoveUnderWriters,
        Fault::MoveWithoutChanges,
        Fault::DropParticipant,
        Fault::LeaseWithoutQuorum,
        Fault::RestartForgetsLocks,
        Fault::ReplayIgnoresRowCount,
        Fault::ReplayIgnoresNotice,
        Fault::ReplayKeepsSetting,
        Fault::ReplayReusesValue,
    ];
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let mut escaped = false;
    let wanted = |fault: &&Fault| match only {
        [] => SEARCHED.contains(fault),
        _ => only.contains(&format!("{fault:?}").as_str()),
    };
    for fault in Fault::TIERS.iter().chain(Fault::CLUSTER).chain(Fault::ALL).filter(wanted) {
        let mut first = 0;
        let detected = loop {
            switch(Some(*fault));
            let mut report = campaign(first..SEEDS_MAX, threads, false, &|_| {});
            switch(None);
            let Some((seed, failure)) = report.failures.pop_first() else { break None };
            if alone(Plan { seed, print: false }).is_ok() {
                break Some(failure);
            }
            println!("{fault:?}: skipped seed {seed}, which also fails without the bug");
            first = seed + 1;
        };
        match &detected {
            Some(failure) => println!("{fault:?}: {} after {} seeds", failure.violation.check, failure.seed + 1),
            None => println!("{fault:?}: not detected"),
        }
        escaped |= detected.is_none();
    }
    if escaped { ExitCode::FAILURE } else { ExitCode::SUCCESS }
}
