//! DDL execution. Each change edits the catalog at once, then processes the rows in steps.
//!
//! ```text
//!   change 1: catalog -> task, task ...      change 2: catalog -> task ...      publish (at COMMIT)
//!                        |step|step|step|
//!                             ^    ^  yield the core; check for cancel and statement_timeout
//! ```
//! A wait for a block fetch or a busy engine repeats only the current step. Only a lock wait restarts the whole
//! statement.

use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::tree::Query;
use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::sequence::Position;
use cairn_sql_catalog::{Edit, Oid};
use cairn_sql_short::Stop;
use cairn_sql_short::ddl::{DataContext, Place, Step, Task};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError};

use super::{Outcome, Work};
use crate::aside::Patience;
use crate::client::{Client, Severity};
use crate::facts::LazyFacts;
use crate::failure::{Failure, txn_error};
use crate::far::Load;
use crate::host::SessionHost;
use crate::prepared::Prepared;
use crate::session::Session;

/// The command tag, notices and sequence changes to apply once the whole statement has succeeded.
#[derive(Default)]
pub(crate) struct Changed {
    tag: String,
    notices: Vec<SqlError>,
    sequences: Vec<(Oid, Oid)>,
}

/// The reason why an attempt did not complete.
pub(crate) enum Setback {
    /// Wait for this condition, then restart the statement.
    Again(Stop),
    Failed(Failure),
}

impl From<Stop> for Setback {
    fn from(stop: Stop) -> Self {
        match stop {
            Stop::Error(error) => Setback::Failed(error.into()),
            other => Setback::Again(other),
        }
    }
}

impl From<SqlError> for Setback {
    fn from(error: SqlError) -> Self {
        Setback::Failed(error.into())
    }
}

impl Session {
    /// Runs the changes of one statement, retrying after waits, and gives the transaction a new private catalog.
    /// Returns the last change's command tag. If `temporary` is set, only the session's temporary objects change and
    /// the catalog lock is not required.
    pub(crate) async fn change_catalog(
        &mut self,
        deadline: Option<Instant>,
        client: &mut impl Client,
        temporary: bool,
        changes: &[impl Fn(&mut Work<'_>) -> Outcome],
    ) -> Result<String, Failure> {
        let before = self.state.active_ref().map(|active| (active.catalog.clone(), active.temporary.clone()));
        let changed = loop {
            let setback = match self.try_changes(changes, temporary, deadline).await {
                Ok(changed) => break changed,
                Err(setback) => setback,
            };
            let active = self.state.active().expect("a transaction is running");
            (active.catalog, active.temporary) = before.clone().unwrap_or_default();
            match setback {
                Setback::Again(stop) => self.pause(stop, deadline).await?,
                Setback::Failed(failure) => return Err(failure),
            }
        };
        for notice in changed.notices {
            let warning = notice.state().as_str().starts_with("01");
            client.notice(if warning { Severity::Warning } else { Severity::Notice }, &notice);
        }
        self.state.active().expect("a transaction is running").sequences.extend(changed.sequences);
        Ok(changed.tag)
    }

    async fn try_changes(
        &mut self,
        changes: &[impl Fn(&mut Work<'_>) -> Outcome],
        temporary: bool,
        deadline: Option<Instant>,
    ) -> Result<Changed, Setback> {
        let mut all = Changed::default();
        for change in changes {
            let (changed, tasks) = self.try_change(temporary, change)?;
            all.tag = changed.tag;
            all.notices.extend(changed.notices);
            all.sequences.extend(changed.sequences);
            for task in &tasks {
                task.source().map(|table| self.see_all_rows(table.oid)).transpose()?;
                self.carry_out_task(task, deadline).await?;
            }
        }
        Ok(all)
    }

    /// Ensures that the statement sees every committed row of a table, or fails with 40001. The transaction's snapshot
    /// may be older than its table lock.
    pub(crate) fn see_all_rows(&mut self, table: Oid) -> Result<(), SqlError> {
        // Other transactions wrote to the space in the committed catalog.
        let Some(space) = self.database.catalog().table(table).map(|table| table.space) else { return Ok(()) };
        self.in_txn(|shard, txn| shard.see_all_of(txn, space)).map_err(txn_error)
    }

    /// Edits the catalog without waiting. Returns the tasks that remain to be run on rows.
    pub(crate) fn try_change(
        &mut self,
        temporary: bool,
        change: impl Fn(&mut Work<'_>) -> Outcome,
    ) -> Result<(Changed, Vec<Task>), Stop> {
        let own_schema = self.temporary_schema();
        let had_own = self.own_objects().is_some();
        let base = self.catalog();
        let modes = self.modes();
        let bind = self.bind_settings();
        let own = self.own_shared();
        let Session { core, state, settings, presence, sequences, set_config, asked, scratch, .. } = self;
        let facts = LazyFacts::new(core, &base, settings, presence, modes, own);
        let patience = Patience::Computes;
        let host = SessionHost { core, catalog: &base, facts, memory: sequences, set_config, asked, patience };
        let eval = EvalContext { settings: &settings.decoded().eval, host: &host };
        let active = state.active().expect("a transaction is running");
        let (changed, begun, tasks, mut catalog) = core.with_shard(|shard| {
            let mut edit = Edit::new(shard, &mut active.txn, &base);
            edit.temporary = temporary;
            edit.creator = bind.identity.role;
            let mut work = Work {
                edit,
                eval: &eval,
                engines: &core.config.engines,
                row_ids: &mut core.row_ids.borrow_mut(),
                scratch,
                before: &base,
                bind: &bind,
                notices: Vec::new(),
                sequences: Vec::new(),
                own_schema,
                begun: Vec::new(),
                tasks: Vec::new(),
            };
            let tag = change(&mut work)?;
            let Work { notices, sequences, begun, tasks, edit, .. } = work;
            Ok::<_, Stop>((Changed { tag, notices, sequences }, begun, tasks, edit.into_catalog()))
        })?;
        let mut sequences = core.sequences.borrow_mut();
        for (place, start) in begun {
            sequences.set(place, Position { last: start, called: false });
        }
        drop(sequences);
        let own = catalog.take_temporary(own_schema, core.new_stamp());
        if had_own || own.is_some() {
            active.temporary = Some(own.map(Arc::new));
        }
        if !temporary {
            active.catalog = Some(Arc::new(catalog));
        }
        Ok((changed, tasks))
    }

    /// Runs a task in steps, yielding between them.
    pub(crate) async fn carry_out_task(&mut self, task: &Task, deadline: Option<Instant>) -> Result<(), Setback> {
        let mut place = Place::default();
        loop {
            self.keep_progress();
            self.send_ahead(deadline).await?;
            match self.step(task, &mut place) {
                Ok(Step::Done) => return Ok(()),
                Ok(Step::More) => self.breathe(deadline).await?,
                Err(stop @ (Stop::Fetch(_) | Stop::Busy(_))) => {
                    self.wait_out(stop, deadline).await.map_err(Setback::Failed)?;
                    if !self.resume_statement()? {
                        return Err(Setback::Again(Stop::Restart));
                    }
                }
                Err(stop) => return Err(stop.into()),
            }
        }
    }

    /// Streams a query's rows into a table that the transaction has just created. Returns the row count.
    pub(super) async fn fill(
        &mut self,
        table: &Arc<Table>,
        query: &Query,
        prepared: &Prepared,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<u64, Failure> {
        let mut running = self.start_query(query, prepared, params, deadline).await?;
        let mut count = 0;
        while let Some(rows) = self.interruptible(deadline, running.rows.next()).await? {
            let rows = rows?;
            count += rows.len() as u64;
            if !table.clusters.is_empty() {
                Box::pin(self.load(&Load::of(table.clone()), rows, deadline)).await?;
                continue;
            }
            let rows = Arc::new(rows);
            match self.carry_out_task(&Task::InsertRows { table: table.clone(), rows }, deadline).await {
                Ok(()) => {}
                Err(Setback::Failed(failure)) => return Err(failure),
                Err(Setback::Again(_)) => {
                    return Err(SqlError::internal("unexpected wait while filling a new table").into());
                }
            }
        }
        self.finish(&running);
        Ok(count)
    }

    pub(super) fn step(&mut self, task: &Task, place: &mut Place) -> Result<Step, Stop> {
        let catalog = self.catalog();
        let modes = self.modes();
        let own = self.own_shared();
        let Session { core, state, settings, presence, sequences, set_config, asked, scratch, .. } = self;
        let facts = LazyFacts::new(core, &catalog, settings, presence, modes, own);
        let patience = Patience::Computes;
        let host = SessionHost { core, catalog: &catalog, facts, memory: sequences, set_config, asked, patience };
        let eval = EvalContext { settings: &settings.decoded().eval, host: &host };
        let active = state.active().expect("a transaction is running");
        core.with_shard(|shard| {
            let mut data = DataContext {
                shard,
                txn: &mut active.txn,
                catalog: &catalog,
                eval: &eval,
                row_ids: &mut core.row_ids.borrow_mut(),
                scratch,
            };
            task.step(&mut data, place)
        })
    }
}
