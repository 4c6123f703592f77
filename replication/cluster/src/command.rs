//! Client side of the administrative commands: sends a request to the leader and formats the answer.

use std::time::{Duration, Instant};

use cairn_config::Config;

use crate::Error;
use crate::credentials::Credentials;
use crate::handshake::{Answer, Request, TierRequest, Transfer};
use crate::leader_lookup::{LEADER_WAIT, ask};
use crate::status::{Health, Status, probe};

/// The pause before a recovery plan asks again for instances that are starting.
const PLAN_RETRY: Duration = Duration::from_millis(300);

/// Prefix of the lines of an answer that belong on standard error.
pub const WARNING: &str = "WARNING: ";

/// A command that changes a running cluster.
pub enum Command {
    /// Permanently removes the instance with this name or UUID.
    Expel(String),
    /// Sets the replication factor.
    ReplicationFactor(u32),
    /// Creates or changes a tier.
    Tier(TierRequest),
    /// Sets a replica set's rebalancing weight.
    Weight(String, u32),
    /// Makes another instance the leader of its replica set.
    TransferLeadership(Transfer),
}

/// Runs a command and returns the text to print.
pub fn command(config: &Config, peer: &str, command: &Command) -> Result<String, Error> {
    let credentials = Credentials::read(config)?;
    let resolved = match command {
        Command::Expel(uuid) if is_uuid(uuid) => {
            let status = block_on(from_leader(peer, &credentials))?;
            let missing = || Error::Refused(format!("no instance has the UUID {uuid}: see the view cairn_instance"));
            Some(status.find_instance(uuid).ok_or_else(missing)?.to_owned())
        }
        Command::Expel(label) if label.contains('@') => {
            block_on(from_leader(peer, &credentials))?.find_instance(label).map(str::to_owned)
        }
        _ => None,
    };
    let request = || match command {
        Command::Expel(name) => Request::Expel(resolved.as_ref().unwrap_or(name).clone()),
        Command::ReplicationFactor(copies) => Request::ReplicationFactor(*copies),
        Command::Tier(tier) => Request::Tier(tier.clone()),
        Command::Weight(set, weight) => Request::Weight(set.clone(), *weight),
        Command::TransferLeadership(transfer) => Request::TransferLeadership(transfer.clone()),
    };
    match (block_on(ask(peer, &credentials, request))?.1, command) {
        (Answer::Done(text), _) => Ok(text),
        (_, Command::ReplicationFactor(number)) => {
            Ok(format!("The replication factor is now {number}. `cairn status` shows the progress."))
        }
        _ => Ok("done".to_owned()),
    }
}

/// Cancels the rebalancing of one tier or of all, and returns the text to print.
pub fn cancel_rebalancing(config: &Config, peer: &str, tier: Option<String>) -> Result<String, Error> {
    let service = Some(crate::handshake::Service::CancelRebalancing(tier));
    let credentials = Credentials { service, ..Credentials::read(config)? };
    match block_on(ask(peer, &credentials, || Request::LocalStatus))?.1 {
        Answer::Done(text) => Ok(text),
        _ => Err(Error::Refused("cannot cancel rebalancing: upgrade the instances first".to_owned())),
    }
}

/// Returns whether `text` is a UUID in its usual form, with hyphens.
pub fn is_uuid(text: &str) -> bool {
    text.split('-').map(str::len).eq([8, 4, 4, 4, 12]) && text.chars().all(|c| c == '-' || c.is_ascii_hexdigit())
}

/// The result of `cairn status`.
pub struct StatusReport {
    /// The table or the JSON document.
    pub output: String,
    /// The health of the whole cluster.
    pub health: Health,
    /// Whether the primary replica set has a leader.
    pub has_leader: bool,
}

/// Asks the leader of the primary replica set for the status, or all running instances if no leader is elected.
pub fn status_report(config: &Config, peer: &str, as_json: bool) -> Result<StatusReport, Error> {
    let status = cluster_status(config, peer)?;
    let output = if as_json { status.to_json() } else { status.to_text() };
    Ok(StatusReport { output, health: status.health(), has_leader: !status.leader.is_empty() })
}

/// Returns the steps that recover all replica sets if the instances that do not respond are permanently lost. The
/// commands in them end with `options`, which supply the credentials.
#[doc(hidden)]
pub fn recovery_plan(config: &Config, peer: &str, options: &[String]) -> Result<String, Error> {
    let deadline = Instant::now() + LEADER_WAIT;
    loop {
        let status = cluster_status(config, peer)?;
        let starting = status.starting_members();
        if starting.is_empty() {
            return Ok(status.recovery_plan(options));
        }
        if Instant::now() > deadline {
            let names = starting.join(", ");
            return Err(Error::Refused(format!("these are still starting: {names}. See their logs, and ask again")));
        }
        std::thread::sleep(PLAN_RETRY);
    }
}

fn cluster_status(config: &Config, peer: &str) -> Result<Status, Error> {
    let credentials = Credentials::read(config)?;
    block_on(async {
        let mut status = match from_leader(peer, &credentials).await {
            Ok(status) => status,
            Err(error) => {
                let probed = probe::cluster(&credentials, peer).await.ok_or(error)?;
                // `peer` may be cut off from a leader that this process can reach.
                match probed.leader_address().map(str::to_owned) {
                    Some(leader) => from_leader(&leader, &credentials).await?,
                    None => probed,
                }
            }
        };
        if status.has_outdated_leader() {
            status.collect_machines(&credentials).await;
        } else {
            status.find_cut_off_machines(&credentials).await;
        }
        Ok(status)
    })
}

async fn from_leader(peer: &str, credentials: &Credentials) -> Result<Status, Error> {
    match ask(peer, credentials, || Request::Status).await? {
        (_, Answer::Status(status)) => Ok(*status),
        _ => Err(Error::Protocol(format!("invalid answer to a status request from {peer}"))),
    }
}

/// Runs a future to completion on a new runtime on the calling thread. The future may spawn local tasks.
pub fn block_on<T, E: From<std::io::Error>>(work: impl Future<Output = Result<T, E>>) -> Result<T, E> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    tokio::task::LocalSet::new().block_on(&runtime, work)
}
