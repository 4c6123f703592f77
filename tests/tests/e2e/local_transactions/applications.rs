//! Ordinary schemas and applications need no hand-over.

use cairn_bench_suite::server::sharded_schema;
use cairn_bench_suite::tpcc::{self, CONDITIONS, Size, Tally, Terminal};
use cairn_tests::{Client, Cluster, eventually};

use super::{Counts, NONE, Shop, balance, deposit};
use crate::drivers::python_script;

const SCHEMA: &str = "begin;
    create table plan (id int primary key, name text) distributed globally;
    create table tenant (tenant int primary key, plan int references plan, total numeric(12, 2) default 0, changes int default 0)
        distributed by (tenant) in tier cores;
    create table invoice (tenant int references tenant, id bigserial, amount numeric(12, 2) check (amount > 0),
        at timestamptz default now(), primary key (tenant, id)) distributed by (tenant) in tier cores;
    create table item (tenant int, id int generated always as identity, invoice bigint, name text, n int default 1,
        primary key (tenant, id), unique (tenant, name), foreign key (tenant, invoice) references invoice)
        distributed by (tenant) in tier cores;
    create view overview as select tenant, total, changes, name from tenant join plan on plan.id = plan;
    create function add_invoice() returns trigger language plpgsql as
        $$ begin update tenant set total = total + new.amount where tenant = new.tenant; return null; end $$;
    create trigger total after insert on invoice for each row execute function add_invoice();
    create function count_change() returns trigger language plpgsql as
        $$ begin new.changes := old.changes + 1; return new; end $$;
    create trigger changes before update on tenant for each row execute function count_change();
    create function bill(who int, price numeric) returns bool language plpgsql as $$ begin
        insert into invoice (tenant, amount) values (who, price); return true;
        exception when check_violation then return false; end $$;
    insert into plan values (1, 'basic');
    insert into tenant select generate_series(1, 100), 1;
    commit";

fn start() -> Shop {
    let mut shop = Shop::start(2);
    shop.admin.ok(SCHEMA);
    eventually(60, "the shards enforce the key to the global table", || {
        let mut client = shop.server.connect();
        let block = "begin; update tenant set plan = 1 where tenant = 1; select from plan; rollback";
        shop.count(|| drop(client.query(block))) == Counts { moves: 1, ..NONE }
    });
    shop
}

/// Runs a tenant's block for the `number`th time.
fn run_block(client: &mut Client, tenant: u32, number: u32) {
    let setting = match number % 3 {
        0 => "select from set_config('app.tenant', '#', true)",
        _ => "set local app.tenant = #",
    };
    let steps = [
        (if number % 4 < 2 { "begin" } else { "begin isolation level read committed" }, String::new()),
        (setting, String::new()),
        ("insert into invoice (tenant, amount) values (#, 2) returning at = now()", "t".to_owned()),
        (
            "insert into item (tenant, invoice, name) values (#, currval('invoice_id_seq'), 'pen') \
             on conflict (tenant, name) do update set n = item.n + 1 returning n",
            number.to_string(),
        ),
        ("savepoint s", String::new()),
        ("insert into invoice (tenant, amount) values (#, 1000), (#, 1000)", String::new()),
        ("rollback to s", String::new()),
        ("select bill(#, 1), bill(#, -1)", "t,f".to_owned()),
        (
            "select total, changes, name from overview where tenant = #",
            format!("{}.00,{},basic", 3 * number, 2 * number),
        ),
        ("select count(*) from invoice where tenant = current_setting('app.tenant')::int", (2 * number).to_string()),
        ("commit", String::new()),
    ];
    for (statement, expected) in steps {
        let text = statement.replace('#', &tenant.to_string());
        let (answers, failure) =
            if number.is_multiple_of(2) { client.run_extended(&text, None) } else { client.run(&text) };
        assert_eq!((failure, answers.last().map(|answer| answer.text())), (None, Some(expected)), "{text}");
    }
}

#[test]
fn a_multi_tenant_block_sends_nothing_and_logs_one_record() {
    let mut shop = start();
    let (mut client, tenant, mut numbers) = (shop.server.connect(), shop.customers[1], 1..);
    let mut run =
        |blocks: usize| numbers.by_ref().take(blocks).for_each(|number| run_block(&mut client, tenant, number));
    run(2);
    let records = "select sum(wal_records) from cairn_stat_shards";
    let records = |shop: &mut Shop| shop.admin.ok(records).value().parse::<u64>().expect("a number");
    // The cleanup after the setup's distributed commits also writes records.
    eventually(60, "each block logs one record", || {
        let before = records(&mut shop);
        assert_eq!(shop.count(|| run(12)), Counts { local: 12, ..NONE });
        records(&mut shop) - before == 12
    });
}

#[test]
fn a_multi_tenant_block_stays_on_the_instance_that_owns_its_rows() {
    let cluster = Cluster::with_coordinators(1, 2);
    let mut admin = cluster.connect(cluster.leader());
    admin.ok(&SCHEMA.replace("tier cores", "tier hot"));
    let first = "select min(id) from generate_series(1, 100) id, cairn_locate('tenant', id) where shard = 'hot/1'";
    let tenant: u32 = admin.ok(first).value().parse().expect("a number");
    let mut client = cluster.connect_accepted(1);
    let mut totals = || -> Vec<u64> {
        let sums = "select sum(handovers), sum(messages), sum(wal_records) from cairn_stat_shards";
        admin.ok(sums).rows[0].iter().flatten().map(|sum| sum.parse().expect("a number")).collect()
    };
    eventually(60, "the shard enforces the key to the global table", || {
        let before = totals();
        let block = format!("begin; update tenant set plan = 1 where tenant = {tenant}; select from plan");
        let succeeded = client.query(&block).is_ok();
        client.ok("rollback");
        succeeded && totals() == before
    });
    let mut numbers = 1..;
    // The first sequence ranges are short, and each is a record on the catalog shard.
    eventually(60, "each block sends nothing and logs one record", || {
        let before = totals();
        numbers.by_ref().take(12).for_each(|number| run_block(&mut client, tenant, number));
        totals() == [before[0], before[1], before[2] + 12]
    });
}

#[test]
fn a_condition_on_a_view_selects_the_shard_only_if_no_answer_changes() {
    let mut shop = Shop::start(2);
    let mut client = shop.local_block(&balance(7));
    for (query, expected, is_local) in [
        ("select customer, id as n from account", "6", true),
        ("select * from (select customer, count(*) as n from account group by 1) a", "3", true),
        ("select customer, b.id as n from account a left join account b using (customer)", "18", true),
        ("select customer, count(*) over () as n from account", "900", false),
        ("select customer, id as n from account order by 1, 2 limit 19", "1", false),
        ("select distinct on (id) customer, id as n from account order by 2, 1", "null", false),
        ("select customer, (select count(*) from account) as n from account", "900", false),
    ] {
        shop.admin.ok(&format!("drop view if exists v; create view v as {query}"));
        for source in ["v".to_owned(), format!("({query}) v")] {
            let sum = format!("select sum(n) from {source} where customer = 7");
            let counts = shop.count(|| assert_eq!(client.ok(&sum).text(), expected, "{sum}: {query}"));
            assert_eq!((counts.messages == 0, counts.handovers), (is_local, 0), "{sum}: {query}");
        }
    }
}

#[test]
fn copy_and_cross_shard_constraints_run_on_a_coordinator() {
    let mut shop = start();
    shop.admin.ok("create table member (id int primary key, email text unique, \
                   tenant int references tenant deferrable initially deferred) distributed by (id) in tier cores");
    let mut client = shop.local_block(&deposit(1));
    let rows: String = (1..=20).map(|tenant| format!("{tenant}\t5\n")).collect();
    let members = Vec::from_iter((1..=1_200).map(|id| format!("({id}, 'member {id}', 7)"))).join(", ");
    let counts = shop.count(|| {
        assert_eq!(client.run_copy("copy invoice (tenant, amount) from stdin", Some(&rows)).1, None);
        assert_eq!(client.ok("copy invoice to stdout").tag, "COPY 20");
        client.ok(&format!("insert into member values {members}; commit"));
        assert_eq!(client.err("insert into member values (0, 'member 9', 7)"), "23505");
        assert_eq!(client.err("begin; insert into member values (0, 'new', 777); commit"), "23503");
        client.ok("prepare total as select sum(total) from tenant");
        assert_eq!(client.ok("execute total").value(), "100.00");
        client.ok("discard all");
    });
    assert_eq!(counts.handovers, 0);
}

#[test]
fn a_routine_that_needs_the_catalog_shard_takes_effect_once() {
    let mut shop = start();
    let needs = [
        "insert into note (body) values ('x')",
        "perform pg_notify('orders', '')",
        "perform pg_advisory_xact_lock(1)",
        "perform from pg_class",
        "execute 'create temp table scratch ()'",
        "update rate set percent = 6",
        "declare c cursor for select 1; begin open c; end",
    ];
    for (number, need) in (1..).zip(needs) {
        shop.admin.ok(&format!(
            "create or replace function work() returns bigint language plpgsql as $$ begin
                 raise notice 'once';
                 perform bill(1, 1), set_config('app.calls', current_setting('app.calls') || 'x', true);
                 {need};
                 return lastval();
             exception when others then return -1; end $$"
        ));
        let mut client = shop.local_block(&format!("{}; set local app.calls = ''; savepoint s", deposit(1)));
        let counts = shop.count(|| assert_eq!(client.ok("select work()").text(), number.to_string(), "{need}"));
        assert_eq!((counts.handovers, client.notices.len()), (1, 1), "{need}");
        assert_eq!(
            client.ok("select current_setting('app.calls'), total from tenant where tenant = 1").text(),
            "x,1.00"
        );
        assert_eq!(client.ok("rollback to s; commit; select count(*) from invoice").value(), "0");
        assert_eq!(client.ok(&balance(1)).value(), number.to_string());
    }
}

#[test]
fn tpcc_by_warehouse() {
    const SIZE: Size = Size { warehouses: 4, customers: 10, items: 100 };
    let mut shop = Shop::start(2);
    shop.admin.ok(&sharded_schema(tpcc::SCHEMA, &tpcc::BY_WAREHOUSE, 2).replace("tier hot", "tier cores"));
    let files = tempfile::tempdir().expect("a temporary directory");
    tpcc::write(files.path(), SIZE, 42).expect("files can be written");
    for table in tpcc::TABLES {
        let rows = std::fs::read_to_string(files.path().join(table)).expect("it was written");
        let copy = format!("copy {table} from stdin with (format csv, delimiter '|')");
        assert_eq!(shop.admin.run_copy(&copy, Some(&rows)).1, None);
    }
    shop.admin.ok(tpcc::INDEXES);
    super::wait_for_replicas(&shop.server, "item");
    let (port, mut tally) = (shop.server.port(), Tally::default());
    let counts = shop.count(|| {
        for warehouse in 0..4 {
            let mut terminal = Terminal::connect(port, "", SIZE, warehouse, 7).expect("a connection");
            (0..50).for_each(|_| terminal.transact(&mut tally).unwrap_or_else(|failure| panic!("{failure:?}")));
        }
    });
    assert!(counts.handovers == 0 && counts.local >= 150 && counts.prepares > 0, "{counts:?}");
    for (condition, query) in CONDITIONS {
        assert_eq!(shop.admin.ok(query).value(), "0", "consistency condition {condition}");
    }
}

#[test]
fn django_and_sqlalchemy() {
    let shop = start();
    let output = shop.server.client_command(python_script("sharded_applications.py")).output().expect("Python starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
