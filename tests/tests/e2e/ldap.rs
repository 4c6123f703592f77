//! Logins with cleartext passwords: LDAP roles against Debian's slapd, and Argon2 hashes.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use cairn_base::frame::{self, FRAME_HEADER_BYTES, FrameSeed};
use cairn_client::{Config, Connection};
use cairn_tests::client::failure;
use cairn_tests::frames::startup;
use cairn_tests::server::free_port;
use cairn_tests::tools::{require, tool};
use cairn_tests::{Cluster, Server, eventually};
use serde_json::{Value, json};

use crate::audit::{Log, curl};
use crate::certificates::{P256, configure, self_signed, signed};

/// The hash of `password` in the tests of Argon2's reference implementation.
pub(crate) const ARGON2: &str = "$argon2id$v=19$m=256,t=2,p=1$c29tZXNhbHQ$nf65EOgLrQMR/uIPnA4rEsF5h7TKyQwu9U1bMCHGi/4";

const DN_FORMAT: &str = "uid=$USER,dc=example";
/// A user name with every character that is special in a DN or a filter.
const ODD_NAME: &str = r#"#a,b+c="d"\<e>;*(ü) $USER"#;

const ENTRIES: &str = r#"dn: dc=example
objectClass: domain

dn: uid=alice,dc=example
objectClass: account
objectClass: simpleSecurityObject
userPassword: wonderland

dn: uid=\#a\,b\+c\=\"d\"\\\<e\>\;*(\C3\BC) $USER,dc=example
objectClass: account
objectClass: simpleSecurityObject
userPassword: odd

dn: ou=other,dc=example
objectClass: organizationalUnit

dn: uid=bob,ou=other,dc=example
objectClass: account
objectClass: simpleSecurityObject
userPassword: builder
"#;

/// A directory server with the certificate authority `ca.pem`. It accepts a name with an empty password.
struct Slapd {
    directory: tempfile::TempDir,
    process: Child,
    port: u16,
    tls_port: u16,
}

impl Slapd {
    fn start() -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path();
        self_signed(path, "ca", P256, "");
        signed(path, "slapd", P256, "subjectAltName=IP:127.0.0.1");
        let schema = tool("slapd/etc/ldap/schema");
        let settings = format!(
            "include \"{0}/core.schema\"\ninclude \"{0}/cosine.schema\"\nallow bind_anon_dn\n\
             TLSCertificateFile slapd.pem\nTLSCertificateKeyFile slapd.key\n\
             database ldif\nsuffix dc=example\ndirectory .\n",
            schema.display()
        );
        std::fs::write(path.join("slapd.conf"), settings).expect("write a file");
        std::fs::write(path.join("entries"), ENTRIES).expect("write a file");
        require(slapd(path).args(["-T", "add", "-f", "slapd.conf", "-l", "entries"]));
        let (port, tls_port) = (free_port(), free_port());
        let urls = format!("ldap://127.0.0.1:{port} ldaps://127.0.0.1:{tls_port}");
        let process = slapd(path).args(["-d", "0", "-f", "slapd.conf", "-h", &urls]).spawn().expect("slapd starts");
        let started = Self { directory, process, port, tls_port };
        let listens = |port| TcpStream::connect(("127.0.0.1", port)).is_ok();
        eventually(60, "slapd listens", || listens(port) && listens(tls_port));
        started
    }

    fn file(&self, name: &str) -> String {
        self.directory.path().join(name).display().to_string()
    }
}

impl Drop for Slapd {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn slapd(directory: &Path) -> Command {
    let mut command = Command::new(tool("slapd/usr/sbin/slapd"));
    command.env("LD_LIBRARY_PATH", tool("slapd/lib")).current_dir(directory).stdin(Stdio::null());
    command
}

fn use_directory(server: &mut Server, url: &str) {
    server.set_parameter("instance.ldap.connect", url);
    server.set_parameter("instance.ldap.dn_format", DN_FORMAT);
    server.set_parameter("instance.ldap.timeout_ms", "60000");
}

fn connect(server: &Server, user: &str, password: &str) -> cairn_client::Result<Connection> {
    let mut config = Config::default();
    (config.port, config.user, config.password) = (server.port(), user.to_owned(), Some(password.to_owned()));
    config.database = Some("postgres".to_owned());
    Connection::connect(&config)
}

/// Returns `ok` or the SQLSTATE.
pub(crate) fn log_in(server: &Server, user: &str, password: &str) -> String {
    connect(server, user, password).map_or_else(|error| error.code().to_owned(), |_| "ok".to_owned())
}

fn create_users(server: &Server, names: &[&str]) {
    for name in names {
        server.connect().ok(&format!("create user {} using ldap", cairn_client::quote_identifier(name)));
    }
}

#[test]
fn the_directory_checks_passwords_and_names_stay_names() {
    let (slapd, http) = (Slapd::start(), free_port());
    let mut server = Server::prepare(&["instance.memory=true", &format!("instance.http_listen=127.0.0.1:{http}")]);
    use_directory(&mut server, &format!("ldap://127.0.0.1:{}", slapd.port));
    let log = Log::start(&mut server);
    create_users(&server, &["alice", ODD_NAME, "bob,ou=other", "*", "absent"]);
    for (user, password, outcome) in [
        ("alice", "wonderland", "ok"),
        ("alice", "wrong", "28P01"),
        ("alice", "", "28P01"),
        ("alice", &"long".repeat(1000), "28P01"),
        ("absent", "wonderland", "28P01"),
        (ODD_NAME, "odd", "ok"),
        ("bob,ou=other", "builder", "28P01"),
        ("*", "wonderland", "28P01"),
    ] {
        assert_eq!(log_in(&server, user, password), outcome, "{user} with {password}");
    }
    let mut psql = server.client_program("psql");
    psql.env("PGPASSWORD", "wonderland").args(["-XAtw", "-U", "alice", "-c", "select current_user"]);
    assert_eq!(psql.output().expect("psql can be run").stdout, b"alice\n");
    assert_eq!(curl(http, "alice:wonderland", &json!({"sql": "select current_user"}))["rows"], json!([["alice"]]));
    assert_eq!(curl(http, "alice:wrong", &json!({"sql": "select 1"}))["code"], "28P01");

    // Only a role that may alter others can take an LDAP role out of the directory.
    let mut alice = connect(&server, "alice", "wonderland").expect("a login");
    assert_eq!(alice.execute("alter user alice password 'rabbit'").expect_err("it is refused").code(), "42501");
    let mut admin = server.connect();
    assert_eq!(admin.ok("select rolpassword from pg_roles where rolname = 'alice'").value(), "ldap");
    let dump = cairn_tests::server::command(&cairn_tests::server::binary())
        .args(["dump", &format!("postgres://postgres@127.0.0.1:{}/postgres", server.port())])
        .output()
        .expect("cairn can be run");
    assert!(String::from_utf8_lossy(&dump.stdout).contains("CREATE ROLE alice LOGIN USING LDAP"), "{dump:?}");
    admin.ok("alter user alice valid until '2000-01-01'");
    assert_eq!(log_in(&server, "alice", "wonderland"), "28P01");
    assert_eq!(admin.err("create user both_kinds password 'x' using ldap"), "42601");
    assert_eq!(admin.err("alter user postgres using ldap"), "0A000");

    let events = log.flushed(&server);
    assert_eq!(events.iter().filter(|event| event["event"] == "login_failed").count(), 8);
    assert!(events.iter().any(|event| event["event"] == "login" && event["user"] == ODD_NAME));
    for text in [log.text(), server.stderr()] {
        assert!(!text.contains("wonderland") && !text.contains("rabbit") && !text.contains("builder"), "{text}");
    }
}

#[test]
fn tls_to_the_directory_verifies_its_certificate() {
    let slapd = Slapd::start();
    self_signed(slapd.directory.path(), "stranger", P256, "");
    let (plain, tls) = (format!("ldap://127.0.0.1:{}", slapd.port), format!("ldaps://127.0.0.1:{}", slapd.tls_port));
    let other_name = format!("ldaps://localhost:{}", slapd.tls_port);
    for (url, authority, outcome) in [
        (&tls, "ca.pem", "ok"),
        (&plain, "ca.pem", "ok"),
        (&tls, "stranger.pem", "08006"),
        (&plain, "stranger.pem", "08006"),
        (&other_name, "ca.pem", "08006"),
    ] {
        let mut server = Server::prepare(&["instance.memory=true"]);
        use_directory(&mut server, url);
        server.set_parameter("instance.ldap.start_tls", &(*url == plain).to_string());
        server.set_parameter("instance.ldap.ca_file", &slapd.file(authority));
        server.restart().expect("the server starts");
        create_users(&server, &["alice"]);
        assert_eq!(log_in(&server, "alice", "wonderland"), outcome, "{url} with {authority}");
        assert_eq!(server.stderr().contains("certificate"), outcome != "ok", "{}", server.stderr());
    }
}

#[test]
fn a_directory_that_hangs_or_breaks_fails_only_its_own_roles() {
    let directory = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let mut server = Server::prepare(&["instance.memory=true"]);
    use_directory(&mut server, &directory.local_addr().expect("an address").to_string());
    server.restart().expect("the server starts");
    create_users(&server, &["alice"]);
    // The last is a successful BindResponse to another request.
    for response in [
        &b""[..],
        b"\x30\0",
        b"HTTP/1.1 400\r\n\r\n",
        &[0x30; 5000],
        b"\x30\x0c\x02\x01\x09\x61\x07\x0a\x01\0\x04\0\x04\0",
    ] {
        std::thread::scope(|scope| {
            let login = scope.spawn(|| log_in(&server, "alice", "wonderland"));
            let (mut stream, _) = directory.accept().expect("the server connects");
            assert_eq!(server.connect().ok("select 1").value(), "1");
            let _ = stream.write_all(response);
            drop(stream);
            assert_eq!(login.join().expect("no panic"), "08006");
        });
    }

    server.set_parameter("instance.ldap.timeout_ms", "100");
    server.restart().expect("the server starts");
    create_users(&server, &["alice"]);
    for _ in 0..2 {
        let error = connect(&server, "alice", "wonderland").map(drop).expect_err("the directory hangs");
        assert_eq!(error.code(), "08006");
        assert!(format!("{error:?}").contains("did not respond within 100 ms"), "{error:?}");
    }
    assert_eq!(server.connect().ok("select 1").value(), "1");
}

#[test]
fn a_principal_name_is_not_escaped_and_a_disabled_account_is_refused() {
    let directory = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let mut server = Server::prepare(&["instance.memory=true"]);
    use_directory(&mut server, &directory.local_addr().expect("an address").to_string());
    server.set_parameter("instance.ldap.dn_format", "$USER");
    server.restart().expect("the server starts");
    for (user, code, outcome) in [("ann+x@corp.example", 0, "ok"), ("corp\\bob", 53, "28P01"), ("eve", 52, "08006")] {
        create_users(&server, &[user]);
        std::thread::scope(|scope| {
            let login = scope.spawn(|| log_in(&server, user, "secret"));
            let (mut stream, mut header) = (directory.accept().expect("the server connects").0, [0; 2]);
            stream.read_exact(&mut header).expect("a request");
            let mut request = vec![0; header[1].into()];
            stream.read_exact(&mut request).expect("a request");
            stream.write_all(&[0x30, 12, 2, 1, request[2], 0x61, 7, 10, 1, code, 4, 0, 4, 0]).expect("a write");
            assert!(String::from_utf8_lossy(&request).contains(user), "{request:?}");
            assert_eq!(login.join().expect("no panic"), outcome);
        });
    }
}

#[test]
fn contradictory_settings_are_refused() {
    let (url, format) = ("instance.ldap.connect=ldaps://127.0.0.1:1", "instance.ldap.dn_format=uid=$USER");
    for (parameters, message) in [
        (&["instance.ldap.connect=http://127.0.0.1"][..], "must be ldap://"),
        (&[url], "must contain $USER"),
        (&[format], "need instance.ldap.connect"),
        (&[url, format, "instance.ldap.start_tls=true"], "cannot be combined"),
        (&[url, format, "instance.ldap.ca_file=/missing.pem"], "/missing.pem"),
        (&["instance.audit=syslog:"], "only a file"),
        (&["instance.audit=/missing/audit.log"], "cannot open the audit log"),
    ] {
        let error = Server::prepare(parameters).refused();
        assert!(error.contains(message), "{parameters:?}: {error}");
    }
}

#[test]
fn argon2_hashes_are_stored_and_verified() {
    let http = free_port();
    let listen = format!("instance.http_listen=127.0.0.1:{http}");
    let server = Server::start(&["instance.pg.auth=scram-sha-256", "instance.pg.password=secret", &listen]);
    let mut admin = connect(&server, "postgres", "secret").expect("a login");
    admin.execute(&format!("create user ann password '{ARGON2}'; create user dan using ldap")).expect("two roles");
    for (password, outcome) in [("password", "ok"), ("passwore", "28P01"), ("", "28P01"), (ARGON2, "28P01")] {
        assert_eq!(log_in(&server, "ann", password), outcome, "{password}");
    }
    assert_eq!(log_in(&server, "dan", "password"), "08006", "no directory is configured");
    assert_eq!(curl(http, "ann:password", &json!({"sql": "select current_user"}))["rows"], json!([["ann"]]));
    assert_eq!(curl(http, "ann:other", &json!({"sql": "select 1"}))["code"], "28P01");
    for (from, to) in [("m=256", "m=4194304"), ("t=2", "t=1000"), ("2id", "2x"), ("v=19", "v=1"), ("$nf", "")] {
        let error = admin.execute(&format!("alter user ann password '{}'", ARGON2.replace(from, to))).expect_err(to);
        assert_eq!(error.code(), "22023", "{to}");
    }
    let version_16 = "$argon2i$m=256,t=2,p=1$c29tZXNhbHQ$/U3YPXYsSb3q9XxHvc0MLxur+GP960kN9j7emXX8zwY";
    admin.execute(&format!("alter user ann password '{version_16}'")).expect("a change");
    assert_eq!([log_in(&server, "ann", "password"), log_in(&server, "ann", "other")], ["ok", "28P01"]);
    admin.execute("alter user dan password 'own'; alter user ann valid until '2000-01-01'").expect("two changes");
    assert_eq!([log_in(&server, "dan", "own"), log_in(&server, "ann", "password")], ["ok", "28P01"]);
}

/// Acts as a follower that reports `client` in its hello, and returns the leader's first response to a login of `ann`.
fn forward_login(peer: u16, client: Option<Value>) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", peer)).expect("the peer port");
    let seed = FrameSeed(0xCA1B_0001);
    let read = |stream: &mut TcpStream, bytes: usize| {
        let mut buffer = vec![0; bytes];
        stream.read_exact(&mut buffer).expect("a response");
        buffer
    };
    let skip_frame = |stream: &mut TcpStream| {
        let header = frame::decode_header(seed, &read(stream, FRAME_HEADER_BYTES)).expect("a frame");
        read(stream, header.payload_bytes as usize);
    };
    skip_frame(&mut stream);
    let mut hello = json!({"protocol": 1, "from": 0, "wish": "Client", "clock": 0, "nonce": "n", "proof": ""});
    if let Some(client) = client {
        hello["client"] = client;
    }
    let mut bytes = Vec::new();
    frame::encode(seed, 2, &[hello.to_string().as_bytes()], &mut bytes);
    stream.write_all(&bytes).expect("a write");
    skip_frame(&mut stream);
    stream.write_all(&startup(&[("user", "ann"), ("database", "postgres")])).expect("a write");
    let header = read(&mut stream, 5);
    let body = read(&mut stream, u32::from_be_bytes(header[1..].try_into().expect("four bytes")) as usize - 4);
    if header[0] == b'E' { failure(&body).code } else { format!("method {}", body[3]) }
}

#[test]
fn a_cleartext_password_never_crosses_a_network_unencrypted() {
    let (files, mut cluster) = (tempfile::tempdir().expect("a temporary directory"), Cluster::default());
    self_signed(files.path(), "server", P256, "");
    let mut leader = cluster.another(1);
    leader.set_parameter("instance.peer", &format!("127.0.0.1:{}", cluster.peers[0]));
    leader.set_parameter("instance.pg.auth", "scram-sha-256");
    leader.set_parameter("instance.pg.password", "secret");
    configure(&mut leader, "pg", files.path(), "server");
    let log = Log::start(&mut leader);
    let mut admin = connect(&leader, "postgres", "secret").expect("a login");
    admin.execute(&format!("create user ann password '{ARGON2}'")).expect("a role");
    assert_eq!(log_in(&leader, "ann", "password"), "ok");

    let peer = cluster.peers[0];
    assert_eq!(forward_login(peer, Some(json!({"client": "127.0.0.9:5", "is_private": true}))), "method 3");
    assert_eq!(forward_login(peer, Some(json!({"client": "192.0.2.7:5", "is_private": false}))), "28000");
    assert_eq!(forward_login(peer, None), "28000", "an older follower does not report its client");
    eventually(60, "the refusal is recorded", || {
        log.events().iter().any(|event| event["event"] == "login_failed" && event["client"] == "192.0.2.7:5")
    });
}
