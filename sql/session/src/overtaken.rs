//! Revalidation of plans that concurrent DDL has invalidated.
//!
//! PostgreSQL locks a table before it reads the definition. Cairn binds a statement first, often much earlier, and
//! rebinds it once it holds the locks. If the parameter or result types have changed, a client's prepared statement
//! fails, as in PostgreSQL. Any other statement is parsed and run again from its text.

use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_binder::parse;
use cairn_sql_binder::tree::OutputColumn;
use cairn_sql_catalog::spaces::table_lock_key;
use cairn_sql_types::large::is_elsewhere;
use cairn_sql_types::{SqlError, TypeId};
use cairn_txn::LockMode;

use crate::block::State;
use crate::client::Client;
use crate::failure::Failure;
use crate::portal::Statement;
use crate::prepared::Prepared;
use crate::query::Route;
use crate::run::{Completed, Wish, is_plain_read};
use crate::session::Session;

/// pgjdbc prepares a statement again when an error names this routine.
const REVALIDATE: &str = "RevalidateCachedQuery";

impl Session {
    /// Rebinds a statement against the current catalog. Fails with 0A000 if its result columns or the types of its
    /// parameterized literals have changed.
    pub(crate) async fn bind_again(&mut self, prepared: &Prepared) -> Result<Rc<Prepared>, SqlError> {
        let again = match self.prepare_again(prepared) {
            Err(error) if is_elsewhere(&error) => {
                Box::pin(self.prepare_away(&prepared.text, &params_of(prepared))).await?
            }
            // The error would refer to the parameterized text, which the client did not write.
            Err(_) if prepared.lifted.is_some() => return Err(outdated()),
            again => again?,
        };
        let has_other_literals = prepared.lifted.is_some() && again.params() != prepared.params();
        if has_other_literals || !same_columns(again.columns(), prepared.columns()) {
            return Err(outdated());
        }
        Ok(again)
    }

    /// The plan of a prepared statement. An outdated plan is replaced, so that later executions need not bind it again.
    /// If that fails, the old plan is returned; running it binds it again and reports the error.
    pub(crate) fn revalidated(&mut self, statement: &Statement) -> Rc<Prepared> {
        let prepared = statement.prepared.borrow().clone();
        if self.is_current(&prepared) || self.is_failed() {
            return prepared;
        }
        match self.prepare_again(&prepared) {
            Ok(again) if same_columns(again.columns(), prepared.columns()) => {
                statement.prepared.replace(again.clone());
                again
            }
            _ => prepared,
        }
    }

    /// Returns whether the statement failed, before any effect, only because DDL invalidated its plan. It can then be
    /// retried.
    pub(crate) async fn is_overtaken(&mut self, prepared: &Prepared, failure: &Failure) -> bool {
        let is_overtaken = matches!(failure, Failure::Sql(error) if is_outdated(error))
            && !self.is_current(prepared)
            // Otherwise the error came from a nested statement.
            && self.bind_again(prepared).await.is_err_and(|error| is_outdated(&error));
        if is_overtaken {
            self.leave_snapshot_open();
        }
        is_overtaken
    }

    /// Retries a failed statement of a simple query if DDL invalidated its plan. `mark` is the start of its output.
    pub(crate) async fn run_if_overtaken(
        &mut self,
        (mut prepared, mut failure): (Rc<Prepared>, Failure),
        (text, mark): (&str, usize),
        wish: Wish<'_>,
        client: &mut impl Client,
    ) -> Result<Completed, Failure> {
        while self.is_overtaken(&prepared, &failure).await {
            let Some(statement) = parse(text)?.pop() else { break };
            client.rewind(mark);
            prepared = self.bind_simple_wherever(&statement).await?;
            match self.run(prepared.clone(), &[], wish, client).await {
                Err(again) => failure = again,
                done => return done,
            }
        }
        Err(failure)
    }

    /// Returns whether the statement would wait for a transaction that may alter one of its tables. If so, Parse cannot
    /// determine its types yet.
    pub(crate) fn would_wait(&mut self, prepared: &Prepared) -> bool {
        let has_types = prepared.columns().is_some() || !prepared.params().is_empty();
        if !has_types || self.core.is_host() || self.is_failed() {
            return false;
        }
        if self.may_be_reshaped(prepared) {
            return true;
        }
        let is_lone_read = matches!(self.state, State::Idle) && is_plain_read(prepared) && !self.reaches_out(prepared);
        if is_lone_read && !prepared.escalated.is_noted() && matches!(self.route(prepared), Ok(Route::Short(_))) {
            // The read takes no locks unless it escalates to the analytics executor.
            return false;
        }
        let (own, objects) = (self.state.active_ref().map(|active| &active.txn), self.database.home.objects);
        let mut keys = prepared.tables().iter().map(|used| table_lock_key(used.table));
        self.core.with_shard(|shard| keys.any(|key| shard.would_wait(own, objects, &key, LockMode::KeyShare)))
    }

    /// Locks a statement's tables until the transaction ends, which outside a block is at the next Sync. Returns the
    /// statement as bound under those locks.
    pub(crate) async fn after_waiting(
        &mut self,
        mut prepared: Rc<Prepared>,
        types: &[TypeId],
    ) -> Result<Rc<Prepared>, SqlError> {
        self.ensure_transaction(None)?;
        self.begin_statement()?;
        self.work(&prepared.text);
        let deadline = self.deadline();
        loop {
            if !self.is_current(&prepared) {
                prepared = self.prepare_away(&prepared.text, types).await?;
                continue;
            }
            let Some(ticket) = self.try_claim(&prepared)? else { break };
            self.wait_for_lock(ticket, deadline).await?;
            self.restart_statement()?;
        }
        self.leave_snapshot_open();
        Ok(prepared)
    }
}

pub(crate) fn params_of(prepared: &Prepared) -> Vec<TypeId> {
    prepared.params().iter().map(|ty| ty.id).collect()
}

/// Returns whether two results have the same column names and types.
pub(crate) fn same_columns(one: Option<&[OutputColumn]>, other: Option<&[OutputColumn]>) -> bool {
    one.map(types_of) == other.map(types_of)
}

fn types_of(columns: &[OutputColumn]) -> Vec<(Arc<str>, TypeId)> {
    columns.iter().map(|column| (column.name.clone(), column.ty.id)).collect()
}

fn outdated() -> SqlError {
    let mut error = SqlError::unsupported_message("cached plan must not change result type");
    error.fields_mut().routine = Some(REVALIDATE);
    error
}

fn is_outdated(error: &SqlError) -> bool {
    error.fields().routine == Some(REVALIDATE)
}
