//! The cache of the rows of system relations.
//!
//! A catalog value has one entry for each relation and [`Viewer`]. A copy of a catalog starts without entries, so
//! uncommitted DDL and temporary objects never reach the rows of another session. Statements fill an entry together, a
//! few objects at a time, and one that is cancelled leaves its progress to the next.
//!
//! The process owns all entries in one list, and drops the oldest above [`BYTES_MAX`]. A statement keeps those that it
//! is using.

use std::collections::VecDeque;
use std::fmt;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use cairn_sql_types::Datum;

use super::generation::{depends_on_session, estimated_rows, parts};
use super::row_set::RowSet;
use super::storage::Audience;
use crate::functions::Facts;
use crate::role::Identity;
use crate::schema::{Oid, SystemRelation, SystemRows};
use crate::shared::Shared;
use crate::snapshot::Catalog;

/// The memory of all entries of the process, and the least that one counts for.
const BYTES_MAX: usize = 128 << 20;
const ENTRY_BYTES_MIN: usize = 32 << 10;

/// The rows that one step should generate, and the most objects that it takes.
const STEP_ROWS: usize = 96;
const STEP_OBJECTS_MAX: usize = 32;

/// All entries, the oldest first.
static ENTRIES: Mutex<VecDeque<Arc<Entry>>> = Mutex::new(VecDeque::new());

/// Returns the rows of the objects that a catalog lists.
pub type Generator<'a> = &'a dyn Fn(&Catalog) -> Vec<Vec<Datum>>;

/// A catalog's reference to its cache.
#[derive(Default)]
pub(crate) struct RowCache(Mutex<Option<Arc<VersionCache>>>);

/// The cache of one catalog version.
pub(crate) struct VersionCache {
    version: u64,
    entries: Mutex<Vec<Weak<Entry>>>,
    /// For each [`Audience`], the names of the table access methods that are not built in.
    pub(super) method_names: [OnceLock<Vec<String>>; 3],
    pub(crate) is_all_memtx: OnceLock<bool>,
}

/// Everything beside the catalog on which the rows of a cached relation depend.
struct Viewer {
    database: String,
    owner: String,
    shared: Arc<Shared>,
    audience: Audience,
    /// The current role and the search path, if they matter.
    session: Option<(Identity, Vec<Oid>)>,
}

/// The rows of one relation for one viewer.
pub struct Entry {
    relation: &'static SystemRelation,
    viewer: Option<Viewer>,
    rows: OnceLock<Arc<RowSet>>,
    progress: Mutex<Option<Progress>>,
    /// The rows that lookups may still generate for themselves.
    allowance: AtomicUsize,
    bytes: AtomicUsize,
}

/// An incomplete set of rows.
struct Progress {
    rows: RowSet,
    /// The objects whose rows are missing, the next one last, or `None` if the relation has no parts.
    objects: Option<Vec<Oid>>,
    step_objects: usize,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Clone for RowCache {
    /// Returns an empty cache, because a catalog is usually copied to be changed.
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl fmt::Debug for RowCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RowCache")
    }
}

impl Drop for VersionCache {
    fn drop(&mut self) {
        // The rows are freed after the lock has been released.
        let own: Vec<Arc<Entry>> = lock(&self.entries).iter().filter_map(Weak::upgrade).collect();
        if !own.is_empty() {
            lock(&ENTRIES).retain(|entry| !own.iter().any(|own| Arc::ptr_eq(own, entry)));
        }
    }
}

/// Returns a copy of a catalog that shares its cache, and so must not be changed.
pub fn read_only_copy(catalog: &Catalog) -> Catalog {
    let mut copy = catalog.clone();
    copy.row_cache = RowCache(Mutex::new(Some(VersionCache::of(catalog))));
    copy
}

impl VersionCache {
    pub(crate) fn of(catalog: &Catalog) -> Arc<Self> {
        let (mut cache, version) = (lock(&catalog.row_cache.0), catalog.version);
        cache.take_if(|cache| cache.version != version);
        let new = || {
            let (entries, method_names, is_all_memtx) = Default::default();
            Arc::new(Self { version, entries, method_names, is_all_memtx })
        };
        cache.get_or_insert_with(new).clone()
    }
}

impl Viewer {
    fn new(relation: &SystemRelation, facts: &Facts) -> Self {
        Self {
            database: facts.database.clone(),
            owner: facts.owner.clone(),
            shared: facts.shared.clone(),
            audience: Audience::of(facts),
            session: depends_on_session(relation).then(|| (facts.identity.clone(), facts.search_path.clone())),
        }
    }

    fn is(&self, facts: &Facts) -> bool {
        self.session.as_ref().is_none_or(|(identity, path)| *identity == facts.identity && *path == facts.search_path)
            && (&self.database, &self.owner) == (&facts.database, &facts.owner)
            && self.audience == Audience::of(facts)
            && self.shared == facts.shared
    }
}

impl Entry {
    /// Returns the entry of a [cached](super::generation::is_cached) relation for a session.
    pub fn of(relation: &'static SystemRelation, catalog: &Catalog, facts: &Facts) -> Arc<Self> {
        debug_assert!(catalog.listed.objects().is_none(), "an entry has the rows of all objects");
        let cache = VersionCache::of(catalog);
        let mut entries = lock(&cache.entries);
        let mut known = entries.iter().filter_map(Weak::upgrade);
        if let Some(entry) = known.find(|entry| entry.relation.oid == relation.oid && entry.serves(facts)) {
            return entry;
        }
        let entry = Arc::new(Self {
            relation,
            viewer: matches!(relation.rows, SystemRows::Facts(_)).then(|| Viewer::new(relation, facts)),
            rows: OnceLock::new(),
            progress: Mutex::default(),
            allowance: AtomicUsize::new(estimated_rows(relation, catalog) as usize),
            bytes: AtomicUsize::new(0),
        });
        entries.retain(|entry| entry.strong_count() > 0);
        entries.push(Arc::downgrade(&entry));
        drop(entries);
        lock(&ENTRIES).push_back(entry.clone());
        evict();
        entry
    }

    /// Returns whether its rows are those that this session sees.
    pub fn serves(&self, facts: &Facts) -> bool {
        self.viewer.as_ref().is_none_or(|viewer| viewer.is(facts))
    }

    /// Returns the rows, once they are complete.
    pub fn rows(&self) -> Option<&Arc<RowSet>> {
        self.rows.get()
    }

    /// Counts the work of a lookup that generates its own rows, in rows. Returns `false` once such lookups have cost as
    /// much as the whole relation, which should then be generated.
    pub fn admits_lookup(&self, rows: usize) -> bool {
        self.allowance
            .fetch_update(Relaxed, Relaxed, |left| Some(left.saturating_sub(rows)))
            .is_ok_and(|left| left > rows)
    }

    /// Generates some more rows. The entry must belong to `catalog`, and [serve](Self::serves) the session of `generate`.
    pub fn advance(&self, catalog: &Catalog, generate: Generator<'_>) {
        let mut slot = lock(&self.progress);
        if self.rows().is_some() {
            return;
        }
        // The progress is out of its slot during the step, so a panic cannot leave it without some objects' rows.
        let mut progress = slot.take().unwrap_or_else(|| Progress::new(self.relation, catalog));
        let is_complete = progress.step(catalog, generate);
        self.bytes.store(progress.rows.bytes(), Relaxed);
        if is_complete {
            self.rows.get_or_init(|| Arc::new(progress.rows));
            drop(slot);
            evict();
        } else {
            *slot = Some(progress);
        }
    }
}

impl Progress {
    fn new(relation: &SystemRelation, catalog: &Catalog) -> Self {
        let mut objects = parts(relation, catalog);
        if let Some(objects) = &mut objects {
            objects.sort_unstable_by(|a, b| b.cmp(a));
            objects.dedup();
        }
        Self { rows: RowSet::new(relation.columns.len()), objects, step_objects: 1 }
    }

    /// Adds the rows of the next objects. Returns whether they were the last.
    fn step(&mut self, catalog: &Catalog, generate: Generator<'_>) -> bool {
        let rows = match &mut self.objects {
            Some(objects) => {
                generate(&catalog.only(objects.split_off(objects.len().saturating_sub(self.step_objects))))
            }
            None => generate(catalog),
        };
        let fitting = self.step_objects * STEP_ROWS / rows.len().max(1);
        self.step_objects = fitting.clamp(1, STEP_OBJECTS_MAX.min(2 * self.step_objects));
        rows.into_iter().for_each(|row| self.rows.push(row));
        self.objects.as_ref().is_none_or(Vec::is_empty)
    }
}

fn evict() {
    let evicted = take_excess(&mut lock(&ENTRIES), |entry| entry.bytes.load(Relaxed));
    // The lock has been released by now, because freeing rows takes time.
    drop(evicted);
}

/// Removes the oldest entries until the others fit in [`BYTES_MAX`].
fn take_excess<T>(entries: &mut VecDeque<T>, bytes_of: impl Fn(&T) -> usize) -> Vec<T> {
    let mut bytes = 0;
    let fits = |entry: &&T| {
        bytes += bytes_of(entry).max(ENTRY_BYTES_MIN);
        bytes <= BYTES_MAX
    };
    let excess = entries.len() - entries.iter().rev().take_while(fits).count();
    entries.drain(..excess).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_entries_make_room() {
        let mut entries = VecDeque::from([1, BYTES_MAX / 2, BYTES_MAX / 2, 2]);
        assert_eq!(take_excess(&mut entries, |bytes| *bytes), [1, BYTES_MAX / 2]);
        let mut empty = VecDeque::from(vec![0; BYTES_MAX / ENTRY_BYTES_MIN + 3]);
        assert_eq!(take_excess(&mut empty, |bytes| *bytes).len(), 3);
    }
}
