//! Fast-path gate. While it is open, reader cores send single-shard statements directly to the shards of this server,
//! without involving the primary core.
//!
//! ```text
//!   primary core                                            reader core
//!   no statement would have to wait: opens the gate ------> takes a permit, sends the statement
//!   pending commit notification, distributed snapshot
//!   or table lock: closes the gate -----------------------> sends nothing; discards reads in flight
//!   after a table lock, waits <---------------------------- until the writes in flight have ended
//! ```
//!
//! On the primary core, a statement waits for commit notifications and distributed snapshots only before it is sent. A
//! statement that is sent while none is pending is therefore equally safe. The only thing that a statement holds until
//! it ends is its table lock, and a permit replaces that lock.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Instant;

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::spaces::table_lock_key;
use cairn_sql_types::SqlError;
use cairn_txn::{Access, Isolation, Lock, LockMode, Shard, Txn, Wait};
use tokio::sync::Notify;

use super::news::{Knows, Rows};
use crate::core::Core;
use crate::session::Session;

/// The gate, shared by all cores. Only the primary core opens and closes it.
#[derive(Debug, Default)]
pub(crate) struct Clearance {
    /// A generation counter, which is odd while the gate is open.
    turn: AtomicU64,
    /// Number of fast-path writes in flight.
    changes: AtomicUsize,
    quiet: Notify,
}

/// The permit for one fast-path statement.
pub(super) struct Pass<'a> {
    clearance: &'a Clearance,
    turn: u64,
    changes: bool,
}

impl Clearance {
    fn is_given(&self) -> bool {
        self.turn.load(Ordering::SeqCst) % 2 == 1
    }

    fn give(&self) {
        self.turn.fetch_or(1, Ordering::SeqCst);
    }

    /// Closes the gate: no further fast-path statement starts.
    pub(super) fn withdraw(&self) {
        if self.is_given() {
            self.turn.fetch_add(1, Ordering::SeqCst);
        }
    }

    /// Returns a permit, or `None` if the gate is closed.
    pub(super) fn pass(&self, changes: bool) -> Option<Pass<'_>> {
        // Increment before reading the generation: if this statement misses the closing of the gate, the primary core
        // sees the count.
        if changes {
            self.changes.fetch_add(1, Ordering::SeqCst);
        }
        Some(Pass { clearance: self, turn: self.turn.load(Ordering::SeqCst), changes })
            .filter(|pass| pass.turn % 2 == 1)
    }

    /// Waits, after the gate has been closed, until no fast-path write is in flight.
    async fn until_quiet(&self) {
        loop {
            let quiet = self.quiet.notified();
            if self.changes.load(Ordering::SeqCst) == 0 {
                return;
            }
            quiet.await;
        }
    }
}

impl Pass<'_> {
    /// Returns whether the gate has stayed open since the permit was issued.
    pub(super) fn still_holds(&self) -> bool {
        self.clearance.turn.load(Ordering::SeqCst) == self.turn
    }
}

impl Drop for Pass<'_> {
    fn drop(&mut self) {
        if self.changes && self.clearance.changes.fetch_sub(1, Ordering::SeqCst) == 1 && !self.clearance.is_given() {
            self.clearance.quiet.notify_waiters();
        }
    }
}

/// Returns whether fast-path statements can access rows of this table.
fn is_out(table: &Table) -> bool {
    !table.clusters.is_empty() || !table.copies.is_empty()
}

impl Core {
    /// Returns the gate that reader cores check before each fast-path statement.
    pub(crate) fn clearance(&self) -> &Arc<Clearance> {
        &self.undertakings.news.clearance
    }

    /// Opens the gate, unless a statement would currently have to wait. Returns whether it is open.
    pub(crate) fn give_clearance(&self) -> bool {
        if !self.clearance().is_given() && self.shards_know_all() && self.tables_are_free() {
            self.clearance().give();
        }
        self.clearance().is_given()
    }

    fn shards_know_all(&self) -> bool {
        let (undertakings, tiers) = (&self.undertakings, self.far_tiers());
        let (news, running) = (&undertakings.news, undertakings.running.borrow());
        let mut shards = tiers.iter().flat_map(|tier| &tier.clusters).filter(|(name, _)| self.services.has_shard(name));
        undertakings.doubts.are_none()
            && undertakings.moments.try_write().is_ok()
            && undertakings.seen.get() <= self.waits.durable_now()
            && shards.all(|(name, _)| news.knows(name, news.count.get(), &Rows::any(), &running) == Knows::All)
    }

    /// Returns whether a statement could lock, without waiting, every table that the fast path can access.
    fn tables_are_free(&self) -> bool {
        let databases = self.databases.borrow();
        let are_free = |shard: &mut Shard, txn: &mut Txn| {
            databases.values().all(|database| {
                database.catalog().tables().filter(|table| is_out(table)).all(|table| {
                    let (space, key) = (database.home.objects, table_lock_key(table.oid));
                    matches!(
                        shard.lock_constraint(txn, space, &key, LockMode::KeyShare, Wait::NoWait),
                        Ok(Lock::Granted)
                    )
                })
            })
        };
        self.with_shard(|shard| {
            let Ok(mut txn) = shard.begin(Isolation::ReadCommitted, Access::ReadWrite) else { return false };
            let free = shard.begin_statement(&mut txn).is_ok() && are_free(shard, &mut txn);
            shard.abort(txn);
            free
        })
    }
}

impl Session {
    /// Closes the gate and waits for fast-path writes after the transaction has locked a table exclusively. Fast-path
    /// statements take no table locks on the coordinator.
    pub(crate) async fn shut_out_errands(&self, table: Oid, deadline: Option<Instant>) -> Result<(), SqlError> {
        if !self.database.catalog().table(table).is_some_and(|table| is_out(table)) {
            return Ok(());
        }
        self.core.clearance().withdraw();
        self.interruptible(deadline, self.core.clearance().until_quiet()).await
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;
    use crate::far::news::News;

    #[test]
    fn a_pass_ends_with_the_clearance_that_it_was_taken_under() {
        let clearance = Clearance::default();
        assert!(clearance.pass(false).is_none());
        clearance.give();
        let pass = clearance.pass(false).expect("it is given");
        clearance.give();
        assert!(pass.still_holds());
        clearance.withdraw();
        clearance.withdraw();
        assert!(clearance.pass(true).is_none());
        clearance.give();
        assert!(!pass.still_holds());
    }

    #[test]
    fn a_shard_that_lacks_news_is_sent_no_errand() {
        let news = News::default();
        news.clearance.give();
        news.owe(&[], "committed", Rows::any());
        assert!(news.clearance.pass(false).is_none());
        news.clearance.give();
        news.distrust("cores/1");
        assert!(news.clearance.pass(false).is_none());
    }

    #[test]
    fn home_waits_for_changes_and_not_for_reads() {
        let clearance = Clearance::default();
        clearance.give();
        let (_read, change) = (clearance.pass(false), clearance.pass(true));
        clearance.withdraw();
        let mut quiet = Box::pin(clearance.until_quiet());
        assert!(quiet.as_mut().now_or_never().is_none());
        drop(change);
        assert!(quiet.now_or_never().is_some());
    }
}
