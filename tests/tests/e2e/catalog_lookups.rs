//! Catalog queries run on the short executor. Its lookups and cached rows are compared with the rows of the analytics
//! executor, which generates each relation as a whole.

use cairn_tests::{Client, Server, eventually};

const SCHEMA: &str = "create schema other; create type mood as enum ('sad', 'ok'); create type pair as (a int, b text);
    create domain small as int check (value < 9);
    create table item (id int generated always as identity primary key, name text unique default 'x', n small check (n > 0));
    create table other.item (id serial primary key, item int references item) using vinyl;
    create table other.pair (a int) partition by range (a); create table part partition of other.pair default;
    create view seen as select id from item; comment on table item is 'items'; comment on column item.name is 'its name';
    create trigger same before update on item for each row execute function suppress_redundant_updates_trigger()";

/// Objects that depend on relations in every way that pg_depend records.
const DEPENDENTS: &str = "create extension pg_trgm; create sequence counter; create role reader;
    create table tree (id int primary key) partition by hash (id);
    create table branch partition of tree for values with (modulus 1, remainder 0) partition by range (id);
    create table leaf partition of branch default; create table base (a int); create table heir () inherits (base);
    create table other.link (id int default nextval('counter') references tree, tags text[],
        kind regclass check (kind <> 'base'::regclass), name text references item (name));
    create index on other.link using gin (name gin_trgm_ops); create statistics on id, name from other.link;
    create materialized view kept as select a, 'counter'::regclass from base; create domain ranked as mood default 'ok';
    create policy own on other.link using (id in (select a from base));
    create function size() returns bigint return (select count(id) from item); comment on function size is 'counts';
    create operator === (leftarg = int, rightarg = int, function = int4eq); alter table base add check (a === 1);
    grant select (name) on item to reader; alter table base owner to reader";

const BY_OID: &str = "pg_class.oid pg_attrdef.adrelid pg_attribute.attrelid pg_collation.oid pg_constraint.conrelid \
    pg_description.objoid pg_index.indexrelid pg_index.indrelid pg_inherits.inhrelid pg_partitioned_table.partrelid \
    pg_sequence.seqrelid pg_trigger.tgrelid pg_namespace.oid pg_type.oid pg_enum.enumtypid pg_proc.oid \
    pg_rewrite.ev_class pg_depend.objid pg_depend.refobjid";

const BY_NAME: &str = "pg_class.relname pg_tables.tablename pg_indexes.tablename pg_views.viewname pg_type.typname \
    pg_proc.proname pg_namespace.nspname information_schema.tables.table_name information_schema.columns.table_name \
    information_schema.views.table_name information_schema.table_constraints.table_name \
    information_schema.key_column_usage.table_name";

fn is_looked_up(client: &mut Client, query: &str) -> bool {
    let plan = client.ok(&format!("explain {query}")).text();
    plan.contains("Catalog Scan") && !plan.contains("analytics")
}

type Rows = Vec<Vec<Option<String>>>;

fn sorted_rows(client: &mut Client, executor: &str, query: &str) -> Rows {
    let mut rows = client.ok(&format!("set cairn.executor = {executor}; {query}")).rows;
    rows.sort();
    rows
}

/// Returns the columns of a relation that the short executor can read.
fn columns_of(client: &mut Client, relation: &str) -> String {
    let names = client.ok(&format!(
        "select string_agg(quote_ident(attname), ', ' order by attnum) from pg_attribute \
         where attrelid = '{relation}'::regclass and attnum > 0 and attname not in ('reltuples', 'last_value')"
    ));
    names.value().to_owned()
}

fn start_with_objects() -> (Server, Client) {
    let server = Server::start(&["instance.memory=true"]);
    let mut client = server.connect();
    client.ok(SCHEMA);
    client.ok(DEPENDENTS);
    (server, client)
}

#[test]
fn every_key_finds_the_rows_of_a_scan() {
    let (_server, mut client) = start_with_objects();
    let oids = "select oid from (select oid from pg_class union select oid from pg_type union select oid from pg_proc \
        where proname = 'size' union select oid from pg_namespace union select oid from pg_constraint) o where oid >= 16384";
    let oids = client.ok(oids).text() + ";0;11;23;65;950;1007;1259";
    let names = "item;_item;item_pkey;pair;seen;mood;_small;other;int4;_int4;pg_am;size;max;int4in;missing";
    for (keys, values) in [(BY_OID, oids.as_str()), (BY_NAME, names), ("pg_type.typtype", "b;c;d;e;m;p;r")] {
        for (relation, key) in keys.split(' ').map(|key| key.rsplit_once('.').expect("a column")) {
            let scan = format!("select {key}, {} from {relation}", columns_of(&mut client, relation));
            let all = sorted_rows(&mut client, "analytics", &scan);
            let with_keys = |values: &[&str]| -> Rows {
                all.iter().filter(|row| values.contains(&row[0].as_deref().expect("a key"))).cloned().collect()
            };
            // A new catalog version has no cached rows, so each of these lookups generates its own.
            for value in values.split(';') {
                let lookup = format!("comment on schema other is null; {scan} where {key} = '{value}'");
                assert_eq!(sorted_rows(&mut client, "auto", &lookup), with_keys(&[value]), "{lookup}");
            }
            client.ok(&scan);
            let lookup = format!("{scan} where {key} = any ('{{{0},NULL,{0}}}')", values.replace(';', ","));
            let expected = with_keys(&Vec::from_iter(values.split(';')));
            assert!(is_looked_up(&mut client, &lookup) && !expected.is_empty(), "{lookup}");
            assert_eq!(sorted_rows(&mut client, "auto", &lookup), expected, "{lookup}");
        }
    }
}

#[test]
fn cached_relations_have_the_rows_that_each_session_generates() {
    let (_server, mut client) = start_with_objects();
    let relations = client.ok("select oid::regclass from pg_class where relkind in ('r', 'v') and oid < 16384").text();
    let mut scans: Vec<String> =
        relations.split(';').map(|own| format!("select {} from {own}", columns_of(&mut client, own))).collect();
    scans.retain(|scan| client.ok(&format!("explain {scan}")).text().starts_with("Catalog Scan"));
    assert!(scans.len() > 100, "{}", scans.len());
    let changes = [
        "reset role",
        "set search_path = other",
        "set application_name = pg_dump",
        "alter role reader rename to renamed",
        "set role renamed",
    ];
    for change in changes {
        client.ok(change);
        scans.retain(|scan| {
            if client.query(&format!("{scan} limit 0")).is_err() {
                return false;
            }
            let expected = sorted_rows(&mut client, "analytics", scan);
            assert!(sorted_rows(&mut client, "stepwise", scan) == expected, "{change}: {scan}");
            // The long lists of built-in objects are compared only once.
            expected.len() < 1000
        });
    }
}

#[test]
fn any_column_finds_the_rows_of_a_scan() {
    let (_server, mut client) = start_with_objects();
    for (relation, condition) in [
        ("pg_type", "typtype = 'd'"),
        ("pg_type", "typtype in ('d', 'e', 'd') and typnamespace = 2200 and not typnotnull"),
        ("pg_type", "typinput = 'array_in'::regproc and typbyval = false and typlen = -1::bigint"),
        ("pg_type", "typname = any (array['mood', null, 'int4']::varchar[])"),
        ("pg_attribute", "attnum = 2 and attrelid in (select oid from pg_class where relkind = 'v')"),
        ("pg_attribute", "attrelid = 'item'::regclass and attnum = any ('{1,3,70000}'::int[])"),
        ("pg_depend", "classid = 'pg_class'::regclass and deptype = 'a'"),
        ("information_schema.columns", "table_schema = 'other' and data_type = 'integer'"),
    ] {
        let query = format!("select * from {relation} where {condition}");
        let expected = sorted_rows(&mut client, "analytics", &query);
        assert_eq!(sorted_rows(&mut client, "auto", &query), expected, "{query}");
        let plan = client.ok(&format!("explain analyze {query}")).text();
        assert!(!expected.is_empty() && plan.contains("Index Cond") && plan.contains("Executor: short"), "{plan}");
    }
    assert_eq!(client.ok("select count(*) from information_schema.columns where domain_name = null").value(), "0");
}

#[test]
fn a_long_list_of_oids_stays_on_the_short_executor() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create table item (a int, b int)");
    let oids = client.ok("select string_agg(i::text, ',') from generate_series(16384, 28384) i").value().to_owned();
    for array in [format!("'{{{oids}}}'::oid[]"), format!("string_to_array((select '{oids}'), ',')::oid[]")] {
        let query = format!("select count(*) from unnest({array}) o join pg_attribute on attrelid = o and attnum > 0");
        assert_eq!(client.ok(&query).value(), "2");
        assert!(client.ok(&format!("explain analyze {query}")).text().contains("Executor: short"), "{array:.30}");
    }
}

#[test]
fn row_counts_are_not_cached() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create table item (id int)");
    for (rows, condition) in [("1", "relname = 'item'"), ("2", "oid >= 16384"), ("3", "oid >= 16384")] {
        let query = format!("select reltuples from pg_class where {condition}");
        client.ok("insert into item values (1)");
        eventually(5, "the row count", || client.ok(&query).value() == rows);
        assert!(is_looked_up(&mut client, &query), "{query}");
    }
}

#[test]
fn cached_rows_show_no_other_sessions_objects() {
    let server = Server::start(&[]);
    let (mut first, mut second) = (server.connect(), server.connect());
    let tables = "select relname from pg_class where relkind = 'r' and oid >= 16384 order by 1";
    let mut step = |statement: &str, own: &str, other: &str| {
        first.ok(statement);
        assert_eq!([&mut first, &mut second].map(|client| client.ok(tables).text()), [own, other], "{statement}");
    };
    step("create table a ()", "a", "a");
    step("begin; create table b (); savepoint s", "a;b", "a");
    step("drop table a", "b", "a");
    step("rollback to s; create temporary table c ()", "a;b;c", "a");
    step("commit", "a;b;c", "a;b");
    step("begin; alter table b rename to d", "a;c;d", "a;b");
    step("rollback", "a;b;c", "a;b");
    step("discard temp", "a;b", "a;b");
}

#[test]
fn a_join_from_a_name_reads_only_the_rows_of_its_table() {
    let server = Server::start(&["instance.memory=true"]);
    let mut client = server.connect();
    for number in 0..50 {
        client.ok(&format!("create table t{number} (id serial primary key, parent int unique)"));
    }
    let query = "select a.attname from pg_class s join pg_depend d on d.objid = s.oid \
        join pg_attribute a on (a.attrelid, a.attnum) = (d.refobjid, d.refobjsubid) \
        join pg_class t on t.oid = d.refobjid where t.relname = 't7' and s.relkind = 'S'";
    assert_eq!(client.ok(query).value(), "id");
    let plan = client.ok(&format!("explain analyze {query}")).text();
    assert_eq!((plan.matches("Catalog Scan").count(), plan.matches("Index Cond").count()), (4, 4), "{plan}");
    let loops = plan.split("loops=").skip(1).map(|rest| rest[..rest.find(')').expect("an end")].parse::<u32>());
    assert!(loops.map(|loops| loops.expect("a count")).all(|loops| loops < 10), "{plan}");
}

#[test]
fn joins_follow_keys_and_respect_privileges() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok(SCHEMA);
    let columns = "select string_agg(concat_ws(':', attname, typname, pg_get_expr(adbin, adrelid)), ' ' order by attnum) \
        from pg_type t join pg_attribute a on t.oid = atttypid join pg_class c on c.oid = attrelid \
        join pg_namespace n on n.oid = relnamespace left join pg_attrdef on adrelid = attrelid and adnum = attnum \
        where relname = 'item' and nspname = 'public' and attnum > 0";
    assert!(is_looked_up(&mut client, columns));
    assert_eq!(client.ok(columns).value(), "id:int4 name:text:'x'::text n:small");
    assert!(is_looked_up(&mut client, "select attname from pg_attribute where attrelid = 'item'::text::regclass"));
    // One table is in vinyl, and counting its rows may read from disk.
    assert!(!is_looked_up(&mut client, "select reltuples from pg_class"));
    client.ok("create role reader; grant select (name) on item to reader; set role reader");
    let visible = "select column_name from information_schema.columns where table_name = 'item'";
    assert!(is_looked_up(&mut client, visible));
    assert_eq!(client.ok(visible).text(), "name");
}

#[test]
fn a_query_does_not_see_later_ddl() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create table a (x int); create table b (y int);
        create function widen() returns int language plpgsql as 'begin alter table b add if not exists z int; return 1; end'");
    let columns = "from information_schema.columns where table_name in ('a', 'b')";
    client.ok(&format!("begin; declare c cursor for select upper(column_name) {columns}"));
    assert_eq!(client.ok(&format!("select widen() {columns}")).rows.len(), 2);
    assert_eq!(client.ok("fetch all c").rows.len(), 2);
    assert_eq!(client.ok(&format!("select column_name {columns}")).rows.len(), 3);
}

#[test]
fn relfilenode_survives_a_restart() {
    let mut server = Server::start(&[]);
    server.connect().ok("create table item (id int primary key); truncate item");
    let query = "select relfilenode from pg_class where relname = 'item' and relfilenode <> oid and obj_description(oid) is null";
    let before = server.connect().ok(query).value().to_owned();
    server.restart().expect("a start");
    assert_eq!(server.connect().ok(query).value(), before);
}

#[test]
fn a_transaction_finds_its_locks_by_its_id() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create table item (id int)");
    client.ok("begin; lock item in share mode");
    let query = "select mode from pg_locks where relation = 'item'::regclass and virtualtransaction = \
        (select virtualtransaction from pg_locks where transactionid = pg_current_xact_id()::xid)";
    assert_eq!(client.ok(query).value(), "ShareLock");
}

#[test]
fn a_query_of_the_catalogs_does_not_find_the_table_that_it_fills() {
    let server = Server::start(&["instance.memory=true"]);
    let mut client = server.connect();
    client.ok("create table names as select unnest(array['names', 'made']) as name;
        create function same(text) returns text language plpgsql as 'begin return $1; end'");
    for kind in ["table", "temporary table", "materialized view"] {
        for query in [
            "select relname from pg_class where relname in ('names', 'made')",
            "select name from names join pg_class on relname = name",
            "select name from names where name in (select table_name from information_schema.columns)",
            "select same(name) from names join pg_type on typname = name",
            "select name from names join pg_stat_user_tables on relname = name",
        ] {
            let made = client.ok(&format!("begin; create {kind} made as {query}; table made"));
            assert_eq!(made.text(), "names", "{kind}: {query}");
            client.ok("rollback");
        }
    }
}
