//! Recovery after SIGKILL, with an intact or a truncated WAL. [`cairn_tests::crash`] describes the cycles.

use cairn_tests::crash::{Coverage, crash_under_load, kill_and_recover};
use cairn_tests::files::{cut, last_segment};
use cairn_tests::{Bank, Client, ENGINES, Server, bank, number, seed};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

#[test]
fn acknowledged_transactions_survive_sigkill() {
    kill_and_recover();
}

#[test]
fn acknowledged_transactions_of_workers_survive_sigkill() {
    cairn_tests::crash::kill_and_recover_with(&["instance.cores=5", "settings.cairn.parallel_writes=on"]);
}

/// Truncating synced WAL may lose acknowledged commits. The server must then recover a consistent prefix or refuse to
/// start.
#[test]
fn truncated_wal_recovers_a_consistent_prefix_or_is_refused() {
    let mut rng = StdRng::seed_from_u64(seed());
    let (mut served, mut refused) = (0, 0);
    for _ in 0..number("CAIRN_CRASHES", 3).min(100) {
        let mut server = Server::start(&bank::SMALL);
        let mut bank = Bank::open(&server);
        crash_under_load(&mut server, &mut bank, &mut rng, &mut Coverage::default());
        let at = cut_last_segment(&server, &mut rng);
        match server.restart() {
            Ok(()) => {
                consistent_if_created(&mut server.connect(), &bank);
                served += 1;
            }
            Err(message) => {
                assert!(message.contains("cairn:"), "cut at {at}: refused without a reason:\n{message}");
                assert!(!message.contains("panicked"), "cut at {at}:\n{message}");
                println!("cut at {at}: {}", message.lines().last().unwrap_or_default());
                refused += 1;
            }
        }
    }
    println!("cut logs: {served} served, {refused} refused");
}

/// Like [`Bank::check`], for a WAL that may have lost acknowledged commits and even the bank's creation.
fn consistent_if_created(client: &mut Client, bank: &Bank) {
    let loaded = |table: &str| {
        ENGINES.iter().all(|engine| match client.query(&format!("select count(*) from {engine}_{table}")) {
            Ok(count) => count.value() != "0",
            Err(failure) => {
                assert_eq!(failure.code, "42P01", "{failure}");
                false
            }
        })
    };
    // The bank's setup fills these tables last.
    if ["account", "wide"].into_iter().all(loaded) {
        bank.check_after_wal_loss(client);
    } else {
        println!("the cut came before the load");
    }
}

/// Truncates the last segment at a random offset in its written part.
fn cut_last_segment(server: &Server, rng: &mut StdRng) -> u64 {
    let (last, written) = last_segment(&server.data());
    let at = rng.random_range(0..written);
    cut(&last, at);
    println!("cut {} of {written} bytes off {}", written - at, last.display());
    at
}
