//! The plan cache: bound and planned statements, shared by all sessions of a core.
//!
//! The key consists of the text with its literals parameterized, the parameter types, and the settings that affect
//! binding. An entry from an older catalog version is rebound on use.
//!
//! | Binding depends on | Checked by |
//! |---|---|
//! | the catalog, including the session's temporary objects | `Catalog::version` |
//! | `search_path`, the current and the session role, `row_security`, the default engine | `Stamps::binding` |
//! | the privileges of the current role | `privileges_stamp` |
//! | memberships of other roles, such as the owner of a view | `roles_stamp` |
//! | the transition tables of the running trigger | `transition_stamp` |
//! | `TimeZone`, `DateStyle` and the other formats of literals | `Stamps::formats` |
//! | the current time, files, the session's temporary schema | such statements are not shared |
//!
//! The first five rows make up `Prepared::catalog_version`, which every holder of a plan compares before it runs the
//! plan: this cache, prepared statements, and PL/pgSQL. Short and analytical plans are stored inside `Prepared`, so
//! they are discarded with it.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_catalog::shared::Shared;
use cairn_sql_types::TypeId;
use rustc_hash::{FxHashMap, FxHashSet};

use crate::plan::prepared::Prepared;

/// The maximum number of entries. A full cache evicts the less recently used half.
const ENTRIES_MAX: usize = 4096;

/// Longer texts are not cached.
const TEXT_BYTES_MAX: usize = 16 << 10;

/// What a cached statement depends on besides the catalog.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct PlanKey {
    /// The statement's text, with its literals parameterized if possible.
    pub(crate) text: Rc<str>,
    /// Declared parameter types, 0 where they are inferred.
    pub(crate) types: Vec<TypeId>,
    /// The kinds of the parameterized literals, one character each.
    pub(crate) literals: Rc<str>,
    /// Fingerprint of `search_path`, default engine, executor and the like.
    pub(crate) settings: u64,
}

#[derive(Debug)]
struct Entry {
    prepared: Rc<Prepared>,
    used: u64,
}

/// The bound statements of one core, with eviction of the less recently used ones.
#[derive(Debug, Default)]
pub struct PlanCache {
    entries: FxHashMap<PlanKey, Entry>,
    clock: u64,
    /// Texts that are known to be one valid statement. See [`super::script`].
    parsed: FxHashSet<String>,
    /// The committed roles at the last call of [`Self::roles_stamp`], and their hash.
    roles: Option<(Arc<Shared>, u64)>,
}

/// A hash of the role attributes and memberships that privilege checks use.
pub(crate) fn roles_stamp(shared: &Shared) -> u64 {
    let mut hasher = DefaultHasher::new();
    for role in &shared.roles {
        (role.oid().0, &role.name, role.superuser, role.bypass_row_security, role.inherit, role.member_of.len())
            .hash(&mut hasher);
        role.member_of.iter().for_each(|membership| membership.role.hash(&mut hasher));
    }
    // The owner of a database is a member of pg_database_owner.
    for database in shared.databases.iter().chain(&shared.first).filter(|database| database.owner.is_some()) {
        (database.oid().0, database.owner).hash(&mut hasher);
    }
    hasher.finish()
}

impl PlanCache {
    /// [`roles_stamp`] of the committed roles, computed once for each version of them.
    #[inline]
    pub(crate) fn roles_stamp(&mut self, shared: &Arc<Shared>) -> u64 {
        match &self.roles {
            Some((known, stamp)) if Arc::ptr_eq(known, shared) => *stamp,
            _ => self.hash_roles(shared),
        }
    }

    #[cold]
    fn hash_roles(&mut self, shared: &Arc<Shared>) -> u64 {
        self.roles.insert((shared.clone(), roles_stamp(shared))).1
    }

    /// Returns the statement for this key, if it was bound to this catalog version.
    pub(crate) fn get(&mut self, key: &PlanKey, catalog_version: u64) -> Option<Rc<Prepared>> {
        self.clock += 1;
        let entry = self.entries.get_mut(key)?;
        if entry.prepared.catalog_version != catalog_version {
            self.entries.remove(key);
            return None;
        }
        entry.used = self.clock;
        Some(entry.prepared.clone())
    }

    /// Caches a statement.
    pub(crate) fn insert(&mut self, key: PlanKey, prepared: Rc<Prepared>) {
        if key.text.len() > TEXT_BYTES_MAX {
            return;
        }
        if self.entries.len() >= ENTRIES_MAX {
            self.evict_older_half();
        }
        self.clock += 1;
        self.entries.insert(key, Entry { prepared, used: self.clock });
    }

    pub(crate) fn has_parsed(&self, text: &str) -> bool {
        self.parsed.contains(text)
    }

    pub(crate) fn record_parsed(&mut self, text: String) {
        if self.parsed.len() >= ENTRIES_MAX {
            self.parsed.clear();
        }
        self.parsed.insert(text);
    }

    fn evict_older_half(&mut self) {
        let mut uses: Vec<u64> = self.entries.values().map(|entry| entry.used).collect();
        let middle = uses.len() / 2;
        let (_, median, _) = uses.select_nth_unstable(middle);
        let median = *median;
        self.entries.retain(|_, entry| entry.used > median);
    }

    /// Removes all entries.
    pub fn clear(&mut self) {
        self.entries.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(text: &str) -> PlanKey {
        PlanKey { text: text.into(), types: vec![], literals: "".into(), settings: 0 }
    }

    fn prepared(version: u64) -> Rc<Prepared> {
        Rc::new(Prepared::new("".into(), None, version))
    }

    #[test]
    fn an_entry_of_another_catalog_is_forgotten() {
        let mut cache = PlanCache::default();
        cache.insert(key("a"), prepared(1));
        assert!(cache.get(&key("a"), 1).is_some());
        assert!(cache.get(&key("a"), 2).is_none());
        assert!(cache.get(&key("a"), 1).is_none());
    }

    #[test]
    fn a_full_cache_keeps_what_was_used_last() {
        let mut cache = PlanCache::default();
        for number in 0..ENTRIES_MAX {
            cache.insert(key(&number.to_string()), prepared(1));
        }
        assert!(cache.get(&key("0"), 1).is_some());
        cache.insert(key("new"), prepared(1));
        assert!(cache.get(&key("0"), 1).is_some());
        assert!(cache.get(&key("new"), 1).is_some());
        assert!(cache.get(&key("1"), 1).is_none());
        assert!(cache.entries.len() < ENTRIES_MAX);
    }
}
