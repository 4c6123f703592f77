//! Notes of `cairn status` about single instances: why one has stopped, and which have fewer cores than shards.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::{Status, probe};
use crate::credentials::Credentials;
use crate::handshake::Service;
use crate::hosted::arbiters::is_hosted;
use crate::peer_listener::PeerListener;
use crate::replica::Replica;

/// An instance that is online this long after its failure has restarted.
const OFFLINE_WITHIN: Duration = Duration::from_secs(5);

/// The error with which an instance stops.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Failure {
    instance: String,
    reason: String,
}

/// The time and reason of each instance's last failure.
#[derive(Default)]
pub(crate) struct Failures(RefCell<BTreeMap<String, (Instant, String)>>);

impl Failures {
    pub(crate) fn record(&self, Failure { instance, reason }: Failure) {
        self.0.borrow_mut().insert(instance, (Instant::now(), reason));
    }

    /// Describes the failures of offline instances, and forgets those of instances that have restarted or left.
    pub(crate) fn notes(&self, status: &Status) -> Vec<String> {
        let is_offline = |name: &str| status.members().any(|member| member.name == name && !member.online);
        let mut failures = self.0.borrow_mut();
        failures.retain(|name, (at, _)| is_offline(name) || at.elapsed() < OFFLINE_WITHIN);
        let note = |(name, (at, reason)): (&String, &(Instant, String))| {
            format!("{name} stopped {} s ago: {reason}. Correct that and start it again.", at.elapsed().as_secs())
        };
        failures.iter().filter(|(name, _)| is_offline(name)).map(note).collect()
    }
}

/// Tells the members of the primary replica set why this instance stops. It blocks for up to two seconds, and must be
/// called outside a runtime.
pub fn report_failure(replica: &Replica, reason: &str) {
    let (router, members) = (&replica.router, replica.group().members().clone());
    let Some(own) = members.get(router.id) else { return };
    let mut addresses = replica.tiers.primary.borrow().clone();
    if addresses.is_empty() {
        addresses.extend(members.present().map(|member| member.peer.clone()));
    }
    addresses.retain(|address| *address != own.peer && !is_hosted(address));
    let failure = Failure { instance: own.name.clone(), reason: reason.to_owned() };
    let credentials = Credentials { service: Some(Service::Failure(failure)), ..router.credentials.clone() };
    // The instance's own log has the reason in any case.
    let _ = crate::block_on(async { Ok::<_, std::io::Error>(probe::local_reports(&credentials, &addresses).await) });
}

impl PeerListener {
    /// Returns a note for each instance that runs more shards than it has cores.
    pub(crate) async fn core_count_notes(&self, status: &Status) -> Vec<String> {
        let shards = status.shards_by_host();
        let note = |report: &Status| {
            let own = report.instances.iter().find(|member| member.name == report.reporter)?;
            let (name, cores, shards) = (&own.name, report.cores?, *shards.get(&own.address)?);
            (cores < shards).then(|| {
                format!(
                    "{name} runs the {shards} shards of its replica set with --cores {cores}, so it may be slower than \
                     the other replicas. Restart it with {shards} cores."
                )
            })
        };
        let addresses = Vec::from_iter(shards.keys().cloned());
        probe::local_reports(&self.credentials, &addresses).await.iter().filter_map(note).collect()
    }
}
