//! Online table migration: copies a table's rows to a new location while the table stays in use. Either location can be
//! local or remote.
//!
//! ```text
//!   source                                     destination, visible only to the migrating transaction
//!   all rows, at one snapshot ---------------> insert
//!   keys changed since then -----------------> delete    repeated in rounds; the last round
//!   their rows, at the next snapshot --------> insert    runs under the table lock
//! ```
//!
//! Unique constraints stay enabled at the destination. They hold because after each round it equals one snapshot of the
//! source.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use cairn_base::fault;
use cairn_sql_catalog::schema::Table;
use cairn_sql_types::{Datum, SqlError, TypeId};
use rustc_hash::FxHashMap;

use super::keyed::{Key, row_id};
use super::moved::Load;
use super::spread::{new_rows, rows_at_once, types_of, with_places};
use crate::changes::Changes;
use crate::failure::Failure;
use crate::session::Session;

/// Maximum number of rows per statement. Catching up ends once a round has no more changed rows than this.
const ROWS_AT_ONCE: usize = 500;
/// Number of changed keys fetched from a replica set at a time.
const KEYS_AT_ONCE: usize = 5_000;
/// The name of the remote cursor that returns changed keys.
const CHANGES: &str = "\"cairn follows\"";

/// The state of one table migration.
struct Transport<'a> {
    old: &'a Arc<Table>,
    new: &'a Table,
    /// The copied columns, which follow the key in each row.
    columns: Vec<usize>,
    /// The change subscription of a local source. A remote source has a cursor instead.
    changes: Option<Changes>,
    /// For a table without a primary key: maps source row ids to destination row ids.
    ids: FxHashMap<i64, i64>,
}

impl Transport<'_> {
    fn has_key(&self) -> bool {
        !self.old.primary_key().is_empty()
    }

    /// Returns the query for the source's keys and rows, and its column types.
    fn query(&self, name: &str) -> (String, Vec<TypeId>) {
        let (list, types) = Key(self.old).and_columns(&self.columns);
        (format!("SELECT {list} FROM {name} AS own"), types)
    }
}

impl Session {
    /// Copies the rows of `old` into the empty table `new`. On return, the transaction holds exclusive locks on
    /// `users`.
    pub(super) async fn transport(
        &mut self,
        (old, new): (&Arc<Table>, &Table),
        users: &[Arc<Table>],
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        self.far.fills = true;
        let changes = old.clusters.is_empty().then(|| self.changes_of(old));
        let declare = format!("DECLARE {CHANGES} CURSOR FOR CHANGES OF {}", self.full_name(old));
        for cluster in &old.clusters {
            self.command_in(cluster, &declare, deadline).await?;
        }
        let mut transport = Transport { old, new, columns: Load::columns_of(old), changes, ids: FxHashMap::default() };
        self.copy_all(&mut transport, deadline).await?;
        let catch_up = async |session: &mut Self| {
            let mut before = usize::MAX;
            loop {
                let rows = session.copy_changed(&mut transport, deadline).await?;
                // If writers outpace the copy, stop catching up and block them.
                if rows <= ROWS_AT_ONCE || rows >= std::mem::replace(&mut before, rows) {
                    return Ok(());
                }
            }
        };
        self.take_over(users, deadline, catch_up).await?;
        if !old.clusters.is_empty() {
            self.outlast_commits(std::slice::from_ref(old), deadline).await?;
            self.copy_changed(&mut transport, deadline).await?;
        }
        (self.far.fills, self.far.holds) = (false, false);
        for cluster in &old.clusters {
            self.command_in(cluster, &format!("CLOSE {CHANGES}"), deadline).await?;
        }
        Ok(())
    }

    /// Takes a new snapshot of a local or remote table for the following reads.
    async fn see_table_now(&mut self, table: &Table, deadline: Option<Instant>) -> Result<(), Failure> {
        self.see_now()?;
        match table.clusters.is_empty() {
            true => Ok(()),
            false => self.see_one_moment(&table.clusters, deadline).await,
        }
    }

    async fn copy_all(&mut self, transport: &mut Transport<'_>, deadline: Option<Instant>) -> Result<(), Failure> {
        let old = transport.old;
        self.see_table_now(old, deadline).await?;
        let (query, types) = transport.query(&self.full_name(old));
        for set in 0..old.clusters.len().max(1) {
            let arrive = async |session: &mut Self, mut rows: Vec<Vec<Datum>>| {
                rows.iter_mut().try_for_each(|row| Key(old).take_in(set, row))?;
                session.arrive(transport, rows, deadline).await
            };
            match old.clusters.get(set) {
                Some(cluster) => self.in_batches(cluster, &query, &types, deadline, arrive).await?,
                None => self.in_batches_here(&query, deadline, arrive).await?,
            }
        }
        Ok(())
    }

    /// Runs one catch-up round, and returns the number of changed rows.
    async fn copy_changed(
        &mut self,
        transport: &mut Transport<'_>,
        deadline: Option<Instant>,
    ) -> Result<usize, Failure> {
        let (old, name) = (transport.old, self.full_name(transport.old));
        self.see_table_now(old, deadline).await?;
        let keys = self.changed_keys(transport, deadline).await?;
        // Delete all rows before inserting any, because rows may have swapped unique values.
        for keys in keys.chunks(ROWS_AT_ONCE) {
            let there = match transport.has_key() {
                true => keys.to_vec(),
                false => keys.iter().filter_map(|key| transport.ids.remove(&id_of(key)?)).map(key_of).collect(),
            };
            let delete = |among: &str| format!("DELETE FROM {name} AS own WHERE {among}");
            self.about_keys(transport.new, there, delete, &[], deadline).await?;
        }
        let (query, types) = transport.query(&name);
        for keys in keys.chunks(ROWS_AT_ONCE) {
            let select = |among: &str| format!("{query} WHERE {among}");
            let rows = self.about_keys(old, keys.to_vec(), select, &types, deadline).await?;
            self.arrive(transport, rows, deadline).await?;
        }
        Ok(keys.len())
    }

    /// Returns the distinct keys of the rows that changed between the last round and the current snapshot.
    async fn changed_keys(
        &mut self,
        transport: &mut Transport<'_>,
        deadline: Option<Instant>,
    ) -> Result<Vec<Vec<Datum>>, Failure> {
        let (key, mut changed) = (Key(transport.old), BTreeMap::new());
        let mut note = |set: usize, mut values: Vec<Datum>| {
            key.take_in(set, &mut values)?;
            changed.insert(key.bytes(&values)?, values);
            Ok::<_, SqlError>(())
        };
        if let Some(changes) = &mut transport.changes {
            while let Some(values) = self.next_change(changes, deadline).await? {
                note(0, values)?;
            }
        }
        let fetch = format!("FETCH {KEYS_AT_ONCE} FROM {CHANGES}");
        for (set, cluster) in transport.old.clusters.iter().enumerate().filter(|_| !fault!(MoveWithoutChanges)) {
            loop {
                let keys = self.answers_of(cluster, (&fetch, &[]), &key.types(), KEYS_AT_ONCE, deadline).await?;
                let is_last = keys.len() < KEYS_AT_ONCE;
                keys.into_iter().try_for_each(|values| note(set, values))?;
                if is_last {
                    break;
                }
            }
        }
        Ok(changed.into_values().collect())
    }

    /// Inserts rows at the destination. Each row begins with its key at the source.
    async fn arrive(
        &mut self,
        transport: &mut Transport<'_>,
        mut rows: Vec<Vec<Datum>>,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        let (new, width) = (transport.new, Key(transport.old).len());
        let values = rows.iter_mut().map(|row| row.split_off(width)).collect();
        let mut by_set: BTreeMap<usize, Vec<_>> = BTreeMap::new();
        for (key, (set, values)) in rows.into_iter().zip(with_places(new, &transport.columns, values)?) {
            by_set.entry(set).or_default().push((key, values));
        }
        let (tail, returned) =
            if transport.has_key() { ("", &[][..]) } else { (" RETURNING ctid", &[TypeId::TID][..]) };
        let (name, types) = (self.full_name(new), types_of(new, &transport.columns));
        for (set, mut rows) in by_set {
            for rows in rows.chunks_mut(rows_at_once(types.len())) {
                let text = format!("INSERT INTO {name} {}{tail}", new_rows(new, &transport.columns, rows.len(), 0));
                let values: Vec<Datum> = rows.iter_mut().flat_map(|(_, values)| std::mem::take(values)).collect();
                let made = self.answers_at((new, set), &text, (&types, &values), returned, deadline).await?;
                for ((key, _), address) in rows.iter().zip(made) {
                    transport.ids.extend(id_of(key).zip(Some(row_id(set, &address[0])?)));
                }
            }
        }
        if new.clusters.is_empty() {
            self.see_now()?;
            self.send_rows_ahead(deadline).await?;
        }
        Ok(self.breathe(deadline).await?)
    }
}

/// Returns the row id that serves as the key in a table without a primary key.
fn id_of(key: &[Datum]) -> Option<i64> {
    match key {
        [Datum::Int8(id)] => Some(*id),
        _ => None,
    }
}

fn key_of(id: i64) -> Vec<Datum> {
    vec![Datum::Int8(id)]
}
