//! The schema in which a database stores its plugins. `cairn-plugin-host` defines its contents.

use crate::comment::class;
use crate::schema::Relation;
use crate::shared::Shared;
use crate::snapshot::Catalog;

pub(crate) const PLUGIN_SCHEMA: &str = "cairn_plugin";

impl Catalog {
    /// Finds a relation in the schema `cairn_plugin`. The schema counts only if a superuser owns it.
    pub fn plugin_relation(&self, shared: &Shared, name: &str) -> Option<&Relation> {
        let schema = self.schema(PLUGIN_SCHEMA)?.oid;
        self.relation(schema, name).filter(|_| shared.is_superuser(self.owner(class::SCHEMA, schema)))
    }
}
