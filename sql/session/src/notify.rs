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

use crate::session::Session;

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
pub(crate) enum Change {
    Listen(String),
    Unlisten(String),
    UnlistenAll,
}

/// A transaction's pending LISTEN, UNLISTEN and NOTIFY actions, which take effect at commit.
#[derive(Debug, Default)]
pub(crate) struct Talk {
    pub(crate) changes: Vec<Change>,
    notes: Vec<Notification>,
    known: FxHashSet<Notification>,
}

/// A position in the pending actions, for savepoints.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TalkMark(usize, usize);

impl Talk {
    pub(crate) fn is_empty(&self) -> bool {
        self.changes.is_empty() && self.notes.is_empty()
    }

    /// Queues a notification, unless an identical one is already pending.
    pub(crate) fn say(&mut self, note: Notification) {
        if self.known.insert(note.clone()) {
            self.notes.push(note);
        }
    }

    pub(crate) fn mark(&self) -> TalkMark {
        TalkMark(self.changes.len(), self.notes.len())
    }

    pub(crate) fn rollback_to(&mut self, mark: TalkMark) {
        self.changes.truncate(mark.0);
        for note in self.notes.drain(mark.1.min(self.notes.len())..) {
            self.known.remove(&note);
        }
    }
}

/// Fails with 22023 for an invalid channel name or payload.
pub(crate) fn check(channel: &str, payload: &str) -> Result<(), SqlError> {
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
    at: u64,
    mail: Rc<Notify>,
}

/// The notification queue and the listeners of all sessions.
#[derive(Debug, Default)]
pub(crate) struct Hub {
    /// Committed notifications, each batch with the log index that must be durable before delivery.
    on_their_way: VecDeque<(LogIndex, Oid, Vec<Notification>)>,
    queue: VecDeque<(Oid, Notification)>,
    /// The sequence number of the first entry in the queue.
    first: u64,
    bytes: usize,
    listeners: FxHashMap<i32, Listener>,
}

impl Hub {
    /// Checks, before a commit, that the queue has room for the transaction's notifications.
    pub(crate) fn check_room(&self, talk: &Talk) -> Result<(), SqlError> {
        let wanted: usize = talk.notes.iter().map(Notification::bytes).sum();
        if !talk.notes.is_empty() && !self.listeners.is_empty() && self.bytes + wanted > QUEUE_BYTES_MAX {
            let message = "too many notifications in the NOTIFY queue";
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        Ok(())
    }

    /// Applies a committed transaction's actions. Its notifications are delivered when `index` is durable.
    pub(crate) fn commit(&mut self, process: i32, database: Oid, mail: &Rc<Notify>, talk: Talk, index: LogIndex) {
        for change in talk.changes {
            match change {
                Change::Listen(channel) => {
                    let at = self.first + self.queue.len() as u64;
                    let new = || Listener { database, channels: FxHashSet::default(), at, mail: mail.clone() };
                    self.listeners.entry(process).or_insert_with(new).channels.insert(channel);
                }
                Change::Unlisten(channel) => {
                    if let Some(listener) = self.listeners.get_mut(&process) {
                        listener.channels.remove(&channel);
                        if listener.channels.is_empty() {
                            self.leave(process);
                        }
                    }
                }
                Change::UnlistenAll => self.leave(process),
            }
        }
        if !talk.notes.is_empty() {
            self.on_their_way.push_back((index, database, talk.notes));
        }
    }

    /// Delivers the notifications of all commits up to `durable`.
    pub(crate) fn release(&mut self, durable: LogIndex) {
        while let Some((index, ..)) = self.on_their_way.front()
            && *index <= durable
        {
            let Some((_, database, notes)) = self.on_their_way.pop_front() else { return };
            for note in notes {
                let hears =
                    |listener: &&Listener| listener.database == database && listener.channels.contains(&note.channel);
                let mut heard = false;
                for listener in self.listeners.values().filter(hears) {
                    listener.mail.notify_one();
                    heard = true;
                }
                if heard {
                    self.bytes += note.bytes();
                    self.queue.push_back((database, note));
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
        let new = self.queue.iter().skip((listener.at - self.first) as usize);
        let own =
            new.filter(|(database, note)| *database == listener.database && listener.channels.contains(&note.channel));
        let notes = own.map(|(_, note)| note.clone()).collect();
        listener.at = end;
        self.forget_read();
        notes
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
    pub(crate) fn leave(&mut self, process: i32) {
        self.listeners.remove(&process);
        self.forget_read();
    }

    fn forget_read(&mut self) {
        let end = self.first + self.queue.len() as u64;
        let oldest = self.listeners.values().map(|listener| listener.at).min().unwrap_or(end);
        for (_, note) in self.queue.drain(..(oldest - self.first) as usize) {
            self.bytes -= note.bytes();
        }
        self.first = oldest;
    }
}

impl Session {
    /// Applies the committed transaction's actions. Its notifications are delivered when `index` is durable.
    pub(crate) fn talk_out(&mut self, talk: Talk, index: LogIndex) {
        let mail = self.mail.take().unwrap_or_default();
        let mut hub = self.core.hub.borrow_mut();
        hub.commit(self.process, self.database.oid, &mail, talk, index);
        self.mail = hub.listens(self.process).then_some(mail);
    }

    /// Returns the channels that this session listens on.
    pub(crate) fn channels(&self) -> Vec<String> {
        self.mail.as_ref().map_or_else(Vec::new, |_| self.core.hub.borrow().channels(self.process))
    }

    /// Executes LISTEN or UNLISTEN.
    pub(crate) fn change_channels(&mut self, change: Change) -> Result<(), SqlError> {
        self.ensure_transaction(None)?;
        self.talk.changes.push(change);
        Ok(())
    }

    /// Executes NOTIFY.
    pub(crate) fn notify(&mut self, channel: &str, payload: &str) -> Result<(), SqlError> {
        check(channel, payload)?;
        self.ensure_transaction(None)?;
        self.talk.say(Notification { process: self.process, channel: channel.to_owned(), payload: payload.to_owned() });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DATABASE: Oid = Oid(5);

    fn note(payload: &str) -> Notification {
        Notification { process: 1, channel: "c".into(), payload: payload.into() }
    }

    fn say(hub: &mut Hub, payload: &str, index: u64) {
        let mut talk = Talk::default();
        talk.say(note(payload));
        talk.say(note(payload));
        hub.commit(1, DATABASE, &Rc::default(), talk, LogIndex(index));
    }

    #[test]
    fn messages_arrive_once_in_the_order_of_the_commits_when_these_are_durable() {
        let mut hub = Hub::default();
        let mut listen = Talk::default();
        listen.changes.push(Change::Listen("c".into()));
        hub.commit(2, DATABASE, &Rc::default(), listen, LogIndex::ZERO);
        say(&mut hub, "a", 1);
        say(&mut hub, "b", 2);
        assert_eq!(hub.take(2), []);
        hub.release(LogIndex(2));
        assert_eq!(hub.take(2), [note("a"), note("b")]);
        assert_eq!((hub.take(2).len(), hub.queue.len(), hub.bytes), (0, 0, 0));
    }

    #[test]
    fn nothing_is_kept_for_nobody() {
        let mut hub = Hub::default();
        say(&mut hub, "a", 0);
        hub.release(LogIndex::ZERO);
        assert_eq!(hub.queue.len(), 0);
    }

    #[test]
    fn a_savepoint_takes_words_back() {
        let mut talk = Talk::default();
        let mark = talk.mark();
        talk.say(note("a"));
        talk.rollback_to(mark);
        talk.say(note("a"));
        assert_eq!(talk.notes.len(), 1);
    }
}
