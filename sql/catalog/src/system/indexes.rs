//! pg_index, pg_opclass, and the columns of indexes.

use cairn_sql_types::{Datum, Type, TypeId};

use super::columns::{PG_INDEX, PG_OPCLASS};
use super::row::{Row, array};
use crate::functions::OWNER;
use crate::notes::ReplicaIdentity;
use crate::operator_class;
use crate::schema::{Index, IndexColumn, IndexKey, Oid, Relation, Table};
use crate::snapshot::Catalog;

/// pg_index
pub(super) fn indexes(catalog: &Catalog) -> Vec<Vec<Datum>> {
    let rows = catalog.relations().filter_map(|relation| match relation {
        Relation::Index(table, index) => Some(index_row(catalog, table, index).done()),
        Relation::PrimaryKey(table) => {
            let columns = table.primary_key().iter().map(|column| IndexColumn::ascending(*column)).collect();
            let (_, name, oid) = relation.identity();
            let index = Index { oid, name, columns, unique: true, primary: true, ..Index::default() };
            Some(index_row(catalog, table, &index).done())
        }
        _ => None,
    });
    rows.collect()
}

fn index_row(catalog: &Catalog, table: &Table, index: &Index) -> Row {
    let number = |column: usize| Datum::Int2(column as i16 + 1);
    let keys = index.columns.iter().map(|column| column.column().map_or(Datum::Int2(0), number));
    let keys = keys.chain(index.include.iter().map(|column| number(*column))).collect::<Vec<_>>();
    let option = |column: &IndexColumn| i16::from(column.descending) | (i16::from(column.nulls_first) << 1);
    let options = index.columns.iter().map(|column| Datum::Int2(option(column))).collect();
    let collation = |column: &IndexColumn| catalog.key_collation(table, column);
    let collations = index.columns.iter().map(|column| Datum::Oid(collation(column))).collect();
    let class = |column: &IndexColumn| column.operator_class(table, index.method).map_or(0, |class| class.oid.0);
    let classes = index.columns.iter().map(|column| Datum::Oid(class(column))).collect();
    let expressions: Vec<&str> = index.columns.iter().filter_map(expression).collect();
    Row::of(&PG_INDEX)
        .set("indexrelid", index.oid)
        .set("indrelid", table.oid)
        .set("indnatts", keys.len() as i32)
        .set("indnkeyatts", index.columns.len() as i32)
        .set("indisunique", index.unique)
        .set("indisexclusion", index.is_exclusion())
        .set("indnullsnotdistinct", index.nulls_equal)
        .set("indisprimary", index.primary)
        .set("indisclustered", table.clustered_on == Some(index.oid))
        .set("indisreplident", table.replica_identity == ReplicaIdentity::Index(index.oid.0))
        .set("indimmediate", !index.deferral.is_deferrable())
        .set("indisvalid", catalog.is_index_valid(table, index.oid))
        .set("indisready", true)
        .set("indislive", true)
        .set("indkey", array(TypeId::INT2, 0, keys))
        .set("indcollation", array(TypeId::OID, 0, collations))
        .set("indclass", array(TypeId::OID, 0, classes))
        .set("indoption", array(TypeId::INT2, 0, options))
        .set("indexprs", if expressions.is_empty() { Datum::Null } else { Datum::text(expressions.join(", ")) })
        .set("indpred", index.predicate.as_deref().map_or(Datum::Null, Datum::text))
}

fn expression(column: &IndexColumn) -> Option<&str> {
    match &column.key {
        IndexKey::Column(_) => None,
        IndexKey::Expression(expression) => Some(&expression.text),
    }
}

/// Returns the names and types of an index's columns, as pg_attribute shows them.
pub(super) fn index_columns(table: &Table, index: &Index) -> impl Iterator<Item = (String, Type)> {
    let included = index.include.iter().map(|column| table.columns[*column].ty);
    let types = index.columns.iter().map(|column| column.ty(table)).chain(included);
    index.column_names(table).into_iter().zip(types)
}

/// pg_opclass
pub(super) fn operator_classes(catalog: &Catalog) -> Vec<Vec<Datum>> {
    let row = |class: &crate::operator_class::OperatorClass| {
        Row::of(&PG_OPCLASS)
            .set("oid", class.oid)
            .set("opcmethod", class.method.oid())
            .set("opcname", class.name)
            .set("opcnamespace", Oid::PG_CATALOG)
            .set("opcowner", OWNER)
            .set("opcfamily", class.family)
            .set("opcintype", class.input)
            .set("opcdefault", class.default)
            .set("opckeytype", Oid(class.key))
            .done()
    };
    let there = |class: &&operator_class::OperatorClass| catalog.has_extension(class.extension());
    operator_class::all().filter(there).map(row).collect()
}

/// Formats storage parameters for `pg_class.reloptions`.
pub(super) fn options(options: &[(String, String)]) -> Datum {
    if options.is_empty() {
        return Datum::Null;
    }
    array(TypeId::TEXT, 1, options.iter().map(|(name, value)| Datum::text(format!("{name}={value}"))).collect())
}
