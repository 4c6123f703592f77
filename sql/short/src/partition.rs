//! What scans, writes and DDL share for partitioned tables: partition keys of rows, partition constraints, the spaces
//! of unique keys, and the cache of per-partition plans.
//!
//! A register of a partitioned table holds the row in the parent's format. Its key is the row's key within the
//! partition, followed by the partition's OID.

use std::sync::{Arc, Mutex, PoisonError};

use cairn_base::{SpaceId, Timestamp};
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::partition::{PartitionKey, locks};
use cairn_sql_catalog::schema::{IndexColumn, IndexKey, Oid, Table, TableKey};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, SqlState};
use cairn_txn::{Lock, TableLockMode};
use rustc_hash::FxHashMap;

use crate::api::{ExecContext, Stop};
use crate::eval::Source;
use crate::index_expr::IndexExpr;
use crate::shape::{IndexRef, TableShape, decode_key};

/// Appends the OID of a row's partition to its key.
pub(crate) fn append_partition(key: &mut Vec<u8>, partition: Oid) {
    key.extend_from_slice(&partition.0.to_be_bytes());
}

/// Splits the key of a partitioned table's row into the partition's OID and the row's key there.
pub(crate) fn split_key(key: &[u8]) -> Option<(Oid, &[u8])> {
    key.split_last_chunk().map(|(key, oid)| (Oid(u32::from_be_bytes(*oid)), key))
}

/// Returns the partition and the key there of a partitioned table's row.
pub(crate) fn locate<'c, 'k>(catalog: &'c Catalog, key: &'k [u8]) -> Result<(&'c Arc<Table>, &'k [u8]), SqlError> {
    let found = split_key(key).and_then(|(oid, key)| Some((catalog.table(oid)?, key)));
    found.ok_or_else(|| SqlError::internal("row belongs to no partition"))
}

/// Returns whether the statement must [lock](locks) the partitions of this table that it reaches.
pub(crate) fn locks_partitions(exec: &ExecContext<'_>, table: &Table) -> bool {
    exec.scratch.locks_on_access && table.is_partitioned() && !table.is_distributed()
}

/// Locks a table that the statement has reached. See [`locks::lock`].
pub(crate) fn lock_reached(
    exec: &mut ExecContext<'_>,
    table: &Table,
    mode: TableLockMode,
    fixed: Option<Timestamp>,
) -> Result<(), Stop> {
    match locks::lock((&mut *exec.shard, &mut *exec.txn), exec.catalog, table, mode, fixed)? {
        Lock::Queued(ticket) => Err(Stop::Wait(ticket)),
        Lock::Granted | Lock::Skipped => Ok(()),
    }
}

/// Locks the tables that have begun to reference a written partition of `root` since the statement was planned.
pub(crate) fn lock_new_followers(
    exec: &mut ExecContext<'_>,
    (planned, root): (&Catalog, &Table),
    partition: &Table,
) -> Result<(), Stop> {
    let catalog = exec.catalog;
    if catalog.version == planned.version {
        return Ok(());
    }
    let known = planned.followers(planned.table(partition.oid).map_or(root, |own| &**own), |_| true);
    let new = catalog.followers(partition, |_| true).into_iter().filter(|oid| !known.contains(oid));
    new.filter_map(|oid| catalog.table(oid))
        .try_for_each(|own| lock_reached(exec, own, TableLockMode::RowExclusive, None))
}

/// Values that are built for a partition when a statement first reaches it, and that later executions reuse.
/// Each is valid for one catalog version.
pub(crate) struct PerPartition<T>(Mutex<FxHashMap<Oid, (u64, Arc<T>)>>);

impl<T> Default for PerPartition<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T> PerPartition<T> {
    pub(crate) fn get(
        &self,
        catalog: &Catalog,
        table: Oid,
        build: impl FnOnce() -> Result<T, SqlError>,
    ) -> Result<Arc<T>, SqlError> {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, value)) = known.get(&table).filter(|(version, _)| *version == catalog.version) {
            return Ok(value.clone());
        }
        let value = Arc::new(build()?);
        known.insert(table, (catalog.version, value.clone()));
        Ok(value)
    }
}

/// Computes the partition key of one level of a tree from the rows of any table in that tree.
pub(crate) struct KeyReader {
    parts: Vec<KeySource>,
}

enum KeySource {
    Column(usize),
    Expression(Box<IndexExpr>),
}

impl KeyReader {
    pub(crate) fn new(level: &Table, rows: &Arc<Table>, catalog: &Catalog) -> Result<Self, SqlError> {
        let part = |column: &IndexColumn| match &column.key {
            IndexKey::Column(at) => {
                let own = rows.column(&level.columns[*at].name).map(|(own, _)| KeySource::Column(own));
                own.ok_or_else(|| SqlError::internal("partition lacks a column of its parent"))
            }
            IndexKey::Expression(expression) => {
                let bound = IndexExpr::new(&expression.text, catalog, |binder, rel| {
                    binder.bound_index_expression(rows, rel, expression)
                });
                Ok(KeySource::Expression(Box::new(bound)))
            }
        };
        let columns = level.partition_key().into_iter().flat_map(|key| &key.columns);
        Ok(Self { parts: columns.map(part).collect::<Result<_, _>>()? })
    }

    pub(crate) fn values(&self, row: &Source<'_>, context: &EvalContext<'_>) -> Result<Vec<Datum>, SqlError> {
        let value = |part: &KeySource| match part {
            KeySource::Column(column) => row.column(*column),
            KeySource::Expression(expression) => expression.value(row, context),
        };
        self.parts.iter().map(value).collect()
    }

    fn may_read(&self, column: usize) -> bool {
        self.parts.iter().any(|part| !matches!(part, KeySource::Column(own) if *own != column))
    }
}

/// The condition that a partition's rows satisfy: each ancestor routes them towards it.
pub(crate) struct PartitionConstraint {
    /// Each ancestor with its key, and the partition of it to which the rows belong.
    levels: Vec<(Arc<Table>, KeyReader, Oid)>,
}

impl PartitionConstraint {
    /// Returns `None` if the table is not a partition.
    pub(crate) fn of(table: &Arc<Table>, catalog: &Catalog) -> Result<Option<Box<Self>>, SqlError> {
        let (mut levels, mut below) = (Vec::new(), table.oid);
        for ancestor in catalog.ancestors(table) {
            levels.push((ancestor.clone(), KeyReader::new(ancestor, table, catalog)?, below));
            below = ancestor.oid;
        }
        Ok((!levels.is_empty()).then(|| Box::new(Self { levels })))
    }

    pub(crate) fn holds(
        &self,
        row: &Source<'_>,
        catalog: &Catalog,
        context: &EvalContext<'_>,
    ) -> Result<bool, SqlError> {
        for (ancestor, key, expected) in &self.levels {
            if catalog.partition_for(ancestor, &key.values(row, context)?)?.is_none_or(|own| own.oid != *expected) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns whether a change of this column can violate the constraint.
    pub(crate) fn may_read(&self, column: usize) -> bool {
        self.levels.iter().any(|(_, key, _)| key.may_read(column))
    }
}

/// Returns the OID of an index or of the primary key.
pub(crate) fn index_oid(shape: &TableShape, which: IndexRef) -> Oid {
    match (shape.index(which), &shape.table.key) {
        (Some(own), _) => own.index.oid,
        (None, TableKey::Primary { oid, .. }) => *oid,
        (None, TableKey::RowId) => Oid::default(),
    }
}

/// Returns the index of a partition that is attached to this one of an ancestor. There is none between CREATE INDEX ON
/// ONLY and ALTER INDEX ATTACH PARTITION.
pub(crate) fn attached_index(catalog: &Catalog, partition: &Table, index: Oid) -> Result<Oid, SqlError> {
    catalog.inherited_object(partition, index).ok_or_else(|| {
        let name = catalog.relation_by_oid(index).map(|index| index.identity().1).unwrap_or_default();
        let message = format!("partition \"{}\" has no index that is attached to index \"{name}\"", partition.name);
        SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
    })
}

/// Returns the space of a partition that stores the entries of a partitioned table's unique key.
pub(crate) fn partition_space(
    catalog: &Catalog,
    (shape, which): (&TableShape, IndexRef),
    partition: &Table,
) -> Result<SpaceId, SqlError> {
    let index = attached_index(catalog, partition, index_oid(shape, which))?;
    Ok(partition.index(index).map_or(partition.space, |index| index.space))
}

/// Returns the space in which a unique key would be stored, or `None` if no partition accepts it.
#[inline]
pub(crate) fn key_space(
    catalog: &Catalog,
    (shape, which): (&TableShape, IndexRef),
    key: &[u8],
) -> Result<Option<SpaceId>, SqlError> {
    match shape.table.is_partitioned() {
        false => Ok(Some(shape.space(which))),
        true => routed_key_space(catalog, (shape, which), key, &mut Vec::new()),
    }
}

/// A unique key contains the partition key of every level, so its values suffice for routing. `path` receives
/// the partition of each level.
pub(crate) fn routed_key_space(
    catalog: &Catalog,
    (shape, which): (&TableShape, IndexRef),
    key: &[u8],
    path: &mut Vec<Oid>,
) -> Result<Option<SpaceId>, SqlError> {
    let (mut table, mut row) = (&shape.table, vec![Datum::Null; shape.table.columns.len()]);
    decode_key(shape.parts(which), key, &mut row)?;
    while let Some(PartitionKey { columns, .. }) = table.partition_key() {
        let value =
            |own: &IndexColumn| shape.table.column(own.name(table)).map_or(Datum::Null, |(at, _)| row[at].clone());
        let values: Vec<Datum> = columns.iter().map(value).collect();
        let Some(partition) = catalog.partition_for(table, &values)? else { return Ok(None) };
        path.push(partition.oid);
        table = partition;
    }
    partition_space(catalog, (shape, which), table).map(Some)
}
