//! Activity views, signals, connection limits and the audit log cover the sessions of all instances.

use cairn_tests::client::{cancel, failure};
use cairn_tests::{Client, eventually};

use super::Bank;
use crate::audit::Log;
use crate::certificates::{P256, configure, self_signed};

#[test]
fn sessions_are_visible_from_every_instance() {
    let mut bank = Bank::start(1);
    waits_and_signals(&mut bank);
    connection_limits(&mut bank);
    audit_and_tls(&mut bank);
}

fn waits_and_signals(bank: &mut Bank) {
    let [mut holder, mut observer] = [2, 2].map(|instance| bank.cluster.connect_accepted(instance));
    // The first statement waits on its own instance, and the second on the catalog leader.
    bank.admin.ok("select pg_advisory_lock(1)");
    holder.ok(&format!("begin; {}", bank.deposit(0)));
    let held = observer.ok("select pid, mode from pg_locks where relation = 'account'::regclass").text();
    assert_eq!(held, format!("{},RowExclusiveLock", holder.key.0));
    for (statement, blocker) in
        [(bank.deposit(0), holder.key.0), ("select pg_advisory_lock(1)".into(), bank.admin.key.0)]
    {
        let mut waiter = bank.cluster.connect_accepted(1);
        let process = waiter.key.0;
        for instance in 0..=3 {
            waiter.ask(&statement);
            observer.until_blocked(waiter.key);
            let row = format!("select query, pg_blocking_pids(pid) from pg_stat_activity where pid = {process}");
            eventually(60, "the blocker is shown", || observer.ok(&row).text() == format!("{statement},{{{blocker}}}"));
            let waiting = "select pid from pg_locks where not granted";
            eventually(60, "the lock is shown", || observer.ok(waiting).text() == process.to_string());
            match bank.cluster.instances.get(instance) {
                Some(server) => cancel(server.port(), waiter.key).expect("sent"),
                None => assert_eq!(observer.ok(&format!("select pg_cancel_backend({process})")).text(), "t"),
            }
            assert_eq!(waiter.outcome(), "57014");
        }
    }
    bank.admin.ok("create role clerk login");
    let mut clerk = Client::connect_as(bank.cluster.instances[1].port(), "clerk", "cairn").expect("the role exists");
    let terminate = format!("select pg_terminate_backend({}, 60000)", holder.key.0);
    assert_eq!(clerk.err(&terminate), "42501");
    let query = format!("select query from pg_stat_activity where pid = {}", holder.key.0);
    assert_eq!(clerk.ok(&query).text(), "<insufficient privilege>");
    assert_eq!(observer.ok(&terminate).text(), "t");
    assert_eq!(failure(&holder.read().expect("an error").body).code, "57P01");
    assert_eq!(bank.balances(), ["0", "0"]);
}

fn connection_limits(Bank { cluster, admin, .. }: &mut Bank) {
    let connect =
        |instance: usize, user, database| Client::connect_as(cluster.instances[instance].port(), user, database);
    admin.ok("create role pair login connection limit 2");
    admin.ok("create database small connection limit 2");
    for (user, database) in [("pair", "cairn"), ("clerk", "small")] {
        let [first, _second] = [1, 2].map(|instance| connect(instance, user, database).expect("below the limit"));
        for instance in 0..3 {
            assert!(connect(instance, user, database).is_err_and(|error| error.to_string().contains("53300")));
        }
        drop(first);
        eventually(60, "a place is free", || connect(2, user, database).is_ok());
    }
    admin.ok("create database doomed owner clerk");
    let mut inside = connect(1, "postgres", "doomed").expect("the database exists");
    assert_eq!(connect(0, "clerk", "cairn").expect("the role exists").err("drop database doomed (force)"), "42501");
    admin.ok("drop database doomed (force)");
    assert_eq!(failure(&inside.read().expect("an error").body).code, "57P01");
}

fn audit_and_tls(bank: &mut Bank) {
    bank.admin.ok("alter role clerk set cairn.audit = 'write'; grant all on account, note to clerk");
    let directory = tempfile::tempdir().expect("a temporary directory");
    self_signed(directory.path(), "server", P256, "");
    configure(&mut bank.cluster.instances[1], "pg", directory.path(), "server");
    let [leader, own] = [0, 1].map(|instance| Log::start(&mut bank.cluster.instances[instance]));
    drop(bank.cluster.connect_accepted(1));
    let (deposit, tls) = (bank.deposit(0), "select ssl from pg_stat_ssl where pid = pg_backend_pid()");
    let output =
        bank.cluster.instances[1].psql(&["-At", "-U", "clerk", "-c", &deposit, "-c", "delete from note", "-c", tls]);
    assert!(output.stdout.ends_with(b"t\n"), "{output:?}");
    let events = |log: &Log, instance: usize| -> Vec<String> {
        let of_clerk =
            log.flushed(&bank.cluster.instances[instance]).into_iter().filter(|event| event["user"] == "clerk");
        of_clerk.filter_map(|event| Some(event["statement"].as_str().or(event["event"].as_str())?.to_owned())).collect()
    };
    assert_eq!(events(&own, 1), ["login", &deposit, "commit"]);
    assert_eq!(events(&leader, 0), ["delete from note", "commit"]);
    eventually(60, "an instance without an audit log relays its clients", || !bank.cluster.connect(2).is_accepted());
}
