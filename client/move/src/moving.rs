//! The start of `cairn move`: the check, and the schema.
//!
//! The check loads the schema in a transaction that it rolls back, so it finds exactly what Cairn does not support. A
//! target that already has tables keeps its own schema, in which the user may have left out or distributed objects.

use std::path::Path;
use std::process::{Command, Stdio};

use cairn_client::{Connection, Error, Result, format_conninfo, quote_literal};
use cairn_subscriber::sql;

use crate::database::Database;
use crate::inventory::holds_data;
use crate::roles::Globals;
use crate::{Link, owner_query, privileges, refused, script};

/// The server's defaults that change what an application sees.
const CARRIED_SETTINGS: [&str; 5] =
    ["default_transaction_isolation", "TimeZone", "DateStyle", "IntervalStyle", "default_text_search_config"];

impl Link {
    /// Lists what prevents the move, and changes nothing.
    pub fn check_move(&mut self, pg_dump: &Path) -> Result<()> {
        self.check_move_with(pg_dump, true)
    }

    /// Like [`Self::check_move`]. Without `way_back`, it accepts code that PostgreSQL could not run safely after a switch.
    pub fn check_move_with(&mut self, pg_dump: &Path, way_back: bool) -> Result<()> {
        if self.is_under_way()? {
            self.check_replicable()?;
            self.check_same_schema(false)?;
            self.warn_of_other_replication()?;
            self.print_retained_wal()?;
        } else {
            self.plan(pg_dump)?;
        }
        if way_back {
            let problems = self.code_problems()?;
            self.require_way_back(&problems)?;
        }
        self.print("The check found no problem.");
        Ok(())
    }

    /// Starts or continues the move, and waits until the target has caught up.
    pub fn start_move(&mut self, pg_dump: &Path) -> Result<()> {
        let is_new = !self.is_under_way()?;
        if is_new {
            // A change during the dump must count as later than the baseline.
            let definitions = self.source_definitions()?;
            let (globals, schema) = self.plan(pg_dump)?;
            self.establish(definitions, |link, slot| {
                link.source.recreate_slot(slot)?;
                link.target.execute("BEGIN")?;
                let (failures, _) = link.load(&globals, &schema)?;
                link.require_none(&failures, "cannot create the schema", "Repeat the command.")
            })?;
        }
        self.check_replicable()?;
        self.check_same_schema(true)?;
        self.subscribe_new_tables()?;
        self.follow(is_new)?;
        self.print_retained_wal()?;
        self.print("Run the command with --switch when the application is ready to reconnect.");
        Ok(())
    }

    fn is_under_way(&mut self) -> Result<bool> {
        if self.has_switched()? {
            return Err(refused(format!("{} has already moved", self.source), "Use --finish or --switch-back."));
        }
        Ok(self.subscription()?.is_some())
    }

    /// Checks both sides, and returns the statements for the target.
    fn plan(&mut self, pg_dump: &Path) -> Result<(Globals, Vec<String>)> {
        if sql::major_version(&self.source.connection) < 15 {
            return Err(Error::new("0A000", "moving from PostgreSQL before version 15 is not supported"));
        }
        // Nothing else can be read without the privileges.
        let lacking = privileges::problems(&mut self.source)?;
        self.require_none(
            &lacking,
            "the database cannot move yet",
            "Correct the problems above. Nothing was changed.",
        )?;
        let mut problems = server_problems(&mut self.source)?;
        problems.extend(self.unreplicable()?);
        problems.extend(self.widened_roles()?);
        self.warn_of_roles()?;
        self.warn_of_lasting_sessions()?;
        self.warn_of_other_replication()?;
        self.warn_of_unlimited_wal()?;
        self.warn_of_unvalidated_domains()?;
        let mut globals = self.read_globals()?;
        globals.settings = [self.server_defaults()?, globals.settings].concat();
        let present = self.target.tables()?;
        let mut schema = Vec::from_iter(self.carry_default_collation(present.is_empty())?);
        if present.is_empty() {
            schema.extend(dump_schema(&self.source, pg_dump)?);
        } else {
            self.print(format!("{} already has tables, so the schema is not copied.", self.target));
            problems.extend(self.own_schema_problems(&present)?);
        }
        self.target.execute("BEGIN")?;
        let (failures, warnings) = self.load(&globals, &schema)?;
        problems.extend(self.memory_problem()?);
        self.target.execute("ROLLBACK")?;
        warnings.iter().for_each(|warning| self.print(format!("warning: a setting is left out: {warning}")));
        let hint = match failures.is_empty() {
            true => "Correct the problems above. Nothing was changed.",
            false => "Correct the problems above, or load an edited schema into Cairn first. Nothing was changed.",
        };
        self.require_none(&[problems, failures].concat(), "the database cannot move yet", hint)?;
        Ok((globals, schema))
    }

    fn own_schema_problems(&mut self, tables: &[String]) -> Result<Vec<String>> {
        let mut problems = Vec::new();
        for object in self.missing_objects()? {
            match holds_data(&object) {
                true => problems.push(format!("{} lacks {object}", self.target)),
                false => self.print(format!("warning: {} lacks {object}", self.target)),
            }
        }
        for table in tables {
            if owner_query::has_rows(&mut self.target, table)? {
                problems.push(format!("table {table} already has rows on {}", self.target));
            }
        }
        Ok(problems)
    }

    fn server_defaults(&self) -> Result<Vec<String>> {
        // The link's own session overrides these settings.
        let mut plain = Connection::connect(&self.source.endpoint.config)?;
        let statement = |name: &str| {
            let value = sql::value(&mut plain, &format!("SHOW {name}"), &[])?;
            Ok(format!("ALTER DATABASE {} SET {name} = {}", self.target.name, quote_literal(&value)))
        };
        CARRIED_SETTINGS.into_iter().map(statement).collect()
    }
}

fn server_problems(source: &mut Database) -> Result<Vec<String>> {
    let query = "SELECT 'wal_level is not logical: run ALTER SYSTEM SET wal_level = logical, and restart PostgreSQL'
            WHERE current_setting('wal_level') <> 'logical'
        UNION ALL SELECT 'the source is a standby: connect to its primary' WHERE pg_is_in_recovery()
        UNION ALL SELECT 'two free replication slots are needed: raise max_replication_slots'
            WHERE current_setting('max_replication_slots')::int < 2 + (SELECT count(*) FROM pg_replication_slots)
        UNION ALL SELECT 'two free WAL senders are needed: raise max_wal_senders'
            WHERE current_setting('max_wal_senders')::int < 2 + (SELECT count(*) FROM pg_stat_replication)";
    source.column(query, &[])
}

fn dump_schema(source: &Database, program: &Path) -> Result<Vec<String>> {
    let (endpoint, mut command) = (&source.endpoint, Command::new(program));
    command.args(["--schema-only", "--no-publications", "--no-subscriptions", "--no-tablespaces", "--no-password"]);
    // Other users can read a process's arguments.
    let public = endpoint.options.iter().filter(|(key, _)| key != "password");
    command.args(["--encoding=UTF8", "--dbname"]).arg(format_conninfo(public));
    command.envs(endpoint.config.password.iter().map(|password| ("PGPASSWORD", password)));
    command.env("PGOPTIONS", "-c standard_conforming_strings=on").env_remove("PGDATABASE");
    let failed = |cause: &str| {
        let hint = format!("Pass pg_dump {} or later with --pg-dump.", sql::major_version(&source.connection));
        Error::new("58000", format!("cannot run {}: {}", program.display(), cause.trim_end())).with_hint(hint)
    };
    let output = command.stdin(Stdio::null()).output().map_err(|error| failed(&error.to_string()))?;
    if !output.status.success() {
        return Err(failed(&String::from_utf8_lossy(&output.stderr)));
    }
    // `heap` would mean the server's default engine, but the user may have chosen another for this database.
    let chooses_heap = |statement: &String| statement.trim_end_matches(';') == "SET default_table_access_method = heap";
    Ok(script::statements(output.stdout)?.into_iter().filter(|statement| !chooses_heap(statement)).collect())
}
