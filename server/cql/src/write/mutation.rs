//! The change of one row, or the deletion of one key range, in one store.

use std::rc::Rc;

use cairn_sql_access::Session;

use super::change::{self, Change, Operation};
use crate::schema::{Origin, Table};
use crate::storage::row::{Deadline, NEVER, Row};
use crate::storage::{Bound, Store, Upsert};
use crate::{Result, Value, now_millis};

pub(super) struct Mutation<'a> {
    pub(super) table: &'a Table,
    pub(super) store: &'a Store,
    /// The store's key, or a prefix of it for a deletion.
    pub(super) key: Vec<Value>,
    pub(super) edit: Rc<Edit>,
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

fn deadline_after(ttl: Option<i64>) -> Deadline {
    ttl.map_or(NEVER, |ttl| now_millis() + ttl)
}

impl Mutation<'_> {
    /// Tries to apply the mutation with one statement. Returns false, and has no effect, if it depends on the old row.
    pub(super) async fn apply_blindly(&self, session: &mut Session) -> Result<bool> {
        let store = self.store;
        let (changes, has_marker, deadline) = match &*self.edit {
            Edit::Delete(bounds) => {
                return store.delete(session, &store.encode_key(0, &self.key)?, bounds).await.map(|()| true);
            }
            Edit::Cells { changes, has_marker, ttl } => (changes, *has_marker, deadline_after(*ttl)),
        };
        let is_possible = match self.table.origin {
            // Without a marker, deleting cells may delete the row.
            Origin::Cql => has_marker || deadline == NEVER && changes.iter().any(|change| change.value.is_present()),
            // An upsert would check NOT NULL on the omitted columns of an existing row.
            _ => has_marker && changes.len() == store.columns.len(),
        };
        if !is_possible || changes.iter().any(|change| change.operation != Operation::Set) {
            return Ok(false);
        }
        let columns = changes.iter().map(|change| change.column - store.positions.start).collect();
        let form = Upsert { columns, has_marker, has_ttl: deadline != NEVER };
        store.upsert(session, form, &self.key, changes.iter().map(|change| &change.value), deadline).await
    }

    /// Locks, changes and writes the row, in the open transaction.
    pub(super) async fn apply_to_old_row(&self, session: &mut Session) -> Result<()> {
        let Edit::Cells { changes, has_marker, ttl } = &*self.edit else { return Ok(()) };
        let (store, key) = (self.store, self.store.encode_key(0, &self.key)?);
        let stored = store.lock(session, &key).await?;
        let deadline = deadline_after(*ttl);
        let (is_stored, mut row) = (stored.is_some(), stored.unwrap_or_else(|| Row::absent(store.columns.len())));
        let mut changed = Vec::new();
        for changes in changes.chunk_by(|a, b| a.column == b.column) {
            let at = changes[0].column - store.positions.start;
            row.cells[at] = change::apply(std::mem::take(&mut row.cells[at]), &store.columns[at], changes, deadline)?;
            changed.push(at);
        }
        if *has_marker {
            row.marker = Some(deadline);
        }
        if is_stored {
            store.update(session, &key, &row, &changed).await?;
        } else if row.exists() {
            store.insert(session, &self.key, &row, &changed).await?;
        }
        Ok(())
    }
}
