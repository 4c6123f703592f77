//! Distributed execution, for tables on other replica sets: `CREATE TABLE ... IN TIER cold`.
//!
//! ```text
//!   session ---- statement on tables of one replica set ----> its participant runs it and returns the result
//!           ---- query on local and remote tables ----------> participants send rows; the coordinator runs the rest
//!   COMMIT  ---- PREPARE TRANSACTION -----------------------> all participants, and the coordinator itself
//!                once all have prepared, the transaction has committed
//!           ---- COMMIT PREPARED ---------------------------> all participants, at once or after their recovery
//! ```
//!
//! A tier can have several replica sets. A table that is `DISTRIBUTED BY (k)` is then sharded across them by the hash
//! of `k`.
//!
//! The coordinator's catalog has the complete definition of each remote table, and its sequences. Commands that have no
//! distributed implementation reject remote tables with 0A000.
//!
//! Reading order:
//!
//! 1. Placement: `seat`, `spread`, `route`.
//! 2. Participants: `branch`, `join`, `savepoints`, `remote_settings`.
//! 3. Pushdown: `answer`, `partial`.
//! 4. Reads on the coordinator: `gather`, `fetch`, `fetched`.
//! 5. Writes and row locks: `found_here`, `insert`, `merge`, `locking`, `keyed`, `evaluate`, `row_by_row`.
//! 6. Snapshots: `moment`, `placement`, `mark`.
//! 7. Commit and recovery: `commit`, `news`, `settle`, `doubts`, `tenure`, `deadlock`.
//! 8. DDL: `change`, `respread`, `databases`, `engine`.
//! 9. Data movement: `moved`, `transport`, `balance`, `progress`, `copies`.
//! 10. Constraints: `concerns`, `keys`, `lists`, `conflicts`, `references`, `relocate`.
//! 11. The single-shard fast path: `errand`, `clearance`.

mod access;
mod answer;
mod balance;
mod batches;
mod branch;
mod change;
mod clearance;
mod commit;
mod concerns;
mod conflicts;
mod copies;
mod copy;
mod databases;
mod deadlock;
mod doubts;
mod engine;
mod errand;
mod evaluate;
mod explain;
mod fetch;
mod fetched;
mod found_here;
mod gather;
mod insert;
mod join;
mod keyed;
mod keys;
mod lists;
mod lock_waits;
mod locking;
mod mark;
mod merge;
mod moment;
mod moved;
mod news;
mod partial;
mod placement;
mod progress;
mod references;
mod relocate;
mod remote_settings;
mod respread;
mod route;
mod row_by_row;
mod savepoints;
mod seat;
mod sets;
mod settle;
mod sizes;
mod spread;
mod tenure;
mod transport;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::plan_constants;
use cairn_sql_binder::tree::{ConflictAction, Statement};
use cairn_sql_catalog::Oid;
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};

use self::answer::Answer;
pub use self::branch::Line;
use self::branch::Pace;
pub(crate) use self::clearance::Clearance;
pub(crate) use self::commit::ALL_ROWS;
pub use self::errand::Fared;
pub(crate) use self::errand::{Errand, Post};
pub(crate) use self::join::Branches;
pub(crate) use self::lock_waits::RemoteWait;
pub use self::mark::{Mark, Marker};
pub(crate) use self::moment::has_moved;
pub(crate) use self::moved::{Load, parts};
use self::partial::Merge;
use self::seat::Place;
pub(crate) use self::sets::Sets;
pub(crate) use self::settle::{Undertakings, is_undertaking};
use self::spread::columns;
use crate::client::Client;
use crate::command::command_name;
use crate::failure::Failure;
use crate::prepared::Prepared;
use crate::rest::Held;
use crate::run::{Completed, Wish, is_plain_read};
use crate::session::Session;

/// Returns the 0A000 error for an unsupported feature.
fn refused(what: &str) -> SqlError {
    SqlError::unsupported(what)
}

/// Returns the table whose rows may have to move to other replica sets, because the statement changes their
/// distribution keys.
fn moves_rows(statement: &Statement) -> Option<Oid> {
    let (table, assignments) = match statement {
        Statement::Update(update) => (&update.table, &update.assignments),
        Statement::Insert(insert) => match &insert.on_conflict.as_ref()?.action {
            ConflictAction::Update { assignments, .. } => (&insert.table, assignments),
            ConflictAction::Nothing => return None,
        },
        Statement::Merge(merge) => return (merge.table.clusters.len() > 1).then_some(merge.table.oid),
        _ => return None,
    };
    let moves = table.clusters.len() > 1 && assignments.iter().any(|(column, _)| columns(table).contains(column));
    moves.then_some(table.oid)
}

impl Session {
    /// Runs a statement that may access remote tables. Returns its result, or, as the inner `Err`, the statement that
    /// remains to be run locally.
    pub(crate) async fn run_far(
        &mut self,
        prepared: Rc<Prepared>,
        params: &[Datum],
        wish: Wish<'_>,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<Result<Completed, Rc<Prepared>>, Failure> {
        let alone = wish.alone && !self.in_block();
        if matches!(prepared.statement(), Some(Statement::Ddl(_))) {
            return Ok(Err(self.before_change(prepared, params, deadline).await?));
        }
        if prepared.bound.as_ref().is_some_and(|bound| bound.flags.sizes) {
            Box::pin(self.ask_sizes(deadline)).await?;
        }
        if !self.reaches_out(&prepared) && !self.writes_by_key(&prepared, params) {
            return Ok(Err(prepared));
        }
        Box::pin(self.refresh_copies(deadline)).await?;
        self.check_reads_only(&prepared)?;
        let Some(mut statement) = prepared.statement().cloned() else { return Ok(Err(prepared)) };
        if prepared.tables().iter().any(|used| used.write) {
            self.check_writes(command_name(&statement), prepared.tables())?;
        }
        let changes = !matches!(statement, Statement::Query(_));
        self.far.about = (!prepared.locks()).then(|| (self.rows_of(&mut statement, params), changes));
        self.far.relocates = moves_rows(&statement);
        let runs_others = prepared.calls_procedures() || self.calls_triggers(&prepared);
        self.far.ends_here = alone && !runs_others && !self.concerns_others(&prepared);
        self.far.is_errand = alone && self.core.outlook.get().is_some() && self.errand_to(&prepared, params).is_some();
        if let (Place::Far(seat), true) = (self.place(&prepared), self.is_whole(&prepared, &mut statement)) {
            if let Some(sets) = self.sets_for(&seat, &prepared, &mut statement, params)? {
                return Ok(Ok(self.run_on(&sets, &prepared, params, wish, deadline, client).await?));
            }
            if let Some(merge) = self.merge_of(&mut statement, &prepared, params)? {
                let sets = self.route_within(&seat, &mut statement, params)?.0.sets;
                match Box::pin(self.run_merged((&sets, merge), &prepared, params, wish, deadline, client)).await {
                    // Too many rows to merge in memory. Fall back to fetching them, which can spill to a file.
                    Err(Failure::Sql(error)) if error.state() == SqlState::PROGRAM_LIMIT_EXCEEDED => {}
                    done => return done,
                }
            }
        }
        Box::pin(self.run_here(prepared, params, wish, deadline, client)).await
    }

    /// Pushes a statement down unchanged to these replica sets, and concatenates their results.
    async fn run_on(
        &mut self,
        sets: &[Arc<str>],
        prepared: &Prepared,
        params: &[Datum],
        wish: Wish<'_>,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<Completed, Failure> {
        let (text, values) = (prepared.text_as_bound(), self.params_of(prepared, params)?);
        let changes = prepared.query().is_none() || prepared.tables().iter().any(|used| used.write);
        let mut answer = Answer::begin(prepared, wish, client);
        // An autocommit statement on one replica set commits there in one phase.
        let alone = sets.len() == 1 && self.far.ends_here && !self.far.take_part();
        if alone && changes {
            self.before_commit_on(&sets[0], deadline).await?;
        }
        if sets.len() > 1 && !changes && !prepared.locks() {
            self.see_one_moment(sets, deadline).await?;
            self.send_to_all(sets, (text, &values), &mut answer, deadline, client).await?;
        } else {
            let alone = alone.then(|| if is_plain_read(prepared) && !changes { Pace::Whole } else { Pace::Asked });
            // Writes and locks visit the replica sets in a fixed order, to avoid deadlocks.
            for set in sets {
                self.send(set, alone, (text, &values), &mut answer, deadline, client).await?;
            }
        }
        Ok(answer.end())
    }

    /// Runs a query on each of these replica sets, and merges their partial results.
    async fn run_merged(
        &mut self,
        (sets, merge): (&[Arc<str>], Merge),
        prepared: &Prepared,
        params: &[Datum],
        wish: Wish<'_>,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<Result<Completed, Rc<Prepared>>, Failure> {
        if matches!(merge, Merge::Append) {
            return Ok(Ok(self.run_on(sets, prepared, params, wish, deadline, client).await?));
        }
        let values = self.params_of(prepared, params)?;
        self.see_one_moment(sets, deadline).await?;
        if let Merge::Parts(apart) = &merge {
            return Ok(Err(self.rest_over_parts(prepared, apart, sets, &values, deadline).await?));
        }
        let types: Vec<TypeId> = prepared.columns().unwrap_or(&[]).iter().map(|column| column.ty.id).collect();
        let rows = self.merged(sets, (prepared.text_as_bound(), &values), &types, &merge, deadline).await?;
        let mut answer = Answer::begin(prepared, wish, client);
        answer.count(&format!("SELECT {}", rows.len()));
        answer.held.rows = rows.into();
        let most = wish.rows_max.unwrap_or(u64::MAX);
        self.send_held(&mut answer.held, answer.columns, wish.formats, most, deadline, client).await?;
        Ok(Ok(answer.end()))
    }

    /// Runs a statement that cannot be pushed down. The coordinator fetches remote rows, and sends changes by key.
    async fn run_here(
        &mut self,
        whole: Rc<Prepared>,
        params: &[Datum],
        wish: Wish<'_>,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<Result<Completed, Rc<Prepared>>, Failure> {
        if let Some(write) =
            whole.statement().filter(|_| self.writes_there(&whole) && whole.has_constants.get() != Some(&false))
        {
            // As in PostgreSQL, an error in a constant expression fails the write before it consumes sequence values.
            let computes = self.with_fold(|context| plan_constants(write, params, context))?;
            whole.has_constants.get_or_init(|| computes);
        }
        let prepared = if whole.may_have_stages() { self.stage(whole, params, deadline).await? } else { whole };
        let Some(statement) = prepared.statement().filter(|_| self.writes_by_key(&prepared, params)) else {
            return Ok(Err(self.gather(prepared, params, deadline).await?));
        };
        if self.calls_triggers(&prepared) {
            return Ok(Err(prepared));
        }
        if let Some(apart) = statement.returning_apart() {
            return Ok(Ok(self.write_and_read(&prepared, apart, params, wish, deadline, client).await?));
        }
        if let Statement::Insert(insert) = statement
            && self.has_plain_frame(insert, &prepared)
        {
            return Ok(Ok(self.insert_far(insert, &prepared, params, wish, deadline, client).await?));
        }
        let written = self.write_far(&prepared, params, deadline).await?;
        wish.describe_to(&prepared, client);
        let held = Held { rows: written.rows.into(), ..Held::default() };
        Ok(Ok(self.finish_write(&prepared, written.count, held, wish, deadline, client).await?))
    }
}
