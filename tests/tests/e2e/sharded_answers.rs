//! Statements on sharded tables give the same result as on local ones, or fail with 0A000 and change nothing.

use cairn_tests::{Client, Server, Tiers};

const SHARDED: &str = "distributed by (id) in tier cores";
const CHILDREN: &str = "select string_agg(coalesce(parent::text, '-'), ' ' order by id) from child";

fn start() -> Server {
    Server::start(&["instance.cores=2", "instance.shard_per_core=on"])
}

/// Creates a sharded table with one row for each of the keys 1 to 8 of `target`.
fn create_children(client: &mut Client, target: &str, action: &str) {
    client.ok(&format!("create table child (id int primary key, parent int references {target} {action}) {SHARDED}"));
    client.ok("insert into child select g, g from generate_series(1, 8) g");
}

#[test]
fn cascades_follow_unique_keys_that_take_each_others_values() {
    let server = start();
    let mut client = server.connect();
    for placement in ["", SHARDED] {
        client.ok(&format!("create table parent (id int primary key, code int unique) {placement}"));
        client.ok("insert into parent select g, g from generate_series(1, 8) g");
        create_children(&mut client, "parent (code)", "on update cascade");
        client.ok("update parent set code = code - 1");
        assert_eq!(client.ok(CHILDREN).value(), "0 1 2 3 4 5 6 7", "{placement}");
        client.ok("update parent set code = nullif(code, 7) - 1");
        assert_eq!(client.ok(CHILDREN).value(), "-1 0 1 2 3 4 5 -", "{placement}");
        client.ok("drop table child, parent");
    }
}

#[test]
fn children_never_follow_the_wrong_primary_key() {
    const SHIFT: &str = "update root set id = id - 1";
    const UPSERT: &str =
        "insert into root select generate_series(1, 8) on conflict (id) do update set id = root.id - 1";
    const TRIGGER: &str = "create trigger t before update on root for each row execute function keep()";
    const SECOND_LEVEL: &str = "create table middle (id int primary key references root on update cascade); \
        insert into middle select id from root";
    let server = start();
    let mut client = server.connect();
    client.ok("create function keep() returns trigger language plpgsql as $$ begin return new; end $$");
    for (placement, setup, target, statement) in [
        ("", "select", "root", UPSERT),
        ("", SECOND_LEVEL, "middle", SHIFT),
        ("", TRIGGER, "root", SHIFT),
        ("distributed globally", TRIGGER, "root", SHIFT),
    ] {
        for action in ["cascade", "set null"] {
            client.ok(&format!("create table root (id int primary key) {placement}"));
            client.ok("insert into root select generate_series(1, 8)");
            client.ok(setup);
            create_children(&mut client, target, &format!("on update {action}"));
            // The remaining children reference only keys that exist both before and after the statement.
            client.ok("delete from child where id > 3");
            client.ok(statement);
            let expected = if action == "cascade" { "0 1 2" } else { "- - -" };
            assert_eq!(client.ok(CHILDREN).value(), expected, "{setup}; {statement}; {action}");
            client.ok("drop table if exists child, middle, root");
        }
    }
}

#[test]
fn a_table_of_another_database_does_not_shadow_ours() {
    let tiers = Tiers::start(&[]);
    let mut bystander = tiers.coordinator.connect();
    bystander.ok("create schema early; create table early.item (id int primary key, n int) in tier cold");
    bystander.ok("insert into early.item values (1, -1)");

    let server = Server::start(&[&format!("cluster.tiers={}", tiers.known.join(","))]);
    let mut client = server.connect();
    client.ok("create schema early; create table public.item (id int primary key, n int) in tier cold");
    client.ok("set search_path = early, public");
    client.ok("insert into item values (1, 1)");
    assert_eq!(client.ok("select n from item where id = 1").value(), "1");
    client.ok("update item set n = 2");
    assert_eq!(client.run_copy("copy item from stdin", Some("2\t2\n")).1, None);
    assert_eq!(client.ok("copy item to stdout").copied, "1\t2\n2\t2\n");
    client.ok("delete from item where id = 1");
    assert_eq!(client.ok("select sum(id) from public.item").value(), "2");
    assert_eq!(bystander.ok("select string_agg(id || ':' || n, ' ') from early.item").value(), "1:-1");

    let plan = client.ok("explain select n from public.item").text();
    assert!(plan.contains("On cold"), "a qualified name is still pushed down: {plan}");
}

#[test]
fn shards_do_not_check_rows_as_the_wrong_role() {
    let server = start();
    let mut client = server.connect();
    client.ok("create role app; create domain own_name as text check (value = current_user)");
    for (table, columns) in [
        ("checked", "name text check (name = current_user)"),
        ("typed", "name own_name"),
        ("plain", "name text default current_user, \"user\" text check (\"user\" <> 'current_user')"),
    ] {
        client.ok(&format!("create table {table} (id int primary key, {columns}) {SHARDED}"));
        client.ok(&format!("grant all on {table} to app"));
        client.ok(&format!("insert into {table} (id, name) values (1, current_user)"));
    }
    let login = client.ok("select current_user").value().to_owned();
    client.ok("set role app");
    for (table, expected) in [("checked", None), ("typed", Some("0A000"))] {
        for write in ["insert into @ values (2, 'app')", "update @ set name = 'app' where id = 1", "copy @ from stdin"]
        {
            let (_, failure) =
                client.run_copy(&write.replace('@', table), write.starts_with("copy").then_some("3\tapp\n"));
            assert_eq!(failure.map(|failure| failure.code).as_deref(), expected, "{table}: {write}");
        }
    }
    assert_eq!(client.err(&format!("insert into checked values (4, '{login}')")), "23514");
    assert_eq!(client.ok("delete from checked").tag, "DELETE 3");

    // The coordinator evaluates defaults.
    client.ok("insert into plain (id) values (2)");
    client.ok("update plain set name = default where id = 1");
    assert_eq!(client.ok("select count(*) from plain where name = 'app'").value(), "2");
}

#[test]
fn routines_that_would_miss_the_earlier_rows_are_refused() {
    let server = start();
    let mut client = server.connect();
    client.ok(&format!("create table item (id int primary key, n bigint, unique (id, n) deferrable) {SHARDED}"));
    client.ok("insert into item values (1, 0), (2, 0)");
    client
        .ok("create function total() returns bigint language plpgsql as 'begin return (select sum(n) from item); end'");
    for statement in ["update item set n = 1 where total() = 0", "update item set n = total() + 1"] {
        assert_eq!(client.err(statement), "0A000", "{statement}");
    }
    assert_eq!(client.ok("select count(*), sum(n) from item").text(), "2,0");
    client.ok("alter function total stable");
    assert_eq!(client.ok("update item set n = 1 where total() = 0 returning total(), (select 1)").text(), "0,1;0,1");
}

#[test]
fn copy_checks_cross_shard_keys_in_every_batch() {
    let server = start();
    let mut client = server.connect();
    client.ok(&format!("create table parent (id int primary key) {SHARDED}; insert into parent values (1)"));
    let rest: String = (2..=600).map(|id| format!("{id}\t{id}\t1\n")).collect();
    for placement in ["", SHARDED] {
        client.ok(&format!(
            "create table child (id int primary key, code int unique, p int references parent) {placement}"
        ));
        let mut copy = |first: &str| {
            client.run_copy("copy child from stdin", Some(&format!("{first}\n{rest}"))).1.map(|failure| failure.code)
        };
        assert_eq!(copy("1\t1\t2").as_deref(), Some("23503"), "{placement}");
        assert_eq!(copy("1\t1\t1"), None, "{placement}");
        for id in 601..609 {
            assert_eq!(client.err(&format!("insert into child values ({id}, 1, 1)")), "23505", "{placement}");
        }
        client.ok("drop table child");
    }
}

#[test]
fn explain_analyze_enforces_the_keys_to_a_local_table() {
    let server = start();
    let mut client = server.connect();
    client.ok("create table parent (id int primary key); insert into parent select generate_series(1, 8)");
    create_children(&mut client, "parent", "on delete cascade");
    assert_eq!(client.err("explain analyze update parent set id = 9 where id = 1"), "23503");
    client.ok("explain analyze delete from parent where id > 2");
    assert_eq!(client.ok(CHILDREN).value(), "1 2");
}

#[test]
fn a_large_copy_with_after_triggers_is_inserted_in_parts() {
    let server = start();
    let mut client = server.connect();
    client
        .ok(&format!("create table wide (id int primary key, body text) {SHARDED}; create table seen (id int, n int)"));
    client.ok("create function look() returns trigger language plpgsql as
        'begin insert into seen select new.id, count(*) from wide; return null; end'");
    client
        .ok("create trigger look after insert on wide for each row when (new.id in (1, 2000)) execute function look()");
    let rows: String = (1..=2000).map(|id| format!("{id}\t{}\n", "x".repeat(3000))).collect();
    assert_eq!(client.run_copy("copy wide from stdin", Some(&rows)).1, None);
    assert_eq!(client.ok("select id, n = 2000 from seen order by id").text(), "1,f;2000,t");
}

#[test]
fn a_tenant_takes_its_rows_to_a_new_key() {
    let server = start();
    let mut client = server.connect();
    client.ok(&format!(
        "create table tenant (id int primary key) {SHARDED};
         create table doc (id int references tenant on update cascade on delete set null, n int, unique (id, n)) {SHARDED};
         create table line (id int, n int, foreign key (id, n) references doc (id, n) on update cascade) {SHARDED};
         insert into tenant select generate_series(1, 8);
         insert into doc select id, id * 10 + g from tenant, generate_series(1, 3) g;
         insert into line select * from doc"
    ));
    let joined = "select count(*), sum(id) from tenant join doc using (id) join line using (id, n)";
    client.ok("update tenant set id = id * 100");
    assert_eq!(client.ok(joined).text(), "24,10800");
    assert_eq!(client.err("update doc set id = 7"), "23503");
    client.ok("update doc set id = 100 where id > 400");
    assert_eq!(client.ok("select count(*) from line where id = 100").value(), "15");
    client.ok("delete from tenant where id > 100");
    assert_eq!(client.ok(joined).text(), "15,1500");
    assert_eq!(client.ok("select count(*) from line where id is null").value(), "9");
}

#[test]
fn correlated_subqueries_lock_and_skip_rows() {
    let server = start();
    let (mut first, mut second) = (server.connect(), server.connect());
    first
        .ok(&format!("create table job (id int primary key) {SHARDED}; insert into job select generate_series(1, 20)"));
    let take = |wait: &str| {
        format!(
            "select id from generate_series(0, 1) queue,
             lateral (select id from job where id % 2 = queue order by id limit 2 for update {wait}) s order by id"
        )
    };
    for (client, jobs) in [(&mut first, "1;2;3;4"), (&mut second, "5;6;7;8")] {
        client.ok("begin isolation level read committed");
        assert_eq!(client.ok(&take("skip locked")).text(), jobs);
    }
    assert_eq!(second.err(&take("nowait")), "55P03");
}

#[test]
fn a_deletion_that_reads_several_shards_sees_the_child_that_it_waited_for() {
    let server = start();
    let [mut client, mut other] = [(); 2].map(|()| server.connect());
    client.ok(&format!(
        "create table parent (id int primary key) {SHARDED}; insert into parent select generate_series(1, 12)"
    ));
    create_children(&mut client, "parent", "");
    client.ok("set default_transaction_isolation = 'read committed'");
    for n in 1..=4 {
        other.ok(&format!("begin; insert into child values (-{n}, 8 + {n})"));
        client.ask(&format!("delete from parent where id = (select max(id) + {n} from child)"));
        server.connect().until_blocked(client.key);
        other.ok("commit");
        assert_eq!(client.outcome(), "23503");
    }
}

#[test]
fn returned_keys_restrict_the_rows_that_a_second_write_locks() {
    let server = start();
    let [mut client, mut other] = [(); 2].map(|()| server.connect());
    client.ok(&format!(
        "create table job (id text primary key, next text, waiters text[], n int) {SHARDED};
         insert into job select g, g + 1, array[g, g + 2, null, g + 3], 0 from generate_series(1, 9) g;
         set default_transaction_isolation = 'read committed'; set lock_timeout = '10s'"
    ));
    let mut run = |assignment: &str, condition: &str| {
        let text = format!(
            "with done as (update job set {assignment} where id = '1' returning next, waiters),
             woken as (update job set n = n + 1 {condition} returning id) select id from woken order by 1"
        );
        client.ok(&text).text()
    };
    other.ok("begin; update job set n = 5 where id = '9'");
    assert_eq!(run("n = 1", "where id in (select unnest(waiters) from done)"), "3;4");
    assert_eq!(run("n = 1", "where n >= 0 and id in (select next from done)"), "2");
    assert_eq!(run("n = 1", "from done where id = done.next"), "2");
    other.ok("rollback");
    assert_eq!(run("n = 1", "where id not in (select next from done) and id < '5'"), "3;4");
    assert_eq!(run("next = '7'", "from done where id = done.next"), "7");
    other.ok("create function redirect() returns trigger language plpgsql as 'begin new.next := 8; return new; end';
        create trigger redirect before update on job for each row execute function redirect()");
    assert_eq!(run("n = 1", "where id in (select next from done)"), "8");
}

#[test]
fn interleaved_updates_lose_no_concurrent_change() {
    let server = start();
    let mut client = server.connect();
    client.ok(&format!("create table account (id int primary key, n int) {SHARDED}"));
    client.ok("insert into account select generate_series(1, 4), 0");
    std::thread::scope(|scope| {
        for mut client in [server.connect(), server.connect(), server.connect()] {
            scope.spawn(move || {
                client.ok("set default_transaction_isolation = 'read committed'");
                for _ in 0..10 {
                    client.ok("with a as (update account set n = n - 1 where id < 3) update account set n = n + 1 where id > 2");
                }
            });
        }
    });
    assert_eq!(client.ok("select n from account order by id").text(), "-30;-30;30;30");
}

/// The OIDs of types and routines differ between the coordinator and the shards.
#[test]
fn partial_aggregates_name_their_types() {
    let server = start();
    server.connect().ok("create database second");
    let mut client = Client::connect_to(server.port(), "second").expect("a login");
    client.ok("create type unused as enum (); create schema s; set search_path = s, public");
    client.ok("create type mood as enum ('sad', 'glad'); create domain small as int check (value < 9)");
    client.ok(&format!("create table ta (id int primary key, m mood, n small) {SHARDED}"));
    client.ok(&format!("create table tb (id int primary key, v int) {SHARDED}"));
    client.ok("insert into ta values (1, 'sad', 1), (2, 'glad', 2), (3, 'glad', 3); insert into tb values (1, 1)");
    for (query, rows) in [
        (
            "select x.id, x, count(y) from ta x left join tb y using (id) where id < 3 group by x.id order by 3",
            "2,(2,glad,2),0;1,(1,sad,1),1",
        ),
        ("select avg(id)::int from ta having count(*) filter (where m = 'glad') = 2", "2"),
        ("select m > 'sad', avg(id::small)::text::float8 from ta group by 1 order by 1", "f,1;t,2.5"),
    ] {
        assert_eq!(client.ok(query).text(), rows, "{query}");
    }
}

#[test]
fn a_distribution_key_needs_types_with_a_key_encoding() {
    let server = start();
    let mut client = server.connect();
    client.ok("create type pair as (a int, b json); create domain place as point");
    for ty in ["point", "json", "point[]", "pair", "place"] {
        assert_eq!(client.err(&format!("create table t (id {ty}) {SHARDED}")), "0A000", "{ty}");
        assert_eq!(client.err(&format!("create table t (n int, id {ty}) distributed by (n, id)")), "0A000", "{ty}");
        client.ok(&format!("create table t (id {ty})"));
        assert_eq!(client.err("alter table t set tier cores distributed by (id)"), "0A000", "{ty}");
        client.ok("drop table t");
    }
    client.ok(&format!("create table t (id int[], p point) {SHARDED}; insert into t values ('{{1}}', '(1,1)')"));
}

#[test]
fn a_new_column_is_filled_while_the_distribution_key_changes() {
    let server = start();
    let mut client = server.connect();
    client.ok("create function seven() returns int language plpgsql as 'begin return 7; end'");
    for key in ["primary key", ""] {
        for change in ["int using id + 1", "text"] {
            for (column, sum) in [("serial", "20100"), ("int default seven()", "1400")] {
                client.ok(&format!(
                    "create table t (id int {key}) {SHARDED}; insert into t select generate_series(1, 200)"
                ));
                client.ok(&format!("alter table t alter id type {change}, add n {column}"));
                assert_eq!(client.ok("select sum(n) from t").value(), sum, "{key}, {change}, {column}");
                assert_eq!(client.ok("select count(n) from t where id = '50'").value(), "1");
                client.ok("drop table t");
            }
        }
    }
}

#[test]
fn a_new_column_keeps_the_values_of_its_first_default() {
    let server = start();
    let mut client = server.connect();
    client.ok("create function seven() returns int language plpgsql stable as 'begin return 7; end'");
    client.ok("create domain lucky as int default seven()");
    for partitioning in ["", "partition by range (id)"] {
        for (column, later, sum, next) in [
            ("serial", "0", "20100", "0"),
            ("int default nextval('s')", "0", "20100", "0"),
            ("int default seven()", "0", "1400", "0"),
            ("lucky", "0", "1400", "0"),
            ("int default 5", "seven()", "1000", "7"),
            ("int", "seven()", "0", "7"),
        ] {
            client.ok(&format!("create sequence s; create table t (id int primary key) {partitioning} {SHARDED}"));
            if !partitioning.is_empty() {
                client.ok("create table part partition of t default");
            }
            client.ok("insert into t select generate_series(1, 200)");
            client.ok(&format!("alter table t add n {column}, alter n set default {later}"));
            assert_eq!(client.ok("select coalesce(sum(n), 0) from t").value(), sum, "{partitioning}, {column}");
            assert_eq!(client.ok("insert into t values (0) returning n").value(), next, "{partitioning}, {column}");
            client.ok("drop table t; drop sequence s");
        }
    }
}

#[test]
fn a_new_column_of_a_domain_is_filled_from_a_sequence() {
    let server = start();
    let mut client = server.connect();
    client.ok("create sequence s; create domain counted as int default nextval('s')");
    client.ok("create domain positive as int not null check (value > 0)");
    for partitioning in ["", "partition by range (id)"] {
        for column in [
            "counted",
            "counted unique",
            "counted, add g int generated always as (n * 2) stored",
            "positive default nextval('s')",
        ] {
            client.ok(&format!("alter sequence s restart; create table t (id int) {partitioning} {SHARDED}"));
            if !partitioning.is_empty() {
                client.ok("create table part partition of t default");
            }
            client.ok("insert into t select generate_series(1, 200)");
            let column = if partitioning.is_empty() { column } else { column.trim_end_matches(" unique") };
            client.ok(&format!("alter table t add n {column}"));
            assert_eq!(client.ok("select sum(n) from t").value(), "20100", "{partitioning}, {column}");
            assert_eq!(client.ok("insert into t values (0) returning n").value(), "201", "{partitioning}, {column}");
            if column.starts_with("positive") {
                assert_eq!(client.err("update t set n = n - id * 1000 where id = 1"), "23514");
            }
            client.ok("drop table t");
        }
    }
}

/// A planner that tried each pair of tables with each condition would need an hour for this.
#[test]
fn hundreds_of_tables_can_be_joined() {
    let server = start();
    let mut client = server.connect();
    for placement in ["", SHARDED] {
        client.ok(&format!("create table t (id int primary key) {placement}; insert into t values (4), (5), (6)"));
        let joins: String = (1..400).map(|at| format!(" join t t{at} on t{at}.id = t{}.id", at - 1)).collect();
        assert_eq!(client.ok(&format!("select sum(t399.id) from t t0 {joins} where t0.id = 5")).value(), "5");
        client.ok("drop table t");
    }
}
