//! Splits conditions into conjuncts, and derives those that an OR implies.

use cairn_sql_binder::factoring::{Factoring, conjunction};
use cairn_sql_binder::tree::{Expr as Tree, RelId};

use super::build::rels;
use super::scope::is_volatile;
use crate::context::Run;

/// Appends the conjuncts of an expression, including those factored out of ORs.
pub(super) fn conjuncts(expr: &Tree, run: &Run, out: &mut Vec<Tree>) {
    with_factoring(run, |factoring| factoring.conjuncts(expr, out));
}

fn with_factoring<T>(run: &Run, work: impl FnOnce(Factoring<'_>) -> T) -> T {
    work(Factoring { can_share: &|part| !is_volatile(part), is_same: &|a, b| run.is_same(a, b) })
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
    let arms: Vec<Vec<Tree>> = with_factoring(run, |factoring| factoring.arms(condition));
    let of_arm = |arm: &Vec<Tree>, rel: RelId| {
        conjunction(arm.iter().filter(|part| rels(part).into_iter().eq([rel])).cloned().collect())
    };
    let of_rel = |rel: RelId| arms.iter().map(|arm| of_arm(arm, rel)).collect::<Option<_>>().map(Tree::Or);
    all.into_iter().filter_map(of_rel).collect()
}
