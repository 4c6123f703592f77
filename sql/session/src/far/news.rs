//! What clusters have not heard yet.
//!
//! A transaction has committed before the clusters that took part hear of it. So a statement for one of them waits until it has heard what was
//! decided before about the rows that the statement is about; or all, where later statements of the same transaction will see no more.
//!
//! What is decided while that statement is on its way it may see or not. But it must not miss one transaction and see another one that came
//! after it. So as long as its snapshot is still to be taken ([`Glance`]), nothing commits on the cluster ahead of news about its rows:
//!
//! ```text
//!   reader    has waited for all news ......................... snapshot: sees neither, the first, or both
//!   first       commits, is answered ........ cluster hears
//!   second                      begins, waits ............... commits
//! ```

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use cairn_base::fault;
use cairn_sql_catalog::Oid;
use tokio::sync::Notify;

use super::clearance::Clearance;
use super::join::Joined;
use crate::core::Core;

/// Rows that a statement is about, or that a transaction may have changed: by table, and there by hashes of their keys; `None`: any.
#[derive(Clone, Default, Debug)]
pub(super) struct Rows {
    any: bool,
    tables: BTreeMap<Oid, Option<BTreeSet<u32>>>,
}

impl Rows {
    /// Whatever there is.
    pub(super) fn any() -> Self {
        Self { any: true, tables: BTreeMap::new() }
    }

    /// One row of a table, by its key, or any of them.
    pub(super) fn add(&mut self, table: Oid, key: Option<&[u8]>) {
        match (self.tables.entry(table).or_insert_with(|| Some(BTreeSet::new())), key) {
            (Some(keys), Some(key)) => drop(keys.insert(crc32c::crc32c(key))),
            (keys, None) => *keys = None,
            (None, _) => {}
        }
    }

    pub(super) fn extend(&mut self, others: &Self) {
        self.any |= others.any;
        for (table, keys) in &others.tables {
            match (self.tables.entry(*table).or_insert_with(|| Some(BTreeSet::new())), keys) {
                (Some(own), Some(keys)) => own.extend(keys),
                (own, _) => *own = None,
            }
        }
    }

    /// Is it a single row? Whoever sees no more sees a moment.
    pub(super) fn is_one(&self) -> bool {
        let is_one_key = |keys: &Option<BTreeSet<u32>>| keys.as_ref().is_some_and(|keys| keys.len() == 1);
        !self.any && self.tables.len() == 1 && self.tables.values().all(is_one_key)
    }

    fn meet(&self, others: &Self) -> bool {
        let same = |(table, keys): (&Oid, &Option<BTreeSet<u32>>)| match (keys, others.tables.get(table)) {
            (_, None) => false,
            (Some(own), Some(Some(keys))) => own.intersection(keys).next().is_some(),
            (_, Some(_)) => true,
        };
        self.any || others.any || self.tables.iter().any(same)
    }
}

/// A transaction that has committed.
struct Committed {
    name: String,
    changed: Rc<Rows>,
}

/// Decisions on their way.
#[derive(Default)]
pub(super) struct News {
    /// By cluster: transactions that it has not heard of, in their order.
    owed: RefCell<BTreeMap<Arc<str>, BTreeMap<u64, Committed>>>,
    /// How many there were.
    pub(super) count: Cell<u64>,
    /// Clusters that have said since the start what they have promised.
    trusted: RefCell<BTreeSet<Arc<str>>>,
    /// Clusters whose rows are known to be this database's.
    ours: RefCell<BTreeSet<Arc<str>>>,
    /// Statements that are on their way to a snapshot.
    glances: RefCell<Vec<Rc<Sight>>>,
    pub(super) change: Notify,
    /// Other cores speak to shards only while there are none.
    pub(super) clearance: Arc<Clearance>,
}

/// What a statement is about to look at, and how many transactions had committed when it set out.
struct Sight {
    cluster: Arc<str>,
    rows: Rows,
    upto: u64,
}

/// As long as this is there, a cluster may take the snapshot for a statement at any moment.
pub(super) struct Glance {
    core: Rc<Core>,
    sight: Rc<Sight>,
}

impl Glance {
    pub(super) fn begin(core: &Rc<Core>, cluster: &Arc<str>, rows: Rows) -> Self {
        let news = &core.undertakings.news;
        let sight = Rc::new(Sight { cluster: cluster.clone(), rows, upto: news.count.get() });
        news.glances.borrow_mut().push(sight.clone());
        Self { core: core.clone(), sight }
    }
}

impl Drop for Glance {
    fn drop(&mut self) {
        let news = &self.core.undertakings.news;
        news.glances.borrow_mut().retain(|sight| !Rc::ptr_eq(sight, &self.sight));
        if news.count.get() > self.sight.upto {
            news.changed();
        }
    }
}

/// What a cluster knows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Knows {
    All,
    /// The rest is on its way.
    Soon,
    /// Nobody is about to tell it.
    Perhaps,
}

impl News {
    /// A transaction is about to commit, and these clusters must hear of it. Answers how many there were before it.
    pub(super) fn owe(&self, parts: &[Joined], name: &str, changed: Rows) -> u64 {
        self.clearance.withdraw();
        let before = self.count.replace(self.count.get() + 1);
        let mut owed = self.owed.borrow_mut();
        let changed = Rc::new(changed);
        for part in parts {
            let committed = Committed { name: name.to_owned(), changed: changed.clone() };
            owed.entry(part.tier.clone()).or_default().insert(self.count.get(), committed);
        }
        before
    }

    /// Waits until something may commit on a cluster that comes after so many transactions: nobody could see it and miss one of them.
    pub(super) async fn until_in_turn(&self, cluster: &str, upto: u64) {
        loop {
            let change = self.change.notified();
            if fault!(OvertakeNews) || !self.may_be_missed(cluster, upto) {
                return;
            }
            change.await;
        }
    }

    /// Might a statement that is on its way to a cluster miss one of the first so many transactions?
    fn may_be_missed(&self, cluster: &str, upto: u64) -> bool {
        let owed = self.owed.borrow();
        let Some(owed) = owed.get(cluster) else { return false };
        let misses = |sight: &Rc<Sight>| {
            *sight.cluster == *cluster
                && sight.upto < upto
                && owed.range(sight.upto + 1..=upto).any(|(_, committed)| committed.changed.meet(&sight.rows))
        };
        self.glances.borrow().iter().any(misses)
    }

    /// It has not committed after all.
    pub(super) fn forgive(&self, name: &str) {
        self.owed.borrow_mut().values_mut().for_each(|names| names.retain(|_, owed| owed.name != name));
        self.changed();
    }

    pub(super) fn heard(&self, cluster: &str, name: &str) {
        if let Some(names) = self.owed.borrow_mut().get_mut(cluster) {
            names.retain(|_, owed| owed.name != name);
        }
        self.changed();
    }

    pub(super) fn changed(&self) {
        self.change.notify_waiters();
    }

    /// Has it been looked whether a cluster's rows are this database's?
    pub(super) fn is_ours(&self, cluster: &str) -> bool {
        self.ours.borrow().contains(cluster)
    }

    /// They are.
    pub(super) fn note_ours(&self, cluster: &Arc<str>) {
        self.ours.borrow_mut().insert(cluster.clone());
    }

    /// A cluster may have promised something that nobody here counts on.
    pub(super) fn distrust(&self, cluster: &str) {
        self.clearance.withdraw();
        self.trusted.borrow_mut().remove(cluster);
    }

    /// A cluster has been told everything up to this one, except for what somebody is at work on.
    pub(super) fn trust(&self, cluster: &Arc<str>, upto: u64, running: &BTreeSet<String>) {
        if let Some(names) = self.owed.borrow_mut().get_mut(cluster) {
            names.retain(|number, owed| *number > upto || running.contains(&owed.name));
        }
        self.trusted.borrow_mut().insert(cluster.clone());
        self.changed();
    }

    /// Does a cluster know what has become of these rows up to this transaction?
    pub(super) fn knows(&self, cluster: &str, upto: u64, rows: &Rows, running: &BTreeSet<String>) -> Knows {
        if !self.trusted.borrow().contains(cluster) {
            return Knows::Perhaps;
        }
        let owed = self.owed.borrow();
        let owed = owed.get(cluster).into_iter().flat_map(|owed| owed.range(..=upto)).map(|(_, committed)| committed);
        let mut names = owed.filter(|committed| committed.changed.meet(rows)).map(|committed| &committed.name);
        match names.next() {
            None => Knows::All,
            Some(first) if running.contains(first) && names.all(|name| running.contains(name)) => Knows::Soon,
            Some(_) => Knows::Perhaps,
        }
    }
}
