//! Per-run cache of the generated rows of system relations. Introspection queries scan the same few catalogs many
//! times, often once per subquery.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use cairn_sql_catalog::schema::Oid;
use cairn_sql_types::Datum;
use rustc_hash::FxHashMap;

/// All rows of one relation.
pub(crate) type Rows = Arc<Vec<Vec<Datum>>>;

/// The generated rows, by relation OID.
#[derive(Default)]
pub(crate) struct SystemRowCache(Mutex<FxHashMap<Oid, Rows>>);

impl SystemRowCache {
    /// Returns the rows of a relation, calling `compute` on first use.
    pub(crate) fn rows(&self, relation: Oid, compute: impl FnOnce() -> Vec<Vec<Datum>>) -> Rows {
        let known = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(rows) = known().get(&relation) {
            return rows.clone();
        }
        let rows = Arc::new(compute());
        known().insert(relation, rows.clone());
        rows
    }
}

impl fmt::Debug for SystemRowCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SystemRowCache")
    }
}
