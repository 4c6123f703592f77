//! ON CONFLICT with a global unique index, where the conflicting row may be on another replica set.
//!
//! The coordinator first reserves the keys of all proposed rows in the global indexes. For DO UPDATE, a row whose key
//! exists is sent to the replica set that stores the conflicting row, which then detects the conflict locally. For DO
//! NOTHING, the row is skipped.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use cairn_sql_binder::tree::{ConflictAction, Insert};
use cairn_sql_catalog::Oid;
use cairn_sql_short::apart::{UniqueKey, check_rows};
use cairn_sql_types::{Datum, TypeId};

use super::keys::{Listed, place_of};
use super::refused;
use super::row_by_row::affects_row_twice;
use super::spread::{Placed, set_at, whole_row};
use crate::failure::{Failure, try_again};
use crate::session::Session;

/// Maximum number of attempts when concurrent transactions change the same keys.
const TRIES: usize = 10;

/// A global unique index and a key in it.
type Key = (Oid, Vec<u8>);

impl Session {
    /// Reserves the arbiter keys of an INSERT. Returns the rows to send, each with its destination.
    pub(super) async fn claim_rows(
        &mut self,
        insert: &Insert,
        into: &[usize],
        mut rows: Vec<Placed>,
        deadline: Option<Instant>,
    ) -> Result<Vec<Placed>, Failure> {
        let Some(conflict) = &insert.on_conflict else { return Ok(rows) };
        let table = &insert.table;
        let concerns = self.concerns();
        let Some(concern) = concerns.tables.get(&table.oid) else { return Ok(rows) };
        let decides = |(key, _): &&(UniqueKey, Oid)| conflict.arbiter.is_none_or(|arbiter| arbiter == key.oid());
        let arbiters: Vec<&(UniqueKey, Oid)> = concern.keys.iter().filter(decides).collect();
        if arbiters.is_empty() {
            return Ok(rows);
        }
        let computed = |(at, column): (usize, &cairn_sql_catalog::schema::Column)| {
            column.generated && arbiters.iter().any(|(key, _)| key.depends_on(at))
        };
        if table.live_columns().any(computed) {
            return Err(refused("ON CONFLICT with a generated column that is not in DISTRIBUTED BY").into());
        }
        let mut keys: Vec<Vec<Key>> = Vec::with_capacity(rows.len());
        let mut places: BTreeMap<Key, Vec<u8>> = BTreeMap::new();
        for (_, row) in &rows {
            let whole = whole_row(table, into, row.iter().cloned());
            let mut own = Vec::new();
            for (key, list) in &arbiters {
                if let Some(found) = self.with_eval(|context| key.of_row(&whole, context))? {
                    places.insert((*list, found.clone()), place_of(table, &whole)?);
                    own.push((*list, found));
                }
            }
            keys.push(own);
        }
        let updates = matches!(conflict.action, ConflictAction::Update { .. });
        let mut taken: BTreeMap<Key, Vec<u8>> = BTreeMap::new();
        for _ in 0..TRIES {
            // Of two proposed rows with the same key, the second conflicts with the first.
            let mut own: BTreeSet<&Key> = BTreeSet::new();
            for keys in &keys {
                let meets = keys.iter().any(|key| own.contains(key));
                if meets && updates {
                    return Err(affects_row_twice().into());
                }
                if !meets && (updates || !keys.iter().any(|key| taken.contains_key(key))) {
                    own.extend(keys);
                }
            }
            let claimed = |key: &Key| self.far.claimed.get(&key.0).is_some_and(|known| known.contains(&key.1));
            let wanted: Vec<&Key> =
                own.iter().copied().filter(|key| !taken.contains_key(*key) && !claimed(key)).collect();
            if wanted.is_empty() {
                let mut mine: BTreeSet<&Key> = BTreeSet::new();
                let (mut kept, mut skipped) = (Vec::with_capacity(rows.len()), Vec::new());
                for ((set, row), keys) in rows.drain(..).zip(&keys) {
                    let other = keys.iter().find_map(|key| taken.get(key));
                    let meets = other.is_some() || keys.iter().any(|key| mine.contains(key));
                    match other {
                        Some(place) if updates => kept.push((set_at(table, place)?, row)),
                        _ if meets => skipped.push(whole_row(table, into, row)),
                        _ => {
                            mine.extend(keys);
                            kept.push((set, row));
                        }
                    }
                }
                if !skipped.is_empty() {
                    self.with_eval(|context| check_rows(table, skipped, &self.catalog(), context))?;
                }
                return Ok(kept);
            }
            let mut by_list: BTreeMap<Oid, Vec<Listed>> = BTreeMap::new();
            for key in wanted {
                by_list.entry(key.0).or_default().push((key.1.clone(), places[key].clone()));
            }
            for (list, wanted) in by_list {
                let all: Vec<Vec<u8>> = wanted.iter().map(|(key, _)| key.clone()).collect();
                let others = self.enlist(list, wanted, deadline).await?;
                let claimed = all.into_iter().filter(|key| !others.contains(key));
                self.far.claimed.entry(list).or_default().extend(claimed);
                if updates {
                    taken.extend(self.places_of(list, others, deadline).await?);
                } else {
                    taken.extend(others.into_iter().map(|key| ((list, key), Vec::new())));
                }
            }
        }
        let message = "could not serialize access due to concurrent update";
        Err(try_again(message).into())
    }

    /// Returns the distribution keys of the rows that have these index keys. Locks the index entries until the
    /// transaction ends.
    pub(super) async fn places_of(
        &mut self,
        list: Oid,
        keys: BTreeSet<Vec<u8>>,
        deadline: Option<Instant>,
    ) -> Result<Vec<(Key, Vec<u8>)>, Failure> {
        let rows = keys.into_iter().map(|key| vec![key]).collect();
        let text = |name: &str, rows| format!("SELECT key, place FROM {name} WHERE key IN ({rows}) FOR KEY SHARE");
        let found = self.ask_list(list, rows, text, &[TypeId::BYTEA; 2], deadline).await?;
        let known = found.into_iter().filter_map(|row| match row.as_slice() {
            [Datum::Bytea(key), Datum::Bytea(place)] => Some(((list, key.to_vec()), place.to_vec())),
            _ => None,
        });
        Ok(known.collect())
    }
}
