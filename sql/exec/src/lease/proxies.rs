//! Proxy locks. For each coordinator's transaction that uses a closed table, the catalog shard holds ordinary table
//! locks in a transaction of its own. An exclusive request then waits, times out or deadlocks like any other.

use std::cell::RefCell;
use std::collections::BTreeMap;

use cairn_base::LogIndex;
use cairn_sql_catalog::Oid;
use cairn_txn::{Access, Txn, TxnId, Wait};

use crate::core::Core;
use crate::core::activity::SessionActivity;
use crate::lease::lock_lists::LockList;
use crate::transaction::locks::table_tag;
use crate::transaction::table_locks::is_distributed;

#[derive(Default)]
pub(crate) struct Proxies {
    /// By process ID and [`LockList::transaction`].
    held: RefCell<BTreeMap<(i32, u64), Proxy>>,
    /// The last transaction that each session has handed over. Its coordinator may go on reporting it for a while.
    adopted: RefCell<BTreeMap<i32, u64>>,
}

struct Proxy {
    /// The lease holder that reported it, or `None` for this process.
    holder: Option<String>,
    txn: Txn,
}

impl Proxies {
    /// Makes the proxies of `holder` match its report.
    pub(super) fn update(&self, core: &Core, holder: Option<&str>, lists: &[LockList]) {
        let reported: BTreeMap<_, _> = lists.iter().map(|list| ((list.process, list.transaction), list)).collect();
        self.release_if(core, |key, own| own == holder && !reported.contains_key(key));
        if reported.is_empty() {
            return;
        }
        let (sessions, mut held) = (core.sessions.all(), self.held.borrow_mut());
        for (key, list) in reported {
            if self.adopted.borrow().get(&list.process) == Some(&list.transaction) {
                continue;
            }
            let begin = || core.with_shard(|shard| shard.begin_after(list.isolation, Access::ReadWrite, LogIndex::MAX));
            let Ok(mut txn) = held.remove(&key).map_or_else(begin, |proxy| Ok(proxy.txn)) else { continue };
            // A lock is refused only if the holder's lease has lapsed, and then the transaction cannot continue.
            list.acquire(core, &mut txn);
            if let Ok(at) = sessions.binary_search_by_key(&list.process, |session| session.process) {
                list.show_in(&sessions[at], txn.id());
            }
            held.insert(key, Proxy { holder: holder.map(str::to_owned), txn });
        }
    }

    /// Releases the proxies whose key and holder satisfy a condition.
    pub(super) fn release_if(&self, core: &Core, matches: impl Fn(&(i32, u64), Option<&str>) -> bool) {
        let all = self.held.take().into_iter();
        let (released, kept): (BTreeMap<_, _>, _) = all.partition(|(key, proxy)| matches(key, proxy.holder.as_deref()));
        self.held.replace(kept);
        released.into_values().for_each(|proxy| core.with_shard(|shard| shard.abort(proxy.txn)));
    }

    /// Records that a transaction continues on the catalog shard, and returns its proxy if it has one.
    pub(crate) fn adopt(&self, list: &LockList) -> Option<Txn> {
        self.adopted.borrow_mut().insert(list.process, list.transaction);
        self.held.borrow_mut().remove(&(list.process, list.transaction)).map(|proxy| proxy.txn)
    }

    pub(crate) fn forget_session(&self, process: i32) {
        self.adopted.borrow_mut().remove(&process);
    }
}

impl LockList {
    /// Takes the listed locks in `txn`, without waiting and without fixing its snapshot. Returns whether it got all.
    pub(crate) fn acquire(&self, core: &Core, txn: &mut Txn) -> bool {
        let Some(database) = core.databases.borrow().get(&Oid(self.database)).cloned() else { return false };
        let (catalog, objects) = (database.catalog(), database.catalog_spaces.objects);
        core.with_shard(|shard| {
            if shard.begin_statement(txn).is_err() {
                return false;
            }
            let mut has_all = true;
            for table in self.tables.iter().filter(|table| is_distributed(&catalog, Oid(table.oid))) {
                let tag = table_tag(objects, Oid(table.oid));
                has_all &= tag.lock_at_snapshot(shard, txn, table.mode(), Wait::NoWait).is_ok();
            }
            shard.leave_snapshot_open(txn);
            has_all
        })
    }

    /// Makes `pg_locks` attribute the locks of `txn` to a session.
    pub(crate) fn show_in(&self, session: &SessionActivity, txn: TxnId) {
        session.txn.set(txn);
        self.tables.iter().filter(|table| table.is_written).for_each(|it| session.record_remote_write(Oid(it.oid)));
    }
}

impl Core {
    /// Returns the process ID of the session for which this transaction holds proxy locks.
    #[doc(hidden)]
    pub fn proxy_lock_owner(&self, txn: TxnId) -> Option<i32> {
        let held = self.grantor.proxies.held.borrow();
        held.iter().find(|(_, proxy)| proxy.txn.id() == txn).map(|((process, _), _)| *process)
    }
}
