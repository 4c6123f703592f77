//! Reduction of outer joins to inner joins and anti-joins, and postponement of left joins.
//!
//! ```text
//! (a LEFT JOIN b ON p) JOIN c ON b.x = c.x  =  a JOIN b ON p JOIN c ON b.x = c.x         the condition rejects NULLs
//! (a LEFT JOIN b ON p) JOIN c ON a.x = c.x  =  (a JOIN c ON a.x = c.x) LEFT JOIN b ON p  c may filter a first
//! a LEFT JOIN b ON a.x = b.x WHERE b.x IS NULL  =  a ANTI JOIN b ON a.x = b.x, with NULL for the columns of b
//! ```

use std::sync::Arc;

use cairn_sql_binder::never_null::{null_tested_column, rejects_matches};
use cairn_sql_binder::tree::{Body, Cte, CteId, Distinct, Expr as Tree, FromItem, JoinKind, Query, RelId, Target};
use cairn_sql_types::SqlError;
use datafusion::common::{ExprSchema, JoinType, ScalarValue};
use datafusion::logical_expr::{Expr, lit};
use rustc_hash::FxHashSet;

use super::Lowerer;
use super::build::{has_subquery, project, rels};
use super::condition::conjuncts;
use super::from::{defined, flatten, used};
use super::scope::{Plan, Slot, is_volatile};
use crate::context::Run;
use crate::error;

/// Finds a CTE in scope, if each reference to it is planned like a subquery.
pub(super) type InlinedCte<'a> = &'a dyn Fn(CteId) -> Option<Arc<Cte>>;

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

/// Returns whether one of the conditions above a left join keeps only the rows without a match.
pub(super) fn is_anti_join(nullable: &FromItem, on: Option<&Tree>, above: &[Tree]) -> bool {
    above.iter().any(|condition| rejects_matches(condition, nullable, on))
}

impl Lowerer {
    /// Plans the null-extended rows of a left join.
    pub(super) fn unmatched_rows(&mut self, left: Plan, right: Plan, on: &[Tree]) -> Result<Plan, SqlError> {
        let mut plan = self.join(left, right.clone(), JoinType::LeftAnti, on)?;
        let mut columns: Vec<Expr> = plan.plan.schema().columns().into_iter().map(Expr::Column).collect();
        for (name, slot) in right.scope {
            let field = right.plan.schema().field_from_column(&slot.column).map_err(error::unwrap)?;
            let (null, column) =
                (ScalarValue::try_from(field.data_type()).map_err(error::unwrap)?, self.fresh_column());
            columns.push(lit(null).alias(&column.name));
            plan.scope.insert(name, Slot { column, nullable: true, ..slot });
        }
        plan.plan = project(plan.plan, columns)?;
        Ok(plan)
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

/// Takes the conditions that read only the preserved side of an outer join, if the join can fail for the rows that they
/// reject. They must filter that side first. Also takes `IS NULL`, which may make a join within that side an anti-join.
pub(super) fn take_guards(item: &FromItem, conditions: &mut Vec<Tree>, inlined: InlinedCte<'_>) -> Vec<Tree> {
    let preserved = match item {
        FromItem::Join { kind: JoinKind::Left, left, .. } => left,
        FromItem::Join { kind: JoinKind::Right, right, .. } => right,
        _ => return Vec::new(),
    };
    let (mut own, can_fail) = (FxHashSet::default(), has_fallible_join(item, inlined));
    defined(preserved, &mut own);
    let is_join = matches!(**preserved, FromItem::Join { .. });
    let is_guard = |condition: &mut Tree| {
        let used = rels(condition);
        let is_wanted = can_fail || is_join && null_tested_column(condition).is_some();
        is_wanted && !used.is_empty() && used.is_subset(&own) && !is_volatile(condition)
    };
    conditions.extract_if(.., is_guard).collect()
}

/// Returns whether an item has an outer join that computes something from the rows of one side.
fn has_fallible_join(item: &FromItem, inlined: InlinedCte<'_>) -> bool {
    let (mut is_outer, mut can_fail, mut is_nested) = (false, false, false);
    item.walk(&mut |part| {
        is_outer |= matches!(part, FromItem::Join { kind: JoinKind::Left | JoinKind::Right, .. });
        can_fail |= !part.outer_columns().is_empty() || part.exprs().iter().any(Tree::can_fail);
        is_nested |= match part {
            FromItem::Subquery { subquery, .. } => reads_fallible_join(&subquery.query, inlined),
            FromItem::Cte { cte, .. } => inlined(*cte).is_some_and(|cte| reads_fallible_join(&cte.query, inlined)),
            _ => false,
        };
    });
    is_outer && can_fail || is_nested
}

fn reads_fallible_join(query: &Query, inlined: InlinedCte<'_>) -> bool {
    let own = |id: CteId| query.with.iter().find(|cte| cte.id == id && !cte.recursive).cloned().map(Arc::new);
    let inlined = |id: CteId| own(id).or_else(|| inlined(id));
    matches!(&query.body, Body::Select(select) if select.from.iter().any(|item| has_fallible_join(item, &inlined)))
}

/// Copies the conditions on a view, subquery or CTE into its WHERE, if it has a join that they may guard. The optimizer
/// would move them too late: by then, the rows of the preserved side have been shared with the other side.
pub(super) fn with_guards(query: &Query, rel: RelId, conditions: &[Tree], inlined: InlinedCte<'_>) -> Option<Query> {
    let Body::Select(select) = &query.body else { return None };
    let is_plain = query.limit.is_none()
        && query.offset.is_none()
        && query.locking.is_empty()
        && select.grouping.is_none()
        && select.windows.is_empty()
        && select.distinct == Distinct::No;
    if !is_plain || !reads_fallible_join(query, inlined) {
        return None;
    }
    let mut select = select.clone();
    let own = conditions.iter().filter(|condition| rels(condition).into_iter().eq([rel]));
    let inner = own.filter_map(|condition| over_targets(condition.clone(), &select.targets).ok());
    let guards: Vec<Tree> = inner.filter(|own| !has_subquery(own) && !is_volatile(own) && !own.returns_set()).collect();
    if guards.is_empty() {
        return None;
    }
    select.filter = Some(Tree::And(select.filter.take().into_iter().chain(guards).collect()));
    Some(Query { body: Body::Select(select), ..query.clone() })
}

/// Replaces the columns of a subquery with their expressions.
fn over_targets(expr: Tree, targets: &[Target]) -> Result<Tree, SqlError> {
    match expr {
        Tree::Column(_, at, _) => {
            targets.get(at).map(|target| target.expr.clone()).ok_or_else(|| SqlError::internal("column has no target"))
        }
        other => other.map_children(&mut |child| over_targets(child, targets)),
    }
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
