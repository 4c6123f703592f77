//! pg_inherits and pg_partitioned_table, and the columns of other system relations that describe partitions.

use cairn_sql_types::{Datum, TypeId};

use super::columns::{PG_INHERITS, PG_PARTITIONED_TABLE};
use super::primary_constraint;
use super::row::{Row, array};
use crate::functions::partition::BOUND_NODE;
use crate::inheritance;
use crate::operator_family::{CLASS_HASH, hash_class};
use crate::partition::Strategy;
use crate::schema::{IndexColumn, Method, Oid, Relation, Table};
use crate::snapshot::Catalog;

/// pg_inherits
pub(super) fn inherits(catalog: &Catalog) -> Vec<Vec<Datum>> {
    let row = |relation: &Relation| {
        let row = Row::of(&PG_INHERITS).set("inhrelid", relation.identity().2).set("inhseqno", 1);
        Some(row.set("inhparent", catalog.parent_relation(relation)?).done())
    };
    let of_children = catalog.tables().flat_map(|child| {
        inheritance::parents(catalog, child).into_iter().zip(1_i32..).map(move |(parent, number)| {
            Row::of(&PG_INHERITS).set("inhrelid", child.oid).set("inhparent", parent.oid).set("inhseqno", number).done()
        })
    });
    catalog.relations().filter_map(row).chain(of_children).collect()
}

/// pg_partitioned_table
pub(super) fn partitioned_tables(catalog: &Catalog) -> Vec<Vec<Datum>> {
    let row = |table: &std::sync::Arc<Table>| {
        let key = table.partition_key()?;
        let method = if key.strategy == Strategy::Hash { Method::Hash } else { Method::Btree };
        let vector = |ty, of: &dyn Fn(&IndexColumn) -> Datum| array(ty, 0, key.columns.iter().map(of).collect());
        let position = |column: &IndexColumn| column.column().or_else(|| Some(key.hashed_column(table, column)?.0));
        let number = |column: &IndexColumn| Datum::Int2(position(column).map_or(0, |at| at as i16 + 1));
        let built_in = |column: &IndexColumn| column.operator_class(table, method).map(|own| own.oid);
        let class =
            |column: &IndexColumn| Datum::Oid(hash_class(column).or_else(|| built_in(column)).unwrap_or_default().0);
        let expressions = key.expressions().filter(|text| !text.starts_with(CLASS_HASH)).collect::<Vec<_>>().join(", ");
        let default = catalog.partition_bounds(table).and_then(|bounds| bounds.default_partition());
        let row = Row::of(&PG_PARTITIONED_TABLE)
            .set("partrelid", table.oid)
            .set("partstrat", &key.strategy.name()[..1])
            .set("partnatts", key.columns.len() as i32)
            .set("partdefid", default.unwrap_or_default())
            .set("partattrs", vector(TypeId::INT2, &number))
            .set("partclass", vector(TypeId::OID, &class))
            .set("partcollation", vector(TypeId::OID, &|column| Datum::Oid(catalog.key_collation(table, column))))
            .set("partexprs", if expressions.is_empty() { Datum::Null } else { Datum::text(expressions) });
        Some(row.done())
    };
    catalog.tables().filter_map(row).collect()
}

/// Completes the `pg_class` row of a table or index in a partition tree.
pub(super) fn describe_class(catalog: &Catalog, relation: &Relation, mut row: Row) -> Row {
    let (Relation::Table(table) | Relation::Index(table, _) | Relation::PrimaryKey(table)) = relation else {
        return row;
    };
    let is_table = matches!(relation, Relation::Table(_));
    if let Some(ty) = table.partitioning.of_type.filter(|_| is_table) {
        row = row.set("reloftype", Oid(ty.0));
    }
    if is_table && inheritance::is_parent(catalog, table.oid) {
        row = row.set("relhassubclass", true);
    }
    if table.is_partitioned() {
        row = if is_table { row.set("relkind", "p").set("relam", Oid(0)) } else { row.set("relkind", "I") };
        let oid = relation.identity().2;
        let has_child = catalog.partitions(table).iter().any(|own| is_table || own.attached_object(oid).is_some());
        row = row.set("relhassubclass", has_child);
    }
    if catalog.parent_relation(relation).is_some() {
        row = row.set("relispartition", true);
        if is_table {
            row = row.set("relpartbound", format!("{BOUND_NODE} {}}}", table.oid.0));
        }
    }
    row
}

/// Completes the `pg_constraint` row of a partition's constraint, if the parent has it too. `own` is the OID of its
/// index or foreign key; a CHECK constraint has only its name.
pub(super) fn describe_constraint(catalog: &Catalog, table: &Table, own: Result<Oid, &str>, row: Row) -> Row {
    if let Err(name) = own
        && let (count @ 1.., is_local) = inheritance::check_origin(catalog, table, name)
    {
        return row.set("conislocal", is_local).set("coninhcount", count as i32);
    }
    let Some(parent) = catalog.ancestors(table).next() else { return row };
    let inherited = match own {
        Ok(own) => table.parent_object(own).and_then(|oid| match catalog.relation_by_oid(oid) {
            Some(Relation::PrimaryKey(_)) => Some(primary_constraint(oid)),
            Some(Relation::Index(_, index)) => index.constraint,
            _ => Some(oid),
        }),
        Err(name) => parent.checks.iter().any(|check| *check.name == *name).then_some(Oid(0)),
    };
    match inherited {
        Some(oid) => {
            row.set("conparentid", oid).set("conislocal", false).set("coninhcount", 1).set("connoinherit", false)
        }
        None => row,
    }
}

impl Catalog {
    /// Returns the partitioned table or index of which a table or index is a partition.
    pub(crate) fn parent_relation(&self, relation: &Relation) -> Option<Oid> {
        match relation {
            Relation::Table(table) => table.partition_of().map(|link| link.parent),
            Relation::Index(table, _) | Relation::PrimaryKey(table) => table.parent_object(relation.identity().2),
            _ => None,
        }
    }
}
