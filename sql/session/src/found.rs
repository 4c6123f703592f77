//! Split execution of large queries that need the core for row locks or calls such as `nextval`.
//!
//! The analytics executor finds the rows. The core then locks them or evaluates the calls in batches, and yields
//! between batches.

use std::time::Instant;

use cairn_sql_binder::CallsApart;
use cairn_sql_binder::tree::{Query, Statement};
use cairn_sql_short::Stop;
use cairn_sql_types::Datum;

use crate::failure::Failure;
use crate::prepared::Prepared;
use crate::rest::Held;
use crate::result::CollectSink;
use crate::session::Session;
use crate::stages::part;

/// The number of rows whose calls are evaluated before the session yields the core.
const CALLS_PER_TURN: usize = 512;

/// The batch size for calls that run statements. It is small because each such call restarts the batch.
const PROCEDURES_PER_TURN: usize = 8;

impl Session {
    /// Runs a query in split mode. Returns `None` if it cannot be split.
    pub(crate) async fn answer_found(
        &mut self,
        prepared: &Prepared,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Option<Held>, Failure> {
        let Some(query) = prepared.query() else { return Ok(None) };
        if !query.locking.is_empty() {
            return match query.lock_query() {
                Some(_) => self.lock_found(query, prepared, params, deadline).await.map(Some),
                None => Ok(None),
            };
        }
        let Some(apart) = query.calls_apart() else { return Ok(None) };
        self.answer_apart(&apart, prepared, params, deadline).await.map(Some)
    }

    /// Runs in split mode a query that the short executor rejects. Returns `None` if it has no core-only calls, or has
    /// some outside its select list.
    pub(crate) async fn answer_with_calls(
        &mut self,
        prepared: &Prepared,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Option<Held>, Failure> {
        match prepared.query().and_then(Query::calls_apart).filter(CallsApart::has_calls) {
            Some(apart) => self.answer_apart(&apart, prepared, params, deadline).await.map(Some),
            None => Ok(None),
        }
    }

    async fn answer_apart(
        &mut self,
        apart: &CallsApart,
        prepared: &Prepared,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Held, Failure> {
        let running = self.start_query(&apart.rows, prepared, params, deadline).await?;
        let rows = self.collect(running, deadline).await?.rows.into();
        let rows = self.with_core_calls(apart, rows, prepared, params, deadline).await?;
        Ok(Held { rows: rows.into(), more: None })
    }

    /// Evaluates the core-only calls for rows that were already found.
    pub(crate) async fn with_core_calls(
        &mut self,
        apart: &CallsApart,
        rows: Vec<Vec<Datum>>,
        prepared: &Prepared,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Vec<Vec<Datum>>, Failure> {
        if !apart.has_calls() {
            return Ok(rows);
        }
        // Retain the reads that found the rows, even if a batch is rolled back.
        self.keep_progress();
        self.keep_effects();
        let mut answer = Vec::with_capacity(rows.len());
        // Avoid cloning the statement for each batch, because it may contain many rows.
        let bare = part(prepared, Statement::Query(Box::new(apart.over(&[]))))?;
        for rows in rows.chunks(if prepared.calls_procedures() { PROCEDURES_PER_TURN } else { CALLS_PER_TURN }) {
            let calls = part(&bare, Statement::Query(Box::new(apart.over(rows))))?;
            let plan = self.short_plan(&calls, true).map_err(|reason| {
                cairn_sql_types::SqlError::internal(format!(
                    "could not plan the function calls of a split query: {}",
                    reason.0
                ))
            })?;
            loop {
                let mut sink = CollectSink::default();
                match self.on_core(|exec, _| plan.execute(exec, &mut sink), params) {
                    Ok(_) => {
                        answer.extend(sink.held.rows);
                        break;
                    }
                    Err(stop) => self.pause_turn(stop, deadline).await?,
                }
            }
            self.keep_effects();
            self.aside.calls.leave_behind();
            self.breathe(deadline).await?;
        }
        Ok(answer)
    }

    /// Waits, then rolls back the current batch. The side effects of finding the rows are retained.
    async fn pause_turn(&mut self, stop: Stop, deadline: Option<Instant>) -> Result<(), Failure> {
        self.wait_out(stop, deadline).await?;
        match self.resume_statement()? {
            true => self.take_back_effects(),
            false => self.restart_statement()?,
        }
        Ok(())
    }
}
