//! Rewrites the join condition `(k AND a) OR (k AND b)` as `k AND (a OR b)`, as PostgreSQL and the analytics executor do.
//! A join key in every arm then serves a hash join or an index, and the estimates count it once.

use cairn_sql_binder::tree::Expr;

use super::conjunct::{equality, is_simple, is_volatile, relations};

/// The most conjuncts of the first arm that are looked for in the others. Each search reads the whole condition.
const CANDIDATES_MAX: usize = 24;

/// Returns conjuncts that are equivalent to an OR over several relations, if all its arms share one.
pub(super) fn factor_or(condition: &Expr) -> Option<Vec<Expr>> {
    if !matches!(condition, Expr::Or(_)) || relations(condition).len() < 2 || is_volatile(condition) {
        return None;
    }
    let arms: Vec<Vec<&Expr>> = arms_of(condition).into_iter().map(Expr::conjuncts).collect();
    let (first, others) = arms.split_first()?;
    let has = |conjuncts: &[&Expr], wanted: &Expr| conjuncts.iter().any(|own| own.is_same(wanted));
    // A shared conjunct is no longer guarded by those that precede it in each arm.
    let needs_no_guard =
        |own: &&Expr| !own.can_fail() || equality(own).is_some_and(|sides| sides.iter().all(is_simple));
    let candidates = first.iter().copied().filter(needs_no_guard).take(CANDIDATES_MAX);
    let shared: Vec<&Expr> = candidates.filter(|own| others.iter().all(|arm| has(arm, own))).collect();
    if shared.is_empty() {
        return None;
    }
    let rest_of = |arm: &Vec<&Expr>| {
        let mut rest: Vec<Expr> = arm.iter().copied().filter(|own| !has(&shared, own)).cloned().collect();
        if rest.len() > 1 { Some(Expr::And(rest)) } else { rest.pop() }
    };
    // An arm with nothing else holds whenever the shared conjuncts do, so the other arms do not matter.
    let rest: Option<Expr> = arms.iter().map(rest_of).collect::<Option<_>>().map(Expr::Or);
    Some(shared.into_iter().cloned().chain(rest).collect())
}

fn arms_of(condition: &Expr) -> Vec<&Expr> {
    match condition {
        Expr::Or(arms) => arms.iter().flat_map(arms_of).collect(),
        only => vec![only],
    }
}
