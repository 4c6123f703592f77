//! The storage parameter `distribution_hash`, which chooses the function that maps a distribution key to a bucket.
//! Tables with different functions are never co-located.

use cairn_sql_types::SqlError;
use serde::{Deserialize, Serialize};

use crate::schema::Table;
use crate::snapshot::{Catalog, tables_with_options};

/// The name of the parameter.
pub const DISTRIBUTION_HASH: &str = "distribution_hash";

/// An alternative to the default, which is the CRC-32C of the encoded key.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum BucketHash {
    /// The hash slots of Redis Cluster.
    Redis,
    /// The tokens of Cassandra's `Murmur3Partitioner`.
    Cassandra,
}

impl BucketHash {
    /// Parses a value of the parameter.
    pub fn parse(value: &str) -> Option<Self> {
        match value {
            "redis" => Some(Self::Redis),
            "cassandra" => Some(Self::Cassandra),
            _ => None,
        }
    }
}

impl Table {
    /// Returns the function that places the table's rows, unless it is the default.
    #[doc(hidden)]
    pub fn bucket_hash(&self) -> Option<BucketHash> {
        self.options.iter().find(|(name, _)| name == DISTRIBUTION_HASH).and_then(|(_, value)| BucketHash::parse(value))
    }
}

/// Refuses the parameter in a partition tree, whose tables share a placement but not their storage parameters.
pub fn check_bucket_hashes(catalog: &Catalog) -> Result<(), SqlError> {
    match tables_with_options(catalog).any(|table| table.is_in_partition_tree() && table.bucket_hash().is_some()) {
        true => Err(SqlError::unsupported("distribution_hash in a partitioned table or a partition")),
        false => Ok(()),
    }
}
