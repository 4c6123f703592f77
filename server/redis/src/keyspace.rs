//! Access to the table `keys`, which has one row for each key of any type.

use std::rc::Rc;

use bytes::Bytes;

use crate::client::Client;
use crate::error::{Error, Result, ensure, wrong_type};
use crate::sql::{Param, Session, Time};
use crate::transaction::{Access, Transaction};
use crate::{Server, notifications};

/// Leaves room for a member in an index key, even if every byte must be escaped.
pub(crate) const KEY_BYTES_MAX: usize = 2048;

/// The type of a key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    String,
    Hash,
    List,
    Set,
    SortedSet,
    Stream,
}

impl Kind {
    const ALL: [Self; 6] = [Self::String, Self::Hash, Self::List, Self::Set, Self::SortedSet, Self::Stream];

    /// Returns Redis's name of the type, which is also the name of its table.
    pub(crate) fn name(self) -> &'static str {
        ["string", "hash", "list", "set", "zset", "stream"][self as usize]
    }

    /// Returns the letter of the type's keyspace events.
    pub(crate) fn event_class(self) -> char {
        ['$', 'h', 'l', 's', 'z', 't'][self as usize]
    }
}

/// A row of `keys`.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) key: Bytes,
    pub(crate) kind: Kind,
    /// In Unix milliseconds.
    pub(crate) expires_at: Option<i64>,
    /// A random number that each write replaces, for `WATCH`.
    pub(crate) version: i64,
    /// The number of members.
    pub(crate) count: i64,
    /// The value of a string, or the header of a stream.
    pub(crate) value: Bytes,
    /// No element of a list has a lower position.
    pub(crate) head: i64,
    /// No element of a list has a higher position.
    pub(crate) tail: i64,
}

impl Entry {
    pub(crate) fn new(key: &Bytes, kind: Kind) -> Self {
        Self { key: key.clone(), kind, expires_at: None, version: 0, count: 0, value: Bytes::new(), head: 0, tail: 0 }
    }
}

/// A client's access to the data. Every command takes one.
pub(crate) struct Keyspace {
    pub(crate) sql: Session,
    pub(crate) server: Rc<Server>,
    pub(crate) client: Rc<Client>,
    pub(crate) transaction: Transaction,
    /// How many more plain `SET` commands skip the attempt to update an existing key.
    pub(crate) update_backoff: u8,
}

impl Keyspace {
    pub(crate) fn new(sql: Session, server: Rc<Server>, client: Rc<Client>) -> Self {
        Self { sql, server, client, transaction: Transaction::default(), update_backoff: 0 }
    }

    /// Returns the time of the transaction in Unix milliseconds. Reading a key can advance it.
    pub(crate) fn now(&self) -> i64 {
        self.transaction.clock.now()
    }

    /// Selects a Redis database.
    pub(crate) fn select(&mut self, database: u8) -> Result<()> {
        if !self.server.has_schema[usize::from(database)].get() {
            return Err(Error::MissingDatabase(database));
        }
        self.sql.database = database;
        Ok(())
    }

    /// Reads a key of any type. A writing transaction locks it, and removes it if it has expired.
    pub(crate) async fn find_any(&mut self, key: &Bytes) -> Result<Option<Entry>> {
        self.touch(key)?;
        let writes = self.transaction.access == Access::Write;
        let sql = match writes {
            true => "SELECT type, expires_at, version, count, value, head, tail FROM @.keys WHERE key = $1 FOR UPDATE",
            false => "SELECT type, expires_at, version, count, value, head, tail FROM @.keys WHERE key = $1",
        };
        let row = self.sql.first(sql, &[key]).await?;
        self.transaction.clock.catch_up();
        let Some(row) = row else { return Ok(None) };
        let (name, expires_at) = (row.bytes(0), row.time(1));
        if expires_at.is_some_and(|time| !self.transaction.clock.keeps(time)) {
            if writes {
                self.delete(key);
                self.event('x', "expired", key);
            }
            return Ok(None);
        }
        let Some(kind) = Kind::ALL.into_iter().find(|kind| name == kind.name()) else { return wrong_type() };
        let [version, count, head, tail] = [2, 3, 5, 6].map(|column| row.integer(column));
        Ok(Some(Entry { key: key.clone(), kind, expires_at, version, count, value: row.bytes(4), head, tail }))
    }

    /// Checks the length of a key, and records its use for eviction.
    pub(crate) fn touch(&self, key: &[u8]) -> Result<()> {
        ensure(key.len() <= KEY_BYTES_MAX, "the key is longer than 2048 bytes")?;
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

    /// Returns the first of the keys that has members. SQL can create a key before its members.
    pub(crate) async fn find_first(&mut self, keys: &[Bytes], kind: Kind) -> Result<Option<Entry>> {
        for key in keys {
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

    /// Inserts a key that does not exist.
    pub(crate) fn create(&mut self, entry: Entry) -> Entry {
        self.write("INSERT INTO @.keys VALUES ($1, $2, $3, $4, $5, $6, $7, $8)", &entry);
        if matches!(entry.kind, Kind::List | Kind::SortedSet | Kind::Stream) {
            notifications::signal_ready(&mut self.sql, &entry.key);
        }
        entry
    }

    /// Writes a key that exists.
    pub(crate) fn update(&mut self, entry: &Entry) {
        // No trigger watches these columns, so the update keeps its single-row plan.
        if entry.kind == Kind::String {
            self.note_expiry(entry);
            let params: [&dyn Param; 4] =
                [&entry.key, &entry.expires_at.map(Time), &rand::random::<i64>(), &entry.value];
            self.sql.queue("UPDATE @.keys SET expires_at = $2, version = $3, value = $4 WHERE key = $1", &params);
            return;
        }
        let sql = "UPDATE @.keys SET type = $2, expires_at = $3, version = $4, count = $5, value = $6, head = $7, tail = $8 \
                   WHERE key = $1";
        self.write(sql, entry);
    }

    /// Writes a key whose members have changed, and publishes the event. Only a stream outlives its last member.
    pub(crate) fn save(&mut self, entry: &Entry, event: &str) {
        self.event(entry.kind.event_class(), event, &entry.key);
        if entry.count <= 0 && entry.kind != Kind::Stream {
            self.delete(&entry.key);
            self.event('g', "del", &entry.key);
        } else {
            self.update(entry);
        }
    }

    /// Deletes a key. The foreign keys delete its members.
    pub(crate) fn delete(&mut self, key: &Bytes) {
        self.sql.queue("DELETE FROM @.keys WHERE key = $1", &[key]);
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

    fn note_expiry(&mut self, entry: &Entry) {
        if let Some(time) = entry.expires_at {
            self.transaction.clock.note_write(self.sql.database, &entry.key, time);
        }
    }

    fn write(&mut self, sql: &str, entry: &Entry) {
        self.note_expiry(entry);
        let Entry { key, kind, expires_at, count, value, head, tail, .. } = entry;
        let params: [&dyn Param; 8] =
            [key, &kind.name(), &expires_at.map(Time), &rand::random::<i64>(), count, value, head, tail];
        self.sql.queue(sql, &params);
    }
}
