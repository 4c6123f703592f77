//! LISTEN and NOTIFY. Notifications are delivered in commit order, once their transaction is durable.
//!
//! ```text
//!   NOTIFY ---> transaction's pending list ---COMMIT---> in flight ---durable---> queue ---> each listener, when idle
//! ```
//! All listeners read one queue, each at its own position. An entry is removed when all have read it.

use std::collections::VecDeque;
use std::rc::Rc;

use cairn_base::LogIndex;
use cairn_sql_catalog::Oid;
use cairn_sql_types::{SqlError, SqlState};
use rustc_hash::{FxHashMap, FxHashSet};
use tokio::sync::Notify;

use crate::backend::Backend;

/// The maximum size of unread notifications. PostgreSQL allows 8 GB, on disk.
const QUEUE_BYTES_MAX: usize = 256 << 20;

/// The maximum payload length, as in PostgreSQL.
const PAYLOAD_BYTES_MAX: usize = 7999;

/// The maximum length of a channel name.
const CHANNEL_BYTES_MAX: usize = 63;

/// A notification.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Notification {
    /// The sender's process ID.
    pub process: i32,
    /// The channel name.
    pub channel: String,
    /// The payload.
    pub payload: String,
}

impl Notification {
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.channel.len() + self.payload.len()
    }
}

/// A LISTEN or UNLISTEN action.
#[derive(Clone, Debug)]
pub enum ListenAction {
    /// LISTEN on this channel.
    Listen(String),
    /// UNLISTEN of this channel.
    Unlisten(String),
    /// `UNLISTEN *`.
    UnlistenAll,
}

/// A transaction's pending LISTEN, UNLISTEN and NOTIFY actions, which take effect at commit.
#[derive(Debug, Default)]
pub(crate) struct PendingNotifications {
    pub(crate) changes: Vec<ListenAction>,
    notifications: Vec<Notification>,
    seen: FxHashSet<Notification>,
    /// The size of `notifications`.
    bytes: usize,
}

/// A position in the pending actions, for savepoints.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct NotificationMark(usize, usize);

impl PendingNotifications {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.changes.is_empty() && self.notifications.is_empty()
    }

    /// Queues a notification, unless an identical one is already pending.
    pub(crate) fn push(&mut self, notification: Notification) {
        if self.seen.insert(notification.clone()) {
            self.bytes += notification.bytes();
            self.notifications.push(notification);
        }
    }

    /// Returns the size of the notifications and of their copies in `seen`.
    #[inline]
    pub(crate) fn memory_bytes(&self) -> usize {
        2 * self.bytes
    }

    pub(crate) fn mark(&self) -> NotificationMark {
        NotificationMark(self.changes.len(), self.notifications.len())
    }

    pub(crate) fn rollback_to(&mut self, mark: NotificationMark) {
        self.changes.truncate(mark.0);
        for notification in self.notifications.drain(mark.1.min(self.notifications.len())..) {
            self.bytes -= notification.bytes();
            self.seen.remove(&notification);
        }
    }
}

/// Fails with 22023 for an invalid channel name or payload.
pub(crate) fn check_notification(channel: &str, payload: &str) -> Result<(), SqlError> {
    let refused = |message: &str| Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    match () {
        () if channel.is_empty() => refused("channel name cannot be empty"),
        () if channel.len() > CHANNEL_BYTES_MAX => refused("channel name too long"),
        () if payload.len() > PAYLOAD_BYTES_MAX => refused("payload string too long"),
        () => Ok(()),
    }
}

#[derive(Debug)]
struct Listener {
    database: Oid,
    channels: FxHashSet<String>,
    /// The sequence number of its first unread notification.
    position: u64,
    signal: Rc<Notify>,
}

/// The notification queue and the listeners of all sessions.
#[derive(Debug, Default)]
pub(crate) struct NotificationQueue {
    /// Committed notifications, each batch with the log index that must be durable before delivery.
    in_flight: VecDeque<(LogIndex, Oid, Vec<Notification>)>,
    queue: VecDeque<(Oid, Notification)>,
    /// The sequence number of the first entry in the queue.
    first: u64,
    bytes: usize,
    listeners: FxHashMap<i32, Listener>,
}

impl NotificationQueue {
    /// Checks, before a commit, that the queue has room for the transaction's notifications.
    pub(crate) fn check_capacity(&self, pending: &PendingNotifications) -> Result<(), SqlError> {
        if !pending.notifications.is_empty()
            && !self.listeners.is_empty()
            && self.bytes + pending.bytes > QUEUE_BYTES_MAX
        {
            let message = "too many notifications in the NOTIFY queue";
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        Ok(())
    }

    /// Applies a committed transaction's actions. Its notifications are delivered when `index` is durable.
    pub(crate) fn commit(
        &mut self,
        process: i32,
        database: Oid,
        signal: &Rc<Notify>,
        pending: PendingNotifications,
        index: LogIndex,
    ) {
        for change in pending.changes {
            match change {
                ListenAction::Listen(channel) => {
                    let at = self.first + self.queue.len() as u64;
                    let new =
                        || Listener { database, channels: FxHashSet::default(), position: at, signal: signal.clone() };
                    self.listeners.entry(process).or_insert_with(new).channels.insert(channel);
                }
                ListenAction::Unlisten(channel) => {
                    if let Some(listener) = self.listeners.get_mut(&process) {
                        listener.channels.remove(&channel);
                        if listener.channels.is_empty() {
                            self.unlisten_all(process);
                        }
                    }
                }
                ListenAction::UnlistenAll => self.unlisten_all(process),
            }
        }
        if !pending.notifications.is_empty() {
            self.in_flight.push_back((index, database, pending.notifications));
        }
    }

    /// Delivers the notifications of all commits up to `durable`.
    pub(crate) fn release(&mut self, durable: LogIndex) {
        while let Some((index, ..)) = self.in_flight.front()
            && *index <= durable
        {
            let Some((_, database, notifications)) = self.in_flight.pop_front() else { return };
            for notification in notifications {
                let listens = |listener: &&Listener| {
                    listener.database == database && listener.channels.contains(&notification.channel)
                };
                let mut has_listener = false;
                for listener in self.listeners.values().filter(listens) {
                    listener.signal.notify_one();
                    has_listener = true;
                }
                if has_listener {
                    self.bytes += notification.bytes();
                    self.queue.push_back((database, notification));
                }
            }
        }
    }

    /// Returns whether the session listens on any channel.
    pub(crate) fn listens(&self, process: i32) -> bool {
        self.listeners.contains_key(&process)
    }

    /// Returns a session's unread notifications and marks them as read.
    pub(crate) fn take(&mut self, process: i32) -> Vec<Notification> {
        let end = self.first + self.queue.len() as u64;
        let Some(listener) = self.listeners.get_mut(&process) else { return Vec::new() };
        let new = self.queue.iter().skip((listener.position - self.first) as usize);
        let wanted = new.filter(|(database, notification)| {
            *database == listener.database && listener.channels.contains(&notification.channel)
        });
        let notifications = wanted.map(|(_, notification)| notification.clone()).collect();
        listener.position = end;
        self.trim();
        notifications
    }

    /// Returns the channels that a session listens on.
    pub(crate) fn channels(&self, process: i32) -> Vec<String> {
        self.listeners.get(&process).map(|listener| listener.channels.iter().cloned().collect()).unwrap_or_default()
    }

    /// Returns the fraction of the queue that is in use.
    pub(crate) fn usage(&self) -> f64 {
        self.bytes as f64 / QUEUE_BYTES_MAX as f64
    }

    /// Removes a session from all channels.
    pub(crate) fn unlisten_all(&mut self, process: i32) {
        self.listeners.remove(&process);
        self.trim();
    }

    fn trim(&mut self) {
        let end = self.first + self.queue.len() as u64;
        let oldest = self.listeners.values().map(|listener| listener.position).min().unwrap_or(end);
        for (_, notification) in self.queue.drain(..(oldest - self.first) as usize) {
            self.bytes -= notification.bytes();
        }
        self.first = oldest;
    }
}

/// Applies the committed transaction's actions. Its notifications are delivered when `index` is durable.
pub(crate) fn commit_notifications(backend: &mut Backend, pending: PendingNotifications, index: LogIndex) {
    let signal = backend.connection.notification_signal.take().unwrap_or_default();
    let mut queue = backend.core.notifications.borrow_mut();
    queue.commit(backend.process, backend.database.oid, &signal, pending, index);
    backend.connection.notification_signal = queue.listens(backend.process).then_some(signal);
}

/// Returns the channels that this session listens on.
pub(crate) fn listening_channels(backend: &Backend) -> Vec<String> {
    backend
        .connection
        .notification_signal
        .as_ref()
        .map_or_else(Vec::new, |_| backend.core.notifications.borrow().channels(backend.process))
}

/// Executes LISTEN or UNLISTEN.
pub fn queue_listen_action(backend: &mut Backend, change: ListenAction) -> Result<(), SqlError> {
    backend.ensure_transaction(None)?;
    backend.transaction.pending_notifications.changes.push(change);
    Ok(())
}

/// Executes NOTIFY.
pub fn queue_notification(backend: &mut Backend, channel: &str, payload: &str) -> Result<(), SqlError> {
    check_notification(channel, payload)?;
    backend.ensure_transaction(None)?;
    backend.transaction.pending_notifications.push(Notification {
        process: backend.process,
        channel: channel.to_owned(),
        payload: payload.to_owned(),
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const DATABASE: Oid = Oid(5);

    fn notification(payload: &str) -> Notification {
        Notification { process: 1, channel: "c".into(), payload: payload.into() }
    }

    fn commit_notify(queue: &mut NotificationQueue, payload: &str, index: u64) {
        let mut pending = PendingNotifications::default();
        pending.push(notification(payload));
        pending.push(notification(payload));
        queue.commit(1, DATABASE, &Rc::default(), pending, LogIndex(index));
    }

    #[test]
    fn messages_arrive_once_in_the_order_of_the_commits_when_these_are_durable() {
        let mut queue = NotificationQueue::default();
        let mut listen = PendingNotifications::default();
        listen.changes.push(ListenAction::Listen("c".into()));
        queue.commit(2, DATABASE, &Rc::default(), listen, LogIndex::ZERO);
        commit_notify(&mut queue, "a", 1);
        commit_notify(&mut queue, "b", 2);
        assert_eq!(queue.take(2), []);
        queue.release(LogIndex(2));
        assert_eq!(queue.take(2), [notification("a"), notification("b")]);
        assert_eq!((queue.take(2).len(), queue.queue.len(), queue.bytes), (0, 0, 0));
    }

    #[test]
    fn a_notification_without_listeners_is_dropped() {
        let mut queue = NotificationQueue::default();
        commit_notify(&mut queue, "a", 0);
        queue.release(LogIndex::ZERO);
        assert_eq!(queue.queue.len(), 0);
    }

    #[test]
    fn rollback_to_savepoint_discards_notifications() {
        let mut pending = PendingNotifications::default();
        let mark = pending.mark();
        pending.push(notification("a"));
        pending.rollback_to(mark);
        pending.push(notification("a"));
        assert_eq!(pending.notifications.len(), 1);
    }
}
