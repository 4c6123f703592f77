//! `CLUSTER`, from which the clients of Redis Cluster learn the slot map. Each instance with slots appears as a master.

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
    /// The first and the last slot of each range.
    ranges: Vec<[i64; 2]>,
}

impl Node {
    fn slots(&self) -> impl Iterator<Item = Reply> {
        self.ranges.iter().map(|[first, last]| {
            let owner = Reply::Array(vec![self.host.clone().into(), self.port.into(), self.id.clone().into()]);
            Reply::Array(vec![Reply::Integer(*first), Reply::Integer(*last), owner])
        })
    }

    fn shard(&self) -> Reply {
        let node = Reply::map([
            ("id", self.id.clone().into()),
            ("port", self.port.into()),
            ("ip", self.host.clone().into()),
            ("endpoint", self.host.clone().into()),
            ("role", "master".into()),
            ("replication-offset", Reply::Integer(0)),
            ("health", "online".into()),
        ]);
        Reply::map([("slots", Reply::array(self.ranges.concat())), ("nodes", Reply::Array(vec![node]))])
    }

    fn line(&self) -> String {
        let (Self { id, host, port, .. }, flags) = (self, if self.is_own { "myself,master" } else { "master" });
        let ranges: Vec<_> = self.ranges.iter().map(|[first, last]| format!(" {first}-{last}")).collect();
        format!("{id} {host}:{port}@0 {flags} - 0 0 0 connected{}\n", ranges.concat())
    }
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

/// Returns this instance and the owners of slots.
fn nodes(db: &Keyspace) -> Vec<Node> {
    let (cluster, mut first) = (&db.server.cluster, 0);
    let mut owners: BTreeMap<Rc<str>, Vec<[i64; 2]>> =
        cluster.listener.get().map(|(own, _)| (Rc::from(own.as_str()), Vec::new())).into_iter().collect();
    for (last, owner) in cluster.ranges.borrow().iter() {
        owners.entry(owner.clone()).or_default().push([first, i64::from(*last)]);
        first = i64::from(*last) + 1;
    }
    let connected = db.client.addresses().1;
    let node = |(address, ranges): (Rc<str>, Vec<[i64; 2]>)| {
        let (host, port) =
            address.rsplit_once(':').filter(|(host, _)| !host.is_empty()).or(connected.rsplit_once(':'))?;
        let (id, host) = (hex::encode(Sha1::digest(address.as_bytes())), host.trim_matches(['[', ']']).to_owned());
        Some(Node { id, host, port: port.parse().ok()?, is_own: cluster.is_own(&address), ranges })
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
        ("SLOTS", []) => Reply::array(nodes.iter().flat_map(Node::slots)),
        ("SHARDS", []) => Reply::array(nodes.iter().map(Node::shard)),
        ("NODES", []) => nodes.iter().map(Node::line).collect::<String>().into(),
        ("INFO", []) => Reply::from(format!(
            "cluster_state:ok\r\ncluster_slots_assigned:{SLOTS}\r\ncluster_known_nodes:{}\r\ncluster_size:{}\r\n",
            nodes.len(),
            nodes.iter().filter(|node| !node.ranges.is_empty()).count()
        )),
        (other, _) => return args.bad_subcommand(other, &["INFO", "KEYSLOT", "MYID", "NODES", "SHARDS", "SLOTS"]),
    })
}

/// `ASKING`, `READONLY` and `READWRITE`. As in Redis, they have no effect on a master that imports no slot.
pub(super) async fn routing_mode(db: &mut Keyspace, _: Args<'_>) -> Result<Reply> {
    ensure(db.server.settings.get().is_cluster, DISABLED).map(|()| OK)
}
