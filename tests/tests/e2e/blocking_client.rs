//! The blocking client, and the admin socket that it uses to attach to a server.

use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use cairn_client::{Config, Connection, Event, Host, Result, ToSql, TransactionStatus};
use cairn_tests::{Cluster, Server, eventually};

use crate::certificates::{P256, configure, self_signed, signed};

const PASSWORD: [(&str, &str); 2] = [("instance.pg.auth", "scram-sha-256"), ("instance.pg.password", "p@ss word")];

fn connect(server: &Server, login: &str, options: &str) -> Result<Connection> {
    Connection::connect(&Config::from_url(&format!("postgres://{login}@127.0.0.1:{}/?{options}", server.port()))?)
}

fn attach(server: &Server) -> Result<Connection> {
    Connection::connect(&Config::new(Host::Socket(server.data().join("admin.sock"))))
}

fn code<T: std::fmt::Debug>(result: Result<T>) -> String {
    result.expect_err("the call fails").code().to_owned()
}

#[test]
fn parameters_and_results_are_typed() -> Result<()> {
    let server = Server::start(&[]);
    let mut connection = connect(&server, "postgres", "application_name=a%20b")?;
    assert_eq!(connection.parameter("application_name"), Some("a b"));
    connection.execute("CREATE TABLE t (id bigint PRIMARY KEY, day date, price numeric, data bytea, tags text[])")?;
    let insert = "INSERT INTO t VALUES (?, ?, ?, ?, ?)";
    connection.execute_with(insert, &[&1, &"2026-01-31", &1.5, &vec![0_u8, 255], &vec!["'; --", "?"]])?;
    connection.execute_with(insert, &[&2_i64, &None::<&str>, &None::<i32>, &None::<Vec<u8>>, &None::<&str>])?;
    assert_eq!(code(connection.execute_with(insert, &[&3])), "08P01");
    assert_eq!(code(connection.execute_with("SELECT $1::int", &[&vec![1]])), "42804");
    assert_eq!(code(connection.execute("SELECT '\0'")), "22023");

    let rows = connection.query("SELECT id, day::text, data, tags FROM t ORDER BY id", &[])?;
    assert_eq!((rows[0].get("id"), rows[0].get("day"), rows[1].get("day")), (1_i64, "2026-01-31", None::<&str>));
    assert_eq!((rows[0].get("data"), rows[0].get("tags")), (vec![0_u8, 255], vec!["'; --", "?"]));
    assert_eq!((code(rows[0].try_get::<i32>("id")), code(rows[0].try_get::<i32>(9))), ("42804".into(), "42703".into()));
    assert_eq!(connection.query_text("SELECT price FROM t WHERE id = $1", &[Some("1")])?[0].text(0), Some("1.5"));

    // The cached parameter types do not survive a schema change that contradicts them.
    let select = "SELECT * FROM t WHERE id = $1";
    assert_eq!(connection.query(select, &[&1_i64])?.len(), 1);
    connect(&server, "postgres", "")?.execute("DROP TABLE t; CREATE TABLE t AS SELECT 'one' AS id")?;
    assert_eq!(connection.query(select, &[&"one"])?[0].get::<&str>(0), "one");

    let statement = connection.prepare("SELECT generate_series(1, $1::int)")?;
    assert_eq!(connection.run(&statement, &[&5_000])?.rows().take(2).count(), 2);
    assert_eq!(connection.run_text(&statement, &[Some("3")])?.count()?, 3);
    assert_eq!(code(connect(&server, "postgres", "")?.run(&statement, &[&1]).map(drop)), "26000");
    drop(statement);
    assert!(connection.query("SELECT name FROM pg_prepared_statements WHERE name <> ''", &[])?.is_empty());
    Ok(())
}

#[test]
fn responses_report_everything() -> Result<()> {
    let server = Server::start(&[]);
    let mut connection = connect(&server, "postgres", "")?;
    let mut response = connection.simple_query("BEGIN; DROP TABLE IF EXISTS t; SELECT 1 AS n; SELECT nope")?;
    let mut seen = Vec::new();
    let error = loop {
        match response.next_event() {
            Ok(Some(Event::Complete(tag))) => seen.push(tag.as_str().to_owned()),
            Ok(Some(Event::Notice(notice))) => seen.push(notice.severity),
            Ok(Some(Event::Columns(columns))) => seen.push(columns[0].name().to_owned()),
            Ok(Some(Event::Row(row))) => seen.push(row.get(0)),
            other => break other.expect_err("the last statement fails"),
        }
    };
    drop(response);
    assert_eq!(seen, ["BEGIN", "NOTICE", "DROP TABLE", "n", "1", "SELECT 1"]);
    assert_eq!((error.code(), error.diagnostic().position), ("42703", Some(54)));
    assert_eq!(connection.transaction_status(), TransactionStatus::Failed);
    connection.rollback();

    connection.execute("LISTEN events")?;
    assert_eq!(connection.next_notification(Duration::from_millis(1))?, None);
    server.connect().ok("NOTIFY events, 'hello'");
    assert_eq!(connection.next_notification(Duration::from_secs(60))?.expect("a notification").payload, "hello");

    let cancel = connection.cancel_handle();
    let sleeper = std::thread::spawn(move || code(connection.execute("SELECT pg_sleep(600)")));
    eventually(60, "the statement is cancelled", || cancel.cancel().is_ok() && sleeper.is_finished());
    assert_eq!(sleeper.join().expect("no panic"), "57014");
    Ok(())
}

#[test]
fn pipelines_and_copy_do_not_deadlock() -> Result<()> {
    let server = Server::start(&[]);
    let mut connection = connect(&server, "postgres", "")?;
    connection.execute("CREATE TABLE t (id int PRIMARY KEY, body text)")?;
    // Both the requests and the results exceed the socket buffers.
    let (ids, body): (Vec<i32>, _) = ((0..400).collect(), "x".repeat(50_000));
    let rows = || ids.iter().map(|id| -> [&(dyn ToSql + Sync); 2] { [id, &body] });
    let insert = "INSERT INTO t VALUES (?, ?) RETURNING body";
    assert_eq!(code(connection.execute_many(insert, rows().take(3).chain(rows()))), "23505");
    assert_eq!(connection.execute_many(insert, rows())?, 400);

    let mut text = Vec::new();
    assert_eq!(connection.copy_out("COPY (SELECT id + 400, 'b' FROM t) TO STDOUT", &mut text)?, 400);
    assert_eq!(connection.copy_in("COPY t FROM STDIN", &text[..])?, 400);
    assert_eq!(code(connection.copy_in("COPY t FROM STDIN", &b"900\ta\nbad\ta\n"[..])), "22P02");
    assert_eq!(code(connection.execute("COPY t FROM STDIN")), "57014");
    assert_eq!(code(connection.query("COPY t FROM STDIN", &[])), "57014");
    assert_eq!(code(connection.execute("COPY (SELECT 1) TO STDOUT")), "55000");
    assert_eq!(connection.execute("SELECT id FROM t")?, 800);
    Ok(())
}

#[test]
fn logins_use_scram_and_verify_certificates() -> Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let directory = directory.path();
    self_signed(directory, "ca", P256, "");
    self_signed(directory, "stranger", P256, "");
    let mut server = Server::prepare(&[]);
    PASSWORD.iter().for_each(|(key, value)| server.set_parameter(key, value));
    let login = "postgres:p%40ss%20word";
    let verify = |mode: &str, root: &str| format!("sslmode={mode}&sslrootcert={}/{root}.pem", directory.display());

    server.restart().expect("the server starts");
    assert!(!connect(&server, login, "")?.is_encrypted());
    assert_eq!(code(connect(&server, login, "sslmode=require")), "08001");
    assert_eq!(code(connect(&server, "postgres:wrong", "")), "28P01");
    assert_eq!(code(connect(&server, "postgres", "")), "28P01");
    assert_eq!(code(connect(&server, login, "nonsense=1")), "0A000");

    for (name, full) in [("IP:127.0.0.1", true), ("DNS:other.invalid", false)] {
        signed(directory, "server", P256, &format!("subjectAltName={name}"));
        configure(&mut server, "pg", directory, "server");
        server.restart().expect("the server starts");
        assert!(connect(&server, login, "")?.is_encrypted());
        assert_eq!(code(connect(&server, login, &verify("verify-ca", "stranger"))), "08001");
        assert_eq!(connect(&server, login, &verify("verify-full", "ca")).is_ok(), full);
        let large = "y".repeat(1 << 20);
        let rows = connect(&server, login, &verify("verify-ca", "ca"))?.query("SELECT $1::text", &[&large])?;
        assert!(rows[0].get::<&str>(0) == large);
    }
    Ok(())
}

#[test]
fn the_admin_socket_needs_no_password_and_has_reserved_sessions() -> Result<()> {
    let mut server = Server::prepare(&["instance.pg.connections_max=1"]);
    PASSWORD.iter().for_each(|(key, value)| server.set_parameter(key, value));
    // The second start replaces the socket of a killed server.
    (0..2).for_each(|_| server.restart().expect("the server starts"));
    let socket = server.data().join("admin.sock");
    assert_eq!(socket.metadata().expect("the socket exists").permissions().mode() & 0o777, 0o600);
    let _only = connect(&server, "postgres:p%40ss%20word", "")?;
    assert_eq!(code(connect(&server, "postgres:p%40ss%20word", "")), "53300");
    let mut reserved = [attach(&server)?, attach(&server)?, attach(&server)?];
    assert_eq!(reserved[0].parameter("is_superuser"), Some("on"));
    assert_eq!(code(attach(&server)), "53300");
    assert!(server.terminate().success());
    assert_eq!(code(reserved[1].execute("SELECT 1")), "57P01");
    assert!(!socket.exists());
    Ok(())
}

#[test]
fn a_follower_forwards_its_admin_socket() -> Result<()> {
    let cluster = Cluster::start_with(2, &PASSWORD);
    let (leader, follower) = (&cluster.instances[cluster.leader()], &cluster.instances[1 - cluster.leader()]);
    attach(follower)?.execute("CREATE TABLE t AS SELECT 1")?;
    assert_eq!(attach(leader)?.execute("SELECT * FROM t")?, 1);
    assert_eq!(code(connect(follower, "postgres", "")), "28P01");
    Ok(())
}
