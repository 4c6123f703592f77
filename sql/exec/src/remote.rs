//! The one interface through which the executor and the commands reach tables on other replica sets.

use std::any::Any;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::ddl::{Ddl, SetTier};
use cairn_sql_binder::tree::{Cte, Query, Statement};
use cairn_sql_binder::utility::Copy;
use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::system::cluster::TableMove;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_router::placement::Placement;
use cairn_sql_types::{Datum, SqlError};
use cairn_txn::TxnId;

use crate::backend::Backend;
use crate::client_ref::ClientRef;
use crate::core::Core;
use crate::core::gate::FastPathGate;
use crate::execute::modify::WriteResult;
use crate::failure::Failure;
use crate::layers::{BoxFuture, CoreSlot, RemoteSlot, Slot};
use crate::plan::prepared::Prepared;
use crate::tag::Tag;
use crate::transaction::state::Savepoint;

/// A phase of a concurrent index build on other replica sets.
#[doc(hidden)]
#[derive(Clone, Copy)]
pub enum IndexBuildPhase<'a> {
    /// Builds the indexes of this statement from a snapshot.
    Start(&'a Ddl),
    /// Adds the later commits.
    CatchUp,
    /// Completes the indexes. The transaction has locked out the writers.
    Finish,
}

/// The operations on tables that other replica sets store.
///
/// The implementation has no state of its own. It keeps its state in the slots of the backend and the core that it is
/// given, so a method can call back into the executor, which can call it again.
pub trait Remote {
    /// Creates the state of a new backend.
    fn new_state(&self) -> Slot<RemoteSlot>;

    /// Creates the state of a new core.
    fn new_core_state(&self, gate: Arc<FastPathGate>) -> Slot<CoreSlot>;

    /// Returns whether the session with this process id has a snapshot that spans replica sets.
    fn has_exported_snapshot(&self, core: &Core, process: i32) -> bool;

    /// Sends a request for its change log to a shard, and returns the reply.
    #[doc(hidden)]
    fn ask_for_changes<'a>(
        &self,
        _: &'a Rc<Core>,
        _shard: &'a str,
        _request: String,
    ) -> BoxFuture<'a, Result<String, SqlError>> {
        Box::pin(std::future::ready(Err(SqlError::unsupported("collecting the changes of shards"))))
    }

    /// Sends the history limits to the shards that lack them.
    #[doc(hidden)]
    fn share_history_limits<'a>(&self, _: &'a Rc<Core>) -> BoxFuture<'a, Result<(), SqlError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Returns the transaction of the rebalancer's running step.
    fn rebalancer_transaction(&self, core: &Core) -> Option<TxnId>;

    /// Records that a transaction begins.
    fn on_begin(&self, backend: &mut Backend);

    /// Resets the state of the previous statement.
    fn on_begin_statement(&self, backend: &mut Backend);

    /// Closes the connections to the transaction's participants, which then abort their parts.
    fn on_abort(&self, backend: &mut Backend);

    /// Aborts the participants of a transaction that is about to run again. `roll_back_participants` waits for them.
    #[doc(hidden)]
    fn on_rewind(&self, backend: &mut Backend) {
        self.on_abort(backend);
    }

    /// Prevents the commit of a transaction whose replay has failed, also after a hand-over.
    #[doc(hidden)]
    fn on_failed_replay(&self, _: &mut Backend) {}

    /// Records a rollback to the savepoint at this position. `roll_back_participants` sends it.
    fn on_rollback_to(&self, backend: &mut Backend, position: usize, savepoint: &Savepoint);

    /// Returns the numbers of deferred cross-shard checks and of SET CONSTRAINTS commands, for a savepoint to record.
    fn savepoint_mark(&self, backend: &Backend) -> (usize, usize);

    /// Returns whether the running transaction has participants.
    fn has_participants(&self, backend: &Backend) -> bool;

    /// Returns whether the statement has changed rows that cross-shard constraints have not checked yet.
    fn has_unchecked_changes(&self, backend: &Backend) -> bool;

    /// Returns whether deferred cross-shard checks involve this table.
    fn has_deferred_checks(&self, backend: &Backend, table: &Table) -> bool;

    /// Returns whether the running statement has finished its work on other replica sets.
    fn is_applied_remotely(&self, backend: &Backend) -> bool;

    /// Returns `false`.
    #[deprecated(note = "reader cores no longer run statements on shards")]
    fn is_fast_path_closed(&self, backend: &Backend) -> bool;

    /// Saves the state of the running statement before it calls a function that runs other statements.
    fn suspend_statement(&self, backend: &mut Backend) -> Box<dyn Any>;

    /// Restores what `suspend_statement` returned.
    fn continue_statement(&self, backend: &mut Backend, saved: Box<dyn Any>);

    /// Records the catalog before a DDL statement changes it. An earlier record stays unless `replace` is set.
    fn record_catalog_before_ddl(&self, backend: &mut Backend, replace: bool);

    /// Makes the transaction use the distributed snapshot of the session with this process id.
    fn import_remote_snapshot(&self, backend: &mut Backend, process: Option<i32>);

    /// Sends the rows of CREATE TABLE AS to the replica sets that store the new table.
    fn load_new_table<'a>(
        &self,
        backend: &'a mut Backend,
        table: &'a Arc<Table>,
        rows: Vec<Vec<Datum>>,
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<(), Failure>>;

    /// Starts row-change capture at the transaction's next write.
    fn begin_change_capture(&self, backend: &mut Backend);

    /// Sends the row changes of a finished statement to the client, if it has requested them.
    fn report_captured_changes<'a>(
        &self,
        backend: &'a mut Backend,
        deadline: Option<Instant>,
        client: ClientRef<'a>,
    ) -> BoxFuture<'a, Result<(), Failure>>;

    /// Returns whether the database has any cross-shard constraint.
    fn has_cross_shard_constraints(&self, backend: &mut Backend) -> bool;

    /// Enforces cross-shard constraints for the reported row changes of the running statement, including the changes
    /// that referential actions cause.
    fn enforce_cross_shard_constraints<'a>(
        &self,
        backend: &'a mut Backend,
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<(), Failure>>;

    /// Runs the deferred checks whose constraints are now immediate. With `at_end`, runs all of them.
    fn run_deferred_cross_shard_checks<'a>(
        &self,
        backend: &'a mut Backend,
        at_end: bool,
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<(), Failure>>;

    /// Runs a write that may involve remote tables. Its data-modifying CTEs must already have run.
    fn run_remote_write<'a>(
        &self,
        backend: &'a mut Backend,
        write: &'a Prepared,
        params: &'a [Datum],
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<WriteResult, Failure>>;

    /// Runs a write whose input rows are already known, in the form that its key query returns.
    fn write_selected_rows<'a>(
        &self,
        backend: &'a mut Backend,
        write: &'a Prepared,
        rows: Vec<Vec<Datum>>,
        params: &'a [Datum],
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<WriteResult, Failure>>;

    /// Serves a request of the Write operator, and returns the rows of its answer.
    #[doc(hidden)]
    fn serve_write<'a>(
        &self,
        _: &'a mut Backend,
        _: crate::execute::driver::Run<'a>,
        _: cairn_sql_short::distributed::request::RemoteRequest,
    ) -> BoxFuture<'a, Result<crate::execute::stages::Rows, Failure>> {
        Box::pin(std::future::ready(Err(SqlError::unsupported("writing to a remote table").into())))
    }

    /// Forwards a COPY that involves a single remote replica set. Returns `None` if the coordinator must run it.
    fn push_down_copy<'a>(
        &self,
        backend: &'a mut Backend,
        copy: &'a Copy,
        prepared: &'a Prepared,
        deadline: Option<Instant>,
        client: ClientRef<'a>,
    ) -> BoxFuture<'a, Result<Option<Tag>, Failure>>;

    /// Inserts rows of COPY FROM if their table is remote. Returns whether it is.
    fn insert_copied_rows_remotely<'a>(
        &self,
        backend: &'a mut Backend,
        table: &'a Table,
        into: &'a [usize],
        rows: &'a [Vec<Datum>],
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<bool, Failure>>;

    /// Returns whether a write has referential actions that only the coordinator can run.
    fn updates_referenced_keys(&self, backend: &Backend, statement: &Statement, params: &[Datum]) -> bool;

    /// Schedules a database to be dropped from the other replica sets after DROP DATABASE has committed.
    fn schedule_remote_database_drop<'a>(
        &self,
        backend: &'a mut Backend,
        database: Oid,
        client: ClientRef<'a>,
    ) -> BoxFuture<'a, Result<(), SqlError>>;

    /// Sends pending rollbacks, so that participants undo their writes and release their locks at once.
    fn roll_back_participants<'a>(&self, backend: &'a mut Backend) -> BoxFuture<'a, Result<(), SqlError>>;

    /// Returns the EXPLAIN lines that show where a statement runs. If it is pushed down, they include the plan of the
    /// first replica set.
    fn explain_distributed<'a>(
        &self,
        backend: &'a mut Backend,
        inner: &'a Prepared,
        params: &'a [Datum],
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<Vec<String>, Failure>>;

    /// Returns the statement with its remote tables replaced by their rows.
    fn gather_remote_rows<'a>(
        &self,
        backend: &'a mut Backend,
        prepared: Rc<Prepared>,
        params: &'a [Datum],
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<Rc<Prepared>, Failure>>;

    /// Fetches, before a data-modifying CTE runs, the rows that the rest of the statement reads from the remote tables
    /// that the CTE changes. The rest of the statement must not see those changes.
    fn prefetch_before_cte_write<'a>(
        &self,
        backend: &'a mut Backend,
        stage: &'a Statement,
        items: Vec<&'a mut Cte>,
        rest: &'a mut Statement,
        params: &'a [Datum],
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<(), Failure>>;

    /// Fetches the remote rows of a query inside another command, such as DECLARE. Returns `None` if it reads no remote
    /// table.
    fn gather_for_nested_query<'a>(
        &self,
        backend: &'a mut Backend,
        query: &'a Query,
        prepared: &'a Prepared,
        params: &'a [Datum],
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<Option<Rc<Prepared>>, Failure>>;

    /// Returns a query that needs no further remote access: its remote rows have been fetched and, if required, locked.
    fn gather_and_lock_remote_rows<'a>(
        &self,
        backend: &'a mut Backend,
        prepared: Rc<Prepared>,
        params: &'a [Datum],
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<Rc<Prepared>, Failure>>;

    /// Returns the tables of a database whose rows are moving or due to move.
    fn table_moves(&self, core: &Core, database: Oid, catalog: &Catalog) -> BTreeMap<Oid, TableMove>;

    /// Applies a DDL statement to the other replica sets, after it has run on the coordinator and before it commits.
    fn propagate_ddl<'a>(
        &self,
        backend: &'a mut Backend,
        ddl: &'a Ddl,
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<(), Failure>>;

    /// Creates the named table on its replica sets, if it is a remote table.
    fn create_new_remote_table<'a>(
        &self,
        backend: &'a mut Backend,
        schema: Oid,
        name: &'a str,
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<(), Failure>>;

    /// Enables row-change capture for a statement that is about to run, if its local writes need it.
    fn prepare_write_capture(&self, backend: &mut Backend, prepared: &Prepared);

    /// Changes a table's engine on each of its replica sets, outside the current transaction. The engine affects only
    /// performance, so an interrupted statement can simply be repeated.
    fn change_remote_engine<'a>(
        &self,
        backend: &'a mut Backend,
        table: &'a Arc<Table>,
        engine: &'a str,
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<(), Failure>>;

    /// Runs one phase of a concurrent index build. Returns the greatest number of rows that a replica set had to catch
    /// up with, or `None` if one of them runs an earlier release. `propagate_ddl` then builds the indexes.
    #[doc(hidden)]
    fn build_remote_indexes<'a>(
        &self,
        _: &'a mut Backend,
        _: IndexBuildPhase<'a>,
        _deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<Option<usize>, Failure>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// Runs the transactional part of SET TIER. `users` are the tables that it locks exclusively before it ends.
    fn set_tier<'a>(
        &self,
        backend: &'a mut Backend,
        new: &'a SetTier,
        users: &'a [Arc<Table>],
        deadline: Option<Instant>,
        client: ClientRef<'a>,
    ) -> BoxFuture<'a, Result<(), Failure>>;

    /// Finishes SET TIER for a table that still has rows outside its tier: commits, and waits until the rebalancer has
    /// moved them. The move continues if the client stops waiting.
    fn wait_for_table_move<'a>(
        &self,
        backend: &'a mut Backend,
        new: &'a SetTier,
        deadline: Option<Instant>,
        client: ClientRef<'a>,
    ) -> BoxFuture<'a, Result<(), Failure>>;

    /// Commits a transaction that may have participants on other replica sets.
    fn commit_with_participants<'a>(
        &self,
        backend: &'a mut Backend,
        client: ClientRef<'a>,
    ) -> BoxFuture<'a, Result<(), SqlError>>;

    /// Sets up the snapshot of a statement that has locked its tables and is about to read. `alone` means that no other
    /// statement follows in the same implicit transaction.
    fn begin_distributed_read<'a>(
        &self,
        backend: &'a mut Backend,
        prepared: &'a Prepared,
        alone: bool,
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<(), Failure>>;

    /// Takes the distributed snapshot of a transaction that needs one. Must be called when the first statement has
    /// begun. A later call gets no snapshot, unless the coordinator has committed nothing in between.
    fn open_distributed_snapshot<'a>(
        &self,
        backend: &'a mut Backend,
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<(), Failure>>;

    /// Returns the older placement that the current transaction reads with, if there is one.
    fn placement_at_snapshot(&self, backend: &Backend) -> Option<Rc<Placement>>;
}
