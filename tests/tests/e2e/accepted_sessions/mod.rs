//! Sessions that run on the instance that has accepted them, and their hand-over to the catalog leader.

mod failures;
mod handovers;
mod routing;
mod sole_participant;
mod visibility;

use cairn_tests::{Client, Cluster, eventually};

/// A cluster with two shards, sharded accounts and an undistributed table `note`.
struct Bank {
    cluster: Cluster,
    /// A client of the catalog leader.
    admin: Client,
    /// An account of each shard.
    accounts: [String; 2],
}

impl Bank {
    fn start(primaries: usize) -> Self {
        let cluster = Cluster::with_coordinators(primaries, 2);
        let mut admin = cluster.connect(cluster.leader());
        admin.ok("create table account (id int primary key, n bigint not null) distributed by (id) in tier hot;
                  insert into account select generate_series(1, 100), 0;
                  create table note (id serial primary key, body text)");
        let accounts = ["hot/1", "hot/2"].map(|shard| {
            let all = "generate_series(1, 100) id, cairn_locate('account', id)";
            admin.ok(&format!("select min(id) from {all} where shard = '{shard}'")).text()
        });
        Self { cluster, admin, accounts }
    }

    fn deposit(&self, shard: usize) -> String {
        format!("update account set n = n + 1 where id = {}", self.accounts[shard])
    }

    fn handovers(&mut self) -> u64 {
        self.admin.ok("select sum(handovers) from cairn_stat_shards").value().parse().expect("a number")
    }

    /// Waits until each shard can join its account with a global table. The creation of a replica can fail a transaction.
    fn wait_for_replicas(&mut self, table: &str) {
        for id in self.accounts.clone() {
            let join = format!("explain select from account, {table} where account.id = {id}");
            eventually(60, "the shard has the global table", || {
                self.cluster.connect_accepted(1).query(&join).is_ok_and(|plan| plan.text().starts_with("On hot/"))
            });
        }
    }

    fn balances(&mut self) -> [String; 2] {
        self.accounts.clone().map(|id| self.admin.ok(&format!("select n from account where id = {id}")).text())
    }
}
