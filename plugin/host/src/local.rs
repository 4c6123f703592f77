//! The agent's use of its own instance's coordinator, which needs no catalog leader: transactions on sharded tables, and
//! remote procedure calls that go directly to their target.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};

use cairn_plugin::Target;
use cairn_plugin::messages::{Reply, Rpc};
use cairn_sql_exec::core::Core;

use crate::call_chains::Depth;
use crate::error::Result;
use crate::link::{Channel, Link};
use crate::protocol::{Message, unexpected};
use crate::version::VersionId;
use crate::{Cluster, Coordinator, dispatch};

/// The coordinator of a cluster member.
pub(crate) struct LocalCoordinator {
    core: Weak<Core>,
    cluster: Weak<dyn Cluster>,
    /// Carries transactions, like the link to the catalog leader.
    pub(crate) link: Rc<Link>,
    /// The instance that took the last call, by the addresses of all candidates.
    peers: RefCell<BTreeMap<Vec<String>, Rc<Link>>>,
}

impl LocalCoordinator {
    pub(crate) fn new(coordinator: &Rc<Coordinator>, core: &Rc<Core>) -> Self {
        let (own, other) = Channel::pair();
        dispatch::serve(coordinator, core, other);
        let (core, cluster) = (Rc::downgrade(core), Rc::downgrade(&coordinator.cluster));
        Self { core, cluster, link: outgoing_link(own), peers: RefCell::default() }
    }

    /// Returns whether it has a current catalog with sharded tables.
    pub(crate) fn is_usable(&self) -> bool {
        self.core.upgrade().is_some_and(|core| core.refresh_catalog() && !core.sets_with_rows().is_empty())
    }

    /// Returns whether this instance, which has this name, is certainly a target of a call.
    pub(crate) fn is_target(&self, instance: &str, caller: &VersionId, target: &Target) -> Result<bool> {
        let Some(core) = self.core.upgrade() else { return Ok(false) };
        let led = core.own_shard().map(|(name, _)| name.to_string());
        Ok(match target {
            Target::Any => true,
            Target::Leader => led.is_some(),
            Target::Instance(name) => name == instance,
            Target::Owner(key) => led.is_some() && dispatch::owner_of(&core, caller, key)? == led,
        })
    }

    /// Offers a call to the instances that may be its target. Returns `None` if none has run it.
    pub(crate) async fn call_peer(&self, caller: &VersionId, rpc: &Rpc, depth: Depth) -> Result<Option<Reply>> {
        let Some((core, cluster)) = self.core.upgrade().zip(self.cluster.upgrade()) else { return Ok(None) };
        let addresses = candidates(&core, caller, &rpc.target)?;
        let offer = async |link: &Link| -> Result<Option<Reply>> {
            let reply = link.call(Message::Rpc(caller.clone(), rpc.clone(), depth)).await?;
            Ok(Some(reply).filter(|reply| !matches!(reply, Reply::Nothing)))
        };
        let known = self.peers.borrow().get(&addresses).filter(|link| link.is_open()).cloned();
        if let Some(link) = known
            && let Some(reply) = offer(&link).await?
        {
            return Ok(Some(reply));
        }
        for address in &addresses {
            let Some(stream) = cluster.connect_for_calls(address).await else { continue };
            let link = outgoing_link(Channel::over(stream));
            let replaced = self.peers.borrow_mut().insert(addresses.clone(), link.clone());
            replaced.iter().for_each(|old| old.close_when_idle());
            if let Some(reply) = offer(&link).await? {
                return Ok(Some(reply));
            }
        }
        Ok(None)
    }
}

/// Starts a link on which only this side sends requests.
fn outgoing_link(channel: Channel) -> Rc<Link> {
    Link::start(channel, |_| Box::pin(async { unexpected() }))
}

/// Returns the addresses that the catalog has for a named instance, or for the replica set of a key.
fn candidates(core: &Rc<Core>, caller: &VersionId, target: &Target) -> Result<Vec<String>> {
    let sets = core.replica_sets();
    Ok(match target {
        Target::Any | Target::Leader => Vec::new(),
        Target::Instance(name) => {
            let instances = sets.iter().flat_map(|set| &set.instances);
            instances.filter(|own| own.name == *name).map(|own| own.address.clone()).collect()
        }
        Target::Owner(key) => {
            let owner = dispatch::owner_of(core, caller, key)?;
            sets.iter().filter(|set| Some(set.name()) == owner).flat_map(|set| set.addresses()).collect()
        }
    })
}
