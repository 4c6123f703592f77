//! ALTER TABLE SET USING, [while the table is used](super::in_use).
//!
//! All engines have the same keys and rows, of the table and of its indexes. So they are copied as they are, and what others commit meanwhile
//! is written once more, to the new spaces. Each step of the copy sees at least what has been written there, and the trail has every later
//! change: so the last word about a key is its newest.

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
    /// `others`: the tables that nobody may use at the end, this one among them.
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

    /// Copies the next rows, as they are now.
    async fn copy_some(&mut self, task: &Task, place: &mut Place, deadline: Option<Instant>) -> Result<Step, Failure> {
        self.see_now()?;
        loop {
            // What a step has written before it stopped is written again.
            match self.step(task, place) {
                Ok(step) => return Ok(step),
                Err(stop) => self.wait_to_move(stop, deadline).await?,
            }
        }
    }

    /// Writes to the new spaces what others have committed to the old ones. Others have the core in between.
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

    /// Waits for an engine. Nothing else is in the way of who writes to spaces of its own.
    async fn wait_to_move(&mut self, stop: Stop, deadline: Option<Instant>) -> Result<(), Failure> {
        match stop {
            Stop::Fetch(_) | Stop::Busy(_) | Stop::Error(_) => self.wait_out(stop, deadline).await,
            _ => Err(SqlError::internal("a table that changes its engine had to begin again").into()),
        }
    }
}
