//! `cairn move`: the check, and the way to Cairn and back under pgbench.

use std::process::{Command, Stdio};

use cairn_tests::server::{binary, command};
use cairn_tests::{Client, Postgres, Server, number};

use crate::fixture_objects::{SMALL_FILES, fixtures, pack, run_script, unpack};
use crate::shell::{directory, fails, succeeds};
use crate::subscriptions::{until, url};

/// `tpcb-like` for any number of accounts.
const TRANSFER: &str = r"\set aid random(1, :accounts)
\set tid random(1, 10)
\set delta random(-5000, 5000)
begin;
update pgbench_accounts set abalance = abalance + :delta where aid = :aid;
update pgbench_tellers set tbalance = tbalance + :delta where tid = :tid;
update pgbench_branches set bbalance = bbalance + :delta where bid = 1;
insert into pgbench_history (tid, bid, aid, delta, mtime) values (:tid, 1, :aid, :delta, current_timestamp);
commit;
";

fn mover(postgres: &Postgres, database: &str, server: &Server, flags: &[&str]) -> Command {
    let mut mover = command(&binary());
    mover.args(["move", "--from", &format!("{}?dbname={database}", postgres.url()), "--to", &url(server.port())]);
    mover.arg("--pg-dump").arg(postgres.client_program("pg_dump").get_program()).args(flags);
    mover
}

#[test]
fn to_cairn_and_back_under_pgbench() {
    let (postgres, server) = (Postgres::start(), Server::start(&[]));
    let mover = |flags: &[&str]| mover(&postgres, "postgres", &server, flags);
    succeeds(postgres.client_program("pgbench").args(["-i", "-I", "tpf"]));
    let (accounts, files) = (500 * number("CAIRN_ROUNDS", 6), directory());
    postgres.connect().ok(&format!(
        "alter table pgbench_history add id bigserial primary key; insert into pgbench_branches values (1, 0);
        insert into pgbench_tellers select generate_series(1, 10), 1, 0;
        insert into pgbench_accounts select generate_series(1, {accounts}), 1, 0, ''"
    ));
    let script = files.path().join("transfer.sql");
    std::fs::write(&script, TRANSFER).unwrap();
    let switch_under_load = |mut pgbench: Command, mut writable: Client, flag: &str| {
        let before = writable.ok("select count(*) from pgbench_history").text();
        pgbench.arg(format!("--define=accounts={accounts}")).arg("-f").arg(&script);
        // The switch ends its sessions.
        let mut load =
            pgbench.args(["-n", "-c2", "-R50", "-T600"]).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        until(&mut writable, &format!("select count(*) > {before} + 20 from pgbench_history"), "t");
        if flag == "--switch" {
            assert!(succeeds(&mut mover(&[])).contains("4 tables"));
            assert_eq!(server.connect().err("delete from pgbench_history"), "25006");
        }
        let report = succeeds(&mut mover(&[flag]));
        println!("{report}");
        assert!(report.contains("The checksums of all 4 tables are equal"));
        load.wait().unwrap();
        assert!(succeeds(&mut mover(&[flag])).contains("Already switched"));
    };
    let write = "begin read write; insert into pgbench_history (delta) values (0); commit";
    switch_under_load(postgres.client_program("pgbench"), postgres.connect(), "--switch");
    assert_eq!(postgres.connect().err(write), "25006");
    fails(&mut mover(&["--abort"]), "has become the writable side");
    switch_under_load(server.client_program("pgbench"), server.connect(), "--switch-back");
    assert_eq!(server.connect().err(write), "25006");
    postgres.connect().ok(write);
    let totals = "select count(*), sum(delta) = (select sum(bbalance) from pgbench_branches) from pgbench_history";
    until(&mut server.connect(), totals, &postgres.connect().ok("select count(*), true from pgbench_history").text());
    succeeds(&mut mover(&["--abort"]));
    for mut side in [postgres.connect(), server.connect()] {
        assert_nothing_left(&mut side);
        side.ok(write);
    }
}

#[test]
fn the_way_back_finds_rows_without_a_key_or_equality() {
    let (postgres, server) = (Postgres::start(), Server::start(&[]));
    let mover = |flags: &[&str]| mover(&postgres, "postgres", &server, flags);
    postgres.connect().ok("create domain note as json; create type place as (at point, n note);
        create table event (j json, x xml, list note[], p place, b box); alter table event replica identity full;
        insert into event select j::json, '<a/>', array[j::note], row('(0.1,2)', j)::place, '(0,0),(1,1)'
        from unnest(array['[1]', '[1 ]', '[2]']) j;
        insert into event select j, x, list, p, '(1,1),(2,2)' from event");
    succeeds(&mut mover(&[]));
    succeeds(&mut mover(&["--switch"]));
    assert!(succeeds(&mut mover(&["--switch"])).contains("Already switched"));
    server.connect().ok("delete from event where j::text = '[1 ]' and b::text = '(2,2),(1,1)';
        update event set x = '<b/>' where j::text = '[2]'");
    assert!(succeeds(&mut mover(&["--switch-back"])).contains("are equal"));
    assert_eq!(postgres.connect().ok("select count(*) from event").text(), "5");
    assert_eq!(postgres.connect().err("select distinct j from event"), "42883");
}

#[test]
fn the_syntax_of_later_versions_is_refused_by_name() {
    let server = Server::start(&["instance.memory=true"]);
    let mut client = server.connect();
    for (element, name) in [
        ("b int check (b > 0) not enforced", "ENFORCED"),
        ("foreign key (a) references t deferrable not enforced", "ENFORCED"),
        ("b int not null no inherit", "NO INHERIT"),
        ("not null a no inherit", "NOT NULL"),
        ("constraint c not null a not valid", "NOT NULL"),
        ("primary key (a, period without overlaps)", "OVERLAPS"),
        ("foreign key (a, period b) references t (a, period b)", "PERIOD"),
    ] {
        for statement in [format!("create table t (a int, {element})"), format!("alter table t add {element}")] {
            let failure = client.query(&statement).unwrap_err();
            assert!(failure.code == "0A000" && failure.message.contains(name), "{statement}: {failure}");
        }
    }
    assert_eq!(client.err("grant a to b with admin option, inherit false"), "0A000");
    client.ok("create table t (period int, enforced int, unique (period, enforced))");
}

pub(crate) fn assert_nothing_left(side: &mut Client) {
    let left = "select slot_name from pg_replication_slots union select pubname from pg_publication
        union select subname from pg_subscription";
    // A temporary slot lasts until its sender has exited.
    until(side, left, "");
}

#[test]
fn problems_schema_changes_and_differences_are_reported() {
    let (postgres, server) = (Postgres::start(), Server::start(&[]));
    let mover = |flags: &[&str]| mover(&postgres, "shop", &server, flags);
    postgres.connect().ok("create database shop template template0 locale_provider icu icu_locale 'de'");
    let mut source = Client::connect_to(postgres.port(), "shop").unwrap();
    source.ok("create user app password 'secret'; alter role app set search_path = \"a b\", public;
        create table word (spelling text not null default 'a,)', tags text[] default array['x', 'y'], note json);
        insert into word values ('Zoo'), ('Äpfel'), ('birne'); grant select on word to app;
        create materialized view total as select count(*) from word; create index sorted on word (spelling);
        create view answer as select 1 n; create sequence ticket;
        create unlogged table cache (id int primary key); create foreign data wrapper w; select lo_create(7)");
    let problems = fails(&mut mover(&["--check"]), "cannot move yet");
    for part in ["public.word has no replica identity", "unlogged table public.cache", "large objects", "WRAPPER w"] {
        assert!(problems.contains(part), "{part}: {problems}");
    }
    assert_nothing_left(&mut source);
    assert_eq!(server.connect().ok("select to_regclass('word'), to_regrole('app')").text(), "null,null");
    source.ok(
        "alter table word replica identity full; drop table cache; drop foreign data wrapper w; select lo_unlink(7)",
    );
    succeeds(&mut mover(&[]));
    let password = "select rolpassword from pg_authid where rolname = 'app'";
    assert_eq!(server.connect().ok(password).text(), source.ok(password).text());
    assert_eq!(
        server.connect().ok("select spelling, count from word, total order by 1").text(),
        "Äpfel,3;birne,3;Zoo,3"
    );
    for query in [
        "select doc ->> 0 from unnest(array[jsonb_build_array('Zoo'), jsonb_build_array('apple')]) doc order by 1",
        "with recursive r (n, path) as (select 0, ''::text union all select n + 1, path || spelling from r, word where n < 1)
            select path from r order by 1",
        "select attname, attcollation from pg_attribute where attrelid = 'word'::regclass and attnum > 0 order by 1",
        "select datlocprovider, daticulocale from pg_database where datname = current_database()",
    ] {
        assert_eq!(server.connect().ok(query).text(), source.ok(query).text(), "{query}");
    }
    assert_eq!(server.connect().ok("show transaction_isolation").text(), "read committed");
    assert_eq!(
        server.connect().ok("select rolconfig[1] from pg_roles where rolname = 'app'").text(),
        "search_path=\"a b\", public"
    );

    let change = "create table late (id serial primary key)";
    source.ok(&format!("{change}; insert into late default values"));
    assert!(fails(&mut mover(&["--switch"]), "has changed").contains("lacks table public.late"));
    let mut target = server.connect();
    target.ok("set cairn.read_only = off");
    target.ok(&format!("{change}; delete from word where spelling = 'Zoo'"));
    let changes = "drop index sorted; revoke select on word from app; create or replace view answer as select 2 n;
        alter table word alter spelling set default 'b'; alter sequence ticket increment 5; alter role app nologin";
    source.ok(changes);
    target.ok("grant insert on word to app; create index only_here on late (id)");
    let problems = fails(&mut mover(&["--switch"]), "has changed");
    for part in [
        "still has relation public.sorted",
        "change to the owner and privileges of public.word",
        "change to the definition of public.answer",
        "change to default of public.word.spelling",
        "change to the definition of public.ticket",
        "change to role app",
    ] {
        assert!(problems.contains(part), "{part}: {problems}");
    }
    target.ok(&format!("{changes}; revoke insert on word from app"));
    succeeds(&mut mover(&[]));
    fails(&mut mover(&["--finish"]), "has not switched");
    let report = succeeds(&mut mover(&["--switch"]));
    let steps = ["table public.word differs: 3 rows", "Table public.word is copied again", "Switched", "are equal"];
    assert!(steps.map(|step| report.find(step).expect(step)).is_sorted(), "{report}");
    succeeds(&mut mover(&["--finish"]));
    assert_eq!(server.connect().ok("insert into late default values; select id from late order by 1").text(), "1;2");
    assert_nothing_left(&mut server.connect());
    assert_nothing_left(&mut Client::connect_to(postgres.port(), "shop").unwrap());
}

/// Starts the source of the fixtures `moving-N`. Their schema omits its index.
fn fixture_source() -> (Postgres, Client) {
    let postgres = Postgres::start();
    let mut source = postgres.connect();
    run_script(&mut source, "moving.sql");
    source.ok("create index omitted on item (cost)");
    (postgres, source)
}

pub(crate) fn write_fixture(name: &str) {
    let ((postgres, _), mut server) = (fixture_source(), Server::start(&SMALL_FILES));
    run_script(&mut server.connect(), "moving.sql");
    succeeds(&mut mover(&postgres, "postgres", &server, &[]));
    let mut target = server.connect();
    target.ok("set cairn.read_only = off");
    target.ok("alter subscription cairn_move disable");
    server.kill();
    pack(&server.data(), name);
}

#[test]
fn baselines_of_released_versions_show_only_real_changes() {
    for fixture in fixtures("moving-") {
        let ((postgres, mut source), mut server) = (fixture_source(), Server::prepare(&SMALL_FILES));
        unpack(&fixture, &server.data());
        server.restart().unwrap();
        let slot = server.connect().ok("select subslotname from pg_subscription").text();
        source.ok(&format!("select pg_create_logical_replication_slot('{slot}', 'pgoutput')"));
        let check = || mover(&postgres, "postgres", &server, &["--check"]);
        let report = succeeds(&mut check());
        assert!(report.contains("The check found no problem.") && !report.contains("warning"), "{report}");
        source.ok("create or replace view cheap as select id from item where cost < 20;
            alter policy own on item using (id > 1); alter domain price set default 1");
        let problems = fails(&mut check(), "has changed");
        assert_eq!(problems.matches("lacks a change to").count(), 3, "{problems}");
    }
}

const GENERATED_KEY: &str =
    "create table a (shop int, email text, folded text generated always as (lower(email)) stored,
    primary key (shop, folded))";
const ROWS_OF_A: &str = "insert into a select 1, 'U' || g from generate_series(1, 4) g";

#[test]
fn a_key_with_a_generated_column_needs_a_full_identity() {
    let (postgres, server) = (Postgres::start(), Server::start(&[]));
    let mover = |flags: &[&str]| mover(&postgres, "postgres", &server, flags);
    let mut source = postgres.connect();
    source.ok(&format!("{GENERATED_KEY}; {ROWS_OF_A}"));
    assert!(
        fails(&mut mover(&["--check"]), "cannot move yet").contains("key of table public.a has a generated column")
    );
    source.ok("alter table a replica identity full");
    succeeds(&mut mover(&[]));
    source.ok("delete from a where folded = 'u3'; update a set email = 'V' where folded = 'u2';
        insert into a select 2, 'W' || g from generate_series(1, 60) g");
    until(
        &mut server.connect(),
        "select count(*), string_agg(folded, '' order by email) filter (where shop = 1) from a",
        "63,u1u4v",
    );
    fails(&mut mover(&["--switch"]), "there would be no way back");
    assert!(succeeds(&mut mover(&["--switch", "--no-way-back"])).contains("are equal"));
}

#[test]
fn rows_may_pass_through_duplicates_of_a_deferrable_key() {
    let (postgres, server) = (Postgres::start(), Server::start(&[]));
    let mut source = postgres.connect();
    source.ok("create table a (id int primary key deferrable, v int); alter table a replica identity full;
        create table b (id int primary key, v int unique deferrable);
        insert into a select n, n from generate_series(1, 3) n; insert into b table a");
    succeeds(&mut mover(&postgres, "postgres", &server, &[]));
    source.ok("update a set id = id + 1; update b set v = v + 1");
    until(&mut server.connect(), "table a union all table b order by 1, 2", "1,2;2,1;2,3;3,2;3,4;4,3");
}

#[test]
fn a_partial_key_stops_a_subscription() {
    let (postgres, server) = (Postgres::start(), Server::start(&[]));
    let (mut source, mut target) = (postgres.connect(), server.connect());
    // PostgreSQL 18 refuses the delete unless it publishes the column.
    let is_18 = source.ok("select current_setting('server_version_num')::int >= 180000").text() == "t";
    let options = if is_18 { "with (publish_generated_columns = stored)" } else { "" };
    source.ok(&format!("{GENERATED_KEY}; {ROWS_OF_A}; create publication p for table a {options}"));
    target.ok(GENERATED_KEY);
    target.ok(&format!("create subscription s connection '{}?dbname=postgres' publication p", postgres.url()));
    until(&mut target, "select count(*) from a", "4");
    source.ok("delete from a where folded = 'u3'");
    until(&mut target, "select last_error ~ 'matches more than one row' from cairn_subscription", "t");
    assert_eq!(target.ok("select count(*) from a").text(), "4");
}

#[test]
fn triggers_that_fire_on_a_replica_are_named() {
    let (postgres, server) = (Postgres::start(), Server::start(&[]));
    let check = || mover(&postgres, "postgres", &server, &["--check"]);
    postgres.connect().ok("create table a (id int primary key);
        create function nothing() returns trigger language plpgsql as 'begin return null; end';
        create trigger one after insert on a execute function nothing(); alter table a enable always trigger one;
        create trigger two after insert on a execute function nothing(); alter table a enable replica trigger two");
    let problems = fails(&mut check(), "cannot move yet");
    assert!(problems.contains("trigger one on public.a") && problems.contains("trigger two on public.a"), "{problems}");
    postgres.connect().ok("alter table a enable trigger one, disable trigger two");
    succeeds(&mut check());
}

#[test]
fn a_difference_that_cannot_be_repaired_stops_the_switch() {
    let (postgres, server) = (Postgres::start(), Server::start(&[]));
    let mover = |flags: &[&str]| mover(&postgres, "postgres", &server, flags);
    postgres.connect().ok("create table a (id int primary key); insert into a values (1), (2)");
    succeeds(&mut mover(&[]));
    succeeds(&mut mover(&["--switch"]));
    postgres
        .connect()
        .ok("set session_replication_role = replica; begin read write; delete from a where id = 1; commit");
    fails(&mut mover(&["--switch-back"]), "table public.a differs, so nothing was switched");
    server.connect().ok("insert into a values (3)");
    until(&mut postgres.connect(), "select id from a order by 1", "2;3");
}

#[test]
fn a_role_that_would_gain_privileges_is_named() {
    let (postgres, server) = (Postgres::start(), Server::start(&[]));
    let (check, mut source) = (|| mover(&postgres, "postgres", &server, &["--check"]), postgres.connect());
    source.ok("create role maker login createrole");
    // Whatever the source's version is, the check refuses exactly if the attribute means less there.
    if source.query("set role maker; grant pg_read_all_data to maker").is_err() {
        assert!(fails(&mut check(), "cannot move yet").contains("role maker has CREATEROLE"));
        server.connect().ok("create role maker login");
    }
    succeeds(&mut check());
}

#[test]
fn constraints_that_are_not_valid_follow_the_rows() {
    let (postgres, server) = (Postgres::start(), Server::start(&[]));
    let mover = |flags: &[&str]| mover(&postgres, "postgres", &server, flags);
    let mut source = postgres.connect();
    source.ok("create domain amount as int; create table a (id int primary key, v int, w amount);
        create table heir () inherits (a); alter table heir replica identity full;
        insert into a values (1, -1, 1), (2, 2, -2); insert into heir values (3, -3, 3);
        alter table a add constraint signed check (v >= 0) not valid; comment on constraint signed on a is 'new rows';
        alter domain amount add constraint counted check (value >= 0) not valid;
        alter domain amount add constraint dropped check (value < 9) not valid");
    assert!(succeeds(&mut mover(&[])).contains("VALIDATE CONSTRAINT counted"));
    let checks = "select conname, convalidated, obj_description(oid, 'pg_constraint') from pg_constraint
        where conname in ('signed', 'counted', 'dropped') order by 1, 3";
    assert_eq!(server.connect().ok(checks).text(), "signed,f,new rows;signed,f,null");
    source.ok("update a set v = 5 where id = 2; alter domain amount drop constraint dropped");
    until(&mut server.connect(), "select v from a where id = 2", "5");
    // The switch copies this table again.
    let mut target = server.connect();
    target.ok("set cairn.read_only = off");
    target.ok("delete from a where id = 1");
    assert!(succeeds(&mut mover(&["--switch"])).contains("is copied again"));
    assert_eq!(server.connect().ok(checks).text(), postgres.connect().ok(checks).text());
    for row in ["a values (4, -1, 0)", "heir values (4, -1, 0)", "a values (4, 0, -1)"] {
        assert_eq!(server.connect().err(&format!("insert into {row}")), "23514");
    }
}

#[test]
fn a_function_that_needs_a_search_path_leaves_no_way_back() {
    let (postgres, server) = (Postgres::start(), Server::start(&[]));
    let mover = |flags: &[&str]| mover(&postgres, "postgres", &server, flags);
    postgres.connect().ok("create function low() returns int language sql immutable as 'select 0';
        create function fine(n int) returns bool language plpgsql immutable as 'begin return abs(n) > LOW(); end';
        create function outer_check(n int) returns bool language sql immutable as 'select public.fine(n)';
        create function unused() returns int language sql as 'select low()';
        create table a (id int primary key check (outer_check(id)))");
    let problems = fails(&mut mover(&["--check"]), "there would be no way back");
    assert_eq!(problems.matches("problem:").count(), 1, "{problems}");
    succeeds(&mut mover(&[]));
    fails(&mut mover(&["--switch"]), "there would be no way back");
    let remedy = problems.lines().find_map(|line| line.split_once("switch: run ")).unwrap().1;
    assert_eq!(remedy, "ALTER FUNCTION public.fine(integer) SET search_path = public");
    postgres.connect().ok(remedy);
    let mut target = server.connect();
    target.ok("set cairn.read_only = off");
    target.ok(remedy);
    succeeds(&mut mover(&["--switch"]));
    server.connect().ok("insert into a values (1)");
    until(&mut postgres.connect(), "table a", "1");
}

#[test]
fn the_check_lists_what_stays_behind() {
    let (postgres, server) = (Postgres::start(), Server::start(&[]));
    let mover = |flags: &[&str]| mover(&postgres, "postgres", &server, flags);
    let mut source = postgres.connect();
    source.ok("select pg_create_logical_replication_slot('warehouse', 'pgoutput')");
    source.ok("create table a (id int primary key); create publication facts for table a;
        create user modern password 'x'; set password_encryption = md5; create user dated password 'x'");
    let report = succeeds(&mut mover(&["--check"]));
    for part in ["publication facts", "slot warehouse", "role dated has an MD5 password", "set max_slot_wal_keep_size"]
    {
        assert!(report.contains(part), "{part}: {report}");
    }
    assert!(!report.contains("modern"), "{report}");
    succeeds(&mut mover(&[]));
    let report = succeeds(&mut mover(&["--check"]));
    assert!(report.contains("of WAL for the move (max_slot_wal_keep_size = -1, max_retained_wal = 10GB)"), "{report}");
    assert!(report.contains("slot warehouse") && !report.contains("cairn_move"), "{report}");
}

#[test]
fn tables_that_exceed_memtx_are_named_and_fit_into_vinyl() {
    let (postgres, server) = (Postgres::start(), Server::start(&["instance.memtx.memory=8M"]));
    let mover = |flags: &[&str]| mover(&postgres, "postgres", &server, flags);
    let mut source = postgres.connect();
    source.ok("create table a (id int primary key, v text);
        insert into a select n, repeat(md5(n::text), 50) from generate_series(1, 6000) n");
    let problems = fails(&mut mover(&["--check"]), "cannot move yet");
    let remedy = problems.split_once("on disk with ").and_then(|(_, rest)| rest.split_once(" in Cairn")).unwrap().0;
    server.connect().ok("create database disk");
    server.connect().ok(&remedy.replace("postgres", "disk"));
    let to_disk = |flags: &[&str]| {
        let mut mover = command(&binary());
        mover.args(["move", "--from", &postgres.url(), "--to", &format!("{}?dbname=disk", url(server.port()))]);
        succeeds(mover.arg("--pg-dump").arg(postgres.client_program("pg_dump").get_program()).args(flags))
    };
    to_disk(&[]);
    assert_eq!(Client::connect_to(server.port(), "disk").unwrap().ok("select count(*) from a").value(), "6000");
    to_disk(&["--abort"]);

    // The check cannot see the size of compressed values. These are too short for Cairn to compress.
    source.ok("truncate a; insert into a select n, repeat(md5(n::text), 63) from generate_series(1, 9500) n");
    fails(&mut mover(&[]), "do not fit into the memory");
    // Whether or not Cairn can still write, PostgreSQL is relieved.
    mover(&["--abort"]).output().unwrap();
    assert_nothing_left(&mut source);
}

#[test]
fn an_open_transaction_on_the_target_does_not_pause_the_source() {
    let (postgres, server) = (Postgres::start(), Server::start(&[]));
    let mover = |flags: &[&str]| mover(&postgres, "postgres", &server, flags);
    postgres.connect().ok("create table a (id int primary key)");
    server.connect().ok("create database other");
    succeeds(&mut mover(&[]));
    let mut other = Client::connect_to(server.port(), "other").unwrap();
    other.ok("create table t (n int)");
    other.ok("begin; insert into t values (1)");
    let switch = mover(&["--switch"]).stdout(Stdio::piped()).spawn().unwrap();
    let waits = "select count(*) from pg_stat_activity where query ~ '^SELECT lsn FROM pg_create_logical'";
    until(&mut server.connect(), waits, "1");
    postgres.connect().ok("insert into a values (1)");
    other.ok("commit");
    let output = switch.wait_with_output().unwrap();
    assert!(output.status.success(), "{output:?}");
    // The first row would stop the way back if it returned.
    server.connect().ok("insert into a values (2)");
    until(&mut postgres.connect(), "select id from a order by 1", "1;2");
}
