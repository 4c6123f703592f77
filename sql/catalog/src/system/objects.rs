//! Schemas, collations, tablespaces and sequences, and the views pg_tables, pg_views, pg_matviews and pg_indexes.

use std::sync::Arc;

use cairn_sql_types::{Datum, TypeId, type_name};

use super::classes::secondary;
use super::columns as c;
use super::row::{Row, array};
use crate::acl::{Kind, ObjectAcl, Privileges, acl_items};
use crate::collation::{Collation, DEFAULT};
use crate::comment::class;
use crate::functions::index_definition::{index_definition, primary_definition};
use crate::functions::{Facts, OWNER};
use crate::schema::{Oid, Relation, Sequence, Table, TableKey};
use crate::snapshot::Catalog;

/// pg_namespace
pub(super) fn namespaces(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let row = |schema: &Arc<crate::schema::Schema>| {
        Row::of(&c::PG_NAMESPACE)
            .set("oid", schema.oid)
            .set("nspname", &*schema.name)
            .set("nspowner", catalog.owner(class::SCHEMA, schema.oid))
            .set("nspacl", acl(&catalog.acl(class::SCHEMA, schema.oid), facts))
            .done()
    };
    catalog.schemas().filter(|schema| catalog.listed.contains(schema.oid)).map(row).collect()
}

/// Returns an object's ACL, or NULL if it has the default privileges.
pub(super) fn acl(entry: &ObjectAcl, facts: &Facts) -> Datum {
    entry.grants.as_ref().map_or(Datum::Null, |grants| acl_array(grants, facts))
}

/// Returns grants as an array of `aclitem`.
pub(super) fn acl_array(grants: &[crate::acl::Grant], facts: &Facts) -> Datum {
    let items = acl_items(grants, |role| facts.role_in_acl(Oid(role)));
    array(TypeId::ACLITEM, 1, items.into_iter().map(Datum::text).collect())
}

/// Returns the name of a relation's owner.
pub(super) fn owner_name(catalog: &Catalog, facts: &Facts, relation: Oid) -> String {
    facts.role_name(catalog.owner(class::RELATION, relation)).unwrap_or_default()
}

/// pg_collation
pub(super) fn collations(catalog: &Catalog) -> Vec<Vec<Datum>> {
    let row = |collation: &Arc<Collation>| {
        let is_default = collation.oid == DEFAULT;
        let row = Row::of(&c::PG_COLLATION)
            .set("oid", Oid(collation.oid))
            .set("collname", &*collation.name)
            .set("collnamespace", Oid(collation.schema))
            .set("collowner", catalog.owner(class::COLLATION, Oid(collation.oid)))
            .set("collprovider", if is_default { "d" } else { "c" })
            .set("collisdeterministic", !collation.nondeterministic)
            .set("collencoding", if collation.utf8 { 6 } else { -1 })
            .set("collversion", collation.version.as_deref().map_or(Datum::Null, Datum::text));
        match &collation.icu_locale {
            _ if is_default => row.done(),
            Some(locale) => row.set("collprovider", "i").set("colliculocale", &**locale).done(),
            None => row.set("collcollate", &*collation.collate).set("collctype", &*collation.ctype).done(),
        }
    };
    catalog.collations().filter(|collation| catalog.listed.contains(Oid(collation.oid))).map(row).collect()
}

/// pg_tablespace
pub(super) fn tablespaces(_: &Catalog) -> Vec<Vec<Datum>> {
    let row = |oid: u32, name: &str| {
        Row::of(&c::PG_TABLESPACE).set("oid", Oid(oid)).set("spcname", name).set("spcowner", OWNER).done()
    };
    vec![row(1663, "pg_default"), row(1664, "pg_global")]
}

fn schema_name(catalog: &Catalog, oid: Oid) -> String {
    catalog.schema_by_oid(oid).map(|schema| schema.name.to_string()).unwrap_or_default()
}

/// Returns all sequences.
pub(super) fn all_sequences(catalog: &Catalog) -> impl Iterator<Item = &Sequence> {
    catalog.relations().filter_map(|relation| match relation {
        Relation::Sequence(sequence) => Some(&**sequence),
        _ => None,
    })
}

/// pg_sequence
pub(super) fn sequences(catalog: &Catalog) -> Vec<Vec<Datum>> {
    let row = |sequence: &Sequence| {
        Row::of(&c::PG_SEQUENCE)
            .set("seqrelid", sequence.oid)
            .set("seqtypid", sequence.ty)
            .set("seqstart", sequence.start)
            .set("seqincrement", sequence.increment)
            .set("seqmax", sequence.max)
            .set("seqmin", sequence.min)
            .set("seqcache", sequence.cache)
            .set("seqcycle", sequence.cycle)
            .done()
    };
    all_sequences(catalog).map(row).collect()
}

/// Returns a sequence's last value, or NULL if it is unused or the role may not read it.
fn last_value(catalog: &Catalog, facts: &Facts, sequence: &Sequence) -> Datum {
    let wanted = Privileges::SELECT.and(Privileges::USAGE);
    if catalog.held(&facts.identity, Kind::Sequence, sequence.oid, wanted).0.is_empty() {
        return Datum::Null;
    }
    let position = facts.positions.get(&sequence.place).map(|(position, _)| *position);
    position.filter(|position| position.called).map_or(Datum::Null, |position| Datum::Int8(position.last))
}

/// pg_sequences
pub(super) fn sequence_view(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let row = |sequence: &Sequence| {
        Row::of(&c::PG_SEQUENCES)
            .set("schemaname", schema_name(catalog, sequence.schema))
            .set("sequencename", &*sequence.name)
            .set("sequenceowner", owner_name(catalog, facts, sequence.oid))
            .set("data_type", sequence.ty)
            .set("start_value", sequence.start)
            .set("min_value", sequence.min)
            .set("max_value", sequence.max)
            .set("increment_by", sequence.increment)
            .set("cycle", sequence.cycle)
            .set("cache_size", sequence.cache)
            .set("last_value", last_value(catalog, facts, sequence))
            .done()
    };
    all_sequences(catalog).map(row).collect()
}

/// pg_tables
pub(super) fn table_view(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let row = |oid: Oid, schema: Oid, name: &str, indexed: bool, referring: bool| {
        Row::of(&c::PG_TABLES)
            .set("schemaname", schema_name(catalog, schema))
            .set("tablename", name)
            .set("tableowner", owner_name(catalog, facts, oid))
            .set("tablespace", Datum::Null)
            .set("hasindexes", indexed)
            .set("hastriggers", referring)
            .set("rowsecurity", catalog.row_security(oid).is_some_and(|own| own.enabled))
            .done()
    };
    let rows = catalog.relations().filter_map(|relation| match relation {
        Relation::Table(table) if table.materialized().is_none() => {
            let indexed = !table.indexes.is_empty() || !table.primary_key().is_empty();
            Some(row(
                table.oid,
                table.schema,
                &table.name,
                indexed,
                super::internal_triggers::has_any_trigger(catalog, table),
            ))
        }
        Relation::System(system) if !system.view => Some(row(system.oid, system.schema, system.name, false, false)),
        _ => None,
    });
    rows.collect()
}

/// pg_views
pub(super) fn view_view(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let rows = catalog.relations().filter_map(|relation| {
        let definition = match relation {
            Relation::View(view) => format!(" {};", catalog.shown_text(&view.query, &facts.search_path)),
            Relation::System(view) if view.view => crate::functions::routine::system_view(view),
            _ => return None,
        };
        let (schema, name, oid) = relation.identity();
        let row = Row::of(&c::PG_VIEWS).set("schemaname", schema_name(catalog, schema)).set("viewname", &*name);
        Some(row.set("viewowner", owner_name(catalog, facts, oid)).set("definition", definition).done())
    });
    rows.collect()
}

/// pg_matviews
pub(super) fn materialized_view(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let rows = catalog.tables().filter_map(|table| {
        let query = table.materialized()?;
        let row = Row::of(&c::PG_MATVIEWS)
            .set("schemaname", schema_name(catalog, table.schema))
            .set("matviewname", &*table.name)
            .set("matviewowner", owner_name(catalog, facts, table.oid))
            .set("tablespace", Datum::Null)
            .set("hasindexes", !table.indexes.is_empty())
            .set("ispopulated", query.populated)
            .set("definition", format!(" {};", catalog.shown_text(&query.view.query, &facts.search_path)));
        Some(row.done())
    });
    rows.collect()
}

/// pg_indexes
pub(super) fn index_view(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let row = |table: &Table, name: &str, definition: String| {
        Row::of(&c::PG_INDEXES)
            .set("schemaname", schema_name(catalog, table.schema))
            .set("tablename", &*table.name)
            .set("indexname", name)
            .set("tablespace", Datum::Null)
            .set("indexdef", catalog.shown_text(&definition, &facts.search_path))
            .done()
    };
    let mut rows: Vec<Vec<Datum>> = secondary(catalog)
        .map(|(table, index)| {
            row(table, &index.name, index_definition(catalog, &facts.search_path, table, index, false))
        })
        .collect();
    for table in catalog.tables() {
        if let (TableKey::Primary { name, .. }, Some(definition)) = (&table.key, primary_definition(catalog, table)) {
            rows.push(row(table, name, definition));
        }
    }
    rows
}

/// Returns the SQL name of a type.
pub(super) fn sql_type(ty: TypeId) -> String {
    type_name::format_type(ty, None)
}
