//! `cairn sql` accepts the same servers as psql.

use std::fs;
use std::path::Path;

use cairn_tests::Server;

use crate::certificates::{P256, configure, openssl, self_signed};
use crate::shell::{cairn, directory, outcome};

const AUTHORITY: &str = "basicConstraints=critical,CA:TRUE";
const NAMED: &str = "subjectAltName=DNS:localhost";
const PASSWORD: [&str; 3] = ["instance.memory=true", "instance.pg.auth=scram-sha-256", "instance.pg.password=secret"];

/// Creates a certificate, followed by its issuer's chain. Without extensions it has version 1.
fn issue(at: &Path, name: &str, issuer: &str, days: i32, extensions: &str) {
    openssl(at, &format!("req -new -nodes -subj /CN={name} -newkey {P256} -keyout {name}.key -out request"));
    fs::write(at.join("extensions"), extensions).expect("a file");
    let extensions = if extensions.is_empty() { "" } else { "-extfile extensions" };
    let signer =
        if issuer == name { format!("-key {name}.key") } else { format!("-CA {issuer}.pem -CAkey {issuer}.key") };
    openssl(at, &format!("x509 -req -in request -days {days} {signer} {extensions} -out {name}.pem"));
    if issuer != name {
        let chain = [name, issuer].map(|name| fs::read(at.join(format!("{name}.pem"))).expect("a certificate"));
        fs::write(at.join(format!("{name}.pem")), chain.concat()).expect("a file");
    }
}

#[track_caller]
fn check(server: &Server, at: &Path, variables: &str, connects: bool, case: &str) {
    for mut client in [server.client_program("psql"), server.client_command(cairn(at, &["sql"]))] {
        client.current_dir(at).env("HOME", at).env("PGHOST", "localhost").env("PGPASSWORD", "secret");
        client.envs(variables.split(' ').filter_map(|pair| pair.split_once('='))).args(["-c", "select 1"]);
        let (code, _, errors) = outcome(&mut client);
        assert_eq!(code == 0, connects, "{case} with {variables}: {:?}: {errors}", client.get_program());
    }
}

#[test]
fn certificates_are_verified_as_by_libpq() {
    let (directory, mut server) = (directory(), Server::prepare(&["instance.memory=true"]));
    let at = directory.path();
    issue(at, "ca", "ca", 2, AUTHORITY);
    fs::rename(at.join("ca.pem"), at.join("namesake.pem")).expect("a file");
    issue(at, "ca", "ca", 2, AUTHORITY);
    issue(at, "expired", "expired", -1, AUTHORITY);
    issue(at, "middle", "ca", 2, &format!("{AUTHORITY},pathlen:0"));
    issue(at, "too_deep", "middle", 2, AUTHORITY);
    issue(at, "leaf", "ca", 2, "");
    issue(at, "narrow", "ca", 2, &format!("{AUTHORITY}\nnameConstraints=permitted;DNS:other.invalid"));
    let named_authority = format!("{AUTHORITY}\n{NAMED}");
    for (name, issuer, days, extensions, root, connects) in [
        ("localhost", "localhost", -1, NAMED, "localhost", false),
        ("localhost", "localhost", 2, AUTHORITY, "localhost", true),
        ("localhost", "ca", 2, "", "ca", true),
        ("localhost", "ca", -1, "", "ca", false),
        ("localhost", "ca", 2, "", "namesake", false),
        ("other", "ca", 2, "", "ca", false),
        ("localhost", "ca", 2, "subjectAltName=IP:127.0.0.1", "ca", true),
        ("localhost", "ca", 2, "subjectAltName=DNS:other.invalid", "ca", false),
        ("localhost", "ca", 2, "extendedKeyUsage=clientAuth", "ca", false),
        ("localhost", "expired", 2, NAMED, "expired", false),
        ("localhost", "middle", 2, "", "ca", true),
        ("localhost", "too_deep", 2, "", "ca", false),
        ("localhost", "leaf", 2, "", "ca", false),
        ("localhost", "narrow", 2, named_authority.as_str(), "ca", false),
    ] {
        issue(at, name, issuer, days, extensions);
        configure(&mut server, "pg", at, name);
        server.restart().expect("the server starts");
        let case = format!("{name} by {issuer} for {days} days, {extensions:?}");
        check(&server, at, &format!("PGSSLMODE=verify-full PGSSLROOTCERT={root}.pem"), connects, &case);
    }
}

#[test]
fn the_files_in_the_home_directory_apply() {
    let (directory, mut server) = (directory(), Server::prepare(&["instance.memory=true"]));
    let at = directory.path();
    issue(at, "ca", "ca", 2, AUTHORITY);
    issue(at, "stranger", "stranger", 2, AUTHORITY);
    issue(at, "localhost", "ca", 2, NAMED);
    configure(&mut server, "pg", at, "localhost");
    server.restart().expect("the server starts");
    check(&server, at, "PGSSLMODE=verify-ca SSL_CERT_FILE=ca.pem", false, "no file");
    fs::create_dir(at.join(".postgresql")).expect("a directory");
    for root in ["stranger.pem", "ca.pem"] {
        fs::copy(at.join(root), at.join(".postgresql/root.crt")).expect("a file");
        for mode in ["prefer", "require", "verify-ca", "verify-full"] {
            check(&server, at, &format!("PGSSLMODE={mode}"), root == "ca.pem" || mode == "prefer", root);
            let missing = format!("PGSSLMODE={mode} PGSSLROOTCERT=missing.pem");
            check(&server, at, &missing, !mode.starts_with("verify"), root);
        }
    }
    fs::write(at.join("ca.conf"), "[own]\ndatabase=index\n")
        .and_then(|()| fs::write(at.join("index"), ""))
        .expect("files");
    let authority = "ca -config ca.conf -name own -md sha256 -cert ca.pem -keyfile ca.key";
    for (revoked, connects) in [("stranger.pem", true), ("localhost.pem", false)] {
        openssl(at, &format!("{authority} -revoke {revoked}"));
        openssl(at, &format!("{authority} -gencrl -crldays 2 -out .postgresql/root.crl"));
        check(&server, at, "PGSSLMODE=verify-full", connects, revoked);
    }
}

#[test]
fn channel_binding_can_be_required() {
    let (directory, mut server) = (directory(), Server::prepare(&PASSWORD));
    let (at, required) = (directory.path(), "PGSSLMODE=require PGCHANNELBINDING=require");
    for (key, options) in [(P256, "-sha512"), ("rsa:2048", "-sigopt rsa_padding_mode:pss -sha384")] {
        self_signed(at, "localhost", key, options);
        configure(&mut server, "pg", at, "localhost");
        server.restart().expect("the server starts");
        check(&server, at, required, true, options);
    }
    check(&server, at, "PGSSLMODE=disable PGCHANNELBINDING=require", false, "no TLS");
    server.set_parameter("instance.pg.auth", "trust");
    server.restart().expect("the server starts");
    check(&server, at, required, false, "no password");
}
