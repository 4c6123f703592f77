//! The change of one row, or the deletion of one key range, in one store.

use std::rc::Rc;
use std::sync::atomic::{AtomicI64, Ordering};

use cairn_sql_access::Session;

use super::change::{Change, Operation};
use super::merge::Merge;
use crate::schema::{Origin, Table};
use crate::storage::row::{NEVER, Row, Stamp, Timestamp};
use crate::storage::tombstones::{Place, RowTombstones};
use crate::storage::{Bound, Store, Upsert};
use crate::{Result, Value, now_millis, unix_time};

pub(super) struct Mutation<'a> {
    pub(super) table: &'a Table,
    pub(super) store: &'a Store,
    /// The store's key, or a prefix of it for a deletion.
    pub(super) key: Vec<Value>,
    pub(super) edit: Rc<Edit>,
    /// From `USING TIMESTAMP`.
    pub(super) timestamp: Option<Timestamp>,
}

pub(super) enum Edit {
    Delete(Vec<Bound>),
    /// The changes are sorted by column. The TTL, in milliseconds, starts when they are applied.
    Cells {
        changes: Vec<Change<Value>>,
        has_marker: bool,
        ttl: Option<i64>,
    },
}

/// The timestamp of a request's mutations that have none of their own.
#[derive(Clone, Copy)]
pub(super) struct RequestTime {
    timestamp: Timestamp,
    is_conditional: bool,
}

impl RequestTime {
    pub(super) fn new(client: Option<Timestamp>, is_conditional: bool) -> Self {
        static LAST: AtomicI64 = AtomicI64::new(0);
        let timestamp = match client {
            // The client's next write may come from a clock that counts only milliseconds.
            _ if is_conditional => now_millis() * 1000,
            Some(timestamp) => timestamp,
            None => {
                LAST.fetch_max(unix_time().as_micros() as i64, Ordering::Relaxed);
                LAST.fetch_add(1, Ordering::Relaxed)
            }
        };
        Self { timestamp, is_conditional }
    }
}

impl Mutation<'_> {
    pub(super) fn is_range(&self) -> bool {
        self.key.len() < self.store.key_fields().len()
    }

    /// In a table without timestamps, all stored cells have 0, so a request is always newer.
    fn timestamp(&self, time: RequestTime) -> Timestamp {
        if self.table.tombstones.is_some() { self.timestamp.unwrap_or(time.timestamp) } else { 1 }
    }

    fn stamp(&self, time: RequestTime, now: i64) -> Stamp {
        let ttl = if let Edit::Cells { ttl, .. } = &*self.edit { *ttl } else { None };
        Stamp { timestamp: self.timestamp(time), deadline: ttl.map_or(NEVER, |ttl| now + ttl) }
    }

    /// Returns the changes and their statement, if the mutation can be tried without reading the row.
    fn as_upsert(&self) -> Option<(&[Change<Value>], Upsert)> {
        let Edit::Cells { changes, has_marker, ttl } = &*self.edit else { return None };
        let is_possible = match self.table.origin {
            Origin::Cql if self.table.tombstones.is_some() => *has_marker,
            // Without a marker, deleting cells may delete the row.
            Origin::Cql => *has_marker || ttl.is_none() && changes.iter().any(|change| change.value.is_present()),
            // An upsert would check NOT NULL on the omitted columns of an existing row.
            _ => *has_marker && changes.len() == self.store.columns.len(),
        };
        (is_possible && changes.iter().all(|change| change.operation == Operation::Set)).then(|| {
            let columns = changes.iter().map(|change| change.column - self.store.positions.start).collect();
            (&changes[..], Upsert { columns, has_marker: *has_marker, has_ttl: ttl.is_some() })
        })
    }

    /// Tries to apply the mutation without reading its row. Returns false, and has no effect, if it depends on the row.
    /// In a table without timestamps this is one statement. Otherwise it needs an open transaction.
    pub(super) async fn apply_blindly(&self, session: &mut Session, time: RequestTime) -> Result<bool> {
        let (store, tombstones) = (self.store, self.table.tombstones.as_ref());
        if let Edit::Delete(bounds) = &*self.edit
            && (tombstones.is_none() || self.is_range())
        {
            return self.delete_range(session, bounds, time).await.map(|()| true);
        }
        let Some((changes, form)) = self.as_upsert() else { return Ok(false) };
        let (values, now) = (changes.iter().map(|change| &change.value), now_millis());
        let stamp = self.stamp(time, now);
        let Some(tombstones) = tombstones else { return store.upsert(session, form, &self.key, values, stamp).await };
        let address = tombstones.address(store, &self.key)?;
        let mut found = tombstones.read(session, &address, stamp.timestamp).await?;
        let is_late = found.latest_timestamp() >= Some(stamp.timestamp);
        if is_late || !store.upsert(session, form, &self.key, values, stamp).await? {
            return Ok(false);
        }
        let deletes =
            |change: &Change<Value>| change.value.is_null() || self.table.columns[change.column].is_multi_cell;
        if stamp.deadline != NEVER || changes.iter().any(deletes) {
            // The tombstones of an INSERT do not depend on the old row.
            merge(&[self], Row::absent(store.columns.len()), &mut found, time, now)?;
            tombstones.write_row(session, &address, &found).await?;
        }
        Ok(true)
    }

    async fn delete_range(&self, session: &mut Session, bounds: &[Bound], time: RequestTime) -> Result<()> {
        let (store, prefix, timestamp) = (self.store, self.store.encode_key(0, &self.key)?, self.timestamp(time));
        let spares_newer = self.table.tombstones.is_some() && !time.is_conditional;
        if let Some(tombstones) = self.table.tombstones.as_ref().filter(|_| time.is_conditional) {
            // The range's tombstone does not cover the newer rows. Raising it would reject writes to all the others.
            for (key, latest) in store.newer_rows(session, &prefix, bounds, timestamp).await? {
                let address = tombstones.address(store, &key)?;
                let mut found = tombstones.read(session, &address, latest).await?;
                found.add_deletion(Place::Row, latest)?;
                tombstones.write_row(session, &address, &found).await?;
            }
        }
        store.delete(session, &prefix, bounds, spares_newer.then_some(timestamp)).await?;
        if spares_newer {
            let delete_older = |row: &mut Row| row.delete_through(timestamp, &store.columns);
            store.update_mixed_rows(session, &prefix, bounds, delete_older).await?;
        }
        let Some(tombstones) = &self.table.tombstones else { return Ok(()) };
        tombstones.write_range(session, &tombstones.address(store, &self.key)?, bounds, timestamp).await
    }
}

/// Locks a row, merges all its mutations and writes it, in the open transaction.
pub(super) async fn apply_to_old_row(
    session: &mut Session,
    mutations: &[&Mutation<'_>],
    time: RequestTime,
) -> Result<()> {
    let Mutation { table, store, key, .. } = mutations[0];
    let stored_key = store.encode_key(0, key)?;
    let stored = store.lock(session, &stored_key).await?;
    let (is_stored, old) = (stored.is_some(), stored.unwrap_or_else(|| Row::absent(store.columns.len())));
    let (mut found, mut address) = (RowTombstones::default(), None);
    if let Some(tombstones) = &table.tombstones {
        let oldest = mutations.iter().map(|own| own.timestamp(time)).fold(Timestamp::MAX, Timestamp::min);
        found = tombstones.read(session, address.insert(tombstones.address(store, key)?), oldest).await?;
    }
    let (row, changed) = merge(mutations, old, &mut found, time, now_millis())?;
    if is_stored {
        store.update(session, &stored_key, &row, &changed).await?;
    } else if row.exists() {
        store.insert(session, key, &row, &changed).await?;
    }
    let Some((tombstones, address)) = table.tombstones.as_ref().zip(address) else { return Ok(()) };
    tombstones.write_row(session, &address, &found).await
}

/// Returns the row after its mutations, and the positions of the changed cells.
fn merge(
    mutations: &[&Mutation<'_>],
    old: Row,
    tombstones: &mut RowTombstones,
    time: RequestTime,
    now: i64,
) -> Result<(Row, Vec<usize>)> {
    let (mut merge, mut deletion) = (Merge::new(mutations[0].store, old, tombstones, time.is_conditional), None);
    for mutation in mutations {
        let stamp = mutation.stamp(time, now);
        match &*mutation.edit {
            Edit::Delete(_) => deletion = deletion.max(Some(stamp.timestamp)),
            Edit::Cells { changes, has_marker, .. } => {
                changes.iter().try_for_each(|change| merge.change(change, stamp))?;
                if *has_marker {
                    merge.write_marker(stamp)?;
                }
            }
        }
    }
    merge.finish(deletion)
}
