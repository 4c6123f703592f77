//! A cluster that grows under load. `CAIRN_ROWS` sets the size of its table.

use cairn_tests::{Client, Cluster, eventually, number};

use super::transfers::{SCHEMA, Transfers};

const CONFLICTS: [&str; 2] = ["40001", "40P01"];

fn start(shards: usize, rows: u64) -> (Cluster, Client) {
    let cluster = Cluster::with_coordinators(1, shards);
    let mut admin = cluster.connect(0);
    admin.ok(SCHEMA);
    admin.ok(&format!("insert into account select generate_series(121, {rows}), 0"));
    (cluster, admin)
}

fn shares(client: &mut Client) -> String {
    client.ok("select buckets, state from cairn_share where tablename = 'account' order by replicaset").text()
}

#[test]
fn a_fifth_replica_set_takes_a_fifth_of_the_rows_under_transfers() {
    let rows = number("CAIRN_ROWS", 2_500);
    let (mut cluster, mut admin) = start(4, rows);
    let owners = format!("select shard from generate_series(1, {rows}) id, cairn_locate('account', id) order by id");
    let before = admin.ok(&owners).rows;
    let transfers = Transfers::start(&cluster);
    transfers.go_on();
    cluster.add_hot();
    admin.ok("set default_transaction_isolation = 'read committed'");
    eventually(300, "the rows have moved", || {
        match admin.query("select count(*), sum(balance) from account") {
            Ok(total) => assert_eq!(total.text(), format!("{rows},0")),
            Err(failure) => assert!(failure.is_retryable(), "{failure:?}"),
        }
        shares(&mut admin) == ["600,balanced"; 5].join(";")
    });
    transfers.go_on();
    transfers.check(&mut admin, &CONFLICTS);
    let moved = admin.ok(&owners).rows.iter().zip(&before).filter(|(new, old)| new != old).count() as u64;
    println!("{moved} of {rows} rows have moved");
    assert!((rows * 18..=rows * 22).contains(&(moved * 100)));
    assert_eq!(admin.ok("select count(*) from account").value(), rows.to_string());
}
