//! `cairn_locate` agrees with the router.

use cairn_tests::{Server, eventually};

use super::start;

#[test]
fn it_names_the_owner_and_its_address() {
    let (cluster, mut admin) = start();
    admin.ok("create table visit (day date, page bigint) distributed by (day, page) in tier hot");
    let mut client = cluster.connect(2);
    for page in 0..10 {
        let plan = admin.ok(&format!("explain select * from visit where day = '2026-01-02' and page = {page}")).text();
        let owner = if plan.contains("hot/1") { 1 } else { 2 };
        // The address is NULL while its replica set is slow to answer.
        let located = format!("select * from cairn_locate('visit', '2026-01-02', {page}) where pg_address is not null");
        let mut found = String::new();
        eventually(60, "the owner reports its address", || {
            found = client.ok(&located).text();
            !found.is_empty()
        });
        assert_eq!(found, format!("hot/{owner},hot/{owner},127.0.0.1:{}", cluster.instances[owner].port()));
    }
    let spread = "select count(*), count(distinct pg_address) from account, cairn_locate('account', id)";
    eventually(60, "both owners report their addresses", || client.ok(spread).text() == "120,2");
    assert_eq!(client.err("select cairn_locate('visit', 1)"), "22023");
    assert_eq!(client.err("select cairn_locate('account', 'one')"), "22P02");
    assert_eq!(client.err("select cairn_locate('account_pkey', 1)"), "42809");
}

#[test]
fn the_shards_of_one_server_share_its_address() {
    let server = Server::start(&["instance.cores=2", "instance.shard_per_core=on"]);
    let mut client = server.connect();
    client.ok("create table spread (id int) distributed by (id) in tier cores; create table whole (id int)");
    let all = "select count(distinct shard), replicaset, pg_address \
               from generate_series(1, 50) id, unnest('{spread,whole}'::regclass[]) t, cairn_locate(t, id) group by 2, 3";
    assert_eq!(client.ok(all).text(), format!("3,default_1,127.0.0.1:{}", server.port()));
}
