//! `make clients`: third-party PostgreSQL tools against the real binary, with one script each in `clients/`.
//!
//! Each script creates a schema, migrates it, writes, reads, rolls back and drops everything. They are not part of
//! `make test`, because `scripts/install-tools clients` takes a while. All scripts also pass on PostgreSQL 15.

use std::path::Path;
use std::process::Command;

use cairn_tests::Server;
use cairn_tests::tools::tool;

/// Scripts for Node.js, and for Python.
const NODE: [&str; 5] = ["knex", "typeorm", "sequelize", "drizzle", "node_pg_migrate"];
const PYTHON: [&str; 6] = ["alembic", "pandas", "peewee", "tortoise", "dbt", "pgbouncer"];

#[test]
#[ignore = "run by `make clients`"]
fn clients_work_unmodified() {
    let mut failed = Vec::new();
    for name in NODE {
        let mut command = Command::new("node");
        // Node.js resolves packages relative to the script, so `install-tools` copies the scripts next to them.
        command.arg(tool("node").join(format!("{name}.js")));
        run(name, command, &mut failed);
    }
    for name in PYTHON {
        let mut command = Command::new(tool("clients-python/bin/python"));
        command.arg("-B").arg(Path::new("clients").join(format!("{name}_client.py"))).env("PYTHONPATH", "drivers");
        run(name, command, &mut failed);
    }
    assert!(failed.is_empty(), "{} failed", failed.join(", "));
}

/// Runs a script against its own server, because some tools list all tables.
fn run(name: &'static str, command: Command, failed: &mut Vec<&str>) {
    let server = Server::start(&["instance.durability=none"]);
    let mut command = server.client_command(command);
    command.env("DBT", tool("dbt/bin/dbt")).env("PGBOUNCER", tool("bin/pgbouncer"));
    let status =
        command.status().unwrap_or_else(|error| panic!("{command:?}: {error}; run `scripts/install-tools clients`"));
    if !status.success() {
        failed.push(name);
    }
}
