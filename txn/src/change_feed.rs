//! The change feed. It sends committed records to caches on other threads, such as the column cache.
//!
//! ```text
//!   core                                               any thread
//!   publish(record) ---- non-blocking channel ------>  ChangeFeed::take(upto)
//!   frozen() opens the feed if it was requested  <---  SnapshotView::ask_for_feed()
//! ```
//! A view carries the feed that was open when the view was created. Every commit after [`ChangeFeed::since`] that the
//! view sees has already been sent, because a record is sent when it becomes visible and the view is created later on
//! the same core.

use std::cell::{Cell, RefCell};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};

use cairn_base::limits::MIB;
use cairn_base::{SpaceId, Timestamp};
use cairn_engine_api::Op;

use crate::record;
use crate::subscription::{ChangeSubscription, Subscriptions};

/// Maximum bytes of unread records. Above it the feed closes, and the consumer must rebuild its cache.
const WAITING_MAX: usize = 64 * MIB;

/// One committed record.
struct FeedRecord {
    at: Timestamp,
    record: Arc<[u8]>,
}

/// The receiving end of the change feed.
pub struct ChangeFeed {
    since: Timestamp,
    waiting: AtomicUsize,
    records: Mutex<Records>,
}

struct Records {
    receiver: Receiver<FeedRecord>,
    /// A received record that was newer than the last reader's snapshot.
    next: Option<FeedRecord>,
}

impl Records {
    fn next_until(&mut self, upto: Timestamp) -> Option<FeedRecord> {
        let next = self.next.take().or_else(|| self.receiver.try_recv().ok())?;
        if next.at <= upto {
            return Some(next);
        }
        self.next = Some(next);
        None
    }
}

/// One change made by a commit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Written<'a> {
    /// The row was inserted, updated or deleted.
    Row(SpaceId, &'a [u8]),
    /// The space was dropped.
    Dropped(SpaceId),
}

impl ChangeFeed {
    /// Returns the timestamp after which the feed contains every commit.
    pub fn since(&self) -> Timestamp {
        self.since
    }

    /// Consumes the unread changes up to `upto`, in commit order. `upto` must be the timestamp of a view.
    pub fn take(&self, upto: Timestamp, mut each: impl FnMut(Timestamp, Written<'_>)) {
        let mut records = self.records.lock().unwrap_or_else(PoisonError::into_inner);
        while let Some(told) = records.next_until(upto) {
            self.waiting.fetch_sub(told.record.len(), Ordering::Relaxed);
            for (_, op) in record::ops(&told.record) {
                match op {
                    Op::Put { space, key, .. } | Op::Delete { space, key } => each(told.at, Written::Row(space, key)),
                    Op::DropSpace { space } => each(told.at, Written::Dropped(space)),
                    Op::CreateSpace { .. } => {}
                }
            }
        }
    }
}

impl std::fmt::Debug for ChangeFeed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Feed").field("since", &self.since).finish_non_exhaustive()
    }
}

/// Publishes committed records to the change feed and to all subscriptions. Runs on the core.
#[derive(Default)]
pub(crate) struct ChangePublisher {
    /// Set by a reader to request a feed.
    wanted: Arc<AtomicBool>,
    /// Whether there is a feed or a subscription. Every commit reads it.
    is_open: Cell<bool>,
    open: RefCell<Option<(Sender<FeedRecord>, Arc<ChangeFeed>)>>,
    subscriptions: RefCell<Subscriptions>,
}

impl ChangePublisher {
    /// Returns the feed for a view created after the commit at `newest`, and the flag with which its reader can request
    /// one.
    pub(crate) fn feed(&self, newest: Timestamp) -> (Option<Arc<ChangeFeed>>, Arc<AtomicBool>) {
        let mut open = self.open.borrow_mut();
        if open.is_none() && self.wanted.swap(false, Ordering::Relaxed) {
            let (sender, receiver) = channel();
            let records = Mutex::new(Records { receiver, next: None });
            *open = Some((sender, Arc::new(ChangeFeed { since: newest, waiting: AtomicUsize::new(0), records })));
            self.is_open.set(true);
        }
        (open.as_ref().map(|(_, feed)| feed.clone()), self.wanted.clone())
    }

    /// Starts a subscription.
    pub(crate) fn subscribe(&self, spaces: Vec<SpaceId>) -> ChangeSubscription {
        self.is_open.set(true);
        self.subscriptions.borrow_mut().begin(spaces)
    }

    /// Delivers a newly visible record.
    #[inline]
    pub(crate) fn notify(&self, at: Timestamp, record: &Arc<[u8]>) {
        if self.is_open.get() {
            self.send(at, record);
        }
    }

    #[cold]
    fn send(&self, at: Timestamp, record: &Arc<[u8]>) {
        let mut open = self.open.borrow_mut();
        open.take_if(|(sender, feed)| {
            let waiting = feed.waiting.fetch_add(record.len(), Ordering::Relaxed) + record.len();
            sender.send(FeedRecord { at, record: record.clone() }).is_err() || waiting > WAITING_MAX
        });
        let has_subscriptions = self.subscriptions.borrow_mut().notify(at, record);
        self.is_open.set(has_subscriptions || open.is_some());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::RecordWriter;

    fn record(space: u32, key: &[u8]) -> Arc<[u8]> {
        let mut writer = RecordWriter::new(RecordWriter::put_len(key.len(), 0));
        writer.put(SpaceId(space), key, b"");
        writer.finish(Timestamp(1))
    }

    fn taken(feed: &ChangeFeed, upto: u64) -> Vec<(u64, Vec<u8>)> {
        let mut all = Vec::new();
        feed.take(Timestamp(upto), |at, written| match written {
            Written::Row(_, key) => all.push((at.0, key.to_vec())),
            Written::Dropped(_) => panic!("nothing was dropped"),
        });
        all
    }

    #[test]
    fn a_reader_gets_what_its_view_sees() {
        let publisher = ChangePublisher::default();
        publisher.notify(Timestamp(1), &record(1, b"before"));
        let (none, wanted) = publisher.feed(Timestamp(1));
        assert!(none.is_none(), "no feed was requested");
        wanted.store(true, Ordering::Relaxed);
        let feed = publisher.feed(Timestamp(1)).0.expect("a feed was requested");
        assert_eq!(feed.since(), Timestamp(1));
        assert!(taken(&feed, 9).is_empty());
        publisher.notify(Timestamp(2), &record(1, b"a"));
        publisher.notify(Timestamp(4), &record(1, b"b"));
        assert_eq!(taken(&feed, 3), [(2, b"a".to_vec())]);
        assert_eq!(taken(&feed, 3), []);
        publisher.notify(Timestamp(5), &record(1, b"c"));
        assert_eq!(taken(&feed, 5), [(4, b"b".to_vec()), (5, b"c".to_vec())]);
    }

    #[test]
    fn a_feed_without_a_consumer_is_closed() {
        let publisher = ChangePublisher::default();
        publisher.feed(Timestamp(0)).1.store(true, Ordering::Relaxed);
        let feed = publisher.feed(Timestamp(0)).0.expect("a feed was requested");
        let large = record(1, &vec![7; MIB]);
        (1..70).for_each(|at| publisher.notify(Timestamp(at), &large));
        assert!(publisher.feed(Timestamp(70)).0.is_none(), "it has ended");
        assert_eq!(taken(&feed, 100).len(), 64, "what came before its end is there");
    }
}
