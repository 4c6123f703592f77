//! Restore of a cluster backup: turns the restored replica sets into a new cluster that is independent of the original.
//!
//! ```text
//!   primary replica set   prepared transactions ... are aborted
//!                         replica sets ............ wait for instances that have restored their data
//!   other replica sets    prepared transactions ... commit if any replica set has a decision row, and abort otherwise
//!                         tables .................. are marked with the new cluster id
//! ```
//!
//! A backup point cuts all logs at one timestamp. A transaction that has committed anywhere below it was prepared on all
//! participants below it. One that is undecided everywhere was neither acknowledged before the backup began, nor visible
//! to a commit in the backup. If the primary replica set takes part in a transaction, it decides first.
//!
//! The new cluster id protects the original cluster. Without it, a restored primary that can reach the original replica
//! sets would change their rows and resolve their transactions.

use std::collections::BTreeSet;

use cairn_txn::{Access, Decision, Isolation, Shard, Txn};

use crate::comment::Subject;
use crate::edit::Edit;
use crate::error::CatalogError;
use crate::load::load_from;
use crate::prepared::{self, PreparedTransaction};
use crate::shared::{CatalogLocation, Shared};
use crate::snapshot::Catalog;
use crate::{decision_log, replica_sets};

/// The state of the restored primary replica set that is needed to restore the others.
#[derive(Debug)]
pub struct RestoredCluster {
    /// The new cluster id.
    pub name: String,
    before: String,
    committed: BTreeSet<String>,
    /// The other replica sets that store rows.
    pub clusters: BTreeSet<String>,
}

impl RestoredCluster {
    /// Detaches a restored primary replica set from the original cluster, and gives it the cluster id `name`.
    pub fn from_primary(shard: &mut Shard, name: String) -> Result<Self, CatalogError> {
        let (before, committed) = in_transaction(shard, |shard, txn| {
            Ok((decision_log::name(shard, txn, name.clone())?, decision_log::committed(shard, txn)?))
        })?;
        let mut copied = Self { name, before, committed, clusters: BTreeSet::new() };
        copied.decide(shard, |_| Decision::Abort)?;
        copied.clusters = Self::others(shard)?;
        in_transaction(shard, |shard, txn| {
            copied.committed.iter().try_for_each(|one| decision_log::remove(shard, txn, one))?;
            decision_log::rename(shard, txn, &copied.name)?;
            let mut sets = replica_sets::read(shard, txn)?;
            if sets.is_empty() {
                return Ok(());
            }
            sets.retain(|set| copied.clusters.contains(&set.name()));
            sets.iter_mut().for_each(|set| set.instances.clear());
            replica_sets::write(shard, txn, &sets)
        })?;
        Ok(copied)
    }

    /// Returns the other replica sets that store rows, according to the primary's catalog.
    pub fn others(shard: &mut Shard) -> Result<BTreeSet<String>, CatalogError> {
        let all = in_transaction(shard, |shard, txn| catalogs(shard, txn))?;
        let clusters =
            all.iter().flat_map(Catalog::tables).flat_map(|table| table.clusters.iter().chain(&table.copies));
        Ok(clusters.map(|cluster| cluster.to_string()).collect())
    }

    /// Learns the commits of another restored replica set. Returns whether it can be taken over now. Otherwise that must
    /// wait until the commits of all replica sets are known.
    #[doc(hidden)]
    pub fn learn_commits(&mut self, shard: &mut Shard) -> Result<bool, CatalogError> {
        in_transaction(shard, |shard, txn| {
            self.committed.extend(decision_log::committed(shard, txn)?);
            let is_known = |one: &PreparedTransaction| one.clusters.is_empty() || self.committed.contains(&one.gid);
            Ok(prepared::restore(shard, txn)?.values().all(is_known))
        })
    }

    /// Attaches another restored replica set to the new cluster.
    pub fn take_over(&self, shard: &mut Shard) -> Result<(), CatalogError> {
        let outcome = |one: &str| if self.committed.contains(one) { Decision::Commit } else { Decision::Abort };
        self.decide(shard, outcome)?;
        in_transaction(shard, |shard, txn| {
            for gid in decision_log::committed(shard, txn)?.iter().filter(|gid| gid.starts_with(&self.before)) {
                decision_log::remove(shard, txn, gid)?;
            }
            for catalog in catalogs(shard, txn)? {
                let marked = catalog.comments().filter(|(_, text)| ***text == *self.before);
                let marked: Vec<Subject> = marked.map(|(subject, _)| subject).collect();
                let mut edit = Edit::new(shard, txn, &catalog);
                marked.into_iter().try_for_each(|subject| edit.comment(subject, Some(&self.name)))?;
            }
            Ok(())
        })
    }

    /// Decides the prepared distributed transactions of the original cluster. Other prepared transactions are left
    /// unchanged.
    fn decide(&self, shard: &mut Shard, decision: impl Fn(&str) -> Decision) -> Result<(), CatalogError> {
        let transactions = in_transaction(shard, |shard, txn| prepared::restore(shard, txn))?;
        let is_own =
            |one: &PreparedTransaction| one.gid.strip_prefix(&self.before).is_some_and(|rest| rest.starts_with(':'));
        for (number, one) in transactions.into_iter().filter(|(_, one)| is_own(one)) {
            shard.decide(&prepared::place(number), decision(&one.gid))?;
        }
        Ok(())
    }
}

/// Loads the catalogs of all databases.
fn catalogs(shard: &Shard, txn: &Txn) -> Result<Vec<Catalog>, CatalogError> {
    let shared = Shared::load(shard, txn)?;
    let homes = std::iter::once(CatalogLocation::default()).chain(shared.databases.iter().map(|made| made.home()));
    homes.map(|home| load_from(shard, txn, home)).collect()
}

pub(crate) fn in_transaction<T>(
    shard: &mut Shard,
    work: impl FnOnce(&mut Shard, &mut Txn) -> Result<T, CatalogError>,
) -> Result<T, CatalogError> {
    let mut txn = shard.begin(Isolation::ReadCommitted, Access::ReadWrite)?;
    shard.begin_statement(&mut txn)?;
    let done = work(shard, &mut txn)?;
    shard.commit(txn)?;
    Ok(done)
}
