//! Suspended queries, for cursors and for portals with a row limit. A suspended query computes at most a batch or two
//! ahead of the client.

use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Instant;

use cairn_base::Timestamp;
use cairn_sql_binder::tree::OutputColumn;
use cairn_sql_short::RowView;
use cairn_sql_types::Datum;

use crate::client::{Client, Formats};
use crate::core::Core;
use crate::failure::Failure;
use crate::query::{ROWS_AT_ONCE, Running};
use crate::session::Session;

/// The unsent rows of a result: a buffer, and the suspended query that produces the remainder.
#[derive(Debug, Default)]
pub(crate) struct Held {
    pub(crate) rows: VecDeque<Vec<Datum>>,
    pub(crate) more: Option<Rest>,
}

/// A query that outlives its statement.
#[derive(Debug)]
pub(crate) struct Rest {
    running: Running,
    _pin: Pin,
}

/// Pins the query's snapshot against garbage collection, because its transaction may take newer ones.
struct Pin {
    core: Rc<Core>,
    at: Timestamp,
}

impl std::fmt::Debug for Pin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pin").field("at", &self.at).finish_non_exhaustive()
    }
}

impl Drop for Pin {
    fn drop(&mut self) {
        self.core.with_shard(|shard| shard.unpin(self.at));
    }
}

impl Session {
    /// Lets a query outlive the running statement. Its reads join the read set at commit.
    pub(crate) fn keep_running(&mut self, running: Running) -> Rest {
        let core = self.core.clone();
        let active = self.state.active().expect("a transaction is running");
        active.read_later.push(running.reads.clone());
        let at = core.with_shard(|shard| shard.pin(&mut active.txn));
        Rest { running, _pin: Pin { core, at } }
    }

    /// Returns the next row, or `None` at the end.
    pub(crate) async fn next_row(
        &mut self,
        held: &mut Held,
        deadline: Option<Instant>,
    ) -> Result<Option<Vec<Datum>>, Failure> {
        while held.rows.is_empty()
            && let Some(rest) = &mut held.more
        {
            match self.interruptible(deadline, rest.running.rows.next()).await? {
                Some(rows) => held.rows = rows?.into(),
                None => held.more = None,
            }
        }
        Ok(held.rows.pop_front())
    }

    /// Sends up to `most` rows and returns their number. A smaller number means that the result is exhausted.
    pub(crate) async fn send_held(
        &mut self,
        held: &mut Held,
        columns: &[OutputColumn],
        formats: &Formats,
        most: u64,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<u64, Failure> {
        let mut sent = 0;
        while sent < most {
            let Some(first) = self.next_row(held, deadline).await? else { break };
            let more = usize::try_from(most - sent - 1).unwrap_or(usize::MAX).min(ROWS_AT_ONCE).min(held.rows.len());
            self.with_eval(|context| {
                let rows = std::iter::once(first).chain(held.rows.drain(..more));
                rows.into_iter().try_for_each(|row| client.row(context, columns, formats, &RowView::values(&row)))
            })?;
            sent += 1 + more as u64;
            self.relieve(deadline, client).await?;
            self.breathe(deadline).await?;
        }
        Ok(sent)
    }
}
