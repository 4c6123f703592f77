//! Remote and sharded tables behave like local ones and take part in the same transactions.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use cairn_tests::{Client, Cluster, Tiers, eventually, number, seed};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

/// Accounts on each side.
const ACCOUNTS: u32 = 8;

fn tables(client: &mut Client) {
    client.ok("create table here (id int primary key, balance int not null)");
    client.ok("create table there (id int primary key, balance int not null) using vinyl in tier cold");
    for table in ["here", "there"] {
        client.ok(&format!("insert into {table} select i, 100 from generate_series(1, {ACCOUNTS}) i"));
    }
}

#[test]
fn remote_tables_behave_like_local_ones() {
    let tiers = Tiers::start(&[]);
    let mut client = tiers.coordinator.connect();
    client.ok("create table person (id int primary key, name text)");
    client.ok("insert into person values (1, 'Ann'), (2, 'Bo')");
    client.ok(
        "create table event (id serial primary key, person int, note text, at timestamptz default now()) in tier cold",
    );
    let made = client.ok("insert into event (person, note) values (1, 'a'), (2, null) returning id, note");
    assert_eq!(made.text(), "1,a;2,null");
    let joined = "select name, note from person join event on person.id = person order by 1";
    assert_eq!(client.ok(joined).text(), "Ann,a;Bo,null");
    client.ok("create index on event (person)");
    client.ok("create view noted as select person, count(note) as notes from event group by person");
    assert_eq!(client.ok("select * from noted order by 1").text(), "1,1;2,0");

    // Savepoints, errors.
    client.ok("begin");
    client.ok("insert into person values (3, 'Cy')");
    client.ok("savepoint one");
    client.ok("insert into event (person, note) values (3, 'kept not')");
    client.ok("rollback to one");
    client.ok("insert into event (person, note) values (3, 'kept')");
    client.ok("savepoint two");
    assert_eq!(client.err("insert into event (id) values (1)"), "23505");
    client.ok("rollback to two");
    client.ok("release two");
    client.ok("commit");
    assert_eq!(client.ok("select note from event where person = 3").text(), "kept");
    client.ok("begin; update person set name = 'X'; update event set note = 'X'; rollback");
    assert_eq!(client.ok("select count(*) from event join person on note = name").value(), "0");

    // Session settings apply on the participant.
    client
        .ok("set timezone = 'Asia/Tokyo'; update event set at = '2026-01-01 00:00' where id = 1; set timezone = 'UTC'");
    assert_eq!(client.ok("select at from event where id = 1").value(), "2025-12-31 15:00:00+00");

    // Cursors, and plans.
    client.ok("begin; declare c cursor for select id from event order by id");
    assert_eq!(client.ok("fetch 2 from c").text(), "1;2");
    client.ok("commit");
    assert!(client.ok("explain select * from event").text().starts_with("On cold (replica sets: 1 of 1"));

    client.ok("insert into event (person, note) select id, name from person where id < 3");
    assert_eq!(client.ok("select count(*) from event where note = 'Ann'").value(), "1");
    client.ok("create table noted_here as select * from event");
    client.ok("update person set name = upper(note) from event where person = person.id and note = 'kept'");
    assert_eq!(client.ok("select name from person where id = 3").value(), "KEPT");

    // DDL changes the table on both the coordinator and the participant.
    client.ok("alter table event add column kind text default 'new', add check (kind <> 'bad')");
    assert_eq!(client.ok("select distinct kind from event").value(), "new");
    assert_eq!(client.err("update event set kind = 'bad'"), "23514");
    client.ok("alter table event rename kind to sort");
    client.ok("alter table event rename to happening");
    assert_eq!(client.ok("insert into happening (person) values (9) returning sort").value(), "new");
    client.ok("alter table happening drop column sort");
    client.ok("alter table happening rename to event");
    let newest = client.ok("select currval('event_id_seq')").value().to_owned();
    assert_eq!(client.ok("select max(id) from event").value(), newest);

    // Deferred constraints on remote tables are checked at commit.
    client.ok("create table whole (id int primary key) in tier cold");
    client.ok("create table piece (id int references whole deferrable) in tier cold");
    client
        .ok("begin; set constraints all deferred; insert into piece values (1); insert into whole values (1); commit");
    client.ok("begin; set constraints all deferred; insert into piece values (2)");
    assert_eq!(client.err("commit"), "23503");
    assert_eq!(client.ok("select count(*) from piece").value(), "1");
    client.ok("insert into whole values ((select max(id) + 1 from whole)), (7)");
    assert_eq!(client.ok("select string_agg(id::text, ' ' order by id) from whole").value(), "1 2 7");
    let named = "insert into whole as w values (7), (8) on conflict (id) do update set id = w.id + 100 returning w.id";
    assert_eq!(client.ok(named).text(), "107;8");
    client.ok("drop table piece, whole");

    assert_eq!(client.err("create table lost (id int) in tier nowhere"), "42704");
    client.ok("alter table event add column x serial");
    assert_eq!(client.ok("select count(distinct x) = count(*) and count(*) > 1 from event").value(), "t");
    client.ok("alter table event drop column x");
    client.ok("begin; update event set note = 'x'; alter table event add column x int; update event set x = 1; commit");
    assert_eq!(client.ok("select distinct x from event").value(), "1");
    client.ok("truncate event");
    assert_eq!(client.ok("select count(*) from event").value(), "0");
    // Both local and remote dependencies prevent DROP TABLE.
    client.ok("create table part (id int primary key, event int references event) in tier cold");
    client.ok("insert into event (id, note) values (77, 'kept')");
    assert_eq!(client.err("drop table event"), "2BP01");
    client.ok("drop table part");
    assert_eq!(client.err("drop table event"), "2BP01");
    assert_eq!(client.ok("select note from event").value(), "kept");
    client.ok("drop view noted");
    client.ok("drop table event");
    assert_eq!(client.err("select from event"), "42P01");
    // A name can be used again.
    client.ok("create table event (id int primary key) in tier cold");
}

#[test]
fn remote_ddl_is_transactional() {
    let tiers = Tiers::start(&[]);
    let mut client = tiers.coordinator.connect();
    // These statements resemble the restore of a dump in one transaction.
    let made = "begin; create table a (id int not null, v text) in tier cold; create table b (id int, a int) in tier cold; \
                create table near (like a); insert into near values (1, 'x'); \
                insert into a values (1, 'x'), (2, 'y'); insert into b select id, id from a; \
                alter table a add primary key (id); alter table a cluster on a_pkey; create index on a (v); \
                alter table b add foreign key (a) references a";
    client.ok(&format!("{made}; rollback"));
    assert_eq!(client.err("select from a"), "42P01");
    assert_eq!(tiers.connect_directly(0).err("select from a"), "42P01");
    client.ok(&format!("{made}; commit"));
    assert_eq!(client.ok("select count(*) from a join b on a = a.id").value(), "2");
    assert_eq!(client.err("insert into b values (3, 3)"), "23503");
    client.ok("alter table a add column w int default 5; alter table a rename v to u");
    assert_eq!(client.ok("select u, w from a where id = 2").text(), "y,5");
    client.ok("begin; savepoint s; alter table a drop column w; rollback to s; alter table a drop column u; commit");
    assert_eq!(client.ok("select * from a where id = 2").text(), "2,5");
    client.ok("begin; drop table b; drop table a; commit");
    assert_eq!(tiers.connect_directly(0).err("select from a"), "42P01");

    // Definitions that only the coordinator's catalog has also work for remote tables.
    client.ok("create table like_near (like near including all) in tier cold");
    client.ok("insert into like_near values (1, 'a')");
    assert_eq!(client.ok("select tableoid::regclass, count(*) from like_near group by 1").text(), "like_near,1");
}

#[test]
fn session_settings_apply_on_participants() {
    let tiers = Tiers::start(&[]);
    let mut client = tiers.coordinator.connect();
    for (table, tier) in [("here", ""), ("there", "in tier cold")] {
        client.ok(&format!("create table {table} (id int primary key, at timestamptz, b bytea, f float8) {tier}"));
        client.ok(&format!("insert into {table} values (1, '2026-01-01 00:00+00', '\\x01', 0.30000000000000004)"));
    }
    client.ok("set bytea_output = escape; set extra_float_digits = 0; set app.tenant = 'it''s \\1'");
    for query in ["select b::text, f::text from TABLE", "select current_setting('app.tenant') from TABLE"] {
        let [here, there] = ["here", "there"].map(|table| query.replace("TABLE", table));
        assert_eq!(client.ok(&there).text(), client.ok(&here).text(), "{query}");
    }

    // ROLLBACK TO also reverts settings on the participant.
    let tokyo = "set timezone = 'Asia/Tokyo'; select at::text from there";
    client.ok("begin; select from there; savepoint one");
    assert_eq!(client.ok(tokyo).text(), "2026-01-01 09:00:00+09");
    client.ok("rollback to one");
    assert_eq!(client.ok(tokyo).text(), "2026-01-01 09:00:00+09");
    client.ok("rollback");

    // `now()` is the same on all replica sets.
    client.ok("begin");
    client.ok("select pg_sleep(0.01)");
    client.ok("update here set at = now()");
    client.ok("update there set at = now()");
    client.ok("commit");
    assert_eq!(client.ok("select here.at = there.at from here join there using (id)").value(), "t");
}

#[test]
fn a_new_table_replaces_a_leftover_copy_of_a_type() {
    let tiers = Tiers::start(&[]);
    let (mut client, mut there) = (tiers.coordinator.connect(), tiers.connect_directly(0));
    client.ok("create table first (id int) in tier cold");
    let mark = "select obj_description(to_regclass('first'), 'pg_class')";
    eventually(60, "the participant has committed", || there.ok(mark).rows[0][0].is_some());
    let mark = there.ok(mark).value().to_owned();
    for (name, definition) in [("pair", "(a int)"), ("mood", "enum ('calm')")] {
        there.ok(&format!("create type {name} as {definition}"));
        let create = format!("create table {name} (id int) in tier cold");
        assert!(client.query(&create).is_err(), "the type is not this database's");
        there.ok(&format!("comment on type {name} is '{mark}'"));
        client.ok(&format!("{create}; insert into {name} values (1)"));
        assert_eq!(client.ok(&format!("table {name}")).text(), "1");
    }
}

#[test]
fn tables_created_directly_on_a_participant_are_preserved() {
    let tiers = Tiers::start(&[]);
    let (mut client, mut there) = (tiers.coordinator.connect(), tiers.connect_directly(0));
    there.ok("create table precious (id int primary key, note text)");
    there.ok("create index precious_note on precious (note)");
    there.ok("insert into precious values (1, 'kept')");
    assert_eq!(client.err("create table precious (id int) in tier cold"), "42P07");
    assert_eq!(client.err("select from precious"), "42P01");
    client.ok("create table other (id int primary key, note text) in tier cold");
    assert_eq!(client.err("create index precious_note on other (note)"), "42P07");
    client.ok("create index on other (note)");
    assert_eq!(there.ok("select note from precious").value(), "kept");

    // Schemas, views and cursors that exist only on the coordinator.
    client.ok("create schema one");
    client.ok("create table one.other (id int) in tier cold");
    client.ok("create table near (id int primary key)");
    client.ok("create view shown as select id, note as words from other");
    client.ok("create materialized view kept as select count(*) from other");
    client.ok("alter schema one rename to two");
    assert_eq!(client.ok("select count(*) from two.other").value(), "0");
    assert_eq!(client.err("create table precious in tier cold as select 1 as id"), "42P07");
    assert_eq!(client.ok("insert into shown values (1, 'x') returning *").text(), "1,x");
    client.ok("begin; declare c cursor for select id from other; fetch 1 from c");
    assert_eq!(client.ok("update other set note = 'y' where current of c returning id, note").text(), "1,y");
    client.ok("rollback");
    client.ok("refresh materialized view kept");
    assert_eq!(client.ok("select * from kept").value(), "1");

    // As in a dump: the default comes after the table.
    client.ok("create table dumped (id int not null, note text) in tier cold");
    client.ok("create sequence dumped_id_seq owned by dumped.id");
    client.ok("alter table only dumped alter column id set default nextval('public.dumped_id_seq'::regclass)");
    assert_eq!(client.ok("insert into dumped (note) values ('a'), ('b') returning id").text(), "1;2");
    client.ok("create materialized view later as select id from dumped with no data");
    client.ok("create table drawn (id int default nextval('dumped_id_seq')) in tier cold");
    assert_eq!(client.ok("insert into drawn default values returning id").value(), "3");
}

#[test]
fn session_survives_a_participant_restart() {
    let mut tiers = Tiers::start(&[]);
    let mut client = tiers.coordinator.connect();
    tables(&mut client);
    assert_eq!(client.ok("select balance from there where id = 1").value(), "100");
    tiers.remote[0].instances[0].kill();
    tiers.remote[0].instances[0].restart().expect("the server restarts");
    tiers.remote[0].leader();
    assert_eq!(client.ok("update there set balance = 7 where id = 1 returning balance").value(), "7");

    client.ok("begin; update here set balance = 1; update there set balance = 1");
    tiers.remote[0].instances[0].kill();
    assert_eq!(client.err("commit"), "40001");
    tiers.remote[0].instances[0].restart().expect("the server restarts");
    tiers.remote[0].leader();
    assert_eq!(client.ok("select (select sum(balance) from here) + (select sum(balance) from there)").value(), "1507");
}

#[test]
fn remote_tables_never_appear_empty() {
    let mut tiers = Tiers::start(&["instance.cores=2"]);
    let mut client = tiers.coordinator.connect();
    tables(&mut client);
    // A read-only session moves to a reader core, which has only the local rows.
    for _ in 0..600 {
        assert_eq!(client.ok("select balance from there where id = 1").value(), "100");
    }
    drop(client);

    tiers.coordinator.set_parameter("cluster.tiers", "");
    let refused = tiers.coordinator.restart().expect_err("the tables of tier cold are nowhere");
    assert!(refused.to_string().contains("table \"there\" is stored on replica set \"cold\""), "{refused}");
    tiers.coordinator.set_parameter("cluster.tiers", &format!("cold=127.0.0.1:{}", tiers.remote[0].peers[0]));
    tiers.coordinator.restart().expect("everything is known again");
    assert_eq!(tiers.coordinator.connect().ok("select count(*) from there").value(), ACCOUNTS.to_string());
}

#[test]
fn a_replica_set_accepts_tables_after_its_last_published_one_is_dropped() {
    let mut tiers = Tiers::start(&[]);
    let mut client = tiers.coordinator.connect();
    client.ok("create table gone (id int primary key) in tier cold; create publication p for table gone");
    client.ok("drop table gone");
    // While DDL is open, the replica set remains a source of changes. It forgets its last decision meanwhile.
    client.ok("begin; create schema s; select pg_sleep(6)");
    tiers.remote[0].instances[0].restart().expect("the replica set starts");
    client.ok("create table next (id int primary key) in tier cold; commit");
}

#[test]
fn any_instance_serves_the_whole_database() {
    let mut tiers = Tiers::start(&[]);
    tables(&mut tiers.coordinator.connect());
    let all = "select count(*) from here join there using (id)";
    // Open many forwarded connections and use them in turn.
    let many: Vec<Client> = (0..20).map(|_| tiers.remote[0].connect(0)).collect();
    for mut client in many {
        assert_eq!(client.ok(all).value(), ACCOUNTS.to_string());
    }
    assert_eq!(tiers.connect_directly(0).err("select from here"), "42P01");
    // Either side reconnects after a restart.
    tiers.remote[0].instances[0].kill();
    tiers.remote[0].instances[0].restart().expect("the server restarts");
    assert_eq!(tiers.remote[0].connect(0).ok(all).value(), ACCOUNTS.to_string());
    tiers.coordinator.kill();
    thread::scope(|scope| {
        // While the coordinator is down, a client waits instead of being served by the participant.
        let waits = scope.spawn(|| tiers.remote[0].instances[0].connect().ok(all).value().to_owned());
        thread::sleep(Duration::from_millis(500));
        tiers.coordinator.restart().expect("the server restarts");
        assert_eq!(waits.join().expect("it is served"), ACCOUNTS.to_string());
    });
}

#[test]
fn clients_find_the_database_when_its_leader_changes() {
    let (mut primary, remote) = Cluster::with_tiers(&["cold"], 2);
    let cold = &remote[0];
    tables(&mut primary.connect(0));
    for _ in 0..2 {
        for instance in 0..2 {
            let joined = "select sum(here.balance + there.balance) from here join there using (id)";
            assert_eq!(cold.connect(instance).ok(joined).value(), (200 * ACCOUNTS).to_string());
        }
        let leader = primary.leader();
        primary.instances[leader].kill();
        primary.instances[leader].restart().expect("the server restarts");
        primary.wait_until_healthy(3);
    }
}

#[test]
fn acknowledged_commits_are_visible_to_all_sessions() {
    let tiers = Tiers::sharded(&[]);
    let (mut one, mut other) = (tiers.coordinator.connect(), tiers.coordinator.connect());
    one.ok("create table note (id int primary key, v int) distributed by (id) in tier hot");
    one.ok("create table list (id int primary key, v int) distributed by (id) in tier hot");
    for i in 0..50 {
        // Read new and updated rows, by key and by scan.
        one.ok(&format!(
            "begin; insert into note values ({i}, 0), (-{i} - 1, 0); insert into list values ({i}, {i}); commit"
        ));
        assert_eq!(other.ok(&format!("update note set v = {i} where id = {i}")).tag, "UPDATE 1");
        assert_eq!(one.ok(&format!("select v from note where id = {i}")).value(), i.to_string());
        one.ok(&format!(
            "begin; update note set v = 7 where id = {i}; update note set v = 7 where id = -{i} - 1; commit"
        ));
        assert_eq!(other.ok(&format!("select sum(v) from note where id in ({i}, -{i} - 1)")).value(), "14");
        assert_eq!(other.ok("select count(*) from list").value(), (i + 1).to_string());
    }
}

/// Like `distributed_transactions_are_atomic_across_crashes`, with failover to replicas. `CAIRN_CRASHES` (3) sets the
/// number of crashes.
#[test]
fn transactions_outlive_changes_of_leaders() {
    let (mut primary, mut remote) = Cluster::with_tiers(&["cold"], 3);
    let cold = &mut remote[0];
    let mut client = primary.connect(0);
    tables(&mut client);
    client.ok("create table done (id bigint primary key) in tier cold");
    let mut rng = StdRng::seed_from_u64(seed());
    for crash in 0..number("CAIRN_CRASHES", 3) {
        let (leader, remote_leader) = (primary.leader(), cold.leader());
        let transfers = Transfers::begin(primary.instances[(leader + 1) % 3].port(), crash, &mut rng, between_tiers);
        thread::sleep(Duration::from_millis(rng.random_range(500..1_500)));
        let (cluster, victim) = if rng.random() { (&mut primary, leader) } else { (&mut *cold, remote_leader) };
        cluster.instances[victim].kill();
        // Let another instance take over.
        thread::sleep(Duration::from_millis(rng.random_range(1_000..4_000)));
        let answered = transfers.end(|| cluster.instances[victim].restart().expect("the server restarts"));
        cluster.wait_until_healthy(3);
        check(&mut primary.connect(leader), BOTH_SIDES, &answered);
    }
}

#[test]
fn rows_are_sharded_over_replica_sets() {
    let tiers = Tiers::sharded(&[]);
    let mut client = tiers.coordinator.connect();
    client.ok(
        "create table item (owner int, id serial, note text, primary key (owner, id)) distributed by (owner) in tier hot",
    );
    client.ok(
        "insert into item (owner, note) select o, 'n' || n from generate_series(1, 200) o, generate_series(1, 5) n",
    );
    assert_eq!(client.ok("select count(*), count(distinct owner) from item").text(), "1000,200");
    let share = |nth| tiers.connect_directly(nth).ok("select count(*) from item").value().parse().expect("a number");
    let shares: Vec<u32> = (0..2).map(share).collect();
    assert!(shares.iter().sum::<u32>() == 1_000 && shares.iter().all(|share| *share > 300), "{shares:?}");

    // A lookup by sharding key goes to one replica set, and other statements to all.
    let asked = |client: &mut Client, statement: &str| {
        let plan = client.ok(&format!("explain {statement}")).text();
        ["hot/1", "hot/2"].into_iter().filter(|set| plan.contains(set)).count()
    };
    assert_eq!(asked(&mut client, "select * from item where owner = 7"), 1);
    assert_eq!(asked(&mut client, "select * from item where note = 'n1'"), 2);
    assert_eq!(client.ok("select count(*) from item where owner = 7").value(), "5");
    assert_eq!(client.ok("update item set note = 'x' where owner = 7 returning owner").rows.len(), 5);
    assert_eq!(client.ok("update item set note = 'y' where note = 'n1'").tag, "UPDATE 199");
    assert_eq!(client.ok("delete from item where owner > 190").tag, "DELETE 50");
    assert_eq!(client.ok("select count(distinct id) = count(*) from item").value(), "t", "two rows have one number");
    let insert = "insert into item values (1, 9001, 'a'), (2, 9001, 'a'), (3, 9001, 'a')";
    client.ok(insert);
    assert_eq!(client.ok(&format!("{insert} on conflict (owner, id) do update set note = 'b'")).tag, "INSERT 0 3");
    assert_eq!(client.ok("select distinct note from item where id = 9001").value(), "b");
    client.ok("create table owner as select distinct owner as id from item");
    assert_eq!(client.ok("select count(*) from owner join item on owner.id = owner where note = 'y'").value(), "189");
    assert_eq!(client.err("update item set owner = 1 where owner = 2"), "23505");
    assert_eq!(client.err("insert into item (note) values ('whose?')"), "23502");

    // Aggregates are pushed down to the replica sets.
    client.ok("create table plain as select * from item");
    for query in [
        "select count(*), sum(id), min(note), max(owner), sum(id::numeric) from TABLE",
        "select note, count(*) from TABLE group by note order by count(*) desc, note",
        "select owner % 7, sum(owner) from TABLE where id < 500 group by 1 order by 1",
        "select owner, id from TABLE order by owner desc, id limit 7",
        "select avg(owner), count(distinct note) from TABLE",
        "select note from TABLE group by note having count(*) > 100 order by 1",
        "select count(*) from TABLE where owner = -1",
    ] {
        let [spread, plain] = ["item", "plain"].map(|table| query.replace("TABLE", table));
        assert_eq!(client.ok(&spread).text(), client.ok(&plain).text(), "{query}");
    }

    // Writes to several replica sets are atomic.
    client.ok("begin; update item set note = 'never'; rollback");
    client.ok("begin; update item set note = 'all'; commit");
    assert_eq!(client.ok("select distinct note from item").text(), "all");
    let copied = client.run_copy("copy item (owner, id, note) from stdin", Some("500\t1\tp\n501\t1\tq\n")).1;
    assert!(copied.is_none(), "{copied:?}");
    assert_eq!(client.ok("select note from item where owner >= 500 order by owner").text(), "p;q");
    client.ok("truncate item");
    client.ok(
        "insert into item (owner, note) select i, case when i % 10 > 0 then 'n' end from generate_series(1, 100) i",
    );
    // The NULL groups of all replica sets are merged.
    assert_eq!(
        client.ok("select note, count(*) from item group by note order by note nulls first").text(),
        "null,10;n,90"
    );
}

#[test]
fn tables_move_to_other_tiers_and_back() {
    let tiers = Tiers::sharded(&[]);
    let mut client = tiers.coordinator.connect();
    client.ok("create table \"Order\" (customer int, id serial, note text default 'none' check (note <> ''), \
               price numeric(10, 2), double numeric generated always as (price * 2) stored, gone int, \
               tags text[], at timestamptz default now(), primary key (customer, id))");
    client.ok("alter table \"Order\" drop column gone");
    client.ok("create index on \"Order\" (price) where price > 10");
    client.ok("create view dear as select note from \"Order\" where price > 4999");
    client.ok(
        "insert into \"Order\" (customer, note, price, tags) select i % 97, 'note ' || i, i, array['a', null, i::text] \
         from generate_series(1, 5000) i",
    );
    let rows = "select count(*), sum(double), max(at) is null, min(tags[3]::int), count(distinct id) from \"Order\"";
    let before = client.ok(rows).text();
    assert_eq!(before, "5000,25005000.00,f,1,5000");
    for (place, clusters) in [("hot", 1), ("default", 0), ("hot distributed by (customer)", 2), ("default", 0)] {
        client.ok(&format!("alter table \"Order\" set tier {place}"));
        assert_eq!(client.ok(rows).text(), before, "{place}");
        let plan = client.ok("explain select * from \"Order\"").text();
        assert_eq!(plan.matches("hot/").count(), clusters, "{plan}");
        let known = "select tier, cardinality(clusters) from cairn_table where tablename = 'Order'";
        assert_eq!(client.ok(known).text(), format!("{},{clusters}", place.split(' ').next().expect("a tier")));
        assert_eq!(client.ok("select * from dear").text(), "note 5000");
        assert_eq!(client.err("insert into \"Order\" (customer, note) values (1, '')"), "23514");
        assert_eq!(
            client.err("insert into \"Order\" (customer, id) select customer, id from \"Order\" limit 1"),
            "23505"
        );
        client.ok("insert into \"Order\" (customer, price) values (1000, 3)");
        assert_eq!(client.ok("delete from \"Order\" where customer = 1000 returning note, double").text(), "none,6.00");
    }
    // The old replica sets have dropped the table.
    for nth in 0..2 {
        assert_eq!(tiers.connect_directly(nth).err("select from \"Order\""), "42P01");
    }
    // A table created directly on the participant keeps its name and its rows.
    tiers.connect_directly(0).ok("create table plain as select 1 as theirs");
    client.ok("create table plain as select 2 as ours");
    assert_eq!(client.err("alter table plain set tier hot"), "42P07");
    assert_eq!(tiers.connect_directly(0).ok("select theirs from plain").value(), "1");
    assert_eq!(client.ok("select ours from plain").value(), "2");
    client.ok("create table line (customer int, id int, foreign key (customer, id) references \"Order\")");
    for (statement, state) in [
        ("alter table \"Order\" set tier nowhere", "42704"),
        ("alter table \"Order\" set tier hot distributed by (gone)", "42703"),
        ("alter table \"Order\" set tier hot, add x int", "0A000"),
        ("begin; alter table \"Order\" set tier hot", "25001"),
    ] {
        assert_eq!(client.err(statement), state, "{statement}");
        client.ok("rollback");
    }
}

#[test]
fn distributed_deadlock_is_detected() {
    let tiers = Tiers::start(&[]);
    let (mut one, mut other) = (tiers.coordinator.connect(), tiers.coordinator.connect());
    tables(&mut one);
    one.ok("begin; update here set balance = 1 where id = 1");
    other.ok("begin; update there set balance = 1 where id = 1");
    let waits = thread::spawn(move || {
        let ended = other.query("update here set balance = 2 where id = 1; commit");
        ended.map_or_else(|failure| failure.code, |_| String::new())
    });
    let ended = one.query("update there set balance = 2 where id = 1; commit");
    let ended = ended.map_or_else(|failure| failure.code, |_| String::new());
    if !ended.is_empty() {
        one.ok("rollback");
    }
    let mut both = [ended, waits.join().expect("it ends")];
    both.sort();
    assert_eq!(both, ["", "40P01"]);
}

#[test]
fn global_table_is_replicated_while_it_has_a_primary_key() {
    let tiers = Tiers::start(&[]);
    let mut client = tiers.coordinator.connect();
    let has_copy = || tiers.connect_directly(0).ok("select to_regclass('country') is not null").text() == "t";
    client.ok("create table country (id int primary key, code text unique) distributed globally");
    client.ok("insert into country values (1, 'a'), (2, 'b')");
    eventually(30, "the table is replicated", has_copy);
    client.ok(
        "create table person (country text references country (code)) in tier cold; insert into person values ('a')",
    );
    for loss in ["drop constraint country_pkey", "drop column id"] {
        client.ok(&format!("alter table country {loss}"));
        eventually(30, "the replica is dropped", || !has_copy());
        assert_eq!(client.ok("select code from person join country on code = country").text(), "a");
        assert_eq!(client.err("insert into person values ('c')"), "23503");
        assert_eq!(client.err("delete from country where code = 'a'"), "23503");
        client.ok("alter table country add column if not exists id int; update country set id = ascii(code)");
        client.ok("alter table country add primary key (id)");
        eventually(30, "the replica is recreated", has_copy);
    }
}

#[test]
fn global_tables_are_replicated_to_all_replica_sets() {
    let mut tiers = Tiers::sharded(&[]);
    let mut client = tiers.coordinator.connect();
    client.ok("create table country (id int primary key, name text not null unique) distributed globally");
    client.ok("insert into country select i, 'c' || i from generate_series(1, 5) i");
    client.ok(
        "create table city (id int primary key, country int references country on delete cascade) distributed globally",
    );
    client.ok("insert into city select i, 1 + i % 5 from generate_series(1, 10) i");
    let copies = |client: &mut Client, nth: usize, query: &str| {
        (tiers.connect_directly(nth).ok(query).text(), client.ok(query).text())
    };
    let all = "select id, name from country order by id";
    for nth in 0..2 {
        eventually(30, "the table is replicated", || {
            tiers.connect_directly(nth).run("select count(*) from city").0.iter().any(|answer| answer.text() == "10")
        });
    }

    // These rows have more parameters than one message can carry.
    let columns: Vec<String> = (0..200).map(|number| format!("c{number} int")).collect();
    client.ok(&format!("create table wide (id int primary key, {}) distributed globally", columns.join(", ")));
    eventually(30, "the table is replicated", || {
        tiers.connect_directly(1).run("select count(*) from wide").0.iter().any(|answer| answer.text() == "0")
    });
    client.ok("insert into wide (id) select generate_series(1, 500)");

    // Rows change their keys, swap unique values, and reuse the values of deleted rows.
    client.ok("create table coin (id int primary key, code text unique) distributed globally");
    eventually(30, "the table is replicated", || {
        tiers.connect_directly(1).run("select count(*) from coin").0.iter().any(|answer| answer.text() == "0")
    });
    for (change, left) in [
        ("insert into coin values (1, 'a'), (2, 'b'), (3, 'c')", "1,a;2,b;3,c"),
        ("update coin set id = 7 where id = 1", "2,b;3,c;7,a"),
        (
            "begin; update coin set code = null where id = 2; update coin set code = 'b' where id = 3; update coin set code = 'c' where id = 2; commit",
            "2,c;3,b;7,a",
        ),
        ("begin; delete from coin; insert into coin values (8, 'a'), (9, 'b'); commit", "8,a;9,b"),
    ] {
        assert_eq!(client.run(change).1, None, "{change}");
        assert_eq!(copies(&mut client, 1, "select * from coin order by id"), (left.to_owned(), left.to_owned()));
    }
    let all_of_them = ("500".to_owned(), "500".to_owned());
    assert_eq!(copies(&mut client, 1, "select count(*) from wide"), all_of_them);

    // Joins with a global table run on the shards.
    client
        .ok("create table person (id int primary key, country int references country) distributed by (id) in tier hot");
    client.ok("insert into person select i, 1 + i % 5 from generate_series(1, 1000) i");
    let joined = "select name, count(*) from person join country on country.id = country group by name order by name";
    assert_eq!(client.ok(joined).text(), "c1,200;c2,200;c3,200;c4,200;c5,200");
    let put_together =
        "On hot/1, hot/2: partial results merged on the coordinator (replica sets: 2 of 2, buckets: 3000 of 3000)";
    assert!(client.ok(&format!("explain {joined}")).text().starts_with(put_together));
    let one = "select name from person join country on country.id = country where person.id = 7";
    assert!(client.ok(&format!("explain {one}")).text().starts_with("On hot/"));
    assert_eq!(client.ok(one).value(), "c3");
    // If this outer join ran on each shard, countries without people would be duplicated.
    client.ok("insert into country values (6, 'empty')");
    let outer = "select name, count(person.id) from country left join person on country.id = country group by name order by 2, 1 limit 2";
    assert_eq!(client.ok(outer).text(), "empty,0;c1,200");
    assert_eq!(client.ok("select (select count(*) from person)").text(), "1000");
    assert_eq!(
        client.ok("update person set country = 6 from country where country.id = country and name = 'c5'").tag,
        "UPDATE 200"
    );

    // A transaction sees its own changes on every replica set, and all replicas change atomically.
    client.ok("begin; update country set name = 'Chad' where id = 3; savepoint s; delete from country where id = 5");
    assert_eq!(client.ok(one).value(), "Chad");
    client.ok("rollback to s; update country set name = upper(name) where id = 1; commit");
    client.ok("begin; update country set name = 'never'|| id; select count(*) from person join country on country.id = country; rollback");
    for nth in 0..2 {
        let (copy, own) = copies(&mut client, nth, all);
        assert_eq!(copy, own);
        assert_eq!(own, "1,C1;2,c2;3,Chad;4,c4;5,c5;6,empty");
    }
    // A row referenced by a remote table cannot be deleted. Other deletions cascade.
    assert_eq!(client.err("delete from country where id = 2"), "23503");
    assert_eq!(client.err("insert into person values (0, 77)"), "23503");
    client.ok("delete from country where id = 5");
    assert_eq!(copies(&mut client, 1, "select count(*) from city"), ("8".to_owned(), "8".to_owned()));

    // DDL reaches the replicas, and a new replica set receives its own.
    client.ok("alter table country add column size int default 7");
    client.ok("create index on country (size)");
    client.ok("insert into country (id, name) values (8, 'new')");
    drop(client);
    tiers.start_replica_set("hot/3");
    tiers.reconfigure();
    let mut client = tiers.coordinator.connect();
    eventually(30, "the new replica set has a replica", || {
        tiers.connect_directly(2).run("select sum(size) from country").0.iter().any(|answer| answer.text() == "42")
    });
    client.ok("drop table city");
    assert_eq!(tiers.connect_directly(2).err("select from city"), "42P01");
}

/// Transfers between a local and a remote table while either server crashes. `CAIRN_CRASHES` (6) sets the number of
/// crashes.
#[test]
fn distributed_transactions_are_atomic_across_crashes() {
    let mut tiers = Tiers::start(&[]);
    let mut client = tiers.coordinator.connect();
    tables(&mut client);
    client.ok("create table done (id bigint primary key) in tier cold");
    let mut rng = StdRng::seed_from_u64(seed());
    for crash in 0..number("CAIRN_CRASHES", 6) {
        let transfers = Transfers::begin(tiers.coordinator.port(), crash, &mut rng, between_tiers);
        thread::sleep(Duration::from_millis(rng.random_range(200..1_200)));
        let victim = if crash % 2 == 0 { &mut tiers.coordinator } else { &mut tiers.remote[0].instances[0] };
        victim.kill();
        thread::sleep(Duration::from_millis(rng.random_range(0..300)));
        let answered = transfers.end(|| victim.restart().expect("the server restarts"));
        let mut client = tiers.coordinator.connect();
        check(&mut client, BOTH_SIDES, &answered);
        // A participant that was down during a commit learns the outcome.
        eventually(60, "nothing is left undecided", || {
            tiers.connect_directly(0).ok("select count(*) from pg_prepared_xacts").value() == "0"
        });
    }
}

/// Replica sets join and leave during transfers, and any server may crash. `CAIRN_CRASHES` (4) sets the number of
/// crashes.
#[test]
fn rebalancing_survives_crashes() {
    let mut tiers = Tiers::sharded(&[]);
    let mut client = tiers.coordinator.connect();
    client.ok("create table purse (id int primary key, balance int not null) distributed by (id) in tier hot");
    client.ok(&format!(
        "insert into purse select i, case when i <= {ACCOUNTS} then 200 else 0 end \
                        from generate_series(1, 3000) i"
    ));
    client.ok("create table done (id bigint primary key) in tier hot");
    client.ok("create table item (owner text, id int, note text, price numeric generated always as (id * 2) stored, \
               primary key (owner, id)) distributed by (owner) in tier hot");
    client.ok("create index on item (note)");
    client.ok("create table part (owner text, item int, nth int, primary key (owner, item, nth), \
               foreign key (owner, item) references item on delete cascade) distributed by (owner) in tier hot");
    client.ok("insert into item (owner, id, note) select 'o' || o, n, 'n' || n from generate_series(1, 700) o, generate_series(1, 3) n");
    client.ok("insert into part select owner, id, 1 from item");
    let rows = "select count(*), sum(price), count(distinct part.owner) from item join part on part.owner = item.owner and item = id";
    let before = client.ok(rows).text();
    let shares = "select string_agg(cluster || ' ' || buckets, ', ' order by cluster) from cairn_share \
                  where buckets = buckets_wanted group by tablename order by tablename";

    tiers.start_replica_set("hot/3");
    tiers.reconfigure();
    let mut rng = StdRng::seed_from_u64(seed());
    for crash in 0..number("CAIRN_CRASHES", 4) {
        let transfers = Transfers::begin(tiers.coordinator.port(), crash, &mut rng, |rng| {
            [(); 2].map(|()| ("purse", rng.random_range(1..=3_000)))
        });
        thread::sleep(Duration::from_millis(rng.random_range(100..900)));
        let victim = match rng.random_range(0..4) {
            3 => &mut tiers.coordinator,
            remote => &mut tiers.remote[remote].instances[0],
        };
        victim.kill();
        let answered = transfers.end(|| victim.restart().expect("the server restarts"));
        check(&mut tiers.coordinator.connect(), "select sum(balance) from purse", &answered);
    }
    let mut client = tiers.coordinator.connect();
    let third = "hot/1 1000, hot/2 1000, hot/3 1000";
    eventually(60, "rebalancing has finished", || client.ok(shares).text() == [third; 3].join(";"));
    assert_eq!(client.ok(rows).text(), before);
    assert!(number_of(&mut tiers.connect_directly(2), "select count(*) from item") > 500);
    assert_eq!(client.err("insert into part values ('o1', 77, 1)"), "23503");
    assert_eq!(client.ok("delete from item where owner = 'o7' returning price").text(), "2;4;6");
    assert_eq!(client.ok("select count(*) from part where owner = 'o7'").value(), "0");
    // A new table is colocated with the existing ones.
    client.ok("create table note (owner text primary key) distributed by (owner) in tier hot");
    assert_eq!(client.ok(shares).text(), [third; 4].join(";"));

    // A replica set is drained without losing rows.
    tiers.coordinator.set_parameter("cluster.weights", "hot/1=0");
    tiers.reconfigure();
    let mut client = tiers.coordinator.connect();
    eventually(60, "the first has nothing left", || {
        client.ok("select count(*) from cairn_table where 'hot/1' = any(clusters)").value() == "0"
    });
    assert_eq!(client.ok("select sum(balance) from purse").value(), (ACCOUNTS * 200).to_string());
    for table in ["purse", "done", "item"] {
        let is_gone = format!("select to_regclass('{table}') is null");
        eventually(30, "it has dropped its tables", || tiers.connect_directly(0).ok(&is_gone).value() == "t");
    }
    // The coordinator needs the replica set until its own record of the last move is durable.
    client.ok("create table later ()");
    tiers.known.remove(0);
    tiers.reconfigure();
    assert_eq!(tiers.coordinator.connect().ok("select count(*) from part").value(), "2097");
}

fn number_of(client: &mut Client, query: &str) -> u32 {
    client.ok(query).value().parse().expect("a number")
}

const BOTH_SIDES: &str = "select (select sum(balance) from here) + (select sum(balance) from there)";

/// Chooses one local and one remote row.
fn between_tiers(rng: &mut StdRng) -> [(&'static str, u32); 2] {
    let (from, to) = if rng.random() { ("here", "there") } else { ("there", "here") };
    [from, to].map(|table| (table, rng.random_range(1..=ACCOUNTS)))
}

/// Clients that run transfers until they are stopped.
struct Transfers {
    stop: Arc<AtomicBool>,
    workers: Vec<thread::JoinHandle<Vec<u64>>>,
}

impl Transfers {
    /// Starts the clients. `choose` returns two rows, each as a table name and an id.
    fn begin(
        primary: u16,
        round: u64,
        rng: &mut StdRng,
        choose: impl Fn(&mut StdRng) -> [(&'static str, u32); 2] + Copy + Send + 'static,
    ) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let worker = |worker: u64| {
            let (stop, mut rng) = (stop.clone(), StdRng::seed_from_u64(rng.random()));
            thread::spawn(move || {
                let mut answered = Vec::new();
                let mut next = (round * 4 + worker) * 100_000;
                while !stop.load(Ordering::Relaxed) {
                    if let Ok(mut client) = Client::connect(primary) {
                        while !stop.load(Ordering::Relaxed) {
                            next += 1;
                            match transfer(&mut client, choose(&mut rng), worker + 1, next) {
                                Some(true) => answered.push(next),
                                Some(false) => {}
                                None => break,
                            }
                            thread::sleep(Duration::from_millis(5));
                        }
                    }
                    thread::sleep(Duration::from_millis(20));
                }
                answered
            })
        };
        Self { workers: (0..4).map(worker).collect(), stop }
    }

    /// Stops the clients, runs `meanwhile`, and returns the numbers of the acknowledged transfers.
    fn end(self, meanwhile: impl FnOnce()) -> Vec<u64> {
        self.stop.store(true, Ordering::Relaxed);
        meanwhile();
        self.workers.into_iter().flat_map(|worker| worker.join().expect("a worker")).collect()
    }
}

/// Runs one transfer and records its number. Returns whether it committed, or `None` if the outcome is unknown or the
/// connection was lost.
fn transfer(client: &mut Client, rows: [(&str, u32); 2], amount: u64, number: u64) -> Option<bool> {
    let [(from, id), (to, other)] = rows;
    let moved = client.query(&format!(
        "begin; update {from} set balance = balance - {amount} where id = {id}; \
         update {to} set balance = balance + {amount} where id = {other}; insert into done values ({number}); commit"
    ));
    match moved {
        Ok(_) => Some(true),
        Err(failure) if failure.code == "lost" || failure.code == "57P01" || failure.code == "40003" => None,
        Err(_) => client.query("rollback").ok().map(|_| false),
    }
}

/// Asserts that the total is unchanged and that every acknowledged transfer is present.
fn check(client: &mut Client, sum: &str, answered: &[u64]) {
    assert_eq!(answer(client, sum), (ACCOUNTS * 200).to_string());
    let numbers: Vec<String> = answered.iter().map(u64::to_string).collect();
    let known = format!("select count(*) from done where id = any('{{{}}}')", numbers.join(","));
    assert_eq!(answer(client, &known), answered.len().to_string(), "an acknowledged transfer is lost");
}

/// Retries a query until all replica sets have a leader again, and returns its value.
fn answer(client: &mut Client, query: &str) -> String {
    let mut found = String::new();
    eventually(60, "all replica sets respond", || match client.query(query) {
        Ok(answer) => {
            found = answer.value().to_owned();
            true
        }
        Err(failure) => {
            assert!(["08000", "40001"].contains(&failure.code.as_str()), "{query}: {}", failure.code);
            false
        }
    });
    found
}
