//! The locks that a running statement takes on the partitions that it reaches.
//!
//! The statement has locked only the table that it names, so a partition may have changed since it was planned. It
//! therefore finds its partitions in the current catalog, and finds them again after each wait.
//!
//! ATTACH PARTITION does not exclude the users of the parent. Older snapshots do not see the new partition, and a
//! serializable scan that might have reached it conflicts with it, as with an insertion.

use std::sync::Arc;

use cairn_base::Timestamp;
use cairn_sql_types::comparison::Comparison;
use cairn_sql_types::{Datum, SqlError};
use cairn_txn::{Conflict, EngineError, Isolation, Lock, Shard, TableLockMode, TableLockTag, Txn, TxnError, Wait};

use super::{KeyName, Restriction};
use crate::changes::{compatible_table, has_exclusive_change, is_visible, unharmed_table};
use crate::schema::{Distribution, Oid, Table};
use crate::snapshot::Catalog;
use crate::spaces::{COUNTERS, table_lock_key};

/// Returns the lock of a table.
#[inline]
pub fn tag(catalog: &Catalog, table: Oid) -> TableLockTag {
    TableLockTag { space: catalog.home.objects, key: table_lock_key(table) }
}

/// Locks a table of the current catalog, and advances the snapshot past any change that it cannot ignore. `fixed` is
/// the snapshot of a scan that does not follow that of the transaction.
pub fn lock(
    (shard, txn): (&mut Shard, &mut Txn),
    catalog: &Catalog,
    table: &Table,
    mode: TableLockMode,
    fixed: Option<Timestamp>,
) -> Result<Lock, TxnError> {
    if fixed.is_some_and(|at| has_exclusive_change(catalog, table.oid, at)) {
        return Err(TxnError::Serialization(Conflict::ConcurrentUpdate));
    }
    let at = txn.snapshot();
    let usable_table = if txn.isolation() == Isolation::RepeatableRead { unharmed_table } else { compatible_table };
    let keeps_snapshot = usable_table(catalog, table.oid, at).is_some()
        && (mode != TableLockMode::RowExclusive || table.indexes.iter().all(|index| is_visible(index, at)));
    match keeps_snapshot {
        true => tag(catalog, table.oid).lock_at_snapshot(shard, txn, mode, Wait::Wait),
        false => tag(catalog, table.oid).lock(shard, txn, mode, Wait::Wait),
    }
}

/// Returns whether other coordinators or cross-shard foreign keys may use a table. They take no locks on partitions.
pub fn is_used_by_shards(catalog: &Catalog, table: &Table) -> bool {
    let referencing = table.referenced_by.iter().filter_map(|(other, _)| catalog.table(*other));
    let incoming = referencing.flat_map(|other| &other.foreign_keys).filter(|key| key.target == table.oid);
    table.is_distributed()
        || table.distribution == Distribution::Globally
        || incoming.chain(&table.foreign_keys).any(|key| key.apart)
}

/// Returns the key that stands for a table's list of partitions in read sets. The counters space has no such row.
pub(crate) fn list_key(catalog: &Catalog, table: Oid) -> Vec<u8> {
    [b"partitions.".as_slice(), &catalog.home.database.0.to_be_bytes(), &table.0.to_be_bytes()].concat()
}

/// The partitions that a scan reaches after pruning.
#[derive(Default)]
pub struct Reached<'a> {
    /// Those that are partitioned themselves, each before its own partitions.
    pub(super) inner: Vec<&'a Arc<Table>>,
    /// Those with rows, in bound order.
    pub leaves: Vec<&'a Arc<Table>>,
}

impl<'a> Reached<'a> {
    /// Prunes like [`Catalog::prune`].
    pub fn of(
        catalog: &'a Catalog,
        table: &Table,
        restrictions: &[Restriction],
        operands: &[Datum],
    ) -> Result<Self, SqlError> {
        let mut reached = Self::default();
        super::prune::add_reached(catalog, table, restrictions, operands, &mut reached)?;
        Ok(reached)
    }

    /// Returns all of them, in lock order.
    pub fn tables(&self) -> impl Iterator<Item = &'a Arc<Table>> {
        self.inner.iter().chain(&self.leaves).copied()
    }

    /// Adds the lists of partitions to the read set, unless the scan has found the only partition that can match.
    pub fn record_read(
        &self,
        (shard, txn): (&Shard, &Txn),
        catalog: &Catalog,
        table: &Table,
        restrictions: &[Restriction],
    ) -> Result<(), TxnError> {
        let is_equated = |name: KeyName| {
            restrictions
                .iter()
                .any(|own| matches!(own, Restriction::Compare(key, Comparison::Equal, _) if *key == name))
        };
        if txn.isolation() != Isolation::Serializable {
            return Ok(());
        }
        for level in self.inner.iter().map(|own| &***own).chain([table]) {
            let mut columns = level.partition_key().into_iter().flat_map(|key| &key.columns);
            let mut below = self.tables().filter_map(|own| own.partition_of()).filter(|link| link.parent == level.oid);
            if columns.all(|column| is_equated(KeyName::of(level, column)))
                && below.next().is_some_and(|link| !link.bound.is_default())
                && below.next().is_none()
            {
                continue;
            }
            match shard.get(txn, COUNTERS, &list_key(catalog, level.oid), &mut Vec::new()) {
                Ok(_) | Err(TxnError::Engine(EngineError::NoSuchSpace(_))) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}
