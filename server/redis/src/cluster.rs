//! Cluster mode: the map from hash slots to the instances that lead their shards.
//!
//! The instance with the least ID computes the map and announces it, so that instances do not redirect a client in a
//! circle. An outdated map only costs round trips, because every instance can serve every key.

use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use cairn_base::key_hash::{SLOTS, last_slot, redis_slot};

use crate::client::Client;
use crate::commands::Call;
use crate::error::{Error, Result};
use crate::presence::Announced;
use crate::pubsub::Scope;
use crate::sql::Session;
use crate::transaction::Access;
use crate::{Server, notifications};

const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Cluster {
    /// This instance's `host:port` and name. An empty host means the address to which a client has connected.
    pub(crate) listener: OnceCell<(String, String)>,
    /// The last slot of each range, and its owner's address. It is empty until the first map has arrived.
    pub(crate) ranges: RefCell<BTreeMap<u16, Rc<str>>>,
    /// The address of each follower, and of its leader. Clients forget unlisted instances, and need these in a failover.
    pub(crate) replicas: RefCell<BTreeMap<String, String>>,
}

impl Cluster {
    pub(crate) fn is_own(&self, address: &str) -> bool {
        self.listener.get().is_some_and(|(own, _)| own == address)
    }

    fn owner(&self, slot: u16) -> Option<Rc<str>> {
        self.ranges.borrow().range(slot..).next().map(|(_, owner)| owner.clone())
    }

    /// Returns whether a key belongs in this instance's listings.
    pub(crate) fn owns(&self, key: &[u8]) -> bool {
        self.owner(redis_slot(key)).is_none_or(|owner| self.is_own(&owner) || self.follows(&owner))
    }

    fn follows(&self, leader: &str) -> bool {
        self.listener.get().is_some_and(|(own, _)| self.replicas.borrow().get(own).is_some_and(|own| own == leader))
    }

    /// Fails with `MOVED` if all keys of a command have one slot, and another instance owns it.
    pub(crate) fn check_owner(&self, call: &Call, client: &Client) -> Result<()> {
        let mut slots = call.keys().into_iter().map(|key| redis_slot(key));
        let Some(slot) = slots.next().filter(|first| slots.all(|slot| slot == *first)) else { return Ok(()) };
        let is_replica_read = client.reads_replicas.get() && call.command.access() != Access::Write;
        match self.owner(slot).filter(|owner| !(self.is_own(owner) || is_replica_read && self.follows(owner))) {
            Some(owner) => Err(Error::Command(format!("MOVED {slot} {owner}"))),
            None => Ok(()),
        }
    }

    /// Replaces the map with an announced one, which has a line for each range and each follower.
    fn load(&self, map: &str) {
        let range = |line: &str| {
            let (last, owner) = line.split_once(' ')?;
            Some((last.parse::<u16>().ok().filter(|last| *last < SLOTS)?, Rc::<str>::from(owner)))
        };
        self.ranges.replace(map.lines().filter_map(range).collect());
        let replicas = map.lines().filter_map(|line| line.strip_prefix("replica ")?.split_once(' '));
        self.replicas.replace(replicas.map(|(replica, leader)| (replica.to_owned(), leader.to_owned())).collect());
    }
}

/// Returns whether the instances divide the keys of a database among themselves. Redis Cluster has only database 0.
pub(crate) fn divides(server: &Server, database: u8) -> bool {
    database == 0 && server.settings.get().is_cluster
}

/// Keeps the map current until a statement fails.
pub(crate) async fn maintain(server: &Rc<Server>) -> Result<()> {
    let presence = &server.subscriptions.presence;
    let is_enabled = || server.settings.get().is_cluster;
    let is_first = || presence.first_topic(Scope::Listener).is_none_or(|(id, _)| id > presence.id);
    loop {
        if !is_enabled() {
            server.cluster.ranges.take();
        } else if is_first() {
            notifications::wait_until_listening(server).await?;
            let (mut session, mut announced) = (server.open_admin().await?, None);
            while is_enabled() && is_first() {
                let map = compute(server, &mut session).await?;
                server.cluster.load(&map);
                drop(announced.replace(Announced::new(server, Scope::Slots, &map)));
                tokio::time::sleep(REFRESH_INTERVAL).await;
            }
        } else if let Some((_, map)) = presence.first_topic(Scope::Slots) {
            server.cluster.load(&String::from_utf8_lossy(&map));
        }
        // The timeout notices a changed setting.
        let _ = tokio::time::timeout(REFRESH_INTERVAL, presence.peers_changed.notified()).await;
    }
}

/// Slots whose shard has no leader with a listener stay with their owner, or else go to this instance.
async fn compute(server: &Server, session: &mut Session) -> Result<String> {
    let Some((own, name)) = server.cluster.listener.get() else { return Ok(String::new()) };
    let sql = "SELECT last_bucket, leader FROM cairn_shard_map('redis.keys') m \
               LEFT JOIN cairn_replicaset r ON r.name = m.replicaset ORDER BY 1";
    let rows = session.query(sql, &[]).await?;
    let members = session.query("SELECT name, replicaset FROM cairn_instance", &[]).await?;
    let mut listeners = vec![(own.clone(), name.clone())];
    server.subscriptions.presence.for_each(Scope::Listener, |topic, _| {
        let topic = String::from_utf8_lossy(topic);
        listeners.extend(topic.split_once(' ').map(|(address, name)| (address.to_owned(), name.to_owned())));
    });
    let (mut lines, mut owners) = (Vec::new(), BTreeSet::new());
    for row in &rows {
        let last = last_slot(row.integer(0) as u16);
        let previous = server.cluster.owner(last);
        let leader = listeners.iter().find(|(_, name)| name.as_bytes() == row.slice(1));
        let owner = leader
            .or(listeners.iter().find(|(address, _)| previous.as_deref() == Some(address.as_str())))
            .unwrap_or(&listeners[0]);
        lines.push(format!("{last} {}", owner.0));
        owners.insert(owner);
    }
    let sets: BTreeMap<&[u8], &[u8]> = members.iter().map(|row| (row.slice(0), row.slice(1))).collect();
    for (address, name) in listeners.iter().filter(|listener| !owners.contains(*listener)) {
        let Some(set) = sets.get(name.as_bytes()) else { continue };
        let leader = owners.iter().find(|owner| sets.get(owner.1.as_bytes()) == Some(set));
        lines.extend(leader.map(|leader| format!("replica {address} {}", leader.0)));
    }
    Ok(lines.join("\n"))
}
