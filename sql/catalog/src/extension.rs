//! Extensions that CREATE EXTENSION accepts. Their objects are all built in ([`cairn_sql_types::extension`]), and the
//! catalog records only which extensions were created. Name lookup hides the objects of the others; see
//! [`Catalog::has_extension`].

use std::sync::{Arc, LazyLock};

use cairn_sql_types::TypeId;
use cairn_sql_types::extension::ALL_TYPES;
use serde::{Deserialize, Serialize};

use crate::schema::{Oid, Relation};
use crate::snapshot::Catalog;
use crate::system::monitoring::extension_views;

/// An extension that was created.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Extension {
    /// The OID.
    pub oid: Oid,
    /// The name.
    pub name: Arc<str>,
    /// The schema that contains its objects.
    pub schema: Oid,
}

/// An extension that can be created.
#[derive(Clone, Copy, Debug)]
pub struct Available {
    /// The name.
    pub name: &'static str,
    /// The version that PostgreSQL 15 ships, or the release of another extension that Cairn follows.
    pub version: &'static str,
    /// The description.
    pub comment: &'static str,
}

/// All available extensions, sorted by name.
pub const AVAILABLE: &[Available] = &[
    Available { name: "bloom", version: "1.0", comment: "bloom access method - signature file based index" },
    Available { name: "btree_gin", version: "1.3", comment: "support for indexing common datatypes in GIN" },
    Available { name: "btree_gist", version: "1.7", comment: "support for indexing common datatypes in GiST" },
    Available { name: "citext", version: "1.6", comment: "data type for case-insensitive character strings" },
    Available { name: "cube", version: "1.5", comment: "data type for multidimensional cubes" },
    Available {
        name: "earthdistance",
        version: "1.1",
        comment: "calculate great-circle distances on the surface of the Earth",
    },
    Available { name: "fuzzystrmatch", version: "1.1", comment: "determine similarities and distance between strings" },
    Available { name: "hstore", version: "1.8", comment: "data type for storing sets of (key, value) pairs" },
    Available {
        name: "intarray",
        version: "1.5",
        comment: "functions, operators, and index support for 1-D arrays of integers",
    },
    Available { name: "ltree", version: "1.2", comment: "data type for hierarchical tree-like structures" },
    Available { name: "moddatetime", version: "1.0", comment: "functions for tracking last modification time" },
    Available {
        name: "pg_stat_statements",
        version: "1.10",
        comment: "track planning and execution statistics of all SQL statements executed",
    },
    Available {
        name: "pg_trgm",
        version: "1.6",
        comment: "text similarity measurement and index searching based on trigrams",
    },
    Available { name: "pgcrypto", version: "1.3", comment: "cryptographic functions" },
    Available { name: "plpgsql", version: "1.0", comment: "PL/pgSQL procedural language" },
    Available {
        name: "tablefunc",
        version: "1.0",
        comment: "functions that manipulate whole tables, including crosstab",
    },
    Available {
        name: "tsm_system_rows",
        version: "1.0",
        comment: "TABLESAMPLE method which accepts number of rows as a limit",
    },
    Available { name: "unaccent", version: "1.1", comment: "text search dictionary that removes accents" },
    Available { name: "uuid-ossp", version: "1.1", comment: "generate universally unique identifiers (UUIDs)" },
    Available { name: "vector", version: "0.8.1", comment: "vector data type and ivfflat and hnsw access methods" },
];

/// Returns the available extension of this name.
pub fn available(name: &str) -> Option<&'static Available> {
    AVAILABLE.iter().find(|extension| extension.name == name)
}

impl Catalog {
    /// Adds an extension and its views.
    pub(crate) fn add_extension(&mut self, extension: Extension) {
        extension_views(&extension.name).iter().for_each(|view| self.add(Relation::System(view)));
        self.extensions.push(Arc::new(extension));
    }

    /// Removes an extension and its views.
    pub(crate) fn remove_extension(&mut self, oid: Oid) {
        let Some(at) = self.extensions.iter().position(|extension| extension.oid == oid) else { return };
        let extension = self.extensions.remove(at);
        extension_views(&extension.name).iter().for_each(|view| self.remove(view.oid));
    }

    /// Returns the OIDs of the views that an extension provides.
    pub fn extension_view_oids(extension: &str) -> impl Iterator<Item = Oid> + use<> {
        extension_views(extension).iter().map(|view| view.oid)
    }

    /// Returns the schema of the extension that provides this view, if one does.
    pub fn extension_view_schema(&self, view: Oid) -> Option<Oid> {
        let provides = |extension: &&Arc<Extension>| Self::extension_view_oids(&extension.name).any(|own| own == view);
        self.extensions().find(provides).map(|extension| extension.schema)
    }

    /// Finds an extension's view under the extension's schema. The view itself belongs to `pg_catalog`.
    pub(crate) fn extension_view(&self, schema: Oid, name: &str) -> Option<&Relation> {
        let extensions = self.extensions().filter(|extension| extension.schema == schema);
        let view = extensions.flat_map(|extension| extension_views(&extension.name)).find(|view| view.name == name)?;
        self.relation_by_oid(view.oid)
    }

    /// Returns the extension of this name, if it was created.
    pub fn extension(&self, name: &str) -> Option<&Arc<Extension>> {
        self.extensions().find(|extension| &*extension.name == name)
    }

    /// Returns whether the objects of this extension exist. `None` denotes built-in objects, which always do.
    pub fn has_extension(&self, name: Option<&str>) -> bool {
        name.is_none_or(|name| self.extension(name).is_some())
    }

    /// Returns the schema of an extension's objects, or `None` if it was not created. Built-in objects are in
    /// `pg_catalog`.
    pub fn extension_schema(&self, name: Option<&str>) -> Option<Oid> {
        match name {
            None => Some(Oid::PG_CATALOG),
            Some(name) => self.extension(name).map(|extension| extension.schema),
        }
    }

    /// Returns the extension type of this name in a schema.
    pub(crate) fn extension_type(&self, schema: Oid, name: &str) -> Option<TypeId> {
        static NAMES: LazyLock<Vec<(String, TypeId)>> =
            LazyLock::new(|| ALL_TYPES.into_iter().filter_map(|ty| Some((ty.internal_name()?, ty))).collect());
        let &(_, found) = NAMES.iter().find(|(own, _)| own == name)?;
        (self.extension_schema(found.extension()) == Some(schema)).then_some(found)
    }
}

/// Returns `plpgsql`, which every database has. It is not stored.
pub(crate) fn built_in() -> Extension {
    Extension { oid: Oid(13_559), name: "plpgsql".into(), schema: Oid::PG_CATALOG }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct StoredExtension {
    oid: u32,
    name: String,
    schema: u32,
}

impl From<&Extension> for StoredExtension {
    fn from(extension: &Extension) -> Self {
        Self { oid: extension.oid.0, name: extension.name.to_string(), schema: extension.schema.0 }
    }
}

impl From<StoredExtension> for Extension {
    fn from(stored: StoredExtension) -> Self {
        Self { oid: Oid(stored.oid), name: stored.name.into(), schema: Oid(stored.schema) }
    }
}
