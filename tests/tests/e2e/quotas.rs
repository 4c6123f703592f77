//! Quotas per role: memory, connections and transaction time, on each execution path.

use cairn_tests::client::{cancel, failure};
use cairn_tests::{Client, Server, eventually};

use crate::shards;
use crate::shell::{cairn, directory, fails};

/// Starts a server with the table `t`, which the role `alice` may use with these settings.
fn start(settings: &[&str]) -> (Server, Client) {
    let server = Server::start(&["instance.memory=true"]);
    let mut admin = server.connect();
    admin.ok("create user alice; create user bob; create role team; grant team to alice, bob");
    admin.ok("create table t (id int primary key, v text); grant all on t to team");
    for setting in settings {
        admin.ok(&format!("alter role alice set {setting}"));
    }
    (server, admin)
}

fn login(server: &Server, user: &str) -> Client {
    Client::connect_as(server.port(), user, "postgres").expect("a login")
}

/// Returns a statement that inserts about a kilobyte per row.
fn insert(first: u32, rows: u32) -> String {
    format!("insert into t select i, repeat('x', 1000) from generate_series({first}, {}) i", first + rows - 1)
}

fn usage(admin: &mut Client, of: &Client) -> u64 {
    admin.ok(&format!("select pg_session_memory_usage({})", of.key.0)).value().parse().expect("a number")
}

#[track_caller]
fn assert_over_limit(client: &mut Client, user: &str, statement: &str) {
    let error = client.query(statement).err().unwrap_or_else(|| panic!("{statement} should have failed"));
    let expected = format!("memory limit exceeded for user \"{user}\"");
    assert_eq!((error.code.as_str(), error.message), ("53200", expected), "{statement}");
}

/// Reads until the server closes the connection, and returns the SQLSTATE of the last error.
fn last_error(client: &mut Client) -> String {
    let messages = std::iter::from_fn(|| client.read().ok());
    messages.filter(|message| message.kind == b'E').last().map(|error| failure(&error.body).code).unwrap_or_default()
}

#[test]
fn the_memory_limit_covers_all_sessions_of_the_login_role() {
    let (server, mut admin) = start(&["cairn.role_memory_limit = '2MB'"]);
    let [mut first, mut second, mut bob] = ["alice", "alice", "bob"].map(|user| login(&server, user));
    first.ok(&format!("begin; {}", insert(1, 1200)));
    assert!((1_200_000..2_000_000).contains(&usage(&mut admin, &first)));
    second.ok("set role team");
    assert_over_limit(&mut second, "alice", &insert(2001, 1200));
    second.ok(&insert(2001, 10));
    bob.ok(&insert(10_001, 3000));
    assert_eq!(bob.ok(&format!("select pg_session_memory_usage({})", first.key.0)).text(), "null");
    assert_eq!(admin.ok("select pg_session_memory_usage(-1)").text(), "null");

    // A savepoint recovers the transaction, and its commit frees the memory for the other session.
    first.ok("savepoint s");
    assert_over_limit(&mut first, "alice", &insert(4001, 1200));
    first.ok("rollback to s; commit");
    assert_eq!([usage(&mut admin, &first), usage(&mut admin, &second)], [0, 0]);
    second.ok(&insert(3001, 1200));
    assert_eq!(admin.ok("select count(*) from t").value(), "5410");

    let rows: String = (20_001..24_000).map(|id| format!("{id}\t{}\n", "y".repeat(1000))).collect();
    assert_eq!(second.run_copy("copy t from stdin", Some(&rows)).1.expect("an error").code, "53200");
    let statements = [
        "select length(repeat('x', 50000000))",
        "select length(string_agg(v, '')) from t",
        "set local cairn.executor = short; select v from t order by v || id",
        "declare held cursor with hold for select * from t limit 3000",
        "do $$ begin for i in 1..5000 loop execute format('prepare p%s as select 1', i); end loop; end $$",
    ];
    for statement in statements {
        assert_over_limit(&mut second, "alice", statement);
        second.ok("deallocate all");
        eventually(60, statement, || usage(&mut admin, &second) == 0);
    }
}

#[test]
fn memory_is_released_after_an_error_a_cancel_and_a_disconnect() {
    let (server, mut admin) = start(&["cairn.role_memory_limit = '2MB'"]);
    let mut alice = login(&server, "alice");
    let fill = format!("begin; {}", insert(1, 1200));
    alice.ok(&fill);
    assert_eq!(alice.err("select 1 / 0"), "22012");
    assert_eq!(usage(&mut admin, &alice), 0);
    alice.ok("rollback");

    alice.ask(&format!("{}; select pg_sleep(600)", insert(1, 1200)));
    let sleeps = "select count(*) from pg_stat_activity where wait_event = 'PgSleep'";
    eventually(60, "the session sleeps", || admin.ok(sleeps).value() == "1");
    assert!(usage(&mut admin, &alice) > 0);
    cancel(server.port(), alice.key).expect("a cancel request");
    assert_eq!(alice.outcome(), "57014");
    assert_eq!(usage(&mut admin, &alice), 0);

    // The other session keeps the role's counter alive.
    let mut other = login(&server, "alice");
    alice.ok(&fill);
    drop(alice);
    let sessions = "select count(*) from pg_stat_activity where usename = 'alice'";
    eventually(60, "the session ends", || admin.ok(sessions).value() == "1");
    other.ok(&fill);
}

#[test]
fn an_analytical_query_is_charged_and_spills() {
    let (server, mut admin) = start(&["cairn.role_memory_limit = '8MB'"]);
    let mut alice = login(&server, "alice");
    alice.ok("set cairn.executor = analytics");
    let groups = "select count(*) from (select i * 7::bigint from generate_series(1, 400000) i group by 1) s";
    assert_eq!(alice.ok(groups).value(), "400000");
    eventually(60, "the query has ended", || usage(&mut admin, &alice) == 0);

    alice.ok("begin; declare c cursor for select i from generate_series(1, 100000) i order by -i; fetch 1 from c");
    assert!(usage(&mut admin, &alice) > 0);
    alice.ok("commit");
    eventually(60, "the cursor's query has ended", || usage(&mut admin, &alice) == 0);
}

#[test]
fn only_superusers_change_quotas() {
    let (server, mut admin) = start(&["cairn.role_memory_limit = '2MB'"]);
    admin.ok("alter role alice createrole createdb");
    let mut alice = login(&server, "alice");
    for name in ["role_memory_limit", "role_connection_limit", "transaction_timeout_max", "memory_budget"] {
        let attempts = [
            format!("set cairn.{name} = 0"),
            format!("select set_config('cairn.{name}', '0', false)"),
            format!("alter role alice set cairn.{name} = 0"),
            format!("alter role alice reset cairn.{name}"),
        ];
        for attempt in attempts {
            assert_eq!(alice.err(&attempt), "42501", "{attempt}");
        }
        let mut psql = server.client_program("psql");
        let output = psql.args(["-U", "alice", "-c", ""]).env("PGOPTIONS", format!("-c cairn.{name}=0")).output();
        assert!(String::from_utf8_lossy(&output.expect("psql can be run").stderr).contains("permission denied"));
    }
    alice.ok("alter role alice reset all; reset all");
    assert_eq!(alice.ok("show cairn.role_memory_limit").value(), "2MB");
    assert_eq!(login(&server, "alice").ok("show cairn.role_memory_limit").value(), "2MB");
    assert_eq!(admin.err("alter role alice set cairn.role_memory_limit = '1 parsec'"), "22023");
    assert_eq!(admin.err("alter system set cairn.role_connection_limit = -2"), "22023");
}

#[test]
fn the_connection_limit_is_a_default_that_spares_superusers() {
    let (server, mut admin) = start(&[]);
    admin.ok("alter role bob connection limit 2; create user root superuser");
    admin.ok("alter system set cairn.role_connection_limit = 1");
    let mut sessions: Vec<_> = ["bob", "bob", "root", "root", "postgres", "alice"].map(|it| login(&server, it)).into();
    for user in ["alice", "bob"] {
        let error = Client::connect_as(server.port(), user, "postgres").err().expect("a refusal").to_string();
        assert!(error.contains("53300") && error.contains(&format!("for role \"{user}\"")), "{error}");
    }
    sessions.pop();
    eventually(60, "the session ends", || Client::connect_as(server.port(), "alice", "postgres").is_ok());
}

#[test]
fn the_transaction_timeout_ends_the_session_wherever_it_is() {
    let (server, mut admin) = start(&["cairn.transaction_timeout_max = '200ms'"]);
    admin.ok("insert into t values (0, 'locked')");
    let mut holder = server.connect();
    holder.ok("begin; select from t where id = 0 for update");
    let catches = "do $$ begin loop begin perform pg_sleep(600); exception when others then end; end loop; end $$";
    let endings = [
        "",
        "select pg_sleep(600)",
        "update t set v = '' where id = 0",
        "select count(*) from generate_series(1, 100000000000)",
        "do $$ begin loop end loop; end $$",
        "savepoint s; select 1 / 0",
        "copy t from stdin",
        catches,
    ];
    for (id, ending) in endings.into_iter().enumerate() {
        let mut alice = login(&server, "alice");
        alice.ask(&format!("begin; set transaction_timeout = '1h'; insert into t values ({id} + 1); {ending}"));
        assert_eq!(last_error(&mut alice), "25P04", "{ending}");
    }
    assert_eq!(admin.ok("select count(*) from t").value(), "1");

    // The timeout does not run between transactions: this session is idle while the next one times out.
    let [mut idle, mut bob] = ["bob", "bob"].map(|user| login(&server, user));
    idle.ok("set transaction_timeout = 2000");
    bob.ask("set transaction_timeout = 2500; begin");
    assert_eq!(last_error(&mut bob), "25P04");
    assert_eq!(idle.ok("show transaction_timeout").value(), "2s");
}

#[test]
fn quotas_apply_on_reader_cores_and_shards() {
    let server = shards::start(2);
    let mut admin = server.connect();
    admin.ok("alter system set cairn.role_memory_limit = '2MB'");
    // Only the shard that stores the row evaluates the function.
    let large = "select length(repeat('x', 50000000 + id)) from account where id = 1";
    assert_over_limit(&mut server.connect(), "postgres", large);
    assert_over_limit(&mut shards::offloaded_session(&server, &mut admin), "postgres", large);
    admin.ok("alter system reset all");
    assert_eq!(admin.ok(large).value(), "50000001");

    admin.ok("set cairn.transaction_timeout_max = 0");
    admin.ok("alter system set cairn.transaction_timeout_max = '3s'");
    let mut offloaded = shards::offloaded_session(&server, &mut admin);
    offloaded.ask("select count(*) from account, generate_series(1, 100000000000) where id = 1");
    assert_eq!(last_error(&mut offloaded), "25P04");
}

#[test]
fn quotas_apply_in_an_embedded_database() {
    let directory = directory();
    let embedded = |setting, sql| cairn(directory.path(), &["sql", "--memory", "-c", setting, "-c", sql]);
    let large = "create table t as select repeat('x', 1000) from generate_series(1, 3000)";
    fails(&mut embedded("alter system set cairn.role_memory_limit = '1MB'", large), "memory limit exceeded");
    fails(&mut embedded("set transaction_timeout = 100", "select pg_sleep(600)"), "transaction timeout");
}
