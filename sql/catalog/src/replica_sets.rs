//! Replica set membership of remote tiers. One catalog row lists all replica sets, so every leader of the primary
//! replica set knows them. Another row lists the tiers defined with `cairn tier`.
//!
//! ```text
//!   new instance of tier hot  ---> place -----> joins hot/1 if that lacks a replica, or founds hot/2
//!   expelled instance         ---> release ---> leaves its set; if it is the last, the set is drained and removed
//!   instance from a backup    ---> take_back -> becomes the first member of its set in the restored cluster
//! ```
//!
//! Older versions of Cairn, which could not locate the rows on these replica sets, reject this row kind.

use cairn_txn::{Shard, Txn};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub use crate::compat::replica_sets::*;
use crate::error::CatalogError;
use crate::schema::Oid;
use crate::spaces::{Kind, OBJECTS, object_key};
use crate::stored;

/// A group of instances that store the same rows.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReplicaSet {
    /// The tier.
    pub tier: String,
    /// Its number in the tier.
    pub number: u32,
    /// The replication factor.
    pub copies: u32,
    /// Its instances, including those that have not started yet. Empty in a restored cluster until an instance with the
    /// set's data has joined.
    pub instances: Vec<SetInstance>,
    /// The replica set is being drained.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leaves: bool,
    /// The rebalancing weight, if `cairn weight` has set one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub weight: Option<u32>,
}

/// An instance of a replica set.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SetInstance {
    /// The name.
    pub name: String,
    /// The peer address.
    pub address: String,
    /// The failure domain with which it joined, as pairs such as (`rack`, `7`).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failure_domain: Vec<(String, String)>,
}

/// An instance that requests to join a tier.
#[derive(Clone, Copy, Debug)]
pub struct JoiningInstance<'a> {
    /// The peer address.
    pub address: &'a str,
    /// The failure domain.
    pub failure_domain: &'a [(String, String)],
}

/// A tier defined with `cairn tier`. This definition overrides the configuration.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NamedTier {
    /// The name.
    pub name: String,
    /// The replication factor of its replica sets.
    pub copies: u32,
    /// Whether the tier may store tables.
    pub keeps_rows: bool,
}

/// The assignment of a new instance to a replica set.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SetAssignment {
    /// The name of the replica set.
    pub set: String,
    /// The name of the instance.
    pub name: String,
    /// The replication factor of the replica set.
    pub copies: u32,
    /// The addresses of the earlier members. Empty if the instance founds the replica set.
    pub others: Vec<String>,
}

/// The result of expelling an instance.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Release {
    /// The instance was removed. These are the addresses of the remaining members.
    Member(Vec<String>),
    /// The instance is the last of its replica set, which must be drained first.
    Last,
}

impl ReplicaSet {
    /// Returns the name, such as `hot/2`.
    pub fn name(&self) -> String {
        format!("{}/{}", self.tier, self.number)
    }

    /// Returns the peer addresses of its instances.
    pub fn addresses(&self) -> Vec<String> {
        self.instances.iter().map(|instance| instance.address.clone()).collect()
    }

    /// Returns whether the number of instances has reached the replication factor. A new replica set gets no rows
    /// before that.
    pub fn is_complete(&self) -> bool {
        self.instances.len() >= self.copies as usize
    }

    /// Returns whether the replica set is waiting for an instance that has restored its data.
    pub fn is_awaited(&self) -> bool {
        self.instances.is_empty()
    }

    fn place(&self, address: &str) -> Option<SetAssignment> {
        let own = self.instances.iter().find(|instance| instance.address == address)?;
        let others = self.instances.iter().take_while(|instance| instance.address != address);
        let others = others.map(|instance| instance.address.clone()).collect();
        Some(SetAssignment { set: self.name(), name: own.name.clone(), copies: self.copies, others })
    }

    /// Returns the largest number of failure domain levels that a member shares with the new instance, or `None` if a
    /// member shares all of them.
    fn shared_failure_domains(&self, new: JoiningInstance<'_>) -> Option<usize> {
        let shared =
            |other: &SetInstance| other.failure_domain.iter().filter(|it| new.failure_domain.contains(it)).count();
        let most = self.instances.iter().map(shared).max().unwrap_or(0);
        (most == 0 || most < new.failure_domain.len()).then_some(most)
    }

    fn add(&mut self, new: JoiningInstance<'_>) -> SetAssignment {
        let names = |number: usize| format!("{}_{}_{number}", self.tier, self.number);
        let free = (1..).map(names).find(|name| self.instances.iter().all(|other| other.name != *name));
        let name = free.unwrap_or_default();
        let others = self.instances.iter().map(|instance| instance.address.clone()).collect();
        self.instances.push(SetInstance {
            name: name.clone(),
            address: new.address.to_owned(),
            failure_domain: new.failure_domain.to_vec(),
        });
        SetAssignment { set: self.name(), name, copies: self.copies, others }
    }
}

/// Assigns an instance to the incomplete replica set with which it shares the fewest failure domain levels, and never
/// to one with a member in the same failure domain. A repeated request from the same address gets the same assignment.
pub fn place(sets: &mut Vec<ReplicaSet>, tier: &str, copies: u32, new: JoiningInstance<'_>) -> SetAssignment {
    place_replacing(sets, tier, copies, new, &[])
}

/// Assigns an instance like [`place`], but ignores the members at the addresses in `down`. A replica set that needs a
/// replacement for one of them takes precedence.
pub fn place_replacing(
    sets: &mut Vec<ReplicaSet>,
    tier: &str,
    copies: u32,
    new: JoiningInstance<'_>,
    down: &[String],
) -> SetAssignment {
    if let Some(place) = sets.iter().filter(|set| set.tier == tier).find_map(|set| set.place(new.address)) {
        return place;
    }
    let open = sets.iter().enumerate().filter(|(_, set)| set.tier == tier && !set.leaves && !set.is_awaited());
    let ranked = open.filter_map(|(at, set)| {
        let mut running = set.clone();
        running.instances.retain(|instance| !down.contains(&instance.address));
        let all_run = running.instances.len() == set.instances.len();
        (!running.is_complete()).then_some((all_run, running.shared_failure_domains(new)?, at))
    });
    let at = ranked.min().map(|(_, _, at)| at).unwrap_or_else(|| {
        let number = sets.iter().filter(|set| set.tier == tier).map(|set| set.number).max().unwrap_or(0) + 1;
        sets.push(ReplicaSet {
            tier: tier.to_owned(),
            number,
            copies,
            instances: Vec::new(),
            leaves: false,
            weight: None,
        });
        sets.len() - 1
    });
    sets[at].add(new)
}

/// Registers an instance that has restored the data of a replica set. Returns `None` if the set is unknown, or another
/// instance has already restored it.
pub fn take_back(sets: &mut [ReplicaSet], name: &str, copies: u32, new: JoiningInstance<'_>) -> Option<SetAssignment> {
    let set = sets.iter_mut().find(|set| set.name() == name)?;
    if !set.is_awaited() {
        // The same instance may repeat its request after a failed start.
        return set.place(new.address).filter(|place| place.others.is_empty());
    }
    set.copies = copies;
    Some(set.add(new))
}

/// Expels an instance. Returns `None` if no instance has this name.
pub fn release(sets: &mut [ReplicaSet], name: &str) -> Option<Release> {
    let has_it = |set: &&mut ReplicaSet| set.instances.iter().any(|instance| instance.name == name);
    let set = sets.iter_mut().find(has_it)?;
    if let [_] = set.instances.as_slice() {
        set.leaves = true;
        return Some(Release::Last);
    }
    set.instances.retain(|instance| instance.name != name);
    Some(Release::Member(set.instances.iter().map(|instance| instance.address.clone()).collect()))
}

/// The key of the row that lists the replica sets. [`TIERS`] is that of the tiers.
const SETS: Oid = Oid(0);
const TIERS: Oid = Oid(1);
/// The row that names the tiers configured with `bucket_count: 0`. Rows 2 and 3 belong to the access rule.
const TIERS_WITHOUT_ROWS: Oid = Oid(4);

/// Reads all replica sets.
pub fn read(shard: &Shard, txn: &Txn) -> Result<Vec<ReplicaSet>, CatalogError> {
    read_row(shard, txn, SETS)
}

/// Stores all replica sets.
pub fn write(shard: &Shard, txn: &mut Txn, sets: &[ReplicaSet]) -> Result<(), CatalogError> {
    write_row(shard, txn, SETS, sets)
}

/// Reads the tiers defined with `cairn tier`.
pub fn read_tiers(shard: &Shard, txn: &Txn) -> Result<Vec<NamedTier>, CatalogError> {
    read_row(shard, txn, TIERS)
}

/// Creates or changes a tier, and updates the replication factor of its replica sets.
pub fn put_tier(shard: &Shard, txn: &mut Txn, tier: NamedTier) -> Result<(), CatalogError> {
    let mut sets = read(shard, txn)?;
    sets.iter_mut().filter(|set| set.tier == tier.name).for_each(|set| set.copies = tier.copies);
    write(shard, txn, &sets)?;
    let mut tiers = read_tiers(shard, txn)?;
    tiers.retain(|other| other.name != tier.name);
    tiers.push(tier);
    write_row(shard, txn, TIERS, &tiers)
}

/// Reads the tiers that were configured without rows when their last instance joined. A leader whose configuration
/// lacks such a tier must not store rows in it.
pub fn read_tiers_without_rows(shard: &Shard, txn: &Txn) -> Result<Vec<String>, CatalogError> {
    read_row(shard, txn, TIERS_WITHOUT_ROWS)
}

/// Records whether a configured tier stores rows. Writes nothing if that is unchanged.
pub fn set_keeps_rows(shard: &Shard, txn: &mut Txn, tier: &str, keeps_rows: bool) -> Result<(), CatalogError> {
    let mut tiers = read_tiers_without_rows(shard, txn)?;
    match (tiers.iter().position(|name| name == tier), keeps_rows) {
        (Some(at), true) => drop(tiers.remove(at)),
        (None, false) => tiers.push(tier.to_owned()),
        _ => return Ok(()),
    }
    write_row(shard, txn, TIERS_WITHOUT_ROWS, &tiers)
}

fn read_row<T: DeserializeOwned>(shard: &Shard, txn: &Txn, which: Oid) -> Result<Vec<T>, CatalogError> {
    let mut row = Vec::new();
    match shard.get(txn, OBJECTS, &object_key(Kind::ReplicaSets, which), &mut row)? {
        true => stored::from_bytes(&row),
        false => Ok(Vec::new()),
    }
}

fn write_row(shard: &Shard, txn: &mut Txn, which: Oid, all: &[impl Serialize]) -> Result<(), CatalogError> {
    Ok(shard.put_fresh(txn, OBJECTS, &object_key(Kind::ReplicaSets, which), &stored::to_bytes(&all)?)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(address: &str) -> JoiningInstance<'_> {
        JoiningInstance { address, failure_domain: &[] }
    }

    fn placed(sets: &mut Vec<ReplicaSet>, copies: u32, address: &str) -> (String, String, usize) {
        let place = place(sets, "hot", copies, at(address));
        (place.set, place.name, place.others.len())
    }

    #[test]
    fn instances_fill_one_set_after_the_other() {
        let mut sets = Vec::new();
        let found: Vec<_> = ["a:1", "b:1", "c:1", "b:1"].map(|address| placed(&mut sets, 2, address)).into();
        let expected =
            [("hot/1", "hot_1_1", 0), ("hot/1", "hot_1_2", 1), ("hot/2", "hot_2_1", 0), ("hot/1", "hot_1_2", 1)];
        assert_eq!(found, expected.map(|(set, name, others)| (set.to_owned(), name.to_owned(), others)));
        assert_eq!(sets.iter().map(ReplicaSet::is_complete).collect::<Vec<_>>(), [true, false]);
        assert_eq!(place(&mut sets, "cold", 1, at("a:1")).set, "cold/1", "tiers are independent");
    }

    #[test]
    fn replicas_are_spread_across_failure_domains() {
        let mut sets = Vec::new();
        let mut set_of = |address: &str, site: &str, rack: &str| {
            let failure_domain = &[("site".to_owned(), site.to_owned()), ("rack".to_owned(), rack.to_owned())];
            place(&mut sets, "hot", 2, JoiningInstance { address, failure_domain }).set
        };
        assert_eq!(set_of("a:1", "north", "n1"), "hot/1");
        assert_eq!(set_of("b:1", "north", "n1"), "hot/2", "members must not share a failure domain");
        assert_eq!(set_of("c:1", "north", "n2"), "hot/1", "a different rack suffices");
        assert_eq!(set_of("d:1", "south", "s1"), "hot/2");
        assert_eq!([set_of("e:1", "north", "n1"), set_of("f:1", "north", "n1")], ["hot/3", "hot/4"]);
    }

    #[test]
    fn a_new_instance_replaces_one_that_is_down() {
        let mut sets = Vec::new();
        ["a:1", "b:1", "c:1", "d:1"].iter().for_each(|address| drop(placed(&mut sets, 3, address)));
        let down = ["b:1".to_owned()];
        assert_eq!(place_replacing(&mut sets, "hot", 3, at("e:1"), &down).name, "hot_1_4");
        assert_eq!(place_replacing(&mut sets, "hot", 3, at("f:1"), &down).name, "hot_2_2", "one replacement suffices");
    }

    #[test]
    fn expelling_the_last_instance_drains_its_set() {
        let mut sets = Vec::new();
        ["a:1", "b:1", "c:1"].iter().for_each(|address| drop(placed(&mut sets, 2, address)));
        assert_eq!(release(&mut sets, "hot_1_1"), Some(Release::Member(vec!["b:1".to_owned()])));
        assert_eq!(placed(&mut sets, 2, "d:1").1, "hot_1_1", "the name is free again");
        assert_eq!((release(&mut sets, "hot_2_1"), sets[1].leaves), (Some(Release::Last), true));
        assert_eq!(placed(&mut sets, 2, "e:1").0, "hot/3", "a draining set gets no new instance");
        assert_eq!(release(&mut sets, "hot_7_1"), None);
    }

    #[test]
    fn only_a_restored_instance_can_refound_its_set() {
        let mut sets = Vec::new();
        ["a:1", "b:1"].iter().for_each(|address| drop(placed(&mut sets, 1, address)));
        sets.iter_mut().for_each(|set| set.instances.clear());
        assert_eq!(placed(&mut sets, 2, "new:1").0, "hot/3", "a new instance has no restored data");
        let back = take_back(&mut sets, "hot/2", 2, at("d:1")).expect("no other instance has restored the set");
        assert_eq!((back.name.as_str(), back.copies, back.others.len()), ("hot_2_1", 2, 0));
        assert_eq!(
            take_back(&mut sets, "hot/2", 2, at("d:1")),
            Some(back),
            "a repeated request gets the same assignment"
        );
        assert_eq!(take_back(&mut sets, "hot/2", 2, at("e:1")), None, "the set is already restored");
        assert_eq!(take_back(&mut sets, "hot/4", 2, at("e:1")), None);
        assert_eq!(placed(&mut sets, 2, "f:1"), ("hot/2".to_owned(), "hot_2_2".to_owned(), 1));
        assert_eq!(placed(&mut sets, 2, "g:1"), ("hot/3".to_owned(), "hot_3_2".to_owned(), 1));
    }
}
