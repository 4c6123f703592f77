//! Batched scans, for query results that may not fit in memory.

use std::sync::Arc;
use std::time::Instant;

use cairn_sql_types::{Datum, TypeId};

use super::join::Joined;
use crate::failure::Failure;
use crate::rest::Held;
use crate::session::Session;

/// Number of rows per batch.
const ROWS_AT_ONCE: usize = 2_000;

impl Session {
    /// Runs a query on a replica set through a cursor, and calls `work` for each batch of rows.
    pub(super) async fn in_batches(
        &mut self,
        set: &Arc<str>,
        query: &str,
        types: &[TypeId],
        deadline: Option<Instant>,
        mut work: impl AsyncFnMut(&mut Self, Vec<Vec<Datum>>) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let declare = format!("DECLARE \"cairn walks\" NO SCROLL CURSOR FOR {query}");
        self.command_in(set, &declare, deadline).await?;
        let fetch = format!("FETCH {ROWS_AT_ONCE} FROM \"cairn walks\"");
        loop {
            let rows = self.answers_of(set, (&fetch, &[]), types, ROWS_AT_ONCE, deadline).await?;
            let is_last = rows.len() < ROWS_AT_ONCE;
            let done = work(self, rows).await;
            if done.is_err() || is_last {
                return done.and(self.command_in(set, "CLOSE \"cairn walks\"", deadline).await);
            }
        }
    }

    /// Runs a query on the coordinator's local tables, and calls `work` for each batch of rows.
    pub(super) async fn in_batches_here(
        &mut self,
        query: &str,
        deadline: Option<Instant>,
        mut work: impl AsyncFnMut(&mut Self, Vec<Vec<Datum>>) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let prepared = self.prepare_one(query, &[])?;
        let prepared = self.claim(prepared, deadline).await?;
        let running = self.start_analytics(&prepared, &[], deadline).await?;
        let mut held = Held { more: Some(self.keep_running(running)), ..Held::default() };
        let mut rows = Vec::new();
        while let Some(row) = self.next_row(&mut held, deadline).await? {
            rows.push(row);
            if rows.len() == ROWS_AT_ONCE {
                work(self, std::mem::take(&mut rows)).await?;
            }
        }
        work(self, rows).await
    }

    /// Runs a command on a replica set as part of the current transaction.
    pub(super) async fn command_in(
        &mut self,
        set: &Arc<str>,
        command: &str,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        let say = async |session: &mut Self, joined: &mut Joined| Ok(session.order(joined, command, deadline).await?);
        self.with_branch(set, false, deadline, say).await
    }
}
