//! pg_catalog and information_schema. Their rows are computed from the catalog when they are read.
//!
//! OIDs are stable: user objects store theirs in the catalog, and built-in objects have PostgreSQL's. Relations for
//! features that Cairn does not have, such as user-defined rules and publications, exist and are empty, because clients
//! join them.

pub mod activity;
mod classes;
pub mod cluster;
pub(crate) mod columns;
mod constraints;
pub(crate) mod databases;
pub(crate) mod dependencies;
mod descriptions;
mod empty;
mod extended_statistics;
mod extensions;
pub(crate) mod fixed;
mod indexes;
mod information;
mod objects;
mod privileges;
mod ranges;
mod roles;
mod routines;
mod row;
pub mod session;
mod statistics;
pub(crate) mod storage;
mod triggers;
mod types;
mod usage;
mod user_types;
mod visibility;

pub use databases::{DatabaseNow, names as database_names};
pub use visibility::visible_rows;

use cairn_sql_types::Datum;

use self::columns as c;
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
    let known = || include_str!("unsupported.txt").lines().any(|line| line == name);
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
    made_by(definition, SystemRows::Catalog(rows))
}

/// Defines a relation whose rows depend on the session, for example on its role or database.
const fn told(definition: c::Definition, rows: fn(&Catalog, &Facts) -> Vec<Vec<Datum>>) -> SystemRelation {
    made_by(definition, SystemRows::Facts(rows))
}

const fn made_by(definition: c::Definition, rows: SystemRows) -> SystemRelation {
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
    [RELATIONS, FURTHER].into_iter().chain(more).flatten()
}

/// The commonly used relations.
static RELATIONS: &[SystemRelation] = &[
    relation(c::PG_AGGREGATE, types::aggregates),
    told(c::PG_AM, storage::access_methods),
    relation(c::PG_ATTRDEF, constraints::defaults),
    relation(c::PG_ATTRIBUTE, classes::attributes),
    told(c::PG_AUTH_MEMBERS, roles::members),
    told(c::PG_AUTHID, roles::authids),
    relation(c::PG_CAST, types::casts),
    told(c::PG_CLASS, classes::classes),
    relation(c::PG_COLLATION, objects::collations),
    relation(c::PG_CONSTRAINT, constraints::constraints),
    told(c::PG_DEFAULT_ACL, roles::defaults),
    relation(c::PG_DEPEND, dependencies::rows),
    relation(c::PG_DESCRIPTION, descriptions::of_objects),
    relation(c::PG_ENUM, user_types::enums),
    relation(c::PG_EVENT_TRIGGER, none),
    relation(c::PG_AVAILABLE_EXTENSIONS, extensions::available),
    relation(c::PG_EXTENSION, extensions::installed),
    relation(c::PG_FOREIGN_DATA_WRAPPER, none),
    relation(c::PG_FOREIGN_SERVER, none),
    relation(c::PG_FOREIGN_TABLE, none),
    relation(c::PG_INDEX, indexes::indexes),
    told(c::PG_INDEXES, objects::index_view),
    relation(c::PG_INHERITS, none),
    relation(c::PG_LANGUAGE, fixed::languages),
    relation(c::PG_LARGEOBJECT, none),
    relation(c::PG_LARGEOBJECT_METADATA, none),
    told(c::PG_MATVIEWS, objects::materialized_view),
    told(c::PG_NAMESPACE, objects::namespaces),
    relation(c::PG_OPCLASS, indexes::operator_classes),
    relation(c::PG_OPERATOR, types::operators),
    relation(c::PG_PARTITIONED_TABLE, none),
    relation(c::PG_POLICY, none),
    made_by(c::PG_PREPARED_XACTS, SystemRows::Session),
    told(c::PG_PROC, types::functions),
    relation(c::PG_PUBLICATION, none),
    relation(c::PG_PUBLICATION_NAMESPACE, none),
    relation(c::PG_PUBLICATION_REL, none),
    relation(c::PG_RANGE, ranges::rows),
    relation(c::PG_REWRITE, dependencies::rules),
    told(c::PG_ROLES, roles::roles),
    relation(c::PG_SECLABEL, none),
    relation(c::PG_SEQUENCE, objects::sequences),
    told(c::PG_SEQUENCES, objects::sequence_view),
    made_by(c::PG_SETTINGS, SystemRows::Session),
    relation(c::PG_SHDEPEND, none),
    relation(c::PG_SHDESCRIPTION, descriptions::of_shared_objects),
    relation(c::PG_SHSECLABEL, none),
    relation(c::PG_STATISTIC_EXT, extended_statistics::rows),
    told(c::PG_TABLES, objects::table_view),
    relation(c::PG_TABLESPACE, objects::tablespaces),
    made_by(c::PG_TIMEZONE_NAMES, SystemRows::Session),
    relation(c::PG_TRIGGER, triggers::rows),
    told(c::PG_TYPE, types::types),
    told(c::PG_USER, roles::users),
    told(c::PG_VIEWS, objects::view_view),
    told(c::INFO_CHECK_CONSTRAINTS, information::check_constraints),
    told(c::INFO_COLUMNS, information::columns),
    told(c::INFO_CONSTRAINT_COLUMN_USAGE, information::constraint_column_usage),
    told(c::INFO_ATTRIBUTES, user_types::standard_attributes),
    told(c::INFO_COLUMN_DOMAIN_USAGE, user_types::column_domains),
    told(c::INFO_DOMAIN_UDT_USAGE, user_types::domain_bases),
    told(c::INFO_DOMAIN_CONSTRAINTS, user_types::domain_constraints),
    told(c::INFO_DOMAINS, user_types::domains),
    told(c::INFO_KEY_COLUMN_USAGE, information::key_column_usage),
    told(c::INFO_REFERENTIAL_CONSTRAINTS, information::referential_constraints),
    told(c::INFO_SCHEMATA, information::schemata),
    told(c::INFO_SEQUENCES, information::sequences),
    told(c::INFO_TABLE_CONSTRAINTS, information::table_constraints),
    told(c::INFO_TABLES, information::tables),
    told(c::INFO_VIEWS, information::views),
];

/// The remaining non-empty relations.
static FURTHER: &[SystemRelation] = &[
    relation(c::PG_AMOP, fixed::family_operators),
    relation(c::PG_AMPROC, fixed::family_functions),
    relation(c::PG_OPFAMILY, fixed::operator_families),
    told(c::PG_SHADOW, roles::shadows),
    told(c::PG_GROUP, roles::groups),
    told(c::INFO_INFORMATION_SCHEMA_CATALOG_NAME, usage::catalog_name),
    told(c::INFO_ENABLED_ROLES, roles::enabled),
    told(c::INFO_APPLICABLE_ROLES, roles::applicable),
    told(c::INFO_ADMINISTRABLE_ROLE_AUTHORIZATIONS, roles::administrable),
    told(c::INFO_CHARACTER_SETS, usage::character_sets),
    told(c::INFO_COLLATIONS, usage::collations),
    told(c::INFO_COLLATION_CHARACTER_SET_APPLICABILITY, usage::collation_character_sets),
    told(c::INFO_COLUMN_UDT_USAGE, usage::column_types),
    told(c::INFO_CONSTRAINT_TABLE_USAGE, usage::constraint_tables),
    told(c::INFO_ELEMENT_TYPES, usage::element_types),
    told(c::INFO_VIEW_TABLE_USAGE, usage::view_tables),
    told(c::INFO_VIEW_COLUMN_USAGE, usage::view_columns),
    told(c::INFO_TABLE_PRIVILEGES, privileges::tables),
    told(c::INFO_ROLE_TABLE_GRANTS, privileges::table_grants),
    told(c::INFO_COLUMN_PRIVILEGES, privileges::columns),
    told(c::INFO_ROLE_COLUMN_GRANTS, privileges::column_grants),
    told(c::INFO_ROUTINE_PRIVILEGES, privileges::routines),
    told(c::INFO_ROLE_ROUTINE_GRANTS, privileges::routine_grants),
    told(c::INFO_ROUTINES, routines::routines),
    told(c::INFO_TRIGGERED_COLUMNS, triggers::columns_in_standard),
    told(c::INFO_TRIGGERS, triggers::in_standard),
    told(c::INFO_PARAMETERS, routines::parameters),
];
