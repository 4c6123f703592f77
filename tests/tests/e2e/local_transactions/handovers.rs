//! What a transaction and its session retain when they are handed over, and what applies to them on a shard's core.

use cairn_tests::Client;
use cairn_tests::client::{cancel, failure};

use super::{Counts, NONE, Shop, balance, deposit};

#[test]
fn a_handed_over_block_commits_or_aborts_as_a_whole() {
    let mut shop = Shop::start(2);
    let (own, other) = (shop.customers[1], shop.customers[0]);
    let steps = [
        &*format!("{}; select from note", deposit(other)),
        "insert into note (body) values ('x')",
        "update rate set percent = percent + 1",
        "savepoint s; update account set n = -1; select from note; rollback to s",
        "declare c cursor for select * from account; fetch 2 from c",
        "lock table account",
        "notify orders",
        "create temp table scratch (n int)",
        "create index on account (n)",
        "set transaction read only; select from note",
    ];
    for (commits, step) in steps.into_iter().enumerate() {
        for (end, expected) in [("rollback", commits), ("commit", commits + 1)] {
            let mut client = shop.local_block(&deposit(own));
            let now = format!("select now() from account where customer = {own} and id = 1");
            let began = client.ok(&now).text();
            assert_eq!(shop.count(|| drop(client.ok(step))).handovers, 1, "{step}");
            assert_eq!([client.ok("select now()").text(), client.ok(&now).text()], [&*began; 2], "{step}");
            assert_eq!(client.ok(&balance(own)).value(), (commits + 1).to_string(), "{step}");
            client.ok(end);
            assert_eq!(shop.admin.ok(&balance(own)).value(), expected.to_string(), "{step}; {end}");
        }
    }
    assert_eq!(shop.admin.ok(&balance(other)).value(), "1");
    assert_eq!(shop.admin.ok("select count(*) || ' ' || max(percent) from note, rate").value(), "1 6");
}

#[test]
fn local_reads_are_validated_at_commit() {
    let mut shop = Shop::start(2);
    let (own, other) = (shop.customers[0], shop.customers[1]);
    let local_write = format!("update account set n = 9 where customer = {own} and id = 2");
    for conflict in [&*deposit(own), "update rate set percent = percent + 1"] {
        for write in [&*local_write, &deposit(other), "insert into note (body) values ('x')"] {
            let mut client = shop.local_block(&format!("{}; select percent from rate", balance(own)));
            shop.admin.ok(conflict);
            assert_eq!(client.err(&format!("{write}; commit")), "40001", "{conflict}, {write}");
        }
    }
}

#[test]
fn a_failed_block_stays_failed() {
    let mut shop = Shop::start(2);
    let mut client = shop.local_block(&deposit(1));
    assert_eq!(client.err("insert into account values (1, 1, 0)"), "23505");
    shop.admin.ok("begin; lock table account nowait; commit");
    assert_eq!((client.err(&balance(1)), client.status), ("25P02".to_owned(), b'E'));
    assert_eq!(client.ok("commit").tag, "ROLLBACK");
    assert_eq!(client.ok(&balance(1)).value(), "0");
}

#[test]
fn privileges_apply() {
    let mut shop = Shop::start(2);
    shop.admin.ok("alter table account add secret text default 'hidden'; create role app login");
    shop.admin.ok("grant select (customer, id, n), update (n) on account to app");
    let mut app = Client::connect_as(shop.server.port(), "app", "postgres").expect("a connection");
    let counts = shop.count(|| {
        let error =
            app.query("begin; update account set n = null where customer = 1 and id = 1").expect_err("NOT NULL");
        assert!(error.code == "23502" && !error.detail.contains("hidden"), "{error:?}");
        app.ok("rollback");
    });
    assert_eq!(counts, Counts { moves: 1, ..NONE });
    shop.admin.ok("revoke update (n) on account from app");
    assert_eq!(app.err(&deposit(1)), "42501");
}

#[test]
fn replicas_of_global_tables_reveal_no_hidden_rows() {
    let mut shop = Shop::start(2);
    shop.admin
        .ok("create role app login; grant select on account, rate to app; alter table rate add until timestamptz");
    shop.admin
        .ok("alter table rate set (expires = 'until'); insert into rate values (2, 0, null), (3, 0, '2000-01-01')");
    let mut app = Client::connect_as(shop.server.port(), "app", "postgres").expect("a connection");
    let rates = "select string_agg(id::text, ' ' order by id) from rate";
    shop.settle();
    assert_eq!(app.ok(&format!("begin; {}; {rates}", balance(1))).value(), "1 2");
    app.ok("commit");
    shop.admin.ok("alter table rate enable row level security; create policy first on rate using (id = 1)");
    shop.settle();
    // The first query is on the shard's core, and the second on the catalog shard with a participant.
    assert_eq!(app.ok(&format!("begin; {}; {rates}", balance(1))).value(), "1");
    assert_eq!(app.ok(rates).value(), "1");
}

#[test]
fn timeouts_and_termination_end_a_local_block() {
    let mut shop = Shop::start(2);
    for (setting, code) in
        [("idle_in_transaction_session_timeout", "25P03"), ("transaction_timeout", "25P04"), ("lock_timeout", "57P01")]
    {
        let mut client = shop.server.connect();
        client.ok(&format!("set {setting} = '2s'"));
        assert_eq!(shop.count(|| drop(client.ok(&format!("begin; {}", deposit(1))))), Counts { moves: 1, ..NONE });
        if code == "57P01" {
            shop.admin.ok(&format!("select pg_terminate_backend({})", client.key.0));
        }
        assert_eq!(failure(&client.read().expect("a FATAL error").body).code, code);
        assert_eq!(shop.admin.ok(&format!("{} for update", balance(1))).value(), "0");
    }
    drop(shop.local_block(&deposit(1)));
    shop.admin.ok("begin; lock table account; commit");
    let _open = shop.local_block(&deposit(1));
    assert!(shop.server.terminate().success(), "{}", shop.server.stderr());
}

#[test]
fn a_lock_wait_can_be_cancelled_before_and_after_a_handover() {
    let mut shop = Shop::start(2);
    let _holder = shop.local_block(&deposit(1));
    for step in ["", "select from note"] {
        let mut client = shop.local_block("update account set n = 1 where customer = 1 and id = 2");
        client.ok(step);
        client.ask(&deposit(1));
        shop.admin.until_one_waits(60);
        cancel(shop.server.port(), client.key).expect("sent");
        assert_eq!(client.outcome(), "57014");
        assert_eq!(shop.admin.ok("select n from account where customer = 1 and id = 2 for update").value(), "0");
    }
}

#[test]
fn a_database_can_be_dropped_after_its_local_sessions() {
    let mut shop = Shop::start(2);
    shop.admin.ok("create database other");
    let mut client = Client::connect_to(shop.server.port(), "other").expect("a connection");
    client.ok("create table account (customer int primary key) distributed by (customer) in tier cores");
    let insert = |customer| drop(client.ok(&format!("begin; insert into account values ({customer}); commit")));
    assert_eq!(shop.count(|| (1..=10).for_each(insert)).local, 10);
    shop.admin.ok("drop database other with (force)");
    assert_eq!(shop.admin.notices, []);
}
