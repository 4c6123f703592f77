//! Status of a replica set without a leader. Each running instance reports its local Raft state, and the reports are
//! merged.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::timeout;

use super::Status;
use crate::credentials::Credentials;
use crate::handshake::{Answer, Request, dial};
use crate::links::host_of;
use crate::vitals::STALL;

/// An instance that takes longer to answer counts as offline.
pub(super) const TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the local reports of the instances that answer, in the order of `addresses`.
pub(crate) async fn local_reports(credentials: &Credentials, addresses: &[String]) -> Vec<Status> {
    let mut requests = JoinSet::new();
    for (position, address) in addresses.iter().cloned().enumerate() {
        let credentials = credentials.clone();
        requests.spawn_local(async move {
            match timeout(TIMEOUT, dial(&address, &credentials, (None, 0), Request::LocalStatus)).await {
                Ok(Ok((_, Answer::Status(report)))) => Some((position, *report)),
                _ => None,
            }
        });
    }
    let mut reports: Vec<(usize, Status)> = requests.join_all().await.into_iter().flatten().collect();
    reports.sort_by_key(|(position, _)| *position);
    reports.into_iter().map(|(_, report)| report).collect()
}

/// Asks the instances at `addresses`, and the other members that they name. `None` if no instance answers.
pub(crate) async fn replica_set(credentials: &Credentials, addresses: &[String]) -> Option<Status> {
    let mut reports = local_reports(credentials, addresses).await;
    let id = reports.first()?.number.clone();
    let members = reports.iter().flat_map(|report| &report.instances).map(|instance| instance.address.clone());
    let others: BTreeSet<String> = members.filter(|address| !addresses.contains(address)).collect();
    reports.extend(local_reports(credentials, &Vec::from_iter(others)).await);
    // Another cluster may use the address of a former member.
    reports.retain(|report| report.number == id);
    merge(reports)
}

/// Finds the replica sets from any instance, by following the addresses that the instances know. `None` if `peer` does
/// not answer.
pub(crate) async fn cluster(credentials: &Credentials, peer: &str) -> Option<Status> {
    let (mut visited, mut next) = (BTreeSet::new(), vec![peer.to_owned()]);
    let (mut groups, mut first) = (BTreeMap::<String, Vec<Status>>::new(), None);
    let mut machines = BTreeSet::new();
    while !next.is_empty() {
        visited.extend(next.iter().cloned());
        let reports = local_reports(credentials, &next).await;
        first = first.or_else(|| Some(reports.first()?.number.clone()));
        let known = BTreeSet::from_iter(reports.iter().flat_map(Status::known_addresses));
        let members = reports.iter().flat_map(|report| &report.machine).flat_map(|machine| &machine.members);
        machines.extend(members.map(|address| host_of(address).to_owned()));
        next = known.into_iter().filter(|address| !visited.contains(address)).collect();
        reports.into_iter().for_each(|report| groups.entry(report.number.clone()).or_default().push(report));
    }
    let own = merge(groups.remove(&first?)?)?;
    // The Raft group of replica set `hot/1` in cluster `demo` is called `demo.hot.1`.
    let name_in_catalog = |set: &Status| {
        let (rest, number) = set.cluster.rsplit_once('.')?;
        let tier = rest.rsplit('.').next().filter(|name| crate::default_shards::TIERS.contains(name));
        let tier = tier.unwrap_or(set.tier());
        Some((rest.strip_suffix(&format!(".{tier}")).unwrap_or(rest).to_owned(), format!("{tier}/{number}")))
    };
    let cluster = if own.join_addresses.is_none() { own.cluster.clone() } else { name_in_catalog(&own)?.0 };
    let (mut primary, mut sets) = (None, Vec::new());
    // Another cluster may use the address of a former member.
    for set in std::iter::once(own).chain(groups.into_values().filter_map(merge)) {
        match name_in_catalog(&set).filter(|(of, _)| *of == cluster) {
            _ if set.cluster == cluster => drop(primary.get_or_insert(set)),
            Some((_, name)) => sets.push(set.renamed(name)),
            None => {}
        }
    }
    sets.sort_by(|one, other| one.cluster.cmp(&other.cluster));
    let status = Status { sets, ..primary.unwrap_or_else(|| Status::unknown(cluster)) };
    machines.retain(|address| status.members().all(|member| member.address != *address));
    Some(Status { unlisted: Vec::from_iter(machines), ..status })
}

/// Returns the leader's report if there is one, or else the membership as the most advanced instance knows it.
fn merge(mut reports: Vec<Status>) -> Option<Status> {
    let term = reports.iter().map(|report| report.term).max()?;
    if let Some(leader) = reports.iter().position(|report| report.term == term && report.leader == report.reporter) {
        return Some(reports.swap_remove(leader));
    }
    reports.sort_by_key(|report| (report.last_term, report.last));
    let running: Vec<(String, u64)> = reports.iter().map(|report| (report.reporter.clone(), report.last)).collect();
    let has_stalled = |report: &&Status| report.machine.as_ref().is_some_and(|machine| machine.disk_wait >= STALL);
    let stalled = Vec::from_iter(reports.iter().filter(has_stalled).map(|report| report.reporter.clone()));
    let mut merged = Status { term, leader: String::new(), ..reports.pop()? };
    for instance in &mut merged.instances {
        instance.matched = running.iter().find(|(name, _)| *name == instance.name).map(|(_, last)| *last);
        instance.online = instance.matched.is_some();
        instance.is_stalled = stalled.contains(&instance.name);
        if instance.role == "leader" {
            "follower".clone_into(&mut instance.role);
        }
    }
    let has_rows = |name: &&String| merged.instances.iter().any(|it| it.name == **name && !it.arbiter);
    merged.most_advanced = running.iter().rev().map(|(name, _)| name).find(has_rows).cloned();
    Some(merged)
}
