//! Lock queries for a SELECT ... FOR UPDATE on remote tables. A query finds the rows and their keys, and the coordinator
//! then locks them.
//!
//! ```text
//! SELECT t.b, u.x FROM t JOIN u ON ... FOR UPDATE OF t       (t's key is a)
//! SELECT t.b, u.x, t.a FROM t JOIN u ON ...                  visible columns, then the keys to lock
//! ```

use std::sync::Arc;

use cairn_sql_catalog::schema::Table;

use crate::key_query::key_of;
use crate::tree::{Body, Distinct, FromItem, LockStrength, LockWait, OutputColumn, Query, RelId, Target};

/// A query that also returns the keys of the rows to lock.
#[derive(Clone, Debug)]
pub struct LockQuery {
    /// The query. Under SKIP LOCKED it has no LIMIT or OFFSET, because skipped rows must not count.
    pub query: Query,
    /// The locks to take for each row.
    pub locks: Vec<NamedLock>,
    /// The number of leading columns that the client receives.
    pub visible: usize,
    /// SKIP LOCKED: the caller applies LIMIT and OFFSET to the rows that it has locked.
    pub skips: bool,
}

/// A row lock whose key is in the result of a [`LockQuery`].
#[derive(Clone, Debug)]
pub struct NamedLock {
    /// The row's table.
    pub table: Arc<Table>,
    /// The position of the first key column in the query's result.
    pub at: usize,
    /// The lock mode.
    pub strength: LockStrength,
    /// The wait policy.
    pub wait: LockWait,
}

impl Query {
    /// Builds the lock query. Returns `None` unless this is a SELECT without grouping, DISTINCT or windows that locks
    /// only tables.
    pub fn lock_query(&self) -> Option<LockQuery> {
        let mut query = self.clone();
        let locking = std::mem::take(&mut query.locking);
        let Body::Select(select) = &mut query.body else { return None };
        if select.grouping.is_some() || select.distinct != Distinct::No || !select.windows.is_empty() {
            return None;
        }
        let visible = query.columns.len();
        let (mut keys, mut locks) = (Vec::new(), Vec::new());
        for clause in &locking {
            for rel in &clause.relations {
                let table = select.from.iter().find_map(|item| table_of(item, *rel))?;
                let at = visible + keys.len();
                locks.push(NamedLock { table: table.clone(), at, strength: clause.strength, wait: clause.wait });
                keys.extend(key_of(table, *rel));
            }
        }
        let skips = locks.iter().any(|lock| lock.wait == LockWait::SkipLocked);
        let added = keys.len();
        for key in &keys {
            query.columns.push(OutputColumn { name: "key".into(), ty: key.ty(), source: None });
        }
        // The keys go after the visible targets and before the hidden ones of ORDER BY.
        select.targets.splice(visible..visible, keys.into_iter().map(|expr| Target { expr, hidden: false }));
        for sort in &mut query.order_by {
            sort.target += if sort.target >= visible { added } else { 0 };
        }
        if skips {
            (query.limit, query.offset) = (None, None);
        }
        Some(LockQuery { query, locks, visible, skips })
    }
}

fn table_of(item: &FromItem, wanted: RelId) -> Option<&Arc<Table>> {
    match item {
        FromItem::Table { rel, table, .. } => (*rel == wanted).then_some(table),
        FromItem::Join { left, right, .. } => table_of(left, wanted).or_else(|| table_of(right, wanted)),
        _ => None,
    }
}
