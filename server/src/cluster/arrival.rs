//! How an instance comes to belong to a cluster: it founds one, or joins one and gets its data.

use std::time::Duration;

use cairn_config::Config;
use cairn_storage::DataDir;
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};

use super::asking::{NO_LEADER, ask};
use super::credentials::Credentials;
use super::greeting::{Answer, Guest, Newcomer, NoGreeting, Sent, Wish, dial, random, with_peer_hint};
use super::home::{self, Identity, image_dir};
use super::image::{self, Received};
use crate::engines::{Home, Registration};

/// Pause before another try to join, or to get an image.
const RETRY: Duration = Duration::from_secs(1);
/// Members that miss one of theirs try its address several times within this.
const LISTEN: Duration = Duration::from_millis(500);

/// The address of an instance that looks for a member here. Then a founder has lost its disk, and must not begin an empty database beside
/// the real one.
pub(super) async fn missed_by(hosts: &TcpListener, credentials: &Credentials, cluster_name: &str) -> Option<String> {
    let heard = timeout(LISTEN, async {
        loop {
            let (stream, _) = hosts.accept().await.ok()?;
            let Some(mut guest) = Guest::hear(stream, credentials).await else { continue };
            guest.answer(Answer::Elsewhere(None)).await;
            if let Wish::Messages(address) = guest.hello.wish {
                return Some(address);
            }
        }
    });
    let member = heard.await.ok()??;
    match ask(&member, credentials, || Wish::Status).await {
        Ok((_, Answer::Status(status))) if status.cluster != cluster_name => None,
        _ => Some(member),
    }
}

/// A new cluster begins with this instance, and with the data that it has.
pub(super) fn found(
    config: &Config,
    registrations: &[Registration],
    dir: DataDir,
    own: &Newcomer,
    sent_to: Option<Vec<String>>,
) -> Result<(DataDir, Identity), String> {
    let name = own.name.clone().unwrap_or_else(|| format!("{}_1_1", own.tier));
    let (cluster, cluster_name) = (random(), config.cluster_name.clone());
    let identity = Identity { cluster, cluster_name, id: 1, name: name.clone(), sent_to, arbiter: false };
    let dir = home::found(config, registrations, dir, &identity, own.member(1, name))?;
    tracing::info!(cluster = %identity.cluster_name, instance = %identity.name, "founded a cluster");
    Ok((dir, identity))
}

/// What became of the wish for a place.
pub(super) enum Found {
    /// It has one.
    Here(DataDir, Identity),
    /// Its tier is kept by other instances.
    Elsewhere(DataDir, Sent),
}

/// Asks for a place in a cluster until there is one.
pub(super) async fn join(
    config: &Config,
    mut dir: DataDir,
    own: &Newcomer,
    credentials: &Credentials,
    sent_to: Option<Vec<String>>,
) -> Result<Found, String> {
    if home::has_data(&dir) && own.brings.is_none() {
        return Err(format!(
            "{} holds data of its own, which joining a cluster would hide: give an empty directory",
            dir.path.display()
        ));
    }
    let mut said = String::new();
    let mut peers = config.peers.clone();
    loop {
        for peer in std::mem::replace(&mut peers, config.peers.clone()) {
            let reason = match dial(&peer, credentials, (None, 0), Wish::Join(own.clone())).await {
                Ok((_, Answer::Joined { cluster, id, name, arbiter })) => {
                    let cluster_name = own.cluster_name.clone();
                    let identity = Identity { cluster, cluster_name, id, name, sent_to, arbiter };
                    home::begin_log(config, &dir, &[])?;
                    identity.write(&mut dir)?;
                    tracing::info!(instance = %identity.name, "joined the cluster");
                    return Ok(Found::Here(dir, identity));
                }
                Ok((_, Answer::Placed(sent))) => return Ok(Found::Elsewhere(dir, sent)),
                Ok((_, Answer::Elsewhere(Some(leader)))) => {
                    peers.insert(0, leader);
                    continue;
                }
                Ok(_) => format!("{peer}: {NO_LEADER}"),
                Err(NoGreeting::Lost(reason)) if sent_to.is_none() => with_peer_hint(reason, &peer),
                Err(NoGreeting::Lost(reason)) => reason,
                Err(NoGreeting::Refused(reason)) => return Err(format!("{peer} refuses: {reason}")),
            };
            if said != reason {
                tracing::warn!(%reason, "waiting for the cluster");
                said = reason;
            }
        }
        sleep(RETRY).await;
    }
}

/// Gets the data for an instance that has none.
pub(super) async fn first_image(
    config: &Config,
    registrations: &[Registration],
    dir: &DataDir,
    identity: &Identity,
    credentials: &Credentials,
) -> Result<(), String> {
    let mut peers = config.peers.clone();
    loop {
        for peer in std::mem::replace(&mut peers, config.peers.clone()) {
            match fetch_image(config, registrations, dir, identity, credentials, &peer).await {
                Ok(received) => {
                    received.seal()?;
                    return home::install_image(dir).map_err(|error| format!("cannot install the image: {error}"));
                }
                Err(NoImage::Elsewhere(leader)) => peers.insert(0, leader),
                Err(NoImage::Failed(reason)) => tracing::warn!(%reason, "the data has not come yet"),
            }
        }
        sleep(RETRY).await;
    }
}

pub(super) enum NoImage {
    Elsewhere(String),
    Failed(String),
}

pub(super) async fn fetch_image(
    config: &Config,
    registrations: &[Registration],
    dir: &DataDir,
    identity: &Identity,
    credentials: &Credentials,
    peer: &str,
) -> Result<Received, NoImage> {
    let whose = (Some(identity.cluster.as_str()), identity.id);
    let mut stream = match dial(peer, credentials, whose, Wish::Image).await {
        Ok((stream, Answer::Welcome)) => stream,
        Ok((_, Answer::Elsewhere(Some(leader)))) => return Err(NoImage::Elsewhere(leader)),
        Ok(_) => return Err(NoImage::Failed(NO_LEADER.to_owned())),
        Err(error) => return Err(NoImage::Failed(error.reason())),
    };
    let directory = image_dir(dir);
    // What came of an earlier try.
    let _ = std::fs::remove_dir_all(&directory);
    std::fs::create_dir_all(&directory).map_err(|error| NoImage::Failed(error.to_string()))?;
    let place = Home { disk: dir.disk.clone(), directory: directory.clone(), persistent: true };
    let engines = identity.open_engines(config, &place, registrations).map_err(NoImage::Failed)?;
    image::receive(&mut stream, &directory, engines).await.map_err(NoImage::Failed)
}
