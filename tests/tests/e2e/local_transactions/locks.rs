//! The table locks of local transactions, and their deadlocks with sessions on the catalog shard.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread;
use std::time::Duration;

use cairn_tests::{Client, eventually, number, seed};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::{Shop, balance, deposit};

fn assert_blocked_by(shop: &mut Shop, waiter: &Client, holder: &Client) {
    shop.admin.until_one_waits(60);
    // The function omits a shard that answers late.
    let blockers = format!("select unnest(pg_blocking_pids({}))", waiter.key.0);
    eventually(60, "only the holder blocks it", || shop.admin.ok(&blockers).text() == holder.key.0.to_string());
}

#[test]
fn ddl_waits_for_a_local_block() {
    let mut shop = Shop::start(2);
    shop.admin.ok("create function keep() returns trigger language plpgsql as 'begin return old; end';
        create trigger keep before delete on account for each row execute function keep();
        create sequence numbers; alter table account alter n set default nextval('numbers')");
    for (ddl, end) in [
        ("drop function keep cascade", "commit"),
        ("drop sequence numbers cascade", "rollback"),
        ("alter table account add a int", "commit"),
        ("alter table rate add a int", "rollback"),
        ("truncate account", "commit"),
        ("drop table account", "commit"),
    ] {
        let mut client = shop.local_block(&format!("{}; select from rate", deposit(1)));
        let mut owner = shop.server.connect();
        owner.ask(ddl);
        assert_blocked_by(&mut shop, &owner, &client);
        client.ok(&deposit(1));
        client.ok(end);
        assert_eq!(owner.outcome(), "ok", "{ddl}");
    }
}

#[test]
fn alter_table_waits_for_the_users_of_dependent_tables() {
    let mut shop = Shop::start(2);
    shop.admin.ok("create function keep() returns trigger language plpgsql as 'begin return old; end';
        create trigger keep before delete on account for each row when ((null::note).body = '') execute function keep();
        alter table account alter n set default nextval('note_id_seq');
        insert into note default values; create table calls (n int);
        create function logged() returns int language sql as 'insert into calls values (1) returning n'");
    for ddl in ["alter table note rename body to words", "alter table note add a int default logged(), drop id cascade"]
    {
        let mut client = shop.local_block(&deposit(1));
        let mut owner = shop.server.connect();
        owner.ask(ddl);
        assert_blocked_by(&mut shop, &owner, &client);
        client.ok(&format!("{}; commit", deposit(1)));
        assert_eq!(owner.outcome(), "ok", "{ddl}");
    }
    assert_eq!(shop.admin.ok("select a, n from note, calls").text(), "1,1");
}

#[test]
fn a_local_block_holds_its_locks_before_and_after_a_handover() {
    let mut shop = Shop::start(2);
    for step in ["", "select from note"] {
        let mut client = shop.local_block(&balance(1));
        client.ok(step);
        shop.admin.ok("begin; lock table rate nowait; commit");
        assert_eq!(shop.server.connect().err("begin; lock table account nowait"), "55P03");
        client.ok("commit");
        shop.admin.ok("begin; lock table account nowait; commit");
    }
}

#[test]
fn activity_shows_local_blocks_and_their_waits() {
    let mut shop = Shop::start(2);
    let (mut holder, mut waiter) =
        (shop.local_block(&deposit(1)), shop.local_block("select from account where customer = 1 and id = 2"));
    waiter.ask(&deposit(1));
    assert_blocked_by(&mut shop, &waiter, &holder);
    let activity = format!("select state from pg_stat_activity where pid = {} and xact_start < now()", holder.key.0);
    assert_eq!(shop.admin.ok(&activity).text(), "idle in transaction");
    holder.ok("commit");
    assert_eq!(waiter.outcome(), "ok");
}

/// The local block waits on the shard for a row, and the other session waits on the catalog shard for the table.
#[test]
fn a_deadlock_between_a_row_and_a_table_lock_is_detected() {
    let mut shop = Shop::start(2);
    let mut local = shop.local_block("update account set n = 1 where customer = 1 and id = 2");
    let mut other = shop.local_block(&deposit(1));
    local.ask(&deposit(1));
    shop.admin.until_one_waits(60);
    other.ask("lock table account");
    assert_eq!([local.outcome(), other.outcome()], ["40P01", "ok"]);
}

#[test]
fn a_deadlock_across_two_coordinators_has_a_victim() {
    let mut shop = Shop::start(2);
    let (one, two) = (deposit(shop.customers[0]), deposit(shop.customers[1]));
    let (mut first, mut second) = (shop.local_block(&one), shop.local_block(&two));
    first.ask(&two);
    second.ask(&one);
    let mut outcomes = [first.outcome(), second.outcome()];
    outcomes.sort();
    assert_eq!(outcomes, ["40P01", "ok"]);
}

/// Clients move money within and between customers, while another session checks the total, alters the table and moves it.
#[test]
fn transfers_balance_under_snapshots_and_ddl() {
    const CHANGES: [&str; 6] = [
        "create index by_n on account (n)",
        "alter table account alter n type numeric",
        "alter table account set tier default",
        "alter table account set tier cores distributed by (customer)",
        "alter table account alter n type bigint",
        "drop index by_n",
    ];
    let (mut shop, seed) = (Shop::start(3), seed());
    let (commits, done) = (&AtomicU64::default(), &AtomicBool::default());
    let (mut clients, mut wrong) = (Vec::from_iter((0..5).map(|_| shop.server.connect())), Vec::new());
    let mut owner = clients.remove(0);
    let counts = shop.count(|| {
        thread::scope(|scope| {
            let spawn = |(number, client)| scope.spawn(move || transfer(client, seed ^ number, commits, done));
            let workers: Vec<_> = (0..).zip(clients).map(spawn).collect();
            for change in CHANGES.iter().cycle().take(number("CAIRN_CHANGES", 6) as usize) {
                let wanted = commits.load(SeqCst) + 100;
                while commits.load(SeqCst) < wanted && workers.iter().all(|worker| !worker.is_finished()) {
                    let (answers, _) = owner.run("begin read only; select sum(n) from account where id < 3");
                    wrong.extend(answers.get(1).map(|sum| sum.text()).filter(|sum| sum != "0"));
                    owner.ok("rollback");
                    thread::sleep(Duration::from_millis(10));
                }
                let outcome = std::iter::repeat_with(|| owner.query(change).err())
                    .find(|failure| failure.as_ref().is_none_or(|failure| !failure.is_retryable()));
                wrong.extend(outcome.flatten().map(|failure| format!("{change}: {failure}")));
            }
            done.store(true, SeqCst);
        });
    });
    assert!(wrong.is_empty(), "{wrong:?}");
    assert!(counts.local > 0 && counts.prepares > 0, "{counts:?}");
    let totals = "select sum(n) filter (where id < 3) || ' ' || sum(n) filter (where id = 3) from account";
    assert_eq!(shop.admin.ok(totals).value(), format!("0 {}", commits.load(SeqCst)));
}

/// Runs transfers, each of which also increments account 3 of its payer.
fn transfer(mut client: Client, seed: u64, commits: &AtomicU64, done: &AtomicBool) {
    let mut rng = StdRng::seed_from_u64(seed);
    while !done.load(SeqCst) {
        let payer = rng.random_range(1..=20);
        let payee = if rng.random_bool(0.1) { rng.random_range(1..=20) } else { payer };
        let statements = [
            format!("begin isolation level {}", if rng.random() { "serializable" } else { "read committed" }),
            format!("update account set n = n + 1 where customer = {payer} and id = 3"),
            format!("update account set n = n - 1 where customer = {payer} and id = 2"),
            deposit(payee),
            "commit".to_owned(),
        ];
        match statements.iter().try_for_each(|statement| client.query(statement).map(drop)) {
            Ok(()) => drop(commits.fetch_add(1, SeqCst)),
            Err(failure) => {
                assert!(failure.is_retryable(), "{failure:?}");
                client.ok("rollback");
            }
        }
    }
}

#[test]
fn parse_in_a_local_block_waits_for_ddl() {
    let mut shop = Shop::start(2);
    let mut owner = shop.server.connect();
    for (name, columns) in [("", 4), ("named", 5)] {
        let mut client = shop.local_block("select from rate");
        owner.ok(&format!("begin; alter table account add c{columns} int"));
        let parse = format!("{name}\0select * from account where customer = 1\0\0\0");
        for (kind, body) in [(b'P', parse), (b'D', format!("S{name}\0")), (b'S', String::new())] {
            client.send(kind, body.as_bytes()).expect("the server is running");
        }
        assert_blocked_by(&mut shop, &client, &owner);
        owner.ok("commit");
        let messages = client.read_to_ready().expect("the server responds");
        let description = messages.iter().find(|message| message.kind == b'T').expect("a RowDescription");
        assert_eq!(description.body[..2], [0, columns]);
    }
}
