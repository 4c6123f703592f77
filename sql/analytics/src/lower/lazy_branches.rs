//! Subqueries in CASE and COALESCE. A CASE branch is evaluated only for the rows that take it, and a COALESCE argument
//! only if the earlier ones are NULL. The subquery's domain ([`Lowerer::domain`]) is therefore restricted to those
//! rows.

use cairn_sql_binder::tree::Expr as Tree;
use cairn_sql_types::SqlError;
use datafusion::logical_expr::LogicalPlan;

use super::Lowerer;
use super::build::{filter, has_subquery};
use super::scope::{Plan, is_volatile};

impl Lowerer {
    /// Joins the subqueries of a CASE or COALESCE to the plan, and returns the rewritten expression.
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
            other => Ok(other),
        };
        self.taken.truncate(depth);
        lowered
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

    /// Records a condition that holds for all rows that reach the current branch. Volatile conditions are ignored.
    fn take(&mut self, condition: Tree) {
        if !is_volatile(&condition) {
            self.taken.push(condition);
        }
    }

    /// Filters `rows` by the recorded conditions whose columns it has.
    pub(super) fn rows_taken(&self, plan: &Plan, rows: LogicalPlan) -> Result<LogicalPlan, SqlError> {
        let mut known = Vec::new();
        for condition in &self.taken {
            // In the ON clause of an outer join, only one side may be in scope.
            let Ok(needed) = plan.condition(condition, &self.run) else { continue };
            if needed.column_refs().iter().all(|column| rows.schema().has_column(column)) {
                known.push(condition.clone());
            }
        }
        // Use one AND expression, because an earlier condition may guard a later one against errors.
        match known.is_empty() {
            true => Ok(rows),
            false => filter(rows, plan.condition(&Tree::And(known), &self.run)?),
        }
    }
}
