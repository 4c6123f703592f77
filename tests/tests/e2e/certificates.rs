//! Kinds of certificates and keys that PostgreSQL accepts, for clients and between instances.

use std::path::Path;
use std::process::Command;

use cairn_tests::tools::{program, require};
use cairn_tests::{Cluster, Server};

const RSA: &str = "rsa:2048";
pub(crate) const P256: &str = "ec -pkeyopt ec_paramgen_curve:P-256";
const P521: &str = "ec -pkeyopt ec_paramgen_curve:P-521";
const PSS: &str = "-sigopt rsa_padding_mode:pss";

pub(crate) fn openssl(directory: &Path, arguments: &str) {
    require(Command::new(program("openssl")).args(arguments.split_whitespace()).current_dir(directory));
}

/// Creates `NAME.key` and a self-signed `NAME.pem`.
pub(crate) fn self_signed(directory: &Path, name: &str, key: &str, options: &str) {
    let files = format!("-keyout {name}.key -out {name}.pem");
    openssl(directory, &format!("req -x509 -nodes -days 2 -subj /CN={name} -newkey {key} {options} {files}"));
}

/// Creates `NAME.key` and `NAME.pem`, signed by `ca`. Without extensions OpenSSL 3.0 writes X.509 version 1.
pub(crate) fn signed(directory: &Path, name: &str, key: &str, extensions: &str) {
    openssl(directory, &format!("req -new -nodes -subj /CN={name} -newkey {key} -keyout {name}.key -out request"));
    std::fs::write(directory.join("extensions"), extensions).expect("write a file");
    let extensions = if extensions.is_empty() { "" } else { "-extfile extensions" };
    let signer = "-CA ca.pem -CAkey ca.key -CAcreateserial";
    openssl(directory, &format!("x509 -req -in request -days 2 {signer} {extensions} -out {name}.pem"));
}

/// Sets the certificate and key of `instance.pg` or `instance.iproto`.
pub(crate) fn configure(server: &mut Server, section: &str, directory: &Path, name: &str) {
    let file = |name: String| directory.join(name).display().to_string();
    server.set_parameter(&format!("instance.{section}.tls_certificate"), &file(format!("{name}.pem")));
    server.set_parameter(&format!("instance.{section}.tls_key"), &file(format!("{name}.key")));
    if section == "iproto" {
        server.set_parameter("instance.iproto.tls_authority", &file("ca.pem".to_owned()));
    }
}

fn log_in(server: &Server, password: &str, options: &str) -> Result<(), String> {
    let mut psql = server.client_program("psql");
    psql.env("PGPASSWORD", password).args(["-Xwc", "select 1", &format!("sslmode=require {options}")]);
    let output = psql.output().expect("psql can be run");
    if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stderr).into_owned()) }
}

#[test]
fn clients_bind_their_channel_to_any_common_certificate() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let directory = directory.path();
    self_signed(directory, "ca", P256, "");
    signed(directory, "version1", P256, "");
    self_signed(directory, "p521", P521, "-sha512");
    self_signed(directory, "sec1", P521, "-sha384");
    openssl(directory, "ec -in sec1.key -out sec1.key");
    self_signed(directory, "ecdsa512", P256, "-sha512");
    self_signed(directory, "ecdsa224", P256, "-sha224");
    self_signed(directory, "pss256", RSA, PSS);
    self_signed(directory, "pss384", RSA, &format!("{PSS} -sha384"));
    self_signed(directory, "psskey", "rsa-pss -pkeyopt rsa_keygen_bits:2048", "");

    let parameters = ["instance.memory=true", "instance.pg.auth=scram-sha-256", "instance.pg.password=secret"];
    let mut server = Server::prepare(&parameters);
    for name in ["version1", "p521", "sec1", "ecdsa512", "ecdsa224", "pss256", "pss384", "psskey"] {
        configure(&mut server, "pg", directory, name);
        server.restart().unwrap_or_else(|error| panic!("{name}: {error}"));
        assert_eq!(log_in(&server, "secret", "channel_binding=require"), Ok(()), "{name}");
        assert_eq!(log_in(&server, "secret", "channel_binding=disable"), Ok(()), "{name}");
        let error = log_in(&server, "wrong", "channel_binding=require").expect_err(name);
        assert!(error.contains("password authentication failed"), "{name}: {error}");
        if name != "psskey" {
            assert_eq!(log_in(&server, "secret", "ssl_max_protocol_version=TLSv1.2"), Ok(()), "{name}");
        }
    }
}

#[test]
fn an_unusable_key_stops_the_start_even_of_a_follower() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let directory = directory.path();
    self_signed(directory, "ca", P521, "");
    signed(directory, "version1", P521, "");
    self_signed(directory, "ed448", "ed448", "");
    let mut cluster = Cluster::bootstrap(2);
    let mut follower = cluster.another(2);
    configure(&mut follower, "pg", directory, "ed448");
    assert!(follower.refused().contains("supported keys are"));
    configure(&mut follower, "pg", directory, "version1");
    follower.set_parameter("instance.pg.tls_key", &directory.join("ca.key").display().to_string());
    assert!(follower.refused().contains("is not its private key"));
}

#[test]
fn instances_take_p521_and_explain_an_unusable_certificate() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let directory = directory.path();
    let name = "subjectAltName=IP:127.0.0.1";
    self_signed(directory, "ca", P521, "");
    signed(directory, "both", P521, &format!("{name}\nextendedKeyUsage=serverAuth,clientAuth"));
    signed(directory, "server", P256, &format!("{name}\nextendedKeyUsage=serverAuth"));

    let mut cluster = Cluster::default();
    let mut founder = cluster.another(2);
    configure(&mut founder, "iproto", directory, "both");
    cluster.admit(founder);
    let mut joiner = cluster.another(2);
    configure(&mut joiner, "iproto", directory, "server");
    assert!(joiner.refused().contains("must allow both serverAuth and clientAuth"));
    configure(&mut joiner, "iproto", directory, "both");
    cluster.admit(joiner);
    assert_eq!(cluster.connect(1).ok("select count(*) from cairn_instance").value(), "2");

    // Only the listener can reject a certificate of another authority.
    self_signed(directory, "stranger", P256, "-addext basicConstraints=CA:FALSE");
    let options = [("certificate", "stranger.pem"), ("key", "stranger.key"), ("authority", "ca.pem")]
        .map(|(key, file)| format!("-cinstance.iproto.tls_{key}={}", directory.join(file).display()));
    let error = cluster.ask(0, &["status", &options[0], &options[1], &options[2]]).expect_err("it is rejected");
    assert!(error.contains("signed by the cluster's authority"), "{error}");
}
