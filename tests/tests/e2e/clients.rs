//! `make clients`: third-party PostgreSQL and Redis tools against the real binary, with one script each in `clients/`.
//!
//! A SQL script creates a schema, migrates it, writes, reads, rolls back and drops everything. They are not part of
//! `make test`, because `scripts/install-tools clients` takes a while. These scripts also pass on PostgreSQL 15.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use cairn_tests::Server;
use cairn_tests::tools::tool;

use crate::dumps::proxy::DumpingProxy;

/// Scripts for Node.js, and for Python.
const NODE: [&str; 6] = ["knex", "typeorm", "sequelize", "drizzle", "node_pg_migrate", "prisma"];
const PYTHON: [&str; 6] = ["alembic", "pandas", "peewee", "tortoise", "dbt", "pgbouncer"];

#[test]
#[ignore = "make clients"]
fn clients_work_unmodified() {
    let mut failed = Vec::new();
    for (name, command) in scripts(&NODE, &PYTHON) {
        // Each script has its own server, because some tools list all tables.
        let server = Server::start(&["instance.durability=none"]);
        if !run(&mut server.client_command(command)) {
            failed.push(name);
        }
    }
    assert!(failed.is_empty(), "{} failed", failed.join(", "));
}

#[test]
#[ignore = "make clients"]
fn redis_clients_work_unmodified() {
    for (name, mut command) in scripts(&["bullmq"], &["celery", "rq", "django_redis"]) {
        let mut server = Server::prepare(&[]);
        let url = format!("redis://127.0.0.1:{}", cairn_tests::redis::listen(&mut server));
        server.restart().expect("the server starts");
        assert!(run(command.env("REDIS_URL", url)), "{name} failed");
    }
}

#[test]
#[ignore = "make clients"]
fn socket_io_spans_three_replicas() {
    let mut cluster = cairn_tests::Cluster::default();
    let urls = [(); 3].map(|()| {
        let mut instance = cluster.another(3);
        let port = cairn_tests::redis::listen(&mut instance);
        cluster.admit(instance);
        format!("redis://127.0.0.1:{port}")
    });
    cluster.wait_until_healthy(3);
    assert!(run(scripts(&["socketio"], &[])[0].1.env("REDIS_URLS", urls.join(" "))));
}

/// Each consumer creates its slot if necessary and prints `ready`. It prints the ids that are inserted into `item` up to
/// its argument, confirms them, and exits.
#[test]
#[ignore = "make clients"]
fn replication_consumers_continue_after_a_failover() {
    let offsets = tempfile::tempdir().unwrap();
    let consumers = || {
        let mut debezium = Command::new("java");
        debezium
            .arg("-cp")
            .arg(tool("debezium/*"))
            .arg("clients/debezium/Consumer.java")
            .env("OFFSETS", offsets.path().join("offsets"));
        scripts(&["logical_replication"], &["psycopg2_replication"]).into_iter().chain([("debezium", debezium)])
    };
    let mut cluster = cairn_tests::Cluster::bootstrap(3);
    cluster.connect(0).ok("create table item (id int primary key); create publication items for table item");
    for ((name, command), id) in consumers().zip(1..) {
        // Debezium first sends the existing rows.
        let first = if name == "debezium" { 1 } else { id };
        assert_eq!(consume(&cluster.instances[0], command, id), Vec::from_iter(first..=id), "{name}");
    }
    cluster.connect(0).ok("checkpoint");
    for _ in 0..2 {
        let instance = cluster.another(3);
        cluster.admit(instance);
    }
    cluster.wait_until_healthy(3);
    cluster.instances[0].kill();
    for ((name, command), id) in consumers().zip(4..) {
        let mut ids = consume(&cluster.instances[cluster.leader()], command, id);
        // A consumer may exit before it confirms its last transaction.
        ids.retain(|own| *own != id - 3);
        assert_eq!(ids, [id - 2, id - 1, id], "{name}");
    }
}

/// Runs a consumer, inserts a row when it is ready, and returns the ids that it prints.
fn consume(server: &Server, command: Command, id: u32) -> Vec<u32> {
    let mut child = server.client_command(command).arg(id.to_string()).stdout(Stdio::piped()).spawn().unwrap();
    let mut ids = Vec::new();
    for line in BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap) {
        match line.as_str() {
            "ready" => drop(server.connect().ok(&format!("insert into item values ({id})"))),
            line => ids.extend(line.parse::<u32>().inspect_err(|_| eprintln!("{line}"))),
        }
    }
    assert!(child.wait().unwrap().success());
    ids
}

/// Checks every schema that a client or a driver creates, with its rows, just before the script drops a part of it.
/// `CAIRN_CLIENT` selects scripts by name.
#[test]
#[ignore = "make clients"]
fn client_schemas_survive_cairn_dump() {
    let only = std::env::var("CAIRN_CLIENT").unwrap_or_default();
    let mut all = scripts(&NODE, &PYTHON);
    all.extend(crate::drivers::scripts());
    for (name, command) in all.into_iter().filter(|(name, _)| name.contains(&only)) {
        let proxy = DumpingProxy::start();
        let succeeded = run(&mut proxy.client_command(command));
        let round_trips = proxy.finish();
        println!("{name}: {round_trips} schemas");
        assert!(succeeded && round_trips > 0, "{name}");
    }
}

fn scripts(node: &[&'static str], python: &[&'static str]) -> Vec<(&'static str, Command)> {
    let node = node.iter().map(|&name| {
        let mut command = Command::new("node");
        // Node.js resolves packages relative to the script, so `install-tools` copies the scripts next to them.
        command.arg(tool("node").join(format!("{name}.js")));
        (name, command)
    });
    let python = python.iter().map(|&name| {
        let mut command = Command::new(tool("clients-python/bin/python"));
        command.arg("-B").arg(Path::new("clients").join(format!("{name}_client.py"))).env("PYTHONPATH", "drivers");
        (name, command)
    });
    node.chain(python).collect()
}

/// Runs a script, and returns whether it succeeded.
fn run(command: &mut Command) -> bool {
    command.env("DBT", tool("dbt/bin/dbt")).env("PGBOUNCER", tool("bin/pgbouncer"));
    let status = command.status();
    status.unwrap_or_else(|error| panic!("{command:?}: {error}; run `scripts/install-tools clients`")).success()
}
