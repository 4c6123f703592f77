//! Row filters of `information_schema`: a role sees only the objects that it owns or has a privilege on.

use cairn_sql_types::Datum;

use crate::acl::{Kind, Privileges};
use crate::comment::class;
use crate::functions::Facts;
use crate::role::Identity;
use crate::schema::{Oid, Relation, SystemRelation, Table};
use crate::snapshot::Catalog;

/// The privileges that reveal a column.
const ON_COLUMNS: Privileges = Privileges::ON_COLUMNS;
const WRITE_COLUMNS: Privileges = Privileges::INSERT.and(Privileges::UPDATE).and(Privileges::REFERENCES);
/// The privileges that reveal a table's constraints and triggers.
pub(super) const BEYOND_SELECT: Privileges = Kind::Relation.all().without(Privileges::SELECT);
/// Only ownership reveals the object.
pub(super) const OWNER_ONLY: Privileges = Privileges::NONE;

/// Decides which rows of one view a role sees.
struct Filter {
    kind: Kind,
    /// The columns `{prefix}_schema` and `{prefix}_name` identify the object that a row describes.
    prefix: &'static str,
    /// The role must own that object or hold one of these privileges on it.
    any_of: Privileges,
    /// A column that is NULL unless the role owns the object.
    owner_column: Option<&'static str>,
}

fn filter_of(view: &str) -> Option<Filter> {
    let (kind, prefix, any_of, owner_column) = match view {
        "tables" => (Kind::Relation, "table", Kind::Relation.all(), None),
        "views" => (Kind::Relation, "table", Kind::Relation.all(), Some("view_definition")),
        "columns" | "key_column_usage" => (Kind::Relation, "table", ON_COLUMNS, None),
        "element_types" => (Kind::Relation, "object", ON_COLUMNS, None),
        "table_constraints" => (Kind::Relation, "table", BEYOND_SELECT, None),
        "triggers" => (Kind::Relation, "event_object", BEYOND_SELECT, Some("action_condition")),
        "triggered_update_columns" => (Kind::Relation, "event_object", WRITE_COLUMNS, None),
        "column_udt_usage"
        | "constraint_column_usage"
        | "constraint_table_usage"
        | "view_column_usage"
        | "view_table_usage" => (Kind::Relation, "table", OWNER_ONLY, None),
        "sequences" => (Kind::Sequence, "sequence", Kind::Sequence.all(), None),
        "schemata" => (Kind::Schema, "schema", Kind::Schema.all(), None),
        "attributes" => (Kind::Type, "udt", Privileges::USAGE, None),
        "domains" | "domain_constraints" => (Kind::Type, "domain", Privileges::USAGE, None),
        "column_domain_usage" => (Kind::Type, "domain", OWNER_ONLY, None),
        "domain_udt_usage" => (Kind::Type, "udt", OWNER_ONLY, None),
        // The other views describe nothing private, or filter their rows as they build them.
        _ => return None,
    };
    Some(Filter { kind, prefix, any_of, owner_column })
}

/// Returns whether `who` owns an object or holds any of these privileges on it.
fn is_visible(catalog: &Catalog, who: &Identity, kind: Kind, object: Oid, any_of: Privileges) -> bool {
    let held = match kind {
        Kind::Relation => catalog.held_on_column(who, object, None, any_of),
        _ => catalog.held(who, kind, object, any_of),
    };
    catalog.owns(who, kind.class(), object) || !held.0.is_empty()
}

/// Returns whether the current user owns a table or holds any of these privileges on it.
pub(super) fn is_table_visible(catalog: &Catalog, facts: &Facts, table: &Table, any_of: Privileges) -> bool {
    is_visible(catalog, &facts.identity, Kind::Relation, table.oid, any_of)
}

/// Removes the rows of a system view that the current user may not see.
pub fn visible_rows(
    view: &SystemRelation,
    catalog: &Catalog,
    facts: &Facts,
    mut rows: Vec<Vec<Datum>>,
) -> Vec<Vec<Datum>> {
    let who = &facts.identity;
    let applies = !who.superuser && view.schema == Oid::INFORMATION_SCHEMA;
    let Some(filter) = filter_of(view.name).filter(|_| applies) else { return rows };
    let column = |name: &str| view.columns.iter().position(|(known, _)| *known == name);
    let suffixed = |suffix: &str| column(&format!("{}_{suffix}", filter.prefix));
    let (schema_column, name_column) = (suffixed("schema"), suffixed("name").or_else(|| suffixed("table")));
    let owner_column = filter.owner_column.and_then(column);
    let column_name = column("column_name").or_else(|| column("event_object_column"));
    rows.retain_mut(|row| {
        let text = |column: Option<usize>| match column.map(|at| &row[at]) {
            Some(Datum::Text(text)) => Some(text.clone()),
            _ => None,
        };
        let object =
            text(name_column).and_then(|name| find(catalog, filter.kind, text(schema_column).as_deref(), &name));
        let Some(object) = object else { return false };
        if let Some(name) = text(column_name).filter(|_| filter.kind == Kind::Relation) {
            let at = catalog.relation_by_oid(object).and_then(|relation| relation.column_position(&name));
            return catalog.owns(who, class::RELATION, object)
                || !catalog.held_on_column(who, object, at, filter.any_of).0.is_empty();
        }
        if let Some(at) = owner_column.filter(|_| !catalog.owns(who, class::RELATION, object)) {
            row[at] = Datum::Null;
        }
        is_visible(catalog, who, filter.kind, object, filter.any_of)
    });
    rows
}

fn find(catalog: &Catalog, kind: Kind, schema: Option<&str>, name: &str) -> Option<Oid> {
    if kind == Kind::Schema {
        return catalog.schema(name).map(|schema| schema.oid);
    }
    let schema = catalog.schema(schema?)?.oid;
    match kind {
        Kind::Type => catalog.type_by_name(schema, name).map(|ty| Oid(ty.0)),
        _ => catalog.relation(schema, name).map(Relation::identity).map(|(_, _, oid)| oid),
    }
}
