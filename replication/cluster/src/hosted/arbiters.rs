//! Hosted arbiters: arbiters of other Raft groups that run inside this instance.
//!
//! One has the address `HOST:PORT#GROUP` and the directory `arbiters/GROUP`, which is deleted once its group has expelled
//! it. Member IDs are never reused, so an arbiter without its directory is only a voter that has failed for good.

use std::path::{Path, PathBuf};
use std::time::Duration;

use cairn_base::seam::{Disk, RealDisk};
use cairn_config::Config;
use cairn_storage::DataDir;
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::bootstrap::{self, Admission};
use crate::credentials::Credentials;
use crate::directory::Identity;
use crate::handshake::InstanceInfo;
use crate::os::sync_parent;
use crate::status::probe;

/// The tier of a hosted arbiter.
pub const TIER: &str = "arbiter";
const DIRECTORY: &str = "arbiters";
/// Time limit for joining a group, and for fetching the start of its log.
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);

/// The catalog leader's request to host an arbiter.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Assignment {
    /// The ID of the Raft group.
    pub group: String,
    /// The address of its leader.
    pub leader: String,
    /// The name of the arbiter.
    pub name: String,
}

/// Splits an address into that of an instance and, for a hosted arbiter, the ID of its group.
pub(crate) fn split_address(address: &str) -> (&str, Option<&str>) {
    address.split_once('#').map_or((address, None), |(host, group)| (host, Some(group)))
}

/// Returns whether a member with this address is a hosted arbiter.
pub(crate) fn is_hosted(address: &str) -> bool {
    split_address(address).1.is_some()
}

/// Returns whether `text` has the form of a group's ID, which makes it a safe file name.
pub(super) fn is_group_id(text: &str) -> bool {
    text.len() >= 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Returns the directory of a group's arbiter, inside the data directory of its host.
pub fn directory(data: &Path, group: &str) -> PathBuf {
    data.join(DIRECTORY).join(group)
}

/// Returns the groups whose arbiters have a directory. It deletes those of the arbiters that never joined.
pub fn stored(data: &Path) -> Result<Vec<String>, Error> {
    let mut groups: Vec<String> = Vec::new();
    if data.join(DIRECTORY).exists() {
        for entry in std::fs::read_dir(data.join(DIRECTORY))? {
            match entry?.file_name().to_str().filter(|name| is_group_id(name)) {
                Some(group) if directory(data, group).join("INSTANCE").exists() => groups.push(group.to_owned()),
                Some(group) => remove_directory(&directory(data, group))?,
                None => {}
            }
        }
    }
    Ok(groups)
}

/// Creates the empty directory of an arbiter that joins as a new member.
pub fn create_directory(path: &Path) -> Result<(), Error> {
    if path.exists() {
        remove_directory(path)?;
    }
    Ok(RealDisk.create_dir_all(path)?)
}

/// Deletes an arbiter's directory. The rename comes first, because a member must never vote with a part of its log.
pub fn remove_directory(path: &Path) -> Result<(), Error> {
    let removed = path.with_extension("removed");
    if removed.exists() {
        std::fs::remove_dir_all(&removed)?;
    }
    std::fs::rename(path, &removed)?;
    sync_parent(path)?;
    Ok(std::fs::remove_dir_all(removed)?)
}

/// Joins `group` through the configured peer, from which the arbiter learns the name of that group's cluster.
pub(crate) async fn join(
    config: &Config,
    dir: &mut DataDir,
    (own, group): (&mut InstanceInfo, &str),
    credentials: &Credentials,
) -> Result<Identity, Error> {
    let report = probe::local_reports(credentials, &config.peers).await.pop();
    let report = report.filter(|report| report.number == group).ok_or(Error::NoLeader)?;
    own.cluster_name = report.cluster;
    match within_join_timeout(bootstrap::join(config, dir, own, credentials, report.join_addresses)).await? {
        Admission::Joined(identity) if identity.arbiter && identity.cluster == group => Ok(identity),
        _ => Err(Error::Protocol(format!("cannot join: the leader has not admitted an arbiter of group {group}"))),
    }
}

/// Limits a step of joining, because the one peer that an arbiter knows may be lost. The catalog leader then assigns the
/// arbiter again.
pub(crate) async fn within_join_timeout<T>(step: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    tokio::time::timeout(JOIN_TIMEOUT, step).await.unwrap_or(Err(Error::NoLeader))
}
