//! Tables that other clusters keep: `CREATE TABLE ... IN TIER cold`.
//!
//! ```text
//!   session ---- statement about tables of `cold` -------> its branch there: runs it whole, sends rows
//!           ---- query about tables here and there ------> the branches send these tables' rows, the rest runs here
//!   COMMIT  ---- PREPARE TRANSACTION --------------------> every branch that took part, and the part here
//!                all have: the transaction has committed
//!           ---- COMMIT PREPARED ------------------------> every branch, now or when it is back: see `settle`
//! ```
//! Several clusters may keep one tier. A table `DISTRIBUTED BY (k)` is then spread over them by the hash of `k`: see `spread.rs`.
//!
//! The catalog here has the whole definition of such a table, and its sequences. Statements that know nothing of branches refuse these
//! tables ([`Session::claim`]).
//!
//! Reading order: `seat` (who keeps a table), `branch` (the other end), `join` (when it takes part). Statements that run there: `spread`,
//! `route`, `answer`, `partial`. Those that run here: `gather`, `fetch` and `fetched` (reads); `found_here`, `insert`, `merge`, `locking` and
//! `keyed` (writes and locks). Then `moment` and `mark` (what is read or copied of several clusters), `commit`, `news`, `settle` and `doubts` (all or
//! nothing), `deadlock`, `change`, `respread` and `databases` (the schema), `moved` and `transport` (to another tier), `engine`, `balance` (to
//! other clusters), `copies`. Constraints: `concerns`, `keys`, `lists`, `conflicts`, `references`, `relocate`. From other cores: `errand`,
//! `clearance`. Session state on participants: `savepoints`, `remote_settings`. Work that the coordinator does for each
//! row: `evaluate`, `row_by_row`.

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

/// 0A000
fn refused(what: &str) -> SqlError {
    SqlError::unsupported(what)
}

/// The table whose rows may have to go to other clusters, because the statement changes their distribution keys.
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
    /// Runs a statement about tables of other tiers. What is left of it to do here comes back.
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
                    // Here they may lie in a file.
                    Err(Failure::Sql(error)) if error.state() == SqlState::PROGRAM_LIMIT_EXCEEDED => {}
                    done => return done,
                }
            }
        }
        Box::pin(self.run_here(prepared, params, wish, deadline, client)).await
    }

    /// Clusters run a statement word for word, and their answers follow each other.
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
        // What is a transaction of its own is one there, too.
        let alone = sets.len() == 1 && self.far.ends_here && !self.far.take_part();
        if alone && changes {
            self.before_commit_on(&sets[0], deadline).await?;
        }
        if sets.len() > 1 && !changes && !prepared.locks() {
            self.see_one_moment(sets, deadline).await?;
            self.send_to_all(sets, (text, &values), &mut answer, deadline, client).await?;
        } else {
            let alone = alone.then(|| if is_plain_read(prepared) && !changes { Pace::Whole } else { Pace::Asked });
            // Whoever changes or locks rows goes from cluster to cluster in one order.
            for set in sets {
                self.send(set, alone, (text, &values), &mut answer, deadline, client).await?;
            }
        }
        Ok(answer.end())
    }

    /// Clusters answer a query for their own rows, and that is put together.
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

    /// Any other statement runs here: clusters give it rows, and take its changes.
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
            // A constant part that fails ends a write before it draws numbers, as in PostgreSQL.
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
