//! Released items of retired mechanisms.

/// Former items of [`crate::execute::modify`].
pub(crate) mod in_modify {
    use std::time::Instant;

    use cairn_sql_short::{Done, ExecContext, RowSink, ShortPlan, Stop};
    use cairn_sql_types::Datum;

    use crate::backend::Backend;
    use crate::execute::driver::{Run, UNITS_PER_SLICE};
    use crate::execute::modify::{InputRows, find_input_rows};
    use crate::failure::Failure;
    use crate::plan::prepared::Prepared;

    /// Options for [`execute_write`].
    #[derive(Clone, Copy, Debug, Default)]
    pub struct WriteOptions {
        /// Whether the write restarts after a wait instead of resuming, and never pauses.
        pub uninterrupted: bool,
        /// Whether the write escalates if it needs too much memory.
        pub can_escalate: bool,
    }

    /// Runs one time slice of a write.
    #[deprecated(note = "use `Run::collect`")]
    pub fn execute_write(
        plan: &ShortPlan,
        exec: &mut ExecContext<'_>,
        rows: &[Vec<Datum>],
        write_options: WriteOptions,
        sink: &mut dyn RowSink,
    ) -> Result<Done, Stop> {
        exec.limits.rows_per_turn = (!write_options.uninterrupted).then_some(UNITS_PER_SLICE);
        exec.limits.parts_escalate = write_options.can_escalate;
        plan.execute_with_rows(exec, rows, sink)
    }

    /// Finds the rows of a write and runs it to its end.
    #[deprecated(note = "use `Run::drive`")]
    pub async fn retry_write<T>(
        backend: &mut Backend,
        plan: &ShortPlan,
        prepared: &Prepared,
        params: &[Datum],
        deadline: Option<Instant>,
        attempt: impl FnMut(&mut Backend, &[Vec<Datum>]) -> Result<T, Stop>,
    ) -> Result<Option<T>, Failure> {
        let found = match plan.row_query() {
            Some(query) => find_input_rows(backend, query, prepared, params, deadline).await?,
            None => InputRows::default(),
        };
        Run { plan, prepared, params, deadline, can_escalate: false }.drive(backend, found, attempt).await
    }

    /// Runs a write with these rows to its end.
    #[deprecated(note = "use `Run::drive`")]
    pub async fn retry_write_with_rows<T>(
        backend: &mut Backend,
        found: InputRows,
        plan: &ShortPlan,
        prepared: &Prepared,
        params: &[Datum],
        deadline: Option<Instant>,
        attempt: impl FnMut(&mut Backend, &[Vec<Datum>]) -> Result<T, Stop>,
    ) -> Result<Option<T>, Failure> {
        Run { plan, prepared, params, deadline, can_escalate: false }.drive(backend, found, attempt).await
    }
}

/// Former execution of large queries with row locks or calls that need the core.
pub mod row_calls {
    use std::time::Instant;

    use cairn_sql_types::Datum;

    use crate::backend::Backend;
    use crate::execute::select::collect_query;
    use crate::execute::suspended::PendingRows;
    use crate::failure::Failure;
    use crate::plan::prepared::Prepared;

    /// Returns the rows of a query, or `None` for another statement.
    #[deprecated(note = "use `select::collect_query`")]
    pub async fn run_split_query(
        backend: &mut Backend,
        prepared: &Prepared,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Option<PendingRows>, Failure> {
        match prepared.query() {
            Some(_) => collect_query(backend, prepared, params, deadline).await.map(Some),
            None => Ok(None),
        }
    }
}

/// The gate that once paused all per-core shards. An exclusive lock now closes only its own table.
pub mod gate {
    use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

    use cairn_sql_catalog::schema::Table;
    use tokio::sync::Notify;

    /// The gate. The server never opens it.
    #[derive(Debug, Default)]
    pub struct FastPathGate {
        /// A generation counter, which is odd while the gate is open.
        generation: AtomicU64,
        /// Number of fast-path writes in flight.
        writes_in_flight: AtomicUsize,
        drained: Notify,
        /// Signals the waiting sessions that the gate has opened, or that the primary core has refused to open it.
        answered: Notify,
        refusals: AtomicU64,
        /// Signals the primary core that a session waits for the gate to open.
        demand: Notify,
    }

    /// The permit for one fast-path statement.
    pub struct Permit<'a> {
        /// The gate that issued the permit.
        pub gate: &'a FastPathGate,
        generation: u64,
        is_write: bool,
    }

    impl FastPathGate {
        /// Returns whether fast-path statements may start.
        pub fn is_open(&self) -> bool {
            self.generation.load(Ordering::SeqCst) % 2 == 1
        }

        /// Opens the gate, so that fast-path statements may start.
        pub fn open(&self) {
            self.generation.fetch_or(1, Ordering::SeqCst);
            self.answered.notify_waiters();
        }

        /// Asks the primary core to open the gate. Returns `true` when it is open, and `false` after [`Self::refuse`].
        #[deprecated(note = "use `transaction::locks`, which also works on a coordinator")]
        pub async fn wait_until_open(&self) -> bool {
            let refusals = self.refusals.load(Ordering::SeqCst);
            loop {
                let (answered, is_open) = (self.answered.notified(), self.is_open());
                if is_open || self.refusals.load(Ordering::SeqCst) != refusals {
                    return is_open;
                }
                self.demand.notify_one();
                answered.await;
            }
        }

        /// Ends the waits for a gate that will not open soon.
        pub fn refuse(&self) {
            self.refusals.fetch_add(1, Ordering::SeqCst);
            self.answered.notify_waiters();
        }

        /// Waits on the primary core for a call of [`Self::wait_until_open`].
        pub async fn wait_for_demand(&self) {
            self.demand.notified().await;
        }

        /// Closes the gate: no further fast-path statement starts.
        pub fn close(&self) {
            if self.is_open() {
                self.generation.fetch_add(1, Ordering::SeqCst);
            }
        }

        /// Returns a permit, or `None` if the gate is closed.
        #[deprecated(note = "use `transaction::locks`, which also works on a coordinator")]
        pub fn try_permit(&self, is_write: bool) -> Option<Permit<'_>> {
            // Increment before reading the generation: if this statement misses the closing of the gate, the primary core
            // sees the count.
            if is_write {
                self.writes_in_flight.fetch_add(1, Ordering::SeqCst);
            }
            Some(Permit { gate: self, generation: self.generation.load(Ordering::SeqCst), is_write })
                .filter(|permit| permit.generation % 2 == 1)
        }

        /// Waits, after the gate has been closed, until no fast-path write is in flight.
        pub async fn wait_for_writes(&self) {
            loop {
                let drained = self.drained.notified();
                if self.writes_in_flight.load(Ordering::SeqCst) == 0 {
                    return;
                }
                drained.await;
            }
        }
    }

    impl Permit<'_> {
        /// Returns whether the gate has stayed open since the permit was issued.
        pub fn is_valid(&self) -> bool {
            self.gate.generation.load(Ordering::SeqCst) == self.generation
        }
    }

    impl Drop for Permit<'_> {
        fn drop(&mut self) {
            if self.is_write && self.gate.writes_in_flight.fetch_sub(1, Ordering::SeqCst) == 1 && !self.gate.is_open() {
                self.gate.drained.notify_waiters();
            }
        }
    }

    /// Returns whether fast-path statements can access rows of this table.
    pub fn is_fast_path_table(table: &Table) -> bool {
        !table.clusters.is_empty() || !table.copies.is_empty()
    }
}

/// The former table locks of transactions on per-core shards.
pub mod local_locks {
    use std::sync::{Arc, Mutex};

    use cairn_sql_types::SqlError;

    use super::gate::FastPathGate;
    use crate::backend::Backend;
    use crate::lease::cache::lock;
    use crate::plan::prepared::Prepared;

    /// A list of locks that is always empty.
    #[derive(Debug, Default)]
    pub struct LocalLocks {
        participant: Mutex<Option<(Arc<str>, i32)>>,
        deadlock: Mutex<Option<SqlError>>,
    }

    impl LocalLocks {
        /// Returns `false`, which asks the caller to run the statement on the catalog shard.
        #[deprecated(note = "use `transaction::locks`, which also works on a coordinator")]
        pub fn try_lock(&self, _: &FastPathGate, _: &Backend, _: &Prepared) -> bool {
            false
        }

        /// Does nothing.
        pub fn release(&self) {}

        /// Returns `false`.
        pub fn is_transferred(&self) -> bool {
            false
        }

        /// Never returns.
        pub async fn wait_for_transfer(&self) {
            std::future::pending().await
        }

        /// Stores a shard and a process ID.
        pub fn set_participant(&self, shard: &Arc<str>, process: i32) {
            *lock(&self.participant) = Some((shard.clone(), process));
        }

        /// Returns what [`Self::set_participant`] has stored.
        pub fn participant(&self) -> Option<(Arc<str>, i32)> {
            lock(&self.participant).clone()
        }

        /// Stores an error.
        pub fn report_deadlock(&self, error: SqlError) {
            *lock(&self.deadlock) = Some(error);
        }

        /// Takes the error that [`Self::report_deadlock`] has stored.
        pub fn take_deadlock(&self) -> Option<SqlError> {
            lock(&self.deadlock).take()
        }
    }
}

/// Former items of [`crate::execute::locality`].
pub(crate) mod in_locality {
    use cairn_sql_types::Datum;

    use crate::backend::Backend;
    use crate::execute::locality::{stays_on_shard, writes_remote_table};
    use crate::execute::{modify, remote_routines};
    use crate::plan::prepared::Prepared;

    /// Returns whether `run_remote_write` runs this write, which is the same as [`writes_remote_table`].
    pub fn writes_by_key(_: &Backend, prepared: &Prepared, _: &[Datum]) -> bool {
        writes_remote_table(prepared)
    }

    /// Returns whether a write involves remote tables, and its triggers or routines may run statements between its rows.
    pub fn needs_write_steps(backend: &Backend, prepared: &Prepared) -> bool {
        modify::fires_triggers(backend, prepared) && !stays_on_shard(backend, prepared)
            || writes_remote_table(prepared) && remote_routines::routine_calls(backend, prepared).may_see_writes
    }
}

/// Former items of [`crate::execute::remote_routines`].
pub(crate) mod in_remote_routines {
    use cairn_sql_short::TriggerEvent;

    /// Orders the trigger events of foreign key actions that run before their cause. The server does not use it.
    #[derive(Debug, Default)]
    pub struct PostponedTriggers {
        /// The BEFORE STATEMENT events that have fired.
        started: Vec<TriggerEvent>,
        /// The AFTER ROW events, and the AFTER STATEMENT events with transition tables.
        rows: Vec<TriggerEvent>,
        statements: Vec<TriggerEvent>,
    }

    impl PostponedTriggers {
        /// Returns the event if it fires now.
        pub fn admit(&mut self, mut event: TriggerEvent) -> Option<TriggerEvent> {
            event.is_action = true;
            let is_same = |other: &TriggerEvent| (other.table.oid, other.event) == (event.table.oid, event.event);
            match (event.before, event.row) {
                (true, true) => return Some(event),
                (true, false) if self.started.iter().any(is_same) => {}
                (true, false) => {
                    self.started.push(event.clone());
                    return Some(event);
                }
                (false, false) if event.transition_rows.is_none() => {
                    if !self.statements.iter().any(is_same) {
                        self.statements.push(event);
                    }
                }
                (false, _) => self.rows.push(event),
            }
            None
        }

        /// Returns the postponed events, preceded by `own`, the AFTER STATEMENT events of the statement that caused them.
        /// If an action changes the same table, that table's event fires only after the action's rows.
        pub fn into_events(self, mut own: Vec<TriggerEvent>) -> impl Iterator<Item = TriggerEvent> {
            own.retain(|own| {
                !self.statements.iter().any(|other| (other.table.oid, other.event) == (own.table.oid, own.event))
            });
            own.into_iter().chain(self.rows).chain(self.statements)
        }
    }
}

/// The point-read path of the statement pipeline.
pub mod point_read {
    use cairn_sql_types::Datum;

    use crate::backend::Backend;
    use crate::client::Client;
    use crate::client_ref::ClientRef;
    use crate::execute::statements::{Completed, ResultOptions};
    use crate::pipeline::admit::{Path, choose_path};
    use crate::pipeline::point_read::run;
    use crate::plan::prepared::Prepared;

    /// Runs a plain read in a transaction of its own. The backend must be idle. This never waits or reports an error:
    /// it returns `None` with no effects, and the caller runs the statement on the general path.
    pub fn run_point_read(
        backend: &mut Backend,
        prepared: &Prepared,
        params: &[Datum],
        options: ResultOptions<'_>,
        client: &mut impl Client,
    ) -> Option<Completed> {
        let options = ResultOptions { alone: true, ..options };
        let Path::PointRead(plan) = choose_path(backend, prepared, params, options) else { return None };
        run(backend, prepared, &plan, params, options, &mut ClientRef::new(client)).map(Completed::Tag)
    }
}
