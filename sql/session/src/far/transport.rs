//! A table's rows go from its old place to its new one [while it is used](crate::ddl::in_use). Either place is this cluster, or others.
//!
//! ```text
//!   old place                                  new place, which only the move's transaction knows
//!   all rows, at one moment -----------------> come
//!   keys that have changed since -------------> go        in rounds; the last one
//!   their rows, at the next moment ----------> come      under the table's lock
//! ```
//! Unique keys are at work at the new place. They hold because each round leaves it as the old one was at one moment.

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

/// Rows that a statement names. So few may be left for the time in which others wait.
const ROWS_AT_ONCE: usize = 500;
/// Keys that a cluster is asked for at a time.
const KEYS_AT_ONCE: usize = 5_000;
/// The cursor for them.
const CHANGES: &str = "\"cairn follows\"";

/// A table on its way.
struct Transport<'a> {
    old: &'a Arc<Table>,
    new: &'a Table,
    /// The columns that come with the rows, behind their keys.
    columns: Vec<usize>,
    /// Of a table that is here. Other clusters have a cursor.
    changes: Option<Changes>,
    /// Without a primary key: the ids of the rows at the new place, by those at the old one.
    ids: FxHashMap<i64, i64>,
}

impl Transport<'_> {
    fn has_key(&self) -> bool {
        !self.old.primary_key().is_empty()
    }

    /// The query for keys and rows at the old place, and its columns' types.
    fn query(&self, name: &str) -> (String, Vec<TypeId>) {
        let (list, types) = Key(self.old).and_columns(&self.columns);
        (format!("SELECT {list} FROM {name} AS own"), types)
    }
}

impl Session {
    /// Lets `new`, which is empty, have the rows of `old`. When that ends, `users` are this transaction's alone.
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
                // Where others write faster than this, they have to wait.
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

    /// What is read of a table from now on is as it is now, wherever it is.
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

    /// One round. Answers how many rows had changed.
    async fn copy_changed(
        &mut self,
        transport: &mut Transport<'_>,
        deadline: Option<Instant>,
    ) -> Result<usize, Failure> {
        let (old, name) = (transport.old, self.full_name(transport.old));
        self.see_table_now(old, deadline).await?;
        let keys = self.changed_keys(transport, deadline).await?;
        // First all go, then all come: rows may have exchanged values that are unique.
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

    /// Those of the rows that have changed between the last round and the moment that the transaction sees, each once.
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

    /// Writes rows at the new place. Each begins with its key at the old one.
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

/// The id that is the key of a row without a primary key.
fn id_of(key: &[Datum]) -> Option<i64> {
    match key {
        [Datum::Int8(id)] => Some(*id),
        _ => None,
    }
}

fn key_of(id: i64) -> Vec<Datum> {
    vec![Datum::Int8(id)]
}
