//! A statement reads a consistent snapshot across all replica sets, at every isolation level.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use cairn_tests::{Client, Failure, Server, Tiers, eventually, number, seed};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

const PURSES: u32 = 40;

fn tables(client: &mut Client) {
    client.ok("create table purse (id int primary key, amount int not null) distributed by (id) in tier hot");
    client.ok("create table box (id int primary key, amount int not null)");
    client.ok("create table step (id int primary key, n int not null) distributed by (id) in tier hot");
    client.ok(&format!("insert into purse select i, 100 from generate_series(1, {PURSES}) i"));
    client.ok("insert into box select i, 100 from generate_series(1, 4) i");
    client.ok("insert into step select i, 0 from generate_series(1, 20) i");
}

/// Runs random transfers until stopped, and returns how many committed.
fn transfer(port: u16, seed: u64, stop: &AtomicBool) -> u32 {
    let mut client = Client::connect(port).expect("a connection");
    let mut rng = StdRng::seed_from_u64(seed);
    let mut done = 0;
    while !stop.load(Ordering::Relaxed) {
        let mut some = || match rng.random_range(0..5) {
            0 => format!("box set amount = amount + 1 where id = {}", rng.random_range(1..=4)),
            _ => format!("purse set amount = amount + 1 where id = {}", rng.random_range(1..=PURSES)),
        };
        let (from, to) = (some().replace('+', "-"), some());
        let text = format!("begin isolation level read committed; update {from}; update {to}; commit");
        match client.run(&text).1 {
            None => done += 1,
            Some(failure) => {
                assert!(["40001", "40P01"].contains(&failure.code.as_str()), "{}", failure.message);
                client.run("rollback");
            }
        }
    }
    done
}

/// Writes the same number to each row in turn.
fn walk(port: u16, stop: &AtomicBool) {
    let mut client = Client::connect(port).expect("a connection");
    for n in 1.. {
        for id in 1..=20 {
            if stop.load(Ordering::Relaxed) {
                return;
            }
            client.ok(&format!("update step set n = {n} where id = {id}"));
        }
    }
}

/// Dumps `purse` and `box` and returns the total amount in the dump.
fn dumped(server: &Server, options: &[&str]) -> u32 {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let file = directory.path().join("dump");
    let mut dump = server.client_program("pg_dump");
    dump.args(options).args(["--data-only", "-t", "purse", "-t", "box", "-f"]).arg(&file);
    let output = dump.output().expect("pg_dump can be run");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = match file.is_dir() {
        true => {
            let restored = std::process::Command::new("pg_restore").arg("-f-").arg(&file).output().expect("pg_restore");
            restored.stdout
        }
        false => std::fs::read(&file).expect("the dump can be read"),
    };
    let text = String::from_utf8(text).expect("UTF-8");
    let amount = |line: &str| line.split_once('\t').and_then(|(_, amount)| amount.parse::<u32>().ok());
    text.lines().filter_map(amount).sum()
}

#[test]
fn reads_are_consistent_across_replica_sets() {
    let tiers = Tiers::sharded(&[]);
    tables(&mut tiers.coordinator.connect());
    let (port, seed, stop) = (tiers.coordinator.port(), seed(), AtomicBool::new(false));
    let all = format!("{}", (PURSES + 4) * 100);
    let sum = "select (select sum(amount) from purse) + (select sum(amount) from box)";
    let joined = "select sum(amount) from (select amount from purse union all select amount from box) as everything";
    let steps = "select string_agg(n::text, ' ' order by id) from step";
    // A later row is never ahead of an earlier one.
    let in_order =
        |text: &str| text.split(' ').map(|n| n.parse::<i32>().expect("a number")).is_sorted_by(|a, b| a >= b);
    let readers =
        ["read committed", "repeatable read", "repeatable read, read only", "serializable, read only", "serializable"];
    let seconds = number("CAIRN_SECONDS", 1);
    // Stops the writers even if a reader panics.
    struct Stop<'a>(&'a AtomicBool);
    impl Drop for Stop<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    thread::scope(|scope| {
        let stopped = Stop(&stop);
        let writers: Vec<_> = (0..3)
            .map(|nth| {
                scope.spawn({
                    let stop = &stop;
                    move || transfer(port, seed ^ nth, stop)
                })
            })
            .collect();
        scope.spawn(|| walk(port, &stop));
        for mode in readers {
            let mut client = Client::connect(port).expect("a connection");
            client.ok(&format!("set default_transaction_isolation = '{}'", mode.split(',').next().unwrap_or_default()));
            let end = Instant::now() + Duration::from_secs(seconds);
            let mut answers = 0;
            while Instant::now() < end || answers < 3 {
                let block = [format!("begin isolation level {mode}").as_str(), sum, joined, steps, "commit"].join("; ");
                let alone = [sum, joined, steps];
                let (found, failure) = client.run(&block);
                match failure {
                    None => {
                        assert_eq!((found[1].value(), found[2].value()), (all.as_str(), all.as_str()), "{mode}");
                        assert!(in_order(found[3].value()), "{mode}: {}", found[3].value());
                    }
                    Some(failure) => {
                        assert_eq!(failure.code, "40001", "{mode}: {}", failure.message);
                        client.run("rollback");
                    }
                }
                for text in alone {
                    match client.query(text) {
                        Ok(answer) if text == steps => assert!(in_order(answer.value()), "{mode}: {}", answer.value()),
                        Ok(answer) => assert_eq!(answer.value(), all, "{mode}: {text}"),
                        Err(failure) => assert_eq!(failure.code, "40001", "{mode}: {}", failure.message),
                    }
                }
                answers += 1;
            }
            println!("{mode}: {answers} consistent rounds");
        }
        for options in [&["-Fp"][..], &["-Fd", "-j2"]] {
            let sum = dumped(&tiers.coordinator, options);
            assert_eq!(sum.to_string(), all, "pg_dump {options:?}");
        }
        drop(stopped);
        let done: u32 = writers.into_iter().map(|writer| writer.join().expect("the thread does not panic")).sum();
        println!("{done} transfers");
    });
}

/// A table migrates during a transaction that has not yet accessed it or its new placement.
#[test]
fn snapshot_stays_consistent_when_tables_move() {
    let tiers = Tiers::sharded(&[]);
    let [mut client, mut admin, mut user, mut observer] = [(); 4].map(|()| tiers.coordinator.connect());
    tables(&mut client);
    // REPEATABLE READ validates its reads if a constraint spans two replica sets.
    client.ok("create table label (purse int references purse)");
    let levels = ["repeatable read", "repeatable read read only", "serializable", "serializable read only"];
    let cases = levels.into_iter().flat_map(|level| [(level, false), (level, true)]);
    for (number, (level, has_moved)) in cases.enumerate() {
        admin.ok(&format!("create table t{number} (id int primary key)"));
        admin.ok(&format!("insert into t{number} select generate_series(1, 2000)"));
        client.ok(&format!("begin isolation level {level}"));
        client.ok("select amount from purse where id = 1");
        admin.ok(&format!(
            "begin; update purse set amount = {number} where id = 2; insert into t{number} values (0); commit"
        ));
        // A session that uses the table keeps the migration from finishing.
        user.ok(&format!("begin; select from t{number} where id = 1"));
        let moving = thread::spawn(move || {
            admin.ok(&format!("alter table t{number} set tier hot distributed by (id)"));
            admin
        });
        eventually(60, "it waits for the table", || {
            observer.ok("select count(*) from pg_locks where not granted").value() == "1"
        });
        if has_moved {
            user.ok("commit");
            eventually(60, "it has moved", || moving.is_finished());
        }
        let mut look = || -> Result<(), Failure> {
            let seen = client.query(&format!("select id from t{number} where id in (0, 7) order by id"))?.text();
            let amount = client.query("select amount from purse where id = 2")?.value().to_owned();
            let (then, now) =
                (seen == "7" && amount != number.to_string(), seen == "0;7" && amount == number.to_string());
            // A read-write transaction is validated only at commit.
            if level == "serializable" {
                client.query("commit")?;
            }
            assert!(then || now, "{level}, moved: {has_moved}: {seen}, {amount}");
            Ok(())
        };
        if let Err(error) = look() {
            assert_eq!(error.code, "40001", "{level}: {}", error.message);
        }
        client.ok("rollback");
        user.ok("rollback");
        admin = moving.join().expect("it has moved");
    }
}

/// Rolling back to a savepoint affects neither the snapshot nor the read set.
#[test]
fn rollback_to_savepoint_keeps_the_snapshot() {
    let tiers = Tiers::sharded(&[]);
    let mut client = tiers.coordinator.connect();
    tables(&mut client);
    let mut other = tiers.coordinator.connect();
    let sum = "select sum(amount) from purse";
    let levels = ["read committed", "repeatable read", "serializable read only", "serializable"];
    for (level, before) in levels.into_iter().zip(4000..) {
        client.ok(&format!("begin isolation level {level}"));
        client.ok("savepoint \"a \"\" b\"; savepoint c; savepoint a; release a");
        assert_eq!(client.ok(sum).value(), before.to_string());
        other.ok("update purse set amount = amount + 1 where id = 1");
        client.ok("rollback to c");
        client.ok("select 1; savepoint d");
        client.ok("rollback to \"a \"\" b\"");
        let now = if level == "read committed" { before + 1 } else { before };
        assert_eq!(client.ok(sum).value(), now.to_string(), "{level}");
        // A read-write transaction is validated only at commit.
        let ended = client.query("commit").map_err(|failure| failure.code);
        assert!(ended.is_ok() || level == "serializable" && ended == Err("40001".to_owned()), "{level}: {ended:?}");
    }
    client.ok("begin; savepoint a");
    client.ok(sum);
    other.ok("update purse set amount = amount + 1 where id = 1");
    client.ok("rollback to a");
    let ended = client.query("update step set n = 1 where id = 1").and_then(|_| client.query("commit"));
    assert_eq!(ended.unwrap_err().code, "40001", "the transaction wrote after its reads had changed");
}

/// The first statement reads local rows or none. Money then moves from a local table to a remote one.
#[test]
fn any_first_statement_takes_the_snapshot() {
    let tiers = Tiers::sharded(&[]);
    let [mut client, mut other] = [(); 2].map(|()| tiers.coordinator.connect());
    tables(&mut client);
    client.ok("create function total() returns bigint stable language plpgsql as $$ \
        declare here bigint := (select sum(amount) from box); \
        begin perform pg_advisory_xact_lock(1); return here + (select sum(amount) from purse); end $$");
    let total = "select (select sum(amount) from box) + (select sum(amount) from purse)";
    // Each text blocks partway, on this table or on the advisory lock.
    client.ok("create table gate ()");
    let halt = "lock table gate in access share mode";
    let after = |first: &str| format!("begin; {first}; {halt}; {total}; rollback");
    let texts = [
        after("lock table box in access share mode"),
        after("explain table box"),
        after("create role some_role"),
        format!("table box; table gate; {total}"),
        "select total()".to_owned(),
    ];
    client.ok("set default_transaction_isolation = 'repeatable read'");
    for text in texts {
        other.ok("begin; select pg_advisory_xact_lock(1); lock table gate");
        let (answers, failure) = thread::scope(|scope| {
            let asking = scope.spawn(|| client.run(&text));
            other.until_one_waits(30);
            other.ok("update box set amount = amount - 1 where id = 1; update purse set amount = amount + 1 where id = 1; commit");
            asking.join().expect("the statement completes")
        });
        assert_eq!(failure.map(|failure| failure.message), None, "{text}");
        assert_eq!(
            answers.iter().map(|answer| answer.text()).rfind(|text| !text.is_empty()).as_deref(),
            Some("4400"),
            "{text}"
        );
    }
}

/// Cursors and COPY fail instead of reading a placement that is newer than their snapshot.
#[test]
fn rows_that_have_moved_are_not_missed() {
    let tiers = Tiers::sharded(&[]);
    let [mut client, mut other] = [(); 2].map(|()| tiers.coordinator.connect());
    tables(&mut client);
    for (number, look) in
        ["copy t0 to stdout", "declare c cursor for table t1; fetch all from c"].into_iter().enumerate()
    {
        other.ok(&format!("create table t{number} (id int primary key); insert into t{number} values (1)"));
        client.ok("begin isolation level repeatable read; table box");
        other.ok(&format!("alter table t{number} set tier hot distributed by (id)"));
        assert_eq!(client.err(look), "40001", "{look}");
        client.ok("rollback");
    }
}

/// Write skew: each transaction empties one account after reading the other.
#[test]
fn local_cursor_reads_are_validated_for_a_remote_commit() {
    let tiers = Tiers::sharded(&[]);
    let [mut client, mut other] = [(); 2].map(|()| tiers.coordinator.connect());
    tables(&mut client);
    client.ok("begin; declare c cursor for select amount from box where id = 1");
    assert_eq!(client.ok("fetch all from c").value(), "100");
    other.ok("begin; select amount from purse where id = 1; update box set amount = 0 where id = 1; commit");
    client.ok("update purse set amount = 0 where id = 1");
    assert_eq!(client.err("commit"), "40001");
}

#[test]
fn shards_apply_the_configured_commit_wait() {
    let tiers = Tiers::sharded(&["cluster.commit_wait=300"]);
    let mut client = tiers.coordinator.connect();
    tables(&mut client);
    for rows in ["id = 1", "true"] {
        eventually(60, "a commit takes at least the wait", || {
            let start = Instant::now();
            client.ok(&format!("update step set n = n + 1 where {rows}"));
            start.elapsed() >= Duration::from_millis(300)
        });
    }
}
