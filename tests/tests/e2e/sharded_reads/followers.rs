//! Follower reads. `CAIRN_SUMS` sets the number of sums.

use cairn_tests::server::free_port;
use cairn_tests::{Cluster, number};

use super::*;

/// Adds an instance to a replica set of two, and returns its read port. A pause causes no election.
fn add(cluster: &mut Cluster, (key, value): (&str, &str), has_port: bool) -> u16 {
    let (mut instance, port) = (cluster.another(2), free_port());
    instance.set_parameter(key, value);
    instance.set_parameter("cluster.election_timeout_ms", "10000");
    if has_port {
        instance.set_parameter("instance.pg.read_listen", &format!("127.0.0.1:{port}"));
        instance.set_parameter("settings.cairn.shard_access", "on");
    }
    cluster.admit(instance);
    port
}

/// Starts a primary replica set and some shards. Returns the follower's read port, and those of the shards' leaders.
fn start(shards: usize, factor: usize) -> (Cluster, u16, Vec<u16>) {
    let (mut cluster, mut leaders) = (Cluster::default(), Vec::new());
    let [_, port] = [false, true]
        .map(|has_port| add(&mut cluster, ("cluster.tier.hot.replication_factor", &factor.to_string()), has_port));
    for instance in 0..shards * factor {
        let is_leader = instance % factor == 0;
        leaders.extend(Some(add(&mut cluster, ("instance.tier", "hot"), is_leader)).filter(|_| is_leader));
    }
    cluster.until(&format!("hot/{shards}: {factor} copies"));
    create_bank(&mut cluster.connect(0), "hot");
    (cluster, port, leaders)
}

fn connect(port: u16) -> Client {
    let mut reader = Client::connect(port).expect("the follower takes readers");
    eventually(60, "the follower has the tables", || reader.query(TOTAL).is_ok());
    reader
}

/// Returns how often a shard's leader has scanned all accounts.
fn scans(port: u16) -> String {
    let mut leader = Client::connect(port).expect("the leader takes clients");
    leader.ok("select seq_scan from pg_stat_user_tables where relname = 'account'").text()
}

fn check_total(reader: &mut Client, round: u64) {
    let level = ["", "read committed", "repeatable read", ""][round as usize % 4];
    if level.is_empty() {
        return assert_eq!(reader.ok(TOTAL).text(), BALANCED);
    }
    reader.ok(&format!("begin isolation level {level}"));
    assert_eq!(reader.ok(TOTAL).text(), BALANCED);
    assert_eq!(reader.ok(&format!("select count(*) from account where id = {}", 1 + round % 60)).value(), "1");
    if level == "repeatable read" {
        assert_eq!(
            reader.ok("select -sum(balance) from account").text(),
            reader.ok("select balance from vault").text()
        );
    }
    reader.ok("commit");
}

#[test]
fn sums_balance_under_transfers_and_moves_and_leaders_run_none() {
    let (cluster, port, leaders) = start(2, 2);
    let (mut admin, mut reader) = (cluster.connect(0), connect(port));
    let all_scans = || Vec::from_iter(leaders.iter().map(|port| scans(*port)));
    let (mut before, transfers) = (Vec::new(), Transfers::start(cluster.connect(0)));
    // A leader stands in for a follower that a busy machine stalls.
    eventually(60, "the followers run a whole series", || {
        before = all_scans();
        (0..number("CAIRN_SUMS", 200)).for_each(|round| check_total(&mut reader, round));
        let after = all_scans();
        println!("scans on the leaders: {before:?} before the series, {after:?} after it");
        after == before
    });
    admin.ok(TOTAL);
    eventually(30, "a leader counts its scans", || all_scans() != before);

    let (mut block, by_key) =
        (connect(port), "select id, balance from account where id in (3, 14, 15, 26, 35) order by 1");
    let rows = block.ok(&format!("begin; {by_key}")).text();
    cluster.command(&["weight", "hot/2", "9"]).expect("a weight");
    eventually(90, "the rows have moved", || {
        (0..8).for_each(|round| check_total(&mut reader, round));
        admin.ok("select max(buckets) from cairn_share").value() == "2700"
    });
    transfers.stop();
    assert_eq!(block.ok(by_key).text(), rows);
    assert_eq!(block.ok(TOTAL).text(), BALANCED);
    assert_eq!(reader.err("delete from account where id = 1"), "25006");
}

#[test]
fn a_follower_that_falls_behind_is_replaced() {
    let (cluster, port, _) = start(1, 3);
    let (mut admin, mut reader) = (cluster.connect(0), connect(port));
    // One of the two is the follower in use.
    for follower in [3, 4] {
        cluster.instances[follower].signal(libc::SIGSTOP);
        admin.ok(&format!("update account set balance = {follower}; update vault set balance = -60 * {follower}"));
        eventually(60, "the reader sees the commit", || match reader.query(TOTAL) {
            Ok(total) => {
                assert_eq!(total.text(), BALANCED);
                reader
                    .query("select min(balance) from account")
                    .is_ok_and(|least| least.value() == follower.to_string())
            }
            Err(failure) => {
                assert!(["40001", "08000"].contains(&failure.code.as_str()), "{failure:?}");
                false
            }
        });
        cluster.instances[follower].signal(libc::SIGCONT);
    }
}

#[test]
fn a_read_port_that_falls_behind_names_the_reason() {
    let mut cluster = Cluster::default();
    let [_, port] = [false, true].map(|has_port| add(&mut cluster, ("instance.pg.read_age_max", "1"), has_port));
    cluster.wait_until_healthy(2);
    let mut reader = Client::connect(port).expect("the follower takes readers");
    cluster.instances[0].kill();
    reader.ask("select pg_sleep(2)");
    let failure = cairn_tests::client::failure(&reader.read().expect("an error").body);
    assert!(failure.code == "40001" && failure.message.contains("too far behind"), "{failure:?}");
}
