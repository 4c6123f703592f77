//! The reads of blocks that begin with a plain `BEGIN`. `CAIRN_SUMS` sets the number of sums on each port.

use cairn_tests::client::Failure;
use cairn_tests::server::free_port;
use cairn_tests::{Cluster, Server, number};

use super::*;

/// Reads the total in blocks that end in either way. None may fail.
fn check_sums(mut reader: Client) {
    for round in 0..number("CAIRN_SUMS", 60) {
        reader.ok("begin; select 1");
        let total = if round % 3 == 0 { "select * from total()" } else { TOTAL };
        assert_eq!(reader.ok(total).text(), BALANCED);
        reader.ok(["explain table account", "explain analyze table account", "select"][round as usize % 3]);
        let accounts = match round % 4 {
            0 => (-sum_of_lines(&reader.ok("copy account (balance) to stdout").copied)).to_string(),
            1 => reader.ok("declare c cursor for select -sum(balance) from account; fetch c").text(),
            _ => reader.ok("select -sum(balance) from account").text(),
        };
        assert_eq!(reader.ok("select balance from vault").text(), accounts);
        reader.ok(if round % 5 < 3 { "commit" } else { "rollback" });

        // EXPLAIN moves the session to the catalog leader.
        let sum = reader.ok("begin; select sum(balance) from account").text();
        assert_eq!(reader.ok("explain table account; select sum(balance) from account").text(), sum);
        reader.ok("commit");

        reader.ok("begin");
        match round % 2 {
            0 => assert_eq!(reader.ok(&format!("declare c cursor for {TOTAL}; fetch c")).text(), BALANCED),
            _ => {
                let all = "copy (select balance from account union all select balance from vault) to stdout";
                assert_eq!(sum_of_lines(&reader.ok(all).copied), 0);
            }
        }
        reader.ok("commit");
    }
}

/// Reads the total with one query that is a part of another statement.
fn check_nested_sums(mut reader: Client) {
    reader.ok("create temp table report (accounts bigint, total numeric)");
    for _ in 0..number("CAIRN_SUMS", 60) / 3 {
        for statement in [
            "begin isolation level read committed; select * from stable_total()".to_owned(),
            format!("begin; create temp table new_report (accounts, total) as {TOTAL}; table new_report"),
            format!("begin; insert into report {TOTAL} returning *"),
        ] {
            assert_eq!(reader.ok(&statement).text(), BALANCED, "{statement}");
            reader.ok("rollback");
        }
    }
}

fn sum_of_lines(text: &str) -> i64 {
    text.lines().map(|line| line.parse::<i64>().expect("a number")).sum()
}

/// Reads one row at a time. The block may fail when it reaches another shard, but not give a wrong total.
fn check_lookups(mut reader: Client) {
    let mut succeeded = 0;
    eventually(120, "some blocks read all rows", || {
        reader.ok("begin");
        let accounts = (1..=60).map(|id| format!("select balance from account where id = {id}"));
        let balances = accounts.chain(["select balance from vault".to_owned()]).map(|query| reader.query(&query));
        match balances.map(|row| Ok(row?.value().parse::<i64>().expect("a number"))).sum::<Result<i64, Failure>>() {
            Ok(total) => {
                assert_eq!(total, 0);
                succeeded += 1;
            }
            Err(failure) => assert_eq!(failure.code, "40001"),
        }
        reader.ok("commit");
        succeeded == 5
    });
}

fn check_under_transfers(ports: &[u16], tier: &str) {
    let connect = |port: u16| Client::connect(port).expect("the port takes clients");
    let mut admin = connect(ports[0]);
    create_bank(&mut admin, tier);
    admin.ok(&format!(
        "create function total(out bigint, out numeric) language plpgsql as $$ begin {TOTAL} into $1, $2; end $$;
         create function stable_total(out bigint, out numeric) stable language plpgsql as $$ begin {TOTAL} into $1, $2; end $$"
    ));
    let transfers = Transfers::start(admin);
    for port in ports {
        check_sums(connect(*port));
        check_nested_sums(connect(*port));
        check_lookups(connect(*port));
    }
    transfers.stop();
}

#[test]
fn reads_balance_on_per_core_shards() {
    let server = Server::start(&["instance.cores=3", "instance.shard_per_core=on"]);
    check_under_transfers(&[server.port()], "cores");
}

#[test]
fn reads_balance_on_every_port_of_a_cluster() {
    let (mut cluster, mut ports) = (Cluster::default(), Vec::new());
    let hot = ("instance.tier", "hot");
    for (key, value) in [("cluster.tier.hot.replication_factor", "1"), hot, hot] {
        let (mut instance, read_port) = (cluster.another(1), free_port());
        instance.set_parameter(key, value);
        instance.set_parameter("instance.pg.read_listen", &format!("127.0.0.1:{read_port}"));
        cluster.admit(instance);
        ports.extend([cluster.instances.last().expect("it was added").port(), read_port]);
    }
    cluster.until("hot/2: 1 cop");
    check_under_transfers(&ports, "hot");
}

#[test]
fn a_block_that_reaches_another_shard_validates_its_earlier_reads() {
    let cluster = Cluster::with_coordinators(1, 2);
    let (mut block, mut other) = (cluster.connect(0), cluster.connect(0));
    create_bank(&mut other, "hot");
    block.ok("set cairn.replay_transactions = off");
    let transfer = "update account set balance = balance + 1 where id = 1; update vault set balance = balance - 1";
    for first in ["select balance from account where id = 1", "select balance from vault"] {
        for second in [TOTAL, "copy account to stdout", "declare c cursor for table account"] {
            block.ok(&format!("begin; {first}"));
            other.ok(transfer);
            assert_eq!(block.err(second), "40001", "{first}; {second}");
            block.ok("rollback");
        }
    }
    other.ok("update account set balance = 2 where id = 1; update vault set balance = -2");

    // An unrelated commit does not matter, and the block then keeps its snapshot.
    block.ok("begin; select balance from account where id = 2");
    other.ok(transfer);
    assert_eq!(block.ok("select sum(balance) from account").value(), "3");
    other.ok(transfer);
    assert_eq!(block.ok("select balance from vault").value(), "-3");
    assert_eq!(block.ok("commit").tag, "COMMIT");

    // A write after the sum depends on all rows.
    block.ok("begin; select sum(balance) from account");
    other.ok("update account set balance = balance + 1 where id = 1");
    assert_eq!(block.err("update account set balance = 7 where id = 2; commit"), "40001");
    block.ok("rollback");

    // A query after a write sees that write, and one snapshot of the other rows.
    block.ok("begin; update account set balance = balance - 1 where id = 2");
    other.ok(transfer);
    assert_eq!(block.ok(TOTAL).text(), BALANCED);
    assert_eq!(block.ok("commit").tag, "COMMIT");
}
