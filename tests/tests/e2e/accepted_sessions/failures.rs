//! A session depends only on the instances that it uses.

use std::time::{Duration, Instant};

use cairn_tests::client::failure;
use cairn_tests::{Cluster, eventually, number};
use tokio_postgres::NoTls;
use tokio_postgres::error::SqlState;

use super::Bank;

/// Logs in with a password, runs a statement and returns the process ID.
fn log_in(cluster: &Cluster, password: &str, statement: &str) -> Result<i32, tokio_postgres::Error> {
    let target =
        format!("host=127.0.0.1 port={} user=clerk dbname=cairn password={password}", cluster.instances[1].port());
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime").block_on(async {
        let (client, connection) = tokio_postgres::connect(&target, NoTls).await?;
        tokio::spawn(connection);
        client.batch_execute(statement).await?;
        Ok(client.query_one("select pg_backend_pid()", &[]).await?.get(0))
    })
}

/// `CAIRN_SECONDS` is the length of a pause, which must stay well below the catalog lease.
#[test]
fn an_owner_serves_logins_while_all_other_replica_sets_are_paused() {
    let pause = Duration::from_secs(number("CAIRN_SECONDS", 1));
    let logins = 20 * pause.as_secs();
    let mut bank = Bank::start(1);
    bank.admin.ok("create role clerk login password 'secret'; grant all on account to clerk");
    // The rule of another instance applies to the whole cluster.
    bank.cluster.instances[2].set_parameter("instance.pg.auth", "scram-sha-256");
    bank.cluster.instances[2].set_parameter("instance.pg.password", "first");
    bank.cluster.instances[2].restart().expect("the instance restarts");
    eventually(60, "the owner requires passwords", || {
        log_in(&bank.cluster, "wrong", "").is_err_and(|error| error.code() == Some(&SqlState::INVALID_PASSWORD))
    });
    let (block, mut done) = (format!("begin; {}; commit", bank.deposit(0)), 0);
    // A slow machine needs several pauses. The DDL before each waits for the owner's link.
    while done < logins {
        bank.admin.ok("grant all on account to clerk");
        eventually(60, "the owner coordinates", || log_in(&bank.cluster, "secret", "").is_ok_and(|it| it < 1 << 30));
        let signal = |signal| [0, 2].map(|instance| bank.cluster.instances[instance].signal(signal));
        signal(libc::SIGSTOP);
        let paused = Instant::now();
        while done < logins && paused.elapsed() < pause {
            log_in(&bank.cluster, "secret", &block).expect("the owner needs no other replica set");
            done += 1;
        }
        println!("{done} logins after a pause of {:?}", paused.elapsed());
        signal(libc::SIGCONT);
    }
    assert_eq!(bank.balances()[0], logins.to_string());
}

#[test]
fn sessions_survive_the_catalog_leader_unless_they_are_on_it() {
    let mut bank = Bank::start(3);
    let leader = bank.cluster.leader();
    let mut survivors = [(leader + 1) % 3, (leader + 2) % 3, 3, 4].map(|at| bank.cluster.connect_accepted(at));
    for client in &mut survivors {
        client.ok("set app.name = 'kept'; prepare notes as select count(*) from note; execute notes");
    }
    let [mut idle, mut waiting] = [3, 4].map(|instance| bank.cluster.connect_accepted(instance));
    idle.ok(&format!("begin; {}; {}; select pg_advisory_lock(1)", bank.deposit(0), bank.deposit(1)));
    waiting.ask("select pg_advisory_lock(1)");
    bank.admin.until_blocked(waiting.key);
    bank.cluster.instances[leader].kill();
    assert_eq!([idle, waiting].map(|mut it| failure(&it.read().expect("an error").body).code), ["57P01", "40003"]);
    for client in &mut survivors {
        for statement in [format!("{}; {}", bank.deposit(0), bank.deposit(1)), "execute notes".to_owned()] {
            eventually(60, "the session continues", || {
                client.query(&statement).inspect_err(|error| assert!(error.is_retryable(), "{error}")).is_ok()
            });
        }
        assert_eq!(client.ok("show app.name").text(), "kept");
    }
    bank.admin = bank.cluster.connect(3);
    assert_eq!(bank.balances(), ["4", "4"]);
    survivors.iter().for_each(|client| bank.admin.until_session(client.key, "state = 'idle'"));
}

#[test]
fn a_block_ends_even_if_its_handover_fails() {
    let mut bank = Bank::start(1);
    let cases = [("commit", "57014", b'I'), ("rollback", "ok", b'I'), ("select from note", "57014", b'E')];
    let mut blocks = Vec::new();
    for (id, (case, is_extended)) in (1..).zip(cases.into_iter().flat_map(|case| [(case, false), (case, true)])) {
        let mut client = bank.cluster.connect_accepted(1);
        client.ok(&format!("set cairn.handover_position = 2; begin; update account set n = 1 where id = {id}"));
        client.ok("set statement_timeout = 100");
        blocks.push((client, case, is_extended));
    }
    bank.cluster.instances[0].kill();
    for (mut client, (statement, outcome, status), is_extended) in blocks {
        let (_, error) = if is_extended { client.run_extended(statement, None) } else { client.run(statement) };
        assert_eq!((error.as_ref().map_or("ok", |error| &error.code), client.status), (outcome, status), "{statement}");
    }
    bank.cluster.instances[0].restart().expect("the instance restarts");
    assert_eq!(bank.cluster.connect(0).ok("select sum(n) from account").text(), "0");
}
