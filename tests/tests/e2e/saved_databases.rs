//! Saving and baking reproduce states that replaying ordinary SQL cannot, and loaders split scripts as the server does.

use std::fs;

use cairn_tests::Server;

use crate::shell::{cairn, directory, fails, succeeds};

const SAVED: [&str; 4] = ["sql", "--memory", "--dump-on-shutdown", "-qAt"];

/// Checks the answer of `query` after a restart, in a baked file and in a copy of that file.
fn assert_survives(setup: &str, query: &str, expected: &str) {
    let directory = directory();
    let at = directory.path();
    succeeds(cairn(at, &SAVED).args(["-c", setup]));
    assert_eq!(succeeds(cairn(at, &SAVED).args(["-c", query, "-c", "\\bake b.cairn"])).trim_end(), expected);
    succeeds(&mut cairn(at, &["restore", "b.cairn", "copy"]));
    for target in ["b.cairn", "copy"] {
        assert_eq!(succeeds(&mut cairn(at, &["sql", target, "-Atc", query])).trim_end(), expected, "{target}");
    }
}

#[test]
fn objects_that_depend_on_each_other() {
    let setup = "create view v as select 1 a; comment on column v.a is 'kept';
        create function f() returns setof v language sql as 'select 2';
        create or replace view v as select * from f();
        create function odd(n int) returns bool language sql return false;
        create function even(n int) returns bool language sql return case n when 0 then true else odd(n - 1) end;
        create or replace function odd(n int) returns bool language sql
            return case n when 0 then false else even(n - 1) end;
        create domain d as int; create function first() returns d language sql return 3;
        alter domain d set default first();
        create table t (n d); create view w as select n from t; alter table t add other w; insert into t default values";
    assert_survives(setup, "select a, col_description('v'::regclass, 1), odd(3), n from v, w", "2|kept|t|3");
}

#[test]
fn a_domain_check_that_mentions_the_table_that_stores_the_domain() {
    let setup = "create function is_short(item text) returns bool language sql immutable as 'select length(item) < 3';
        create function is_known(oid) returns bool language sql as 'select true';
        create domain code as text check (is_short(value)); create domain subcode as code;
        create domain source as oid check (is_known(value));
        create type pair as (a subcode[], b source); create table part (c code);
        create table item (p pair, q part); insert into item values (('{ab}', 1), row('c'));
        create or replace function is_known(oid) returns bool language sql as $$ select $1 <> 'public.item'::regclass $$";
    let query = "select *, (select count(*) from pg_constraint where contypid <> 0 and convalidated and oid >= 16384) from item";
    assert_survives(setup, query, "({ab},1)|(c)|2");
}

#[test]
fn rows_that_their_constraints_would_now_refuse() {
    let setup = "create domain future as timestamptz check (value >= now()); create type pair as (at future);
        create table parent (id int primary key);
        create table t (at timestamptz check (at >= now()), d future, p pair, a future[], id int references parent);
        set session_replication_role = replica;
        insert into t select now(), now(), row(now())::pair, array[now()], i from generate_series(1, 2000) i";
    let query = "select count(*), (select bool_and(convalidated) from pg_constraint) from t";
    assert_survives(setup, query, "2000|t");
}

#[test]
fn computed_values_are_kept_and_no_function_runs() {
    let setup = "create function f(n int) returns int immutable language plpgsql as 'begin return n * 2; end';
        create table t (n int check (f(n) > 0), twice int generated always as (f(n)) stored);
        insert into t select generate_series(1, 2000);
        create materialized view m as select f(n) from t; create unique index on m (f);
        create materialized view unfilled as table t with no data;
        delete from t where n > 2;
        create or replace function f(n int) returns int immutable language plpgsql as 'begin return n / 0; end'";
    let query = "select sum(twice), (select count(*) from m), (select f from m where f = 10),
        (select matviewname from pg_matviews where not ispopulated) from t";
    assert_survives(setup, query, "6|2000|10|unfilled");
}

#[test]
fn only_a_restoring_superuser_copies_computed_values() {
    let server = Server::start(&["instance.memory=true"]);
    let mut client = server.connect();
    client.ok("create table t (n int generated always as (1) stored); create materialized view m as select 1");
    assert_eq!([client.err("copy m from stdin"), client.err("copy t (n) from stdin")], ["42809", "42P10"]);
    client.ok("create role ann; set role ann");
    assert_eq!(client.err("set cairn.restoring = on"), "42501");
}

#[test]
fn scripts_are_split_as_by_the_server() {
    let setup = r"create table seen (who text);
        create function f() returns int language sql
            begin atomic select 1 as end; insert into seen values (current_user); select 1 as case; end;
        create view v as select E'a'
            'b\'; \\echo \'' as a";
    assert_survives(setup, "select a, (select count(*) from seen) from v", r"ab'; \echo '|0");
}

#[test]
fn a_dump_forbids_backslash_commands() {
    let directory = directory();
    let at = directory.path();
    succeeds(&mut cairn(at, &["sql", "--memory", "-c", "create table t ()", "-c", "\\dump a.sql"]));
    let dump = fs::read_to_string(at.join("a.sql")).expect("the dump");
    fs::write(at.join("other.sql"), "select 1;").expect("a new file");
    for command in ["\\i other.sql", "\\unrestrict guess"] {
        fs::write(at.join("b.sql"), dump.replace("CREATE TABLE", &format!("{command}\nCREATE TABLE"))).expect("a file");
        fails(&mut cairn(at, &["sql", "--memory", "--dump-file", "b.sql"]), "restricted");
    }
}

#[test]
fn a_broken_function_does_not_prevent_a_start() {
    let directory = directory();
    let setup = "create function helper() returns int immutable language sql as 'select 7';
        create function f(int) returns int immutable language sql as 'select helper() + $1';
        create table t (n int check (f(n) > 0), g int generated always as (f(n)) stored); insert into t values (1);
        create materialized view no_columns as select; create view v as select f(1); drop function helper";
    succeeds(cairn(directory.path(), &SAVED).args(["-c", setup]));
    assert_eq!(succeeds(cairn(directory.path(), &SAVED).args(["-c", "select * from t, no_columns"])), "1|8\n");
}

#[test]
fn shards_validate_nothing_while_restoring() {
    let directory = directory();
    let server = Server::start(&["instance.memory=true", "instance.cores=2", "instance.shard_per_core=on"]);
    let script = "set cairn.restoring = on; create domain negative as int check (value < 0);
        create table p (id int primary key) distributed by (id) in tier cores;
        create table t (id int primary key, p negative, g int generated always as (id * 2) stored)
            distributed by (id) in tier cores;
        copy t (id, p, g) from stdin;\n1\t5\t2\n2\t6\t4\n\\.
        alter table t add check (id > 9); alter table t add foreign key (p) references p; reset cairn.restoring;
        select sum(g) from t; insert into t values (10, 1);";
    fs::write(directory.path().join("a.sql"), script).expect("a new file");
    let mut load = server.client_command(cairn(directory.path(), &["sql", "-qAtf", "a.sql"]));
    assert_eq!(fails(&mut load, "value for domain"), "6\n");
}

#[test]
fn psql_loads_a_routine_named_begin() {
    let (directory, server) = (directory(), Server::start(&["instance.memory=true"]));
    let setup = "create schema begin; create domain begin.begin as int;
        create function begin.begin() returns begin.begin return 1; create table t as select 2 n";
    succeeds(&mut cairn(directory.path(), &["sql", "--memory", "-c", setup, "-c", "\\bake b.cairn"]));
    succeeds(&mut cairn(directory.path(), &["dump", "b.cairn", "-o", "dump.sql"]));
    let loaded = server.psql(&["-f", &directory.path().join("dump.sql").to_string_lossy()]);
    assert!(loaded.status.success(), "{loaded:?}");
    assert_eq!(server.connect().ok("select begin.begin() + n from t").value(), "3");
}
