//! Change subscriptions. They deliver the committed writes of some spaces to a transaction on the same core, which uses
//! them to copy those spaces while they are in use.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::{Rc, Weak};
use std::sync::Arc;

use cairn_base::{SpaceId, Timestamp};
use cairn_engine_api::Op;

use crate::record::{self, Ops};

/// The writes to some spaces that were committed since [`Shard::subscribe`](crate::Shard::subscribe), in commit order.
/// Records stay in memory until they are consumed or the subscription is dropped.
#[derive(Debug)]
pub struct ChangeSubscription {
    pending: Rc<Pending>,
    /// The offset of the next operation in the first record. `None` means the first operation.
    place: Option<u32>,
}

/// The records that have not been consumed yet.
#[derive(Debug)]
struct Pending {
    spaces: Vec<SpaceId>,
    records: RefCell<VecDeque<(Timestamp, Arc<[u8]>)>>,
    /// Their total size.
    bytes: Cell<usize>,
}

impl ChangeSubscription {
    /// Returns the size of the records that it retains.
    #[doc(hidden)]
    pub fn backlog_bytes(&self) -> usize {
        self.pending.bytes.get()
    }

    /// Passes the next writes to `each` as space, key and row, where `None` is a deletion. Examines at most `most`
    /// operations and returns whether none remain. If `each` fails, the next call repeats that write.
    pub fn follow<E>(
        &mut self,
        most: usize,
        each: impl FnMut(SpaceId, &[u8], Option<&[u8]>) -> Result<(), E>,
    ) -> Result<bool, E> {
        self.follow_upto(Timestamp::MAX, most, each)
    }

    /// Like [`Self::follow`], but stops before the first write that `snapshot` does not see.
    pub fn follow_upto<E>(
        &mut self,
        snapshot: Timestamp,
        most: usize,
        mut each: impl FnMut(SpaceId, &[u8], Option<&[u8]>) -> Result<(), E>,
    ) -> Result<bool, E> {
        let mut records = self.pending.records.borrow_mut();
        for _ in 0..most {
            let Some((_, record)) = records.front().filter(|(at, _)| *at <= snapshot) else { break };
            let (op, next) = Ops::op_and_next(record, self.place);
            match op {
                _ if !self.pending.spaces.contains(&op.space()) => {}
                Op::Put { space, key, value } => each(space, key, Some(value))?,
                Op::Delete { space, key } => each(space, key, None)?,
                Op::CreateSpace { .. } | Op::DropSpace { .. } => {}
            }
            self.place = next;
            if next.is_none() {
                self.pending.bytes.update(|bytes| bytes - record.len());
                records.pop_front();
            }
        }
        Ok(records.front().is_none_or(|(at, _)| *at > snapshot))
    }
}

/// The shard's list of active subscriptions.
#[derive(Default)]
pub(crate) struct Subscriptions(Vec<Weak<Pending>>);

impl Subscriptions {
    pub(crate) fn begin(&mut self, spaces: Vec<SpaceId>) -> ChangeSubscription {
        let pending = Rc::new(Pending { spaces, records: RefCell::default(), bytes: Cell::new(0) });
        self.0.push(Rc::downgrade(&pending));
        ChangeSubscription { pending, place: None }
    }

    /// Delivers a newly visible record. Returns whether any subscription remains.
    pub(crate) fn notify(&mut self, at: Timestamp, record: &Arc<[u8]>) -> bool {
        self.0.retain(|pending| pending.strong_count() > 0);
        for pending in self.0.iter().filter_map(Weak::upgrade) {
            if record::ops(record).any(|(_, op)| pending.spaces.contains(&op.space())) {
                pending.records.borrow_mut().push_back((at, record.clone()));
                pending.bytes.update(|bytes| bytes + record.len());
            }
        }
        !self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::RecordWriter;

    /// Space, key and row.
    type Write = (u32, &'static str, Option<&'static str>);

    fn record(writes: &[Write]) -> Arc<[u8]> {
        let len = |(_, key, row): &Write| match row {
            Some(row) => RecordWriter::put_len(key.len(), row.len()),
            None => RecordWriter::delete_len(key.len()),
        };
        let mut writer = RecordWriter::new(writes.iter().map(len).sum());
        for (space, key, row) in writes {
            match row {
                Some(row) => writer.put(SpaceId(*space), key.as_bytes(), row.as_bytes()),
                None => writer.delete(SpaceId(*space), key.as_bytes()),
            }
        }
        writer.finish(Timestamp(1))
    }

    fn followed(subscription: &mut ChangeSubscription, most: usize) -> (String, bool) {
        let mut seen = String::new();
        let is_end = subscription.follow(most, |_, key, row| {
            seen += &format!("{}={} ", key.escape_ascii(), row.unwrap_or(b"gone").escape_ascii());
            Ok::<_, ()>(())
        });
        (seen, is_end.expect("nothing fails"))
    }

    #[test]
    fn writes_to_its_spaces_come_in_order_and_in_steps() {
        let mut subscriptions = Subscriptions::default();
        let mut subscription = subscriptions.begin(vec![SpaceId(1), SpaceId(3)]);
        subscriptions.notify(Timestamp(1), &record(&[(1, "a", Some("1")), (2, "b", Some("2")), (3, "c", None)]));
        subscriptions.notify(Timestamp(1), &record(&[(2, "d", Some("3"))]));
        subscriptions.notify(Timestamp(1), &record(&[(1, "a", None)]));
        assert_eq!(followed(&mut subscription, 2), ("a=1 ".to_owned(), false));
        assert_eq!(subscription.follow(9, |_, _, _| Err("busy")), Err("busy"));
        assert_eq!(followed(&mut subscription, 2), ("c=gone a=gone ".to_owned(), true));
    }

    #[test]
    fn writes_that_a_snapshot_does_not_see_stay_for_later() {
        let mut subscriptions = Subscriptions::default();
        let mut subscription = subscriptions.begin(vec![SpaceId(1)]);
        subscriptions.notify(Timestamp(5), &record(&[(1, "a", None)]));
        subscriptions.notify(Timestamp(6), &record(&[(1, "b", None)]));
        let mut keys = Vec::new();
        let is_end = subscription.follow_upto(Timestamp(5), 9, |_, key, _| {
            keys.extend_from_slice(key);
            Ok::<_, ()>(())
        });
        assert_eq!((keys, is_end), (b"a".to_vec(), Ok(true)));
        assert_eq!(followed(&mut subscription, 9), ("b=gone ".to_owned(), true));
    }

    #[test]
    fn nothing_is_kept_for_one_that_was_dropped() {
        let (mut subscriptions, record) = (Subscriptions::default(), record(&[(1, "a", None)]));
        let subscription = subscriptions.begin(vec![SpaceId(1)]);
        assert!(subscriptions.notify(Timestamp(1), &record));
        drop(subscription);
        assert!(!subscriptions.notify(Timestamp(1), &record));
        assert_eq!(Arc::strong_count(&record), 1);
    }
}
