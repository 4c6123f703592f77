//! ALTER TABLE SET TIER: a table's rows move to other clusters, or back.
//!
//! A table that is spread, and stays so, only gets its new tier here: its rows find their places step by step while it is used (`balance`).
//!
//! Any other one is made there first. Then one transaction over all that take part moves the rows and says in the catalog where they are
//! now: whoever waits for the table finds it whole in one place. One that leaves this cluster [is used](super::in_use) until the last moment.

use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::ddl::SetTier;
use cairn_sql_catalog::schema::{ForeignKey, Table};
use cairn_sql_catalog::spread::{Shares, Spread, is_apart};
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};

use super::change::FirstValues;
use super::seat::Seat;
use super::spread::{names, parameters};
use crate::client::{Client, Severity};
use crate::ddl::Work;
use crate::failure::Failure;
use crate::rest::Held;
use crate::session::Session;

/// Rows on their way at a time.
const ROWS_AT_ONCE: usize = 2_000;

impl Session {
    /// All of it that happens in the statement's transaction. `in_use`: these tables are not locked yet.
    pub(crate) async fn set_tier(
        &mut self,
        new: &SetTier,
        in_use: Option<&[Arc<Table>]>,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<(), Failure> {
        let (old, before) = (&new.table, self.catalog());
        if old.foreign_keys.iter().any(|key| key.target == old.oid) {
            // A row may arrive before the one that it refers to.
            self.settings.set("session_replication_role", Some("replica"), true)?;
        }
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
            // From there rows find their places by themselves.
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
        if moves {
            self.move_whole(old, &moved, in_use, deadline, client).await?;
        } else if is_spread_anew {
            self.distribute(&moved, moved.distribution.clone(), deadline).await?;
        } else {
            self.put_apart(&moved, deadline).await?;
        }
        self.far.shapes_inside = true;
        self.follow(&before, &FirstValues::new(), moves.then_some(old.oid), deadline).await?;
        if is_spread_anew && !moves {
            self.spread_anew(old.oid, deadline).await?;
        }
        Ok(())
    }

    async fn move_whole(
        &mut self,
        old: &Table,
        moved: &Table,
        in_use: Option<&[Arc<Table>]>,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<(), Failure> {
        if old.clusters.iter().any(|cluster| moved.clusters.contains(cluster)) {
            let message = format!("cannot move table \"{}\" among clusters that have it already", old.name);
            let error = SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message);
            return Err(error.hint("Move it to another tier first, such as this cluster's own.").into());
        }
        let load = Load::of(Arc::new(moved.clone()));
        if let Some(seat) = Seat::of_table(moved) {
            // Where there are copies, they stay until the transaction has committed: whoever changes the table counts on them.
            self.far.shapes_inside = old.copies.iter().any(|copy| seat.sets.contains(copy));
            self.make_there(std::slice::from_ref(&load.table), &seat, deadline).await?;
        }
        let is_here = old.clusters.is_empty();
        match in_use {
            Some(others) => self.send_all_in_use((old, others), &load, deadline).await?,
            None if is_here => self.send_all(old, &load, deadline).await?,
            None => {}
        }
        let change = |work: &mut Work<'_>| {
            let tag = work.set_tier(moved, is_here)?;
            work.part_references(moved).map(|()| tag)
        };
        self.change_catalog(deadline, client, false, &[change]).await?;
        for set in &old.clusters {
            self.bring_all(old, set, &load, deadline).await?;
        }
        Ok(())
    }

    /// The rest, for a table that has rows outside of its tier: the transaction commits, and the client waits until they have arrived.
    /// They go on their way whatever becomes of it.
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
        let moves = tokio::task::spawn_local(async move { core.balance(&database).await });
        if let Ok(Err(reason)) = self.interruptible(deadline, moves).await?
            && is_outside(self)
        {
            let message = format!("table \"{}\" has not arrived yet, and goes on moving", new.table.name);
            client.notice(
                Severity::Warning,
                &SqlError::new(SqlState::WARNING, message).detail(reason.fields().message.clone()),
            );
        }
        self.ensure_transaction(None)?;
        Ok(self.begin_statement()?)
    }

    /// The rows that are here go where they belong.
    pub(super) async fn send_all(
        &mut self,
        table: &Table,
        load: &Load,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        let text = format!("SELECT {} FROM {}", load.names(), self.full_name(table));
        let prepared = self.prepare_one(&text, &[])?;
        let prepared = self.claim(prepared, deadline).await?;
        let running = self.start_analytics(&prepared, &[], deadline).await?;
        let mut held = Held { more: Some(self.keep_running(running)), ..Held::default() };
        let mut rows = Vec::new();
        while let Some(row) = self.next_row(&mut held, deadline).await? {
            rows.push(row);
            if rows.len() == ROWS_AT_ONCE {
                self.load(load, std::mem::take(&mut rows), deadline).await?;
            }
        }
        self.load(load, rows, deadline).await
    }

    /// The rows that a cluster has come here, or go on to the next one.
    async fn bring_all(
        &mut self,
        table: &Table,
        set: &Arc<str>,
        load: &Load,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        let types: Vec<TypeId> = load.columns.iter().map(|column| table.columns[*column].ty.id).collect();
        let query = format!("SELECT {} FROM {}", load.names(), self.full_name(table));
        self.in_batches(set, &query, &types, deadline, async |session, rows| session.load(load, rows, deadline).await)
            .await
    }

    /// Writes rows of a table at its new place.
    pub(crate) async fn load(
        &mut self,
        load: &Load,
        rows: Vec<Vec<Datum>>,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        if rows.is_empty() {
            return Ok(());
        }
        if Seat::of_table(&load.table).is_some() {
            let sent = self.send_silently(&load.table, &load.columns, rows, deadline).await;
            // Constraints know these rows.
            self.far.heard.clear();
            return sent;
        }
        let width = load.columns.len();
        let text = format!(
            "INSERT INTO {} ({}) OVERRIDING SYSTEM VALUE VALUES {}",
            self.full_name(&load.table),
            load.names(),
            parameters(rows.len(), width, 0)
        );
        let types = load.columns.iter().map(|column| load.table.columns[*column].ty.id);
        let types: Vec<TypeId> = types.cycle().take(width * rows.len()).collect();
        let values: Vec<Datum> = rows.into_iter().flatten().collect();
        self.run_own(&text, &types, &values, deadline).await.map(drop)
    }
}

/// A table at its new place, and the columns that come with the rows.
pub(crate) struct Load {
    table: Arc<Table>,
    columns: Vec<usize>,
}

impl Load {
    pub(crate) fn of(table: Arc<Table>) -> Self {
        Self { columns: Self::columns_of(&table), table }
    }

    /// All that are not computed from others.
    pub(super) fn columns_of(table: &Table) -> Vec<usize> {
        table.live_columns().filter(|(_, column)| !column.generated).map(|(position, _)| position).collect()
    }

    pub(super) fn clusters(&self) -> &[Arc<str>] {
        &self.table.clusters
    }

    fn names(&self) -> String {
        names(&self.table, &self.columns)
    }
}

/// Is a foreign key of a table that has moved one between clusters?
pub(crate) fn parts(own: &Table, key: &ForeignKey, target: &Table) -> bool {
    let is_here = own.clusters.is_empty() && target.clusters.is_empty();
    // Where both were kept together, they are not any more, or their cluster has forgotten the constraint.
    !is_here && (key.target != own.oid || is_apart(own, key, target))
}
