//! Time travel: statements and transactions that read the database as it was at an earlier time.
//!
//! A *past transaction* is read-only, has a snapshot at that time, and uses the catalog of that time. It takes no table
//! locks, because its snapshot keeps dropped tables from being removed. `BEGIN AS OF` opens one for the client. Each
//! [past query](cairn_sql_binder::time_travel) of a statement runs in one of its own, while the session's transaction
//! is set aside.
//!
//! `snapshot` resolves times and loads catalogs, `queries` runs statements, `settings` has the limits, and
//! `retention` the status and the background work. `shards` adds what a snapshot of several shards needs.

mod queries;
mod retention;
mod rows;
pub mod settings;
#[doc(hidden)]
pub mod shards;
mod snapshot;

use cairn_sql_binder::time_travel::TimeTravel;
use cairn_sql_types::{Datum, SqlError, SqlState};

pub(crate) use self::queries::{PastQueries, StatementHistory};
pub(crate) use self::retention::{CoreHistory, history_row};
pub(crate) use self::snapshot::{check_past_statement, check_past_table};
use crate::backend::Backend;
use crate::client::Client;
use crate::client_ref::ClientRef;
use crate::execute::statements::{Completed, ResultOptions};
use crate::failure::Failure;
use crate::layers::BoxFuture;
use crate::plan::prepared::Prepared;
use crate::transaction::state::TransactionState;

/// Executes a statement that uses history.
pub async fn run_time_travel(
    backend: &mut Backend,
    command: &TimeTravel,
    prepared: &Prepared,
    params: &[Datum],
    options: ResultOptions<'_>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    run_time_travel_future(backend, command, prepared, params, options, &mut ClientRef::new(client)).await
}

#[inline(never)]
fn run_time_travel_future<'a>(
    backend: &'a mut Backend,
    command: &'a TimeTravel,
    prepared: &'a Prepared,
    params: &'a [Datum],
    options: ResultOptions<'a>,
    client: &'a mut ClientRef<'_>,
) -> BoxFuture<'a, Result<Completed, Failure>> {
    Box::pin(async move {
        if backend.call_depth() > 0 {
            return Err(SqlError::unsupported("time travel in a routine").into());
        }
        match command {
            TimeTravel::Statement(statement) => {
                queries::run(backend, statement, prepared, params, options, client).await
            }
            TimeTravel::Begin { time, start } => {
                if !matches!(backend.state, TransactionState::Idle) {
                    let message = "a transaction in the past cannot begin inside another transaction";
                    return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message).into());
                }
                let at = snapshot::resolve(backend, time, params)?;
                let active = snapshot::begin_past(backend, at, None).await?;
                backend.register_transaction(active.txn.id());
                backend.remote.on_begin(backend);
                backend.state = TransactionState::Block(active);
                Ok(Completed::tag(if *start { "START TRANSACTION" } else { "BEGIN" }))
            }
        }
    })
}

impl Backend {
    /// Returns whether a past transaction is running.
    #[inline]
    pub fn is_in_past(&self) -> bool {
        self.state.active_ref().is_some_and(|active| active.past.is_some())
    }
}

/// Refuses AND CHAIN in a past transaction, because the next one would silently read the present.
pub(crate) fn check_chain(transaction: &TransactionState, chain: bool) -> Result<(), SqlError> {
    match transaction {
        TransactionState::Block(active) | TransactionState::Failed(Some(active)) if chain && active.past.is_some() => {
            Err(SqlError::unsupported("AND CHAIN in a transaction in the past"))
        }
        _ => Ok(()),
    }
}
