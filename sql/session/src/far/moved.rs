//! `ALTER TABLE ... SET TIER`: moves a table to other replica sets, or back to the primary one.
//!
//! For a remote table that is sharded in its new tier, the statement only records that tier. The rebalancer then moves
//! the rows in steps while the table stays in use.
//!
//! Any other table is created at its new location and copied online, in one distributed transaction that also updates
//! the catalog. A statement that waits for the table therefore finds all rows in one location.

use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_sql_binder::ddl::SetTier;
use cairn_sql_catalog::edit::new_spaces;
use cairn_sql_catalog::schema::{ForeignKey, Table};
use cairn_sql_catalog::spread::{Shares, Spread, is_apart};
use cairn_sql_types::{Datum, SqlError, SqlState};

use super::change::FirstValues;
use super::seat::Seat;
use crate::client::{Client, Severity};
use crate::ddl::{Work, stop};
use crate::failure::Failure;
use crate::session::Session;

/// How often a session that waits for a move checks its progress.
const LOOK: Duration = Duration::from_secs(1);

impl Session {
    /// Runs the transactional part of SET TIER. `users` are the tables that it locks exclusively before it ends.
    pub(crate) async fn set_tier(
        &mut self,
        new: &SetTier,
        users: &[Arc<Table>],
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<(), Failure> {
        let (old, before) = (&new.table, self.catalog());
        let mut moved = Table {
            tier: Some(new.tier.as_str().into()),
            clusters: new.clusters.clone(),
            distribution: new.distribution.clone(),
            spread: new.spread.clone(),
            copies: Vec::new(),
            ..(**old).clone()
        };
        let is_spread_anew = old.spread.is_some() && old.distribution != new.distribution;
        if !old.clusters.is_empty() && new.spread.is_some() {
            // Keep the current placement. The rebalancer moves the rows from there.
            moved.clusters = old.clusters.clone();
            moved.spread = old.spread.clone().or_else(|| Some(Spread::at_rest(Shares::new(&[1]))));
        }
        let copy = moved.clone();
        let target = |key: &ForeignKey| match key.target == copy.oid {
            true => Some(&copy),
            false => before.table(key.target).map(|target| &**target),
        };
        moved
            .foreign_keys
            .iter_mut()
            .for_each(|key| key.apart = target(key).is_none_or(|target| parts(&copy, key, target)));
        let moves = old.clusters != moved.clusters;
        // Lock first if the table has replicas: the move replaces them, and running statements depend on them.
        if !moves || !old.copies.is_empty() {
            self.take_over(users, deadline, async |_| Ok(())).await?;
        }
        if moves {
            self.move_whole(old, &moved, users, deadline, client).await?;
        } else if is_spread_anew {
            self.distribute(&moved, moved.distribution.clone(), deadline).await?;
        } else {
            self.put_apart(&moved, deadline).await?;
        }
        self.follow(&before, &FirstValues::new(), moves.then_some(old.oid), deadline).await?;
        if is_spread_anew && !moves {
            self.spread_anew(old.oid, deadline).await?;
        }
        Ok(())
    }

    async fn move_whole(
        &mut self,
        old: &Arc<Table>,
        moved: &Table,
        users: &[Arc<Table>],
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<(), Failure> {
        if old.clusters.iter().any(|cluster| moved.clusters.contains(cluster)) {
            let message = format!("cannot move table \"{}\" among replica sets that already store it", old.name);
            let error = SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message);
            return Err(error.hint("Move it to another tier first, such as that of the primary replica set.").into());
        }
        let new = self.make_room(moved, deadline, client).await?;
        self.transport((old, &new), users, deadline).await?;
        let moved = Table { references_off: old.references_off, ..(*new).clone() };
        let change = |work: &mut Work<'_>| {
            if moved.clusters.is_empty() {
                old.spaces().try_for_each(|space| work.edit.drop_space(space)).map_err(stop)?;
            }
            let tag = work.set_tier(&moved, old.clusters.is_empty())?;
            work.part_references(&moved).map(|()| tag)
        };
        self.change_catalog(deadline, client, false, &[change]).await.map(drop)
    }

    /// Creates the empty table at its new location, visible only to this transaction. Its foreign keys are disabled,
    /// because a row can arrive before the row that it references, and a changed row is deleted and inserted again.
    async fn make_room(
        &mut self,
        moved: &Table,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<Arc<Table>, Failure> {
        let Some(seat) = Seat::of_table(moved) else {
            // Change only the transaction's in-memory catalog for now, because writing the table's catalog row would
            // lock the table.
            let change = |work: &mut Work<'_>| {
                let spaces = new_spaces(work.edit.shard, work.edit.txn, moved, moved.space.engine()).map_err(stop)?;
                work.edit.catalog.put_table(Table { references_off: true, ..spaces.apply(moved) });
                Ok(String::new())
            };
            self.change_catalog(deadline, client, false, &[change]).await?;
            let made = self.catalog().table(moved.oid).cloned();
            return Ok(made.ok_or_else(|| SqlError::internal("table disappeared during its migration"))?);
        };
        if moved.foreign_keys.iter().any(|key| key.target == moved.oid) {
            self.settings.set("session_replication_role", Some("replica"), true)?;
        }
        let new = Arc::new(moved.clone());
        self.make_there(std::slice::from_ref(&new), &seat, deadline).await?;
        Ok(new)
    }

    /// Finishes SET TIER for a table that still has rows outside its tier: commits, and waits until the rebalancer has
    /// moved them. The move continues if the client stops waiting.
    pub(crate) async fn until_moved(
        &mut self,
        new: &SetTier,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<(), Failure> {
        let is_outside = |session: &Self| {
            let (catalog, tiers) = (session.catalog(), session.core.far_tiers());
            let clusters = tiers.iter().filter(|tier| tier.name == new.tier).flat_map(|tier| &tier.clusters);
            let is_inside = |cluster: &Arc<str>| clusters.clone().any(|(own, _)| own == cluster);
            catalog
                .table(new.table.oid)
                .is_some_and(|table| table.tier.as_deref() == Some(&new.tier) && !table.clusters.iter().all(is_inside))
        };
        if !is_outside(self) {
            return Ok(());
        }
        self.commit(client).await?;
        let (core, database) = (self.core.clone(), self.presence.database_name.clone());
        let waiting = Rc::new(());
        let waiter = Rc::downgrade(&waiting);
        let waits = move || waiter.strong_count() > 0;
        let mut moves = tokio::task::spawn_local(async move { core.balance(&database, waits).await });
        let patience = Some(self.settings.decoded().lock_timeout_ms).filter(|ms| *ms > 0).map(Duration::from_millis);
        let place = |session: &Self| {
            session.catalog().table(new.table.oid).map(|table| (table.clusters.clone(), table.spread.clone()))
        };
        let mut has_stood = Duration::ZERO;
        // Wait only for this table. Other tables may take long, or be blocked by locks.
        let reason = loop {
            let (before, had_arrived) = (place(self), !is_outside(self));
            if let Ok(ended) = self.interruptible(deadline, self.core.within(LOOK, &mut moves)).await? {
                break ended.ok().and_then(Result::err).map(|error| error.fields().message.clone());
            }
            has_stood = if place(self) == before { has_stood + LOOK } else { Duration::ZERO };
            if had_arrived || patience.is_some_and(|patience| has_stood >= patience) {
                break Some("No rows have moved within lock_timeout.".to_owned());
            }
        };
        if let Some(reason) = reason.filter(|_| is_outside(self)) {
            let message = format!("table \"{}\" is still being moved in the background", new.table.name);
            client.notice(Severity::Warning, &SqlError::new(SqlState::WARNING, message).detail(reason));
        }
        self.ensure_transaction(None)?;
        Ok(self.begin_statement()?)
    }

    /// Inserts existing rows of a table on the replica sets that own them.
    pub(crate) async fn load(
        &mut self,
        load: &Load,
        rows: Vec<Vec<Datum>>,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        if rows.is_empty() {
            return Ok(());
        }
        let sent = self.send_silently(&load.table, &load.columns, rows, deadline).await;
        // These rows have already passed the constraint checks.
        self.far.heard.clear();
        sent
    }
}

/// The target of moved rows: the table with its new placement, and the columns that the rows contain.
pub(crate) struct Load {
    table: Arc<Table>,
    columns: Vec<usize>,
}

impl Load {
    pub(crate) fn of(table: Arc<Table>) -> Self {
        Self { columns: Self::columns_of(&table), table }
    }

    /// Returns all columns that are not generated.
    pub(super) fn columns_of(table: &Table) -> Vec<usize> {
        table.live_columns().filter(|(_, column)| !column.generated).map(|(position, _)| position).collect()
    }
}

/// Returns whether the coordinator must enforce a foreign key after one of its tables has moved.
pub(crate) fn parts(own: &Table, key: &ForeignKey, target: &Table) -> bool {
    let is_here = own.clusters.is_empty() && target.clusters.is_empty();
    // Tables that were co-located are now either separated, or their replica set has dropped the constraint.
    !is_here && (key.target != own.oid || is_apart(own, key, target))
}
