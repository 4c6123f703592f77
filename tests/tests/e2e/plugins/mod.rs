//! Plugins, mostly through the committed component of `plugin-probe`.

mod calls;
mod cluster;
mod development;
mod isolation;
mod libraries;
mod lifecycle;
mod limits;
mod packages;
mod shards;

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;

use cairn_tests::server::{binary, command, free_port};
use cairn_tests::{Client, Failure, Server};
use tempfile::TempDir;

/// Runs `cairn` as a client of a server. Returns its standard output, or all output on failure.
fn cairn(server: &Server, directory: &Path, arguments: &[&str]) -> Result<String, String> {
    let output =
        server.client_command(command(&binary())).current_dir(directory).args(arguments).output().expect("cairn");
    let [stdout, stderr] = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    if output.status.success() { Ok(stdout) } else { Err(stdout + &stderr) }
}

fn package(files: &[(&str, impl AsRef<[u8]>)]) -> TempDir {
    let directory = tempfile::tempdir().expect("a directory");
    for (name, bytes) in files {
        let path = directory.path().join(name);
        std::fs::create_dir_all(path.parent().expect("a parent"))
            .and_then(|()| std::fs::write(&path, bytes))
            .expect(name);
    }
    directory
}

fn install(server: &Server, files: &[(&str, impl AsRef<[u8]>)]) -> Result<String, String> {
    cairn(server, package(files).path(), &["plugin", "install"])
}

/// Returns the probe's files for a version. Its setting `label` is `v` and that version.
fn probe_files(version: &str) -> [(&'static str, Vec<u8>); 3] {
    let mut files = ["manifest.yaml", "init.sql", "probe.wasm"]
        .map(|name| (name, std::fs::read(Path::new("plugin-probe").join(name)).expect(name)));
    files[0].1 = String::from_utf8_lossy(&files[0].1).replace("1.0.0", version).into();
    files
}

/// Installs and enables version 1.0.0 of the probe, with its service `main` in a tier.
pub(crate) fn enable_probe(server: &Server, tier: &str) -> Client {
    install(server, &probe_files("1.0.0")).expect("the package installs");
    let mut client = server.connect();
    client.set_timeout(std::time::Duration::from_secs(120));
    client.ok(&format!(
        "create plugin probe 1.0.0; alter plugin probe migrate to 1.0.0;
         alter plugin probe 1.0.0 add service main to tier {tier}; alter plugin probe 1.0.0 enable"
    ));
    client
}

fn listen_for_http(server: &mut Server) -> u16 {
    let port = free_port();
    server.set_parameter("instance.http_listen", &format!("127.0.0.1:{port}"));
    port
}

/// Starts a server with the probe. Also returns its HTTP port.
fn start() -> (Server, Client, u16) {
    let mut server = Server::prepare(&["instance.name=solo"]);
    let port = listen_for_http(&mut server);
    server.restart().expect("the server starts");
    let client = enable_probe(&server, "default");
    (server, client, port)
}

/// Returns the whole response, or nothing if the connection fails.
fn exchange(port: u16, request_line: &str, body: &str) -> String {
    let (request, mut response) =
        (format!("{request_line} HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len()), String::new());
    let read = TcpStream::connect(("127.0.0.1", port)).and_then(|mut stream| {
        stream.write_all(request.as_bytes()).and_then(|()| stream.read_to_string(&mut response))
    });
    read.map(|_| response).unwrap_or_default()
}

/// Makes the probe's service act. Returns the status and the body.
fn post(port: u16, action: &str, argument: &str) -> String {
    let response = exchange(port, &format!("POST /plugin/probe/{action}"), argument);
    response.split_once("\r\n\r\n").map(|(head, body)| format!("{} {body}", &head[9..12])).unwrap_or_default()
}

/// Checks the SQLSTATE, and a part of the message or hint.
#[track_caller]
fn fails(client: &mut Client, statement: &str, code: &str, text: &str) -> Failure {
    let failure = client.query(statement).expect_err(statement);
    assert!(
        failure.code == code && format!("{} {}", failure.message, failure.hint).contains(text),
        "{statement}: {failure:?}"
    );
    failure
}

#[track_caller]
fn answers(client: &mut Client, cases: &[(&str, &str)]) {
    for (statement, expected) in cases {
        assert_eq!(client.ok(statement).text(), *expected, "{statement}");
    }
}
