//! The schemas in which the server keeps its own tables. Each declares what `pg_read_all_data` and `pg_write_all_data`
//! may do there, so a new table in one of them is protected without further code. Explicit grants still apply.

use crate::acl::{Kind, Privileges};
use crate::plugins::PLUGIN_SCHEMA;
use crate::role::{Identity, READ_ALL_DATA, WRITE_ALL_DATA};
use crate::schema::Oid;
use crate::sharding::GLOBAL_INDEX_SCHEMA;
use crate::snapshot::Catalog;
use crate::subscriptions::SUBSCRIBER_SCHEMA;

const WRITE: Privileges = Privileges::INSERT.and(Privileges::UPDATE).and(Privileges::DELETE);

/// Each schema, with the most that the two roles get on its relations.
const INTERNAL_SCHEMAS: [(&str, Privileges); 4] = [
    ("pg_catalog", Privileges::SELECT),
    // A read would bypass the policies of the indexed table, and a write would break its unique constraint.
    (GLOBAL_INDEX_SCHEMA, Privileges::NONE),
    // The tables hold secrets, code and the limits of the sandbox.
    (PLUGIN_SCHEMA, Privileges::NONE),
    // Connection strings hold passwords.
    (SUBSCRIBER_SCHEMA, Privileges::NONE),
];

impl Catalog {
    /// Returns the privileges that `who` has on an object as a member of `pg_read_all_data` or `pg_write_all_data`.
    pub(crate) fn held_on_all_data(&self, who: &Identity, kind: Kind, object: Oid) -> Privileges {
        let from = |role, privileges| if who.has(role) { privileges } else { Privileges::NONE };
        let held = from(READ_ALL_DATA, Privileges::SELECT).and(from(WRITE_ALL_DATA, WRITE));
        if held.is_empty() {
            return held;
        } else if kind == Kind::Schema {
            return Privileges::USAGE;
        }
        let schema = self.relation_by_oid(object).and_then(|relation| self.schema_by_oid(relation.identity().0));
        let declared = schema.and_then(|schema| INTERNAL_SCHEMAS.into_iter().find(|(name, _)| *name == &*schema.name));
        declared.map_or(held, |(_, most)| held.within(most))
    }
}
