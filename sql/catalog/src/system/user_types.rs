//! User-defined types in pg_type, pg_enum, pg_class, pg_attribute, pg_constraint and information_schema.

use std::collections::BTreeMap;

use cairn_sql_types::io::functions as io_functions;
use cairn_sql_types::user::{Domain, Labels, UserKind, UserType};
use cairn_sql_types::{Datum, Type, TypeId};

use super::classes::attribute;
use super::columns as c;
use super::information::{precision, schema_name};
use super::objects::{acl, sql_type};
use super::row::Row;
use super::types::type_row;
use crate::comment::class;
use crate::functions::Facts;
use crate::schema::{Oid, Relation};
use crate::snapshot::Catalog;
use crate::user_types::has_row_type;

/// Adds the pg_type rows of user-defined types, of row types, and of their array types.
pub(super) fn types(catalog: &Catalog, facts: &Facts, rows: &mut Vec<Vec<Datum>>) {
    let relations = catalog.relations().filter(|relation| has_row_type(relation));
    let row_types = relations.filter_map(|relation| {
        let (schema, name, oid) = relation.identity();
        TypeId::user(UserKind::Composite, oid.0).map(|id| (id, schema, name))
    });
    for (id, schema, name) in row_types {
        let owned = |ty: TypeId| type_row(ty).set("typowner", catalog.owner(class::RELATION, relation_of(id)));
        rows.push(named(owned(id), &name, schema).set("typrelid", relation_of(id)).done());
        rows.push(array_row(catalog, id, owned(array_of(id)), &name, schema));
    }
    for ty in listed_types(catalog) {
        let schema = Oid(ty.schema);
        let row = match ty.domain() {
            Some(domain) => domain_row(catalog, facts, ty, domain),
            None => type_row(ty.id),
        };
        let row = if ty.attributes().is_some() { row.set("typrelid", relation_of(ty.id)) } else { row };
        let entry = catalog.acl(class::TYPE, Oid(ty.id.0));
        let row = row.set("typowner", Oid(entry.owner)).set("typacl", acl(&entry, facts));
        rows.push(named(row, &ty.name, schema).done());
        let like = ty.domain().map_or(ty.id, |domain| domain.base.id);
        // A domain over an array also has an array type, which takes its properties from `text[]`.
        let array = like.array().or_else(|| TypeId::TEXT.array());
        let array = array.map(|array| type_row(array).set("typowner", Oid(entry.owner)));
        rows.extend(array.map(|array| array_row(catalog, ty.id, array, &ty.name, schema)));
    }
}

fn listed_types(catalog: &Catalog) -> impl Iterator<Item = &UserType> {
    catalog.user_types().map(|ty| &**ty).filter(move |ty| catalog.listed.contains(relation_of(ty.id)))
}

/// Returns the OID of a composite type's entry in pg_class.
fn relation_of(ty: TypeId) -> Oid {
    Oid(ty.object().unwrap_or_default())
}

fn array_of(element: TypeId) -> TypeId {
    element.array().unwrap_or(element)
}

fn named(row: Row, name: &str, schema: Oid) -> Row {
    row.set("typname", name).set("typnamespace", schema)
}

fn array_row(catalog: &Catalog, element: TypeId, row: Row, name: &str, schema: Oid) -> Vec<Datum> {
    named(row, &crate::user_types::array_name(catalog, schema, name), schema)
        .set("oid", array_of(element))
        .set("typelem", element)
        .set("typarray", Oid(0))
        .done()
}

fn domain_row(catalog: &Catalog, facts: &Facts, ty: &UserType, domain: &Domain) -> Row {
    let procedure = |name: &str| Oid(io_functions::by_name(name).map_or(0, |function| function.oid));
    let default = domain.default.as_ref().map(|text| catalog.shown_text(text, &facts.search_path));
    let row = match domain.collation {
        0 => type_row(domain.base.id),
        collation => type_row(domain.base.id).set("typcollation", Oid(collation)),
    };
    row.set("oid", ty.id)
        .set("typarray", array_of(ty.id))
        .set("typtype", "d")
        .set("typispreferred", false)
        .set("typelem", Oid(0))
        .set("typsubscript", Oid(0))
        .set("typinput", procedure("domain_in"))
        .set("typreceive", procedure("domain_recv"))
        .set("typnotnull", domain.not_null)
        .set("typbasetype", domain.parent.unwrap_or(domain.base.id))
        .set("typtypmod", if domain.parent.is_some() { -1 } else { domain.base.modifier })
        .set("typndims", i32::from(domain.base.id.element().is_some()))
        .set("typdefaultbin", domain.default.as_deref().map_or(Datum::Null, Datum::text))
        .set("typdefault", default.map_or(Datum::Null, Datum::text))
}

/// Returns `enumsortorder` for each label. The original labels get 1, 2, 3 and so on. A label added later gets the
/// midpoint of the adjacent labels that existed then. If `real` cannot hold that, the labels are renumbered first.
fn sort_orders(labels: &Labels) -> impl Iterator<Item = f32> {
    let mut by_age: Vec<(u32, usize)> = labels.iter().enumerate().map(|(at, label)| (label.oid, at)).collect();
    by_age.sort_unstable();
    let mut orders: BTreeMap<usize, f32> = BTreeMap::new();
    for (_, at) in by_age {
        let adjacent = |orders: &BTreeMap<usize, f32>| {
            (
                orders.range(..at).next_back().map(|(_, order)| *order),
                orders.range(at..).next().map(|(_, order)| *order),
            )
        };
        if let (Some(below), Some(above)) = adjacent(&orders)
            && [below, above].contains(&((below + above) / 2.0))
        {
            orders.values_mut().zip(1_u32..).for_each(|(order, number)| *order = number as f32);
        }
        let order = match adjacent(&orders) {
            (Some(below), Some(above)) => (below + above) / 2.0,
            (Some(below), None) => below + 1.0,
            (None, Some(above)) => above - 1.0,
            (None, None) => 1.0,
        };
        orders.insert(at, order);
    }
    orders.into_values()
}

/// pg_enum
pub(super) fn enums(catalog: &Catalog) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for ty in listed_types(catalog) {
        let Some(labels) = ty.labels() else { continue };
        for (label, order) in labels.iter().zip(sort_orders(labels)) {
            let row = Row::of(&c::PG_ENUM)
                .set("oid", Oid(label.oid))
                .set("enumtypid", ty.id)
                .set("enumsortorder", Datum::Float4(order))
                .set("enumlabel", &*label.text);
            rows.push(row.done());
        }
    }
    rows
}

/// pg_class: composite types have a row there, too.
pub(super) fn classes(catalog: &Catalog) -> impl Iterator<Item = Vec<Datum>> + '_ {
    listed_types(catalog).filter_map(|ty| {
        let attributes = ty.attributes()?;
        let row = Row::of(&c::PG_CLASS)
            .set("oid", relation_of(ty.id))
            .set("relname", &*ty.name)
            .set("relnamespace", Oid(ty.schema))
            .set("reltype", ty.id)
            .set("relowner", catalog.owner(class::TYPE, Oid(ty.id.0)))
            .set("relpersistence", "p")
            .set("relkind", "c")
            .set("relnatts", attributes.len() as i32)
            .set("reltuples", -1)
            .set("relispopulated", true)
            .set("relreplident", "n");
        Some(row.done())
    })
}

/// pg_attribute of composite types
pub(super) fn attributes(catalog: &Catalog, rows: &mut Vec<Vec<Datum>>) {
    for ty in listed_types(catalog) {
        for (at, own) in ty.attributes().into_iter().flatten().enumerate() {
            let row = attribute(relation_of(ty.id), at, &own.name, own.ty);
            rows.push(match own.domain {
                Some(domain) => row.set("atttypid", domain).set("atttypmod", -1).done(),
                None => row.done(),
            });
        }
    }
}

/// pg_constraint of domains
pub(super) fn constraints(catalog: &Catalog, rows: &mut Vec<Vec<Datum>>) {
    for (ty, domain) in all_domains(catalog) {
        for check in &domain.checks {
            let row = Row::of(&c::PG_CONSTRAINT)
                .set("oid", Oid(check.oid))
                .set("conname", &*check.name)
                .set("connamespace", Oid(ty.schema))
                .set("contype", "c")
                .set("convalidated", !check.not_valid)
                .set("contypid", ty.id)
                .set("confupdtype", " ")
                .set("confdeltype", " ")
                .set("confmatchtype", " ")
                .set("conislocal", true)
                .set("conbin", &*check.expression);
            rows.push(row.done());
        }
    }
}

fn all_domains(catalog: &Catalog) -> impl Iterator<Item = (&UserType, &Domain)> {
    catalog.user_types().filter_map(|ty| ty.domain().map(|domain| (&**ty, domain)))
}

/// Returns the `data_type` of a type in information_schema.
pub(super) fn data_type(ty: TypeId) -> String {
    match ty.element() {
        Some(_) => "ARRAY".to_owned(),
        None if ty.is_user_defined() || ty.extension().is_some() => "USER-DEFINED".to_owned(),
        None => sql_type(ty),
    }
}

/// information_schema.attributes: those of composite types.
pub(super) fn standard_attributes(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for ty in catalog.user_types() {
        for (at, own) in ty.attributes().into_iter().flatten().enumerate() {
            let declared = own.domain.unwrap_or(own.ty.id);
            let row = Row::of(&c::INFO_ATTRIBUTES)
                .set("udt_catalog", &*facts.database)
                .set("udt_schema", schema_name(catalog, Oid(ty.schema)))
                .set("udt_name", &*ty.name)
                .set("attribute_name", &*own.name)
                .set("ordinal_position", at as i32 + 1)
                .set("is_nullable", "YES")
                .set("data_type", data_type(declared))
                .set("attribute_udt_catalog", &*facts.database)
                .set("attribute_udt_schema", schema_name(catalog, catalog.type_schema(declared)))
                .set("attribute_udt_name", catalog.internal_type_name(declared).unwrap_or_default())
                .set("dtd_identifier", (at + 1).to_string())
                .set("is_derived_reference_attribute", "NO");
            let row = match own.ty.id {
                TypeId::NAME => row
                    .set("collation_catalog", &*facts.database)
                    .set("collation_schema", "pg_catalog")
                    .set("collation_name", "C"),
                _ => row,
            };
            // PostgreSQL reports precision through one level of domain, but not through nested domains.
            let domain = catalog.user_type(declared);
            let is_deep = domain.as_ref().and_then(|ty| ty.domain()).is_some_and(|domain| domain.parent.is_some());
            rows.push(if is_deep { row.done() } else { precision(row, own.ty).done() });
        }
    }
    rows
}

/// information_schema.column_domain_usage
pub(super) fn column_domains(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for relation in catalog.relations() {
        let Relation::Table(table) = relation else { continue };
        for (_, column) in table.live_columns() {
            let Some(domain) = column.domain.filter(|domain| domain.element().is_none()) else { continue };
            let row = Row::of(&c::INFO_COLUMN_DOMAIN_USAGE)
                .set("domain_catalog", &*facts.database)
                .set("domain_schema", schema_name(catalog, catalog.type_schema(domain)))
                .set("domain_name", catalog.internal_type_name(domain).unwrap_or_default())
                .set("table_catalog", &*facts.database)
                .set("table_schema", schema_name(catalog, table.schema))
                .set("table_name", &*table.name)
                .set("column_name", &*column.name);
            rows.push(row.done());
        }
    }
    rows
}

/// information_schema.domain_udt_usage: the base type of each domain.
pub(super) fn domain_bases(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let row = |(ty, domain): (&UserType, &Domain)| {
        let base = domain.parent.unwrap_or(domain.base.id);
        Row::of(&c::INFO_DOMAIN_UDT_USAGE)
            .set("udt_catalog", &*facts.database)
            .set("udt_schema", schema_name(catalog, catalog.type_schema(base)))
            .set("udt_name", catalog.internal_type_name(base).unwrap_or_default())
            .set("domain_catalog", &*facts.database)
            .set("domain_schema", schema_name(catalog, Oid(ty.schema)))
            .set("domain_name", &*ty.name)
            .done()
    };
    all_domains(catalog).map(row).collect()
}

/// information_schema.domains
pub(super) fn domains(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let row = |(ty, domain): (&UserType, &Domain)| {
        let base = domain.parent.unwrap_or(domain.base.id);
        let shown = if base.is_user_defined() { Type::plain(base) } else { domain.base };
        let row = Row::of(&c::INFO_DOMAINS)
            .set("domain_catalog", &*facts.database)
            .set("domain_schema", schema_name(catalog, Oid(ty.schema)))
            .set("domain_name", &*ty.name)
            // Unlike the views of columns, this view names an array type instead of showing `ARRAY`.
            .set("data_type", if base.is_user_defined() { "USER-DEFINED".to_owned() } else { sql_type(base) })
            .set("udt_catalog", &*facts.database)
            .set("udt_schema", schema_name(catalog, catalog.type_schema(base)))
            .set("udt_name", catalog.internal_type_name(base).unwrap_or_default())
            .set("dtd_identifier", "1");
        let default = domain.default.as_ref().map(|text| catalog.shown_text(text, &facts.search_path));
        let row = row.set("domain_default", default.map_or(Datum::Null, Datum::text));
        precision(row, shown).done()
    };
    all_domains(catalog).map(row).collect()
}

/// information_schema.domain_constraints
pub(super) fn domain_constraints(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for (ty, domain) in all_domains(catalog) {
        let schema = schema_name(catalog, Oid(ty.schema));
        for check in &domain.checks {
            let row = Row::of(&c::INFO_DOMAIN_CONSTRAINTS)
                .set("constraint_catalog", &*facts.database)
                .set("constraint_schema", schema.as_str())
                .set("constraint_name", &*check.name)
                .set("domain_catalog", &*facts.database)
                .set("domain_schema", schema.as_str())
                .set("domain_name", &*ty.name)
                .set("is_deferrable", "NO")
                .set("initially_deferred", "NO");
            rows.push(row.done());
        }
    }
    rows
}
