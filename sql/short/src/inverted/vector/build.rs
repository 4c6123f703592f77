//! The parallel build of a vector index. Workers sample the table, one of them trains the whole tree on the sample, and
//! then all compute the entries of the rows.

use std::collections::BTreeMap;
use std::sync::{Mutex, OnceLock, PoisonError};

use cairn_base::SpaceId;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{SqlError, guard};

use super::code::{Code, encode};
use super::kmeans::{centroids, cluster, nearest, scatter};
use super::{DEPTH_MAX, PREFIX_BYTES_MAX, SPLIT_ENTRIES, StoredEntry, VectorTree};
use super::{centroids_key, entry_key, uncoded_key};
use crate::eval::Source;
use crate::inverted::InvertedIndex;
use crate::shape::check_length;

/// The sample has one in this many rows, or fewer if it would exceed its size.
const SAMPLE_INTERVAL: u64 = 2;
const SAMPLE_BYTES_MAX: usize = 64 << 20;

/// The average number of entries in a new leaf.
const LEAF_ENTRIES: usize = 48;

/// A narrower root cuts through more clusters, whose fragments a search then misses. The count is stored in a byte.
const FANOUT_MAX: usize = 255;

/// The least and the greatest number of sampled codes for each centroid of a partition.
const TRAINING_CODES: (usize, usize) = (8, 96);
const KMEANS_ROUNDS: usize = 6;

/// The codes of the rows whose hashes are multiples of `interval`. It does not depend on the order of the rows.
struct Sample {
    interval: u64,
    codes: Vec<(u64, Vec<u8>)>,
}

/// The state that the workers of one build share.
pub(crate) struct VectorBuild {
    index: InvertedIndex,
    tree: VectorTree,
    sample: Mutex<Sample>,
    /// The stored centroids of each path.
    trained: OnceLock<BTreeMap<Vec<u8>, Vec<u8>>>,
}

impl VectorBuild {
    /// Returns `None` for an index of another kind.
    pub(crate) fn new(index: InvertedIndex) -> Option<Self> {
        let sample = Mutex::new(Sample { interval: SAMPLE_INTERVAL, codes: Vec::new() });
        Some(Self { tree: index.vector_tree()?, index, sample, trained: OnceLock::new() })
    }

    pub(crate) fn space(&self) -> SpaceId {
        self.tree.space
    }

    /// Returns whether the entries are computed from this column.
    pub(crate) fn depends_on(&self, column: usize) -> bool {
        self.index.depends_on(column)
    }

    /// Offers a row to the sample.
    pub(crate) fn sample(&self, key: &[u8], row: &Source<'_>, context: &EvalContext<'_>) -> Result<(), SqlError> {
        let hash = scatter(key);
        if hash.is_multiple_of(SAMPLE_INTERVAL)
            && let Some(code) = self.index.vector(row, context)?.and_then(|value| encode(&value, self.tree.metric))
        {
            let most = SAMPLE_BYTES_MAX / (code.len() + size_of::<(u64, Vec<u8>)>());
            let Sample { interval, codes } = &mut *self.sample.lock().unwrap_or_else(PoisonError::into_inner);
            codes.extend(hash.is_multiple_of(*interval).then_some((hash, code)));
            if codes.len() > most {
                *interval = interval.saturating_mul(2);
                codes.retain(|(hash, _)| hash.is_multiple_of(*interval));
            }
        }
        Ok(())
    }

    /// Trains the tree once all rows have been offered, and returns the keys and values of its centroids.
    pub(crate) fn train(&self) -> Result<Vec<StoredEntry>, SqlError> {
        let mut sample = self.sample.lock().unwrap_or_else(PoisonError::into_inner);
        let mut sampled = std::mem::take(&mut sample.codes);
        sampled.sort_unstable();
        let codes = sampled.iter().map(|(_, code)| Code::parse(code)).collect::<Result<Vec<_>, _>>()?;
        let (mut pending, mut trained) = (vec![(Vec::<u8>::new(), codes)], BTreeMap::new());
        while let Some((path, codes)) = pending.pop() {
            let rows = codes.len().saturating_mul(sample.interval as usize);
            let count = (rows / LEAF_ENTRIES).min(codes.len() / TRAINING_CODES.0).min(FANOUT_MAX);
            if rows < SPLIT_ENTRIES || path.len() == DEPTH_MAX {
                continue;
            }
            let training = &codes[..codes.len().min(count * TRAINING_CODES.1)];
            let Some(stored) = cluster(training, count, KMEANS_ROUNDS)? else { continue };
            let parts = divide(&codes, &centroids(&stored)?);
            pending.extend((0..=u8::MAX).zip(parts).map(|(at, part)| ([&path[..], &[at]].concat(), part)));
            trained.insert(path, stored);
        }
        let trained = self.trained.get_or_init(|| trained);
        Ok(trained.iter().map(|(path, stored)| (centroids_key(path), stored.clone())).collect())
    }

    /// Returns a row's entry in the trained tree, if it has one.
    pub(crate) fn entry(
        &self,
        key: &[u8],
        row: &Source<'_>,
        context: &EvalContext<'_>,
    ) -> Result<Option<StoredEntry>, SqlError> {
        let Some(value) = self.index.vector(row, context)? else { return Ok(None) };
        check_length(PREFIX_BYTES_MAX + key.len(), &self.index.index().name)?;
        let Some(code) = encode(&value, self.tree.metric) else {
            return Ok(Some((uncoded_key(&value, key), Vec::new())));
        };
        let mut path: Vec<u8> = Vec::new();
        while let Some(stored) = self.trained.get().and_then(|trained| trained.get(&path)) {
            path.push(nearest(&centroids(stored)?, Code::parse(&code)?) as u8);
        }
        Ok(Some((entry_key(&path, key), code)))
    }
}

/// Returns the codes that are nearest to each centroid.
fn divide<'c>(codes: &[Code<'c>], centroids: &[Code<'_>]) -> Vec<Vec<Code<'c>>> {
    let mut parts = vec![Vec::new(); centroids.len()];
    for code in codes {
        guard::work(centroids.len() * code.elements().len());
        parts[nearest(centroids, *code)].push(*code);
    }
    parts
}
