//! The wire protocol without a driver: message order, error recovery, cancellation, COPY, portals and SCRAM.

use std::thread;

use cairn_tests::client::{Message, cancel, failure};
use cairn_tests::frames::{bind, bind_binary, describe, execute, parse, parse_as, sync};
use cairn_tests::tools::require_program;
use cairn_tests::{Client, Server};

fn kinds(messages: &[Message]) -> String {
    messages.iter().map(|message| char::from(message.kind)).collect()
}

fn server_with_table() -> (Server, Client) {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create table t (id int primary key, name text)");
    client.ok("insert into t values (1, 'one'), (2, 'two'), (3, 'three')");
    (server, client)
}

#[test]
fn pipelined_statements_answer_in_order() {
    let (_server, mut client) = server_with_table();
    let mut bytes = Vec::new();
    for id in 1..=3 {
        let statement = format!("select name from t where id = {id}");
        bytes.extend([parse(&statement), bind(), execute(0), sync()].concat());
    }
    client.write(&bytes).expect("sent");
    for name in ["one", "two", "three"] {
        let messages = client.read_to_ready().expect("answered");
        assert_eq!(kinds(&messages), "12DCZ");
        assert!(messages[2].body.ends_with(name.as_bytes()));
    }
}

#[test]
fn after_an_error_messages_are_skipped_to_sync() {
    let (_server, mut client) = server_with_table();
    let work = [parse("select 1/0"), bind(), execute(0), parse("insert into t values (9)"), bind(), execute(0), sync()];
    client.write(&work.concat()).expect("sent");
    let messages = client.read_to_ready().expect("answered");
    assert!(kinds(&messages).ends_with("EZ"), "{}", kinds(&messages));
    assert_eq!(failure(&messages[messages.len() - 2].body).code, "22012");
    assert_eq!(client.ok("select count(*) from t where id between 1 and 10").value(), "3");
}

#[test]
fn statements_of_one_query_are_one_transaction() {
    let (_server, mut client) = server_with_table();
    let (answers, failed) = client.run("insert into t values (4); insert into t values (1); insert into t values (5)");
    assert_eq!(answers.len(), 1);
    assert_eq!(failed.expect("a duplicate key").code, "23505");
    assert_eq!(
        client.ok("select count(*) from t where id between 1 and 10").value(),
        "3",
        "the first insert is undone"
    );
    let (_, failed) = client.run("insert into t values (4); commit; insert into t values (1)");
    assert_eq!(failed.expect("a duplicate key").code, "23505");
    assert_eq!(
        client.ok("select count(*) from t where id between 1 and 10").value(),
        "4",
        "COMMIT ends the implicit block"
    );
    assert_eq!(client.status, b'I');
}

#[test]
fn multi_statement_query_is_an_implicit_transaction_block() {
    let (_server, mut client) = server_with_table();
    assert_eq!(client.err("set transaction read only; insert into t values (4)"), "25006");
    assert_eq!(
        client.ok("set transaction isolation level read committed; show transaction_isolation").value(),
        "read committed"
    );
    assert_eq!(client.ok("lock table t; declare c cursor for select max(id) from t; fetch c").value(), "3");
    assert_eq!(client.err("fetch c"), "34000");
    assert_eq!(client.err("savepoint a; select 1"), "25P01");
    assert_eq!(client.err("lock table t"), "25P01");
    assert_eq!(client.status, b'I');
}

#[test]
fn multi_statement_query_with_cached_plans_keeps_its_errors_and_positions() {
    let (_server, mut client) = server_with_table();
    client.ok("create sequence s");
    let message = |id: i32, last: &str| format!("select nextval('s'); select 'é;' from t where id = {id} ;; {last}");
    for id in 1..=3 {
        assert_eq!(client.ok(&message(id, &format!("select {id} + 1"))).value(), (id + 1).to_string());
    }
    // No statement runs before a syntax error, although the first two are not parsed again.
    assert_eq!(client.err(&message(2, "selec 1")), "42601");
    assert_eq!(client.ok("select currval('s')").value(), "3");
    let text = message(2, "select missing");
    let position = text.chars().count() - "missing".len() + 1;
    assert_eq!(client.query(&text).unwrap_err().position as usize, position);
    // A statement that has parsed before is bound again, and then reports its own position.
    client.ok("alter table t rename id to other");
    let position = text.chars().position(|letter| letter == '=').unwrap() - "id ".len() + 1;
    assert_eq!(client.query(&text).unwrap_err().position as usize, position);
}

#[test]
fn status_follows_the_transaction() {
    let (_server, mut client) = server_with_table();
    client.ok("begin");
    assert_eq!(client.status, b'T');
    assert_eq!(client.err("select 1/0"), "22012");
    assert_eq!(client.status, b'E');
    assert_eq!(client.err("select 1"), "25P02");
    assert_eq!(client.ok("commit").tag, "ROLLBACK");
    assert_eq!(client.status, b'I');
}

#[test]
fn settings_changed_by_functions_are_reported() {
    let (_server, mut client) = server_with_table();
    client.ok("create function named(name text) returns int language plpgsql as
               $$ begin perform set_config('application_name', name, false); return 1; end $$");
    client.ok("create function one() returns int language plpgsql as 'begin return 1; end'");
    let mut last_reported = |text: &str| {
        client.ask(text);
        let messages = client.read_to_ready().expect("an answer");
        let values = messages.iter().filter(|message| message.kind == b'S');
        let mut values = values.filter_map(|message| message.body.strip_prefix(b"application_name\0"));
        values.next_back().map(|value| String::from_utf8_lossy(value).trim_end_matches('\0').to_owned())
    };
    assert_eq!(last_reported("select named('inside')").as_deref(), Some("inside"));
    assert_eq!(
        last_reported("select set_config('application_name', 'before', false), one()").as_deref(),
        Some("before")
    );
    assert_eq!(last_reported("select named('lost'); select 1 / 0").as_deref(), Some("before"));
    assert_eq!(last_reported("select named('first'); set application_name = 'second'").as_deref(), Some("second"));
}

#[test]
fn portals_stop_at_their_row_limit() {
    let (_server, mut client) = server_with_table();
    let query = "select id from t where id between 1 and 10 order by id";
    client.ok("begin");
    client.write(&[parse(query), bind(), execute(2), execute(2), sync()].concat()).expect("sent");
    assert_eq!(kinds(&client.read_to_ready().expect("answered")), "12DDsDCZ");
    client.ok("commit");
}

#[test]
fn a_portal_returns_every_row_of_a_result_that_is_too_large_to_buffer() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create table wide (id int primary key, pad text);
               insert into wide select id, repeat(md5(id::text), 1000) from generate_series(1, 200) id");
    // For one of these counts, it is the last row that overflows the buffer.
    for count in [200, 130, 131, 132, 133, 134] {
        // This moves to the analytics executor at a call that the core has not run.
        client.ok("select md5(repeat(pad, 3)) from wide where id < 20");
        let query = parse(&format!("select id, pad from wide where id <= {count}"));
        client.write(&[query, bind(), execute(1), execute(0), sync()].concat()).expect("sent");
        assert_eq!(kinds(&client.read_to_ready().expect("answered")), format!("12Ds{}CZ", "D".repeat(count - 1)));
    }
}

#[test]
fn a_write_whose_rows_come_in_portions_keeps_its_tag() {
    let (_server, mut client) = server_with_table();
    let insert = parse("insert into t select generate_series(101, 103) returning *");
    client.write(&[insert, bind(), execute(2), execute(2), sync()].concat()).expect("sent");
    let answers = client.read_to_ready().expect("answers");
    assert_eq!(kinds(&answers), "12DDsDCZ");
    // As in PostgreSQL, the tag counts only the rows of the last Execute.
    assert_eq!(answers[6].body, b"INSERT 0 1\0");
}

#[test]
fn cancel_ends_a_waiting_statement() {
    let (server, mut holder) = server_with_table();
    holder.ok("begin");
    holder.ok("update t set name = 'held' where id = 1");
    let mut waiter = server.connect();
    let key = waiter.key;
    let waiting = thread::spawn(move || waiter.query("update t set name = 'mine' where id = 1"));
    server.connect().until_blocked(key);
    cancel(server.port(), (key.0, key.1 ^ 1)).expect("a wrong secret is ignored");
    server.connect().until_blocked(key);
    assert!(!waiting.is_finished(), "a wrong secret cancels nothing");
    cancel(server.port(), key).expect("asked");
    assert_eq!(waiting.join().expect("the thread does not panic").expect_err("cancelled").code, "57014");
}

#[test]
fn copy_goes_in_and_out() {
    let (_server, mut client) = server_with_table();
    copy_in(&mut client, "copy t from stdin", b"10\tten\n11\t\\N\n\\.\n");
    copy_in(&mut client, "copy t from stdin with (format csv)", b"12,\"a,\"\"b\"\n13,\n");
    assert_eq!(
        copy_out(&mut client, "copy t to stdout with (format csv)"),
        "1,one\n2,two\n3,three\n10,ten\n11,\n12,\"a,\"\"b\"\n13,\n"
    );
    assert!(copy_out(&mut client, "copy t to stdout").contains("11\t\\N\n"));
    client.ask("copy t from stdin");
    assert_eq!(client.read().expect("answered").kind, b'G');
    client.send(b'f', b"changed my mind\0").expect("sent");
    let messages = client.read_to_ready().expect("answered");
    assert_eq!((kinds(&messages).as_str(), failure(&messages[0].body).code.as_str()), ("EZ", "57014"));
}

fn copy_in(client: &mut Client, statement: &str, data: &[u8]) {
    client.ask(statement);
    assert_eq!(client.read().expect("answered").kind, b'G', "{statement}");
    // CopyData messages need not end at line boundaries.
    for piece in data.chunks(3) {
        client.send(b'd', piece).expect("sent");
    }
    client.send(b'c', b"").expect("sent");
    let messages = client.read_to_ready().expect("answered");
    assert_eq!(kinds(&messages), "CZ", "{statement}: {:?}", failure(&messages[0].body));
}

fn copy_out(client: &mut Client, statement: &str) -> String {
    client.ask(statement);
    let messages = client.read_to_ready().expect("answered");
    let failed = messages.iter().find(|message| message.kind == b'E').map(|message| failure(&message.body));
    assert_eq!(failed, None, "{statement}");
    let data: Vec<_> =
        messages.iter().filter(|message| message.kind == b'd').flat_map(|message| message.body.clone()).collect();
    String::from_utf8(data).expect("text")
}

#[test]
fn scram_accepts_only_the_right_password() {
    let server = Server::start(&["instance.pg.auth=scram-sha-256", "instance.pg.password=open sesame"]);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let connect = async |password: &str| {
            let address = format!("host=127.0.0.1 port={} user=postgres password='{password}'", server.port());
            tokio_postgres::connect(&address, tokio_postgres::NoTls).await
        };
        let (client, connection) = connect("open sesame").await.expect("the right password");
        tokio::spawn(connection);
        client.simple_query("select 1").await.expect("answered");
        let Err(error) = connect("wrong").await else { panic!("a wrong password was accepted") };
        assert_eq!(error.code().expect("a SQLSTATE").code(), "28P01");
    });
    require_program("psql");
    let right = server.client_program("psql").env("PGPASSWORD", "open sesame").args(["-XAtc", "select 1"]).output();
    assert!(right.expect("psql can be run").status.success());
}

#[test]
fn system_user_names_the_method_and_the_role() {
    let server = Server::start(&["instance.pg.auth=scram-sha-256", "instance.pg.password=open sesame"]);
    require_program("psql");
    let ask = |options: &str| {
        let mut psql = server.client_program("psql");
        psql.env("PGPASSWORD", "open sesame").env("PGUSER", "postgres").env("PGOPTIONS", options);
        let output = psql.args(["-XAtqc", "reset all; select system_user"]).output().expect("psql can be run");
        String::from_utf8(output.stdout).expect("UTF-8")
    };
    assert_eq!(ask(""), "scram-sha-256:postgres\n");
    assert_eq!(ask("-c cairn.system_user=ldap:other"), "");
    let trusting = Server::start(&[]);
    let mut client = trusting.connect();
    client.ok("create table log (who text default system_user)");
    assert_eq!(client.ok("insert into log default values returning who is null").value(), "t");
    assert_eq!(client.ok("select system_user from (values (1)) t (system_user)").value(), "1");
}

#[test]
fn role_logs_in_with_its_own_password() {
    let server = Server::start(&["instance.pg.auth=scram-sha-256", "instance.pg.password=open sesame"]);
    require_program("psql");
    let ask = |user: &str, password: &str, text: &str| {
        let mut psql = server.client_program("psql");
        let output = psql.env("PGPASSWORD", password).args(["-XAt", "-U", user, "-c", text]).output();
        let output = output.expect("psql can be run");
        (output.status.success(), String::from_utf8(output.stdout).expect("text"))
    };
    let made = "CREATE ROLE clerk LOGIN PASSWORD 'abacus'; CREATE ROLE ghost PASSWORD 'boo'; CREATE ROLE shy LOGIN;
        CREATE ROLE late LOGIN PASSWORD 'abacus' VALID UNTIL '2001-01-01'; CREATE TABLE till (n int)";
    assert!(ask("postgres", "open sesame", made).0);
    assert_eq!(ask("clerk", "abacus", "SELECT current_user"), (true, "clerk\n".to_owned()));
    assert!(!ask("clerk", "abacus", "SELECT * FROM till").0, "it may not read");
    // A wrong password, the configured superuser password, a role without a password, an expired password, and a role
    // without LOGIN.
    for (user, password) in [
        ("clerk", "abacus2"),
        ("clerk", "open sesame"),
        ("shy", ""),
        ("shy", "x"),
        ("late", "abacus"),
        ("ghost", "boo"),
    ] {
        assert!(!ask(user, password, "SELECT 1").0, "{user} came in with {password:?}");
    }
}

/// The session is never idle between the statements of one message.
#[test]
fn side_effects_of_a_cursor_apply_before_the_next_statement() {
    let (_server, mut client) = server_with_table();
    client.ok("select pg_advisory_lock(1)");
    let answer = client.ok("begin; declare c cursor for select pg_advisory_unlock(1), set_config('app.x', 'set', true); \
                            fetch c; select count(*) || current_setting('app.x') from pg_locks where locktype = 'advisory'");
    assert_eq!(answer.value(), "0set");
}

#[test]
fn a_query_that_ends_at_the_row_limit_is_suspended_on_both_executors() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create table two (id int primary key); insert into two values (1), (2)");
    for executor in ["short", "analytics"] {
        client.ok(&format!("set cairn.executor = {executor}"));
        for (executes, expected) in [(execute(2), "12DDsCZ"), (execute(1).repeat(2), "12DsDsCZ")] {
            client.write(&[parse("table two"), bind(), executes, execute(1), sync()].concat()).expect("sent");
            let answers = client.read_to_ready().expect("answers");
            assert_eq!(kinds(&answers), expected, "{executor}");
            assert_eq!(answers[answers.len() - 2].body, b"SELECT 0\0");
        }
    }
}

#[test]
fn a_prepared_fetch_or_execute_describes_its_current_target() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("begin; declare c cursor for select 1; prepare p as select 1");
    for (name, text) in [("f", "fetch 1 from c"), ("e", "execute p")] {
        client.write(&[parse_as(name, text, &[]), sync()].concat()).expect("sent");
        assert_eq!(client.outcome(), "ok");
    }
    client.ok("close c; deallocate p; declare c cursor for select 1, 2; prepare p as select 1, 2");
    for name in ["f", "e"] {
        let messages = [describe(b'S', name), bind_binary("", name, &[]), describe(b'P', ""), execute(0), sync()];
        client.write(&messages.concat()).expect("sent");
        let responses = client.read_to_ready().expect("answered");
        let columns = responses.iter().filter(|it| matches!(it.kind, b'T' | b'D')).map(|it| it.body[1]);
        assert_eq!(columns.collect::<Vec<_>>(), [2, 2, 2], "{name}");
    }
}

#[test]
fn the_lower_bound_of_between_gives_a_parameter_its_type() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("prepare p as select g from generate_series(1, 9) g where g between $1 and $1 + $2");
    assert_eq!(client.ok("execute p(3, 2)").text(), "3;4;5");
}
