//! Replica sets: clusters that instances form because the database told them to, each to keep rows of one tier. All of them stand in one
//! row of the catalog, so whoever leads the database knows them. Tiers that a command has made or changed stand in another one.
//!
//! ```text
//!   a new instance of tier hot ---> place ---> member of hot/1, which lacks a copy; or the first of hot/2
//!   one that is to go          ---> release -> the others keep its set; or its set gives its rows away, and is forgotten
//!   one with rows of a copy    ---> return  -> the first of its set, which has none in a copied database
//! ```
//! Older versions of cairn, which would not know where these rows are, refuse the kind of this one.

use cairn_txn::{Shard, Txn};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::CatalogError;
use crate::schema::Oid;
use crate::spaces::{Kind, OBJECTS, object_key};
use crate::stored;

/// Some instances that keep the same rows.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReplicaSet {
    /// The tier.
    pub tier: String,
    /// Its number in the tier.
    pub number: u32,
    /// Copies that it is to keep.
    pub copies: u32,
    /// Its instances, also those that are still to come up. None: the database is a copy, and nobody has brought the rows of the set yet.
    pub instances: Vec<SetInstance>,
    /// Its rows go to others.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leaves: bool,
    /// How much of its tier's rows it is to have, where a command has said so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub weight: Option<u32>,
}

/// One of them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SetInstance {
    /// Its name.
    pub name: String,
    /// Where other instances reach it.
    pub address: String,
    /// Where it stood when it came: `rack`, `7`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failure_domain: Vec<(String, String)>,
}

/// An instance that asks for a place.
#[derive(Clone, Copy, Debug)]
pub struct Applicant<'a> {
    /// Where other instances reach it.
    pub address: &'a str,
    /// Where it stands.
    pub failure_domain: &'a [(String, String)],
}

/// A tier as a command has described it. That counts before the configuration.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NamedTier {
    /// Its name.
    pub name: String,
    /// Copies that each of its sets is to keep.
    pub copies: u32,
    /// May tables be there?
    pub keeps_rows: bool,
}

/// Where a new instance belongs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Place {
    /// The set's name.
    pub set: String,
    /// The instance's.
    pub name: String,
    /// Copies that the set is to keep.
    pub copies: u32,
    /// Instances that were there before. None: it is the first.
    pub others: Vec<String>,
}

/// What becomes of an instance that is to go.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Release {
    /// Others of its set have everything. They are here.
    Member(Vec<String>),
    /// Its set is to give its rows away first.
    Last,
}

impl ReplicaSet {
    /// Its name: `hot/2`.
    pub fn name(&self) -> String {
        format!("{}/{}", self.tier, self.number)
    }

    /// Where its instances are reached.
    pub fn addresses(&self) -> Vec<String> {
        self.instances.iter().map(|instance| instance.address.clone()).collect()
    }

    /// Has it as many instances as it is to have copies? Until then it gets no rows.
    pub fn is_complete(&self) -> bool {
        self.instances.len() >= self.copies as usize
    }

    /// Does it wait for somebody to bring its rows?
    pub fn is_awaited(&self) -> bool {
        self.instances.is_empty()
    }

    fn place(&self, address: &str) -> Option<Place> {
        let own = self.instances.iter().find(|instance| instance.address == address)?;
        let others = self.instances.iter().take_while(|instance| instance.address != address);
        let others = others.map(|instance| instance.address.clone()).collect();
        Some(Place { set: self.name(), name: own.name.clone(), copies: self.copies, others })
    }

    /// In how many ways the nearest of its instances fails together with a new one. `None`: in all.
    fn nearness(&self, new: Applicant<'_>) -> Option<usize> {
        let shared =
            |other: &SetInstance| other.failure_domain.iter().filter(|it| new.failure_domain.contains(it)).count();
        let most = self.instances.iter().map(shared).max().unwrap_or(0);
        (most == 0 || most < new.failure_domain.len()).then_some(most)
    }

    fn add(&mut self, new: Applicant<'_>) -> Place {
        let names = |number: usize| format!("{}_{}_{number}", self.tier, self.number);
        let free = (1..).map(names).find(|name| self.instances.iter().all(|other| other.name != *name));
        let name = free.unwrap_or_default();
        let others = self.instances.iter().map(|instance| instance.address.clone()).collect();
        self.instances.push(SetInstance {
            name: name.clone(),
            address: new.address.to_owned(),
            failure_domain: new.failure_domain.to_vec(),
        });
        Place { set: self.name(), name, copies: self.copies, others }
    }
}

/// Gives an instance its place in a tier: with those that are farthest from it, and never beside one that stands where it does. One that
/// asks again, because it has not come up, gets the same.
pub fn place(sets: &mut Vec<ReplicaSet>, tier: &str, copies: u32, new: Applicant<'_>) -> Place {
    place_replacing(sets, tier, copies, new, &[])
}

/// Like [`place`], but the instances at the addresses in `down` do not count. A replica set that needs a replacement for
/// one of them takes precedence.
pub fn place_replacing(
    sets: &mut Vec<ReplicaSet>,
    tier: &str,
    copies: u32,
    new: Applicant<'_>,
    down: &[String],
) -> Place {
    if let Some(place) = sets.iter().filter(|set| set.tier == tier).find_map(|set| set.place(new.address)) {
        return place;
    }
    let open = sets.iter().enumerate().filter(|(_, set)| set.tier == tier && !set.leaves && !set.is_awaited());
    let ranked = open.filter_map(|(at, set)| {
        let mut running = set.clone();
        running.instances.retain(|instance| !down.contains(&instance.address));
        let all_run = running.instances.len() == set.instances.len();
        (!running.is_complete()).then_some((all_run, running.nearness(new)?, at))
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

/// An instance has the rows of a set, in a copy of the database. `None`: others have them already, or nobody wants them.
pub fn take_back(sets: &mut [ReplicaSet], name: &str, copies: u32, new: Applicant<'_>) -> Option<Place> {
    let set = sets.iter_mut().find(|set| set.name() == name)?;
    if !set.is_awaited() {
        // It asks again, because it has not come up.
        return set.place(new.address).filter(|place| place.others.is_empty());
    }
    set.copies = copies;
    Some(set.add(new))
}

/// Lets an instance go. `None`: there is none of this name.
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

/// The row of sets, and that of tiers.
const SETS: Oid = Oid(0);
const TIERS: Oid = Oid(1);
/// The row that names the tiers configured with `bucket_count: 0`. Rows 2 and 3 belong to the access rule.
const TIERS_WITHOUT_ROWS: Oid = Oid(4);

/// All of them.
pub fn read(shard: &Shard, txn: &Txn) -> Result<Vec<ReplicaSet>, CatalogError> {
    read_row(shard, txn, SETS)
}

/// Keeps them.
pub fn write(shard: &Shard, txn: &mut Txn, sets: &[ReplicaSet]) -> Result<(), CatalogError> {
    write_row(shard, txn, SETS, sets)
}

/// The tiers that commands have described.
pub fn read_tiers(shard: &Shard, txn: &Txn) -> Result<Vec<NamedTier>, CatalogError> {
    read_row(shard, txn, TIERS)
}

/// Makes a tier, or changes it and its sets.
pub fn put_tier(shard: &Shard, txn: &mut Txn, tier: NamedTier) -> Result<(), CatalogError> {
    let mut sets = read(shard, txn)?;
    sets.iter_mut().filter(|set| set.tier == tier.name).for_each(|set| set.copies = tier.copies);
    write(shard, txn, &sets)?;
    let mut tiers = read_tiers(shard, txn)?;
    tiers.retain(|other| other.name != tier.name);
    tiers.push(tier);
    write_row(shard, txn, TIERS, &tiers)
}

/// The tiers that were configured without rows when their last instance joined. A leader whose configuration lacks such
/// a tier must not store rows in it.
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

    fn at(address: &str) -> Applicant<'_> {
        Applicant { address, failure_domain: &[] }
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
        assert_eq!(place(&mut sets, "cold", 1, at("a:1")).set, "cold/1", "tiers have nothing to do with each other");
    }

    #[test]
    fn copies_stand_as_far_apart_as_they_can() {
        let mut sets = Vec::new();
        let mut set_of = |address: &str, site: &str, rack: &str| {
            let failure_domain = &[("site".to_owned(), site.to_owned()), ("rack".to_owned(), rack.to_owned())];
            place(&mut sets, "hot", 2, Applicant { address, failure_domain }).set
        };
        assert_eq!(set_of("a:1", "north", "n1"), "hot/1");
        assert_eq!(set_of("b:1", "north", "n1"), "hot/2", "both would fail at once");
        assert_eq!(set_of("c:1", "north", "n2"), "hot/1", "another rack is better than nothing");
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
    fn the_last_instance_of_a_set_takes_its_rows_away_first() {
        let mut sets = Vec::new();
        ["a:1", "b:1", "c:1"].iter().for_each(|address| drop(placed(&mut sets, 2, address)));
        assert_eq!(release(&mut sets, "hot_1_1"), Some(Release::Member(vec!["b:1".to_owned()])));
        assert_eq!(placed(&mut sets, 2, "d:1").1, "hot_1_1", "its place is free");
        assert_eq!((release(&mut sets, "hot_2_1"), sets[1].leaves), (Some(Release::Last), true));
        assert_eq!(placed(&mut sets, 2, "e:1").0, "hot/3", "nobody comes to a set that leaves");
        assert_eq!(release(&mut sets, "hot_7_1"), None);
    }

    #[test]
    fn only_who_has_the_rows_of_a_set_begins_it_anew() {
        let mut sets = Vec::new();
        ["a:1", "b:1"].iter().for_each(|address| drop(placed(&mut sets, 1, address)));
        sets.iter_mut().for_each(|set| set.instances.clear());
        assert_eq!(placed(&mut sets, 2, "new:1").0, "hot/3", "it has nothing");
        let back = take_back(&mut sets, "hot/2", 2, at("d:1")).expect("nobody else has them");
        assert_eq!((back.name.as_str(), back.copies, back.others.len()), ("hot_2_1", 2, 0));
        assert_eq!(take_back(&mut sets, "hot/2", 2, at("d:1")), Some(back), "it asks again");
        assert_eq!(take_back(&mut sets, "hot/2", 2, at("e:1")), None, "there is one already");
        assert_eq!(take_back(&mut sets, "hot/4", 2, at("e:1")), None);
        assert_eq!(placed(&mut sets, 2, "f:1"), ("hot/2".to_owned(), "hot_2_2".to_owned(), 1));
        assert_eq!(placed(&mut sets, 2, "g:1"), ("hot/3".to_owned(), "hot_3_2".to_owned(), 1));
    }
}
