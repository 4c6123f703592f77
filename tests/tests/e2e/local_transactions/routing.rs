//! Which transactions stay on one core, and when a connection moves.

use cairn_tests::{Client, eventually};

use super::{Counts, NONE, Shop, balance, deposit};

fn run_block(client: &mut Client, begin: &str, customer: u32, is_extended: bool) {
    let withdraw = format!("update account set n = n - 1 where customer = {customer} and id = 2");
    for statement in [begin, &balance(customer), "select percent from rate", &deposit(customer), &withdraw, "commit"] {
        let (_, failure) = if is_extended { client.run_extended(statement, None) } else { client.run(statement) };
        assert_eq!(failure, None, "{statement}");
    }
}

#[test]
fn a_block_on_one_shard_sends_nothing_and_logs_one_record() {
    for cores in [1, 3] {
        let mut shop = Shop::start(cores);
        let mut blocks = 0;
        for (shard, customer) in (1..).zip(shop.customers.clone()) {
            let records = format!("select wal_records from cairn_stat_shards where shard = 'cores/{shard}'");
            let records = |shop: &mut Shop| shop.admin.ok(&records).value().parse::<u64>().expect("a number");
            // The cleanup after the setup's distributed commits also writes records.
            eventually(60, "each block logs one record", || {
                let (mut client, before) = (shop.server.connect(), records(&mut shop));
                let counts = shop.count(|| {
                    for round in 0..20 {
                        let begin =
                            ["begin", "begin isolation level read committed", "begin isolation level repeatable read"]
                                [round % 3];
                        run_block(&mut client, begin, customer, round % 2 == 0);
                    }
                });
                assert_eq!(counts, Counts { local: 20, moves: 1, ..NONE });
                blocks += 20;
                records(&mut shop) - before == 20
            });
        }
        shop.server.kill();
        shop.server.restart().expect("the server restarts");
        let sums = shop.server.connect().ok("select sum(n) || ' ' || sum(n) filter (where id = 1) from account");
        assert_eq!(sums.value(), format!("0 {blocks}"));
    }
}

#[test]
fn the_connection_moves_once_for_a_block_on_another_shard() {
    let mut shop = Shop::start(3);
    let (mut client, customers) = (shop.server.connect(), shop.customers.clone());
    let counts = shop.count(|| (0..30).for_each(|at| run_block(&mut client, "begin", customers[at % 3], at % 2 == 0)));
    assert_eq!(counts, Counts { local: 30, moves: 30, ..NONE });

    // A block that has used one shard stays there, and sends its other statements.
    let block = format!("begin; {}; {}; commit", balance(customers[0]), deposit(customers[1]));
    let counts = shop.count(|| drop(client.ok(&block)));
    assert_eq!((counts.local, counts.moves, counts.handovers, counts.prepares), (0, 1, 0, 2));
}

#[test]
fn the_connection_follows_eight_autocommit_statements() {
    let mut shop = Shop::start(2);
    let mut client = shop.server.connect();
    for customer in shop.customers.clone() {
        let mut run = |times| shop.count(|| (0..times).for_each(|_| drop(client.ok(&deposit(customer)))));
        let forwarded = run(7);
        assert_eq!(Counts { messages: 0, ..forwarded }, NONE);
        assert!(forwarded.messages >= 7);
        assert_eq!(run(13), Counts { local: 13, moves: 1, ..NONE });
        assert_eq!(client.ok(&balance(customer)).value(), "20");
    }
}

#[test]
fn ordinary_statements_stay_local() {
    let mut shop = Shop::start(2);
    shop.admin.ok("create type unused as enum ('x'); create type mood as enum ('low', 'high')");
    shop.admin.ok("create table line (gone int, customer int, id int, account int default 1, mood mood, tag uuid \
                   default gen_random_uuid(), at timestamptz default now(), primary key (customer, id), \
                   foreign key (customer, account) references account on delete cascade) \
                   distributed by (customer) in tier cores");
    shop.admin.ok("alter table line drop gone; create index on line (id) where mood = 'low'");
    let mut client = shop.server.connect();
    let statements = [
        ("begin", ""),
        ("insert into line (customer, id, mood) values (7, 1, 'low'), (3 + 4, 2, 'high') returning mood", "low\nhigh"),
        ("select bool_and(at = now()) from line where customer = 7", "t"),
        ("select id from line where customer in (7) and mood = 'high' for update", "2"),
        ("select count(*) from line l join account a using (customer), rate where l.customer = 7::bigint", "6"),
        ("insert into line (customer, id) values (7, 1) on conflict (customer, id) do update set account = 2", ""),
        ("select 1", "1"),
        ("delete from account where customer = 7 and id = 2", ""),
        ("select id from line where customer = 7", "2"),
        ("commit", ""),
        ("select count(*) from account, generate_series(1, 300000) where customer = 7", "600000"),
    ];
    let counts = shop.count(|| {
        for (statement, expected) in statements {
            let values: Vec<String> = client.ok(statement).rows.into_iter().flatten().flatten().collect();
            assert_eq!(values.join("\n"), expected, "{statement}");
        }
        assert_eq!(client.err("insert into line (customer, id, account) values (7, 9, 9)"), "23503");
        assert_eq!(client.ok("select from account, generate_series(1, 50000) where customer = 7").rows.len(), 100_000);
    });
    assert_eq!(counts, Counts { local: 3, moves: 1, ..NONE });
}

/// The coordinator must hash the value that the shard stores, which is not always the one in the statement.
#[test]
fn coerced_keys_reach_their_shard() {
    let mut shop = Shop::start(3);
    let cases = [
        ("numeric(5, 1)", "#.04", "#.0"),
        ("char(4)", "'#'", "'#  '"),
        ("varchar(2)", "'#   '", "'#'"),
        ("bigint", "#", "#"),
        ("int", "#.2", "#::bigint"),
        ("text", "#", "'#'"),
    ];
    for (ty, written, stored) in cases {
        shop.admin.ok(&format!("create table keyed (k {ty} primary key) distributed by (k) in tier cores"));
        let mut client = shop.server.connect();
        let keys = |pattern: &'static str| (10..30).map(move |key| pattern.replace('#', &key.to_string()));
        let insert =
            |key| ["begin", &format!("insert into keyed values ({key})"), "commit"].map(|text| client.ok(text));
        assert_eq!(shop.count(|| keys(written).map(insert).for_each(drop)).local, 20, "{ty}");
        for query in keys(stored).map(|key| format!("select count(*) from keyed where k = {key}")) {
            assert_eq!([shop.admin.ok(&query).value(), client.ok(&query).value()], ["1"; 2], "{ty}: {query}");
        }
        shop.admin.ok("drop table keyed");
    }
}

#[test]
fn a_session_whose_blocks_are_all_handed_over_backs_off() {
    let mut shop = Shop::start(2);
    let mut client = shop.server.connect();
    let mixed = format!("begin isolation level read committed; {}; select from note; commit", balance(1));
    let counts = shop.count(|| (0..100).for_each(|_| drop(client.ok(&mixed))));
    assert_eq!((counts.moves, counts.handovers), (8, 8));
    let counts = shop.count(|| (0..100).for_each(|_| run_block(&mut client, "begin", 1, false)));
    assert!(counts.local >= 36 && counts.handovers == 0, "{counts:?}");
}

#[test]
fn sessions_with_state_on_the_catalog_shard_stay_there() {
    let mut shop = Shop::start(2);
    for setup in [
        "listen orders",
        "select pg_advisory_lock(1)",
        "declare c cursor with hold for select 1",
        "create temp table scratch (n int)",
    ] {
        let mut client = shop.server.connect();
        client.ok(setup);
        assert_eq!(shop.count(|| run_block(&mut client, "begin", 1, false)).moves, 0, "{setup}");
    }
}

#[test]
fn a_single_shard_block_on_the_catalog_shard_prepares_nothing() {
    let mut shop = Shop::start(2);
    let mut client = shop.server.connect();
    client.ok("listen stay");
    let counts = shop.count(|| run_block(&mut client, "begin", 1, false));
    assert_eq!(Counts { messages: 0, ..counts }, NONE);
    let own_write = format!("begin; {}; update rate set percent = 7; select percent from rate", deposit(1));
    assert_eq!(client.ok(&own_write).value(), "7");
}

#[test]
fn a_block_stays_local_across_distributed_commits() {
    let mut shop = Shop::start(2);
    let mut client = shop.local_block(&deposit(1));
    shop.admin.ok("update account set n = n + 1 where customer > 1 and id = 3");
    let counts = shop.count(|| drop(client.ok(&format!("{}; commit", deposit(1)))));
    assert_eq!(counts, Counts { local: 1, ..NONE });
}

#[test]
fn the_commit_delay_ends_although_other_blocks_stay_open() {
    let mut shop = Shop::start(2);
    let (customer, mut client) = (shop.customers[1], shop.server.connect());
    let mut open = Vec::new();
    // A group waits only once for each transaction, so every commit gets a new one.
    for id in 10..30 {
        open.push(shop.local_block(&format!("insert into account values ({customer}, {id}, 0)")));
        let counts = shop.count(|| drop(client.ok(&format!("begin; {}; commit", deposit(customer)))));
        assert_eq!((counts.local, counts.handovers), (1, 0));
    }
    assert_eq!(client.ok(&balance(customer)).text(), "20");
}
