//! The status of machines: their releases, disks, clocks, links and leases. A machine is one `cairn run` process, with
//! all members that it runs.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_base::seam::SteadyTime;
use cairn_sql_session::{ClusterVersion, Feature};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::health::{Health, Problem};
use super::{Instance, Status, probe};
use crate::credentials::Credentials;
use crate::handshake::{Answer, Request, dial};
use crate::links::{self, BrokenLink, host_of};
use crate::replica::Replica;
use crate::vitals::{MachineVitals, STALL, known_members};

/// The commit wait covers clock offsets of up to this many microseconds.
const CLOCK_OFFSET_MAX: u64 = 500_000;

/// What a member reports about its process. Releases before cluster version 10 send none.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct MachineReport {
    pub(super) release: String,
    /// The highest cluster version that its release supports.
    pub(super) supports: ClusterVersion,
    /// The system clock, in microseconds since 1970.
    clock: u64,
    /// See [`crate::vitals::Vitals`].
    pub(super) clock_step: i64,
    pub(super) disk_wait: Duration,
    pub(super) has_lease: Option<bool>,
    pub(super) broken_links: Vec<BrokenLink>,
    /// The time since the disk last stalled.
    pub(crate) last_stall: Option<Duration>,
    /// The addresses of all members of the cluster that it knows. It sends them only while it has no leader.
    pub(super) members: Vec<String>,
}

impl MachineReport {
    pub(crate) fn of(replica: &Replica) -> Self {
        let vitals = replica.vitals();
        Self {
            release: env!("CARGO_PKG_VERSION").to_owned(),
            supports: ClusterVersion::CURRENT,
            clock: SteadyTime::system_micros(),
            clock_step: vitals.clock_step,
            disk_wait: vitals.disk_wait,
            has_lease: vitals.has_catalog_lease,
            broken_links: links::broken(),
            last_stall: replica.last_stall.age(),
            members: if replica.is_leaderless() { known_members(replica) } else { Vec::new() },
        }
    }
}

/// A member's report, with the measured offset of its system clock.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct TimedReport {
    pub(super) address: String,
    pub(crate) report: MachineReport,
    /// The microseconds by which its system clock is ahead, and the greatest error of that.
    pub(crate) clock_lead: i64,
    pub(crate) uncertainty: u64,
}

/// Asks members for their reports, and compares their clocks with `now`.
pub(crate) async fn ask(credentials: &Credentials, addresses: &[String], now: fn() -> u64) -> Vec<TimedReport> {
    ask_all(credentials, addresses, now).await.into_iter().filter_map(|(_, report)| report).collect()
}

/// Like [`ask`], and also lists the members that answer without a report.
async fn ask_all(
    credentials: &Credentials,
    addresses: &[String],
    now: fn() -> u64,
) -> Vec<(String, Option<TimedReport>)> {
    let mut requests = JoinSet::new();
    for address in addresses.iter().cloned() {
        let credentials = credentials.clone();
        requests.spawn_local(async move {
            let sent = now();
            let answer = timeout(probe::TIMEOUT, dial(&address, &credentials, (None, 0), Request::LocalStatus)).await;
            let (_, Answer::Status(status)) = answer.ok()?.ok()? else { return None };
            let uncertainty = now().abs_diff(sent) / 2;
            let timed = status.machine.map(|report| {
                let clock_lead = report.clock as i64 - (sent + uncertainty) as i64;
                TimedReport { address: address.clone(), report, clock_lead, uncertainty }
            });
            Some((address, timed))
        });
    }
    requests.join_all().await.into_iter().flatten().collect()
}

/// One process of the cluster.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Machine {
    pub(super) name: String,
    pub(super) address: String,
    pub(super) responds: bool,
    /// Its clock is relative to the median of all machines, and its disk wait is the longest of its members.
    pub(super) timed: Option<TimedReport>,
}

impl Machine {
    pub(super) fn report(&self) -> Option<&MachineReport> {
        self.timed.as_ref().map(|timed| &timed.report)
    }

    /// Returns the seconds by which its system clock is off, if that certainly exceeds the limit.
    pub(super) fn clock_error(&self) -> Option<f64> {
        let timed = self.timed.as_ref()?;
        (timed.clock_lead.unsigned_abs() > CLOCK_OFFSET_MAX + timed.uncertainty).then(|| timed.clock_lead as f64 / 1e6)
    }

    pub(super) fn stalled_for(&self) -> Option<Duration> {
        self.report().map(|report| report.disk_wait).filter(|wait| *wait >= STALL)
    }

    fn lacks_lease(&self) -> bool {
        self.report().is_some_and(|report| report.has_lease == Some(false))
    }

    /// Returns whether it responds with a release that lacks features of this one.
    fn is_outdated(&self) -> bool {
        self.responds && self.report().is_none_or(|report| report.supports < ClusterVersion::CURRENT)
    }
}

impl Status {
    /// Asks every member of the cluster for its report. This must be the status of the primary replica set.
    pub(crate) async fn collect_machines(&mut self, credentials: &Credentials) {
        let asked = self.members().map(|member| member.address.clone());
        let answers = ask_all(credentials, &Vec::from_iter(asked), SteadyTime::system_micros).await;
        self.machines = self.merge_reports(answers);
        let stalled =
            Vec::from_iter(self.machines.iter().filter(|it| it.stalled_for().is_some()).map(|it| &it.address));
        for member in self.instances.iter_mut().chain(self.sets.iter_mut().flat_map(|set| &mut set.instances)) {
            member.is_stalled = stalled.iter().any(|address| *address == member.host());
        }
    }

    /// Returns whether the leader's release sends neither the machines nor the cluster version.
    pub(crate) fn has_outdated_leader(&self) -> bool {
        !self.leader.is_empty() && !self.release.version().has(Feature::MACHINE_REPORTS)
    }

    /// Asks the machines that did not answer the leader. One that answers now is not lost, and must not be replaced.
    pub(crate) async fn find_cut_off_machines(&mut self, credentials: &Credentials) {
        let silent = || self.machines.iter().filter(|machine| !machine.responds);
        let reports = probe::local_reports(credentials, &Vec::from_iter(silent().map(|it| it.address.clone()))).await;
        // Another cluster may use the address of a former member.
        let is_member = |report: &Self| {
            let is_own = |set: &Self| set.number == report.number || set.number.is_empty() && set.has(&report.reporter);
            self.replica_sets().any(is_own) && silent().any(|machine| machine.name == report.reporter)
        };
        self.cut_off = reports.into_iter().filter(is_member).map(|report| report.reporter).collect();
    }

    pub(super) fn cut_off_note(&self) -> Option<String> {
        (!self.cut_off.is_empty()).then(|| {
            format!(
                "These are running, but {} cannot reach them: {}. Check the network. Do not expel them, and do not run \
                 `cairn recover` while they run.",
                self.leader,
                self.cut_off.join(", ")
            )
        })
    }

    fn merge_reports(&self, answers: Vec<(String, Option<TimedReport>)>) -> Vec<Machine> {
        let mut disk_waits = BTreeMap::<&str, Duration>::new();
        for timed in answers.iter().filter_map(|(_, timed)| timed.as_ref()) {
            let longest = disk_waits.entry(host_of(&timed.address)).or_default();
            *longest = timed.report.disk_wait.max(*longest);
        }
        let answers: BTreeMap<&str, _> = answers.iter().map(|(address, timed)| (address.as_str(), timed)).collect();
        let machine = |host: &Instance| {
            let answer = answers.get(host.address.as_str());
            let mut timed = answer.and_then(|timed| (*timed).clone());
            timed.iter_mut().for_each(|timed| timed.report.disk_wait = disk_waits[host.address.as_str()]);
            Machine { name: host.name.clone(), address: host.address.clone(), responds: answer.is_some(), timed }
        };
        let mut machines: Vec<Machine> = self.members().filter(|it| it.host() == it.address).map(machine).collect();
        // Of two middle clocks, the one nearer to the leader's is the reference.
        let mut clocks: Vec<(i64, u64)> =
            machines.iter().filter_map(|it| it.timed.as_ref()).map(|it| (it.clock_lead, it.uncertainty)).collect();
        clocks.sort_unstable();
        let middle = [clocks.len().saturating_sub(1) / 2, clocks.len() / 2].into_iter().filter_map(|at| clocks.get(at));
        let (reference, error) = middle.min_by_key(|(lead, _)| lead.unsigned_abs()).copied().unwrap_or_default();
        for timed in machines.iter_mut().filter_map(|machine| machine.timed.as_mut()) {
            (timed.clock_lead, timed.uncertainty) = (timed.clock_lead - reference, timed.uncertainty + error);
        }
        machines
    }

    pub(super) fn machine_at(&self, address: &str) -> Option<&Machine> {
        self.machines.iter().find(|machine| machine.address == host_of(address))
    }

    /// Returns the running machines to which `machine` cannot connect directly, each with the relay that it uses.
    pub(super) fn broken_links_of<'s>(&'s self, machine: &'s Machine) -> Vec<(&'s Machine, Option<&'s Machine>)> {
        let resolve = |link: &BrokenLink| {
            let to = self.machine_at(&link.to).filter(|to| to.responds)?;
            Some((to, link.relay.as_ref().and_then(|relay| self.machine_at(relay))))
        };
        machine.report().iter().flat_map(|report| &report.broken_links).filter_map(resolve).collect()
    }

    /// Returns the replica sets that would stop serving without this machine.
    pub(super) fn depend_on(&self, machine: &Machine) -> Vec<String> {
        let stops = |set: &Self| {
            let voters = || set.instances.iter().filter(|member| member.votes);
            let others = || voters().filter(|member| member.confirms_commits() && member.host() != machine.address);
            let survives = 2 * others().count() > voters().count() && others().any(|member| !member.arbiter);
            !survives && voters().any(|member| member.online && member.host() == machine.address)
        };
        let own = self.named_replica_sets().filter(|(_, set)| !set.is_external && !set.holds_no_rows);
        own.filter(|(_, set)| stops(set)).map(|(name, _)| name).collect()
    }

    pub(crate) fn machine_vitals(&self) -> impl Iterator<Item = MachineVitals> {
        self.machines.iter().map(|machine| MachineVitals {
            name: machine.name.clone(),
            has_stalled_disk: machine.stalled_for().is_some(),
            has_wrong_clock: machine.clock_error().is_some(),
            broken_links: self.broken_links_of(machine).len(),
            lacks_lease: machine.lacks_lease(),
            needed_by: self.depend_on(machine).len(),
        })
    }

    /// Returns the name of each replica set, and whether it makes the cluster unavailable.
    pub(crate) fn unavailable_sets(&self) -> impl Iterator<Item = (String, bool)> {
        self.named_replica_sets()
            .map(|(name, set)| (name, set.own_health() == Health::Unavailable && !set.holds_no_rows))
    }

    pub(super) fn machine_problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        let mut add = |code, message| problems.push(Problem { code, health: Health::Degraded, message });
        for machine in &self.machines {
            let name = &machine.name;
            if let Some(wait) = machine.stalled_for() {
                let seconds = wait.as_secs();
                add(
                    "disk_stalled",
                    format!("The disk of {name} has completed no sync for {seconds} s. Check that disk."),
                );
            }
            if let Some(error) = machine.clock_error() {
                let (seconds, direction) = (error.abs(), if error > 0.0 { "ahead of" } else { "behind" });
                add(
                    "clock_offset",
                    format!("The clock of {name} is {seconds:.1} s {direction} the others. Synchronize it."),
                );
            }
            for (to, relay) in self.broken_links_of(machine) {
                let is_mutual = self.broken_links_of(to).iter().any(|(back, _)| back.address == machine.address);
                if !is_mutual || machine.address < to.address {
                    let relayed =
                        relay.map_or_else(String::new, |relay| format!(", so {} relays the traffic", relay.name));
                    add(
                        "link_broken",
                        format!("{name} cannot connect to {}{relayed}. Check the network between them.", to.name),
                    );
                }
            }
            if machine.lacks_lease() {
                add(
                    "no_catalog_lease",
                    format!("{name} has no catalog lease, so it serves no clients itself. See its log."),
                );
            }
        }
        problems
    }

    /// Says which machines an upgrade waits for, and which features wait with it.
    pub(super) fn upgrade_note(&self) -> Option<String> {
        let waiting = self.waiting_features();
        let version = self.cluster_version.map_or_else(
            || "an earlier version".to_owned(),
            |version| format!("version {version} of {}", ClusterVersion::CURRENT),
        );
        let awaited = self.machines.iter().filter(|machine| machine.is_outdated() || !machine.responds);
        let awaited = Vec::from_iter(awaited.map(|machine| machine.name.as_str())).join(", ");
        (!waiting.is_empty() && !awaited.is_empty()).then(|| {
            format!(
                "Upgrade in progress: the cluster has {version} until these run this release: {awaited}. \
                 Waiting for that: {}.",
                waiting.join("; ")
            )
        })
    }

    pub(super) fn waiting_features(&self) -> Vec<&'static str> {
        // The version of an outdated leader is unknown, but has this bound.
        let has_begun = self.has_outdated_leader() && self.machines.iter().any(|machine| machine.report().is_some());
        let version = self.cluster_version.or(has_begun.then(|| ClusterVersion::before(Feature::MACHINE_REPORTS)));
        let waits = |feature: &&Feature| version.is_some_and(|version| !version.has(**feature));
        Feature::ALL.iter().filter(waits).map(|feature| feature.name).collect()
    }
}
