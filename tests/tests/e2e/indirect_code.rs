//! The roles of indirect code where Cairn is stricter than PostgreSQL 15, and privileges on internal objects. The
//! corpus file `indirect_roles` has the cases in which they agree.

use cairn_tests::{Client, Server, eventually};

fn sessions(server: &Server) -> (Client, Client) {
    let mut admin = server.connect();
    admin.ok("create role ann login; grant create on schema public to ann");
    (admin, Client::connect_as(server.port(), "ann", "cairn").expect("a session"))
}

const SHARDED: &str = "set default_table_access_method = 'memtx DISTRIBUTED BY PRIMARY KEY IN TIER cores'";

const RECORD: &str = "create table seen (name text, who text);
    create function note() returns trigger language plpgsql as $$ begin
        insert into seen values (tg_name, current_user); return old; end $$";

#[test]
fn no_trigger_of_an_action_runs_as_the_administrator() {
    for shards in ["off", "on"] {
        let server = Server::start(&["instance.cores=2", &format!("instance.shard_per_core={shards}")]);
        let (mut admin, mut ann) = sessions(&server);
        if shards == "on" {
            admin.ok(SHARDED);
            ann.ok(SHARDED);
        }
        admin.ok("create table parent (id int primary key); insert into parent values (1);
                  grant references on parent to ann");
        ann.ok(RECORD);
        ann.ok("create table child (id int primary key, p int references parent on delete cascade);
                insert into child values (2, 1);
                create trigger a before delete on child for each row execute function note();
                create trigger b after delete on child for each row execute function note();
                create trigger c after delete on child execute function note();
                create constraint trigger d after delete on child initially deferred for each row execute function note();
                create constraint trigger e after insert on seen initially deferred for each row when (new.name = 'a')
                    execute function note()");
        admin.ok("delete from parent");
        assert_eq!(admin.ok("select who, string_agg(name, '' order by name) from seen group by 1").text(), "ann,abcde");
    }
}

#[test]
fn the_action_of_an_expired_row_runs_as_the_owner_of_the_child() {
    let server = Server::start(&[]);
    let (mut admin, mut ann) = sessions(&server);
    admin.ok("create table parent (id int primary key, until timestamptz) with (expires = 'until');
              insert into parent values (1); grant references on parent to ann");
    ann.ok(RECORD);
    ann.ok("create table child (p int references parent on delete cascade); insert into child values (1);
            create trigger a before delete on child for each row execute function note()");
    admin.ok("update parent set until = now()");
    eventually(60, "the row expires", || admin.ok("select count(*) from seen").value() == "1");
    assert_eq!(admin.ok("select who from seen").value(), "ann");
}

#[test]
fn internal_settings_and_tables_are_closed_to_clients() {
    let server = Server::start(&["instance.cores=2", "instance.shard_per_core=on"]);
    let (mut admin, mut ann) = sessions(&server);
    for name in ["cairn.views", "cairn.witness", "cairn.moment", "cairn.memory_budget", "cairn.transaction_start"] {
        for statement in [
            "set @ = '1'",
            "select set_config(upper('@'), '1', true)",
            "alter role ann set @ = '1'",
            "create function f() returns int language sql set @ = '1' as 'select 1'",
        ] {
            assert_eq!(ann.err(&statement.replace('@', name)), "42501", "{name}: {statement}");
        }
    }
    admin.ok("grant pg_write_all_data to ann; grant create on database cairn to ann");
    assert_eq!(ann.err("create schema pg_cairn"), "42939");
    ann.ok(SHARDED);
    ann.ok("create table t (id int primary key, name text unique); insert into t values (1, 'a')");
    let index = admin.ok("select format('pg_cairn.%I', tablename) from pg_tables where schemaname = 'pg_cairn'").text();
    assert_eq!(ann.err(&format!("delete from {index}")), "42501");
    admin.ok("grant pg_read_all_data to ann");
    assert_eq!(ann.err(&format!("table {index}")), "42501");
    ann.ok("insert into t values (2, 'b')");
    assert_eq!(ann.err("insert into t values (3, 'b')"), "23505");
}

#[test]
fn names_that_are_resolved_at_run_time_need_usage_on_their_schema() {
    let server = Server::start(&[]);
    let (mut admin, mut ann) = sessions(&server);
    admin.ok("create schema shut; create type shut.mood as enum ('a'); create table shut.t (n int);
        create collation shut.c from \"C\"; create function shut.f() returns int return 1;
        create function public.g(shut.mood) returns int return 1;
        create table stored (s text collate shut.c default 'a' check (s collate shut.c > ''), r regclass default 'shut.t');
        create index on stored (lower(s) collate shut.c);
        create view shown as select s collate shut.c, '{shut.t}'::regclass[] as list from stored order by 1;
        create table names (r regclass); grant all on stored, shown, names to ann");
    let statements = [
        "select to_regclass('shut.t')",
        "select to_regclass('shut.missing')",
        "select to_regclass(' \"shut\" . t')",
        "select to_regtype('shut.mood[]')",
        "select to_regproc('shut.f')",
        "select to_regprocedure('public.g(shut.mood)')",
        "select to_regcollation('shut.c')",
        "select name::regclass from concat('shut', '.t') name",
        "select name::regtype from concat('shut', '.mood') name",
        "select count(to_regclass('shut.t' || left('', n))) from generate_series(1, 50000) n",
        "select '{shut.t}'::regclass[]",
        "select 'shut.c'::regcollation",
        "select 'a' collate shut.c",
        "create temp table c (s text collate shut.c); drop table c",
    ];
    for statement in statements {
        assert_eq!(ann.err(statement), "42501", "{statement}");
    }
    assert_eq!(ann.run_copy("copy names from stdin", Some("shut.t\n")).1.map(|it| it.code).as_deref(), Some("42501"));
    // The names in definitions were resolved by their author.
    assert_eq!(ann.ok("insert into stored default values; table shown").text(), "a,{shut.t}");
    admin.ok("grant usage on schema shut to ann");
    for statement in statements {
        ann.ok(statement);
    }
}

#[test]
fn row_types_and_array_types_have_the_owner_of_their_object() {
    let server = Server::start(&[]);
    let (mut admin, mut ann) = sessions(&server);
    ann.ok("create table typed_t (); create view typed_v as select; create type typed_e as enum ()");
    let owners =
        "select typowner::regrole, count(*) from pg_type where typname like '%typed\\_%' group by 1 order by 2";
    assert_eq!(admin.ok(owners).text(), "ann,6");
    admin.ok("alter table typed_t owner to postgres");
    assert_eq!(admin.ok(owners).text(), "postgres,2;ann,4");
}

#[test]
fn names_in_closed_schemas_and_secret_views_are_denied() {
    let server = Server::start(&[]);
    let (mut admin, mut ann) = sessions(&server);
    admin.ok("create schema shut; create type shut.mood as enum ('a'); create sequence shut.s;
        create text search configuration shut.c (copy = english); create text search dictionary shut.d (template = simple);
        create table t (id bigint default nextval('shut.s')); grant all on t, shut.s to ann");
    ann.ok("create text search configuration c (copy = english); insert into t default values");
    for _ in 0..2 {
        for statement in [
            "create text search configuration d (copy = shut.c)",
            "alter text search configuration c alter mapping for word with shut.d",
            "select pg_input_is_valid('a', 'shut.mood')",
            "select pg_input_error_info('{a}', 'shut.mood[]')",
            "select to_tsvector('shut.c', 'a')",
            "select 'shut.mood'::regtype",
            "select '\"shut\".s'::regclass",
            "table pg_replication_origin_status",
            "table pg_hba_file_rules",
            "table pg_statistic_ext_data",
        ] {
            assert_eq!(ann.err(statement), "42501", "{statement}");
        }
        // The first subscription replaces the empty system views.
        admin.ok(
            "create subscription s connection 'host=127.0.0.1' publication p with (connect = false, slot_name = none);
            drop subscription s",
        );
    }
}

#[test]
fn an_index_cannot_call_a_forbidden_function_through_another() {
    let server = Server::start(&[]);
    let (mut admin, mut ann) = sessions(&server);
    admin.ok("create function f(int) returns int immutable return $1; revoke all on function f from public");
    ann.ok("create table t (id int); insert into t values (1)");
    for body in ["sql as 'select f($1)'", "plpgsql as 'begin return f($1); end'"] {
        ann.ok(&format!("create or replace function g(int) returns int immutable language {body}"));
        assert_eq!(ann.err("create index on t (g(id))"), "42501", "{body}");
    }
}

#[test]
fn a_shard_gets_no_definition_that_it_cannot_follow() {
    let server = Server::start(&["instance.cores=2", "instance.shard_per_core=on"]);
    let mut admin = server.connect();
    admin.ok(SHARDED);
    admin.ok("create table parent (id int primary key); insert into parent values (1), (2), (3);
              create function fallback() returns int return 2;
              create table child (id int primary key, p int default fallback() references parent on delete set default);
              insert into child values (1, 1)");
    admin.ok("delete from parent where id = 3");
    admin.ok("delete from parent where id = 1");
    assert_eq!(admin.ok("select p from child").value(), "2");
    assert_eq!(admin.err("alter table child add own child[]"), "42P16");
}
