//! `cairn check`: runs CHECK TABLE on every table and prints the findings.

use std::collections::BTreeSet;
use std::path::PathBuf;

use cairn_client::{Config, Connection, Error, Event, Result, Row};
use cairn_node::{BoxError, Registration};
use cairn_shell::progress_bar;
use clap::Args;

use super::target::{IfMissing, Login, Target};
use crate::process;

/// Exit code if damage remains.
const EXIT_DAMAGED: libc::c_int = 3;

/// Number of attempts for a table whose check conflicts with other transactions.
const ATTEMPTS: usize = 5;

/// CHECK TABLE reports its progress in DEBUG notices.
const SETTINGS: &str = "SET search_path = pg_catalog; SET statement_timeout = 0; SET client_min_messages = debug1";

const DATABASES: &str = "SELECT datname FROM pg_database WHERE datallowconn ORDER BY 1";

/// Selects the name and the estimated row count of each table. Global indexes are checked with their tables.
const TABLES: &str = "SELECT format('%I.%I', nspname, relname), pg_stat_get_live_tuples(c.oid) \
    FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace \
    WHERE relkind IN ('r', 'm') AND relpersistence <> 't' AND c.oid >= 16384 AND nspname <> 'pg_cairn' ORDER BY 1";

#[derive(Args)]
pub(super) struct Check {
    /// A URL, a data directory or a baked file. By default PGHOST and PGPORT, or 127.0.0.1:4327. All databases are
    /// checked unless one is named.
    target: Option<PathBuf>,
    /// Move misplaced rows to their shards. Duplicates are reported and never deleted.
    #[arg(long)]
    repair: bool,
    #[command(flatten)]
    login: Login,
}

/// The totals of a run.
#[derive(Default)]
struct Summary {
    tables: usize,
    damaged: usize,
    /// Tables whose check ended with an error.
    failed: usize,
    remedies: BTreeSet<&'static str>,
}

impl Check {
    pub(super) fn run(&self, engines: &[Registration]) -> std::result::Result<(), BoxError> {
        let mut summary = Summary::default();
        Target::open(self.target.as_deref(), IfMissing::Fail, engines)?.run(&self.login, |config| {
            databases(config)?.iter().try_for_each(|database| self.check_database(config, database, &mut summary))
        })?;
        let Summary { tables, damaged, failed, remedies } = summary;
        process::print(&format!("Tables checked: {tables}, damaged: {damaged}."));
        remedies.into_iter().for_each(process::print);
        match (failed, damaged) {
            (0, 0) => Ok(()),
            (0, _) => process::exit(EXIT_DAMAGED),
            _ => Err(format!("tables that could not be checked: {failed}").into()),
        }
    }

    fn check_database(&self, config: &Config, database: &str, summary: &mut Summary) -> Result<()> {
        let mut config = config.clone();
        config.database = Some(database.to_owned());
        let mut connection = Connection::connect(&config)?;
        connection.execute(SETTINGS)?;
        let tables = connection.query_text(TABLES, &[])?;
        let size = |table: &Row| text(table, 1).parse::<u64>().unwrap_or(0).max(1);
        let (mut done, total) = (0, tables.iter().map(size).sum::<u64>());
        let mut bar = progress_bar("checking");
        for table in &tables {
            let command = format!("CHECK TABLE {}{}", text(table, 0), if self.repair { " REPAIR" } else { "" });
            let mut attempt = || findings(&mut connection, &command, &|rows| bar(done + rows.min(size(table)), total));
            let decided =
                (1..ATTEMPTS).map(|_| attempt()).find(|found| !found.as_ref().is_err_and(Error::is_retryable));
            let found = decided.unwrap_or_else(attempt);
            if !found.as_ref().is_ok_and(Vec::is_empty) {
                // Dropping the old bar clears its line for the output.
                bar = progress_bar("checking");
            }
            let name = format!("{database}.{}", text(table, 0));
            match found {
                Ok(found) => summary.add(&name, &found),
                Err(error) if connection.is_closed() => return Err(error),
                Err(error) if error.code() == "42P01" && !exists(&mut connection, text(table, 0))? => {}
                Err(error) => {
                    process::print_error(&format!("{name}: {error}"));
                    summary.failed += 1;
                }
            }
            done += size(table);
            bar(done, total);
        }
        Ok(())
    }
}

impl Summary {
    /// Prints and counts the findings for one table.
    fn add(&mut self, table: &str, findings: &[Row]) {
        for row in findings {
            let place = row.text(1).map_or_else(String::new, |set| format!(" on {set}"));
            process::print(&format!("{table}{place}: {} ({}): {}", text(row, 0), text(row, 2), text(row, 3)));
            self.remedies.extend(remedy(text(row, 0)));
        }
        self.tables += 1;
        self.damaged += usize::from(findings.iter().any(|row| remedy(text(row, 0)).is_some()));
    }
}

/// Returns what to do about a finding, or `None` if it is not damage.
fn remedy(finding: &str) -> Option<&'static str> {
    Some(match finding {
        "moved" => return None,
        "misplaced" => "Move misplaced rows with `cairn check --repair`.",
        "duplicate" => {
            "A scan shows both rows of a duplicate. DELETE by key removes the one on the right shard; \
             `cairn check --repair` then moves the other."
        }
        "missing_entries" | "extra_entries" => "Rebuild damaged indexes with REINDEX TABLE.",
        _ => "Copy the rows of a table with wrong keys into a new table.",
    })
}

fn databases(config: &Config) -> Result<Vec<String>> {
    if let Some(named) = &config.database {
        return Ok(vec![named.clone()]);
    }
    let rows = Connection::connect(config)?.query_text(DATABASES, &[])?;
    Ok(rows.iter().map(|row| text(row, 0).to_owned()).collect())
}

fn exists(connection: &mut Connection, table: &str) -> Result<bool> {
    Ok(!connection.query_text("SELECT 1 WHERE to_regclass($1) IS NOT NULL", &[Some(table)])?.is_empty())
}

/// Runs CHECK TABLE, and calls `progress` with the number of rows checked so far.
fn findings(connection: &mut Connection, command: &str, progress: &dyn Fn(u64)) -> Result<Vec<Row>> {
    let (mut response, mut rows) = (connection.simple_query(command)?, Vec::new());
    while let Some(event) = response.next_event()? {
        match event {
            Event::Row(row) => rows.push(row),
            Event::Notice(notice) => progress(notice.detail.and_then(|rows| rows.parse().ok()).unwrap_or(0)),
            _ => {}
        }
    }
    Ok(rows)
}

fn text(row: &Row, column: usize) -> &str {
    row.text(column).unwrap_or_default()
}
