//! pg_constraint and pg_attrdef.

use cairn_sql_types::{Datum, TypeId, resolve};

use super::columns::{PG_ATTRDEF, PG_CONSTRAINT};
use super::partitions::describe_constraint;
use super::primary_constraint;
use super::row::{Row, array, attribute_numbers};
use crate::check_text::columns;
use crate::schema::{Deferral, ForeignKey, Index, IndexColumn, Oid, Relation, Table, TableKey};
use crate::snapshot::Catalog;
use crate::stored::action_letter;

/// pg_constraint
pub(super) fn constraints(catalog: &Catalog) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    // As in PostgreSQL, the keys of system tables are shown only as indexes.
    for table in catalog.tables().filter(|table| table.schema != Oid::PG_CATALOG) {
        if let TableKey::Primary { oid, name, columns } = &table.key {
            let row = constraint(table, primary_constraint(*oid), name, "p").set("conindid", *oid);
            let row = describe_constraint(catalog, table, Ok(*oid), row);
            rows.push(row.set("conkey", attribute_numbers(columns.iter().copied())).done());
        }
        for index in &table.indexes {
            if let Some(oid) = index.constraint {
                // An expression is column 0.
                let columns = index.columns.iter().map(|column| column.column().unwrap_or(usize::MAX));
                let kind = match index.primary {
                    _ if index.is_exclusion() => "x",
                    true => "p",
                    false => "u",
                };
                let mut row = constraint(table, oid, &index.name, kind).set("conindid", index.oid);
                row = describe_constraint(catalog, table, Ok(index.oid), row);
                if index.is_exclusion() {
                    row = row.set("conexclop", exclusion_operators(table, index));
                }
                rows.push(deferral(row, index.deferral).set("conkey", attribute_numbers(columns)).done());
            }
        }
        for check in &table.checks {
            let row = constraint(table, check.oid, &check.name, "c")
                .set("conbin", &*check.expression)
                .set("convalidated", !check.not_valid)
                .set("connoinherit", check.no_inherit);
            let row = describe_constraint(catalog, table, Err(&check.name), row);
            rows.push(row.set("conkey", attribute_numbers(columns(table, check).into_iter())).done());
        }
        for key in &table.foreign_keys {
            rows.push(describe_constraint(catalog, table, Ok(key.oid), foreign(catalog, table, key)).done());
        }
        for (key, parent) in super::referenced_partitions::of_table(catalog, table) {
            let row = foreign(catalog, table, &key).set("conparentid", parent).set("conislocal", false);
            rows.push(row.set("coninhcount", 1).set("connoinherit", false).done());
        }
        for own in table.triggers.iter().filter_map(|trigger| trigger.constraint.as_ref()) {
            rows.push(deferral(constraint(table, Oid(own.oid), &own.name, "t"), own.deferral()).done());
        }
    }
    // The constraints of domains have `conrelid` 0.
    if catalog.listed.contains(Oid(0)) {
        super::user_types::constraints(catalog, &mut rows);
    }
    rows
}

fn constraint(table: &Table, oid: Oid, name: &str, kind: &str) -> Row {
    Row::of(&PG_CONSTRAINT)
        .set("oid", oid)
        .set("conname", name)
        .set("connamespace", table.schema)
        .set("contype", kind)
        .set("convalidated", true)
        .set("conrelid", table.oid)
        .set("confupdtype", " ")
        .set("confdeltype", " ")
        .set("confmatchtype", " ")
        .set("conislocal", true)
        .set("connoinherit", kind != "c")
}

/// Returns the operator OIDs of an EXCLUDE constraint.
fn exclusion_operators(table: &Table, index: &Index) -> Datum {
    let operator = |(column, name): (&IndexColumn, &std::sync::Arc<str>)| {
        let ty = column.ty(table).id;
        resolve::operator(name, Some(ty), ty).map_or(Datum::Oid(0), |found| Datum::Oid(found.operator.oid))
    };
    array(TypeId::OID, 1, index.columns.iter().zip(&index.exclusion).map(operator).collect())
}

fn equality_operators(left: &[TypeId], right: &[TypeId]) -> Datum {
    let operator = |(left, right): (&TypeId, &TypeId)| {
        Datum::Oid(resolve::operator("=", Some(*left), *right).map_or(0, |found| found.operator.oid))
    };
    array(TypeId::OID, 1, left.iter().zip(right).map(operator).collect())
}

fn deferral(row: Row, deferral: Deferral) -> Row {
    row.set("condeferrable", deferral.is_deferrable()).set("condeferred", deferral == Deferral::Deferred)
}

fn foreign(catalog: &Catalog, table: &Table, key: &ForeignKey) -> Row {
    let set_columns = match key.set_on_delete.as_slice() {
        [] => Datum::Null,
        columns => attribute_numbers(columns.iter().copied()),
    };
    let types =
        |table: &Table, columns: &[usize]| columns.iter().map(|at| table.columns[*at].ty.id).collect::<Vec<_>>();
    let own = types(table, &key.columns);
    let target = catalog.table(key.target).map(|target| types(target, &key.target_columns)).unwrap_or_default();
    deferral(constraint(table, key.oid, &key.name, "f"), key.deferral)
        .set("connoinherit", !table.is_partitioned())
        .set("conpfeqop", equality_operators(&target, &own))
        .set("conppeqop", equality_operators(&target, &target))
        .set("conffeqop", equality_operators(&own, &own))
        .set("convalidated", !key.not_valid)
        .set("confdelsetcols", set_columns)
        .set("confrelid", key.target)
        .set("conindid", target_index(catalog, key))
        .set("confupdtype", action_letter(key.on_update).to_string())
        .set("confdeltype", action_letter(key.on_delete).to_string())
        .set("confmatchtype", if key.match_full { "f" } else { "s" })
        .set("conkey", attribute_numbers(key.columns.iter().copied()))
        .set("confkey", attribute_numbers(key.target_columns.iter().copied()))
}

/// Returns the unique index that a foreign key references.
pub(super) fn target_index(catalog: &Catalog, key: &ForeignKey) -> Oid {
    let Some(target) = catalog.table(key.target) else { return Oid(0) };
    match &target.key {
        TableKey::Primary { oid, columns, .. } if key.references(columns) => *oid,
        _ => {
            let covers = |index: &&std::sync::Arc<Index>| index.key().is_some_and(|key_of| key.references(&key_of));
            let index = target.indexes.iter().find(covers);
            index.map_or(Oid(0), |index| index.oid)
        }
    }
}

/// Derives the OID of a column default from its table and column, because none is stored.
pub(crate) fn default_oid(table: Oid, column: usize) -> Oid {
    Oid(table.0.wrapping_mul(2048).wrapping_add(column as u32))
}

/// Returns the OIDs of all tables that could have a default with this OID.
pub(super) fn tables_with_default(default: Oid) -> impl Iterator<Item = Oid> {
    (0..2048).map(move |lost_bits| Oid((lost_bits << 21) | (default.0 / 2048)))
}

/// pg_attrdef
pub(super) fn defaults(catalog: &Catalog) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for table in catalog.tables() {
        for (at, column) in table.columns.iter().enumerate() {
            let Some(default) = column.default.as_ref().filter(|_| column.identity.is_none()) else { continue };
            let row = Row::of(&PG_ATTRDEF)
                .set("oid", default_oid(table.oid, at))
                .set("adrelid", table.oid)
                .set("adnum", at as i32 + 1)
                .set("adbin", &**default);
            rows.push(row.done());
        }
    }
    for relation in catalog.relations() {
        let Relation::View(view) = relation else { continue };
        for (at, default) in &view.defaults {
            let row = Row::of(&PG_ATTRDEF)
                .set("oid", default_oid(view.oid, *at))
                .set("adrelid", view.oid)
                .set("adnum", *at as i32 + 1)
                .set("adbin", &**default);
            rows.push(row.done());
        }
    }
    rows
}
