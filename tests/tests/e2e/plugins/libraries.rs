//! The behaviour of the YAML parser and the HTTP client that plugins can observe.

use std::process::{Command, Stdio};

use cairn_tests::server::free_port;
use cairn_tests::tools::program;
use cairn_tests::{Server, eventually};

use super::{enable_probe, fails, install};
use crate::certificates::{P256, self_signed, signed};
use crate::shell::{KillOnDrop, directory};

#[test]
fn aliases_cannot_inflate_a_manifest() {
    let server = Server::start(&["instance.memory=true"]);
    let install = |value: &str, aliases: usize| {
        let settings = format!("{{a: &a {value}, b: [{}]}}", "*a,".repeat(aliases));
        let manifest = format!("name: p\nversion: 1.0.0\nservices: [{{name: s, default_configuration: {settings}}}]");
        install(&server, &[("manifest.yaml", manifest)])
    };
    for value in [format!("[{}]", "1,".repeat(1000)), "x".repeat(1000)] {
        let error = install(&value, 1000).expect_err("it is too large");
        assert!(error.contains("aliases expand"), "{error}");
    }
    install("[1, x, null, 1.5, true]", 10).expect("a few aliases are allowed");
}

#[test]
fn https_trusts_the_authorities_of_the_system() {
    let (directory, address) = (directory(), format!("127.0.0.1:{}", free_port()));
    self_signed(directory.path(), "ca", P256, "");
    self_signed(directory.path(), "stranger", P256, "");
    signed(directory.path(), "web", P256, "subjectAltName=IP:127.0.0.1");
    std::fs::write(directory.path().join("page"), "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nhi").expect("a file");
    let mut web = Command::new(program("openssl"));
    web.args(["s_server", "-quiet", "-HTTP", "-cert", "web.pem", "-key", "web.key", "-accept", &address]);
    let _web = KillOnDrop(web.current_dir(&directory).stderr(Stdio::null()).spawn().expect("openssl can be run"));
    eventually(60, "openssl listens", || std::net::TcpStream::connect(&address).is_ok());
    for authority in ["ca.pem", "stranger.pem"] {
        let mut server = Server::prepare(&["instance.memory=true"]);
        server.set_environment("SSL_CERT_FILE", directory.path().join(authority));
        server.restart().expect("the server starts");
        let mut client = enable_probe(&server, "default");
        client.ok(&format!("alter plugin probe 1.0.0 set limits.hosts = '{address}'"));
        let fetch = format!("select probe('fetch', 'https://{address}/page')");
        match authority {
            "ca.pem" => assert_eq!(client.ok(&fetch).value(), "200 hi"),
            _ => drop(fails(&mut client, &fetch, "58030", "certificate")),
        }
    }
}
