//! The leased catalog: DDL, table locks and rebalancing while other instances coordinate.

pub(crate) mod bucket_moves;
mod global_keys;
mod growth;
mod locate;
mod network;
mod network_partitions;
mod sequences;
mod sick_machines;
mod status_advice;
mod transfers;
pub(crate) mod upgrade;

use std::time::{Duration, Instant};

use cairn_tests::{Client, Cluster, eventually};

use self::transfers::{SCHEMA, Transfers};

/// Starts the catalog leader and two shards. Returns a client of the leader too.
fn start() -> (Cluster, Client) {
    let cluster = Cluster::with_coordinators(1, 2);
    let mut admin = cluster.connect(0);
    admin.ok(SCHEMA);
    (cluster, admin)
}

/// Returns a client in a block that has changed one account.
fn open_block(cluster: &Cluster, instance: usize) -> Client {
    let mut client = cluster.connect_accepted(instance);
    client.ok("begin");
    client.ok("update account set balance = 7 where id = 101");
    client
}

#[test]
fn table_locks_span_the_instances() {
    let (cluster, mut admin) = start();
    admin.ok("create table note (id int)");
    for (number, step) in ["select", "insert into note values (1)"].into_iter().enumerate() {
        let (mut client, mut owner, mut late) = (open_block(&cluster, 1), cluster.connect(0), cluster.connect(2));
        assert_eq!(owner.err("begin; lock table account nowait"), "55P03");
        owner.ok("rollback");
        owner.ask(&format!("alter table account add extra{number} int"));
        admin.until_blocked(owner.key);
        late.ok("insert into transfer values (0, 0, 0) on conflict do nothing");
        late.ask("update account set balance = 8 where id = 120");
        admin.until_blocked(late.key);
        // The block reaches further shards while the DDL waits for it, also after a hand-over.
        client.ok(step);
        assert_eq!(client.ok("update account set balance = 7 where id > 100").tag, "UPDATE 20");
        client.ok("commit");
        assert_eq!([owner.outcome(), late.outcome()], ["ok", "ok"]);
        assert_eq!(client.ok(&format!("select balance, extra{number} from account where id = 120")).text(), "8,null");
    }

    let mut client = open_block(&cluster, 1);
    client.ok("alter table account add own int");
    client.ok("commit");

    let mut client = open_block(&cluster, 1);
    admin.ok("begin; update account set balance = 9 where id = 102");
    admin.ask("lock table account");
    client.ask("update account set balance = 9 where id = 102");
    let outcomes = [client.outcome(), admin.outcome()];
    assert_eq!(outcomes.iter().filter(|outcome| *outcome == "40P01").count(), 1, "{outcomes:?}");
}

#[test]
fn no_instance_uses_the_old_catalog_after_ddl() {
    const READ: &str = "select balance from account where id = 1";
    let (mut cluster, mut admin) = start();
    // This instance does not vote, so freezing it cannot cause an election.
    let (spare, follower) = (cluster.another(0), 3);
    cluster.admit(spare);
    drop(cluster.connect_accepted(follower));
    admin.ok("create role clerk login");
    let connect = |instance: usize| Client::connect_as(cluster.instances[instance].port(), "clerk", "cairn");
    let mut clerks = [follower, 1].map(|instance| connect(instance).expect("the role exists"));
    for _ in 0..5 {
        admin.ok("revoke select on account from clerk");
        clerks.iter_mut().for_each(|clerk| assert_eq!(clerk.err(READ), "42501"));
        admin.ok("grant select on account to clerk");
        clerks.iter_mut().for_each(|clerk| assert_eq!(clerk.ok(READ).text(), "0"));
    }
    // The leader ends a frozen instance's handed-over sessions at about the time when its lease expires.
    drop(clerks);

    // The DDL waits out the lease of a frozen instance, whose open block then cannot continue.
    let mut sessions = None;
    eventually(60, "neither session has used the leader", || {
        const HANDOVERS: &str = "select sum(handovers) from cairn_stat_shards";
        sessions = None;
        let before = admin.ok(HANDOVERS).text();
        let (_, clerk) = sessions.insert((open_block(&cluster, follower), connect(follower).expect("the role exists")));
        clerk.ok(READ);
        clerk.is_accepted() && admin.ok(HANDOVERS).text() == before
    });
    let (mut frozen, mut clerk) = sessions.expect("both have connected");
    let mut other = cluster.connect(0);
    cluster.instances[follower].signal(libc::SIGSTOP);
    let impatient = [(&mut admin, "lock table account"), (&mut other, "create role late")].map(|(client, ddl)| {
        client.ask(&format!("begin; set local lock_timeout = 1000; {ddl}; commit"));
        client
    });
    assert_eq!(impatient.map(|client| client.outcome()), ["55P03"; 2]);
    admin.ok("rollback");
    admin.ok("revoke select on account from clerk; alter table account alter balance set default 5");
    clerk.ask(READ);
    frozen.ask("insert into account (id) values (200); commit");
    cluster.instances[follower].signal(libc::SIGCONT);
    assert_eq!([clerk.outcome(), frozen.outcome()], ["42501", "40001"]);
    assert_eq!(admin.ok("select id, balance from account where id in (101, 200)").text(), "101,0");
}

#[test]
fn a_new_leader_learns_of_the_locks_taken_under_its_predecessor() {
    let (mut cluster, _) = start();
    eventually(120, "the leader restarts within half of a lease", || {
        let began = Instant::now();
        let mut client = open_block(&cluster, 1);
        cluster.instances[0].kill();
        cluster.instances[0].restart().expect("the instance restarts");
        let mut owner = cluster.connect(0);
        let outcomes =
            [owner.query("begin; set local lock_timeout = 5000; lock table account nowait"), client.query("commit")];
        let errors = outcomes.map(|outcome| outcome.err().map(|failure| failure.code));
        let has_kept_locks = errors == [Some("55P03".to_owned()), None];
        assert!(has_kept_locks || began.elapsed() > Duration::from_secs(5), "{errors:?}");
        owner.ok("rollback; begin; lock table account; commit");
        // DDL returns only after the instance has learned that the table is open again.
        owner.ok("comment on table anchor is 'reopened'");
        has_kept_locks
    });
}

#[test]
fn transfers_balance_under_ddl_and_rebalancing() {
    let (mut cluster, mut admin) = start();
    let transfers = Transfers::start(&cluster);
    for ddl in ["create index on account (balance)", "alter table account alter balance type numeric"] {
        transfers.go_on();
        admin.ok(ddl);
    }
    cluster.add_hot();
    cluster.command(&["weight", "hot/1", "0"]).expect("the replica set exists");
    let placed = "select count(*) from cairn_table where replicasets::text ~ 'hot/3' and replicasets::text !~ 'hot/1'";
    eventually(120, "the rows have moved", || admin.ok(placed).value() == "3");
    transfers.go_on();
    transfers.check(&mut admin, &["40001", "40P01"]);
}
