//! The memory limit. An instance counts its own commits, and measures the rows from time to time to learn of others.
//! Above the limit, a client evicts the worst keys of a random sample before its command runs.

use std::cell::{Cell, RefCell};
use std::hash::BuildHasher;
use std::ops::{Add, Sub};
use std::rc::Rc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use rustc_hash::FxBuildHasher;
use tokio::sync::Mutex;

use crate::error::{Error, Result};
use crate::keyspace::{Entry, Keyspace};
use crate::maintenance::BATCH_KEYS;
use crate::schema::DATABASES;
use crate::sql::Session;
use crate::store::{KEY_OVERHEAD_BYTES, whole_key};
use crate::transaction::{Access, LOCK_NOT_AVAILABLE, Wait, unix_time};
use crate::{Server, schema};

/// The number of slots for [`Use`], if the policy reads them and otherwise.
const USE_SLOTS: [usize; 2] = [1 << 20, 1 << 14];
/// The least expected size of a sample, of which at most a quarter is evicted.
const SAMPLE_KEYS: i64 = 16_384;
/// A scan of all keys is repeated only after this multiple of its duration.
const SCAN_PAUSE_FACTOR: u32 = 20;
/// The frequency of a key that has been used once.
const FIRST_FREQUENCY: i64 = 5;

/// The size of a database, or a change of it.
#[derive(Clone, Copy, Default)]
pub(crate) struct Usage {
    pub(crate) keys: i64,
    pub(crate) expiring: i64,
    pub(crate) bytes: i64,
}

impl Usage {
    pub(crate) fn of(entry: Option<&Entry>) -> Self {
        entry.map_or_else(Self::default, |entry| Self {
            keys: 1,
            expiring: entry.expires_at.is_some().into(),
            bytes: entry.size(),
        })
    }
}

impl Add for Usage {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { keys: self.keys + other.keys, expiring: self.expiring + other.expiring, bytes: self.bytes + other.bytes }
    }
}

impl Sub for Usage {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self { keys: self.keys - other.keys, expiring: self.expiring - other.expiring, bytes: self.bytes - other.bytes }
    }
}

/// The time of a key's last use in Unix milliseconds, and in the lowest byte a logarithmic count of its uses.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Use(i64);

impl Use {
    fn new(time: i64, frequency: i64) -> Self {
        Self(time.max(1) << 8 | frequency.clamp(0, 255))
    }

    fn time(self) -> i64 {
        self.0 >> 8
    }

    /// The count falls by one for each idle minute.
    fn frequency(self, now: i64) -> i64 {
        ((self.0 & 255) - (now - self.time()) / 60_000).max(0)
    }
}

struct Candidate {
    database: u8,
    key: Bytes,
    /// The lowest is evicted first.
    rank: i64,
    /// A key that has been used since the sample is no longer a candidate for LRU or LFU.
    last_use: Use,
}

/// The state of eviction, which one task does at a time.
#[derive(Default)]
struct Evictor {
    /// A superuser's session, so that policies hide no key. It is opened when first needed.
    session: Option<Session>,
    /// The worst key is last.
    candidates: Vec<Candidate>,
    /// Set when a sample had no key to evict.
    next_sample: Option<Instant>,
}

/// What this instance knows about the use of memory.
#[derive(Default)]
pub(crate) struct Memory {
    pub(crate) evicted: Cell<u64>,
    pub(crate) expired: Cell<u64>,
    usage: [Cell<Usage>; DATABASES as usize],
    /// `None` if `usage` is wrong until the next measurement.
    next_measurement: Cell<Option<Instant>>,
    flushes: Cell<u64>,
    /// Whether the last eviction could not make room.
    is_full: Cell<bool>,
    /// The limit and the policy for which the candidates were chosen.
    settings: Cell<(i64, &'static str)>,
    /// By the hash of the key.
    uses: RefCell<Vec<Use>>,
    evictor: Mutex<Evictor>,
}

impl Memory {
    /// Applies a function to the record of a key's use. Returns the result.
    fn change_use(&self, database: u8, key: &[u8], change: impl FnOnce(Use) -> Use) -> Use {
        let mut uses = self.uses.borrow_mut();
        let slot = FxBuildHasher.hash_one((database, key)) as usize & uses.len().wrapping_sub(1);
        let Some(record) = uses.get_mut(slot) else { return Use::default() };
        *record = change(*record);
        *record
    }

    fn last_use(&self, database: u8, key: &[u8]) -> Use {
        self.change_use(database, key, |last| last)
    }

    pub(crate) fn touch(&self, database: u8, key: &[u8], now: i64) {
        let counts = self.settings.get().1.ends_with("lfu");
        self.change_use(database, key, |last| {
            let old = if counts { last.frequency(now) } else { 0 };
            let grows = old >= FIRST_FREQUENCY && rand::random_range(0..=10 * (old - FIRST_FREQUENCY)) == 0;
            Use::new(now, old.max(FIRST_FREQUENCY) + i64::from(grows))
        });
    }

    /// Returns 0 if the instance has not seen the key.
    pub(crate) fn idle_seconds(&self, database: u8, key: &[u8], now: i64) -> i64 {
        let last = self.last_use(database, key);
        if last == Use::default() { 0 } else { (now - last.time()).max(0) / 1000 }
    }

    pub(crate) fn frequency(&self, database: u8, key: &[u8], now: i64) -> i64 {
        self.last_use(database, key).frequency(now)
    }

    pub(crate) fn set_use(
        &self,
        database: u8,
        key: &[u8],
        now: i64,
        idle_seconds: Option<i64>,
        frequency: Option<i64>,
    ) {
        let time = now.saturating_sub(idle_seconds.unwrap_or(0).saturating_mul(1000));
        self.change_use(database, key, |_| Use::new(time, frequency.unwrap_or(FIRST_FREQUENCY)));
    }

    fn total(&self) -> Usage {
        self.usage.iter().map(Cell::get).fold(Usage::default(), Add::add)
    }

    pub(crate) fn exceeds(&self, limit: i64) -> bool {
        // Other clients commit while one waits for its eviction. A write is refused only if eviction cannot help.
        limit > 0 && self.is_full.get() && self.total().bytes > limit
    }

    /// Counts a commit.
    pub(crate) fn apply(&self, growth: &[(u8, Usage)], expired: u64, has_flushed: bool) {
        for (database, change) in growth {
            self.usage[usize::from(*database)].update(|usage| usage + *change);
        }
        self.expired.update(|count| count + expired);
        if has_flushed {
            self.flushes.update(|count| count + 1);
            self.next_measurement.set(None);
        }
    }

    fn needs_measurement(&self) -> bool {
        self.next_measurement.get().is_none_or(|time| time <= Instant::now())
    }

    async fn measure(&self, db: &mut Keyspace) -> Result<()> {
        let sql = "SELECT count(*), count(expires_at), \
                   sum(length(coalesce(long_key, key)) + length(value) + coalesce(length(packed), 0)), \
                   sum(CASE WHEN overflow IS NOT NULL THEN @.decode_number(overflow, 16, 8) END)::bigint FROM @.keys";
        let (flushes, existing, mut spent) = (self.flushes.get(), schema::existing(&mut db.sql).await?, Duration::ZERO);
        for (database, usage) in (0..).zip(&self.usage) {
            let (before, mut measured) = (usage.get(), Usage::default());
            if existing.contains(&database) && db.server.open_database(database).await? {
                db.sql.database = database;
                let started = Instant::now();
                if let Some(row) = db.sql.first(sql, &[]).await? {
                    let [keys, expiring, inline, nodes] = [0, 1, 2, 3].map(|column| row.integer(column));
                    measured = Usage { keys, expiring, bytes: keys * KEY_OVERHEAD_BYTES + inline + nodes };
                }
                spent += started.elapsed();
            }
            usage.update(|now| measured + (now - before));
        }
        self.next_measurement.set((flushes == self.flushes.get()).then(|| Instant::now() + SCAN_PAUSE_FACTOR * spent));
        Ok(())
    }
}

/// Returns the size of each database.
pub(crate) async fn usage(db: &mut Keyspace) -> Result<[Usage; DATABASES as usize]> {
    let memory = &db.server.memory;
    // A writer may hold a lock that the measurement needs.
    if memory.needs_measurement() && db.transaction.access != Access::Write {
        let mut evictor = memory.evictor.lock().await;
        if memory.needs_measurement() {
            let mut admin = evictor.take_session(&db.server).await?;
            memory.measure(&mut admin).await?;
            evictor.session = Some(admin.sql);
        }
    }
    Ok(memory.usage.each_ref().map(Cell::get))
}

/// Returns whether a client must call [`before_command`].
pub(crate) fn is_due(server: &Server) -> bool {
    let (memory, settings) = (&server.memory, server.settings.get());
    let limit = settings.memory_max;
    memory.settings.get() != (limit, settings.policy)
        || limit > 0
            && (memory.next_measurement.get().is_none()
                || settings.policy != "noeviction" && memory.total().bytes > limit)
}

/// Runs before a client's command. If eviction fails, writes are refused above the limit, and maintenance logs why.
pub(crate) async fn before_command(server: &Rc<Server>) {
    if enforce_limit(server, false).await.is_err() {
        server.memory.is_full.set(true);
    }
}

/// Evicts keys until the data fits, if the policy allows it. `refreshes` also repeats an old measurement.
pub(crate) async fn enforce_limit(server: &Rc<Server>, refreshes: bool) -> Result<()> {
    let (memory, mut evictor) = (&server.memory, server.memory.evictor.lock().await);
    let (limit, policy) = (server.settings.get().memory_max, server.settings.get().policy);
    if memory.settings.replace((limit, policy)) != (limit, policy) {
        let slots = if reads_uses(policy) { USE_SLOTS[0] } else { USE_SLOTS[1] };
        if memory.uses.borrow().len() != slots {
            memory.uses.replace(vec![Use::default(); slots]);
        }
        memory.next_measurement.set(None);
    }
    if limit == 0 {
        return Ok(());
    }
    let (mut db, is_unknown) = (evictor.take_session(server).await?, memory.next_measurement.get().is_none());
    if is_unknown {
        (evictor.candidates, evictor.next_sample) = Default::default();
    }
    // Without the lock, each instance would evict the whole excess. An error ends the session, which releases it.
    let measures = is_unknown || refreshes && memory.needs_measurement();
    if measures {
        db.sql.script("SELECT pg_advisory_lock(hashtext('redis'), 3)").await?;
        memory.measure(&mut db).await?;
    }
    let has_room = policy != "noeviction" && evictor.make_room(&mut db, limit, policy).await?;
    memory.is_full.set(!has_room);
    if measures {
        db.sql.confirm().await?;
        db.sql.script("SELECT pg_advisory_unlock(hashtext('redis'), 3)").await?;
    }
    evictor.session = Some(db.sql);
    Ok(())
}

fn reads_uses(policy: &str) -> bool {
    policy.ends_with("lru") || policy.ends_with("lfu")
}

impl Evictor {
    /// The caller puts the session back unless it fails.
    async fn take_session(&mut self, server: &Rc<Server>) -> Result<Keyspace> {
        let session = match self.session.take().filter(|session| !session.inner.is_closed()) {
            Some(session) => session,
            None => server.open_admin().await?,
        };
        Ok(Keyspace::new(session, server.clone(), Rc::default()))
    }

    /// Returns false if no more keys can be evicted. It frees a little more than needed, so that batches are full.
    async fn make_room(&mut self, db: &mut Keyspace, limit: i64, policy: &str) -> Result<bool> {
        let (server, mut futile_samples, mut batch_keys) = (db.server.clone(), 0, BATCH_KEYS);
        let started = Instant::now();
        while let excess @ 1.. = server.memory.total().bytes - limit {
            if self.candidates.is_empty() {
                if self.next_sample.is_some_and(|time| time > started) {
                    return Ok(false);
                } else if futile_samples == 2 {
                    self.next_sample =
                        Some(Instant::now() + (SCAN_PAUSE_FACTOR * started.elapsed()).min(Duration::from_secs(1)));
                    return Ok(false);
                }
                self.candidates = sample(db, policy).await?;
                futile_samples += 1;
            }
            let batch = &self.candidates[self.candidates.len().saturating_sub(batch_keys)..];
            let work = async |db: &mut Keyspace| evict(db, batch, policy, excess + limit / 200).await;
            let (tried, evicted) = match db.transact_unconfirmed(Access::Write, Wait::Never, work).await {
                Err(error @ Error::Sql { .. }) if matches!(error.state(), LOCK_NOT_AVAILABLE | "40001") => {
                    (usize::from(std::mem::replace(&mut batch_keys, 1) == 1), 0)
                }
                result => result?,
            };
            self.candidates.truncate(self.candidates.len().saturating_sub(tried));
            server.memory.evicted.update(|count| count + evicted);
            if evicted > 0 {
                futile_samples = 0;
            }
        }
        Ok(true)
    }
}

async fn sample(db: &mut Keyspace, policy: &str) -> Result<Vec<Candidate>> {
    let (server, now, mut sample) = (db.server.clone(), unix_time().as_millis() as i64, Vec::new());
    let (keys, sql) = match policy.starts_with("volatile") {
        true => (
            server.memory.total().expiring,
            "SELECT key, expires_at FROM @.keys WHERE expires_at IS NOT NULL AND random() < $1",
        ),
        false => (server.memory.total().keys, "SELECT key, expires_at FROM @.keys WHERE random() < $1"),
    };
    let share = (keys / 32).clamp(SAMPLE_KEYS, 8 * SAMPLE_KEYS) as f64 / keys.max(1) as f64;
    for database in (0..DATABASES).filter(|database| server.has_schema[usize::from(*database)].get()) {
        db.sql.database = database;
        for row in db.sql.query(sql, &[&share]).await? {
            let row = row.uncharged();
            let key = whole_key(db, row.bytes(0)).await?;
            let last_use = server.memory.last_use(database, &key);
            let rank = match policy.rsplit('-').next() {
                Some("ttl") => row.time(1).unwrap_or_default(),
                Some("lru") => last_use.time(),
                Some("lfu") => last_use.frequency(now) << 48 | last_use.time(),
                _ => rand::random(),
            };
            sample.push(Candidate { database, key, rank, last_use });
            tokio::task::coop::consume_budget().await;
        }
    }
    sample.sort_unstable_by_key(|candidate| candidate.rank);
    sample.truncate(sample.len().div_ceil(4));
    sample.reverse();
    Ok(sample)
}

/// Deletes candidates, from the last, until `excess` bytes are free. Returns how many it has tried and deleted.
async fn evict(db: &mut Keyspace, candidates: &[Candidate], policy: &str, mut excess: i64) -> Result<(usize, u64)> {
    let (mut tried, mut evicted) = (0, 0);
    for Candidate { database, key, last_use, .. } in candidates.iter().rev() {
        (db.sql.database, tried) = (*database, tried + 1);
        if (!reads_uses(policy) || db.server.memory.last_use(*database, key) == *last_use)
            && let Some(entry) = db.peek(key).await?
            && (entry.expires_at.is_some() || !policy.starts_with("volatile"))
        {
            db.delete(key);
            db.event('e', "evicted", key);
            (excess, evicted) = (excess - entry.size(), evicted + 1);
        }
        if excess <= 0 {
            break;
        }
    }
    Ok((tried, evicted))
}
