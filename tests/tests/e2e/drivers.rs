//! Drivers for other languages against the real binary, with one script each in `drivers/`: psycopg 3, SQLAlchemy Core,
//! asyncpg, Django and pgjdbc. `tokio_driver.rs` covers tokio-postgres.
//!
//! Each script runs on memtx and on vinyl with trust authentication, once with all tables sharded, and once over TLS
//! with SCRAM-SHA-256. The scripts also pass on PostgreSQL 15 (`PGHOST=... PGPORT=... python psycopg_driver.py`), so
//! they require only PostgreSQL's behaviour.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use cairn_tests::tools::{program, python, require};
use cairn_tests::{ENGINES, Server, Tiers};

/// Debian's libpostgresql-jdbc-java.
const PGJDBC: &str = "/usr/share/java/postgresql.jar";
const PASSWORD: &str = "open sesame";

#[test]
fn psycopg() {
    on_every_server(&|| python_script("psycopg_driver.py"));
}

#[test]
fn sqlalchemy_core() {
    on_every_server(&|| python_script("sqlalchemy_driver.py"));
}

#[test]
fn asyncpg() {
    on_every_server(&|| python_script("asyncpg_driver.py"));
}

#[test]
fn django() {
    on_every_server(&|| python_script("django_driver.py"));
}

#[test]
fn pgjdbc() {
    require(Command::new("java").arg("--version"));
    assert!(Path::new(PGJDBC).is_file(), "{PGJDBC} is missing; run `scripts/install-tools test`");
    on_every_server(&jdbc_script);
}

/// Returns the command of every script.
pub(crate) fn scripts() -> Vec<(&'static str, Command)> {
    let python = ["psycopg_driver.py", "sqlalchemy_driver.py", "asyncpg_driver.py", "django_driver.py"];
    python.map(|name| (name, python_script(name))).into_iter().chain([("pgjdbc", jdbc_script())]).collect()
}

fn jdbc_script() -> Command {
    let mut command = Command::new("java");
    // The optimizing compiler and the parallel collector cost a short program more than they save.
    command.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", PGJDBC]).arg(script("Jdbc.java"));
    command
}

/// Tests run in their package's directory.
fn script(name: &str) -> PathBuf {
    Path::new("drivers").join(name)
}

pub(crate) fn python_script(name: &str) -> Command {
    require(Command::new(python()).args(["-c", "import django"]));
    let mut command = Command::new(python());
    // `-B` keeps bytecode files out of the source tree.
    command.arg("-B").arg(script(name));
    command
}

fn on_every_server(command: &dyn Fn() -> Command) {
    let trusting = Server::start(&[]);
    for engine in ENGINES {
        run(trusting.client_command(command()).env("DRIVER_ENGINE", engine));
    }
    drop(trusting);
    let tiers = Tiers::sharded(&[]);
    let spread = "alter role all set default_table_access_method = 'memtx DISTRIBUTED BY PRIMARY KEY IN TIER hot'";
    tiers.coordinator.connect().ok(spread);
    run(&mut tiers.coordinator.client_command(command()));
    drop(tiers);
    let certificates = tempfile::tempdir().expect("a temporary directory");
    let (certificate, key) = certificate(certificates.path());
    let secure = Server::start(&[
        "instance.pg.auth=scram-sha-256",
        &format!("instance.pg.password={PASSWORD}"),
        &format!("instance.pg.tls_certificate={}", certificate.display()),
        &format!("instance.pg.tls_key={}", key.display()),
    ]);
    let mut command = secure.client_command(command());
    run(command.env("DRIVER_ENGINE", "memtx").env("PGPASSWORD", PASSWORD).env("PGSSLMODE", "require"));
}

/// Creates a self-signed certificate and its key.
fn certificate(directory: &Path) -> (PathBuf, PathBuf) {
    let (certificate, key) = (directory.join("certificate.pem"), directory.join("key.pem"));
    let mut command = Command::new(program("openssl"));
    command.args(["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2", "-subj", "/CN=localhost"]);
    require(command.arg("-out").arg(&certificate).arg("-keyout").arg(&key));
    (certificate, key)
}

fn run(command: &mut Command) {
    let output = command.stdin(Stdio::null()).output().expect("the driver's language is installed");
    let report = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}: {}\n{report}\n{errors}", output.status);
    let last = report.lines().last().unwrap_or_default();
    assert!(last.ends_with("checks passed"), "{command:?} ended without its report:\n{report}\n{errors}");
    println!("{last}");
}
