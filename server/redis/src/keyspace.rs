//! Keys as commands see them: with expiry, types and events.

use std::rc::Rc;

use bytes::Bytes;

use crate::client::Client;
use crate::error::{Error, Result, ensure, wrong_type};
use crate::schema::CatalogCache;
use crate::sql::Session;
use crate::store::{self, Cache};
pub(crate) use crate::store::{Entry, Kind};
use crate::transaction::{Access, Transaction};
use crate::{Server, tracking};

/// Limits the time for which the digest of a key holds the core.
pub(crate) const KEY_BYTES_MAX: usize = 1 << 20;

/// A client's access to the data. Every command takes one.
pub(crate) struct Keyspace {
    pub(crate) sql: Session,
    pub(crate) server: Rc<Server>,
    /// The client whose command is running.
    pub(crate) client: Rc<Client>,
    pub(crate) transaction: Transaction,
    pub(crate) cache: Cache,
    pub(crate) catalog: CatalogCache,
}

impl Keyspace {
    pub(crate) fn new(sql: Session, server: Rc<Server>, client: Rc<Client>) -> Self {
        let (transaction, cache, catalog) = Default::default();
        Self { sql, server, client, transaction, cache, catalog }
    }

    /// Returns the time of the transaction in Unix milliseconds. Reading a key can advance it.
    pub(crate) fn now(&self) -> i64 {
        self.transaction.clock.now()
    }

    /// Reads a key of any type. A writing transaction locks it, and removes it if it has expired.
    pub(crate) async fn find_any(&mut self, key: &Bytes) -> Result<Option<Entry>> {
        self.touch(key)?;
        self.peek(key).await
    }

    /// Like [`Self::find_any`], but does not count as a use of the key.
    pub(crate) async fn peek(&mut self, key: &Bytes) -> Result<Option<Entry>> {
        let entry = self.read_key(key).await?;
        let is_current =
            entry.as_ref().and_then(|entry| entry.expires_at).is_none_or(|time| self.transaction.clock.keeps(time));
        if self.client.is_reading.get() {
            self.count_lookup(key, is_current && entry.is_some())?;
        }
        if is_current {
            return Ok(entry);
        }
        if self.transaction.access == Access::Write {
            self.delete(key);
            self.event('x', "expired", key);
            self.transaction.expired += 1;
        }
        Ok(None)
    }

    fn count_lookup(&mut self, key: &[u8], is_hit: bool) -> Result<()> {
        if !is_hit && self.publishes('m') {
            self.transaction.require_snapshot()?;
            self.event('m', "keymiss", key);
        }
        let mut stats = self.server.stats.borrow_mut();
        stats.hits += u64::from(is_hit);
        stats.misses += u64::from(!is_hit);
        Ok(())
    }

    /// Checks the length of a key, and records its use for eviction.
    pub(crate) fn touch(&self, key: &[u8]) -> Result<()> {
        ensure(key.len() <= KEY_BYTES_MAX, "the key is longer than 1 MiB")?;
        self.server.memory.touch(self.sql.database, key, self.now());
        Ok(())
    }

    /// Reads a key, and fails if it has another type.
    pub(crate) async fn find(&mut self, key: &Bytes, kind: Kind) -> Result<Option<Entry>> {
        match self.find_any(key).await? {
            Some(entry) if entry.kind != kind => wrong_type(),
            found => Ok(found),
        }
    }

    /// Returns the first of the keys that exists. A blocked client gets only the key that has become ready.
    pub(crate) async fn find_first(&mut self, keys: &[Bytes], kind: Kind) -> Result<Option<Entry>> {
        let ready = self.transaction.served_key.take();
        for key in ready.as_ref().map_or(keys, std::slice::from_ref) {
            if let Some(entry) = self.find(key, kind).await?.filter(|entry| entry.count > 0) {
                return Ok(Some(entry));
            }
        }
        Ok(None)
    }

    /// Reads a key, or creates an empty one. The caller must add a member and [save](Self::save) it.
    pub(crate) async fn find_or_create(&mut self, key: &Bytes, kind: Kind) -> Result<Entry> {
        Ok(self.find(key, kind).await?.unwrap_or_else(|| self.create(Entry::new(key, kind))))
    }

    /// Inserts a key that the command has found missing, or has deleted.
    pub(crate) fn create(&mut self, entry: Entry) -> Entry {
        let database = self.sql.database;
        if self.catalog.is_missing(database) {
            self.sql.abort(Error::MissingDatabase(database));
        }
        self.update(&entry);
        self.event('n', "new", &entry.key);
        self.transaction.created.push((database, entry.key.clone(), self.client.clone()));
        if matches!(entry.kind, Kind::List | Kind::SortedSet | Kind::Stream) {
            self.signal_ready(&entry.key);
        }
        entry
    }

    /// Writes a key that exists, and keeps its type.
    pub(crate) fn update(&mut self, entry: &Entry) {
        if let Some(time) = entry.expires_at {
            self.transaction.clock.note_write(self.sql.database, &entry.key, time);
        }
        self.replace_key(&entry.key, Some(Entry { version: rand::random(), ..entry.clone() }));
        tracking::note_write(self, &entry.key);
    }

    /// Writes a key whose members have changed, and publishes the event. Only a stream outlives its last member.
    pub(crate) fn save(&mut self, entry: &Entry, event: &str) {
        self.event(entry.kind.event_class(), event, &entry.key);
        self.update(entry);
        if entry.count <= 0 && entry.kind != Kind::Stream {
            self.delete(&entry.key);
            self.event('g', "del", &entry.key);
        }
    }

    /// Deletes a key that the command has read.
    pub(crate) fn delete(&mut self, key: &Bytes) {
        let Some(kind) = store::delete(self, key) else { return };
        tracking::note_write(self, key);
        if kind == Kind::Stream {
            self.signal_ready(key);
        }
    }

    /// Lets the clients that are blocked on a key try again after the current command.
    pub(crate) fn signal_ready(&mut self, key: &Bytes) {
        self.transaction.ready.push((self.sql.database, key.clone()));
    }

    /// Returns whether keyspace events of this class are enabled.
    pub(crate) fn publishes(&self, class: char) -> bool {
        self.server.settings.get().events.contains(class)
    }

    /// Publishes a keyspace event if its class is enabled.
    pub(crate) fn event(&mut self, class: char, event: &str, key: &[u8]) {
        if !self.publishes(class) {
            return;
        }
        for (letter, name, subject, message) in
            [('K', "keyspace", key, event.as_bytes()), ('E', "keyevent", event.as_bytes(), key)]
        {
            if self.publishes(letter) {
                let channel = [format!("__{name}@{}__:", self.sql.database).as_bytes(), subject].concat();
                self.transaction.outbox.publish(&channel, message);
            }
        }
    }
}
