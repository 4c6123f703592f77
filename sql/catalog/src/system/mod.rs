//! pg_catalog and information_schema. Their rows are generated from the catalog when they are first read. A lookup
//! generates only those of its objects (`keys`), and whole relations are kept for each catalog version (`row_cache`).
//!
//! OIDs are stable: user objects store theirs in the catalog, and built-in objects have PostgreSQL's. Relations for
//! features that Cairn does not have, such as user-defined rules, exist and are empty, because clients
//! join them.

pub mod activity;
mod classes;
pub mod cluster;
mod column_statistics;
#[doc(hidden)]
pub mod column_usage;
pub(crate) mod columns;
pub(crate) mod constraints;
pub(crate) mod databases;
mod defined_objects;
pub(crate) mod dependencies;
mod descriptions;
mod empty;
mod engine_moves;
mod extended_statistics;
mod extensions;
pub(crate) mod fixed;
#[doc(hidden)]
pub mod generation;
#[doc(hidden)]
pub mod health;
#[doc(hidden)]
pub mod index_progress;
mod indexes;
mod information;
mod instance_history;
pub(crate) mod internal_triggers;
#[doc(hidden)]
pub mod keys;
mod labels;
pub mod monitoring;
mod objects;
mod operator_families;
mod partitions;
pub mod picodata;
mod policies;
mod privileges;
pub(crate) mod publications;
mod ranges;
pub(crate) mod referenced_partitions;
#[doc(hidden)]
pub mod replication_slots;
mod roles;
mod routines;
mod row;
#[doc(hidden)]
pub mod row_cache;
#[doc(hidden)]
pub mod row_set;
pub mod session;
mod statistics;
pub(crate) mod storage;
pub(crate) mod text_search;
mod triggers;
mod types;
pub mod unbuilt_indexes;
mod usage;
mod user_types;
mod visibility;

pub use databases::{DatabaseActivity, names as database_names};
pub use visibility::visible_rows;

use cairn_sql_types::Datum;

use self::columns as c;
pub use crate::compat::system::*;
use crate::functions::Facts;
use crate::schema::{Oid, SystemRelation, SystemRows};
use crate::snapshot::Catalog;

/// Returns the OID of a primary key's constraint, which PostgreSQL distinguishes from its index. It is the index's OID
/// with the top bit set, which no user OID has.
pub(crate) fn primary_constraint(index: Oid) -> Oid {
    Oid(index.0 | 0x8000_0000)
}

/// Returns whether a name is a system relation of PostgreSQL 15 that Cairn lacks. Using it fails with 0A000 instead of
/// 42P01.
pub fn is_unsupported(schema: Option<&str>, name: &str) -> bool {
    let known = || cairn_sql_types::functions::is_unsupported(&format!("relation {name}"));
    match schema {
        None | Some("pg_catalog") => name.starts_with("pg_") && known(),
        Some("information_schema") => !name.starts_with("pg_") && known(),
        Some(_) => false,
    }
}

fn none(_: &Catalog) -> Vec<Vec<Datum>> {
    Vec::new()
}

const fn relation(definition: c::Definition, rows: fn(&Catalog) -> Vec<Vec<Datum>>) -> SystemRelation {
    with_rows(definition, SystemRows::Catalog(rows))
}

/// Defines a relation whose rows depend on the session, for example on its role or database.
const fn session_dependent(definition: c::Definition, rows: fn(&Catalog, &Facts) -> Vec<Vec<Datum>>) -> SystemRelation {
    with_rows(definition, SystemRows::Facts(rows))
}

const fn with_rows(definition: c::Definition, rows: SystemRows) -> SystemRelation {
    SystemRelation {
        oid: definition.oid,
        schema: definition.schema,
        name: definition.name,
        columns: definition.columns,
        view: definition.view,
        rows,
    }
}

/// Returns every relation of pg_catalog and information_schema.
pub fn relations() -> impl Iterator<Item = &'static SystemRelation> {
    let more = [activity::RELATIONS, cluster::RELATIONS, databases::RELATIONS, statistics::RELATIONS, empty::RELATIONS];
    [RELATIONS, OTHER_RELATIONS, text_search::RELATIONS, unbuilt_indexes::RELATIONS, picodata::RELATIONS]
        .into_iter()
        .chain(more)
        .flatten()
        .chain(crate::sql_defined::relations())
}

/// The commonly used relations.
static RELATIONS: &[SystemRelation] = &[
    relation(c::PG_AGGREGATE, types::aggregates),
    session_dependent(c::PG_AM, storage::access_methods),
    relation(c::PG_ATTRDEF, constraints::defaults),
    session_dependent(c::PG_ATTRIBUTE, classes::attributes),
    session_dependent(c::PG_AUTH_MEMBERS, roles::members),
    session_dependent(c::PG_AUTHID, roles::authids),
    relation(c::PG_CAST, defined_objects::casts),
    session_dependent(c::PG_CLASS, classes::classes),
    relation(c::PG_COLLATION, objects::collations),
    relation(c::PG_CONSTRAINT, constraints::constraints),
    session_dependent(c::PG_DEFAULT_ACL, roles::defaults),
    relation(c::PG_DEPEND, |catalog| dependencies::rows(catalog, |_, _| None)),
    relation(c::PG_DESCRIPTION, descriptions::of_objects),
    relation(c::PG_ENUM, user_types::enums),
    relation(c::PG_EVENT_TRIGGER, defined_objects::event_triggers),
    relation(c::PG_AVAILABLE_EXTENSIONS, extensions::available),
    relation(c::PG_EXTENSION, extensions::installed),
    relation(c::PG_FOREIGN_DATA_WRAPPER, none),
    relation(c::PG_FOREIGN_SERVER, none),
    relation(c::PG_FOREIGN_TABLE, none),
    relation(c::PG_INDEX, indexes::indexes),
    session_dependent(c::PG_INDEXES, objects::index_view),
    relation(c::PG_INHERITS, partitions::inherits),
    relation(c::PG_LANGUAGE, fixed::languages),
    relation(c::PG_LARGEOBJECT, none),
    relation(c::PG_LARGEOBJECT_METADATA, none),
    session_dependent(c::PG_MATVIEWS, objects::materialized_view),
    session_dependent(c::PG_NAMESPACE, objects::namespaces),
    relation(c::PG_OPCLASS, operator_families::classes),
    relation(c::PG_OPERATOR, defined_objects::operators),
    relation(c::PG_PARTITIONED_TABLE, partitions::partitioned_tables),
    session_dependent(c::PG_POLICIES, policies::view),
    relation(c::PG_POLICY, policies::rows),
    with_rows(c::PG_PREPARED_XACTS, SystemRows::Session),
    session_dependent(c::PG_PROC, types::functions),
    relation(c::PG_PUBLICATION, publications::rows),
    relation(c::PG_PUBLICATION_NAMESPACE, publications::schemas),
    relation(c::PG_PUBLICATION_REL, publications::tables),
    relation(c::PG_RANGE, ranges::rows),
    relation(c::PG_REWRITE, dependencies::rules),
    session_dependent(c::PG_ROLES, roles::roles),
    session_dependent(c::PG_SECLABEL, labels::rows),
    relation(c::PG_SEQUENCE, objects::sequences),
    session_dependent(c::PG_SEQUENCES, objects::sequence_view),
    with_rows(c::PG_SETTINGS, SystemRows::Session),
    relation(c::PG_SHDEPEND, privileges::shared_dependencies),
    session_dependent(c::PG_SHDESCRIPTION, descriptions::of_shared_objects),
    relation(c::PG_SHSECLABEL, none),
    relation(c::PG_STATISTIC_EXT, extended_statistics::rows),
    session_dependent(c::PG_TABLES, objects::table_view),
    relation(c::PG_TABLESPACE, objects::tablespaces),
    with_rows(c::PG_TIMEZONE_NAMES, SystemRows::Session),
    relation(c::PG_TRIGGER, triggers::rows),
    session_dependent(c::PG_TYPE, types::types),
    session_dependent(c::PG_USER, roles::users),
    session_dependent(c::PG_VIEWS, objects::view_view),
    session_dependent(c::INFO_CHECK_CONSTRAINTS, information::check_constraints),
    session_dependent(c::INFO_COLUMNS, information::columns),
    session_dependent(c::INFO_CONSTRAINT_COLUMN_USAGE, information::constraint_column_usage),
    session_dependent(c::INFO_ATTRIBUTES, user_types::standard_attributes),
    session_dependent(c::INFO_COLUMN_DOMAIN_USAGE, user_types::column_domains),
    session_dependent(c::INFO_DOMAIN_UDT_USAGE, user_types::domain_bases),
    session_dependent(c::INFO_DOMAIN_CONSTRAINTS, user_types::domain_constraints),
    session_dependent(c::INFO_DOMAINS, user_types::domains),
    session_dependent(c::INFO_KEY_COLUMN_USAGE, information::key_column_usage),
    session_dependent(c::INFO_REFERENTIAL_CONSTRAINTS, information::referential_constraints),
    session_dependent(c::INFO_SCHEMATA, information::schemata),
    session_dependent(c::INFO_SEQUENCES, information::sequences),
    session_dependent(c::INFO_TABLE_CONSTRAINTS, information::table_constraints),
    session_dependent(c::INFO_TABLES, information::tables),
    session_dependent(c::INFO_VIEWS, information::views),
];

/// The remaining non-empty relations.
static OTHER_RELATIONS: &[SystemRelation] = &[
    relation(c::CAIRN_PUBLICATION, publications::options),
    relation(c::PG_PUBLICATION_TABLES, publications::view),
    session_dependent(c::PG_SECLABELS, labels::view),
    with_rows(c::PG_REPLICATION_SLOTS, SystemRows::Session),
    with_rows(c::PG_STAT_REPLICATION_SLOTS, SystemRows::Session),
    relation(c::PG_AMOP, operator_families::operators),
    relation(c::PG_AMPROC, operator_families::functions),
    relation(c::PG_OPFAMILY, operator_families::families),
    session_dependent(c::PG_SHADOW, roles::shadows),
    session_dependent(c::PG_GROUP, roles::groups),
    session_dependent(c::INFO_INFORMATION_SCHEMA_CATALOG_NAME, usage::catalog_name),
    session_dependent(c::INFO_ENABLED_ROLES, roles::enabled),
    session_dependent(c::INFO_APPLICABLE_ROLES, roles::applicable),
    session_dependent(c::INFO_ADMINISTRABLE_ROLE_AUTHORIZATIONS, roles::administrable),
    session_dependent(c::INFO_CHARACTER_SETS, usage::character_sets),
    session_dependent(c::INFO_COLLATIONS, usage::collations),
    session_dependent(c::INFO_COLLATION_CHARACTER_SET_APPLICABILITY, usage::collation_character_sets),
    session_dependent(c::INFO_COLUMN_UDT_USAGE, usage::column_types),
    session_dependent(c::INFO_CONSTRAINT_TABLE_USAGE, usage::constraint_tables),
    session_dependent(c::INFO_ELEMENT_TYPES, usage::element_types),
    session_dependent(c::INFO_VIEW_TABLE_USAGE, usage::view_tables),
    session_dependent(c::INFO_VIEW_COLUMN_USAGE, |catalog, facts| usage::view_columns(catalog, facts, |_, _| None)),
    session_dependent(c::INFO_TABLE_PRIVILEGES, privileges::tables),
    session_dependent(c::INFO_ROLE_TABLE_GRANTS, privileges::table_grants),
    session_dependent(c::INFO_COLUMN_PRIVILEGES, privileges::columns),
    session_dependent(c::INFO_ROLE_COLUMN_GRANTS, privileges::column_grants),
    session_dependent(c::INFO_ROUTINE_PRIVILEGES, privileges::routines),
    session_dependent(c::INFO_ROLE_ROUTINE_GRANTS, privileges::routine_grants),
    session_dependent(c::INFO_ROUTINES, routines::routines),
    session_dependent(c::INFO_TRIGGERED_COLUMNS, triggers::columns_in_standard),
    session_dependent(c::INFO_TRIGGERS, triggers::in_standard),
    session_dependent(c::INFO_PARAMETERS, routines::parameters),
];
