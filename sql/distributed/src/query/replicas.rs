//! The choice of the shard whose replica of a global table a statement reads.

use std::sync::Arc;

use cairn_sql_binder::TableUse;
use cairn_sql_binder::utility::IsolationLevel;
use cairn_sql_catalog::schema::Table;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_txn::Access;

use crate::participant::pool::DistributedState;
use crate::state::RemoteStateExt;

/// Returns whether a replica can serve this use of a table on the catalog shard.
pub(crate) fn can_read_replica(table: &Table, used: &TableUse) -> bool {
    !(table.copies.is_empty() || used.write || used.locked)
}

/// Returns the shard on which a coordinator reads a global table: a participant, else its own shard, else any. A
/// participant that joined before the replica was filled may not see its rows.
pub(crate) fn shard_with_replica(core: &Core, state: &DistributedState, table: &Table) -> Option<Arc<str>> {
    let own = core.own_shard().map(|(name, _)| name);
    let current = table.copies.iter().filter(|shard| {
        state.can_use_shard(shard) && !state.began_before(table.rewritten_at, std::slice::from_ref(*shard))
    });
    current.min_by_key(|shard| (!state.has_participant_on(shard), own.as_ref() != Some(*shard))).cloned()
}

/// Returns the shard for a query of global tables only. The catalog shard reads its own rows, unless that would force a
/// SERIALIZABLE transaction on one per-core shard into two-phase commit.
pub(crate) fn shard_for_global_query(backend: &Backend, prepared: &Prepared) -> Option<Arc<str>> {
    let (catalog, active) = (backend.catalog(), backend.state.active_ref()?);
    let tables = prepared.tables().iter().filter_map(|used| catalog.table(used.table));
    let shard =
        shard_with_replica(&backend.core, backend.remote_state.get(), tables.max_by_key(|table| table.rewritten_at)?)?;
    let saves_prepare = || {
        (active.isolation, active.access) == (IsolationLevel::Serializable, Access::ReadWrite)
            && !(active.txn.has_reads() || active.txn.has_writes())
            && backend.call_depth() == 0
            && backend.core.services.has_shard(&shard)
            && backend.remote_state.get().has_participant_on(&shard)
    };
    (backend.core.is_coordinator() || saves_prepare()).then_some(shard)
}
