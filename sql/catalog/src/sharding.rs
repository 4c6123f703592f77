//! Bucket placement of sharded tables.
//!
//! The hash of a row's distribution key selects a bucket, and each bucket belongs to one replica set. Rebalancing moves
//! rows in the order of the key's first column. Rows up to the stored position follow the new assignment, and the
//! others follow the old one.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::schema::{Deferral, Distribution, ForeignAction, ForeignKey, Index, Table};

/// Number of buckets per table.
pub const BUCKETS: u16 = cairn_base::key_hash::BUCKETS;

/// Returns whether a foreign key is cross-shard, so that the coordinator must enforce it. Otherwise the replica set
/// that stores both rows does.
pub fn is_cross_shard(own: &Table, key: &ForeignKey, target: &Table) -> bool {
    let by = |table: &Table| match &table.distribution {
        Distribution::By(columns) => columns.clone(),
        Distribution::Globally => Vec::new(),
    };
    if target.clusters.is_empty() && !target.copies.is_empty() && !own.clusters.is_empty() {
        // Replicas of a global table can enforce only NO ACTION and RESTRICT.
        let refuses = |action| matches!(action, ForeignAction::NoAction | ForeignAction::Restrict);
        let has_copy = |cluster: &Arc<str>| target.copies.contains(cluster);
        return !(refuses(key.on_delete) && refuses(key.on_update) && own.clusters.iter().all(has_copy));
    }
    if own.clusters != target.clusters || own.spread != target.spread || own.spread.is_some() && own.tier != target.tier
    {
        return true;
    }
    let (by_own, by_target) = (by(own), by(target));
    let refers = |(own_column, target_column): (&usize, &usize)| {
        let mut pairs = key.columns.iter().zip(&key.target_columns);
        own.columns[*own_column].ty.id == target.columns[*target_column].ty.id
            && pairs.any(|pair| pair == (own_column, target_column))
    };
    own.spread.is_some()
        && !(own.bucket_hash() == target.bucket_hash()
            && by_own.len() == by_target.len()
            && by_own.iter().zip(&by_target).all(refers))
}

/// Returns whether a table with these indexes can be sharded by these columns.
pub fn can_shard_by<'a>(columns: &[usize], indexes: impl IntoIterator<Item = &'a Index>) -> bool {
    !columns.is_empty() && indexes.into_iter().all(|index| is_enforceable_when_sharded(index, columns))
}

/// Returns whether an index's constraint can be enforced on a table sharded by these columns. Either each replica set
/// enforces it locally, or it is a non-deferrable unique key, which a global index can enforce.
pub fn is_enforceable_when_sharded(index: &Index, by: &[usize]) -> bool {
    let compares = |column: &usize| {
        let is_equal = |at: usize| index.exclusion.get(at).is_none_or(|operator| &**operator == "=");
        index.columns.iter().enumerate().any(|(at, part)| part.column() == Some(*column) && is_equal(at))
    };
    !index.is_exclusion() && index.deferral == Deferral::Never || by.iter().all(compares)
}

/// The schema of the tables that store global unique indexes. Like PostgreSQL's `pg_toast`, it is internal and not
/// dumped.
pub const GLOBAL_INDEX_SCHEMA: &str = "pg_cairn";

/// The bucket placement of a sharded table.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BucketPlacement {
    /// The current bucket assignment.
    pub shares: BucketMap,
    /// The move in progress, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moving: Option<BucketMove>,
}

/// The state of a rebalancing move.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BucketMove {
    /// The target bucket assignment.
    pub shares: BucketMap,
    /// The greatest value of the first distribution column that has moved, in key encoding. Empty if no row has moved.
    pub upto: Vec<u8>,
}

/// An assignment of buckets to replica sets. Each pair is the exclusive end of a bucket range, and its owner's position
/// in the table's list.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BucketMap(Vec<(u16, u16)>);

impl BucketMap {
    /// Assigns the buckets in proportion to the weights of the replica sets.
    pub fn new(weights: &[u32]) -> Self {
        let total: u64 = weights.iter().map(|weight| u64::from(*weight)).sum::<u64>().max(1);
        let (mut sum, mut runs) = (0, Vec::new());
        for (cluster, weight) in weights.iter().enumerate().filter(|(_, weight)| **weight > 0) {
            sum += u64::from(*weight);
            runs.push(((sum * u64::from(BUCKETS)).div_ceil(total) as u16, cluster as u16));
        }
        if runs.is_empty() {
            runs.push((BUCKETS, 0));
        }
        Self(runs)
    }

    /// Returns the position of the replica set that owns a bucket.
    pub fn cluster(&self, bucket: u16) -> usize {
        let run = self.0.partition_point(|(end, _)| *end <= bucket);
        self.0.get(run).map_or(0, |(_, cluster)| (*cluster).into())
    }

    /// Returns each range of buckets with the position of its replica set, in order.
    #[doc(hidden)]
    pub fn ranges(&self) -> impl Iterator<Item = (std::ops::Range<u16>, usize)> {
        let starts = std::iter::once(0).chain(self.0.iter().map(|(end, _)| *end));
        let ranges = starts.zip(&self.0).map(|(start, (end, owner))| (start..*end, usize::from(*owner)));
        ranges.filter(|(buckets, _)| !buckets.is_empty())
    }

    /// Returns the number of buckets of each of the first `clusters` replica sets.
    pub fn sizes(&self, clusters: usize) -> Vec<u16> {
        let mut sizes = vec![0; clusters];
        let mut begin = 0;
        for (end, cluster) in &self.0 {
            if let Some(size) = sizes.get_mut(usize::from(*cluster)) {
                *size += end - begin;
            }
            begin = *end;
        }
        sizes
    }

    /// Returns an assignment that matches these weights and moves as few buckets as possible. It is unchanged if it
    /// already matches.
    pub fn toward(&self, weights: &[u32]) -> Self {
        let wanted = Self::new(weights).sizes(weights.len());
        let sizes = self.sizes(weights.len());
        let is_right = |cluster: usize| wanted[cluster].abs_diff(sizes[cluster]) <= u16::from(weights[cluster] > 0);
        if weights.iter().all(|weight| *weight == 0) || (0..weights.len()).all(is_right) {
            return self.clone();
        }
        let mut owners: Vec<usize> = (0..BUCKETS).map(|bucket| self.cluster(bucket)).collect();
        let mut sizes = sizes;
        let mut taker = 0;
        for owner in owners.iter_mut().rev() {
            if sizes[*owner] > wanted[*owner] {
                while sizes[taker] >= wanted[taker] {
                    taker += 1;
                }
                sizes[*owner] -= 1;
                sizes[taker] += 1;
                *owner = taker;
            }
        }
        Self::of(&owners)
    }

    /// Returns the assignment after the replica set at position `gone`, which owns no buckets, was removed from the
    /// list.
    #[must_use]
    pub fn without(&self, gone: usize) -> Self {
        let moved = |cluster: u16| cluster - u16::from(usize::from(cluster) > gone);
        Self(self.0.iter().map(|(end, cluster)| (*end, moved(*cluster))).collect())
    }

    /// Returns the assignment after `others` replica sets were inserted at the front of the list.
    #[must_use]
    pub fn behind(&self, others: usize) -> Self {
        Self(self.0.iter().map(|(end, cluster)| (*end, cluster + others as u16)).collect())
    }

    fn of(owners: &[usize]) -> Self {
        let mut runs: Vec<(u16, u16)> = Vec::new();
        for (bucket, owner) in owners.iter().enumerate() {
            let (end, owner) = (bucket as u16 + 1, *owner as u16);
            match runs.last_mut() {
                Some(last) if last.1 == owner => last.0 = end,
                _ => runs.push((end, owner)),
            }
        }
        Self(runs)
    }
}

impl BucketPlacement {
    /// Creates a placement with no move in progress.
    pub fn at_rest(shares: BucketMap) -> Self {
        Self { shares, moving: None }
    }

    /// Returns the position of the replica set that stores a row. `first` is the row's first distribution column, in
    /// key encoding.
    pub fn cluster(&self, bucket: u16, first: &[u8]) -> usize {
        match &self.moving {
            Some(moving) if !moving.upto.is_empty() && first <= moving.upto.as_slice() => moving.shares.cluster(bucket),
            _ => self.shares.cluster(bucket),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_weights_give_equal_contiguous_ranges() {
        for clusters in 1..=7_usize {
            let shares = BucketMap::new(&vec![1; clusters]);
            for bucket in 0..BUCKETS {
                assert_eq!(shares.cluster(bucket), usize::from(bucket) * clusters / usize::from(BUCKETS));
            }
        }
    }

    #[test]
    fn rebalancing_moves_the_fewest_buckets() {
        let mut shares = BucketMap::new(&[1, 1]);
        for (weights, sizes, moved) in [
            (vec![1, 1], vec![1_500, 1_500], 0),
            (vec![1, 1, 1], vec![1_000, 1_000, 1_000], 1_000),
            (vec![2, 1, 1], vec![1_500, 750, 750], 500),
            (vec![1, 0, 1], vec![1_500, 0, 1_500], 750),
            (vec![0, 0, 0], vec![1_500, 0, 1_500], 0),
            (vec![0, 1, 0], vec![0, 3_000, 0], 3_000),
        ] {
            let next = shares.toward(&weights);
            assert_eq!(next.sizes(weights.len()), sizes, "{weights:?}");
            let differ = (0..BUCKETS).filter(|bucket| shares.cluster(*bucket) != next.cluster(*bucket)).count();
            assert_eq!(differ, moved, "{weights:?}");
            assert_eq!(next.toward(&weights), next);
            shares = next;
        }
        assert_eq!(shares.without(0).sizes(2), [3_000, 0]);
    }

    #[test]
    fn rows_up_to_the_position_use_the_target_assignment() {
        let moving = BucketMove { shares: BucketMap::new(&[0, 1]), upto: vec![5] };
        let spread = BucketPlacement { shares: BucketMap::new(&[1, 0]), moving: Some(moving) };
        assert_eq!([4, 5, 6].map(|first| spread.cluster(7, &[first])), [1, 1, 0]);
    }
}
