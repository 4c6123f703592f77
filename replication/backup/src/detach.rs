//! Detaches a restored database with several replica sets from its original: gives it a new identity and resolves its
//! distributed transactions. See [`RestoredCluster`].

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use cairn_base::LogIndex;
use cairn_base::seam::SystemClock;
use cairn_cluster::handshake::random;
use cairn_cluster::storage::apply_to_all;
use cairn_engine_api::{Persisted, Stamp};
use cairn_sql_session::{CatalogError, RestoredCluster};
use cairn_storage::Registered;
use cairn_txn::record::RecordView;
use cairn_txn::{CommitLog, CommitLogError, Engines, NoApplier, Shard, ShardConfig};

use crate::Error;

/// Returns the other replica sets that store rows, according to the restored catalog.
pub(crate) fn others(engines: &[Registered], last: Persisted) -> Result<BTreeSet<String>, Error> {
    change(engines, last, RestoredCluster::others).map(|(others, _)| others)
}

/// Invalidates the replication slots, and returns the new last commit.
pub(crate) fn slots(engines: &[Registered], last: Persisted) -> Result<Persisted, Error> {
    change(engines, last, cairn_sql_session::replication::invalidate_restored_slots).map(|((), last)| last)
}

/// Invalidates the replication slots of a complete backup, whose checkpoint is at `last`.
pub(crate) fn checkpointed_slots(engines: &[Registered], last: Persisted) -> Result<(), Error> {
    let changed = slots(engines, last)?;
    if changed != last {
        cairn_cluster::storage::checkpoint_all(engines, changed)?;
    }
    Ok(())
}

/// Detaches the primary replica set. Also returns its new last commit.
pub(crate) fn primary(engines: &[Registered], last: Persisted) -> Result<(RestoredCluster, Persisted), Error> {
    let name = format!("cairn:{}", random());
    change(engines, last, |shard| RestoredCluster::from_primary(shard, name))
}

/// Reads the decisions of another replica set. Returns whether it can be detached without those of the remaining ones.
pub(crate) fn learn(engines: &[Registered], last: Persisted, copied: &mut RestoredCluster) -> Result<bool, Error> {
    change(engines, last, |shard| copied.learn_commits(shard)).map(|(is_known, _)| is_known)
}

/// Detaches another replica set, and returns its new last commit.
pub(crate) fn other(engines: &[Registered], last: Persisted, copied: &RestoredCluster) -> Result<Persisted, Error> {
    change(engines, last, |shard| copied.take_over(shard)).map(|((), last)| last)
}

/// Runs `work` on a temporary shard that starts after `last`, and applies its commit records directly to the engines.
fn change<T>(
    engines: &[Registered],
    mut last: Persisted,
    work: impl FnOnce(&mut Shard) -> Result<T, CatalogError>,
) -> Result<(T, Persisted), Error> {
    let records = Rc::new(RefCell::new(Vec::new()));
    let log = Records { last: last.index, records: records.clone() };
    let table = Engines::new(engines.iter().map(|registered| (registered.code, registered.engine.clone())));
    let clock = Rc::new(SystemClock::new());
    let mut shard = Shard::new(ShardConfig::default(), table, Box::new(log), Box::new(NoApplier), clock, last);
    let done = work(&mut shard)?;
    drop(shard);
    for (index, bytes) in records.take() {
        let at = RecordView::parse(&bytes)?.at();
        let stamp = Stamp { at, index, watermark: last.at };
        apply_to_all(engines, &bytes, stamp)?;
        last = Persisted { index, at };
    }
    Ok((done, last))
}

/// A commit log that collects its records in memory.
struct Records {
    last: LogIndex,
    records: Rc<RefCell<Vec<Submitted>>>,
}

type Submitted = (LogIndex, Vec<u8>);

impl CommitLog for Records {
    fn submit(&mut self, record: &[u8]) -> Result<LogIndex, CommitLogError> {
        self.last = LogIndex(self.last.0 + 1);
        self.records.borrow_mut().push((self.last, record.to_vec()));
        Ok(self.last)
    }
}
