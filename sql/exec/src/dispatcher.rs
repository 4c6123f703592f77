//! The interface through which the executor, the commands and PL/pgSQL call the layers above them.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::tree::OutputColumn;
use cairn_sql_binder::utility::FetchDirection;
use cairn_sql_catalog::schema::Table;
use cairn_sql_parser::plpgsql::Block;
use cairn_sql_short::TriggerEvent;
use cairn_sql_types::{Datum, SqlError};

use crate::backend::Backend;
use crate::client_ref::ClientRef;
use crate::core::Core;
use crate::core::activity::ActivitySnapshot;
use crate::execute::statements::{Completed, ResultOptions};
use crate::failure::Failure;
use crate::layers::{BoxFuture, RoutineSlot, SessionSlot, Slot};
use crate::plan::prepared::Prepared;

/// A cursor over the rows of a statement that has already run.
pub struct StoredCursor<'a> {
    /// The statement.
    pub prepared: &'a Prepared,
    /// Its result columns.
    pub columns: Arc<[OutputColumn]>,
    /// Its rows.
    pub rows: Vec<Vec<Datum>>,
    /// Whether the cursor can move backward.
    pub scroll: bool,
    /// Whether the cursor survives both COMMIT and ROLLBACK.
    pub hold: bool,
}

/// Runs nested statements and routines, like PostgreSQL's SPI, and closes portals and cursors with their transaction.
///
/// The implementation has no state of its own. It keeps its state in the slots of the backend that it is given.
pub trait Dispatcher {
    /// Creates the empty prepared statements, portals and cursors of a new backend.
    fn new_session_state(&self) -> Slot<SessionSlot>;

    /// Creates the empty function cache of a new backend.
    fn new_routine_cache(&self) -> Slot<RoutineSlot>;

    /// Assigns the cursors declared since the savepoint at this position to the enclosing subtransaction.
    fn release_cursors(&self, backend: &mut Backend, position: usize);

    /// Closes the cursors declared since the savepoint at this position.
    fn roll_back_cursors(&self, backend: &mut Backend, position: usize);

    /// Returns whether a cursor or portal has this name.
    fn has_cursor(&self, backend: &Backend, name: &str) -> bool;

    /// Returns whether the session may have an open cursor.
    #[doc(hidden)]
    fn has_cursors(&self, _: &Backend) -> bool {
        true
    }

    /// Panics if [`Self::run_statement`] would refuse a statement, or do more for it than a fast path does.
    #[doc(hidden)]
    fn assert_needs_no_dispatch(&self, _: &Backend, _: &Prepared, _: ResultOptions<'_>, _locks_tables: bool) {}

    /// Opens a cursor under an unused name.
    fn store_cursor(&self, backend: &mut Backend, name: &str, cursor: StoredCursor<'_>) -> Result<(), Failure>;

    /// Executes FETCH, which describes its columns to the client, or MOVE.
    fn fetch_cursor<'a>(
        &self,
        backend: &'a mut Backend,
        name: &'a str,
        direction: FetchDirection,
        is_move: bool,
        client: ClientRef<'a>,
    ) -> BoxFuture<'a, Result<Completed, Failure>>;

    /// Executes CLOSE.
    fn close_cursor(&self, backend: &mut Backend, name: &str) -> Result<(), Failure>;

    /// Returns whether the running transaction has declared a cursor WITH HOLD.
    fn has_new_holdable_cursor(&self, backend: &Backend) -> bool;

    /// Adds the rows of `pg_cursors` and `pg_prepared_statements`, and the cursor positions for WHERE CURRENT OF.
    fn add_session_rows(&self, backend: &Backend, snapshot: &mut ActivitySnapshot);

    /// Executes a large-object function as part of the calling statement.
    fn call_large_object_function<'a>(
        &self,
        backend: &'a mut Backend,
        name: &'a str,
        args: &'a [Datum],
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<Datum, Failure>>;

    /// Executes a function of replication slots as part of the calling statement.
    #[doc(hidden)]
    fn call_replication_function<'a>(
        &self,
        _: &'a mut Backend,
        name: &'a str,
        _: &'a [Datum],
        _: Option<Instant>,
    ) -> BoxFuture<'a, Result<Datum, Failure>> {
        Box::pin(std::future::ready(Err(SqlError::unsupported(format!("function {name}()")).into())))
    }

    /// Answers a request for this shard's change log.
    #[doc(hidden)]
    fn serve_changes<'a>(&self, _: &'a Core, _request: &'a str) -> BoxFuture<'a, Result<String, SqlError>> {
        Box::pin(std::future::ready(Err(SqlError::unsupported("reading the change log of a shard"))))
    }

    /// Runs the ON COMMIT actions, just before the commit.
    fn run_on_commit_actions<'a>(
        &self,
        backend: &'a mut Backend,
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<(), Failure>>;

    /// Calls the function whose OID is the first argument.
    fn call_procedure<'a>(
        &self,
        backend: &'a mut Backend,
        args: &'a [Datum],
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<Datum, Failure>>;

    /// Executes DO.
    fn run_do_block<'a>(
        &self,
        backend: &'a mut Backend,
        block: &'a Block,
        client: ClientRef<'a>,
    ) -> BoxFuture<'a, Result<Completed, Failure>>;

    /// Fires the triggers of one event. Returns the row that BEFORE ROW triggers returned, or `None` if they skip it.
    fn fire_triggers<'a>(
        &self,
        backend: &'a mut Backend,
        event: TriggerEvent,
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<Option<Vec<Datum>>, Failure>>;

    /// Tests the WHEN conditions of an event's triggers. Returns the OIDs of the triggers that are to fire.
    fn select_triggers<'a>(
        &self,
        backend: &'a mut Backend,
        event: TriggerEvent,
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<Vec<u32>, Failure>>;

    /// Runs a write that fires triggers as a stage of a larger statement. Returns the RETURNING rows.
    fn stage_with_triggers<'a>(
        &self,
        backend: &'a mut Backend,
        prepared: &'a Prepared,
        params: &'a [Datum],
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<Vec<Vec<Datum>>, Failure>>;

    /// Inserts COPY rows into `columns` of a remote table. Returns the number of rows that the triggers did not skip.
    fn insert_with_triggers<'a>(
        &self,
        backend: &'a mut Backend,
        table: &'a Table,
        columns: &'a [usize],
        rows: &'a [Vec<Datum>],
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<usize, Failure>>;

    /// Computes the remaining rows of one cursor WITH HOLD before the commit. Returns `false` if none needs that.
    #[doc(hidden)]
    fn persist_cursor<'a>(
        &self,
        _backend: &'a mut Backend,
        _client: ClientRef<'a>,
    ) -> BoxFuture<'a, Result<bool, Failure>> {
        Box::pin(async { Ok(false) })
    }

    /// Closes the cursors that end with the transaction. Those WITH HOLD survive unless their own transaction aborted.
    fn close_transaction_cursors(&self, backend: &mut Backend, committed: bool);

    /// Runs a statement on the general path. The caller reports the result to the client, and calls `statement_failed` on an error.
    fn run_statement<'a>(
        &self,
        backend: &'a mut Backend,
        prepared: Rc<Prepared>,
        params: &'a [Datum],
        options: ResultOptions<'a>,
        client: ClientRef<'a>,
    ) -> BoxFuture<'a, Result<Completed, Failure>>;

    /// Closes the portals that end with the transaction.
    fn close_transaction_portals(&self, backend: &mut Backend);
}
