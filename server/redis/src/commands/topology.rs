//! `CLUSTER`, from which the clients of Redis Cluster learn the slot map.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use cairn_base::key_hash::{SLOTS, redis_slot};
use sha1::{Digest, Sha1};

use crate::args::Args;
use crate::error::{Error, Result, ensure};
use crate::keyspace::Keyspace;
use crate::reply::{OK, Reply};

const DISABLED: &str = "This instance has cluster support disabled";
const MAP_WAIT_MAX: Duration = Duration::from_secs(10);

struct Node {
    id: String,
    host: String,
    port: i64,
    is_own: bool,
    /// The ID of a replica's master.
    master: Option<String>,
    /// The first and the last slot of each range.
    ranges: Vec<[i64; 2]>,
}

impl Node {
    /// Returns a master and then its replicas.
    fn members<'a>(&'a self, all: &'a [Self]) -> impl Iterator<Item = &'a Self> {
        std::iter::once(self).chain(all.iter().filter(|node| node.master.as_ref() == Some(&self.id)))
    }

    fn slots(&self, all: &[Self]) -> Vec<Reply> {
        let address =
            |node: &Self| Reply::Array(vec![node.host.clone().into(), node.port.into(), node.id.clone().into()]);
        let range = |bounds: &[i64; 2]| {
            Reply::array(bounds.map(Reply::Integer).into_iter().chain(self.members(all).map(address)))
        };
        self.ranges.iter().map(range).collect()
    }

    fn shard(&self, all: &[Self]) -> Reply {
        let nodes = self.members(all).map(|node| {
            Reply::map([
                ("id", node.id.clone().into()),
                ("port", node.port.into()),
                ("ip", node.host.clone().into()),
                ("endpoint", node.host.clone().into()),
                ("role", Reply::from(if node.master.is_some() { "replica" } else { "master" })),
                ("replication-offset", Reply::Integer(0)),
                ("health", "online".into()),
            ])
        });
        Reply::map([("slots", Reply::array(self.ranges.concat())), ("nodes", Reply::array(nodes))])
    }

    fn line(&self) -> String {
        let (Self { id, host, port, .. }, own) = (self, if self.is_own { "myself," } else { "" });
        let (role, master) = self.master.as_deref().map_or(("master", "-"), |master| ("slave", master));
        let ranges: Vec<_> = self.ranges.iter().map(|[first, last]| format!(" {first}-{last}")).collect();
        format!("{id} {host}:{port}@0 {own}{role} {master} 0 0 0 connected{}\n", ranges.concat())
    }
}

fn node_id(address: &str) -> String {
    hex::encode(Sha1::digest(address.as_bytes()))
}

/// Waits until the instance has its first slot map.
pub(super) async fn wait_for_map(db: &Keyspace) -> Result<()> {
    let started = Instant::now();
    while db.server.cluster.ranges.borrow().is_empty() {
        if started.elapsed() > MAP_WAIT_MAX {
            return Err(Error::Command("CLUSTERDOWN this instance has no slot map yet".to_owned()));
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

/// Returns this instance, the owners of slots and their replicas.
fn nodes(db: &Keyspace) -> Vec<Node> {
    let (cluster, mut first) = (&db.server.cluster, 0);
    let mut owners: BTreeMap<Rc<str>, Vec<[i64; 2]>> =
        cluster.listener.get().map(|(own, _)| (Rc::from(own.as_str()), Vec::new())).into_iter().collect();
    let replicas = cluster.replicas.borrow();
    owners.extend(replicas.keys().map(|replica| (Rc::from(replica.as_str()), Vec::new())));
    for (last, owner) in cluster.ranges.borrow().iter() {
        owners.entry(owner.clone()).or_default().push([first, i64::from(*last)]);
        first = i64::from(*last) + 1;
    }
    let connected = db.client.addresses().1;
    let node = |(address, ranges): (Rc<str>, Vec<[i64; 2]>)| {
        let (host, port) =
            address.rsplit_once(':').filter(|(host, _)| !host.is_empty()).or(connected.rsplit_once(':'))?;
        let (id, host) = (node_id(&address), host.trim_matches(['[', ']']).to_owned());
        let master = replicas.get(&*address).map(|master| node_id(master));
        Some(Node { id, host, port: port.parse().ok()?, is_own: cluster.is_own(&address), master, ranges })
    };
    owners.into_iter().filter_map(node).collect()
}

pub(super) async fn cluster(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    ensure(db.server.settings.get().is_cluster, DISABLED)?;
    wait_for_map(db).await?;
    let nodes = nodes(db);
    Ok(match (args.keyword().unwrap_or_default().as_str(), args.rest) {
        ("KEYSLOT", [key]) => Reply::Integer(redis_slot(key).into()),
        ("MYID", []) => nodes.into_iter().find(|node| node.is_own).map(|node| node.id).into(),
        ("SLOTS", []) => Reply::array(nodes.iter().flat_map(|node| node.slots(&nodes))),
        ("SHARDS", []) => {
            Reply::array(nodes.iter().filter(|node| node.master.is_none()).map(|node| node.shard(&nodes)))
        }
        ("NODES", []) => nodes.iter().map(Node::line).collect::<String>().into(),
        ("INFO", []) => Reply::from(format!(
            "cluster_state:ok\r\ncluster_slots_assigned:{SLOTS}\r\ncluster_known_nodes:{}\r\ncluster_size:{}\r\n",
            nodes.len(),
            nodes.iter().filter(|node| !node.ranges.is_empty()).count()
        )),
        (other, _) => return args.bad_subcommand(other, &["INFO", "KEYSLOT", "MYID", "NODES", "SHARDS", "SLOTS"]),
    })
}

/// `READONLY` and `READWRITE`, and `ASKING`, which has no effect on a node that imports no slot.
pub(super) async fn routing_mode(db: &mut Keyspace, args: Args<'_>) -> Result<Reply> {
    ensure(db.server.settings.get().is_cluster, DISABLED)?;
    if args.command != "asking" {
        db.client.reads_replicas.set(args.command == "readonly");
    }
    Ok(OK)
}
