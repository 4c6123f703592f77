//! Keeps the changes of a published table in an order that subscribers can apply.
//!
//! Shards run a statement at the same time, and each logs its own updates. If one row takes the key that a row on another
//! shard gives up, as in `SET id = id + 1`, the change log can have them in either order. A subscriber would then meet a
//! duplicate key, and a consumer that upserts by key would lose a row.

use std::collections::BTreeMap;
use std::sync::Arc;

use cairn_sql_catalog::publication::Action;
use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_router::sharding::encode_as_key;
use cairn_sql_types::{Datum, SqlError};

use crate::constraints::cross_shard::{RowChange, TableConstraints};

/// Returns the columns by which consumers identify the rows of a sharded table, or none if it publishes no updates.
pub(crate) fn published_key(catalog: &Catalog, table: &Arc<Table>) -> Vec<usize> {
    if table.spread.is_none() || !catalog.publishing(table).any(|own| own.publication.actions.contains(&Action::Update))
    {
        return Vec::new();
    }
    table.replica_identity_index().map_or_else(|| table.primary_key().to_vec(), |(_, columns)| columns)
}

/// The replica sets on which updates have freed and taken a key.
#[derive(Default)]
struct Handover {
    freed: Option<Arc<str>>,
    taken: Option<Arc<str>>,
}

/// The published keys that one round of row-change reports has changed, by table.
#[derive(Default)]
pub(crate) struct KeyHandovers(BTreeMap<(Oid, Vec<u8>), Handover>);

impl KeyHandovers {
    pub(crate) fn record(&mut self, of: &TableConstraints, set: &Arc<str>, change: &RowChange) -> Result<(), SqlError> {
        let (table, columns) = (&of.table, &of.published_key);
        if columns.is_empty() || change.deletes {
            return Ok(());
        }
        let encode = |row: &Vec<Datum>| encode_as_key(table, columns, columns.iter().map(|column| &row[*column]));
        let (old, new) =
            (change.before.as_ref().map(encode).transpose()?, change.after.as_ref().map(encode).transpose()?);
        if old == new {
            return Ok(());
        }
        if let Some(key) = old {
            self.0.entry((table.oid, key)).or_default().freed = Some(set.clone());
        }
        if let Some(key) = new {
            self.0.entry((table.oid, key)).or_default().taken = Some(set.clone());
        }
        Ok(())
    }

    /// Fails if a key has passed between rows on different replica sets.
    pub(crate) fn check(&self, catalog: &Catalog) -> Result<(), SqlError> {
        let crosses = |own: &Handover| own.freed.is_some() && own.taken.is_some() && own.freed != own.taken;
        let Some(((table, _), _)) = self.0.iter().find(|(_, own)| crosses(own)) else { return Ok(()) };
        let name = catalog.table(*table).map_or("", |table| &*table.name);
        let what = format!("passing a key of published table \"{name}\" to a row on another shard in one statement");
        Err(SqlError::unsupported(what).hint("Change the keys in two statements, through values that no row has."))
    }
}
