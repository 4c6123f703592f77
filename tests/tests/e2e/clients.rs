//! `make clients`: third-party PostgreSQL and Redis tools against the real binary, with one script each in `clients/`.
//!
//! A SQL script creates a schema, migrates it, writes, reads, rolls back and drops everything. They are not part of
//! `make test`, because `scripts/install-tools clients` takes a while. These scripts also pass on PostgreSQL 15.

use std::path::Path;
use std::process::Command;

use cairn_tests::Server;
use cairn_tests::tools::tool;

use crate::dumps::proxy::DumpingProxy;

/// Scripts for Node.js, and for Python.
const NODE: [&str; 5] = ["knex", "typeorm", "sequelize", "drizzle", "node_pg_migrate"];
const PYTHON: [&str; 6] = ["alembic", "pandas", "peewee", "tortoise", "dbt", "pgbouncer"];

#[test]
#[ignore = "run by `make clients`"]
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
#[ignore = "run by `make clients`"]
fn redis_clients_work_unmodified() {
    for (name, mut command) in scripts(&["bullmq"], &["celery", "rq", "django_redis"]) {
        let mut server = Server::prepare(&[]);
        let url = format!("redis://127.0.0.1:{}", cairn_tests::redis::listen(&mut server));
        server.restart().expect("the server starts");
        assert!(run(command.env("REDIS_URL", url)), "{name} failed");
    }
}

/// Checks every schema that a client or a driver creates, with its rows, just before the script drops a part of it.
/// `CAIRN_CLIENT` selects scripts by name.
#[test]
#[ignore = "run by `make clients`"]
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
