//! Reads of sharded tables in the past, on followers and through a compute tier.

mod compute_tier;
mod followers;
mod past;
mod plain_blocks;

use std::sync::mpsc::{Sender, TryRecvError, channel};
use std::thread::JoinHandle;

use cairn_tests::{Client, eventually, seed};
use rand::prelude::*;

/// The total of [`create_bank`], which transfers keep at zero.
const TOTAL: &str = "select count(*), sum(balance) + (select balance from vault) from account";
const BALANCED: &str = "60,0";

/// Creates sharded accounts and an undistributed vault.
fn create_bank(client: &mut Client, tier: &str) {
    client.ok(&format!(
        "create table account (id int primary key, balance bigint not null) distributed by (id) in tier {tier};
         insert into account select generate_series(1, 60), 0;
         create table vault (id int primary key, balance bigint not null);
         insert into vault values (1, 0)"
    ));
}

/// A client that moves money between the accounts and the vault until it is stopped or dropped.
struct Transfers(Sender<()>, JoinHandle<()>);

impl Transfers {
    fn start(mut client: Client) -> Self {
        let ((running, stopped), mut rng) = (channel(), StdRng::seed_from_u64(seed()));
        let thread = std::thread::spawn(move || {
            while stopped.try_recv() == Err(TryRecvError::Empty) {
                let (table, payee) =
                    if rng.random_bool(0.2) { ("vault", 1) } else { ("account", rng.random_range(31..=60)) };
                let transfer = format!(
                    "update account set balance = balance - 1 where id = {};
                     update {table} set balance = balance + 1 where id = {payee}",
                    rng.random_range(1..=30)
                );
                if let Err(failure) = client.query(&transfer) {
                    assert!(failure.is_retryable(), "{failure:?}");
                }
            }
        });
        Self(running, thread)
    }

    fn stop(self) {
        drop(self.0);
        self.1.join().expect("the transfers succeed");
    }
}

/// Returns whether the accounts are at rest on this many replica sets.
fn is_spread(client: &mut Client, sets: usize) -> bool {
    let shares = "select count(distinct replicaset), bool_and(state = 'balanced') from cairn_share";
    client.ok(shares).text() == format!("{sets},t")
}

fn wait_until_spread(client: &mut Client, sets: usize) {
    eventually(90, "the rows have moved", || is_spread(client, sets));
}
