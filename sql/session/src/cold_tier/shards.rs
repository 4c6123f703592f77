//! Overflow on other replica sets. The catalog leader asks them for their memory, and chooses among the tables of the
//! fullest one. Their writers do not wait for the move.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::{Duration, Instant};

use cairn_sql_catalog::functions::OWNER;
use cairn_sql_distributed::query::memory::{MemoryWatch, refresh_usage};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::core::Core;

use super::overflow::Overflow;
use super::{MemtxTable, SETTINGS};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The recent use of the remote tables in memtx.
#[derive(Debug, Default)]
pub(super) struct ShardOverflow {
    pub(super) overflow: Overflow,
    watch: MemoryWatch,
    next_check: Option<Instant>,
}

impl ShardOverflow {
    /// Returns the table that must move now.
    pub(super) async fn choose(
        &mut self,
        core: &Rc<Core>,
        is_ready: &dyn Fn(&MemtxTable) -> bool,
    ) -> Option<MemtxTable> {
        if !core.has_remote_tiers() || self.next_check.is_some_and(|next| core.instant() < next) {
            return None;
        }
        self.next_check = Some(core.instant() + CHECK_INTERVAL);
        let (replica_set, memory) = self.watch.fullest(core).await?;
        let is_stored = |own: &MemtxTable| own.table.clusters.contains(&replica_set);
        if !Overflow::is_high(memory) {
            // The sizes are not refreshed, so they must not cause a move.
            return self.overflow.choose(core, memory, &|_| false, is_ready);
        }
        let databases = MemtxTable::all(core, |_| true).into_iter().filter(is_stored).map(|own| own.id.0);
        for database in databases.collect::<BTreeSet<_>>() {
            let mut backend = Backend::open_internal(core, database, OWNER, &SETTINGS).ok()?;
            refresh_usage(&mut backend).await.ok()?;
        }
        self.overflow.choose(core, memory, &is_stored, is_ready)
    }
}

/// Returns the rows of a remote table, and its mean memory on one replica set.
pub(super) fn size(core: &Core, own: &MemtxTable) -> (u64, u64) {
    let Some(database) = core.databases.borrow().get(&own.id.0).cloned() else { return (0, 0) };
    let sizes = database.remote_sizes.borrow();
    let size = |space| sizes.get(&space).copied().unwrap_or_default();
    let bytes: i64 = own.table.spaces().map(|space| size(space).bytes).sum();
    (size(own.table.space).rows as u64, bytes as u64 / own.table.clusters.len() as u64)
}
