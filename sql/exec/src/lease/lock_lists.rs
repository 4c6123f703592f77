//! The table locks of one process's coordinators, modelled on PostgreSQL's fast-path locks. A transaction only lists
//! its tables, and cannot add one that the catalog shard has closed.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};

use cairn_txn::{Isolation, TableLockMode};
use serde::{Deserialize, Serialize};

use crate::lease::TableId;
use crate::lease::cache::lock;

/// The tables that one transaction uses.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LockList {
    pub(crate) process: i32,
    /// Distinguishes the transactions of a session.
    pub(crate) transaction: u64,
    #[serde(with = "IsolationName")]
    pub(crate) isolation: Isolation,
    pub(crate) database: u32,
    pub(crate) tables: Vec<ListedTable>,
    /// The catalog shard may hold a proxy for the list, and must learn of its release.
    #[serde(skip)]
    pub(crate) is_reported: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Isolation")]
enum IsolationName {
    ReadCommitted,
    RepeatableRead,
    Serializable,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct ListedTable {
    pub(crate) oid: u32,
    pub(crate) is_written: bool,
    /// The version of the cache when the table was listed.
    pub(crate) version: u64,
    /// Release 0.2.0 omits this and the next field.
    #[serde(default)]
    has_row_locks: bool,
    /// The version of the cache when the lock got its current mode.
    #[serde(default)]
    pub(crate) mode_version: u64,
}

impl ListedTable {
    pub(crate) fn mode(&self) -> TableLockMode {
        match (self.is_written, self.has_row_locks) {
            (true, _) => TableLockMode::RowExclusive,
            (false, true) => TableLockMode::RowShare,
            (false, false) => TableLockMode::AccessShare,
        }
    }
}

impl LockList {
    pub(crate) fn mode_of(&self, oid: u32) -> Option<TableLockMode> {
        self.tables.iter().find(|listed| listed.oid == oid).map(ListedTable::mode)
    }

    /// Lists a table in a weak mode, or upgrades its lock.
    pub(crate) fn add(&mut self, oid: u32, mode: TableLockMode, version: u64) {
        let (is_written, has_row_locks) = (mode == TableLockMode::RowExclusive, mode == TableLockMode::RowShare);
        let new = ListedTable { oid, is_written, version, has_row_locks, mode_version: version };
        match self.tables.iter_mut().find(|listed| listed.oid == oid) {
            Some(listed) if listed.mode().covers(mode) => {}
            Some(listed) => *listed = ListedTable { version: listed.version, ..new },
            None => self.tables.push(new),
        }
    }
}

/// The lists of all sessions, and the closed tables.
#[derive(Default)]
pub(crate) struct LockLists {
    lists: Mutex<Vec<Weak<Mutex<LockList>>>>,
    closed: Mutex<BTreeSet<TableId>>,
    /// Spares the sessions the mutex while no table is closed.
    has_closed: AtomicBool,
}

impl LockLists {
    pub(crate) fn register(&self, list: &Arc<Mutex<LockList>>) {
        let mut lists = lock(&self.lists);
        if lists.len() == lists.capacity() {
            lists.retain(|list| list.strong_count() > 0);
        }
        lists.push(Arc::downgrade(list));
    }

    /// A session that adds a table holds the mutex of its list from before this call. [`Self::report`] therefore misses
    /// no user of a closed table.
    #[inline]
    pub(crate) fn is_closed(&self, table: TableId) -> bool {
        self.has_closed.load(Ordering::SeqCst) && lock(&self.closed).contains(&table)
    }

    pub(crate) fn set_closed(&self, tables: BTreeSet<TableId>) {
        let mut closed = lock(&self.closed);
        self.has_closed.store(!tables.is_empty(), Ordering::SeqCst);
        *closed = tables;
    }

    /// Returns the lists of all open transactions, for `pg_locks`.
    pub(crate) fn all(&self) -> Vec<LockList> {
        let lists = lock(&self.lists);
        let copies = lists.iter().filter_map(Weak::upgrade).map(|list| lock(&list).clone());
        copies.filter(|list| !list.tables.is_empty()).collect()
    }

    /// Returns the lists that contain a closed table.
    pub(crate) fn report(&self) -> Vec<LockList> {
        let (closed, mut users) = (lock(&self.closed).clone(), Vec::new());
        if closed.is_empty() {
            return users;
        }
        for list in lock(&self.lists).iter().filter_map(Weak::upgrade) {
            let mut list = lock(&list);
            if list.tables.iter().any(|table| closed.contains(&(list.database, table.oid))) {
                list.is_reported = true;
                users.push(list.clone());
            }
        }
        users
    }
}
