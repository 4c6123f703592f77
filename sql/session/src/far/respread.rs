//! Redistribution after DDL changes a table's distribution key, by retyping or dropping one of its columns. The
//! coordinator removes all rows and inserts them at their new locations, in the transaction of the DDL.
//!
//! The same happens when a table that is `DISTRIBUTED BY PRIMARY KEY` gets its key after it was loaded, as in `pgbench
//! -i`.

use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::ddl::{AlterTable, Ddl};
use cairn_sql_catalog::schema::{Distribution, Table};
use cairn_sql_catalog::spread::{Shares, Spread};
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_types::TypeId;

use super::change::FirstValues;
use super::fetched::Pile;
use super::moved::Load;
use super::seat::Seat;
use super::spread::{columns, names, types_of};
use crate::ddl::Work;
use crate::failure::Failure;
use crate::own_statement::Nobody;
use crate::session::Session;

impl Session {
    /// Returns the tables whose rows a DDL statement has left misplaced. Their distribution keys shrink to the
    /// remaining columns, and the coordinator takes over their foreign keys.
    pub(super) async fn loosen_misplaced(
        &mut self,
        ddl: &Ddl,
        before: &Catalog,
        deadline: Option<Instant>,
    ) -> Result<Vec<Oid>, Failure> {
        let is_rewritten = |table: &Table, column: usize| {
            let Ddl::AlterTable { table: altered, actions, .. } = ddl else { return false };
            let rewrites = |action: &AlterTable| matches!(action, AlterTable::SetTypes { columns, .. } if columns.iter().any(|new| new.column == column && !new.keeps));
            altered.oid == table.oid && actions.iter().any(rewrites)
        };
        let (catalog, mut misplaced) = (self.catalog(), Vec::new());
        for table in catalog.tables().filter(|table| table.spread.is_some()) {
            let Some(was) = before.table(table.oid) else { continue };
            let has_changed = |at: &usize| {
                let (was, is) = (was.columns.get(*at), &table.columns[*at]);
                was.is_some_and(|was| is.dropped || was.ty.id != is.ty.id) || is_rewritten(table, *at)
            };
            if was.spread.is_some() && columns(table).iter().any(has_changed) {
                let left = columns(table).iter().copied().filter(|at| !table.columns[*at].dropped).collect();
                self.distribute(table, Distribution::By(left), deadline).await?;
                misplaced.push(table.oid);
            } else if was.spread.is_none() && self.first_placement(table).is_some() {
                misplaced.push(table.oid);
            }
        }
        Ok(misplaced)
    }

    /// Places a table that has just become sharded like a new table with the same key. Returns `None` if its rows need
    /// not move. Also returns `None` if the transaction lacks a snapshot of a required replica set; the rebalancer then
    /// moves the rows later.
    fn first_placement(&self, table: &Table) -> Option<Table> {
        let (catalog, key) = (self.catalog(), types_of(table, columns(table)));
        let mut sharded = catalog.tables().filter(|other| other.spread.is_some() && other.oid != table.oid);
        let alike = sharded.find(|other| other.tier == table.tier && types_of(other, columns(other)) == key);
        let (clusters, spread) = match alike {
            Some(other) => (other.clusters.clone(), other.spread.clone()),
            None => {
                let tiers = self.core.far_tiers();
                let tier = tiers.iter().find(|tier| Some(tier.name.as_str()) == table.tier.as_deref())?;
                let (sets, weights): (Vec<Arc<str>>, Vec<u32>) =
                    tier.clusters.iter().filter(|set| set.1 > 0).cloned().unzip();
                (sets, Some(Spread::at_rest(Shares::new(&weights))))
            }
        };
        let can_write = !self.far.opened || clusters.iter().all(|set| self.far.takes_part_on(set));
        let moves = !clusters.is_empty() && clusters != table.clusters;
        (moves && can_write).then(|| Table { clusters, spread, ..table.clone() })
    }

    /// Stores a table's new distribution in the catalog. A rebalancing move in progress jumps to its target shares.
    pub(super) async fn distribute(
        &mut self,
        table: &Table,
        distribution: Distribution,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        let at_rest =
            |spread: &Spread| Spread::at_rest(spread.moving.as_ref().map_or(&spread.shares, |to| &to.shares).clone());
        self.put_apart(&Table { distribution, spread: table.spread.as_ref().map(at_rest), ..table.clone() }, deadline)
            .await
    }

    /// Stores a table's new placement in the catalog, and makes the coordinator enforce the foreign keys that are no
    /// longer co-located.
    pub(super) async fn put_apart(&mut self, table: &Table, deadline: Option<Instant>) -> Result<(), Failure> {
        let change = |work: &mut Work<'_>| {
            let tag = work.set_tier(table, false)?;
            work.part_references(table).map(|()| tag)
        };
        self.change_catalog(deadline, &mut Nobody, false, &[change]).await.map(drop)
    }

    /// Moves all rows of a table to the replica sets that own them. If no distribution column is left, all go to the
    /// first replica set.
    pub(super) async fn spread_anew(&mut self, table: Oid, deadline: Option<Instant>) -> Result<(), Failure> {
        let before = self.catalog();
        let Some(mut table) = before.table(table).cloned() else { return Ok(()) };
        self.outlast_commits(std::slice::from_ref(&table), deadline).await?;
        let all = Load::columns_of(&table);
        // Select a constant if there is no column, so that the number of rows is preserved.
        let (returned, types) = match all.is_empty() {
            true => ("true".to_owned(), vec![TypeId::BOOL]),
            false => (names(&table, &all), types_of(&table, &all)),
        };
        let was = self.far.before.as_ref().and_then(|before| before.table(table.oid));
        let placed = was.filter(|was| was.spread.is_none()).and_then(|_| self.first_placement(&table));
        let text = match placed {
            // The table is created again, which is cheaper than deleting its rows.
            Some(_) => format!("SELECT {returned} FROM {}", self.full_name(&table)),
            None => format!("DELETE FROM {} RETURNING {returned}", self.full_name(&table)),
        };
        let (mut pile, from) = (Pile::default(), table.clusters.clone());
        let keep = async |session: &mut Self, _, rows| pile.add(rows, session, deadline).await;
        self.each_answer(&from, (&text, &[]), &types, deadline, keep).await?;
        if let Some(placed) = placed {
            self.put_apart(&placed, deadline).await?;
            table = self.catalog().table(placed.oid).cloned().unwrap_or(table);
            self.follow(&before, &FirstValues::new(), Some(table.oid), deadline).await?;
            self.make_there(std::slice::from_ref(&table), &Seat::beside(&table, placed.clusters), deadline).await?;
        } else if columns(&table).is_empty() {
            table = Arc::new(Table { clusters: from[..1].to_vec(), spread: None, ..(*table).clone() });
            self.put_apart(&table, deadline).await?;
            self.follow(&before, &FirstValues::new(), None, deadline).await?;
        }
        let (load, pile, mut done) = (Load::of(table), Arc::new(pile), 0);
        loop {
            let own = pile.clone();
            let rows = self.interruptible(deadline, self.core.analytics.compute(move || own.from(done))).await???;
            if rows.is_empty() {
                // Moving rows needs no constraint checks.
                self.far.forget();
                return Ok(());
            }
            done += rows.len();
            self.load(&load, rows, deadline).await?;
        }
    }
}
