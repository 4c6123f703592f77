//! Partitioned tables with concurrent sessions, several engines, many partitions and tiers. The corpus files
//! `sql/partitions*.sql` compare their results with PostgreSQL's.

use cairn_tests::{Client, Server, Tiers};

const SCHEMA: &str = "create table t (id int primary key, v int) partition by range (id);
    create table low partition of t for values from (0) to (10);
    create table high partition of t for values from (10) to (20) using vinyl;
    create table rest partition of t default";

/// Returns a plain server, and then one that shards each new table.
fn servers() -> impl Iterator<Item = Server> {
    let sharded = std::iter::once_with(|| {
        let server = Server::start(&["instance.cores=2", "instance.shard_per_core=on"]);
        let default = "default_table_access_method = 'memtx distributed by primary key in tier cores'";
        server.connect().ok(&format!("alter database postgres set {default}"));
        server
    });
    std::iter::once(Server::start(&[])).chain(sharded)
}

fn sessions(server: &Server) -> [Client; 2] {
    server.connect().ok(SCHEMA);
    [server.connect(), server.connect()]
}

/// Sends `statement`, and returns its outcome after `holder`, for whose lock it waits, has committed.
fn behind(holder: &mut Client, waiter: &mut Client, statement: &str) -> String {
    waiter.ask(statement);
    holder.until_one_waits(30);
    holder.ok("commit");
    waiter.outcome()
}

#[test]
fn serializable_detects_phantoms_only_in_the_partitions_that_were_read() {
    for server in servers() {
        let [mut one, mut two] = sessions(&server);
        for (read, concurrent, expected) in [
            ("v = 1", "insert into t values (11, 1)", Some("40001")),
            ("v = 2 and id >= 10", "insert into rest values (50, 2)", Some("40001")),
            ("v = 1 and id between 0 and 8", "update t set id = 1 where id = 11", Some("40001")),
            ("id = 12", "insert into high values (12, 0)", Some("40001")),
            ("v = 3 and id between 0 and 8", "insert into t values (13, 3)", None),
        ] {
            one.ok(&format!("begin; select count(*) from t where {read}; insert into low values (9, 0)"));
            two.ok(&format!("begin; select from low where id = 9; {concurrent}; commit"));
            assert_eq!(one.query("commit").err().map(|error| error.code).as_deref(), expected, "{read}");
        }
    }
}

#[test]
fn attach_and_detach_wait_for_writers() {
    for server in servers() {
        let [mut writer, mut ddl] = sessions(&server);
        ddl.ok("create table extra (like t)");
        let attach = "alter table t attach partition extra for values from (20) to (30)";
        for insert in ["t values (25)", "rest values (25)", "extra values (35)"] {
            writer.ok(&format!("begin; insert into {insert}"));
            assert_eq!(behind(&mut writer, &mut ddl, attach), "23514", "{insert}");
            writer.ok("truncate t, extra");
        }
        writer.ok("begin; insert into t values (1)");
        assert_eq!(behind(&mut writer, &mut ddl, "alter table t detach partition low"), "ok");
        assert_eq!(ddl.ok("select (select count(*) from t), count(*) from low").text(), "0,1");
    }
}

#[test]
fn writers_use_the_partitions_of_the_ddl_that_they_waited_for() {
    for server in servers() {
        let [mut writer, mut ddl] = sessions(&server);
        writer.ok("create table extra (like t); prepare add(int) as insert into t values ($1); execute add(2)");
        for (change, write, expected) in [
            ("create table t20 partition of t for values from (20) to (30)", "execute add(25)", "ok"),
            ("create table t30 partition of t for values from (30) to (40)", "insert into rest values (35)", "23514"),
            (
                "alter table t attach partition extra for values from (40) to (50)",
                "insert into extra values (1)",
                "23514",
            ),
            ("alter table t detach partition low", "execute add(1)", "ok"),
            ("drop table high", "execute add(11)", "ok"),
        ] {
            ddl.ok(&format!("begin; {change}"));
            assert_eq!(behind(&mut ddl, &mut writer, write), expected, "{change}");
        }
        assert_eq!(writer.ok("select id, tableoid::regclass from t order by id").text(), "1,rest;11,rest;25,t20");
    }
}

#[test]
fn an_update_finds_a_row_that_moved_while_it_waited() {
    for server in servers() {
        let [mut mover, mut other] = sessions(&server);
        mover.ok("insert into t values (1, 5)");
        mover.ok("begin; update t set id = 11");
        other.ok("set default_transaction_isolation = 'read committed'");
        assert_eq!(behind(&mut mover, &mut other, "update t set v = v + 1"), "ok");
        assert_eq!(other.ok("table t").text(), "11,6");
    }
}

#[test]
fn a_foreign_key_sees_a_concurrent_deletion_from_a_partition() {
    for server in servers() {
        let [mut one, mut two] = sessions(&server);
        one.ok("create table child (id int references t); insert into t values (1), (11)");
        two.ok("set default_transaction_isolation = 'read committed'");
        one.ok("begin; delete from low");
        assert_eq!(behind(&mut one, &mut two, "insert into child values (1)"), "23503");
        one.ok("begin; insert into child values (11)");
        assert_eq!(behind(&mut one, &mut two, "alter table t detach partition high"), "23503");
    }
}

#[test]
fn partitions_keep_their_engines_and_bounds_after_a_crash() {
    for mut server in servers() {
        let [mut client, _] = sessions(&server);
        client.ok("create index on t (v); insert into t select i, i % 2 from generate_series(0, 29) i");
        client.ok("alter table low set using vinyl");
        client.ok("update t set id = 100 where id = 1");
        server.kill();
        server.restart().expect("the server starts");
        let mut client = server.connect();
        let engines = "select tablename, engine from cairn_table where tablename <> 't' order by 1";
        assert_eq!(client.ok(engines).text(), "high,vinyl;low,vinyl;rest,memtx");
        let counts = "select tableoid::regclass::text, count(*) from t where v = 1 group by 1 order by 1";
        assert_eq!(client.ok(counts).text(), "high,5;low,4;rest,6");
        assert_eq!(client.err("insert into low values (10)"), "23514");
    }
}

#[test]
fn a_scan_skips_the_partitions_that_its_parameters_exclude() {
    for server in servers() {
        let [mut client, _] = sessions(&server);
        // The division fails if `u1` is read.
        client.ok("create table u (k int, v int) partition by list (k);
        create table u1 partition of u for values in (1); create table u2 partition of u for values in (2);
        insert into u values (1, 0), (2, 1)");
        client.ok("prepare q(int) as select count(*) from u where 1 / v = 1 and k >= $1");
        assert_eq!(client.ok("execute q(2)").value(), "1");
        assert_eq!(client.err("execute q(1)"), "22012");
        assert!(client.ok("explain select * from t where id = 1").text().contains("Partition Cond"));
    }
}

#[test]
fn a_tree_moves_as_a_whole_and_attached_tables_follow_it() {
    let tiers = Tiers::sharded(&[]);
    let [mut client, _] = sessions(&tiers.coordinator);
    client.ok("insert into t select i, i from generate_series(0, 19) i");
    client.ok("create table child (id int primary key, parent int references t) distributed by (id) in tier hot");
    client.ok("insert into child values (1, 11)");
    assert_eq!(client.err("create table bad partition of t for values from (20) to (30) in tier hot"), "42P16");
    assert_eq!(client.err("alter table low set tier hot"), "42P16");
    for tier in ["hot", "hot distributed by (id)", "hot distributed by (v)", "default", "default distributed globally"]
    {
        client.ok(&format!("alter table t set tier {tier}"));
        for placement in ["", "distributed by (v) in tier hot"] {
            client.ok(&format!("create table extra (v int, id int not null) {placement}"));
            client.ok("insert into extra select i, i from generate_series(20, 29) i");
            assert_eq!(client.err("alter table t attach partition extra for values from (20) to (25)"), "23514");
            client.ok("alter table t attach partition extra for values from (20) to (30)");
            let sums = "select tableoid::regclass, sum(v) from t group by 1 order by 2";
            assert_eq!(client.ok(sums).text(), "low,45;high,145;extra,245", "{tier}");
            assert_eq!(client.err("insert into t values (25, 0)"), "23505", "{tier}");
            client.ok("alter table t detach partition extra; drop table extra");
        }
        for violation in ["delete from high", "insert into child values (2, 25)", "alter table t detach partition high"]
        {
            assert_eq!(client.err(violation), "23503", "{tier}: {violation}");
        }
    }
}

#[test]
fn a_key_and_a_month_visit_one_partition_of_one_shard() {
    let tiers = Tiers::sharded(&[]);
    let mut client = tiers.coordinator.connect();
    client.ok("create table event (tenant int, day date) partition by range (day) distributed by (tenant) in tier hot;
        create table may partition of event for values from ('2026-05-01') to ('2026-06-01');
        create table june partition of event for values from ('2026-06-01') to ('2026-07-01');
        insert into event select i % 10, date '2026-05-01' + i from generate_series(0, 59) i");
    let scans = |client: &mut Client| {
        ["may", "june"].map(|name| {
            let count = client.ok(&format!("select seq_scan from pg_stat_user_tables where relname = '{name}'"));
            count.value().parse::<u64>().expect("a number")
        })
    };
    let [may, june] = scans(&mut client);
    assert_eq!(client.ok("select count(*) from event where tenant = 3 and day >= '2026-06-01'").value(), "3");
    assert_eq!(scans(&mut client), [may, june + 1]);
}

#[test]
fn an_enum_cannot_be_a_hash_key() {
    let server = Server::start(&[]);
    assert_eq!(
        server.connect().err("create type e as enum ('a'); create table t (k e) partition by hash (k)"),
        "0A000"
    );
}
