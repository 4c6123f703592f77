//! Which cluster has which rows of a table that several clusters keep.
//!
//! Rows fall into buckets by the hash of their distribution key, and each cluster has some of the buckets. When other clusters are to have
//! them, rows move in the order of the first column of that key: those that have been passed are at their new places, the others at their
//! old ones.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::schema::{Deferral, Distribution, ForeignAction, ForeignKey, Index, Table};

/// Shares that a table is cut into.
pub const BUCKETS: u16 = 3_000;

/// Can a row be on another cluster than the one that it refers to by this key? Otherwise the cluster that has both looks after it.
pub fn is_apart(own: &Table, key: &ForeignKey, target: &Table) -> bool {
    let by = |table: &Table| match &table.distribution {
        Distribution::By(columns) => columns.clone(),
        Distribution::Globally => Vec::new(),
    };
    if target.clusters.is_empty() && !target.copies.is_empty() && !own.clusters.is_empty() {
        // Its copies can only refuse.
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
    own.spread.is_some() && !(by_own.len() == by_target.len() && by_own.iter().zip(&by_target).all(refers))
}

/// Can rows be spread by these columns, where they have these indexes?
pub fn can_spread_by<'a>(columns: &[usize], indexes: impl IntoIterator<Item = &'a Index>) -> bool {
    !columns.is_empty() && indexes.into_iter().all(|index| holds_apart(index, columns))
}

/// Can an index keep what it promises of rows that are spread by these columns? Either each cluster does for its own rows, or it is a
/// unique one that is looked at after each statement.
pub fn holds_apart(index: &Index, by: &[usize]) -> bool {
    let compares = |column: &usize| {
        let is_equal = |at: usize| index.exclusion.get(at).is_none_or(|operator| &**operator == "=");
        index.columns.iter().enumerate().any(|(at, part)| part.column() == Some(*column) && is_equal(at))
    };
    !index.is_exclusion() && index.deferral == Deferral::Never || by.iter().all(compares)
}

/// The schema of tables that the database keeps for itself, as PostgreSQL's `pg_toast`: dumps leave it out.
pub const LISTS: &str = "pg_cairn";

/// How a table's rows are spread over its clusters.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Spread {
    /// Where rows are.
    pub shares: Shares,
    /// Where they are going.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moving: Option<Moving>,
}

/// Rows on their way.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Moving {
    /// Where they will be.
    pub shares: Shares,
    /// Those up to this one are there: the first column of the distribution key, in the form of keys. Empty: none is.
    pub upto: Vec<u8>,
}

/// Which of the buckets each cluster has: up to which one, and the cluster's place in the table's list.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Shares(Vec<(u16, u16)>);

impl Shares {
    /// New shares, as large as the clusters' weights say.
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

    /// The cluster that has a bucket.
    pub fn cluster(&self, bucket: u16) -> usize {
        let run = self.0.partition_point(|(end, _)| *end <= bucket);
        self.0.get(run).map_or(0, |(_, cluster)| (*cluster).into())
    }

    /// How many buckets each of so many clusters has.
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

    /// Shares of the right sizes for these weights, with as few buckets as possible at other places. The same if the sizes are right.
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

    /// The same after one of the clusters, which has none of the buckets, has left the list.
    #[must_use]
    pub fn without(&self, gone: usize) -> Self {
        let moved = |cluster: u16| cluster - u16::from(usize::from(cluster) > gone);
        Self(self.0.iter().map(|(end, cluster)| (*end, moved(*cluster))).collect())
    }

    /// The same where so many other clusters stand in front of the list.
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

impl Spread {
    /// Rows that stay where they are.
    pub fn at_rest(shares: Shares) -> Self {
        Self { shares, moving: None }
    }

    /// The cluster that has a row. `first`: the first column of its distribution key, in the form of keys.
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
    fn equal_clusters_have_what_they_always_had() {
        for clusters in 1..=7_usize {
            let shares = Shares::new(&vec![1; clusters]);
            for bucket in 0..BUCKETS {
                assert_eq!(shares.cluster(bucket), usize::from(bucket) * clusters / usize::from(BUCKETS));
            }
        }
    }

    #[test]
    fn no_more_buckets_move_than_must() {
        let mut shares = Shares::new(&[1, 1]);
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
    fn rows_that_have_been_passed_are_at_their_new_place() {
        let moving = Moving { shares: Shares::new(&[0, 1]), upto: vec![5] };
        let spread = Spread { shares: Shares::new(&[1, 0]), moving: Some(moving) };
        assert_eq!([4, 5, 6].map(|first| spread.cluster(7, &[first])), [1, 1, 0]);
    }
}
