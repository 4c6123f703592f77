//! Splits conditions into conjuncts, and factors out those that all arms of an OR share:
//!
//! ```text
//! (a AND x) OR (a AND y)   =   a AND (x OR y)
//! a OR (a AND y)           =   a
//! ```
//! Both identities hold in three-valued logic. Factoring turns a join equality that is repeated in every arm into a
//! hash key.

use cairn_sql_binder::tree::{Expr as Tree, RelId};

use super::build::rels;
use super::scope::is_volatile;
use crate::context::Run;

/// Appends the conjuncts of an expression, including those factored out of ORs.
pub(super) fn conjuncts(expr: &Tree, run: &Run, out: &mut Vec<Tree>) {
    match expr {
        Tree::And(args) => args.iter().for_each(|arg| conjuncts(arg, run, out)),
        Tree::Or(_) => factored(expr, run, out),
        other => out.push(other.clone()),
    }
}

/// Appends the conjuncts that all arms of an OR share, then the OR of the remainders.
fn factored(expr: &Tree, run: &Run, out: &mut Vec<Tree>) {
    let mut arms = Vec::new();
    disjuncts(expr, run, &mut arms);
    let (first, others) = arms.split_first_mut().expect("an OR has operands");
    let is_common =
        |part: &Tree| !is_volatile(part) && others.iter().all(|arm| arm.iter().any(|other| run.is_same(part, other)));
    let (common, left): (Vec<Tree>, Vec<Tree>) = std::mem::take(first).into_iter().partition(is_common);
    if common.is_empty() {
        return out.push(expr.clone());
    }
    *first = left;
    for arm in others {
        arm.retain(|part| !common.iter().any(|common| run.is_same(part, common)));
    }
    out.extend(common);
    // If an arm has no remainder, the common conjuncts imply the whole OR.
    if arms.iter().all(|arm| !arm.is_empty()) {
        out.push(Tree::Or(arms.into_iter().map(conjunction).collect()));
    }
}

/// Appends the arms of an OR, each as a list of conjuncts.
fn disjuncts(expr: &Tree, run: &Run, out: &mut Vec<Vec<Tree>>) {
    match expr {
        Tree::Or(args) => args.iter().for_each(|arg| disjuncts(arg, run, out)),
        arm => {
            let mut parts = Vec::new();
            conjuncts(arm, run, &mut parts);
            out.push(parts);
        }
    }
}

/// Returns the single-relation conditions that an OR over several relations implies, so that they can filter before the
/// join:
///
/// ```text
/// (a.x = 1 AND b.y = 2) OR (a.x = 3 AND b.y = 4)   implies   a.x = 1 OR a.x = 3   and   b.y = 2 OR b.y = 4
/// ```
pub(super) fn implied(condition: &Tree, run: &Run) -> Vec<Tree> {
    let mut all: Vec<RelId> = rels(condition).into_iter().collect();
    if all.len() < 2 || !matches!(condition, Tree::Or(_)) {
        return Vec::new();
    }
    all.sort_unstable();
    let mut arms = Vec::new();
    disjuncts(condition, run, &mut arms);
    let of_arm = |arm: &Vec<Tree>, rel: RelId| {
        let parts: Vec<Tree> = arm.iter().filter(|part| rels(part).into_iter().eq([rel])).cloned().collect();
        (!parts.is_empty()).then(|| conjunction(parts))
    };
    let of_rel = |rel: RelId| arms.iter().map(|arm| of_arm(arm, rel)).collect::<Option<_>>().map(Tree::Or);
    all.into_iter().filter_map(of_rel).collect()
}

fn conjunction(mut parts: Vec<Tree>) -> Tree {
    match parts.len() {
        1 => parts.remove(0),
        _ => Tree::And(parts),
    }
}
