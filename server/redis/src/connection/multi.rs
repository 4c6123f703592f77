//! `MULTI`, `EXEC` and `WATCH`.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, HashMap};
use std::rc::{Rc, Weak};

use bytes::Bytes;

use super::Connection;
use crate::awaited_keys::CreatedKey;
use crate::commands::Call;
use crate::error::{Error, Result, ensure, fail};
use crate::keyspace::{Entry, Keyspace};
use crate::presence::Announced;
use crate::pubsub::Scope;
use crate::reply::{OK, Reply};
use crate::request::REQUEST_BYTES_MAX;
use crate::transaction::Access;
use crate::waiters::label;

/// What `WATCH` has seen, by database and key.
pub(super) type Watched = BTreeMap<(u8, Bytes), Seen>;

pub(super) struct Seen {
    entry: Option<Entry>,
    was_created: Rc<Cell<bool>>,
    _announced: Option<Announced>,
}

/// The watched keys of an instance, by label. A key that was created and deleted again leaves no row to compare.
#[derive(Default)]
pub(crate) struct Watches(RefCell<HashMap<String, CreationFlag>>);

type CreationFlag = Weak<Cell<bool>>;

impl Watches {
    fn add(&self, key: String) -> Rc<Cell<bool>> {
        let mut flags = self.0.borrow_mut();
        let flag = flags.get(&key).and_then(Weak::upgrade).unwrap_or_default();
        flags.insert(key, Rc::downgrade(&flag));
        flag
    }

    pub(crate) fn note_created(&self, keys: &[CreatedKey]) {
        if !self.0.borrow().is_empty() {
            keys.iter().for_each(|(database, key, _)| self.mark(&label(*database, key)));
        }
    }

    pub(crate) fn mark(&self, label: &str) {
        if let Some(flag) = self.0.borrow_mut().remove(label).and_then(|flag| flag.upgrade()) {
            flag.set(true);
        }
    }

    /// Assumes that all missing keys were created, because the report of a peer may be lost.
    pub(crate) fn mark_all(&self) {
        self.0.take().values().filter_map(Weak::upgrade).for_each(|flag| flag.set(true));
    }

    /// Forgets the keys that no client watches any more.
    pub(crate) fn prune(&self) {
        self.0.borrow_mut().retain(|_, flag| flag.strong_count() > 0);
    }
}

#[derive(Default)]
pub(super) struct Queue {
    calls: Vec<Call>,
    bytes: usize,
    pub(super) has_failed: bool,
}

impl Queue {
    pub(super) fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }

    pub(super) fn push(&mut self, call: Call) -> Result<Reply> {
        self.bytes += call.words.iter().map(|word| word.len() + size_of::<Bytes>()).sum::<usize>();
        if self.bytes > REQUEST_BYTES_MAX {
            self.has_failed = true;
            return fail("the transaction is longer than 256 MiB");
        }
        self.calls.push(call);
        Ok(Reply::status("QUEUED"))
    }
}

async fn run_all(db: &mut Keyspace, calls: &[Call]) -> Result<Vec<Reply>> {
    let mut replies = Vec::with_capacity(calls.len());
    for call in calls {
        replies.push(call.run_nested(db).await?);
        tokio::task::coop::consume_budget().await;
    }
    Ok(replies)
}

impl Connection {
    pub(super) fn multi(&mut self) -> Result<Reply> {
        ensure(self.queue.is_none(), "MULTI calls can not be nested")?;
        self.queue = Some(Queue::default());
        Ok(OK)
    }

    pub(super) fn discard(&mut self) -> Result<Reply> {
        ensure(self.queue.take().is_some(), "DISCARD without MULTI")?;
        self.watched.clear();
        Ok(OK)
    }

    pub(super) async fn watch(&mut self, keys: &[Bytes]) -> Result<Reply> {
        ensure(self.queue.is_none(), "WATCH inside MULTI is not allowed")?;
        let mut missing = Vec::new();
        for key in keys {
            let name = (self.client.database.get(), Bytes::copy_from_slice(key));
            if !self.watched.contains_key(&name) {
                let seen = self.see(&name.1).await?;
                missing.extend(seen.entry.is_none().then(|| name.clone()));
                self.watched.insert(name, seen);
            }
        }
        if !missing.is_empty() && self.server.subscriptions.presence.has_peers() {
            // A peer may create a key before it receives the announcement.
            self.server.subscriptions.presence.wait_for_peers().await;
            for name in missing {
                let seen = self.see(&name.1).await?;
                self.watched.insert(name, seen);
            }
        }
        Ok(OK)
    }

    async fn see(&mut self, key: &Bytes) -> Result<Seen> {
        let label = label(self.client.database.get(), key);
        let was_created = self.server.watches.add(label.clone());
        let entry = self.db()?.transact(Access::Single, async |db| db.find_any(key).await).await?;
        let announced = entry.is_none().then(|| Announced::new(&self.server, Scope::MissingKey, &label));
        Ok(Seen { entry, was_created, _announced: announced })
    }

    pub(super) async fn exec(&mut self) -> Result<Reply> {
        let Some(queue) = self.queue.take() else { return fail("EXEC without MULTI") };
        let watched = std::mem::take(&mut self.watched);
        if queue.has_failed {
            return Err(Error::Command("EXECABORT Transaction discarded because of previous errors.".to_owned()));
        }
        if let Err(Error::Command(reason)) = queue.calls.iter().try_for_each(|call| call.check_memory(&self.server)) {
            return Err(Error::Command(format!("EXECABORT Transaction discarded because of: {reason}")));
        }
        let access = queue.calls.iter().map(|call| call.command.access()).fold(Access::Read, Access::max);
        let work = async |db: &mut Keyspace| {
            for ((database, key), seen) in &watched {
                let selected = std::mem::replace(&mut db.sql.database, *database);
                let current = db.find_any(key).await;
                db.sql.database = selected;
                if current? != seen.entry || seen.entry.is_none() && seen.was_created.get() {
                    return Ok(Reply::NullArray);
                }
            }
            run_all(db, &queue.calls).await.map(Reply::Array)
        };
        self.db()?.sql.inner.set_command("exec");
        self.db()?.transact(access, work).await
    }
}
