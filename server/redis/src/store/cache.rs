//! The rows that a transaction has read or changed. However many commands use a row, the transaction reads it once
//! and writes it once, unless users have added rules to `keys`.

use bytes::Bytes;
use rustc_hash::FxHashMap;

use super::entry::{Entry, Kind, Overflow, damaged};
use super::key_map::KeyMap;
use super::long_keys::{is_long, stored_key};
use super::node::Node;
use crate::error::Result;
use crate::eviction::Usage;
use crate::keyspace::Keyspace;
use crate::sql::{Param, Session, Time};
use crate::transaction::Access;

/// Above this size, keys or nodes are written and dropped from the cache.
const CACHED_BYTES_MAX: usize = 1 << 20;
/// How many searches a transaction makes before other tasks may run.
const SEARCHES_PER_PAUSE: u32 = 1024;
/// The room that an idle connection keeps in each map.
const RETAINED_ROWS: usize = 32;
/// The same for a cache that the clients of a role share.
const SHARED_RETAINED_ROWS: usize = 1024;
/// The memory of a cached key, besides its strings.
const CACHED_KEY_BYTES: usize = 256;
const PREFETCHED_KEYS_MAX: usize = 128;
/// A larger row ends a prefetch, because it must count against the quota.
const PREFETCHED_ROW_BYTES_MAX: usize = 16 << 10;

macro_rules! select_key {
    ($lock:literal) => {
        concat!(
            "SELECT type, expires_at, version, count, value, head, tail, packed, overflow, edited FROM @.keys WHERE key = $1",
            $lock
        )
    };
}

/// A row that may differ from the table.
struct Cached<T> {
    /// `None` if the row does not exist.
    row: Option<T>,
    is_stored: bool,
    is_changed: bool,
    /// Whether the transaction has changed the expiry of a key. Otherwise an update skips the index on it.
    has_new_expiry: bool,
}

impl<T> Cached<T> {
    fn unchanged(row: Option<T>) -> Self {
        Self { is_stored: row.is_some(), row, is_changed: false, has_new_expiry: false }
    }

    /// Marks the row as written. If it has changed, returns whether the table has an older version.
    fn take_change(&mut self) -> Option<bool> {
        std::mem::take(&mut self.is_changed).then(|| std::mem::replace(&mut self.is_stored, self.row.is_some()))
    }
}

#[derive(Default)]
pub(crate) struct Cache {
    keys: KeyMap<Cached<Entry>>,
    /// By database, collection and node, each with its origin.
    nodes: FxHashMap<(u8, i64, i64), (Bytes, Cached<Node>)>,
    key_bytes: usize,
    node_bytes: usize,
    searches: u32,
    is_shared: bool,
}

impl Cache {
    pub(crate) fn shared() -> Self {
        Self { is_shared: true, ..Self::default() }
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &(u8, Bytes)> {
        self.keys.keys()
    }

    pub(crate) fn clear(&mut self) {
        let retained = if self.is_shared { SHARED_RETAINED_ROWS } else { RETAINED_ROWS };
        self.keys.clear(retained);
        self.nodes.clear();
        self.nodes.shrink_to(retained);
        (self.key_bytes, self.node_bytes, self.searches) = (0, 0, 0);
    }
}

impl Keyspace {
    /// Reads a key, even if it has expired. A writing transaction locks it.
    pub(crate) async fn read_key(&mut self, key: &Bytes) -> Result<Option<Entry>> {
        if let Some(cached) = self.cache.keys.get(self.sql.database, key) {
            let Some(mut entry) = cached.row.clone() else { return Ok(None) };
            if cached.is_changed && self.has_user_rules().await? {
                self.write_key(key);
            }
            // A command that returns a value many times counts it each time.
            if entry.value.len() > 1024 {
                entry.value = self.sql.quota.hold(Bytes::copy_from_slice(&entry.value), 1)?;
            }
            return Ok(Some(entry));
        }
        Box::pin(self.load_key(key)).await
    }

    /// Returns whether [`Self::prefetch`] may be used. A transaction that can still wait must hold no lock, and a user's
    /// trigger could change a key after it is read.
    pub(crate) async fn can_prefetch(&mut self) -> Result<bool> {
        let may_lock = self.transaction.access == Access::Read || !self.transaction.can_wait();
        Ok(may_lock
            && self.sql.inner.pipelines_commits()
            && self.require_database(self.sql.database).is_ok()
            && !self.has_user_rules().await?)
    }

    /// Reads some of the keys into the cache, as one batch. [`Self::read_key`] reads any that this leaves out.
    pub(crate) async fn prefetch(&mut self, keys: &mut Vec<&Bytes>) -> Result<()> {
        let (database, cache) = (self.sql.database, &mut self.cache);
        keys.dedup();
        keys.retain(|key| !is_long(key) && cache.keys.get(database, key).is_none());
        let writes = self.transaction.access == Access::Write;
        let sql = if writes { select_key!(" FOR UPDATE NOWAIT") } else { select_key!("") };
        for keys in keys.chunks(PREFETCHED_KEYS_MAX) {
            if cache.key_bytes > CACHED_BYTES_MAX {
                break;
            }
            let mut position = 0;
            let read = self.sql.try_each(sql, keys, |row| {
                let (key, bytes) = (keys[position], row.as_ref().map_or(0, |row| row.size()));
                position += 1;
                let entry = match row.map(|row| Entry::decode(key, &row)) {
                    None => None,
                    Some(Ok((entry, false))) if bytes <= PREFETCHED_ROW_BYTES_MAX => Some(entry),
                    Some(_) => return false,
                };
                cache.keys.get_or_insert_with(database, key, || Cached::unchanged(entry));
                cache.key_bytes += bytes + CACHED_KEY_BYTES;
                cache.key_bytes <= CACHED_BYTES_MAX
            });
            read.await?;
        }
        self.transaction.clock.catch_up();
        Ok(())
    }

    async fn load_key(&mut self, key: &Bytes) -> Result<Option<Entry>> {
        let (database, writes) = (self.sql.database, self.transaction.access == Access::Write);
        self.pause().await?;
        let mut found = None;
        if self.has_database(database).await? {
            let waits = self.transaction.take_wait();
            let sql = match writes {
                false => select_key!(""),
                true if waits => select_key!(" FOR UPDATE"),
                true => select_key!(" FOR UPDATE NOWAIT"),
            };
            let row = self.sql.first(sql, &[&*stored_key(key)]).await;
            if row.is_err() && writes && !waits {
                self.transaction.contended = Some((database, key.clone()));
            }
            found = row?.map(|row| Entry::decode(key, &row.borrowed())).transpose()?;
        }
        let (mut entry, is_edited) = found.map_or((None, false), |(entry, is_edited)| (Some(entry), is_edited));
        self.transaction.clock.catch_up();
        // A reader gains nothing from caching a string, and must not hold many large ones.
        if writes
            || entry.as_ref().is_some_and(|entry| entry.kind != Kind::String && self.cache.key_bytes < CACHED_BYTES_MAX)
        {
            self.cache.key_bytes +=
                entry.as_ref().map_or(0, |entry| entry.value.len() + entry.packed.root.size()) + CACHED_KEY_BYTES;
            self.cache.keys.get_or_insert_with(database, key, || Cached::unchanged(entry.clone()));
        }
        if let Some(edited) = entry.take_if(|_| is_edited) {
            entry = Box::pin(self.pack(edited)).await?;
        }
        Ok(entry)
    }

    async fn pack(&mut self, mut entry: Entry) -> Result<Option<Entry>> {
        self.transaction.require_snapshot()?;
        entry.apply_edits(self).await?;
        let (key, exists) = (entry.key.clone(), entry.count > 0 || entry.kind == Kind::Stream);
        let entry = exists.then_some(entry);
        if self.transaction.access == Access::Write {
            self.sql.queue("DELETE FROM @.edits WHERE key = $1", &[&*stored_key(&key)]);
            self.replace_key(&key, entry.clone());
            self.write_key(&key);
        } else {
            *self.cache.keys.get_or_insert_with(self.sql.database, &key, || Cached::unchanged(None)) =
                Cached::unchanged(entry.clone());
        }
        Ok(entry)
    }

    /// Changes the row of a key that the command has read. Returns the former row.
    pub(crate) fn replace_key(&mut self, key: &Bytes, new: Option<Entry>) -> Option<Entry> {
        let database = self.sql.database;
        let cached = self.cache.keys.get_or_insert_with(database, key, || Cached::unchanged(None));
        self.cache.key_bytes += new.as_ref().map_or(0, |entry| entry.value.len());
        self.transaction.count(database, Usage::of(new.as_ref()) - Usage::of(cached.row.as_ref()));
        cached.is_changed = true;
        let expiry = |row: &Option<Entry>| row.as_ref().and_then(|entry| entry.expires_at);
        cached.has_new_expiry |= expiry(&new) != expiry(&cached.row);
        std::mem::replace(&mut cached.row, new)
    }

    /// Queues the change of one key.
    pub(super) fn write_key(&mut self, key: &Bytes) {
        if let Some(cached) = self.cache.keys.get_mut(self.sql.database, key) {
            queue_key(&mut self.sql, key, cached);
        }
    }

    pub(super) async fn read_node(&mut self, overflow: &Overflow, id: i64) -> Result<Node> {
        let name = (self.sql.database, overflow.collection, id);
        if let Some((_, cached)) = self.cache.nodes.get(&name) {
            return cached.row.clone().ok_or_else(damaged);
        }
        Box::pin(self.load_node(overflow, id)).await
    }

    async fn load_node(&mut self, overflow: &Overflow, id: i64) -> Result<Node> {
        self.transaction.require_snapshot()?;
        let name = (self.sql.database, overflow.collection, id);
        let sql = "SELECT items FROM @.nodes WHERE origin = $1 AND collection = $2 AND node = $3";
        let row = self.sql.first(sql, &[&overflow.origin, &overflow.collection, &id]).await?;
        let node = row.and_then(|row| Node::decode(row.uncharged().bytes(0))).ok_or_else(damaged)?;
        self.cache.node_bytes += node.size();
        self.cache.nodes.insert(name, (overflow.origin.clone(), Cached::unchanged(Some(node.clone()))));
        Ok(node)
    }

    pub(super) fn write_node(&mut self, overflow: &Overflow, id: i64, existed: bool, new: Option<Node>) {
        let (_, cached) = self.cache.nodes.entry((self.sql.database, overflow.collection, id)).or_insert_with(|| {
            self.cache.node_bytes += new.as_ref().map_or(0, Node::size);
            (overflow.origin.clone(), Cached { is_stored: existed, ..Cached::unchanged(None) })
        });
        (cached.row, cached.is_changed) = (new, true);
    }

    /// Marks a node that has just been read as changed. The caller gives up its clone, so that a change copies nothing.
    pub(super) fn change_node(&mut self, overflow: &Overflow, id: i64, node: Node) -> &mut Node {
        let entry = self.cache.nodes.entry((self.sql.database, overflow.collection, id));
        let (_, cached) =
            entry.or_insert_with(|| (overflow.origin.clone(), Cached { is_stored: true, ..Cached::unchanged(None) }));
        cached.is_changed = true;
        cached.row.insert(node)
    }

    /// Bounds the time slice and the cached nodes of a long command.
    pub(super) async fn pause(&mut self) -> Result<()> {
        self.cache.searches = self.cache.searches.wrapping_add(1);
        if self.cache.node_bytes > CACHED_BYTES_MAX {
            Box::pin(self.write_changes()).await?;
            self.cache.nodes.retain(|_, (_, cached)| cached.is_changed);
            self.cache.node_bytes = 0;
        }
        if self.cache.searches.is_multiple_of(SEARCHES_PER_PAUSE) {
            Box::pin(self.sql.flush_if_full()).await?;
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// Bounds the time slice and the cache of a long transaction. The caller must hold no entry that it will write.
    pub(crate) async fn trim_cache(&mut self) -> Result<()> {
        if self.cache.key_bytes > CACHED_BYTES_MAX && self.transaction.access == Access::Write {
            Box::pin(self.write_changes()).await?;
            self.cache.clear();
        }
        self.pause().await
    }

    /// Writes all changed rows, so that the following statements see them.
    pub(crate) async fn write_changes(&mut self) -> Result<()> {
        if self.transaction.access != Access::Write {
            return Ok(());
        }
        let selected = self.sql.database;
        // Equal statements in a row run as one batch, so all updates come before all inserts.
        for is_stored in [true, false] {
            for ((database, key), cached) in self.cache.keys.iter_mut() {
                if cached.is_changed && cached.is_stored == is_stored {
                    self.sql.database = *database;
                    queue_key(&mut self.sql, key, cached);
                    self.sql.flush_if_full().await?;
                }
            }
        }
        for ((database, collection, id), (origin, cached)) in &mut self.cache.nodes {
            self.sql.database = *database;
            let sql = match (cached.take_change(), &cached.row) {
                (None, _) | (Some(false), None) => continue,
                (Some(false), Some(_)) => "INSERT INTO @.nodes VALUES ($1, $2, $3, $4)",
                (Some(true), Some(_)) => {
                    "UPDATE @.nodes SET items = $4 WHERE origin = $1 AND collection = $2 AND node = $3"
                }
                (Some(true), None) => "DELETE FROM @.nodes WHERE origin = $1 AND collection = $2 AND node = $3",
            };
            self.sql.queue(sql, &[&*origin, collection, id, &cached.row.as_ref().map(Node::bytes)]);
            self.sql.flush_if_full().await?;
        }
        self.sql.database = selected;
        Ok(())
    }
}

fn queue_key(session: &mut Session, key: &Bytes, cached: &mut Cached<Entry>) {
    let (stored, was_stored) = (stored_key(key), cached.is_stored);
    queue_row(session, &stored, cached);
    if cached.is_stored && !was_stored && is_long(key) {
        session.queue("UPDATE @.keys SET long_key = $2 WHERE key = $1", &[&*stored, key]);
    }
}

/// An update never changes the type, because the deletion of a key is written at once.
fn queue_row(session: &mut Session, key: &Bytes, cached: &mut Cached<Entry>) {
    let (is_stored, entry) = match (cached.take_change(), &cached.row) {
        (Some(is_stored), Some(entry)) => (is_stored, entry),
        (Some(true), None) => return session.queue("DELETE FROM @.keys WHERE key = $1", &[key]),
        _ => return,
    };
    let Entry { kind, version, count, value, packed, .. } = entry;
    let expires_at = &entry.expires_at.map(Time);
    if *kind == Kind::String {
        if is_stored && !cached.has_new_expiry {
            return session.queue("UPDATE @.keys SET version = $2, value = $3 WHERE key = $1", &[key, version, value]);
        }
        let sql = match is_stored {
            true => "UPDATE @.keys SET expires_at = $2, version = $3, value = $4 WHERE key = $1",
            false => "INSERT INTO @.keys (key, expires_at, version, value) VALUES ($1, $2, $3, $4)",
        };
        return session.queue(sql, &[key, expires_at, version, value]);
    }
    let (overflow, name) = (packed.encode_overflow(), kind.name());
    let params: [&dyn Param; 10] =
        [key, expires_at, version, count, value, &packed.head, &packed.tail, &packed.root.bytes(), &overflow, &name];
    if is_stored {
        let sql = "UPDATE @.keys SET expires_at = $2, version = $3, count = $4, value = $5, head = $6, tail = $7, \
                   packed = $8, overflow = $9, edited = NULL WHERE key = $1";
        session.queue(sql, &params[..9]);
    } else {
        let sql = "INSERT INTO @.keys (key, expires_at, version, count, value, head, tail, packed, overflow, type) \
                   VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10)";
        session.queue(sql, &params);
    }
}
