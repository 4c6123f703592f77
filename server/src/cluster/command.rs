//! Client side of the administrative commands: sends a request to the leader and formats the answer.

use cairn_config::Config;

use super::archive::run;
use super::asking::ask;
use super::credentials::Credentials;
use super::greeting::{Answer, TierWish, Transfer, Wish};
use super::status::{self, Health, Status, probe};

/// Prefix of the lines of an answer that belong on standard error.
pub(crate) const WARNING: &str = "WARNING: ";

/// A command that changes a running cluster.
pub(crate) enum Command {
    /// Permanently removes an instance.
    Expel(String),
    /// Sets the replication factor.
    Copies(u32),
    /// Creates or changes a tier.
    Tier(TierWish),
    /// Sets a replica set's rebalancing weight.
    Weight(String, u32),
    /// Makes another instance the leader of its replica set.
    TransferLeadership(Transfer),
}

/// Runs a command and returns the text to print.
pub(crate) fn command(config: &Config, peer: &str, command: &Command) -> Result<String, String> {
    let credentials = Credentials::read(config)?;
    let wish = || match command {
        Command::Expel(name) => Wish::Expel(name.clone()),
        Command::Copies(copies) => Wish::Copies(*copies),
        Command::Tier(tier) => Wish::Tier(tier.clone()),
        Command::Weight(set, weight) => Wish::Weight(set.clone(), *weight),
        Command::TransferLeadership(transfer) => Wish::TransferLeadership(transfer.clone()),
    };
    match (run(ask(peer, &credentials, wish))?.1, command) {
        (Answer::Done(text), _) => Ok(text),
        (_, Command::Copies(number)) => Ok(format!(
            "The cluster keeps {} from now on; cairn status shows how far it is.",
            status::copies(*number as usize)
        )),
        _ => Ok("done".to_owned()),
    }
}

/// The result of `cairn status`.
pub(crate) struct StatusReport {
    /// The table or the JSON document.
    pub(crate) output: String,
    pub(crate) health: Health,
    /// Whether the primary replica set has a leader.
    pub(crate) has_leader: bool,
}

/// Asks the leader of the primary replica set for the status, or all running instances if no leader is elected.
pub(crate) fn status_report(config: &Config, peer: &str, as_json: bool) -> Result<StatusReport, String> {
    let credentials = Credentials::read(config)?;
    let status = run(async {
        let error = match from_leader(peer, &credentials).await {
            Ok(status) => return Ok(status),
            Err(error) => error,
        };
        let probed = probe::cluster(&credentials, peer).await.ok_or(error)?;
        // `peer` may be cut off from a leader that this process can reach.
        match probed.leads_at().map(str::to_owned) {
            Some(leader) => from_leader(&leader, &credentials).await,
            None => Ok(probed),
        }
    })?;
    let output = if as_json { status.to_json() } else { status.to_text() };
    Ok(StatusReport { output, health: status.health(), has_leader: !status.leader.is_empty() })
}

async fn from_leader(peer: &str, credentials: &Credentials) -> Result<Status, String> {
    match ask(peer, credentials, || Wish::Status).await? {
        (_, Answer::Status(status)) => Ok(*status),
        _ => Err(format!("invalid answer to a status request from {peer}")),
    }
}
