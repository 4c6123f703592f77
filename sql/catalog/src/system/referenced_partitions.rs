//! The constraints that PostgreSQL adds to a foreign key for each partition of the referenced table. Cairn enforces only
//! the key itself, and derives these for the system relations.

use std::sync::Arc;

use crate::functions::constraint_by_name;
use crate::generated_names::{join_column_names, make_object_name};
use crate::partition::ColumnMap;
use crate::schema::{ForeignKey, Oid, Table};
use crate::snapshot::Catalog;

/// The first OID of a derived constraint, above those of primary keys.
pub(super) const FIRST_OID: u32 = 0xe000_0000;

/// Returns the OID of the constraint by which a key references its target, or a partition of that table.
pub(super) fn constraint_oid(key: &ForeignKey, referenced: Oid) -> Oid {
    // Fibonacci hashing spreads the keys, and the partitions of one key never collide.
    let offset = (key.oid.0.wrapping_mul(0x9e37_79b9) >> 4).wrapping_add(referenced.0);
    if referenced == key.target { key.oid } else { Oid(FIRST_OID | (offset % (1 << 28))) }
}

/// Returns the constraint above that one.
pub(super) fn parent_oid(key: &ForeignKey, referenced: &Table) -> Option<Oid> {
    referenced.partition_of().filter(|_| referenced.oid != key.target).map(|link| constraint_oid(key, link.parent))
}

/// Returns a key as it references its target, or a partition of that table.
pub(super) fn retargeted(key: &ForeignKey, target: &Arc<Table>, referenced: &Arc<Table>) -> ForeignKey {
    let target_columns = ColumnMap::new(target, referenced).positions(&key.target_columns);
    ForeignKey { oid: constraint_oid(key, referenced.oid), target: referenced.oid, target_columns, ..key.clone() }
}

/// Returns the derived constraints of a referencing table, each with the OID of its parent.
pub(super) fn of_table(catalog: &Catalog, table: &Table) -> Vec<(ForeignKey, Oid)> {
    matching(catalog, table, None)
}

/// Returns the derived constraint with this OID, and its table.
pub(crate) fn find(catalog: &Catalog, oid: Oid) -> Option<(&Arc<Table>, ForeignKey)> {
    let mut tables = catalog.tables().take_while(|_| oid.0 >= FIRST_OID);
    tables.find_map(|table| Some((table, matching(catalog, table, Some(oid)).pop()?.0)))
}

fn matching(catalog: &Catalog, table: &Table, wanted: Option<Oid>) -> Vec<(ForeignKey, Oid)> {
    let (mut found, mut numbers) = (Vec::new(), std::collections::BTreeMap::<String, u32>::new());
    for key in table.foreign_keys.iter().filter(|key| table.parent_object(key.oid).is_none()) {
        let Some(target) = catalog.table(key.target).filter(|target| target.is_partitioned()) else { continue };
        let columns = join_column_names(key.columns.iter().map(|at| &*table.columns[*at].name));
        let number = numbers.entry(make_object_name(&table.name, &columns, "fkey")).or_default();
        let names = std::iter::repeat_with(|| {
            let label = if *number == 0 { "fkey".to_owned() } else { format!("fkey{number}") };
            *number += 1;
            make_object_name(&table.name, &columns, &label)
        });
        let free = names.filter(|name| constraint_by_name(table, name).is_none());
        for (partition, name) in catalog.descendants(target).into_iter().zip(free) {
            if wanted.is_none_or(|oid| oid == constraint_oid(key, partition.oid)) {
                let own = ForeignKey { name: name.into(), ..retargeted(key, target, partition) };
                found.push((own, parent_oid(key, partition).unwrap_or_default()));
            }
        }
    }
    found
}
