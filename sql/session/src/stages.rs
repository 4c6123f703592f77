//! Staged execution. Parts of a statement that write rows, lock rows or call core-only functions run first, one after
//! another. The remainder of the statement then reads their results. [`cairn_sql_binder::stages`] decides what becomes
//! a stage.
//!
//! All stages are one statement of the transaction. As in PostgreSQL, no stage sees another's writes except through
//! RETURNING: tables are read as they were when the statement began. Restarting a stage does not undo earlier stages.

use std::rc::Rc;
use std::time::Instant;

use cairn_sql_binder::LockQuery;
use cairn_sql_binder::tree::{Cte, Expr, Query, Statement};
use cairn_sql_short::{ExecContext, eval_constant, lock_named};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError};
use cairn_txn::SpaceId;

use crate::failure::{Failure, txn_error};
use crate::prepared::Prepared;
use crate::query::Running;
use crate::rest::Held;
use crate::result::CollectSink;
use crate::session::Session;
use crate::write::{Manner, execute};

/// The rows of a stage.
type Rows = Vec<Vec<Datum>>;

/// The number of rows locked before the session yields the core.
const LOCKS_PER_TURN: usize = 512;

impl Session {
    /// Runs a statement's stages and takes its row locks, and returns the remainder. Does nothing if the short executor
    /// can run the whole statement.
    pub(crate) async fn stage(
        &mut self,
        prepared: Rc<Prepared>,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Rc<Prepared>, Failure> {
        if prepared.is_staged() {
            let rest = self.carry_out_stages(&prepared, params, deadline).await?;
            return self.with_rows_locked(rest, params, deadline).await;
        }
        if self.locks_on_its_way(&prepared) {
            return Ok(prepared);
        }
        let Some(mut statement) = prepared.statement().cloned() else { return Ok(prepared) };
        let mut rest = prepared.clone();
        if statement.lift_subqueries() {
            rest = self.carry_out_stages(&part(&prepared, statement)?, params, deadline).await?;
        }
        self.with_rows_locked(rest, params, deadline).await
    }

    /// Runs a nested query, such as a cursor's, that locks rows or has stages, and returns a query over its
    /// materialized rows. Returns `None` for any other query.
    pub(crate) async fn settled_query(
        &mut self,
        query: &Query,
        prepared: &Prepared,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Option<Prepared>, Failure> {
        if !prepared.locks() && !query.with.iter().any(Cte::is_stage) {
            return Ok(None);
        }
        self.check_reads_only(prepared)?;
        let mut statement = Statement::Query(Box::new(query.clone()));
        let staged = statement.lift_subqueries();
        let mut inner = part(prepared, statement)?;
        inner.bound.iter_mut().for_each(|bound| bound.flags.staged = staged);
        let inner = self.stage(Rc::new(inner), params, deadline).await?;
        let rows = self.collect_query(&inner, params, deadline).await?.rows.into();
        let rows = Query::of_rows(query.columns.clone(), rows);
        Ok(Some(part(prepared, Statement::Query(Box::new(rows)))?))
    }

    /// Starts the query of a cursor or of COPY, after fetching any remote rows and running any stages.
    pub(crate) async fn start_inner_query(
        &mut self,
        query: &Query,
        prepared: &Prepared,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Running, Failure> {
        if let Some(brought) = self.brought_here(query, prepared, params, deadline).await? {
            return self.start_analytics(&brought, params, deadline).await;
        }
        match self.settled_query(query, prepared, params, deadline).await? {
            Some(rows) => self.start_analytics(&rows, params, deadline).await,
            None => self.start_query(query, prepared, params, deadline).await,
        }
    }

    /// Returns whether the short executor can run the whole statement, including its row locks.
    fn locks_on_its_way(&self, prepared: &Prepared) -> bool {
        let locks_at_top = prepared.query().is_some_and(|query| !query.locking.is_empty());
        !self.reaches_out(prepared)
            && self.short_plan(prepared, locks_at_top).is_ok_and(|plan| plan.row_query().is_none())
    }

    /// Fetches a query's remote rows, and finds and locks the rows of SELECT ... FOR UPDATE if the short executor
    /// cannot.
    pub(crate) async fn with_rows_locked(
        &mut self,
        mut prepared: Rc<Prepared>,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Rc<Prepared>, Failure> {
        if self.reaches_out(&prepared) {
            prepared = Box::pin(self.with_far_rows(prepared, params, deadline)).await?;
        }
        let Some(query) = prepared.query().filter(|query| !query.locking.is_empty()) else { return Ok(prepared) };
        if self.locks_on_its_way(&prepared) {
            return Ok(prepared);
        }
        let rows = self.lock_found(query, &prepared, params, deadline).await?.rows.into();
        let query = Query::of_rows(query.columns.clone(), rows);
        Ok(Rc::new(part(&prepared, Statement::Query(Box::new(query)))?))
    }

    /// Runs SELECT ... FOR UPDATE by finding the rows with the analytics executor and locking them on the core.
    pub(crate) async fn lock_found(
        &mut self,
        query: &Query,
        prepared: &Prepared,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Held, Failure> {
        let refused = || SqlError::unsupported("FOR UPDATE/SHARE in this query");
        let wanted = query.lock_query().ok_or_else(refused)?;
        let (mut skip, most) = self.window_of(query, &wanted, params)?;
        'again: loop {
            let running = self.start_query(&wanted.query, prepared, params, deadline).await?;
            let rows: Vec<Vec<Datum>> = self.collect(running, deadline).await?.rows.into();
            let mut held = Held::default();
            // With SKIP LOCKED and LIMIT, lock one row at a time so that no extra rows are locked.
            let turn = if most.is_some() { 1 } else { LOCKS_PER_TURN };
            for rows in rows.chunks(turn) {
                if most.is_some_and(|most| held.rows.len() >= most) {
                    break;
                }
                let locked = self.on_core(|exec, _| lock_named(&wanted.locks, rows, exec), params);
                let locked = match locked {
                    Ok(locked) => locked,
                    Err(stop) => {
                        self.pause(stop, deadline).await?;
                        continue 'again;
                    }
                };
                for (row, _) in rows.iter().zip(locked).filter(|(_, locked)| *locked) {
                    match skip {
                        0 => held.rows.push_back(row[..wanted.visible].to_vec()),
                        _ => skip -= 1,
                    }
                }
                if turn > 1 {
                    self.breathe(deadline).await?;
                }
            }
            return Ok(held);
        }
    }

    /// Returns OFFSET and LIMIT if they must count only rows that were locked.
    pub(crate) fn window_of(
        &self,
        query: &Query,
        wanted: &LockQuery,
        params: &[Datum],
    ) -> Result<(usize, Option<usize>), SqlError> {
        Ok(match wanted.skips {
            true => {
                (self.count(query.offset.as_ref(), params)?.unwrap_or(0), self.count(query.limit.as_ref(), params)?)
            }
            false => (0, None),
        })
    }

    /// Evaluates LIMIT or OFFSET. Returns `None` if it is absent or NULL.
    fn count(&self, expr: Option<&Expr>, params: &[Datum]) -> Result<Option<usize>, SqlError> {
        let Some(expr) = expr else { return Ok(None) };
        match self.with_eval(|context| eval_constant(expr, expr.ty(), params, context))? {
            Datum::Int8(count) => Ok(usize::try_from(count).ok()),
            _ => Ok(None),
        }
    }

    /// Runs the stages of a statement. Returns the remainder, which reads their results and has no stages.
    pub(crate) async fn carry_out_stages(
        &mut self,
        prepared: &Prepared,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Rc<Prepared>, Failure> {
        self.check_reads_only(prepared)?;
        let mut rest = prepared.statement().cloned().ok_or_else(|| SqlError::internal("staged statement is empty"))?;
        let mut waiting = rest.with_items().map(std::mem::take).unwrap_or_default();
        self.remember_tables(prepared)?;
        let mut done: Vec<Cte> = Vec::with_capacity(waiting.len());
        while !waiting.is_empty() {
            let mut item = waiting.remove(0);
            let reads: usize =
                rest.reads_of(item.id) + waiting.iter_mut().map(|later| later.reads_of(item.id)).sum::<usize>();
            let stage = match item.write.take() {
                Some(write) => Some(*write),
                None if reads == 0 => None,
                None if item.is_stage() => Some(Statement::Query(item.query.clone())),
                // Materialize an item that several parts read, so that all see the same rows.
                None if reads > 1 && waiting.iter().any(Cte::is_stage) => {
                    let mut query = Query::of_item(item.id, item.query.columns.clone());
                    query.with.push(item.clone());
                    Some(Statement::Query(Box::new(query)))
                }
                None => {
                    done.push(item);
                    continue;
                }
            };
            let rows = match stage {
                Some(stage) => {
                    if self.reaches_out(prepared) {
                        let items = done.iter_mut().chain(&mut waiting);
                        Box::pin(self.bring_before(&stage, items, &mut rest, params, deadline)).await?;
                    }
                    self.run_stage(prepared, stage, &mut done, params, deadline).await?
                }
                None => Rows::new(),
            };
            let columns = item.query.columns.clone();
            (item.recursive, item.calls, *item.query) = (false, false, Query::of_rows(columns, rows));
            done.push(item);
        }
        if let Some(items) = rest.with_items() {
            *items = done;
        }
        Ok(Rc::new(part(prepared, rest)?))
    }

    /// Runs one stage, which may read the WITH items before it.
    async fn run_stage(
        &mut self,
        prepared: &Prepared,
        mut stage: Statement,
        done: &mut [Cte],
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Rows, Failure> {
        let mut read: Vec<Cte> = Vec::new();
        for item in done.iter().rev() {
            if stage.reads_of(item.id) > 0 || read.iter_mut().any(|later| later.reads_of(item.id) > 0) {
                read.insert(0, item.clone());
            }
        }
        if !read.is_empty() {
            let items = stage.with_items().ok_or_else(|| SqlError::unsupported("a WITH item in this statement"))?;
            items.splice(0..0, read);
        }
        let mut part = Rc::new(part(prepared, stage)?);
        if part.query().is_some() {
            part = self.with_rows_locked(part, params, deadline).await?;
        } else if self.reaches_out(&part) && !self.writes_by_key(&part, params) {
            part = Box::pin(self.gather(part, params, deadline)).await?;
        }
        let rows = match part.query() {
            Some(_) => self.collect_query(&part, params, deadline).await?.rows,
            None if self.calls_triggers(&part) => {
                Box::pin(self.stage_with_triggers(&part, params, deadline)).await?.into()
            }
            None if self.writes_by_key(&part, params) => {
                Box::pin(self.write_far(&part, params, deadline)).await?.rows.into()
            }
            None => {
                let plan = self.short_plan(&part, false).map_err(|reason| SqlError::unsupported(reason.0))?;
                // The returned rows must all come from one attempt.
                let manner = Manner { whole: part.columns().is_some(), escalates: false };
                let attempt = |session: &mut Self, rows: &[Vec<Datum>]| {
                    let attempt = |exec: &mut ExecContext<'_>, _: &EvalContext<'_>| {
                        let mut sink = CollectSink::default();
                        execute(&plan, exec, rows, manner, &mut sink).map(|_| sink.held.rows)
                    };
                    session.on_core(attempt, params)
                };
                let done = self.carry_out(&plan, &part, params, deadline, attempt).await?;
                done.ok_or_else(|| SqlError::internal("unexpected escalation of a stage"))?
            }
        };
        self.scratch.begin_again();
        self.aside.forget();
        self.keep_effects();
        let core = self.core.clone();
        let active = self.state.active().expect("a transaction is running");
        core.with_shard(|shard| shard.settle_statement(&mut active.txn));
        Ok(rows.into())
    }

    /// Records the transaction's earlier writes to the statement's tables, which are all that its stages may see.
    fn remember_tables(&mut self, prepared: &Prepared) -> Result<(), SqlError> {
        let catalog = self.catalog();
        let tables = prepared.tables().iter().filter_map(|used| catalog.table(used.table));
        let spaces: Vec<SpaceId> = tables.flat_map(|table| table.spaces()).collect();
        let core = self.core.clone();
        let active = self.state.active().expect("a transaction is running");
        let frozen = core.with_shard(|shard| shard.frozen(&active.txn, &spaces)).map_err(txn_error)?;
        self.before_stages = Some(frozen.view);
        Ok(())
    }
}

/// Wraps a fragment of a statement as if it had been bound on its own. It retains the whole statement's text, so it
/// cannot be rebound. It never needs to be, because the whole statement has locked its tables.
pub(crate) fn part(prepared: &Prepared, statement: Statement) -> Result<Prepared, SqlError> {
    let mut bound = prepared.bound.clone().ok_or_else(|| SqlError::internal("staged statement is empty"))?;
    bound.columns = statement.returned_columns().map(<[_]>::to_vec);
    // The default of an identity column needs the core only when it moves into a query, as for a table with triggers.
    if let Statement::Query(query) = &statement
        && bound.flags.volatile
        && !bound.flags.on_core
    {
        bound.flags.on_core = query.calls_apart().is_some_and(|apart| apart.has_calls());
    }
    (bound.statement, bound.flags.staged) = (statement, false);
    let mut part = Prepared::new(prepared.text.clone(), Some(bound), prepared.catalog_version);
    part.is_part = true;
    Ok(part)
}
