//! Subqueries in the ON clause of an outer join.
//!
//! A subquery that refers to one side becomes a column of that side before the join. If it refers to both, an inner
//! join of numbered rows finds the matching pairs, and the outer join uses their numbers:
//!
//! ```text
//! a LEFT JOIN b ON (SELECT ... a.x ... b.y)  =  a' LEFT JOIN (SELECT number, b FROM a', b WHERE ...) USING (number)
//! ```

use cairn_sql_binder::tree::Expr as Tree;
use cairn_sql_types::SqlError;
use datafusion::common::JoinType;
use rustc_hash::FxHashSet;

use super::Lowerer;
use super::build::{has_subquery, join_plans, rels};
use super::scope::{Name, Plan, Slot};

impl Lowerer {
    /// Moves single-side subqueries into their side. Returns the rewritten conditions, and those whose subqueries need
    /// both sides.
    pub(super) fn on_without_subqueries(
        &mut self,
        left: &mut Plan,
        right: &mut Plan,
        conditions: Vec<Tree>,
    ) -> Result<(Vec<Tree>, Vec<Tree>), SqlError> {
        let (mut plain, mut difficult) = (Vec::new(), Vec::new());
        for condition in conditions {
            match separable(&condition, left, right) {
                true => plain.push(self.hoisted(left, right, condition)?),
                false => difficult.push(condition),
            }
        }
        Ok((plain, difficult))
    }

    fn hoisted(&mut self, left: &mut Plan, right: &mut Plan, expr: Tree) -> Result<Tree, SqlError> {
        match () {
            () if !has_subquery(&expr) => Ok(expr),
            () if is_within(&expr, right) => self.without_subqueries(right, expr),
            () if is_within(&expr, left) => self.without_subqueries(left, expr),
            () => expr.map_children(&mut |child| self.hoisted(left, right, child)),
        }
    }

    /// Plans an outer join through the row numbers of the pairs that satisfy all conditions.
    pub(super) fn join_by_pairs(
        &mut self,
        mut left: Plan,
        mut right: Plan,
        kind: JoinType,
        on: &[Tree],
        difficult: Vec<Tree>,
    ) -> Result<Plan, SqlError> {
        let left_number = self.counted(&mut left)?;
        let right_number = self.counted(&mut right)?;
        let mut pairs = self.join(left.clone(), right.clone(), JoinType::Inner, on)?;
        difficult.into_iter().try_for_each(|condition| self.condition(&mut pairs, condition))?;
        let (pairs, numbers) = self.renamed(pairs.plan, &[left_number.clone(), right_number.clone()])?;
        let keys = |a: &Slot, b: &Slot| (vec![a.column.clone()], vec![b.column.clone()]);
        // Add the unmatched rows of the preserved sides.
        let keep_left = if kind == JoinType::Right { JoinType::Inner } else { JoinType::Left };
        let keep_right = if kind == JoinType::Left { JoinType::Left } else { JoinType::Full };
        let with_left = join_plans(left.plan.clone(), pairs, keep_left, keys(&left_number, &numbers[0]), None, false)?;
        let joined =
            join_plans(with_left, right.plan.clone(), keep_right, keys(&numbers[1], &right_number), None, false)?;
        self.joined(left, right, kind, joined)
    }

    /// Numbers the rows and materializes them, so that every reader sees the same numbers.
    pub(super) fn counted(&mut self, plan: &mut Plan) -> Result<Slot, SqlError> {
        let number = self.numbered(plan, &[], Vec::new(), Vec::new(), false)?;
        self.materialize(plan)?;
        Ok(number)
    }
}

/// Returns whether each subquery in the expression refers to only one side.
fn separable(expr: &Tree, left: &Plan, right: &Plan) -> bool {
    if !has_subquery(expr) || is_within(expr, left) || is_within(expr, right) {
        return true;
    }
    let mut all = !expr.is_subquery();
    expr.for_each_child(&mut |child| all = all && separable(child, left, right));
    all
}

fn is_within(expr: &Tree, plan: &Plan) -> bool {
    let known: FxHashSet<_> = plan
        .scope
        .keys()
        .filter_map(|name| match name {
            Name::Column(rel, _) => Some(*rel),
            _ => None,
        })
        .collect();
    rels(expr).is_subset(&known)
}
