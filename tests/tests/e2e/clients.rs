//! `make clients`: programs that others have written for PostgreSQL against the real binary, one script each in `clients/`.
//!
//! Each installs a schema, changes it by a second migration, writes, reads, rolls back and takes everything down. They are not part of
//! `make test`, because their packages take a while to install: `scripts/install-tools clients`. All scripts pass on PostgreSQL 15 too.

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
        // Packages are sought from where a script lies: the scripts are copied beside them by `install-tools`.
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

/// A database of its own for each: their tools list all tables that there are.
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
