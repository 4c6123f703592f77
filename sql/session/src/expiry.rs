//! Background deletion of expired rows. A pass finds their keys with one query, and deletes them in small transactions
//! as the table's owner, so DELETE triggers and referential actions run.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use cairn_sql_catalog::comment::class;
use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::core::Core as ExecCore;
use cairn_sql_plpgsql::spi;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::{Datum, SqlError, SqlState};

use crate::Core;

const PASS_ROWS_MAX: usize = 100_000;
const TRANSACTION_ROWS_MAX: usize = 100;
/// The pause after a pass, as a multiple of the time of its query. It bounds the cost for a table without an index.
const PAUSE_FACTOR: u32 = 20;
const PAUSE_AFTER_ERROR: Duration = Duration::from_secs(10);
const SETTINGS: [(&str, &str); 5] = [
    ("application_name", "row expiry"),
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
        let (core, mut failures) = (&core.inner, Vec::new());
        self.paused_until.retain(|_, until| *until > core.instant());
        let catalogs: Vec<_> = core.databases.borrow().values().map(|own| (own.oid, own.catalog())).collect();
        for (database, catalog) in &catalogs {
            for (table, column) in catalog.tables().filter_map(|table| Some((table, table.expiry_column()?))) {
                if stops() || self.paused_until.contains_key(&(*database, table.oid)) {
                    continue;
                }
                let pause = match Box::pin(run_pass(core, *database, catalog, table, column, stops)).await {
                    Ok(pause) => pause,
                    Err(error) if is_conflict(&error) => continue,
                    Err(error) => {
                        failures.push((table.name.to_string(), error));
                        PAUSE_AFTER_ERROR
                    }
                };
                self.paused_until.insert((*database, table.oid), core.instant() + pause);
            }
        }
        failures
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
