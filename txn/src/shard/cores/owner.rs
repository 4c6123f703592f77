//! The owner's side: publishing its state, and committing or adopting the transactions of workers.

use std::sync::{Arc, PoisonError};

use cairn_base::{Timestamp, fault};

use super::detached::open_snapshots;
use super::{CommitRequest, DetachedTxn, Positions, Published, Role, SharedShard};
use crate::error::TxnError;
use crate::read_watermark::ReadWatermark;
use crate::shard::{Commit, Shard};
use crate::sync::RwLock;
use crate::sync::atomic::{AtomicU64, Ordering};
use crate::txn::Txn;
use crate::window::Window;

/// The operations of a shard that has workers.
#[derive(Debug)]
pub struct Owner;

#[derive(Debug)]
pub(in crate::shard) struct OwnerState {
    shared: Arc<SharedShard>,
    /// The number of sessions on workers. Without any, the owner publishes nothing.
    visitors: usize,
    /// Set while it commits several requests, which it publishes together.
    is_in_batch: bool,
}

impl Owner {
    /// Makes a shard the owner for the workers of `watermark`.
    pub fn share(shard: &mut Shard, watermark: Arc<ReadWatermark>) -> Arc<SharedShard> {
        let published = Published { window: Window::new_copy(), positions: Positions::of(shard), poisoned: None };
        let shared = Arc::new(SharedShard {
            watermark: Arc::clone(&watermark),
            locks: Arc::clone(shard.locks.table()),
            capture: shard.change_capture.shared(),
            version: AtomicU64::new(0),
            published: RwLock::new(published),
        });
        shard.role = Role::Owner(OwnerState { shared: Arc::clone(&shared), visitors: 0, is_in_batch: false });
        shard.share(watermark);
        shared
    }

    /// Must precede a session's move to a worker.
    pub fn add_visitor(shard: &mut Shard) {
        let Role::Owner(owner) = &mut shard.role else { return };
        owner.visitors += 1;
        if owner.visitors == 1 {
            shard.publish_watermark();
        }
    }

    /// Must follow the return or the end of such a session, and the adoption of its transaction.
    pub fn remove_visitor(shard: &mut Shard) {
        let Role::Owner(owner) = &mut shard.role else { return };
        owner.visitors -= 1;
        if owner.visitors == 0 {
            // The copies must not retain records while no worker updates them.
            owner.change_published(|published| published.window = Window::new_copy());
            Self::update_horizon(shard);
        }
    }

    /// Commits or refuses each request, in order. Respond to its client when [`Commit::wait`] is durable.
    pub fn commit_all<R>(
        shard: &mut Shard,
        batch: &mut [R],
        request_of: impl Fn(&mut R) -> Option<&mut CommitRequest>,
    ) {
        shard.reap();
        Self::set_batch(shard, true);
        for request in batch.iter_mut().filter_map(&request_of) {
            request.outcome = try_commit(shard, request);
        }
        Self::set_batch(shard, false);
        // A worker that got one of the locks before this would read the row's old version, and lose an update.
        if !fault!(UnlockBeforePublication) {
            Self::publish(shard);
        }
        for request in batch.iter_mut().filter_map(&request_of).filter(|request| request.outcome.is_some()) {
            shard.locks.release_to(&mut request.txn.state().locks, 0, &mut shard.events);
        }
    }

    /// Continues a worker's transaction on the owner.
    pub fn adopt(shard: &mut Shard, mut detached: DetachedTxn) -> Txn {
        let mut state = detached.state.take().expect("a detached transaction has a state until a core takes it");
        for (at, is_tracked) in open_snapshots(&state) {
            if is_tracked { &mut shard.tracked } else { &mut shard.plain }.add(at);
            detached.shared.watermark.close_snapshot(detached.core, at, is_tracked);
        }
        // The credit is from a time when the engine may have had more room.
        state.drop_credit();
        Txn::new(state, &shard.orphans)
    }

    /// Returns whether any session is on a worker.
    #[inline]
    pub(in crate::shard) fn has_visitors(shard: &Shard) -> bool {
        matches!(&shard.role, Role::Owner(owner) if owner.visitors > 0)
    }

    /// Lets the workers see the newest commit and the progress of the log and the engines.
    #[inline]
    pub(in crate::shard) fn publish(shard: &Shard) {
        if let Role::Owner(owner @ OwnerState { visitors: 1.., is_in_batch: false, .. }) = &shard.role {
            owner.change_published(|published| {
                published.window.follow(&shard.store.window);
                published.positions = Positions::of(shard);
                published.poisoned.clone_from(&shard.poisoned);
            });
        }
    }

    /// Tells the window which commits the workers need. The published state must be current.
    pub(in crate::shard) fn update_horizon(shard: &mut Shard) {
        let horizon: Timestamp = match &shard.role {
            Role::Owner(owner) if owner.visitors > 0 => owner.shared.watermark.window_horizon(shard.durable.at),
            _ => Timestamp::MAX,
        };
        if shard.store.window.set_worker_horizon(horizon) {
            shard.store.window.retain_for(&shard.tracked, &shard.shared_clock);
        }
    }

    fn set_batch(shard: &mut Shard, is_in_batch: bool) {
        let Role::Owner(owner) = &mut shard.role else { panic!("only an owner gets requests") };
        owner.is_in_batch = is_in_batch;
    }
}

impl OwnerState {
    #[inline(never)]
    fn change_published(&self, change: impl FnOnce(&mut Published)) {
        let mut published = self.shared.published.write().unwrap_or_else(PoisonError::into_inner);
        change(&mut published);
        self.shared.version.fetch_add(1, Ordering::Release);
    }
}

/// Returns `None` if anything prevents the commit. The transaction then meets that again once it has moved here, where
/// its session can wait, replay or explain.
fn try_commit(shard: &mut Shard, request: &mut CommitRequest) -> Option<Result<Commit, TxnError>> {
    let record = request.record.take()?;
    let is_possible = shard.poisoned.is_none()
        && shard.undecided.is_empty()
        && record.ops_bytes() <= shard.config.batch_bytes_max
        && shard.store.check_written(&record).is_ok()
        && (fault!(OwnerTrustsWorker) || shard.validation().validate(request.txn.state()).is_ok());
    let at: Timestamp = is_possible.then(|| shard.next_timestamp())?;
    match shard.submit_encoded(record, at) {
        Ok((bytes, contents, index)) => {
            request.txn.close_snapshots();
            shard.publish(bytes, Some(contents), at, index);
            shard.stats.commits += 1;
            Some(Ok(Commit { at, wait: Some(index), wrote: true }))
        }
        Err(error) => shard.poisoned.is_some().then_some(Err(error)),
    }
}
