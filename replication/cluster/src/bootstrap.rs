//! Bootstrap and join. An instance with a standalone data directory either founds a cluster with its data, or joins one
//! and fetches a snapshot. A directory that contains data never joins, unless it is part of a restored backup.

use std::path::Path;
use std::time::Duration;

use cairn_config::Config;
use cairn_storage::DataDir;
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};

use crate::Error;
use crate::credentials::Credentials;
use crate::directory::{self, Identity, snapshot_dir};
use crate::handshake::{
    Answer, HandshakeError, Incoming, InstanceInfo, Placement, Request, dial, random, with_peer_hint,
};
use crate::leader_lookup::ask;
use crate::node::LocalStorage;
use crate::snapshot::{self, Received};

/// Pause before the next attempt to join or to fetch a snapshot.
const RETRY: Duration = Duration::from_secs(1);
/// How long a founder listens for an existing cluster. Members retry a lost peer several times in this period.
const LISTEN: Duration = Duration::from_millis(500);

/// Returns the address of a member of an existing cluster that tries to reach this instance. In that case the founder
/// has lost its disk, and must not start an empty database beside the real one.
pub(crate) async fn existing_member(
    listener: &TcpListener,
    credentials: &Credentials,
    cluster_name: &str,
) -> Option<String> {
    let first_member = timeout(LISTEN, async {
        loop {
            let (stream, _) = listener.accept().await.ok()?;
            let Some(mut incoming) = Incoming::accept(stream, credentials).await else { continue };
            incoming.answer(Answer::Redirect(None)).await;
            if let Request::Messages(address) = incoming.hello.request {
                return Some(address);
            }
        }
    });
    let member = first_member.await.ok()??;
    match ask(&member, credentials, || Request::Status).await {
        Ok((_, Answer::Status(status))) if status.cluster != cluster_name => None,
        _ => Some(member),
    }
}

/// Founds a cluster whose only member is this instance, with the data in `dir`.
pub(crate) fn found(
    config: &Config,
    storage: &dyn LocalStorage,
    dir: &mut DataDir,
    own: &InstanceInfo,
    sent_to: Option<Vec<String>>,
) -> Result<Identity, Error> {
    let name = own.name.clone().unwrap_or_else(|| format!("{}_1_1", own.tier));
    let (cluster, cluster_name) = (random(), own.cluster_name.clone());
    let identity = Identity { cluster, cluster_name, id: 1, name: name.clone(), sent_to, arbiter: false };
    directory::found(config, storage, dir, &identity, own.member(1, name))?;
    tracing::info!(cluster = %identity.cluster_name, instance = %identity.name, "founded a cluster");
    Ok(identity)
}

/// The outcome of a join request.
pub(crate) enum Admission {
    /// The instance is now a member of the replica set that it asked.
    Joined(Identity),
    /// The instance belongs to another tier, and was placed in one of that tier's replica sets.
    Placed(Placement),
}

/// Asks the configured peers for admission until one admits, places or refuses this instance.
pub(crate) async fn join(
    config: &Config,
    dir: &mut DataDir,
    own: &InstanceInfo,
    credentials: &Credentials,
    sent_to: Option<Vec<String>>,
) -> Result<Admission, Error> {
    if directory::has_data(dir) && own.brings.is_none() {
        return Err(Error::Directory(format!(
            "cannot join a cluster: {} holds data of its own. Specify an empty data directory",
            dir.path.display()
        )));
    }
    let mut logged = String::new();
    let mut peers = config.peers.clone();
    loop {
        for peer in std::mem::replace(&mut peers, config.peers.clone()) {
            let reason = match dial(&peer, credentials, (None, 0), Request::Join(own.clone())).await {
                Ok((_, Answer::Joined { cluster, id, name, arbiter })) => {
                    let cluster_name = own.cluster_name.clone();
                    let identity = Identity { cluster, cluster_name, id, name, sent_to, arbiter };
                    directory::begin_log(config, dir, &[])?;
                    identity.write(dir)?;
                    tracing::info!(instance = %identity.name, "joined the cluster");
                    return Ok(Admission::Joined(identity));
                }
                Ok((_, Answer::Placed(placement))) => return Ok(Admission::Placed(placement)),
                Ok((_, Answer::Redirect(Some(leader)))) => {
                    peers.insert(0, leader);
                    continue;
                }
                Ok(_) => format!("{peer}: {}", Error::NoLeader),
                Err(HandshakeError::Lost(reason)) if sent_to.is_none() => with_peer_hint(reason, &peer),
                Err(HandshakeError::Lost(reason)) => reason,
                Err(HandshakeError::Refused(reason)) => {
                    return Err(Error::Refused(format!("{peer} refuses: {reason}")));
                }
            };
            if logged != reason {
                tracing::warn!(%reason, "waiting for the cluster");
                logged = reason;
            }
        }
        sleep(RETRY).await;
    }
}

/// Fetches and installs the first snapshot of a new member. Retries until a peer supplies one.
pub(crate) async fn first_snapshot(
    config: &Config,
    storage: &dyn LocalStorage,
    dir: &DataDir,
    identity: &Identity,
    credentials: &Credentials,
) -> Result<(), Error> {
    let mut peers = config.peers.clone();
    loop {
        for peer in std::mem::replace(&mut peers, config.peers.clone()) {
            match fetch_snapshot(storage, &snapshot_dir(dir), identity, credentials, &peer).await {
                Ok(Fetched::Received(received)) => {
                    received.seal()?;
                    return install(dir);
                }
                Ok(Fetched::Redirect(leader)) => peers.insert(0, leader),
                Err(reason) => tracing::warn!(%reason, "cannot fetch the initial snapshot; retrying"),
            }
        }
        sleep(RETRY).await;
    }
}

/// Installs a sealed snapshot, if the directory has one.
pub(crate) fn install(dir: &DataDir) -> Result<(), Error> {
    directory::install_snapshot(dir).map_err(|error| Error::failed("cannot install the snapshot", error))
}

/// A peer's response to a snapshot request.
pub(crate) enum Fetched {
    /// The complete snapshot, not yet sealed.
    Received(Box<Received>),
    /// The peer is not the leader. This is the leader's address.
    Redirect(String),
}

/// Requests a snapshot from `peer` and stores it in `staging`.
pub(crate) async fn fetch_snapshot(
    storage: &dyn LocalStorage,
    staging: &Path,
    identity: &Identity,
    credentials: &Credentials,
    peer: &str,
) -> Result<Fetched, Error> {
    let sender = (Some(identity.cluster.as_str()), identity.id);
    let mut stream = match dial(peer, credentials, sender, Request::Snapshot).await? {
        (stream, Answer::Welcome) => stream,
        (_, Answer::Redirect(Some(leader))) => return Ok(Fetched::Redirect(leader)),
        _ => return Err(Error::NoLeader),
    };
    // Removes the remains of an earlier attempt.
    let _ = std::fs::remove_dir_all(staging);
    std::fs::create_dir_all(staging)?;
    let engines = identity.open_engines(storage, staging)?;
    Ok(Fetched::Received(Box::new(snapshot::receive(&mut stream, staging, engines).await?)))
}
