//! Background deletion of expired rows. A pass finds their keys with one query, and deletes them in small transactions
//! as the table's owner, so DELETE triggers and referential actions run.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_sql_catalog::comment::class;
use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::core::Core as ExecCore;
use cairn_sql_plpgsql::spi;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::{Datum, SqlError, SqlState};
use futures::stream::{FuturesUnordered, StreamExt};

use crate::Core;

const PASS_ROWS_MAX: usize = 100_000;
/// The slow triggers of one role can delay only its own tables.
const PASSES_PER_OWNER_MAX: usize = 4;
/// The interval at which passes start while others run.
const ROUND_INTERVAL: Duration = Duration::from_secs(1);
const TRANSACTION_ROWS_MAX: usize = 100;
/// The pause after a pass, as a multiple of the time of its query. It bounds the cost for a table without an index.
const PAUSE_FACTOR: u32 = 20;
const PAUSE_AFTER_ERROR: Duration = Duration::from_secs(10);
const SETTINGS: [(&str, &str); 6] = [
    ("application_name", "row expiry"),
    ("cairn.restricted", "on"),
    ("default_transaction_isolation", "read committed"),
    ("default_transaction_read_only", "off"),
    ("lock_timeout", "100ms"),
    ("statement_timeout", "1min"),
];

/// The schedule of a primary core's passes.
#[derive(Default, Debug)]
pub struct RowExpiry {
    /// The time of the next pass, by database and table.
    paused_until: BTreeMap<(Oid, Oid), Instant>,
}

impl RowExpiry {
    /// Runs the passes that are due, until `stops` is true. Returns the tables whose pass has failed, with the errors.
    pub async fn run(&mut self, core: &Core, stops: &dyn Fn() -> bool) -> Vec<(String, SqlError)> {
        let mut failures = Vec::new();
        self.run_reporting(core, stops, &mut |table, error| failures.push((table.to_owned(), error))).await;
        failures
    }

    /// Like [`Self::run`], but reports each failure at once. The passes run concurrently, and further ones start while
    /// a slow one lasts.
    #[doc(hidden)]
    pub async fn run_reporting(
        &mut self,
        core: &Core,
        stops: &dyn Fn() -> bool,
        report: &mut dyn FnMut(&str, SqlError),
    ) {
        let core = &core.inner;
        let (mut passes, mut running) = (FuturesUnordered::new(), BTreeMap::<(Oid, Oid), Oid>::new());
        let (mut waiting, mut next_round) = (Vec::<Pass>::new(), core.instant());
        loop {
            if core.instant() >= next_round {
                let is_known = |pass: &Pass| {
                    running.contains_key(&pass.key()) || waiting.iter().any(|other: &Pass| other.key() == pass.key())
                };
                let due: Vec<Pass> = self.due(core).into_iter().filter(|pass| !is_known(pass)).collect();
                waiting.extend(due);
                next_round = core.instant() + ROUND_INTERVAL;
            }
            for pass in std::mem::take(&mut waiting).into_iter().filter(|_| !stops()) {
                let owner = pass.catalog.owner(class::RELATION, pass.table.oid);
                if running.values().filter(|other| **other == owner).count() >= PASSES_PER_OWNER_MAX {
                    waiting.push(pass);
                    continue;
                }
                running.insert(pass.key(), owner);
                passes.push(Box::pin(async move {
                    let done = run_pass(core, pass.database, &pass.catalog, &pass.table, pass.column, stops).await;
                    (pass, done)
                }));
            }
            let until_round = next_round.saturating_duration_since(core.instant());
            let Ok(ended) = core.timeout(until_round, passes.next()).await else { continue };
            let Some((pass, done)) = ended else { return };
            running.remove(&pass.key());
            let pause = match done {
                Ok(pause) => pause,
                Err(error) if is_conflict(&error) => continue,
                // A live copy receives the deletions from its source.
                Err(error) if error.state() == SqlState::READ_ONLY_SQL_TRANSACTION => PAUSE_AFTER_ERROR,
                Err(error) => {
                    report(&pass.table.name, error);
                    PAUSE_AFTER_ERROR
                }
            };
            self.paused_until.insert(pass.key(), core.instant() + pause);
        }
    }

    /// Returns a pass for each table that is not paused.
    fn due(&mut self, core: &ExecCore) -> Vec<Pass> {
        self.paused_until.retain(|_, until| *until > core.instant());
        let mut due = Vec::new();
        for database in core.databases.borrow().values() {
            let catalog = database.catalog();
            for (table, column) in catalog.tables().filter_map(|table| Some((table, table.expiry_column()?))) {
                due.push(Pass { database: database.oid, catalog: catalog.clone(), table: table.clone(), column });
            }
        }
        due.retain(|pass| !self.paused_until.contains_key(&pass.key()));
        due
    }
}

/// A pass that is due.
struct Pass {
    database: Oid,
    catalog: Arc<Catalog>,
    table: Arc<Table>,
    column: usize,
}

impl Pass {
    fn key(&self) -> (Oid, Oid) {
        (self.database, self.table.oid)
    }
}

fn is_conflict(error: &SqlError) -> bool {
    error.state() == SqlState::LOCK_NOT_AVAILABLE || error.state().as_str().starts_with("40")
}

/// Deletes the expired rows of a table. Returns the pause before the next pass.
async fn run_pass(
    core: &Rc<ExecCore>,
    database: Oid,
    catalog: &Catalog,
    table: &Table,
    column: usize,
    stops: &dyn Fn() -> bool,
) -> Result<Duration, SqlError> {
    let backend = &mut Backend::open_internal(core, database, catalog.owner(class::RELATION, table.oid), &SETTINGS)?;
    backend.expiring_table = Some(table.oid);
    let (statements, began) = (Statements::new(catalog, table, column), core.instant());
    let keys = spi::autocommit(backend, &statements.find, &[]).await?.rows;
    let pause = if keys.len() < PASS_ROWS_MAX { (core.instant() - began) * PAUSE_FACTOR } else { Duration::ZERO };
    let mut result = Ok(pause);
    for batch in keys.chunks(TRANSACTION_ROWS_MAX).take_while(|_| !stops()) {
        match statements.delete_rows(backend, batch).await {
            Ok(()) => {}
            Err(error) if is_conflict(&error) || error.state() == SqlState::QUERY_CANCELED => return Err(error),
            // A trigger may reject one row, which must not keep the others.
            Err(_) => {
                for key in batch.chunks(1) {
                    result = statements.delete_rows(backend, key).await.and(result);
                }
            }
        }
        backend.yield_and_check(None).await?;
    }
    result
}

struct Statements {
    find: String,
    lock: String,
    delete: String,
}

impl Statements {
    fn new(catalog: &Catalog, table: &Table, column: usize) -> Self {
        let name_of = |column: &usize| quote_ident(&table.columns[*column].name);
        let key: Vec<String> = match table.primary_key() {
            [] => vec!["ctid".to_owned()],
            columns => columns.iter().map(name_of).collect(),
        };
        let schema = quote_ident(catalog.schema_by_oid(table.schema).map_or("", |schema| &schema.name));
        let expired = format!("{schema}.{} WHERE {} <= pg_catalog.now()", quote_ident(&table.name), name_of(&column));
        let by_key: String = key.iter().zip(1..).map(|(name, number)| format!(" AND {name} = ${number}")).collect();
        Self {
            find: format!("SELECT {} FROM {expired} LIMIT {PASS_ROWS_MAX}", key.join(", ")),
            lock: format!("SELECT FROM {expired}{by_key} FOR UPDATE SKIP LOCKED"),
            delete: format!("DELETE FROM {expired}{by_key}"),
        }
    }

    /// Deletes the rows with these keys in one transaction, unless they are locked or have a later time by now.
    async fn delete_rows(&self, backend: &mut Backend, keys: &[Vec<Datum>]) -> Result<(), SqlError> {
        let work = async {
            spi::begin(backend).await?;
            for key in keys {
                if spi::query(backend, &self.lock, key).await?.count > 0 {
                    spi::query(backend, &self.delete, key).await?;
                }
            }
            Ok(())
        };
        let done = work.await;
        spi::finish(backend, done).await
    }
}
