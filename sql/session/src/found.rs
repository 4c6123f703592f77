//! Queries that only the core can answer, over more rows than it should look for: analytics finds them, and the core locks what they
//! name, or draws from sequences for them. Others have their turns in between.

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

/// Rows for which calls are carried out before others may have the core.
const CALLS_PER_TURN: usize = 512;

/// The same for calls that run statements: after each of them the turn begins again.
const PROCEDURES_PER_TURN: usize = 8;

impl Session {
    /// The answer to such a query. `None`: it cannot be taken apart.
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

    /// The same for a query that the short executor does not take at all. `None`: it returns no such calls, or has others, too.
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

    /// Carries out the calls for rows that were found.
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
        // What was read for the rows counts, also when a turn is taken back.
        self.keep_progress();
        self.keep_effects();
        let mut answer = Vec::with_capacity(rows.len());
        // Without the statement, which may hold many rows.
        let bare = part(prepared, Statement::Query(Box::new(apart.over(&[]))))?;
        for rows in rows.chunks(if prepared.calls_procedures() { PROCEDURES_PER_TURN } else { CALLS_PER_TURN }) {
            let calls = part(&bare, Statement::Query(Box::new(apart.over(rows))))?;
            let plan = self.short_plan(&calls, true).map_err(|reason| {
                cairn_sql_types::SqlError::internal(format!("calls for rows at hand: {}", reason.0))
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

    /// Takes one turn back. What the statement has asked for on its way to the rows stays.
    async fn pause_turn(&mut self, stop: Stop, deadline: Option<Instant>) -> Result<(), Failure> {
        self.wait_out(stop, deadline).await?;
        match self.resume_statement()? {
            true => self.take_back_effects(),
            false => self.restart_statement()?,
        }
        Ok(())
    }
}
