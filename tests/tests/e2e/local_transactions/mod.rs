//! Local transactions on per-core shards. A hand-over gives correct answers too, so the tests assert the counters.

mod applications;
mod conversations;
mod handovers;
mod locks;
mod policies;
mod remote_sessions;
mod routing;
mod snapshots;
mod triggers;

use cairn_tests::{Client, Server, eventually};

/// A server with sharded accounts, a global table `rate` and an undistributed table `note`.
struct Shop {
    server: Server,
    /// Stays on the catalog shard, because it listens.
    admin: Client,
    /// A customer of each shard.
    customers: Vec<u32>,
}

/// The sums of `cairn_stat_shards`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Counts {
    local: u64,
    messages: u64,
    prepares: u64,
    moves: u64,
    handovers: u64,
}

const NONE: Counts = Counts { local: 0, messages: 0, prepares: 0, moves: 0, handovers: 0 };

impl Shop {
    fn start(cores: usize) -> Self {
        let parameters =
            [&*format!("instance.cores={cores}"), "instance.shard_per_core=on", "instance.wal.segment_bytes=1M"];
        let server = Server::start(&parameters);
        let mut admin = server.connect();
        admin.ok("listen stay");
        admin.ok("create table account (customer int, id int, n bigint not null, primary key (customer, id)) \
                  distributed by (customer) in tier cores");
        admin.ok("insert into account select c, i, 0 from generate_series(1, 100) c, generate_series(1, 3) i");
        admin.ok(
            "create table rate (id int primary key, percent int) distributed globally; insert into rate values (1, 5)",
        );
        admin.ok("create table note (id serial primary key, body text)");
        let mut customer_of = |shard: usize| {
            let all = "generate_series(1, 100) id, cairn_locate('account', id)";
            let last = admin.ok(&format!("select max(id) from {all} where shard = 'cores/{shard}'"));
            last.value().parse::<u32>().expect("a number")
        };
        wait_for_replicas(&server, "rate");
        let customers = (1..=cores).map(&mut customer_of).collect();
        Self { server, admin, customers }
    }

    fn totals(&mut self) -> Vec<u64> {
        let sums = "select sum(local_transactions), sum(messages), sum(prepares), sum(connection_moves), sum(handovers) \
                    from cairn_stat_shards";
        self.admin.ok(sums).rows[0].iter().flatten().map(|sum| sum.parse().expect("a number")).collect()
    }

    /// Returns what `work` adds to the counters.
    fn count(&mut self, work: impl FnOnce()) -> Counts {
        self.settle();
        let before = self.totals();
        work();
        let added: Vec<u64> = self.totals().iter().zip(before).map(|(after, before)| after - before).collect();
        Counts { local: added[0], messages: added[1], prepares: added[2], moves: added[3], handovers: added[4] }
    }

    /// Waits until a local transaction succeeds, which it cannot during a schema change.
    fn settle(&mut self) {
        eventually(60, "a transaction is local", || {
            let before = self.totals()[0];
            self.server.connect().ok(&format!("begin; {}; commit", balance(1)));
            self.totals()[0] > before
        });
    }

    /// Returns a session whose open block has run `statement` on a shard's core.
    fn local_block(&mut self, statement: &str) -> Client {
        let mut client = self.server.connect();
        let counts = self.count(|| drop(client.ok(&format!("begin; {statement}"))));
        assert_eq!(counts, Counts { moves: 1, ..NONE }, "{statement}");
        client
    }
}

/// Waits until the rebalancer has copied a global table to the shards, so that each can run a join with it.
pub(crate) fn wait_for_replicas(server: &Server, table: &str) {
    let local = || server.connect().ok("select sum(local_transactions) from cairn_stat_shards").text();
    for customer in 1..=16 {
        eventually(60, "the shard has the global table", || {
            let before = local();
            // The creation of a replica can fail the transaction.
            let _ = server
                .connect()
                .query(&format!("begin; select from account, {table} where customer = {customer}; commit"));
            local() != before
        });
    }
}

fn balance(customer: u32) -> String {
    format!("select n from account where customer = {customer} and id = 1")
}

fn deposit(customer: u32) -> String {
    format!("update account set n = n + 1 where customer = {customer} and id = 1")
}
