//! Queries that name catalog objects run on the short executor, and find the rows that a scan of the relation finds.

use cairn_tests::{Client, Server};

const SCHEMA: &str = "create schema other; create type mood as enum ('sad', 'ok'); create type pair as (a int, b text);
    create domain small as int check (value < 9);
    create table item (id int generated always as identity primary key, name text unique default 'x', n small check (n > 0));
    create table other.item (id serial primary key, item int references item) using vinyl;
    create table other.pair (a int) partition by range (a); create table part partition of other.pair default;
    create view seen as select id from item; comment on table item is 'items'; comment on column item.name is 'its name';
    create trigger same before update on item for each row execute function suppress_redundant_updates_trigger()";

const BY_OID: &str = "pg_class.oid pg_attrdef.adrelid pg_attribute.attrelid pg_collation.oid pg_constraint.conrelid \
    pg_description.objoid pg_index.indexrelid pg_index.indrelid pg_inherits.inhrelid pg_partitioned_table.partrelid \
    pg_sequence.seqrelid pg_trigger.tgrelid pg_namespace.oid pg_type.oid pg_enum.enumtypid";

const BY_NAME: &str = "pg_class.relname pg_tables.tablename pg_indexes.tablename pg_views.viewname pg_type.typname \
    pg_namespace.nspname information_schema.tables.table_name information_schema.columns.table_name \
    information_schema.views.table_name information_schema.table_constraints.table_name \
    information_schema.key_column_usage.table_name";

fn is_looked_up(client: &mut Client, query: &str) -> bool {
    let plan = client.ok(&format!("explain {query}")).text();
    plan.contains("Catalog Scan") && !plan.contains("analytics")
}

#[test]
fn every_key_finds_the_rows_of_a_scan() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok(SCHEMA);
    let oids = "select array_agg(oid) || '{0,11,23,23,950,1007,1259,NULL}'::oid[] from (select oid from pg_class \
        union all select oid from pg_type union all select oid from pg_namespace) o where oid >= 16384";
    let oids = format!("'{}'::oid[]", client.ok(oids).value());
    let names = "'{item,item,_item,item_pkey,pair,seen,mood,_small,other,int4,_int4,pg_am,missing,NULL}'::name[]";
    for (keys, values) in [(BY_OID, oids.as_str()), (BY_NAME, names)] {
        for (relation, key) in keys.split(' ').map(|key| key.rsplit_once('.').expect("a column")) {
            let columns = if relation == "pg_class" { "oid, relname, relkind, relam, relowner" } else { "*" };
            let lookup = format!("select {columns} from {relation} where {key} = any ({values})");
            let scan = format!("select {columns} from {relation} where array_position({values}, {key}) > 0");
            assert!(is_looked_up(&mut client, &lookup), "{lookup}");
            let [mut found, mut all] = [&lookup, &scan].map(|query| client.ok(query).rows);
            found.sort();
            all.sort();
            assert!(!all.is_empty(), "{scan}");
            assert_eq!(found, all, "{lookup}");
        }
    }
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
    assert!(!is_looked_up(&mut client, "select attname from pg_attribute where attnum = 1"));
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
