//! Reduction of outer joins to inner joins, and postponement of left joins.
//!
//! ```text
//! (a LEFT JOIN b ON p) JOIN c ON b.x = c.x  =  a JOIN b ON p JOIN c ON b.x = c.x         the condition rejects NULLs
//! (a LEFT JOIN b ON p) JOIN c ON a.x = c.x  =  (a JOIN c ON a.x = c.x) LEFT JOIN b ON p  c may filter a first
//! ```

use cairn_sql_binder::tree::{Expr as Tree, FromItem, JoinKind, RelId};
use rustc_hash::FxHashSet;

use super::build::{has_subquery, rels};
use super::condition::conjuncts;
use super::from::{defined, flatten, used};
use super::scope::is_volatile;
use crate::context::Run;

/// A LEFT JOIN that is applied after the inner joins.
pub(super) struct Late<'a> {
    pub(super) right: &'a FromItem,
    pub(super) on: &'a Tree,
}

/// Converts outer joins to inner joins if a condition rejects their null-extended rows.
pub(super) fn make_inner(items: &mut Vec<&FromItem>, conditions: &mut Vec<Tree>, run: &Run) {
    let is_inner = |item: &&FromItem, conditions: &[Tree]| {
        let FromItem::Join { kind, left, right, .. } = item else { return false };
        let optional = match kind {
            JoinKind::Left => right,
            JoinKind::Right => left,
            _ => return false,
        };
        let mut rels = FxHashSet::default();
        defined(optional, &mut rels);
        conditions.iter().any(|condition| fails_for_nulls(condition, &rels))
    };
    while let Some(place) = items.iter().position(|item| is_inner(item, conditions)) {
        if let FromItem::Join { left, right, on, .. } = items.remove(place) {
            flatten(left, run, items, conditions);
            flatten(right, run, items, conditions);
            on.iter().for_each(|on| conjuncts(on, run, conditions));
        }
    }
}

/// Extracts the LEFT JOINs whose nullable side is used by no other item and by no condition on other items. Returns
/// them in the order in which they must be applied.
pub(super) fn postpone<'a>(items: &mut Vec<&'a FromItem>, conditions: &mut Vec<Tree>, run: &Run) -> Vec<Late<'a>> {
    let mut late = Vec::new();
    while items.len() > 1
        && let Some(place) = (0..items.len()).find(|place| can_wait(items, *place, conditions))
    {
        if let FromItem::Join { left, right, on: Some(on), .. } = items.remove(place) {
            flatten(left, run, items, conditions);
            late.push(Late { right, on });
        }
    }
    late.reverse();
    late
}

fn can_wait(items: &[&FromItem], place: usize, conditions: &[Tree]) -> bool {
    let FromItem::Join { kind: JoinKind::Left, left, right, on: Some(on) } = items[place] else { return false };
    let (mut optional, mut own) = (FxHashSet::default(), FxHashSet::default());
    defined(right, &mut optional);
    defined(left, &mut own);
    own.extend(&optional);
    let others = items.iter().enumerate().filter(|(other, _)| *other != place);
    !has_subquery(on)
        && !is_volatile(on)
        && rels(on).is_subset(&own)
        && used(right).is_subset(&optional)
        && others.map(|(_, item)| used(item)).all(|used| used.is_disjoint(&optional))
        && conditions.iter().map(rels).all(|used| used.is_disjoint(&optional) || used.is_subset(&own))
}

/// Returns whether the condition cannot be true when all columns of these relations are NULL.
fn fails_for_nulls(condition: &Tree, optional: &FxHashSet<RelId>) -> bool {
    match condition {
        Tree::And(parts) => parts.iter().any(|part| fails_for_nulls(part, optional)),
        Tree::Or(arms) => arms.iter().all(|arm| fails_for_nulls(arm, optional)),
        Tree::IsNull { arg, negated: true } => is_null(arg, optional),
        other => is_null(other, optional),
    }
}

/// Returns whether the expression is NULL when all columns of these relations are NULL.
fn is_null(expr: &Tree, optional: &FxHashSet<RelId>) -> bool {
    match expr {
        Tree::Column(rel, ..) => optional.contains(rel),
        Tree::Relabel(arg, _) | Tree::Not(arg) | Tree::InList { arg, .. } => is_null(arg, optional),
        Tree::Call { function, args, .. } => function.strict && args.iter().any(|arg| is_null(arg, optional)),
        _ => false,
    }
}
