//! Online engine change: ALTER TABLE SET USING while the table is in use.
//!
//! All engines store the same keys and rows for a table and its indexes, so the entries are copied unchanged and
//! concurrent commits are replayed into the new spaces. Each copy step sees at least the changes replayed so far, and
//! the change subscription delivers every later one. The last write to a key is therefore its newest version.

use std::sync::Arc;
use std::time::Instant;

use cairn_sql_catalog::edit::{Moved, new_spaces};
use cairn_sql_catalog::schema::{Table, TableKey};
use cairn_sql_short::Stop;
use cairn_sql_short::ddl::{Place, Step, Task};
use cairn_sql_types::SqlError;
use cairn_txn::Trail;

use super::in_use::WRITES_AT_ONCE;
use super::{Work, engine_named, stop};
use crate::client::Client;
use crate::failure::{Failure, catalog_error};
use crate::session::Session;

impl Session {
    /// Moves a table to another engine. `others` are the tables to lock exclusively at the end, including this one.
    pub(super) async fn change_engine(
        &mut self,
        (table, others): (&Arc<Table>, &[Arc<Table>]),
        engine: &str,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<(), Failure> {
        let code = engine_named(&self.core.config.engines, engine)?.code;
        if !table.clusters.is_empty() {
            self.change_engine_there(table, engine, deadline).await?;
        }
        if *table.engine == *engine {
            return Ok(());
        }
        let changed = Table { engine: engine.into(), ..(**table).clone() };
        let moved = self.in_txn(|shard, txn| new_spaces(shard, txn, &changed, code)).map_err(catalog_error)?;
        let mut trail = self.in_txn(|shard, _| shard.trail(table.spaces().collect()));
        for (from, to) in &moved.spaces {
            let (task, mut place) = (Task::CopySpace { from: *from, to: *to }, Place::default());
            while self.copy_some(&task, &mut place, deadline).await? == Step::More {
                self.write_again(&mut trail, &moved, deadline).await?;
            }
        }
        self.take_over(others, deadline, async |session| session.write_again(&mut trail, &moved, deadline).await)
            .await?;
        let change = |work: &mut Work<'_>| {
            if table.key == TableKey::RowId {
                work.row_ids.rename(work.edit.shard, work.edit.txn, table.space, moved.spaces[0].1)?;
            }
            work.edit.put_table(changed.clone()).and_then(|_| work.edit.move_table(&moved)).map_err(stop)?;
            Ok(String::new())
        };
        self.change_catalog(deadline, client, false, &[change]).await.map(drop)
    }

    /// Copies the next batch of rows at a new snapshot.
    async fn copy_some(&mut self, task: &Task, place: &mut Place, deadline: Option<Instant>) -> Result<Step, Failure> {
        self.see_now()?;
        loop {
            // An interrupted step is repeated, and overwrites its partial output.
            match self.step(task, place) {
                Ok(step) => return Ok(step),
                Err(stop) => self.wait_to_move(stop, deadline).await?,
            }
        }
    }

    /// Replays concurrent commits from the old spaces into the new ones, yielding between batches.
    async fn write_again(
        &mut self,
        trail: &mut Trail,
        moved: &Moved,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        loop {
            self.see_now()?;
            self.send_rows_ahead(deadline).await?;
            self.breathe(deadline).await?;
            let followed = self.in_txn(|shard, txn| {
                trail.follow(WRITES_AT_ONCE, |space, key, row| match row {
                    Some(row) => shard.put_covered(txn, moved.new_space(space), key, row),
                    None => shard.delete_covered(txn, moved.new_space(space), key),
                })
            });
            match followed {
                Ok(true) => return Ok(()),
                Ok(false) => {}
                Err(error) => self.wait_to_move(error.into(), deadline).await?,
            }
        }
    }

    /// Waits for an engine. No other wait is possible, because the new spaces are private to this transaction.
    async fn wait_to_move(&mut self, stop: Stop, deadline: Option<Instant>) -> Result<(), Failure> {
        match stop {
            Stop::Fetch(_) | Stop::Busy(_) | Stop::Error(_) => self.wait_out(stop, deadline).await,
            _ => Err(SqlError::internal("unexpected restart while changing a table's engine").into()),
        }
    }
}
