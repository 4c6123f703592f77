//! Global unique indexes. They enforce unique keys that do not include the distribution key, so that duplicates could
//! be on different replica sets.
//!
//! ```text
//!   person (id, email)  DISTRIBUTED BY (id)          id = 7 is on replica set 1
//!   its global index    DISTRIBUTED BY (key)         'a@b.c' -> 7 can only be on replica set 2
//! ```
//!
//! Each such index is a table in the schema [`LISTS`], sharded by the unique key. It is written in the same transaction
//! as the indexed row, so its own primary key enforces uniqueness. An entry stores the row's distribution key, which
//! stays valid when rebalancing moves the row.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::Table;
pub(super) use cairn_sql_catalog::spread::LISTS;
use cairn_sql_short::apart::UniqueKey;
use cairn_sql_types::{Datum, SqlError, TypeId};

use super::concerns::{Change, Concern};
use super::news::Rows;
use super::seat::Seat;
use super::spread::{as_key, columns, parameters, set_of};
use crate::failure::Failure;
use crate::session::Session;

/// Maximum number of keys per statement.
const KEYS_AT_ONCE: usize = 1_000;

/// An index entry: the unique key, and the distribution key of its row.
pub(super) type Listed = (Vec<u8>, Vec<u8>);

/// Returns the name of the table that stores a key's global index. The name changes when the table is redistributed or
/// rewritten, so that a new index is built.
pub(super) fn list_name(table: &Table, key: &UniqueKey) -> String {
    let by: Vec<String> = columns(table).iter().map(usize::to_string).collect();
    format!("{}_{}_{}", key.oid().0, key.space().0, by.join("_"))
}

/// Encodes the distribution key of a row.
pub(super) fn place_of(table: &Table, row: &[Datum]) -> Result<Vec<u8>, SqlError> {
    as_key(table, columns(table), columns(table).iter().map(|column| &row[*column]))
}

impl Session {
    /// Updates the global unique indexes for changed rows. Fails with 23505 on a duplicate.
    pub(super) async fn settle_keys(
        &mut self,
        concern: &Concern,
        changes: &[Change],
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        let table = &concern.table;
        for (key, list) in &concern.keys {
            let listed = |session: &Self, row: &Option<Vec<Datum>>| -> Result<Option<Listed>, SqlError> {
                let Some(row) = row else { return Ok(None) };
                let found = session.with_eval(|context| key.of_row(row, context))?;
                found.map(|found| Ok((found, place_of(table, row)?))).transpose()
            };
            let mut gone = BTreeSet::new();
            let mut new: BTreeMap<Vec<u8>, (Vec<u8>, &Vec<Datum>)> = BTreeMap::new();
            for change in changes {
                let (before, after) = (listed(self, &change.before)?, listed(self, &change.after)?);
                if before == after {
                    continue;
                }
                gone.extend(before.map(|(key, _)| key));
                if let (Some((own, place)), Some(row)) = (after, &change.after)
                    && new.insert(own, (place, row)).is_some()
                {
                    let catalog = self.catalog();
                    return Err(self.with_eval(|context| Err(key.duplicate(row, &catalog, context)))?);
                }
            }
            let claimed = self.far.claimed.remove(list).unwrap_or_default();
            gone.retain(|key| !claimed.contains(key));
            // Release the keys that were reserved for rows that were not written.
            gone.extend(claimed.iter().filter(|key| !new.contains_key(*key)).cloned());
            self.unlist(*list, gone.into_iter().collect(), deadline).await?;
            let wanted = new.iter().filter(|(key, _)| !claimed.contains(*key));
            let wanted = wanted.map(|(key, (place, _))| (key.clone(), place.clone())).collect();
            let taken = self.enlist(*list, wanted, deadline).await?;
            if let Some((_, row)) = taken.iter().next().and_then(|taken| new.get(taken)) {
                let catalog = self.catalog();
                return Err(self.with_eval(|context| Err(key.duplicate(row, &catalog, context)))?);
            }
        }
        Ok(())
    }

    /// Inserts entries into a global index. Returns the keys that already existed.
    pub(super) async fn enlist(
        &mut self,
        list: Oid,
        keys: Vec<Listed>,
        deadline: Option<Instant>,
    ) -> Result<BTreeSet<Vec<u8>>, Failure> {
        let mut taken: BTreeSet<Vec<u8>> = keys.iter().map(|(key, _)| key.clone()).collect();
        let rows = keys.into_iter().map(|(key, place)| vec![key, place]).collect();
        let text = |name: &str, rows| {
            format!("INSERT INTO {name} (key, place) VALUES {rows} ON CONFLICT (key) DO NOTHING RETURNING key")
        };
        for row in self.ask_list(list, rows, text, &[TypeId::BYTEA], deadline).await? {
            if let [Datum::Bytea(key)] = row.as_slice() {
                taken.remove(&key[..]);
            }
        }
        Ok(taken)
    }

    /// Deletes keys from a global index.
    pub(super) async fn unlist(
        &mut self,
        list: Oid,
        keys: Vec<Vec<u8>>,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        let rows = keys.into_iter().map(|key| vec![key]).collect();
        let text = |name: &str, rows| format!("DELETE FROM {name} WHERE key IN ({rows})");
        self.ask_list(list, rows, text, &[], deadline).await.map(drop)
    }

    /// Runs a statement about some keys on the replica sets that store those keys of a global index.
    pub(super) async fn ask_list(
        &mut self,
        list: Oid,
        rows: Vec<Vec<Vec<u8>>>,
        text: impl Fn(&str, String) -> String,
        answers: &[TypeId],
        deadline: Option<Instant>,
    ) -> Result<Vec<Vec<Datum>>, Failure> {
        let mut found = Vec::new();
        if rows.is_empty() {
            return Ok(found);
        }
        let about = self.far.about.take();
        let list = self.share_table(list, deadline).await?;
        let Some(seat) = Seat::of_table(&list) else {
            return Err(SqlError::internal("global unique index is not sharded").into());
        };
        let mut by_set: BTreeMap<usize, Vec<Vec<Datum>>> = BTreeMap::new();
        for row in rows {
            let row: Vec<Datum> = row.into_iter().map(|bytes| Datum::Bytea(Arc::from(bytes))).collect();
            by_set.entry(set_of(&list, &row[..1])?).or_default().push(row);
        }
        let name = self.full_name(&list);
        for (set, rows) in by_set {
            for rows in rows.chunks(KEYS_AT_ONCE) {
                self.far.about = Some((self.rows_with_keys(&list, rows)?, true));
                let text = text(&name, parameters(rows.len(), rows[0].len(), 0));
                let values = self.binary(rows.iter().flatten().map(|value| (TypeId::BYTEA, value)))?;
                found
                    .extend(self.answers_of(&seat.sets[set], (&text, &values), answers, KEYS_AT_ONCE, deadline).await?);
            }
        }
        self.far.about = about;
        Ok(found)
    }

    /// Returns the row set for exactly these rows, each of which begins with the table's primary key.
    pub(super) fn rows_with_keys(&self, table: &Table, rows: &[Vec<Datum>]) -> Result<Rows, SqlError> {
        let mut about = Rows::default();
        for row in rows {
            about.add(table.oid, Some(&as_key(table, table.primary_key(), row)?));
        }
        Ok(about)
    }
}
