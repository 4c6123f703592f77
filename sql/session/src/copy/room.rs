//! Bulk load for a COPY into an empty table that exceeds the transaction's memory limit.
//!
//! ```text
//!   t has spaces 7, 8     at 256 MB: rows move to private spaces 12, 13 and are flushed     end: t has 12, 13
//! ```
//! Other transactions can use the table until the switch. After it, this transaction holds the table's exclusive lock,
//! as after TRUNCATE.

use std::time::Instant;

use cairn_sql_catalog::edit::{Moved, fresh_spaces};
use cairn_sql_catalog::schema::{Table, TableKey};
use cairn_sql_short::Stop;
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::{Access, Direction, Isolation, KeyRange, TxnError, Wait};

use super::Target;
use crate::client::Client;
use crate::ddl::{Work, stop};
use crate::failure::{Failure, catalog_error, txn_error};
use crate::session::Session;

/// The transaction size limit is divided into this many parts. COPY first tries to switch spaces at `FIRST` parts and
/// then after each further part, without waiting for the table lock.
const PARTS: usize = 16;
const FIRST: usize = 4;
/// The number of parts from which COPY waits for the table lock.
const HIGH: usize = 12;

/// The bulk-load state of one COPY.
pub(super) struct Room {
    /// The number of parts at which to try next.
    next: usize,
    moved: Option<Moved>,
}

impl Default for Room {
    fn default() -> Self {
        Self { next: FIRST, moved: None }
    }
}

impl Session {
    /// Moves the rows to new spaces if the write set has become large. Called after each batch.
    pub(super) async fn find_room(&mut self, target: &mut Target, deadline: Option<Instant>) -> Result<(), Failure> {
        let active = self.state.active().expect("a transaction is running");
        let part = self.core.with_shard(|shard| shard.batch_bytes_max()) / PARTS;
        let parts = active.txn.write_bytes() / part.max(1);
        if parts < target.room.next {
            return Ok(());
        }
        target.room.next = parts + 1;
        let is_fixed = target.room.moved.is_some()
            || active.txn.created(target.table.space)
            || active.txn.has_savepoints()
            || !self.sends_ahead();
        // Do not lock a table that already has rows.
        if is_fixed || self.has_rows(&target.table, deadline).await? {
            return Ok(());
        }
        let wait = if parts >= HIGH { Wait::Wait } else { Wait::NoWait };
        self.begin_statement()?;
        match self.lock_table(&target.table, wait, deadline).await {
            Err(Failure::Sql(error)) if error.state() == SqlState::LOCK_NOT_AVAILABLE => return Ok(()),
            locked => locked?,
        }
        if self.has_rows(&target.table, deadline).await? {
            return Ok(());
        }
        let core = self.core.clone();
        let active = self.state.active().expect("a transaction is running");
        let moved = core.with_shard(|shard| fresh_spaces(shard, &mut active.txn, &target.table));
        let Some(moved) = moved.map_err(catalog_error)? else { return Ok(()) };
        if target.table.key == TableKey::RowId {
            // The transaction has inserted rows, so the row ID counter is loaded.
            let (old, new) = moved.spaces[0];
            let renamed = core.with_shard(|shard| core.row_ids.borrow_mut().rename(shard, &active.txn, old, new));
            renamed.map_err(|_| SqlError::internal("row ID counter is not loaded"))?;
        }
        let mut catalog = (*self.catalog()).clone();
        catalog.put_table(moved.apply(&target.table));
        target.table = catalog.table(target.table.oid).cloned().expect("the table was just added to the catalog");
        target.plan = self.copy_plan(&target.table, &target.columns, target.filter.as_ref(), &catalog)?;
        target.room.moved = Some(moved);
        Ok(())
    }

    /// Records the table's new spaces in the catalog, if COPY switched to them.
    pub(super) async fn keep_room(
        &mut self,
        target: &Target,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<(), Failure> {
        let Some(moved) = &target.room.moved else { return Ok(()) };
        self.begin_statement()?;
        let temporary = target.table.is_temporary();
        if !temporary {
            self.lock_catalog(deadline).await?;
        }
        let change = |work: &mut Work<'_>| work.edit.move_table(moved).map_err(stop).map(|()| String::new());
        self.change_catalog(deadline, client, temporary, &[change]).await.map(drop)
    }

    /// Returns whether the table has committed rows.
    async fn has_rows(&mut self, table: &Table, deadline: Option<Instant>) -> Result<bool, Failure> {
        loop {
            let first = self.core.with_shard(|shard| {
                let mut txn = shard.begin(Isolation::ReadCommitted, Access::ReadWrite)?;
                shard.begin_statement(&mut txn)?;
                let first = match shard.scan(&txn, table.space, KeyRange::ALL, Direction::Forward) {
                    Ok(mut cursor) => cursor.next().map(|entry| entry.is_some()),
                    Err(error) => Err(error),
                };
                shard.abort(txn);
                first
            });
            match first {
                Err(TxnError::NotResident(task)) => self.wait_out(Stop::Fetch(task), deadline).await?,
                first => return Ok(first.map_err(txn_error)?),
            }
        }
    }
}
