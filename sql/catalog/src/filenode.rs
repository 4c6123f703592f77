//! `pg_class.relfilenode`. As in PostgreSQL, it is a relation's OID until the first rewrite, and changes with each one.
//!
//! Afterwards it is derived from the space. The first rewrite is recorded as a comment of the reserved class
//! [`REWRITTEN`], because earlier releases can load that during a rolling upgrade.

use crate::comment::Subject;
use crate::edit::Edit;
use crate::error::CatalogError;
use crate::schema::{Oid, Relation, Table};
use crate::snapshot::Catalog;

/// The class of the comments that mark rewritten tables and indexes. No system relation shows them.
pub(crate) const REWRITTEN: Oid = Oid(0);

/// The offset from a space to its number, which is above the OIDs of all relations.
const OF_SPACE: u32 = 0x6000_0000;
/// The same for a primary key, which shares its table's space.
const OF_PRIMARY_KEY: u32 = 0x7000_0000;

fn mark(object: Oid) -> Subject {
    Subject { class: REWRITTEN, object, part: 0 }
}

/// Returns a relation's number, or `None` if it has no storage.
pub(crate) fn of(catalog: &Catalog, relation: &Relation) -> Option<Oid> {
    let oid = relation.identity().2;
    let (table, marked, number) = match relation {
        Relation::Table(table) => (table, oid, table.space.0.wrapping_add(OF_SPACE)),
        Relation::Index(table, index) => (table, oid, index.space.0.wrapping_add(OF_SPACE)),
        Relation::PrimaryKey(table) => (table, table.oid, table.space.0.wrapping_add(OF_PRIMARY_KEY)),
        Relation::Sequence(sequence) => return Some(sequence.place),
        Relation::System(system) => return (!system.view).then_some(oid),
        Relation::View(_) => return None,
    };
    // A temporary table has no catalog rows that could hold the mark.
    let is_derived = table.is_temporary() || catalog.comments.get(mark(marked)).is_some();
    (!table.is_partitioned()).then_some(if is_derived { Oid(number) } else { oid })
}

/// Marks a table and its indexes if they have new spaces. A new primary key or placement is no rewrite in PostgreSQL.
pub(crate) fn record_rewrites(edit: &mut Edit<'_>, table: &Table) -> Result<(), CatalogError> {
    let Some(old) = edit.catalog.table(table.oid).cloned() else { return Ok(()) };
    if table.is_temporary() || table.is_partitioned() || old.key != table.key || old.clusters != table.clusters {
        return Ok(());
    }
    let indexes = table.indexes.iter().filter(|new| old.index(new.oid).is_some_and(|old| old.space != new.space));
    for oid in indexes.map(|index| index.oid).chain((old.space != table.space).then_some(table.oid)) {
        if edit.catalog.comments.get(mark(oid)).is_none() {
            edit.comment(mark(oid), Some("rewritten"))?;
        }
    }
    Ok(())
}
