//! In-doubt resolver: decides the transactions whose coordinator has gone, and removes obsolete decision rows.
//!
//! A *sweep* of a shard does both. It keeps no state, so any core that reaches the shards may run it at any time:
//!
//! ```text
//!   the coordinator of a commit     sweeps the primary, and the participants that missed the outcome
//!   the coordinator beside a shard  sweeps it when a part has been undecided for 200 ms
//!   the catalog leader              sweeps all shards after it starts, and occasionally afterwards
//! ```
//!
//! Only the catalog leader resolves transactions whose primary is the catalog shard, because it coordinates all of them.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::time::Duration;

use cairn_base::fault;
use cairn_sql_exec::core::{Core, LocalFuture};
use cairn_sql_types::SqlError;
use futures::future::join_all;
use serde::de::DeserializeOwned;

use crate::commit::messages::{self, CATALOG_SHARD, Decision, REQUEST_TIMEOUT, Request, UndecidedPart};
use crate::commit::rules::{self, Outcome, Status};
use crate::commit::shard::{self, DECISIONS_MAX, OVERDUE};
use crate::participant::pool::unreachable_error;
use crate::state::CoreStateExt;
use crate::transaction::recovery;

/// The delay before a scheduled sweep, during which decision rows accumulate into one batch.
const SWEEP_DELAY: Duration = Duration::from_millis(500);

/// The shards that a task of this core sweeps, each with whether it needs another sweep.
pub(crate) type ScheduledSweeps = RefCell<BTreeMap<String, bool>>;

/// Returns the names of all data shards.
pub(crate) fn all_shards(core: &Core) -> Vec<String> {
    core.remote_tiers().iter().flat_map(|tier| &tier.clusters).map(|(name, _)| name.to_string()).collect()
}

/// Returns whether a shard is in this core's topology.
pub(crate) fn exists(core: &Core, shard: &str) -> bool {
    shard == CATALOG_SHARD
        || core.remote_tiers().iter().flat_map(|tier| &tier.clusters).any(|(name, _)| **name == *shard)
        || core.replica_sets().iter().any(|set| set.name() == shard)
}

/// Sweeps a shard soon, and repeatedly until that succeeds.
pub(crate) fn schedule_sweep(core: &Rc<Core>, shard: &str) {
    let mut sweeps = core.remote_state.get().sweeps.borrow_mut();
    if let Some(is_needed) = sweeps.get_mut(shard) {
        *is_needed = true;
        return;
    }
    sweeps.insert(shard.to_owned(), true);
    tokio::task::spawn_local(sweep_while_needed(Rc::downgrade(core), shard.to_owned()));
}

async fn sweep_while_needed(core: Weak<Core>, shard: String) {
    while let Some(core) = after(&core, SWEEP_DELAY).await {
        let sweeps = &core.remote_state.get().sweeps;
        sweeps.borrow_mut().insert(shard.clone(), false);
        let is_done = !exists(&core, &shard) || sweep(&core, &shard).await.is_ok();
        if is_done && !sweeps.borrow()[&shard] {
            sweeps.borrow_mut().remove(&shard);
            return;
        }
    }
}

/// Resolves the overdue parts on a coordinator's own shard, for as long as the coordinator exists.
pub fn watch_own_shard(coordinator: &Rc<Core>) -> LocalFuture<()> {
    let coordinator = Rc::downgrade(coordinator);
    Box::pin(async move {
        while let Some(core) = after(&coordinator, OVERDUE).await {
            let Some(((name, own), cluster)) = core.own_shard().zip(core.published_cluster_id()) else { continue };
            let parts = shard::undecided(&own, &cluster);
            drop(own);
            // What stays undecided is found again in the next round.
            Sweep::new(&core).resolve_all(&name, parts).await;
        }
    })
}

/// Sleeps without keeping the core alive. Returns `None` if it has stopped.
async fn after(core: &Weak<Core>, time: Duration) -> Option<Rc<Core>> {
    let pause = core.upgrade()?.sleep(time);
    pause.await;
    core.upgrade().filter(|core| !core.has_failed())
}

/// Resolves the undecided parts on a shard, and removes the decision rows of the transactions whose primary it is.
pub(crate) async fn sweep(core: &Rc<Core>, shard: &str) -> Result<(), SqlError> {
    let (sweep, cluster) = (Sweep::new(core), recovery::cluster_id(core).await?);
    let parts = sweep.ask(shard, &Request::Undecided { cluster: cluster.clone() }).await;
    sweep.resolve_all(shard, parts.unwrap_or_default()).await;
    let mut next = Some(String::new());
    while let Some(after) = next {
        let request = Request::Decided { cluster: cluster.clone(), primary: shard.to_owned(), after };
        let decisions: Vec<Decision> = sweep.ask(shard, &request).await.unwrap_or_default();
        sweep.forget(shard, &decisions).await;
        next = decisions.get(DECISIONS_MAX - 1).map(|last| last.gid.clone());
    }
    sweep.finish()
}

/// Resolves the parts that a coordinator of an earlier release has left on a shard. Readers do not wait for them, so no
/// statement may use the shard before this succeeds.
pub(crate) async fn resolve_inherited(core: &Rc<Core>, shard: &str) -> Result<(), SqlError> {
    let request = Request::Undecided { cluster: recovery::cluster_id(core).await? };
    let (began, mut parts): (_, Vec<UndecidedPart>) = (core.instant(), messages::ask(core, shard, &request).await?);
    // Only the catalog leader can resolve them.
    while core.is_coordinator() && parts.iter().any(|part| !part.blocks_readers) {
        if core.instant() > began + REQUEST_TIMEOUT {
            return Err(unreachable_error(shard, "it has in-doubt transactions of an earlier release"));
        }
        core.sleep(OVERDUE).await;
        parts = messages::ask(core, shard, &request).await?;
    }
    if !parts.is_empty() {
        schedule_sweep(core, shard);
    }
    parts.retain(|part| !part.blocks_readers);
    let sweep = Sweep::new(core);
    sweep.resolve_all(shard, parts).await;
    sweep.finish()
}

/// One round of requests. A shard that fails is not asked again in it.
struct Sweep<'a> {
    core: &'a Rc<Core>,
    failures: RefCell<BTreeMap<String, SqlError>>,
}

impl<'a> Sweep<'a> {
    fn new(core: &'a Rc<Core>) -> Self {
        Self { core, failures: RefCell::default() }
    }

    fn finish(self) -> Result<(), SqlError> {
        self.failures.into_inner().into_values().next().map_or(Ok(()), Err)
    }

    async fn ask<T: DeserializeOwned>(&self, shard: &str, request: &Request) -> Option<T> {
        if self.failures.borrow().contains_key(shard) {
            return None;
        }
        let reply = messages::ask(self.core, shard, request).await;
        reply.map_err(|error| self.failures.borrow_mut().insert(shard.to_owned(), error)).ok()
    }

    /// Returns whether a shard has left the cluster, which it does only without parts and decision rows. A cached
    /// topology cannot prove that.
    fn is_removed(&self, shard: &str) -> bool {
        !self.core.is_coordinator() && !exists(self.core, shard)
    }

    async fn ask_status(&self, shard: &str, request: &Request) -> Option<Status> {
        if self.is_removed(shard) { Some(Status::Unknown) } else { self.ask(shard, request).await }
    }

    async fn resolve_all(&self, shard: &str, parts: Vec<UndecidedPart>) {
        for UndecidedPart { gid, participants, is_abandoned, .. } in parts {
            if self.core.remote_state.get().running.borrow().contains(&gid) {
                continue;
            }
            if let Some((primary, others)) = participants.split_first().filter(|_| shard != CATALOG_SHARD) {
                self.resolve(&gid, primary, others, is_abandoned).await;
            } else if !self.core.is_coordinator() {
                let own = self.core.prepared.table().values().find(|own| own.gid == gid).cloned();
                let others = own.map_or_else(|| vec![shard.to_owned()], |own| own.clusters);
                self.resolve(&gid, CATALOG_SHARD, &others, true).await;
            }
        }
    }

    /// Decides one transaction, if enough participants reply. While its coordinator is connected, a participant that
    /// has not prepared yet is left to do so.
    async fn resolve(&self, gid: &str, primary: &str, others: &[String], is_abandoned: bool) -> Option<()> {
        let request = Request::Status { gid: gid.to_owned(), is_final: is_abandoned };
        let status_of = async |shard: &str| {
            self.ask_status(shard, &request).await.filter(|status| is_abandoned || *status != Status::Unknown)
        };
        let decide = |outcome, durably| Request::Decide { gid: gid.to_owned(), outcome, durably };
        let mut status = status_of(primary).await?;
        if rules::final_outcome(status).is_none() {
            let statuses = join_all(others.iter().map(|shard| status_of(shard))).await;
            let verdict = rules::verdict(statuses.into_iter().chain([Some(status)]))?;
            // The verdict is only a proposal. The coordinator or another resolver may have decided first.
            status = self.ask_status(primary, &decide(verdict, !fault!(SendUnloggedOutcome))).await?;
        }
        let outcome = rules::final_outcome(status)?;
        let decision = decide(outcome, outcome == Outcome::Abort);
        let replies = join_all(others.iter().map(|shard| self.ask_status(shard, &decision))).await;
        assert!(
            replies.iter().flatten().all(|reply| rules::agrees(*reply, outcome)),
            "transaction {gid} has the outcome {outcome:?}, but its participants report {replies:?}"
        );
        let silent = others.iter().zip(replies).filter(|(_, reply)| reply.is_none()).map(|(shard, _)| shard.as_str());
        silent.chain([primary]).for_each(|shard| schedule_sweep(self.core, shard));
        Some(())
    }

    /// Removes the decision rows of the commits that are durable on all participants. The primary's rows go last,
    /// because only they lead to the others.
    async fn forget(&self, primary: &str, decisions: &[Decision]) {
        let gids = |batch: Vec<&Decision>| Request::Forget(batch.iter().map(|one| one.gid.clone()).collect());
        let commits =
            |batch: Vec<&Decision>| Request::Confirm(batch.iter().map(|one| (one.gid.clone(), one.at)).collect());
        let mut done: Vec<&Decision> = decisions.iter().collect();
        if !fault!(ForgetTooEarly) {
            // All commits are durable before any row goes. A shard without a row answers like one that never prepared.
            self.send_to_others(&mut done, commits).await;
            self.send_to_others(&mut done, gids).await;
        }
        if !done.is_empty() {
            self.ask::<()>(primary, &gids(done)).await;
        }
    }

    /// Sends one request to each other participant of these transactions, and drops those with a silent participant.
    async fn send_to_others(&self, decisions: &mut Vec<&Decision>, request: impl Fn(Vec<&Decision>) -> Request) {
        let mut batches: BTreeMap<&str, Vec<&Decision>> = BTreeMap::new();
        for &decision in decisions.iter() {
            decision.others.iter().for_each(|shard| batches.entry(shard).or_default().push(decision));
        }
        batches.retain(|shard, _| !self.is_removed(shard));
        let requests: Vec<_> = batches.into_iter().map(|(shard, batch)| (shard, request(batch))).collect();
        join_all(requests.iter().map(|(shard, request)| self.ask::<()>(shard, request))).await;
        let failures = self.failures.borrow();
        decisions.retain(|decision| !decision.others.iter().any(|shard| failures.contains_key(shard)));
    }
}
