//! The clients that are blocked on keys.
//!
//! The transaction that makes a key ready runs the commands of this instance's waiters, in arrival order, before its
//! next command. If a waiter has another role, the transaction commits and lets it run first instead.
//!
//! After a write from SQL or another instance, a notification wakes all stream readers of the key, but only the pop
//! that has waited longest. That one wakes the next when it leaves. See also `awaited_keys`.

use std::cell::{Cell, RefCell};
use std::collections::{HashMap, HashSet};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Notify;

use crate::client::Client;
use crate::commands::Call;
use crate::error::{Blocked, Error, Result};
use crate::keyspace::{Keyspace, Kind};
use crate::presence::Announced;
use crate::pubsub::Scope;
use crate::reply::Reply;
use crate::{awaited_keys, schema};

const LABEL_KEY_BYTES: usize = 1024;
/// How long a writer lets a waiter of another role go first.
const TURN_TIME_MAX: Duration = Duration::from_millis(250);
/// How long the pops of this instance may delay its acknowledgement of new keys.
const REMOTE_TURN_TIME_MAX: Duration = Duration::from_secs(2);

/// Returns the name of a key in notifications. Long keys may share a name. `sql_writes.sql` computes it too.
pub(crate) fn label(database: u8, key: &[u8]) -> String {
    format!("{} {}", schema::name(database), hex::encode(&key[..key.len().min(LABEL_KEY_BYTES)]))
}

pub(crate) struct Waiter {
    pub(crate) call: Call,
    pub(crate) blocked: Blocked,
    client: Rc<Client>,
    shared_role: Option<i64>,
    /// Whether a transaction is running the command, or has run it.
    pub(crate) is_claimed: Cell<bool>,
    /// Whether that transaction is the waiter's own.
    pub(crate) is_trying: Cell<bool>,
    /// The result, once another task has produced it.
    pub(crate) result: RefCell<Option<Result<Reply>>>,
    /// Signalled when a key may be ready, and when there is a result.
    pub(crate) ready: Notify,
    /// Signalled when another transaction's claim ends.
    pub(crate) released: Notify,
    /// Signalled when the waiter has tried its command.
    pub(crate) tried: Notify,
}

impl Waiter {
    fn kind(&self) -> Kind {
        match self.call.command.name.as_bytes() {
            [b'x', ..] => Kind::Stream,
            [b'b', b'z', ..] => Kind::SortedSet,
            _ => Kind::List,
        }
    }

    /// Returns whether a notification wakes the waiter only when it is the first.
    fn takes_turns(&self) -> bool {
        self.kind() != Kind::Stream && self.blocked.keys.iter().all(|key| key.len() < LABEL_KEY_BYTES)
    }

    /// Runs the command on one of its keys. Returns `None` if the client must go on waiting.
    pub(crate) async fn attempt(&self, db: &mut Keyspace, index: usize) -> Result<Option<Reply>> {
        let (Blocked { keys, stream_ids, .. }, mut call) = (&self.blocked, self.call.clone());
        if db.peek(&keys[index]).await?.is_none_or(|entry| entry.kind != self.kind()) {
            let gone = || Reply::Error("UNBLOCKED the stream key no longer exists".to_owned());
            return Ok((call.command.name == "xreadgroup").then(gone));
        }
        if let Some(id) = stream_ids.get(index) {
            call.words.truncate(call.words.len() - 2 * keys.len());
            call.words.extend([keys[index].clone(), id.clone()]);
        }
        db.transaction.served_key = Some(keys[index].clone());
        let result = call.run(db).await;
        db.transaction.served_key = None;
        match result {
            Err(Error::Blocked(_)) => Ok(None),
            Err(Error::Command(text)) if text.starts_with("NOGROUP") => Ok(Some(Reply::Error(
                "NOGROUP the consumer group this client was blocked on no longer exists".to_owned(),
            ))),
            Err(Error::Command(text)) => Ok(Some(Reply::Error(text))),
            result => result.map(Some),
        }
    }

    /// Waits for an attempt that starts after this call. Returns whether the client needs no further element.
    async fn try_now(&self) -> bool {
        let is_served = || self.is_claimed.get() && !self.is_trying.get();
        if self.is_trying.get() {
            self.tried.notified().await;
        }
        if !is_served() {
            self.ready.notify_one();
            self.tried.notified().await;
        }
        is_served()
    }

    fn finish(&self, result: Result<Reply>) {
        self.result.replace(Some(result));
        self.released.notify_one();
        self.ready.notify_one();
    }

    fn release(&self) {
        self.is_claimed.set(false);
        self.released.notify_one();
    }
}

/// What a transaction has done for waiters. Dropping it closes their connections, because the outcome is unknown.
#[derive(Default)]
pub(crate) struct Served {
    /// How many of the transaction's ready keys are done.
    keys: usize,
    claimed: Vec<(Rc<Waiter>, Reply)>,
    /// The waiters that must use their own sessions.
    others: Vec<Rc<Waiter>>,
    /// Whether a client of another instance waits for a ready key.
    has_remote: bool,
}

impl Served {
    pub(crate) fn is_empty(&self) -> bool {
        self.claimed.is_empty() && self.others.is_empty()
    }

    /// Returns whether the transaction must commit before another command runs.
    pub(crate) fn needs_commit(&self) -> bool {
        self.has_remote || !self.others.is_empty()
    }

    /// Ends the claims of a transaction that is durable.
    pub(crate) async fn deliver(mut self) {
        self.claimed.drain(..).for_each(|(waiter, reply)| waiter.finish(Ok(reply)));
        // Any other has left or has been served.
        for waiter in self.others.iter().filter(|waiter| waiter.is_trying.get() || !waiter.is_claimed.get()) {
            waiter.ready.notify_one();
            if tokio::time::timeout(TURN_TIME_MAX, waiter.tried.notified()).await.is_err() {
                break;
            }
        }
    }

    /// Ends the claims of a transaction that was rolled back.
    pub(crate) fn release(mut self) {
        self.claimed.drain(..).for_each(|(waiter, _)| waiter.release());
    }
}

impl Drop for Served {
    fn drop(&mut self) {
        for (waiter, _) in &self.claimed {
            waiter.finish(Err(Error::Io(std::io::ErrorKind::ConnectionAborted.into())));
        }
    }
}

/// Serves the waiters of the keys that have become ready.
pub(crate) async fn serve(db: &mut Keyspace) -> Result<()> {
    while let Some((database, key)) = db.transaction.ready.get(db.transaction.served.keys).cloned() {
        db.transaction.served.keys += 1;
        db.transaction.served.has_remote |=
            awaited_keys::announced_label(&db.server, Scope::MissingKey, database, &key).is_some();
        if !db.server.waiters.queues.borrow().is_empty() {
            let (selected, client) = (std::mem::replace(&mut db.sql.database, database), db.client.clone());
            Box::pin(serve_key(db, &key)).await?;
            (db.sql.database, db.client) = (selected, client);
        }
    }
    Ok(())
}

async fn serve_key(db: &mut Keyspace, key: &Bytes) -> Result<()> {
    let queue = db.server.waiters.queues.borrow().get(&label(db.sql.database, key)).cloned().unwrap_or_default();
    // The pops that are left to their own sessions, and to which elements are therefore due.
    let mut due = 0;
    for waiter in queue {
        let Some(index) = waiter.blocked.keys.iter().position(|awaited| awaited == key) else { continue };
        let (is_pop, entry) = (waiter.kind() != Kind::Stream, db.peek(key).await?);
        if waiter.is_claimed.get() && !waiter.is_trying.get()
            || is_pop && entry.is_none_or(|entry| entry.kind != waiter.kind() || entry.count <= due)
        {
            continue;
        } else if due > 0
            || waiter.is_trying.get()
            || waiter.shared_role.is_none()
            || waiter.shared_role != db.sql.quota.shared_role
        {
            due += i64::from(is_pop);
            db.transaction.served.others.push(waiter);
            continue;
        }
        waiter.is_claimed.set(true);
        db.client = waiter.client.clone();
        db.transaction.served.claimed.push((waiter.clone(), Reply::Null));
        let reply = waiter.attempt(db, index).await?;
        db.transaction.served.claimed.pop();
        match reply {
            Some(reply) => db.transaction.served.claimed.push((waiter, reply)),
            None => waiter.release(),
        }
    }
    Ok(())
}

#[derive(Default)]
pub(crate) struct Waiters {
    queues: RefCell<HashMap<String, Vec<Rc<Waiter>>>>,
    /// The labels of the keys that other instances have created since the last acknowledgement.
    turns: RefCell<Vec<String>>,
}

impl Waiters {
    pub(crate) fn register(&self, db: &Keyspace, call: Call, blocked: Blocked) -> Registration<'_> {
        let labels: HashSet<String> = blocked.keys.iter().map(|key| label(db.sql.database, key)).collect();
        let (client, shared_role) = (db.client.clone(), db.sql.quota.shared_role);
        let (is_claimed, is_trying, result, ready, released, tried) = Default::default();
        let waiter = Rc::new(Waiter {
            call,
            blocked,
            client,
            shared_role,
            is_claimed,
            is_trying,
            result,
            ready,
            released,
            tried,
        });
        for label in &labels {
            self.queues.borrow_mut().entry(label.clone()).or_default().push(waiter.clone());
        }
        let scope = if waiter.kind() == Kind::Stream { Scope::Stream } else { Scope::MissingKey };
        let announced = labels.iter().map(|label| Announced::new(&db.server, scope, label)).collect();
        Registration { waiters: self, waiter, labels, _announced: announced }
    }

    /// Counts the blocked clients.
    pub(crate) fn count(&self) -> usize {
        self.queues
            .borrow()
            .values()
            .flatten()
            .filter(|waiter| !waiter.is_claimed.get())
            .map(Rc::as_ptr)
            .collect::<HashSet<_>>()
            .len()
    }

    /// Returns the keys of a database on which a consumer group's client is blocked.
    pub(crate) fn group_keys(&self, database: u8) -> Vec<Bytes> {
        let queues = self.queues.borrow();
        let readers = queues.values().flatten().filter(|waiter| waiter.call.command.name == "xreadgroup");
        readers
            .filter(|waiter| waiter.client.database.get() == database)
            .flat_map(|waiter| waiter.blocked.keys.clone())
            .collect()
    }

    /// Ends a client's wait with this reply. Returns whether it was blocked.
    pub(crate) fn unblock(&self, client_id: i64, reply: Reply) -> bool {
        let queues = self.queues.borrow();
        let waiter = queues.values().flatten().find(|waiter| waiter.client.id == client_id);
        let Some(waiter) = waiter.filter(|waiter| !waiter.is_claimed.replace(true)) else { return false };
        waiter.finish(Ok(reply));
        true
    }

    /// Wakes the pops of a key that another instance has created.
    pub(crate) fn start_turn(&self, label: &str) {
        self.wake(label);
        self.turns.borrow_mut().push(label.to_owned());
    }

    /// Waits until those pops have taken their elements.
    pub(crate) async fn finish_turns(&self) {
        let next_label = || self.turns.borrow_mut().pop();
        let finish = async {
            while let Some(label) = next_label() {
                let queue = self.queues.borrow().get(&label).cloned().unwrap_or_default();
                for kind in [Kind::List, Kind::SortedSet] {
                    for waiter in queue.iter().filter(|waiter| waiter.kind() == kind) {
                        if !waiter.try_now().await && waiter.takes_turns() {
                            break;
                        }
                    }
                }
            }
        };
        if tokio::time::timeout(REMOTE_TURN_TIME_MAX, finish).await.is_err() {
            self.turns.take();
        }
    }

    pub(crate) fn wake_all(&self) {
        self.queues.borrow().keys().for_each(|label| self.wake(label));
    }

    pub(crate) fn wake(&self, label: &str) {
        if let Some(queue) = self.queues.borrow().get(label) {
            queue.iter().filter(|waiter| !waiter.takes_turns()).for_each(|waiter| waiter.ready.notify_one());
            wake_first(queue);
        }
    }
}

/// Wakes the first pop of each type.
fn wake_first(queue: &[Rc<Waiter>]) {
    for kind in [Kind::List, Kind::SortedSet] {
        if let Some(first) = queue.iter().find(|waiter| waiter.kind() == kind && waiter.takes_turns()) {
            first.ready.notify_one();
        }
    }
}

/// A place in the queues of some keys. Dropping it leaves them.
pub(crate) struct Registration<'a> {
    waiters: &'a Waiters,
    pub(crate) waiter: Rc<Waiter>,
    labels: HashSet<String>,
    _announced: Vec<Announced>,
}

impl Registration<'_> {
    pub(crate) fn wake_queues(&self) {
        self.labels.iter().for_each(|label| self.waiters.wake(label));
    }
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.waiter.is_claimed.set(true);
        self.waiter.is_trying.set(false);
        self.waiter.tried.notify_waiters();
        let mut queues = self.waiters.queues.borrow_mut();
        for label in &self.labels {
            let Some(queue) = queues.get_mut(label) else { continue };
            queue.retain(|waiter| !Rc::ptr_eq(waiter, &self.waiter));
            wake_first(queue);
            if queue.is_empty() {
                queues.remove(label);
            }
        }
    }
}
