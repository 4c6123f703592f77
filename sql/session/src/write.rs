//! Execution of INSERT, UPDATE, DELETE and MERGE. Writes always run on the core, but the analytics executor may find
//! their rows first.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_base::Timestamp;
use cairn_sql_binder::tree::{Expr, InsertSource, Query, Statement};
use cairn_sql_short::{Done, ExecContext, RowSink, ShortPlan, Stop};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, SqlState};
use cairn_txn::ReadLog;

use crate::client::Client;
use crate::command::command_name;
use crate::failure::Failure;
use crate::prepared::Prepared;
use crate::query::CORE_TIME_MAX;
use crate::rest::Held;
use crate::result::ClientSink;
use crate::run::{Completed, Wish};
use crate::session::Session;
use crate::stages::part;
use crate::statement_calls;
use crate::tag::Tag;

/// The maximum number of rows written before the session yields the core.
const ROWS_PER_TURN: usize = 1024;

/// Options for one attempt at a write.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Manner {
    /// Whether to run without yielding, because rows buffered for a portal must come from one attempt.
    pub(crate) whole: bool,
    /// Whether the write can be replanned so that the analytics executor finds its rows.
    pub(crate) escalates: bool,
}

impl Session {
    pub(crate) async fn run_write(
        &mut self,
        mut prepared: Rc<Prepared>,
        params: &[Datum],
        wish: Wish<'_>,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<Completed, Failure> {
        if let Some(statement) = prepared.statement() {
            self.check_writes(command_name(statement), prepared.tables())?;
        }
        let mut away = prepared.escalated.counts();
        let mut plan = self.write_plan(&prepared, away);
        if plan.is_err()
            && let Some(settled) = self.conflict_settled(&prepared, params, deadline).await?
        {
            prepared = Rc::new(settled);
            plan = self.write_plan(&prepared, away);
        }
        let mut plan = match plan {
            Ok(plan) => plan,
            Err(refused) => {
                let apart = prepared.statement().and_then(Statement::returning_apart).ok_or(refused)?;
                return self.write_and_read(&prepared, apart, params, wish, deadline, client).await;
            }
        };
        let columns = prepared.columns();
        if wish.describe
            && let Some(columns) = columns
        {
            client.row_description(columns, wish.formats);
        }
        let returns = columns.is_some();
        let columns = columns.unwrap_or(&[]);
        let begin = client.mark();
        let (count, held) = loop {
            let manner = Manner {
                whole: returns && wish.rows_max.is_some(),
                escalates: !away && *prepared.is_found_away.get_or_init(|| can_find_away(&prepared)),
            };
            // The output up to this mark is retained when the write resumes.
            let mut kept = begin;
            let attempt = |session: &mut Self, rows: &[Vec<Datum>]| {
                client.rewind(if session.scratch.goes_on() { kept } else { begin });
                let attempt = |exec: &mut ExecContext<'_>, context: &EvalContext<'_>| {
                    let mut sink = ClientSink::new(client, context, columns, wish.formats, wish.rows_max, false);
                    let done = execute(&plan, exec, rows, manner, &mut sink)?;
                    Ok((done.rows, sink.held))
                };
                let done = session.on_core(attempt, params);
                if matches!(done, Err(Stop::Pause)) {
                    kept = client.mark();
                }
                done
            };
            match self.carry_out(&plan, &prepared, params, deadline, attempt).await? {
                Some(done) => break done,
                None => {
                    client.rewind(begin);
                    away = true;
                    plan = self.write_plan(&prepared, away)?;
                }
            }
        };
        self.relieve(deadline, client).await?;
        if returns && !held.rows.is_empty() {
            return Ok(Completed::Suspended(held));
        }
        Ok(Completed::Tag(tag(&prepared, count)?))
    }

    /// Evaluates the subqueries of ON CONFLICT and returns the write with their values substituted, or `None` if it has
    /// none.
    pub(crate) async fn conflict_settled(
        &mut self,
        prepared: &Prepared,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Option<Prepared>, Failure> {
        let Some(mut statement) = prepared.statement().cloned() else { return Ok(None) };
        let mut found = Vec::new();
        statement.replace_conflict_values(&mut |subquery| {
            found.push(subquery.clone());
            subquery
        });
        if found.is_empty() {
            return Ok(None);
        }
        let items = statement.with_items().map(|items| items.clone()).unwrap_or_default();
        let mut values = Vec::with_capacity(found.len());
        for expr in found {
            let (Expr::Scalar(subquery, _) | Expr::Exists { subquery, .. }) = &expr else { continue };
            let mut query = subquery.query.clone();
            query.with.splice(0..0, items.iter().cloned());
            let rows = self.rows_wherever(query, prepared, params, deadline).await?;
            values.push(match &expr {
                Expr::Scalar(..) if rows.len() > 1 => {
                    let message = "more than one row returned by a subquery used as an expression";
                    return Err(SqlError::new(SqlState::CARDINALITY_VIOLATION, message).into());
                }
                Expr::Scalar(..) => rows.into_iter().flatten().next().unwrap_or(Datum::Null),
                Expr::Exists { negated, .. } => Datum::Bool(rows.is_empty() == *negated),
                _ => Datum::Null,
            });
        }
        let mut values = values.into_iter();
        statement.replace_conflict_values(&mut |subquery| {
            let ty = subquery.ty();
            values.next().map_or(subquery, |value| Expr::Const(value, ty))
        });
        Ok(Some(part(prepared, statement)?))
    }

    /// Runs a write whose RETURNING list the core cannot evaluate, as a stage followed by a query over its rows.
    pub(crate) async fn write_and_read(
        &mut self,
        prepared: &Prepared,
        apart: Statement,
        params: &[Datum],
        wish: Wish<'_>,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<Completed, Failure> {
        wish.describe_to(prepared, client);
        let rest = self.carry_out_stages(&part(prepared, apart)?, params, deadline).await?;
        let rest = Box::pin(self.with_rows_locked(rest, params, deadline)).await?;
        let held = self.collect_query(&rest, params, deadline).await?;
        self.finish_write(prepared, held.rows.len() as u64, held, wish, deadline, client).await
    }

    /// Completes a write of `count` rows by sending its buffered RETURNING rows.
    pub(crate) async fn finish_write(
        &mut self,
        prepared: &Prepared,
        count: u64,
        mut held: Held,
        wish: Wish<'_>,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<Completed, Failure> {
        if let Some(columns) = prepared.columns() {
            let most = wish.rows_max.unwrap_or(u64::MAX);
            self.send_held(&mut held, columns, wish.formats, most, deadline, client).await?;
            if !held.rows.is_empty() {
                return Ok(Completed::Suspended(held));
            }
        }
        Ok(Completed::Tag(tag(prepared, count)?))
    }

    /// Retries a write until it completes. Returns `None` if it was rolled back and the analytics executor must find
    /// its rows. Such rows are found again if the statement's snapshot has changed.
    pub(crate) async fn carry_out<T>(
        &mut self,
        plan: &ShortPlan,
        prepared: &Prepared,
        params: &[Datum],
        deadline: Option<Instant>,
        attempt: impl FnMut(&mut Self, &[Vec<Datum>]) -> Result<T, Stop>,
    ) -> Result<Option<T>, Failure> {
        let found = match plan.row_query() {
            Some(query) => self.find_rows(query, prepared, params, deadline).await?,
            None => Found::default(),
        };
        self.carry_out_for(found, plan, prepared, params, deadline, attempt).await
    }

    /// Retries a write until it completes, starting with rows that were already found.
    pub(crate) async fn carry_out_for<T>(
        &mut self,
        mut found: Found,
        plan: &ShortPlan,
        prepared: &Prepared,
        params: &[Datum],
        deadline: Option<Instant>,
        mut attempt: impl FnMut(&mut Self, &[Vec<Datum>]) -> Result<T, Stop>,
    ) -> Result<Option<T>, Failure> {
        let mut has_paused = false;
        loop {
            let stop = match attempt(self, &found.rows) {
                Ok(done) => {
                    if found.rows.len() > ROWS_PER_TURN {
                        self.core.analytics.discard(found.rows);
                    }
                    return Ok(Some(done));
                }
                Err(stop @ (Stop::Escalate | Stop::Slow)) => {
                    if matches!(stop, Stop::Escalate) {
                        prepared.escalated.note();
                    }
                    self.scratch.begin_again();
                    self.restart_statement()?;
                    return Ok(None);
                }
                Err(stop) => stop,
            };
            has_paused |= matches!(stop, Stop::Pause);
            if self.goes_on_after(stop, deadline).await? {
                continue;
            }
            // A nested call has made earlier time slices final, or its result was discarded with its slice, so a
            // restart is unsafe.
            if has_paused && self.aside.calls.any() {
                return Err(statement_calls::changed().into());
            }
            if !self.still_found(&found)
                && let Some(query) = plan.row_query()
            {
                if self.aside.calls.any_behind() {
                    return Err(statement_calls::changed().into());
                }
                found = self.find_rows(query, prepared, params, deadline).await?;
            }
        }
    }

    /// Resolves the condition that stopped a write. Returns `true` if it can resume, and `false` if it was rolled back
    /// entirely.
    async fn goes_on_after(&mut self, stop: Stop, deadline: Option<Instant>) -> Result<bool, Failure> {
        if !self.scratch.goes_on() {
            self.pause(stop, deadline).await?;
            return Ok(false);
        }
        if matches!(stop, Stop::Pause) {
            self.keep_progress();
            self.aside.end_turn();
            self.breathe(deadline).await?;
            return Ok(true);
        }
        self.wait_out(stop, deadline).await?;
        if self.resume_statement()? {
            return Ok(true);
        }
        if self.aside.calls.any() {
            return Err(statement_calls::changed().into());
        }
        self.scratch.begin_again();
        self.restart_statement()?;
        Ok(false)
    }

    async fn find_rows(
        &mut self,
        query: &Query,
        prepared: &Prepared,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Found, Failure> {
        let apart = if prepared.calls_on_core() { query.calls_apart() } else { None };
        let query = apart.as_ref().map_or(query, |apart| &apart.rows);
        let running = self.start_query(query, prepared, params, deadline).await?;
        let reads = Some((running.reads.clone(), self.snapshot()));
        let mut rows = self.collect(running, deadline).await?.rows.into();
        if let Some(apart) = apart {
            rows = self.with_core_calls(&apart, rows, prepared, params, deadline).await?;
        }
        // Retain the reads, even if a time slice of the write is rolled back.
        self.keep_progress();
        Ok(Found { rows, reads })
    }

    /// Returns whether the found rows are still valid for the current snapshot. If so, restores their reads, which the
    /// restart discarded.
    fn still_found(&mut self, found: &Found) -> bool {
        match &found.reads {
            None => true,
            Some((reads, snapshot)) if *snapshot == self.snapshot() => {
                self.absorb(reads);
                self.keep_progress();
                true
            }
            Some(_) => false,
        }
    }

    fn snapshot(&self) -> Timestamp {
        self.state.active_ref().expect("a transaction is running").txn.snapshot()
    }
}

/// The input rows of a write, with the read log and snapshot of the query that found them, if any.
#[derive(Default)]
pub(crate) struct Found {
    rows: Vec<Vec<Datum>>,
    reads: Option<(Arc<ReadLog>, Timestamp)>,
}

impl Found {
    /// Wraps rows that the caller supplies.
    pub(crate) fn given(rows: Vec<Vec<Datum>>) -> Self {
        Self { rows, reads: None }
    }
}

/// Returns whether the analytics executor can find the rows of this write. With core-only calls, it can only if they
/// can be split from the query.
fn can_find_away(prepared: &Prepared) -> bool {
    match (&prepared.bound, prepared.statement()) {
        (Some(bound), _) if !bound.flags.on_core => true,
        (_, Some(Statement::Insert(insert))) => match &insert.source {
            InsertSource::Query(query) => query.calls_apart().is_some(),
            InsertSource::Values(_) => false,
        },
        _ => false,
    }
}

/// Runs one attempt at a write, or its next time slice.
pub(crate) fn execute(
    plan: &ShortPlan,
    exec: &mut ExecContext<'_>,
    rows: &[Vec<Datum>],
    manner: Manner,
    sink: &mut dyn RowSink,
) -> Result<Done, Stop> {
    exec.limits.rows_per_turn = (!manner.whole).then_some(ROWS_PER_TURN);
    exec.limits.time_max = Some(CORE_TIME_MAX);
    exec.limits.parts_escalate = manner.escalates;
    match plan.row_query() {
        None => plan.execute(exec, sink),
        Some(_) => plan.execute_with_rows(exec, rows, sink),
    }
}

pub(crate) fn tag(prepared: &Prepared, count: u64) -> Result<Tag, SqlError> {
    match prepared.statement() {
        Some(Statement::Insert(_)) => Ok(Tag::rows("INSERT 0", count)),
        Some(Statement::Update(_)) => Ok(Tag::rows("UPDATE", count)),
        Some(Statement::Delete(_)) => Ok(Tag::rows("DELETE", count)),
        Some(Statement::Merge(_)) => Ok(Tag::rows("MERGE", count)),
        _ => Err(SqlError::internal("not a write")),
    }
}
