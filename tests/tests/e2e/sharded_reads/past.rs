//! Time travel. `CAIRN_SUMS` sets the number of past times that are read.

use cairn_tests::{Cluster, Server, number};

use super::*;

const ROWS: &str = "select id, balance from account";

fn mark(client: &mut Client) -> i64 {
    client.ok("select cairn_tx()").value().parse().expect("a number")
}

/// Checks the total before a transaction id, in a statement and in a block, and returns the accounts.
fn read_before(client: &mut Client, id: i64) -> String {
    assert_eq!(client.ok(&format!("{TOTAL} before {id}")).text(), BALANCED, "before {id}");
    client.ok(&format!("begin before {id}"));
    assert_eq!(client.ok(TOTAL).text(), BALANCED, "before {id}");
    let rows = client.ok(&format!("{ROWS} order by id")).text();
    let by_key = client.ok(&format!("{ROWS} where id = {}", 2 + id % 58)).text();
    assert!(rows.contains(&format!(";{by_key};")), "before {id}: {by_key} in {rows}");
    client.ok("commit");
    rows
}

#[test]
fn past_sums_balance_across_moves_and_restarts() {
    let mut cluster = Cluster::with_coordinators(1, 2);
    let mut client = cluster.connect_accepted(1);
    client.ok("alter system set cairn.history_retention = '1 hour'");
    create_bank(&mut client, "hot");
    let (first, transfers) = (mark(&mut client), Transfers::start(cluster.connect_accepted(2)));
    cluster.add_hot();
    let mut states = Vec::new();
    eventually(90, "the rows have moved", || {
        let now = mark(&mut client);
        states.push((now, read_before(&mut client, now)));
        is_spread(&mut client, 3)
    });
    cluster.command(&["weight", "hot/1", "0"]).expect("a weight");
    wait_until_spread(&mut client, 2);
    transfers.stop();
    let (last, mut rng) = (mark(&mut client), StdRng::seed_from_u64(seed()));
    for _ in 0..number("CAIRN_SUMS", 60) {
        let id = rng.random_range(first..last);
        states.push((id, read_before(&mut client, id)));
    }
    states.push((last, client.ok(&format!("{ROWS} order by id")).text()));

    // A clean shutdown writes a checkpoint, and a crash leaves the history to the WAL.
    cluster.instances[2].terminate();
    cluster.instances.iter_mut().for_each(Server::kill);
    cluster.instances.iter_mut().for_each(|instance| instance.restart().expect("a restart"));
    let mut client = cluster.connect(0);
    for (id, rows) in states {
        assert_eq!(read_before(&mut client, id), rows, "before {id}");
    }
}

#[test]
fn past_rows_of_per_core_shards_can_be_compared_and_restored() {
    let server = Server::start(&["instance.cores=2", "instance.shard_per_core=on"]);
    let client = &mut server.connect();
    create_bank(client, "cores");
    assert_eq!(client.err(&format!("{TOTAL} as of system time now()")), "72000");
    client.ok("alter system set cairn.history_retention = '1 hour'");
    client.ok("create table note (id int primary key, body text) using vinyl distributed by (id) in tier cores;
               insert into note select n, 'old' from generate_series(1, 20) n");
    let id = mark(client);
    client.ok("update account set balance = 5 where id < 3; delete from account where id > 50; drop table note");
    client.ok("alter table account add column extra int");
    for (statement, expected) in [
        ("select * from account @ where id = 1", "1,0"),
        ("select count(*) from account join note using (id) @", "20"),
        ("select id, balance from account except select * from account @ order by 1", "1,5;2,5"),
        ("select balance, (select count(*) from account @) from account where id = 1", "5,60"),
        ("select id from account where id = 1 + (select count(*) from note @) for update", "21"),
        ("begin; update account set balance = 7 where id = 3; select sum(balance) from account @", "0"),
        ("commit; select sum(balance) from account", "17"),
        ("update account set balance = old.balance from (select * from account @) old where old.id = account.id", ""),
        ("insert into account select * from account @ where id > 40 on conflict do nothing", ""),
        (TOTAL, BALANCED),
        ("begin @; declare c cursor for select * from note order by id; fetch 2 from c", "1,old;2,old"),
    ] {
        assert_eq!(client.ok(&statement.replace('@', &format!("before {id}"))).text(), expected, "{statement}");
    }
    assert_eq!(client.err("delete from account where id = 1"), "25006");
    client.ok("rollback");
    assert_eq!(client.err(&format!("{TOTAL} as of system time '1 min'")), "22023");
}
