//! Connection admission: the session limit, the authentication timeout and idle polling. Also invalid startup settings.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use cairn_tests::client::{cancel, failure};
use cairn_tests::vitals::Vitals;
use cairn_tests::{Client, Server, eventually};

const SESSIONS: usize = 5;

#[test]
fn connection_limit_is_enforced() {
    let server = Server::start(&[&format!("instance.pg.connections_max={SESSIONS}")]);
    let mut clients: Vec<Client> = (0..SESSIONS).map(|_| server.connect()).collect();
    assert_eq!(clients[0].ok("show max_connections").value(), SESSIONS.to_string());
    let refused = server.try_connect().err().expect("no room").to_string();
    assert_eq!(refused, "53300: sorry, too many clients already");
    // A cancel request needs no connection slot.
    clients[0].ask("select pg_sleep(60)");
    let key = clients[0].key;
    clients[1].until_active(key);
    cancel(server.port(), key).expect("the cancel request is delivered");
    let answers = clients[0].read_to_ready().expect("the statement ends");
    let error = answers.iter().find(|message| message.kind == b'E').expect("it was cancelled");
    assert_eq!(failure(&error.body).code, "57014");
    drop(clients.pop());
    eventually(10, "a place is free again", || server.try_connect().is_ok());
}

#[test]
fn silent_connections_are_limited() {
    let server = Server::start(&[&format!("instance.pg.connections_max={SESSIONS}")]);
    let _client = server.connect();
    let _silent: Vec<_> = (0..2 * SESSIONS - 1).map(|_| connect(&server)).collect();
    let mut answer = Vec::new();
    connect(&server).read_to_end(&mut answer).expect("an answer");
    assert_eq!(failure(answer.get(5..).expect("a message")).code, "53300");
}

#[test]
fn silent_connections_time_out() {
    let server =
        Server::start(&[&format!("instance.pg.connections_max={SESSIONS}"), "instance.pg.authentication_timeout=2"]);
    let mut client = server.connect();
    assert_eq!(client.ok("show authentication_timeout").value(), "2s");
    let began = Instant::now();
    let mut silent: Vec<_> = (0..2 * SESSIONS - 1).map(|_| connect(&server)).collect();
    // A partial startup packet does not stop the timeout.
    silent[0].write_all(&[0, 0, 0, 50, 0, 3]).expect("written");
    for stream in &mut silent {
        let mut rest = Vec::new();
        stream.read_to_end(&mut rest).expect("closed in time");
        assert!(rest.is_empty(), "{rest:?}");
    }
    assert!(began.elapsed() >= Duration::from_secs(2), "they had two seconds");
    eventually(10, "there is room again", || server.try_connect().is_ok());
    client.ok("select 1");
}

#[test]
fn core_busy_polls_for_the_configured_time() {
    let long = Duration::from_secs(1);
    let server = Server::start(&[&format!("instance.pg.busy_poll={}", long.as_micros())]);
    let vitals = Vitals::new(server.pid());
    let began = Instant::now();
    server.connect().ok("select 1");
    let mut looks = 0;
    while began.elapsed() < long / 2 {
        assert!(!vitals.sleeps() || began.elapsed() >= long, "the core stopped polling too early, at check {looks}");
        looks += 1;
        std::thread::sleep(Duration::from_millis(5));
    }
    eventually(10, "the idle core sleeps", || vitals.sleeps());
}

#[test]
fn idle_core_sleeps() {
    for configured in ["instance.pg.busy_poll=0", "instance.pg.busy_poll=50"] {
        let server = Server::start(&[configured]);
        let mut client = server.connect();
        client.ok("select 1");
        eventually(10, "it sleeps", || Vitals::new(server.pid()).sleeps());
    }
}

/// Starts a server for one session, and a connection that has been asked for its password.
fn unfinished_login(timeout_seconds: u32) -> (Server, TcpStream) {
    let server = Server::start(&[
        "instance.pg.auth=scram-sha-256",
        "instance.pg.password=secret",
        &format!("instance.pg.authentication_timeout={timeout_seconds}"),
        "instance.pg.connections_max=1",
    ]);
    let mut half_open = connect(&server);
    let mut packet = 196_608_i32.to_be_bytes().to_vec();
    packet.extend_from_slice(b"user\0postgres\0\0");
    let length = i32::try_from(packet.len() + 4).expect("short");
    half_open.write_all(&[&length.to_be_bytes()[..], &packet].concat()).expect("written");
    let mut request = [0; 5];
    half_open.read_exact(&mut request).expect("asked for a password");
    assert_eq!(request[0], b'R');
    (server, half_open)
}

#[test]
fn an_unfinished_login_counts_towards_the_limit() {
    let (server, _half_open) = unfinished_login(600);
    assert!(server.try_connect().err().expect("no room").to_string().starts_with("53300"));
}

#[test]
fn authentication_times_out() {
    let (_server, mut half_open) = unfinished_login(3);
    let mut rest = Vec::new();
    half_open.read_to_end(&mut rest).expect("ended in time");
    let at = rest.windows(2).position(|bytes| bytes == b"SF").expect("an error");
    let reported = failure(&rest[at..]);
    assert_eq!(
        (reported.code.as_str(), reported.message.as_str()),
        ("57014", "canceling authentication due to timeout")
    );
}

#[test]
fn a_wrong_configuration_is_refused_at_the_start() {
    let server = Server::start(&[]);
    let wrong = [
        ("settings.lock_timeout=soon", "bad value \"soon\" for settings.lock_timeout in option -c: invalid value"),
        ("settings.lock_timout=5s", "unrecognized configuration parameter \"lock_timout\""),
        ("settings.server_version=9", "parameter \"server_version\" cannot be changed"),
        ("settings.default_table_access_method=heap", "must name an engine, not \"heap\""),
        ("instance.pg.connections_max=0", "must be from 1 to"),
        ("instance.pg.authentication_timeout=0", "must be from 1 to 600"),
    ];
    for (parameter, message) in wrong {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let mut command = server.command(0);
        command
            .arg("-c")
            .arg(parameter)
            .arg("-c")
            .arg(format!("instance.instance_dir={}", directory.path().join("data").display()));
        let output = command.stderr(std::process::Stdio::piped()).output().expect("the binary runs");
        let reported = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(1), "{parameter}: {reported}");
        assert!(reported.contains("cairn: ") && reported.contains(message), "{parameter}: {reported}");
    }
}

#[test]
fn startup_packet_cannot_set_read_only_parameters() {
    let server = Server::start(&[]);
    let mut stream = connect(&server);
    let mut packet = 196_608_i32.to_be_bytes().to_vec();
    packet.extend_from_slice(b"user\0postgres\0database\0postgres\0is_superuser\0off\0\0");
    let length = i32::try_from(packet.len() + 4).expect("short");
    stream.write_all(&[&length.to_be_bytes()[..], &packet].concat()).expect("written");
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).expect("refused");
    let at = answer.windows(2).position(|bytes| bytes == b"SF").expect("an error");
    assert_eq!(failure(&answer[at..]).code, "55P02");
}

fn connect(server: &Server) -> TcpStream {
    let stream = TcpStream::connect(("127.0.0.1", server.port())).expect("connected");
    stream.set_read_timeout(Some(Duration::from_secs(120))).expect("a positive duration");
    stream
}
