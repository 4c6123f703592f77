//! Nearest-neighbour search: `ORDER BY indexed <-> operand`.
//!
//! A [`Frontier`] reads index entries and gives each a lower bound of its distance. The scan computes the true
//! distances in the order of these bounds, and returns a row once no unread row can be nearer.

mod cells;
mod scan;
mod trigrams;

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;

use cairn_sql_binder::tree::{Expr, ExprSort, RelId};
use cairn_sql_catalog::index_keys::KeyClass;
use cairn_sql_types::TypeId;
use cairn_sql_types::inverted::Class;
use cairn_sql_types::packed::vector::Metric;

use super::keys::{Key, KeyFinder};
use super::postings::RowKey;
use super::search::Search;
use crate::api::{ExecContext, Stop};
use crate::plan::is_volatile;
use crate::shape::TableShape;

pub(crate) use scan::{NearestPlan, NearestScan};

/// A distance as an integer of the same order. 0 is below every distance.
pub(super) type Rank = u64;

/// The rank of a NULL distance, which comes last.
pub(super) const NULL_RANK: Rank = u64::MAX;

const TRIGRAMS: KeyClass = KeyClass::Hashed(Class::Trigram);

/// Primary keys, the one with the least rank first.
pub(super) type Queue = BinaryHeap<Reverse<(Rank, RowKey)>>;

/// The part of an index that a search has not read.
pub(super) trait Frontier {
    /// Returns the rank below which rows can be returned without reading more, or `None` if all entries are candidates.
    fn bound(&self) -> Option<Rank>;

    /// Reads some entries into `candidates`. After a [`Stop`], the next call loses and repeats no entry.
    fn expand(&mut self, exec: &ExecContext<'_>, candidates: &mut Queue) -> Result<(), Stop>;

    /// Returns the memory that it has allocated for entries so far.
    fn bytes(&self) -> usize {
        0
    }

    /// Declares that the search needs this many more rows than it did.
    fn widen(&mut self, _rows: usize) {}
}

/// The order of a search.
#[derive(Debug)]
pub(crate) struct Nearest {
    pub(super) key: Arc<Key>,
    pub(crate) distance: Expr,
}

impl Nearest {
    pub(super) fn startup_entries(&self) -> f64 {
        if self.key.class == KeyClass::Geometry { 200.0 } else { 4000.0 }
    }
}

/// Plans a search that returns all rows in this order, if it is a distance that an index supports. Also returns its
/// operand.
pub(crate) fn find_nearest(
    shape: &TableShape,
    rel: RelId,
    conjuncts: &[&Expr],
    order: &ExprSort,
    is_known: &dyn Fn(&Expr) -> bool,
) -> Option<(Search, Vec<Expr>)> {
    let Expr::Call { function, args, .. } = &order.expr else { return None };
    let ([left, right], false) = (args.as_slice(), order.descending || order.nulls_first) else { return None };
    let keys = KeyFinder { shape, rel, conjuncts, is_known }.keys(&mut Vec::new());
    let (key, operand) =
        [(left, right, false), (right, left, true)].into_iter().find_map(|(indexed, operand, commuted)| {
            let mut own = keys.iter().filter(|key| key.position.is_some() && !key.may_drift && key.is(indexed));
            let key = own.find(|key| is_distance(key.class, function.name, commuted, operand.ty().id))?;
            is_known(operand).then(|| (key.clone(), operand.clone()))
        })?;
    // The scan takes over the whole filter, so that it learns the LIMIT. It tests more rows than it returns.
    let is_plain = |conjunct: &&Expr| !is_volatile(conjunct) && !conjunct.any(Expr::needs_core);
    let mut filter: Vec<Expr> = Vec::new();
    if conjuncts.iter().all(is_plain) {
        filter.extend(conjuncts.iter().copied().cloned());
        filter.sort_by_cached_key(Expr::condition_cost);
    } else if key.predicate.is_some() && key.class == TRIGRAMS {
        // This search also reads the table, and must not measure the rows that the predicate excludes.
        return None;
    }
    Some((Search::by_distance(Nearest { key, distance: order.expr.clone() }, filter), vec![operand]))
}

/// Returns whether a class supports a function. The indexed value is its second argument if `commuted` is set.
fn is_distance(class: KeyClass, function: &str, commuted: bool, operand: TypeId) -> bool {
    match class {
        // A word similarity is bounded only if it looks for the operand in the indexed value.
        KeyClass::Hashed(Class::Trigram) => match function.trim_start_matches("strict_") {
            "similarity_dist" => true,
            "word_similarity_dist_op" => commuted,
            "word_similarity_dist_commutator_op" => !commuted,
            _ => false,
        },
        KeyClass::Geometry => {
            matches!(operand, TypeId::POINT | TypeId::BOX | TypeId::CIRCLE)
                && (function.starts_with("dist_") || function.ends_with("_distance"))
        }
        KeyClass::Vector(Metric::L2) => function == "l2_distance",
        KeyClass::Vector(Metric::L1) => function == "l1_distance",
        KeyClass::Vector(Metric::Cosine) => function == "cosine_distance",
        KeyClass::Vector(Metric::NegativeInnerProduct) => function.ends_with("_negative_inner_product"),
        _ => false,
    }
}
