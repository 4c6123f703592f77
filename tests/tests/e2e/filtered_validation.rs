//! A serializable scan conflicts only with writes to the rows that pass its filter. Replay is off, because it would
//! resolve the other conflicts too.

use cairn_tests::{Client, ENGINES, Server};

const COLUMNS: &str = "(id int primary key, grp int, flag int, val int, note text)";

/// Rows 1 and 2 pass [`QUERY`]. Rows 3 and 4 have only its group, and row 5 has only its flag.
const RESET: &str = "delete from item;
    insert into item values (1, 1, 1, 10), (2, 1, 1, 20), (3, 1, 0, 30), (4, 1, 0, 40), (5, 2, 1, 50), (6, 2, 0, 60)";

const QUERY: &str = "select id, val from item where grp = 1 and flag = 1";

const REJECTED_INSERT: &str = "insert into item values (7, 1, 0, 70)";

const HARMLESS: [&str; 8] = [
    REJECTED_INSERT,
    "insert into item values (7, 2, 1, 70), (8, null, null, null)",
    "delete from item where id in (3, 5)",
    "update item set val = 0 where id in (3, 5)",
    "update item set note = 'unread'",
    "update item set grp = 1 where id = 6",
    "update item set grp = 2, flag = 1 where id = 4; update item set flag = 0 where id = 4",
    "insert into item values (7, 1, 1, 70); delete from item where id = 7",
];

const HARMFUL: [&str; 8] = [
    "insert into item values (7, 1, 1, 70)",
    "delete from item where id = 2",
    "update item set flag = 1 where id = 3",
    "update item set flag = 0 where id = 2",
    "update item set val = 0 where id = 2",
    "update item set grp = 1 where id = 5",
    "update item set grp = 2 where id = 1",
    "insert into item values (7, 1, 0, 70); update item set flag = 1 where id = 7",
];

struct Fixture {
    server: Server,
    client: Client,
    other: Client,
}

impl Fixture {
    fn start(parameters: &[&str]) -> Self {
        let server = Server::start(parameters);
        let (mut client, mut other) = (server.connect(), server.connect());
        for session in [&mut client, &mut other] {
            session.ok("set cairn.replay_transactions = off; set synchronous_commit = off");
        }
        other.ok(
            "create table log (n int); create table hot (id int primary key, n int); insert into hot values (1, 0)",
        );
        Self { server, client, other }
    }

    fn with_item(ddl: &str) -> Self {
        let mut it = Self::start(&[]);
        it.other.ok(&format!("create table item {COLUMNS}; {ddl}"));
        it
    }

    /// Returns the SQLSTATE of a commit after `read`, during which another session has run `write`.
    #[track_caller]
    fn race(&mut self, read: &str, write: &str) -> String {
        self.other.ok(RESET);
        self.client.ok("begin");
        self.client.ok(read);
        self.other.ok(write);
        self.commit()
    }

    #[track_caller]
    fn commit(&mut self) -> String {
        self.client.ok("insert into log values (1)");
        self.client.ask("commit");
        self.client.outcome()
    }

    /// Makes the client's snapshot advance, by a write to a row that is newer.
    #[track_caller]
    fn extend_snapshot(&mut self) {
        self.other.ok("update hot set n = n + 1 where id = 1");
        self.client.ok("update hot set n = n + 1 where id = 1");
    }

    /// Checks all writes against a query that is equivalent to [`QUERY`], and whose plan contains `node`.
    #[track_caller]
    fn check_scan(&mut self, query: &str, node: &str) {
        self.other.ok(RESET);
        let plan = self.client.ok(&format!("explain {query}")).text();
        assert!(plan.contains(node), "{query}: {plan}");
        for (writes, outcome) in [(HARMLESS, "ok"), (HARMFUL, "40001")] {
            for write in writes {
                self.other.ok(RESET);
                self.client.ok("begin");
                self.client.ok(query);
                write.split("; ").for_each(|text| drop(self.other.ok(text)));
                assert_eq!(self.commit(), outcome, "{write}, beside {plan}");
            }
        }
        self.client.ok("set cairn.validate_filters = off");
        assert_eq!(self.race(query, REJECTED_INSERT), "40001", "{plan}");
        self.client.ok("reset cairn.validate_filters");
    }
}

#[test]
fn table_and_index_scans_conflict_only_with_passing_rows() {
    let mut it = Fixture::start(&[]);
    let either = "select id, val from item where (grp = 1 or val = -1) and flag = 1";
    let optional = "select id, val from item where (current_setting('app.group', true) = '' or grp = 1) and flag = 1";
    for engine in ENGINES {
        for (indexes, query, node) in [
            (&[][..], QUERY, "Seq Scan"),
            (&[], "select id, val from item where grp = 1 and flag = 1 and id > 0 order by id desc", "Backward"),
            (&[], "select id, val from item where grp = 1 and flag = 1 for share", "LockRows"),
            (&[], optional, "Scan"),
            (&["index on item (grp)"], QUERY, "Index Scan"),
            (&["unique index on item (grp, id)"], QUERY, "Index Scan"),
            (&["index on item (grp) include (flag, val)"], QUERY, "Index Only Scan"),
            (&["index on item (grp)", "index on item (val)"], either, "Index Union Scan"),
        ] {
            it.other.ok(&format!("create table item {COLUMNS} using {engine}"));
            indexes.iter().for_each(|index| drop(it.other.ok(&format!("create {index}"))));
            if node == "LockRows" {
                // The other writes would wait for the locks.
                assert_eq!(it.race(query, REJECTED_INSERT), "ok");
                assert_eq!(it.race(query, HARMFUL[0]), "40001");
            } else {
                it.check_scan(query, node);
            }
            it.other.ok("drop table item");
        }
    }
}

#[test]
fn scans_of_partitions_conflict_only_with_passing_rows() {
    let mut it = Fixture::start(&[]);
    for engine in ENGINES {
        it.other.ok(&format!(
            "create table item {COLUMNS} partition by list (id);
             create table odd partition of item for values in (1, 3, 5) using {engine};
             create table rest (note text, val int, flag int, grp int, id int primary key) using {engine};
             alter table item attach partition rest default"
        ));
        for executor in ["short", "analytics"] {
            it.client.ok(&format!("set cairn.executor = {executor}"));
            it.check_scan(QUERY, if executor == "short" { "Append" } else { executor });
            it.other.ok("create index by_group on item (grp)");
            it.check_scan(QUERY, if executor == "short" { "Append" } else { executor });
            it.other.ok("drop index by_group");
        }
        it.other.ok("drop table item");
    }
}

#[test]
fn analytical_scans_conflict_only_with_passing_rows() {
    let mut it = Fixture::start(&[]);
    it.client.ok("set cairn.executor = analytics");
    for engine in ENGINES {
        it.other.ok(&format!("create table item {COLUMNS} using {engine}"));
        it.check_scan(QUERY, "Seq Scan");
        it.other.ok("create index on item (grp)");
        it.check_scan(QUERY, "Index Scan");
        it.other.ok("drop table item");
    }
}

#[test]
fn a_scan_of_the_column_cache_conflicts_only_with_passing_rows() {
    let mut it = Fixture::with_item("insert into item select g, 3, g % 2, g from generate_series(1, 20000) g");
    it.client.ok("set cairn.executor = analytics");
    // The first rounds read the rows and fill the cache.
    for id in 1..=5 {
        for (group, outcome) in [(2, "ok"), (1, "40001")] {
            it.client.ok(&format!("begin; {QUERY}"));
            it.other.ok(&format!("update item set grp = {group}, flag = 1 where id = {id}"));
            assert_eq!(it.commit(), outcome, "row {id}");
        }
    }
}

#[test]
fn scans_on_shards_conflict_only_with_passing_rows() {
    let mut it = Fixture::start(&["instance.cores=2", "instance.shard_per_core=on"]);
    for engine in ENGINES {
        it.other.ok(&format!("create table item {COLUMNS} using {engine} distributed by (id) in tier cores"));
        it.check_scan(QUERY, "");
        it.other.ok("create index on item (grp)");
        it.check_scan(QUERY, "");
        it.other.ok("drop table item");
    }
    // A shard does not know which of its conditions belong to a policy.
    it.other.ok(&format!("create table item {COLUMNS} distributed by (id) in tier cores; {GRANTS}"));
    it.other.ok(
        "alter table item enable row level security; create policy own on item using (grp in (select id from hot))",
    );
    it.client.ok("set role reader; set cairn_coordinator.validate_filters = on");
    assert_eq!(hidden_row_outcomes(&mut it, "select id from item where val = 70"), ["40001", "40001"]);
}

#[test]
fn writers_of_different_children_both_commit() {
    for text in ["select * from text_of where parent = $", "delete from text_of where parent = $"] {
        let mut it = Fixture::start(&[]);
        it.other.ok("create table text_of (id serial primary key, locale text default 'en', parent int, unique (locale, parent))");
        for step in ["begin", "insert into text_of (parent) values ($)", text, "commit"] {
            it.client.ok(&step.replace('$', "1"));
            it.other.ok(&step.replace('$', "2"));
        }
    }
}

#[test]
fn a_filter_keeps_the_values_of_its_scan() {
    let mut it = Fixture::with_item("");
    let insert = |val: i32| format!("insert into item values (7, 1, 0, {val}, '2020-01-01 23:00+00')");
    for read in [
        // Both statements share a plan.
        "select id from item where val = 70; select id from item where val = 72",
        "select (select count(*) from item where val between g and g) from generate_series(68, 72, 2) g",
        "set local app.val = 70; select id from item where val = current_setting('app.val')::int; set local app.val = 71",
        "set local timezone = 'UTC'; select id from item where note::timestamptz::date + val = '2020-03-11';
         set local timezone = 'Asia/Tokyo'",
        "select id from item where now() + val * interval '1 day' = now() + interval '70 days'",
        "select id from item where val = any ('{70, 72}'::int[])",
        "select id from item where val::text like '%70'",
    ] {
        assert_eq!([70, 71].map(|val| it.race(read, &insert(val))), ["40001", "ok"], "{read}");
    }
    // The filter of the later rows differs from that of the first.
    let changing = "set local app.val = 10;
        select set_config('app.val', '70', true) from item where val = current_setting('app.val')::int";
    assert_eq!([70, 71].map(|val| it.race(changing, &insert(val))), ["40001", "ok"]);
    let cursor =
        "set local app.val = 10; declare c cursor for select id from item where val = current_setting('app.val')::int;
        fetch c; set local app.val = 70; fetch c; close c";
    assert_eq!(it.race(cursor, &insert(70)), "40001");
}

#[test]
fn a_row_that_a_statement_could_notice_is_not_excused() {
    let mut it = Fixture::with_item("create sequence calls");
    for read in [
        "select id from item where nextval('calls') > 0 and flag + 0 + 0 + 0 = nextval('calls')",
        "select id from item where repeat(note, val) = 'x' and flag + 0 + 0 + 0 = 1",
        "select * from (select * from item order by id desc limit 1) last where flag = 1",
        "select * from (select flag, count(*) over () from item) counted where flag = 1",
        "select hot.id from hot left join item on val = 69 + hot.id where flag is distinct from 0",
    ] {
        assert_eq!(it.race(read, REJECTED_INSERT), "40001", "{read}");
    }
}

#[test]
fn an_error_in_a_filter_is_a_conflict_and_is_not_shown() {
    let mut it = Fixture::with_item("");
    for executor in ["short", "analytics"] {
        it.other.ok(RESET);
        it.client.ok(&format!("set cairn.executor = {executor}"));
        it.client.ok("begin; select id from item where note::int = 1; insert into log values (1)");
        it.other.ok("insert into item values (7, 1, 1, 70, 'secret')");
        let failure = it.client.query("commit").expect_err("the query would fail now");
        assert!(failure.code == "40001" && !format!("{failure:?}").contains("secret"), "{failure:?}");
        assert_eq!(it.race("select id from item where 100 / val = 3", "insert into item values (7, 1, 1, 0)"), "40001");
    }
    // The client has seen an error that the deleted row caused.
    it.other.ok(&format!("{RESET}; insert into item values (7, 1, 0, 0)"));
    it.client.ok("reset cairn.executor; begin; savepoint s");
    assert_eq!(it.client.err("select id from item where 100 / val = 3 and flag + 0 + 0 + 0 = 1"), "22012");
    it.client.ok("rollback to s");
    it.other.ok("delete from item where id = 7");
    assert_eq!(it.commit(), "40001");
}

const GRANTS: &str = "create role reader; grant all on item, log, hot to reader";

/// Returns the outcomes beside the insertion of a row of group 2 whose `val` is 70, and of one whose `val` is not.
fn hidden_row_outcomes(it: &mut Fixture, read: &str) -> [String; 2] {
    [70, 71].map(|val| it.race(read, &format!("insert into item values (7, 2, 1, {val}, repeat('x', 100000))")))
}

#[test]
fn a_conflict_reveals_nothing_about_a_hidden_row() {
    let mut it = Fixture::with_item(&format!("{GRANTS}; alter table item enable row level security"));
    it.client.ok("set role reader; set app.tenant = 1");
    let reads = |table: &str| {
        let conditions = ["val = 70", "val = 70 and note = 'x'", "100 / (val - 70) = 0", "val = 70 and md5(note) = ''"];
        let forms = ["select id from $ where", "update $ set flag = 2 where", "select 1 from hot, $ where"];
        Vec::from_iter(
            forms.iter().flat_map(|form| conditions.map(|own| format!("{} {own}", form.replace('$', table)))),
        )
    };
    let check = |it: &mut Fixture, table: &str, what: &str| {
        for executor in ["auto", "analytics"] {
            it.client.ok(&format!("set cairn.executor = {executor}"));
            for read in reads(table) {
                let [matching, other] = hidden_row_outcomes(it, &read);
                assert_eq!(matching, other, "{read}, under {what} in {executor}");
            }
        }
        it.client.ok("reset cairn.executor");
    };
    let simple = "grp = current_setting('app.tenant')::int";
    for policy in ["grp in (select id from hot)", "grp = 1 + 0 * random()", "md5(grp::text) = md5('1')", simple] {
        it.other.ok(&format!("drop policy if exists own on item; create policy own on item using ({policy})"));
        check(&mut it, "item", policy);
    }
    // A filter that has the whole policy rejects every hidden row.
    assert_eq!(hidden_row_outcomes(&mut it, "select id from item where val = 70"), ["ok", "ok"]);
    assert_eq!(it.race("select id from item where val = 70", REJECTED_INSERT), "40001");

    it.other.ok("alter table item disable row level security;
        create view inner_view as select * from item;
        create view barrier with (security_barrier) as select * from inner_view where grp in (select id from hot);
        grant all on barrier to reader");
    check(&mut it, "barrier", "a security barrier");
}

#[test]
fn the_row_of_an_excused_entry_stays_in_the_read_set() {
    let mut it = Fixture::with_item("create index on item (grp)");
    for (executor, restarts) in [("short", false), ("short", true), ("analytics", false)] {
        for (column, outcome) in [("val", "ok"), ("flag", "40001")] {
            it.other.ok(RESET);
            it.client
                .ok(&format!("begin; set local cairn.executor = {executor}; {QUERY}; set local cairn.executor = auto"));
            it.other.ok(REJECTED_INSERT);
            it.extend_snapshot();
            if restarts {
                it.other.ok("insert into hot values (2, 0)");
                it.other.ok("update hot set n = 5 where id = 2; update item set val = 61 where id = 6");
                // It has read the old row when it finds the new one.
                it.client.ok("update item set note = 'x' where grp = 2 and val >= 60");
                it.other.ok("delete from hot where id = 2");
            }
            it.other.ok(&format!("update item set {column} = 1 where id = 7"));
            assert_eq!(it.commit(), outcome, "{column} in {executor}");
        }
    }
}

#[test]
fn a_prepared_transaction_protects_the_row_of_an_excused_entry() {
    let mut it = Fixture::with_item("create index on item (grp)");
    it.other.ok(RESET);
    it.client.ok(&format!("begin; {QUERY}; insert into log values (1)"));
    it.other.ok(REJECTED_INSERT);
    it.client.ok("prepare transaction 'reader'");
    it.other.ok("set lock_timeout = '20ms'");
    assert_eq!(it.other.err("update item set flag = 1 where id = 7"), "55P03");
    it.client.ok("commit prepared 'reader'");
    it.other.ok("update item set flag = 1 where id = 7");
}

#[test]
fn a_scan_reads_its_entries_again_after_its_snapshot_has_advanced() {
    let mut it = Fixture::with_item("create index on item (grp)");
    for write in ["delete from item where id = 3", "update item set grp = 2, flag = 1 where id = 3"] {
        it.other.ok(RESET);
        it.client.ok("begin; select from log");
        // The lock on row 1 advances the snapshot, after the scan has read the entry of row 3.
        it.other.ok(&format!("update item set note = 'newer' where id = 1; {write}"));
        let changed = it.client.ok("update item set val = 0 where grp = 1 and flag + 0 = 1 returning id").text();
        assert_eq!((&*changed, &*it.commit()), ("1;2", "ok"), "{write}");
    }
}

#[test]
fn many_rows_and_rows_on_disk_are_compared_in_slices() {
    let mut it = Fixture::start(&["instance.vinyl.cache=1M", "instance.vinyl.write_buffer=1M"]);
    for (engine, index) in [("memtx", ""), ("vinyl", ""), ("vinyl", "create index on item (grp)")] {
        it.other.ok(&format!("create table item {COLUMNS} using {engine}; {index}"));
        let fill = "insert into item select g, 1, 0, g, repeat(md5(g::text), 20) from generate_series(10, 6000) g";
        let writes = [fill, "update item set val = val + 1, note = note || 'x'"];
        for (last, end, outcome) in [(0, "commit", "ok"), (1, "commit", "40001"), (0, "prepare transaction 'p'", "ok")]
        {
            it.other.ok("delete from item");
            it.client.ok(&format!("begin; {QUERY}; insert into log values (1)"));
            writes.iter().for_each(|write| drop(it.other.ok(write)));
            it.other.ok(&format!("update item set flag = {last} where id = 6000"));
            it.client.ask(end);
            assert_eq!(it.client.outcome(), outcome, "{end} in {engine} {index}");
        }
        it.other.ok("commit prepared 'p'");
        it.other.ok("drop table item");
    }
}

#[test]
fn filters_stay_within_a_memory_quota() {
    let mut it = Fixture::with_item(&format!(
        "{GRANTS}; alter role reader login; alter role reader set cairn.role_memory_limit = '16MB'"
    ));
    it.other.ok(RESET);
    let mut reader = Client::connect_as(it.server.port(), "reader", "postgres").expect("connected");
    reader.ok("set cairn.executor = short; set cairn.replay_transactions = off; begin");
    // Each of the scans has an operand of its own, and all of them together exceed the quota.
    let scans =
        "select sum((select count(*) from item where note > repeat('x', 50000) || g)) from generate_series(1, 2000) g";
    assert_eq!(reader.ok(scans).value(), "0");
    it.other.ok("insert into item values (7, 1, 1, 70, 'y')");
    reader.ok("insert into log values (1)");
    assert_eq!(reader.err("commit"), "40001");
}
