//! Transaction IDs and `pg_current_snapshot()`.

use cairn_tests::{Client, Server};

const OUTBOX: &str = "create table outbox (id serial primary key, tx xid8 default pg_current_xact_id())";
const INSERT: &str = "insert into outbox default values returning tx";

fn begin(client: &mut Client) -> String {
    client.ok("begin");
    client.ok(INSERT).text()
}

fn check(client: &mut Client, id: &str, status: &str, is_visible: bool) {
    assert_eq!(client.ok(&format!("select pg_xact_status('{id}')")).text(), status);
    let visible = client.ok(&format!("select pg_visible_in_snapshot('{id}', pg_current_snapshot())")).text();
    assert_eq!(visible == "t", is_visible);
}

#[test]
fn snapshots_follow_commits_rollbacks_and_prepared_transactions() {
    let mut server = Server::start(&[]);
    let [mut writer, mut reader, mut old] = [(); 3].map(|()| server.connect());
    writer.ok(OUTBOX);
    assert_eq!(reader.ok("select txid_current_if_assigned() is null").text(), "t");
    let first = begin(&mut writer);
    let second = reader.ok(INSERT).text();
    check(&mut reader, &first, "in progress", false);
    check(&mut reader, &second, "committed", true);
    old.ok("begin isolation level repeatable read; table outbox");
    writer.ok("prepare transaction 'p'");
    check(&mut writer, &first, "in progress", false);
    writer.ok("commit prepared 'p'");
    check(&mut reader, &first, "committed", true);
    check(&mut old, &first, "committed", false);
    reader
        .ok("begin; insert into outbox select -count(*), pg_current_xact_id() from generate_series(1, 3000) a, pg_am");
    assert_eq!(reader.ok("select count(*) from outbox where tx = pg_current_xact_id_if_assigned()").text(), "1");
    reader.ok("commit");
    let failed = begin(&mut writer);
    writer.ok("rollback");
    check(&mut reader, &failed, "aborted", true);

    let recovered = begin(&mut writer);
    writer.ok("prepare transaction 'p'");
    server.kill();
    server.restart().expect("the server starts");
    let mut reader = server.connect();
    assert_eq!(reader.err("select pg_current_snapshot()"), "55000");
    reader.ok("commit prepared 'p'");
    assert_eq!(reader.ok(&format!("select '{recovered}' < pg_snapshot_xmin(pg_current_snapshot())")).text(), "t");
}

#[test]
fn an_outbox_reader_skips_no_row() {
    let server = Server::start(&[]);
    let mut reader = server.connect();
    reader.ok(OUTBOX);
    let writers = [(); 4].map(|()| server.connect()).map(|mut client| {
        std::thread::spawn(move || {
            for round in 0..50 {
                begin(&mut client);
                client.ok(if round % 5 == 0 { "rollback" } else { "commit" });
            }
        })
    });
    let (mut position, mut count, mut is_last) = ("0".to_owned(), 0, false);
    while !is_last {
        is_last = writers.iter().all(|writer| writer.is_finished());
        let query = format!(
            "select tx from outbox where tx > '{position}' and tx < pg_snapshot_xmin(pg_current_snapshot()) order by tx"
        );
        for id in reader.ok(&query).rows.into_iter().flatten().flatten() {
            (position, count) = (id, count + 1);
        }
    }
    assert_eq!(count, 160);
}

#[test]
fn xmin_is_refused_as_the_identity_of_a_transaction() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create table t (id int primary key, v int); insert into t values (1, 0), (2, 0)");
    client.ok("create view versions as select *, xmin from t");
    client.ok("prepare p as select a.xmin = b.xmin from t a, t b where a.id = $1 and b.id = $2");
    for query in [
        "select xmin = pg_current_xact_id()::xid from t",
        "select a.xmin = b.xmin from t a, t b where a.id = 1 and b.id = 2",
        "select a.xmin is distinct from b.xmin from t a, t b",
        "select id from t where xmin not in (select xmin from t where id = 1)",
        "select id from t where xmin::text <> (select xmin::text from t where id = 1)",
        "select xmin, count(*) from t group by 1",
        "select distinct xmin from t",
        "create trigger g before update on t for each row when (new.xmin <> '0') execute function suppress_redundant_updates_trigger()",
        "select count(distinct xmin::text) from t",
        "select count(*) over (partition by xmin::text) from t",
        "delete from t where xmin = (select xmin from t where id = 1)",
        "update t set v = 1 from t o where o.v = t.v and o.xmin = t.xmin",
        "merge into t using t o on o.id = t.id + 1 when matched and o.xmin = t.xmin then delete",
        "with c as (select id, xmin from t) select a.id from c a join c b using (xmin)",
        "with c as (update t set v = 2 where id = 1 returning xmin) select id from t, c where t.xmin = c.xmin",
        "select a.xmin <> b.xmin from versions a join versions b using (v)",
        "select id from t where xmin = any (array(select xmin from t where id = 1))",
        "select xmin = lag(xmin) over (order by id) from t",
        "create table copied as select count(*) from versions group by v, xmin",
        "select xmin from t intersect select xmin from t where id = 1",
        "select id from t order by xmin::text",
        "select max(xmin::text::bigint) from versions",
        "select id from t where xmin::text::bigint >= 1000",
        "select id from t where xmin::text::bigint between 1 and 1000.5",
        "select id from t order by xmin::text::bigint::numeric",
        "select id from (select id, xmin::text::bigint x from t) s where txid_current() - x < 10",
        "select greatest(xmin::text::bigint, 5) from t",
        "select sum(xmin::text::bigint) from t",
        "select btrim(xmin::text)::bigint from t",
        "select id from t where xmin = '1000'",
        "execute p(1, 2)",
    ] {
        assert_eq!(client.err(query), "0A000", "{query}");
    }
    for query in [
        "execute p(1, 1)",
        "select bool_and(a.xmin = b.xmin) from t a join t b using (id)",
        "select true from t where id = 1 and xmin = (select xmin from t where id = 1)",
        "update t set id = 1 where id = 1 and xmin = (select xmin from t where id = 1) returning true",
    ] {
        assert_eq!(client.ok(query).text(), "t", "{query}");
    }
    assert_eq!(client.ok("select count(*) from (select distinct id, xmin from t) s").text(), "2");
}

#[test]
fn xmin_as_a_number_serves_optimistic_locking() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create table t (id int primary key, v int); insert into t values (1, 1)");
    let version = client.ok("select xmin::text::bigint from t").value().to_owned();
    assert_eq!(client.ok("select xmin from t").value(), version);
    let update = format!("update t set v = v + 1 where id = 1 and xmin::text::bigint = {version} returning v");
    assert_eq!(client.ok(&update).text(), "2");
    assert_eq!(client.ok(&update).text(), "");
}
