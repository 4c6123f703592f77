//! Sizes of remote tables, for `pg_relation_size`, `n_live_tup` and related statistics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_catalog::functions::size::SizesThere;
use cairn_sql_types::SqlError;
use cairn_txn::SpaceId;

use crate::session::Session;

/// Selects the schema, name, row count and size of all user tables and indexes.
const SIZES: &str = "SELECT nspname, relname, pg_stat_get_live_tuples(c.oid), pg_relation_size(c.oid) \
                     FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE relkind IN ('r', 'i') AND c.oid >= 16384";

impl Session {
    /// Refreshes the cached sizes from all replica sets that store rows of the database.
    pub(super) async fn ask_sizes(&mut self, deadline: Option<Instant>) -> Result<(), SqlError> {
        let catalog = self.database.catalog();
        let mut spaces: BTreeMap<(&str, &str, &str), SpaceId> = BTreeMap::new();
        for table in catalog.tables() {
            let schema = catalog.schema_by_oid(table.schema).map_or("", |schema| &schema.name);
            let indexes = table.indexes.iter().map(|index| (&*index.name, index.space));
            for (name, space) in indexes.chain([(&*table.name, table.space)]) {
                spaces.extend(table.clusters.iter().map(|cluster| ((&**cluster, schema, name), space)));
            }
        }
        let (database, mut sizes) = (self.core.name_there(self.database.oid), SizesThere::default());
        for cluster in spaces.keys().map(|(cluster, ..)| *cluster).collect::<BTreeSet<_>>() {
            let asked = async { self.core.speak_to(cluster, &database).await?.command(SIZES).await };
            for row in self.interruptible(deadline, asked).await?? {
                let [Some(schema), Some(name), Some(rows), Some(bytes)] = row.as_slice() else { continue };
                if let Some(space) = spaces.get(&(cluster, schema, name)) {
                    let size = sizes.entry(*space).or_default();
                    size.rows += rows.parse().unwrap_or(0);
                    size.bytes += bytes.parse().unwrap_or(0);
                }
            }
        }
        self.database.sizes_there.replace(Arc::new(sizes));
        Ok(())
    }
}
