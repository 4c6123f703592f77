//! The cluster version: one number that says which formats and messages all instances of a cluster understand.
//!
//! Each instance reports the number of its release. When every instance is connected, the catalog leader stores the
//! lowest one. The stored number never decreases, and an instance below it is refused. A release that adds a format or
//! a message adds a [`Feature`] with the next number, and uses it only once the stored number has reached that.

use std::fmt;

use cairn_txn::{Shard, Txn};
use serde::{Deserialize, Serialize};

use crate::error::CatalogError;
use crate::schema::Oid;
use crate::spaces::{Kind, OBJECTS, object_key};
use crate::stored;

/// The key of the stored number, within the row kind of replica sets. Earlier releases do not read it.
const ROW: Oid = Oid(5);

/// A cluster version. Zero means that nothing is known.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct ClusterVersion(pub u32);

/// Something that instances can use only if the others understand it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Feature {
    /// The first cluster version that has it.
    pub since: ClusterVersion,
    /// Its name in `cairn status`.
    pub name: &'static str,
}

macro_rules! features {
    ($($since:literal $constant:ident $name:literal)*) => {
        impl Feature {
            $(#[doc = $name] pub const $constant: Self = Self { since: ClusterVersion($since), name: $name };)*
            /// All features, ordered by version.
            pub const ALL: &[Self] = &[$(Self::$constant),*];
        }
    };
}

// docs/user/install.md has the same table.
features! {
    1 CLIENT_ADDRESSES "addresses of relayed clients"
    2 COORDINATORS "a coordinator on every instance"
    3 KEY_FORMAT_2 "index key format 2"
    4 SNAPSHOT_HISTORY "history in snapshots"
    5 COORDINATOR_CONSTRAINTS "constraints across shards"
    6 HOSTED_SHARDS "replicated per-core shards"
    7 PLACEMENT_FORMAT_2 "resumable bucket moves and more kinds of object"
    8 DIGEST_KEYS "long values in hash indexes"
    9 UNUSED_COPIES "concurrent DDL on shards"
    10 TIMESTAMP_LEAD "recovery from timestamps in the future"
    10 ADVANCING_SNAPSHOTS "one snapshot for the queries of a SERIALIZABLE block"
    10 MACHINE_REPORTS "the state of every machine in status and metrics"
    11 COMPOSITE_ARRAY_KEYS "keys on arrays of composite types, and tsm_system_rows"
    11 CQL_TIMESTAMPS "write timestamps in CQL tables"
    11 LINGUISTIC_ORDER "default collations and collated range partitions"
    12 LONG_VALUES "long values outside their rows"
    13 RESEARCH_ENGINES "redb and congee"
    13 VIRTUAL_COLUMNS "virtual generated columns"
    13 UPDATE_COUNTS "update counts for xmin on shards"
    14 FORWARDED_REQUESTS "forwarded statements and commits"
}

#[derive(Serialize, Deserialize)]
struct StoredVersion {
    version: ClusterVersion,
}

impl ClusterVersion {
    /// The version of this release.
    pub const CURRENT: Self = Feature::ALL[Feature::ALL.len() - 1].since;

    /// Returns whether this version includes the feature.
    pub fn has(self, feature: Feature) -> bool {
        self >= feature.since
    }

    /// Returns the last version without the feature.
    pub fn before(feature: Feature) -> Self {
        Self(feature.since.0 - 1)
    }

    /// Reads the stored version.
    pub fn read(shard: &Shard, txn: &Txn) -> Result<Self, CatalogError> {
        let mut row = Vec::new();
        match shard.get(txn, OBJECTS, &object_key(Kind::ReplicaSets, ROW), &mut row)? {
            true => stored::from_bytes(&row).map(|row: StoredVersion| row.version),
            false => Ok(Self::default()),
        }
    }

    /// Stores this version, unless a higher one is stored.
    pub fn store(self, shard: &Shard, txn: &mut Txn) -> Result<(), CatalogError> {
        let row = stored::to_bytes(&StoredVersion { version: self.max(Self::read(shard, txn)?) })?;
        Ok(shard.put_fresh(txn, OBJECTS, &object_key(Kind::ReplicaSets, ROW), &row)?)
    }
}

impl fmt::Display for ClusterVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_lists_every_feature_with_its_version() {
        assert!(Feature::ALL.is_sorted_by_key(|feature| feature.since));
        let manual = std::fs::read_to_string("../../docs/user/install.md").expect("the manual");
        for Feature { since, name } in Feature::ALL {
            assert!(manual.contains(&format!("| {since} | {name} |")), "{name}");
        }
    }
}
