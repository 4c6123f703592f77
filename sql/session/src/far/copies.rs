//! Global table replicas. A table that is `DISTRIBUTED GLOBALLY` is stored on the primary replica set and replicated to
//! all others, so that joins with it run where the sharded rows are.
//!
//! Writes apply on the coordinator, as for any local table. Before the transaction runs a remote statement or commits,
//! the coordinator sends the changed rows to all replicas, in the same transaction. The rebalancer creates the
//! replicas.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::schema::{Distribution, Table, TableKey, TableKind};
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};
use cairn_txn::KeyRange;

use super::answer::Value;
use super::join::Joined;
use super::moved::Load;
use super::seat::Seat;
use super::spread::{as_key, names, parameters, rows_at_once};
use crate::changes::key_values;
use crate::failure::Failure;
use crate::session::Session;

/// Maximum number of rows per statement.
const ROWS_AT_ONCE: usize = 500;

/// Returns whether a table should have replicas. It needs a primary key, and no column may have the row type of a
/// table.
pub(super) fn wants_copies(table: &Table, catalog: &Catalog) -> bool {
    let has_key = matches!(table.key, TableKey::Primary { .. });
    table.distribution == Distribution::Globally
        && table.clusters.is_empty()
        && matches!(table.kind, TableKind::Plain | TableKind::Unlogged)
        && has_key
        && table.live_columns().all(|(_, column)| !catalog.needs_relation(column.declared().id))
}

/// Returns whether every replica set of `seat` has a replica of the table.
pub(super) fn is_copied_to(table: &Table, seat: &Seat) -> bool {
    !table.copies.is_empty() && seat.sets.iter().all(|set| table.copies.contains(set))
}

impl Session {
    /// Sends the current transaction's changes of global tables to all replicas.
    pub(crate) async fn refresh_copies(&mut self, deadline: Option<Instant>) -> Result<(), Failure> {
        let has_writes = self.state.active_ref().is_some_and(|active| active.txn.has_writes());
        if !self.core.has_far_tiers() || !has_writes {
            return Ok(());
        }
        let catalog = self.catalog();
        let mut changed: Vec<(Arc<Table>, Vec<Vec<Datum>>)> = Vec::new();
        for table in catalog.tables().filter(|table| !table.copies.is_empty()) {
            let active = self.state.active_ref();
            let keys = active.into_iter().flat_map(|active| active.txn.written(table.space, KeyRange::ALL));
            let keys = keys.map(|(key, _)| key_values(table, key)).collect::<Result<Vec<_>, SqlError>>()?;
            if !keys.is_empty() {
                changed.push((table.clone(), keys));
            }
        }
        // These writes are outside the row set recorded for the last statement.
        self.far.about = self.far.about.take().filter(|_| changed.is_empty());
        // Write referenced tables first. They are usually older than the tables that reference them.
        changed.sort_by_key(|(table, _)| table.oid);
        let mut gone = Vec::new();
        for (table, keys) in changed {
            let left = match table.indexes.iter().any(|index| index.unique) {
                true => self.exchange_copies(&table, &keys, deadline).await?,
                false => self.write_copies(&table, &keys, deadline).await?,
            };
            gone.push((table, left));
        }
        for (table, keys) in gone.iter().rev() {
            self.delete_from_copies(table, keys, deadline).await?;
        }
        Ok(())
    }

    /// Drops the replicas of tables that have lost their primary key, without which replicated rows cannot be
    /// identified.
    pub(super) async fn give_up_copies(&mut self, deadline: Option<Instant>) -> Result<(), Failure> {
        let is_keyless = |table: &&Arc<Table>| !table.copies.is_empty() && table.primary_key().is_empty();
        loop {
            let Some(table) = self.catalog().tables().find(is_keyless).cloned() else { return Ok(()) };
            self.put_apart(&Table { copies: Vec::new(), ..(*table).clone() }, deadline).await?;
        }
    }

    /// Writes changed rows to the replicas of a table that has unique indexes. Rows may have swapped unique values or
    /// taken those of deleted rows. On a unique violation, the old versions are therefore deleted first, with foreign
    /// keys disabled for the rows that are inserted again. Returns the keys of deleted rows.
    async fn exchange_copies(
        &mut self,
        table: &Table,
        keys: &[Vec<Datum>],
        deadline: Option<Instant>,
    ) -> Result<Vec<Vec<Datum>>, Failure> {
        self.tell_each(&table.copies, "SAVEPOINT copies", &[], deadline).await?;
        let gone = match self.write_copies(table, keys, deadline).await {
            Err(Failure::Sql(error)) if error.fields().state == SqlState::UNIQUE_VIOLATION => {
                self.tell_each(&table.copies, "ROLLBACK TO copies", &[], deadline).await?;
                let mut gone = Vec::new();
                for keys in keys.chunks(ROWS_AT_ONCE) {
                    gone.extend(self.rows_now(table, keys, deadline).await?.1);
                }
                self.delete_from_copies(table, &gone, deadline).await?;
                let role = |role: &str| format!("SET LOCAL session_replication_role = {role}");
                let own = self.settings.get("session_replication_role")?;
                self.tell_each(&table.copies, &role("replica"), &[], deadline).await?;
                self.delete_from_copies(table, keys, deadline).await?;
                self.write_copies(table, keys, deadline).await?;
                self.tell_each(&table.copies, &role(&own), &[], deadline).await?;
                gone
            }
            written => written?,
        };
        self.tell_each(&table.copies, "RELEASE copies", &[], deadline).await?;
        Ok(gone)
    }

    /// Deletes the rows with these primary keys from all replicas.
    async fn delete_from_copies(
        &mut self,
        table: &Table,
        keys: &[Vec<Datum>],
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        for keys in keys.chunks(ROWS_AT_ONCE) {
            let (filter, values) = self.with_keys(table, keys)?;
            let text = format!("DELETE FROM {}{filter}", self.full_name(table));
            self.tell_each(&table.copies, &text, &values, deadline).await?;
        }
        Ok(())
    }

    /// Returns the current rows for these primary keys, and the keys that no longer have a row.
    async fn rows_now(
        &mut self,
        table: &Table,
        keys: &[Vec<Datum>],
        deadline: Option<Instant>,
    ) -> Result<(Vec<Vec<Datum>>, Vec<Vec<Datum>>), Failure> {
        let types: Vec<TypeId> = table.primary_key().iter().map(|column| table.columns[*column].ty.id).collect();
        let text = format!(
            "SELECT {} FROM {} WHERE ({}) IN ({})",
            names(table, &Load::columns_of(table)),
            self.full_name(table),
            names(table, table.primary_key()),
            parameters(keys.len(), types.len(), 0)
        );
        let types: Vec<TypeId> = types.iter().copied().cycle().take(keys.len() * types.len()).collect();
        let values: Vec<Datum> = keys.iter().flatten().cloned().collect();
        let rows = self.run_own(&text, &types, &values, deadline).await?;
        let there = rows.iter().map(|row| key_bytes(table, row)).collect::<Result<BTreeSet<_>, SqlError>>()?;
        let mut gone = Vec::new();
        for key in keys {
            if !there.contains(&as_key(table, table.primary_key(), key)?) {
                gone.push(key.clone());
            }
        }
        Ok((rows, gone))
    }

    /// Upserts the rows with these primary keys on all replicas. Returns the keys that no longer have a row.
    async fn write_copies(
        &mut self,
        table: &Table,
        keys: &[Vec<Datum>],
        deadline: Option<Instant>,
    ) -> Result<Vec<Vec<Datum>>, Failure> {
        let mut gone = Vec::new();
        for keys in keys.chunks(ROWS_AT_ONCE) {
            let (rows, left) = self.rows_now(table, keys, deadline).await?;
            self.put_copies(table, &rows, deadline).await?;
            gone.extend(left);
        }
        Ok(gone)
    }

    /// Sends all rows of a global table to its replicas again, after the coordinator has filled a new column.
    pub(super) async fn rewrite_copies(&mut self, table: &Table, deadline: Option<Instant>) -> Result<(), Failure> {
        let query = format!("SELECT {} FROM {}", names(table, &Load::columns_of(table)), self.full_name(table));
        let send = async |session: &mut Self, rows: Vec<Vec<Datum>>| session.put_copies(table, &rows, deadline).await;
        self.in_batches_here(&query, deadline, send).await
    }

    async fn put_copies(
        &mut self,
        table: &Table,
        rows: &[Vec<Datum>],
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        let columns = Load::columns_of(table);
        let others = columns.iter().filter(|column| !table.primary_key().contains(column));
        let set = others.map(|column| {
            let name = quote_ident(&table.columns[*column].name);
            format!("{name} = excluded.{name}")
        });
        let set: Vec<String> = set.collect();
        let conflict = if set.is_empty() { "NOTHING".to_owned() } else { format!("UPDATE SET {}", set.join(", ")) };
        for rows in rows.chunks(rows_at_once(columns.len())) {
            let text = format!(
                "INSERT INTO {} ({}) OVERRIDING SYSTEM VALUE VALUES {} ON CONFLICT ({}) DO {conflict}",
                self.full_name(table),
                names(table, &columns),
                parameters(rows.len(), columns.len(), 0),
                names(table, table.primary_key())
            );
            let mut values = Vec::new();
            for row in rows {
                values.extend(self.binary(columns.iter().map(|column| table.columns[*column].ty.id).zip(row))?);
            }
            self.tell_each(&table.copies, &text, &values, deadline).await?;
        }
        Ok(())
    }

    fn with_keys(&self, table: &Table, keys: &[Vec<Datum>]) -> Result<(String, Vec<Value>), SqlError> {
        let key = table.primary_key();
        let filter = format!(" WHERE ({}) IN ({})", names(table, key), parameters(keys.len(), key.len(), 0));
        let mut values = Vec::new();
        for one in keys {
            values.extend(self.binary(key.iter().map(|column| table.columns[*column].ty.id).zip(one))?);
        }
        Ok((filter, values))
    }

    async fn tell_each(
        &mut self,
        clusters: &[Arc<str>],
        text: &str,
        values: &[Value],
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        for set in clusters {
            let work = async |session: &mut Self, joined: &mut Joined| {
                session.start(joined, (text, values))?;
                Ok(session.hear(joined, deadline).await.map(drop)?)
            };
            self.with_branch(set, false, deadline, work).await?;
        }
        Ok(())
    }
}

/// Encodes the primary key of a row that has the columns of [`Load`].
fn key_bytes(table: &Table, row: &[Datum]) -> Result<Vec<u8>, SqlError> {
    let columns = Load::columns_of(table);
    let place = |column: &usize| columns.iter().position(|at| at == column).unwrap_or(0);
    as_key(table, table.primary_key(), table.primary_key().iter().map(|column| &row[place(column)]))
}
