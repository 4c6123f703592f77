//! Guarded subqueries and arguments. A CASE branch is evaluated only for the rows that take it, an operand of COALESCE,
//! AND or OR only if the earlier ones have not decided the result, and an aggregate's argument only if its FILTER
//! holds. A subquery's domain ([`Lowerer::domain`]) is therefore restricted to those rows.

use cairn_sql_binder::tree::Expr as Tree;
use cairn_sql_types::{Datum, SqlError};
use datafusion::logical_expr::LogicalPlan;

use super::Lowerer;
use super::build::{filter, has_subquery};
use super::scope::{Name, Plan, Slot, is_volatile, name_of};

impl Lowerer {
    /// Joins the subqueries of a CASE, COALESCE, AND or OR to the plan, and returns the rewritten expression.
    pub(super) fn without_lazy_subqueries(&mut self, plan: &mut Plan, expr: Tree) -> Result<Tree, SqlError> {
        let depth = self.taken.len();
        let lowered = match expr {
            Tree::Case { branches, otherwise, ty } => self.branches(plan, branches).and_then(|branches| {
                let otherwise = Box::new(self.without_subqueries(plan, *otherwise)?);
                Ok(Tree::Case { branches, otherwise, ty })
            }),
            Tree::Coalesce(args, ty) => {
                let mut lower = |arg: Tree| {
                    let arg = self.without_subqueries(plan, arg)?;
                    self.take(Tree::IsNull { arg: Box::new(arg.clone()), negated: false });
                    Ok(arg)
                };
                let args: Result<Vec<Tree>, SqlError> = args.into_iter().map(&mut lower).collect();
                args.map(|args| Tree::Coalesce(args, ty))
            }
            Tree::And(args) => self.operands_until(plan, args, false).map(Tree::And),
            Tree::Or(args) => self.operands_until(plan, args, true).map(Tree::Or),
            other => Ok(other),
        };
        self.taken.truncate(depth);
        lowered
    }

    /// Plans the operands of AND or OR, whose evaluation stops at the value `decides`.
    fn operands_until(&mut self, plan: &mut Plan, args: Vec<Tree>, decides: bool) -> Result<Vec<Tree>, SqlError> {
        let lower = |arg: Tree| {
            let arg = self.without_subqueries(plan, arg)?;
            self.take(Tree::IsBool { arg: Box::new(arg.clone()), value: Some(decides), negated: true });
            Ok(arg)
        };
        args.into_iter().map(lower).collect()
    }

    fn branches(&mut self, plan: &mut Plan, branches: Vec<(Tree, Tree)>) -> Result<Vec<(Tree, Tree)>, SqlError> {
        let lower = |(condition, value): (Tree, Tree)| {
            let condition = self.without_subqueries(plan, condition)?;
            let depth = self.taken.len();
            let value = match has_subquery(&value) {
                true => {
                    self.take(condition.clone());
                    self.without_subqueries(plan, value)?
                }
                false => value,
            };
            self.taken.truncate(depth);
            self.take(Tree::IsBool { arg: Box::new(condition.clone()), value: Some(true), negated: true });
            Ok((condition, value))
        };
        branches.into_iter().map(lower).collect()
    }

    /// Plans the FILTER of an aggregate or window call, and returns a condition that may be copied.
    pub(super) fn filter_clause(&mut self, plan: &mut Plan, condition: &Tree) -> Result<Tree, SqlError> {
        let condition = self.without_subqueries(plan, condition.clone())?;
        if !is_volatile(&condition) {
            return Ok(condition);
        }
        let (rel, slot) = (self.fresh_rel(), self.column_of(plan, &condition)?);
        plan.scope.insert(Name::Column(rel, 0), slot);
        Ok(Tree::Column(rel, 0, condition.ty()))
    }

    /// Computes an argument only for the rows that pass its call's FILTER.
    pub(super) fn filtered_argument(
        &mut self,
        plan: &mut Plan,
        condition: Option<&Tree>,
        arg: &Tree,
    ) -> Result<Slot, SqlError> {
        match condition {
            Some(condition) if !matches!(arg, Tree::Const(..) | Tree::Column(..)) => {
                self.set_argument(plan, &only_where(condition.clone(), arg.clone()))
            }
            _ => self.set_argument(plan, arg),
        }
    }

    /// Records a condition that holds for all rows that reach the current branch.
    fn take(&mut self, condition: Tree) {
        self.taken.push(condition);
    }

    /// Returns the recorded conditions that can be evaluated again over `rows`.
    pub(super) fn guards(&self, plan: &Plan, rows: &LogicalPlan) -> Vec<Tree> {
        let is_missing = |part: &Tree| match name_of(part) {
            // In the ON clause of an outer join, only one side may be in scope.
            Some(name) => plan.scope.get(&name).is_none_or(|slot| !rows.schema().has_column(&slot.column)),
            None => matches!(part, Tree::SetCall { .. } | Tree::SubColumn(..)),
        };
        let (mut known, mut is_complete) = (Vec::new(), true);
        for condition in &self.taken {
            if is_volatile(condition) || condition.any(is_missing) || reads_element(condition) {
                is_complete = false;
            } else if is_complete || !condition.can_fail() {
                known.push(condition.clone());
            }
        }
        known
    }

    /// Filters `rows` by the recorded conditions whose columns it has.
    pub(super) fn rows_taken(&self, plan: &Plan, rows: LogicalPlan) -> Result<LogicalPlan, SqlError> {
        // Use one AND expression, because an earlier condition may guard a later one against errors.
        match self.guards(plan, &rows) {
            guards if guards.is_empty() => Ok(rows),
            guards => filter(rows, plan.condition(&Tree::And(guards), &self.run)?),
        }
    }

    /// Makes a value that is computed before its branch NULL for the rows that do not reach the branch.
    pub(super) fn value_if_taken(&self, plan: &Plan, value: Tree) -> Tree {
        let guards = self.guards(plan, &plan.plan);
        if guards.is_empty() || !value.can_fail() { value } else { only_where(Tree::And(guards), value) }
    }
}

/// Returns whether the expression reads the array element of an enclosing expression.
fn reads_element(expr: &Tree) -> bool {
    match expr {
        Tree::Element(_) => true,
        Tree::Quantified { array, .. } | Tree::ArrayCast { arg: array, .. } => reads_element(array),
        other => {
            let mut found = false;
            other.for_each_child(&mut |child| found |= reads_element(child));
            found
        }
    }
}

/// Builds `CASE WHEN condition THEN value END`.
pub(super) fn only_where(condition: Tree, value: Tree) -> Tree {
    let ty = value.ty();
    Tree::Case { branches: vec![(condition, value)], otherwise: Box::new(Tree::Const(Datum::Null, ty)), ty }
}
