//! Planning assumptions. The planner reads run-specific values only through this module, which records them so that a
//! later run can check whether the cached plan is still valid.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

use cairn_sql_binder::tree::Expr as Tree;
use cairn_sql_types::{Datum, SqlError};

use crate::context::Run;
use crate::eval::eval_once;
use crate::leaf::condition::Condition;
use crate::leaf::source::Source;
use crate::leaf::{estimate, key};
use crate::lower::is_volatile;

/// A fact that the planner relied on. Its expressions still contain their parameters.
#[derive(Debug)]
pub(super) enum Assumption {
    /// The expression has this value for this row; `None` means that it fails.
    Value(Tree, Vec<Datum>, Option<Datum>),
    /// Two conditions are identical.
    Same(Tree, Tree),
    /// About this many rows satisfy the conditions.
    Rows(Source, Vec<Tree>, usize),
}

impl Assumption {
    pub(super) fn holds(&self, run: &Run) -> bool {
        match self {
            Self::Value(tree, row, then) => match (run.value_of(tree, row), then) {
                (Ok(now), Some(then)) => Tree::Const(now, tree.ty()).is_same(&Tree::Const(then.clone(), tree.ty())),
                (now, then) => now.is_err() && then.is_none(),
            },
            Self::Same(a, b) => run.is_same(a, b),
            Self::Rows(source, conditions, then) => {
                run.rows_of(source, conditions).is_ok_and(|now| is_about(now, *then))
            }
        }
    }
}

/// Returns whether two estimates are close enough to share a plan.
fn is_about(a: usize, b: usize) -> bool {
    a.abs_diff(b) <= a.min(b) / 4 + 10
}

/// The assumptions recorded while planning a run.
#[derive(Default)]
pub(crate) struct Assumptions {
    is_planning: AtomicBool,
    /// Whether planning evaluated a volatile expression.
    is_volatile: AtomicBool,
    noted: Mutex<Vec<Assumption>>,
}

impl Assumptions {
    /// Runs `plan` and returns the assumptions that it recorded, or `None` if the plan cannot be reused.
    pub(super) fn of<T>(&self, plan: impl FnOnce() -> T) -> (T, Option<Vec<Assumption>>) {
        self.is_planning.store(true, Ordering::Relaxed);
        let planned = plan();
        self.is_planning.store(false, Ordering::Relaxed);
        let noted = std::mem::take(&mut *self.noted.lock().unwrap_or_else(PoisonError::into_inner));
        (planned, (!self.is_volatile.load(Ordering::Relaxed)).then_some(noted))
    }

    pub(crate) fn is_planning(&self) -> bool {
        self.is_planning.load(Ordering::Relaxed)
    }

    /// Marks the plan as not reusable, because it depends on a volatile expression.
    fn note_volatile(&self) {
        self.is_volatile.store(true, Ordering::Relaxed);
    }

    fn note(&self, assumption: impl FnOnce() -> Assumption) {
        if self.is_planning() {
            self.noted.lock().unwrap_or_else(PoisonError::into_inner).push(assumption());
        }
    }
}

impl Run {
    /// Evaluates an expression without subqueries, and records its value as an assumption.
    pub(crate) fn value_of(&self, tree: &Tree, row: &[Datum]) -> Result<Datum, SqlError> {
        let value = eval_once(&self.bound(tree.clone())?, &self.eval(), row);
        if self.assumptions.is_planning() && is_volatile(tree) {
            self.assumptions.note_volatile();
        } else {
            self.assumptions.note(|| Assumption::Value(tree.clone(), row.to_vec(), value.as_ref().ok().cloned()));
        }
        value
    }

    /// Records an expression that DataFusion's optimizer evaluates. A volatile one is not evaluated a second time.
    pub(crate) fn note_value(&self, tree: &Tree, row: &[Datum]) {
        match is_volatile(tree) {
            true => self.assumptions.note_volatile(),
            false => drop(self.value_of(tree, row)),
        }
    }

    /// Returns whether two expressions are identical given this run's parameters, which include parameterized literals.
    /// Only `true` is recorded, because a plan that treats them as different is always correct.
    pub(crate) fn is_same(&self, a: &Tree, b: &Tree) -> bool {
        let bound = |expr: &Tree| self.bound(expr.clone());
        // A missing parameter is reported later, when the condition is evaluated.
        let is_same = matches!((bound(a), bound(b)), (Ok(a), Ok(b)) if a.is_same(&b));
        if is_same {
            self.assumptions.note(|| Assumption::Same(a.clone(), b.clone()));
        }
        is_same
    }

    /// Estimates the rows of a leaf. For a table, the estimate accounts for `conditions`, which must refer only to it.
    pub(crate) fn rows_of(&self, source: &Source, conditions: &[Tree]) -> Result<usize, SqlError> {
        let mut rows = estimate::rows(source, self);
        if let (Source::Table(table), [_, ..]) = (source, conditions) {
            let bound = |tree: &Tree| Ok(Condition::over(self.bound(tree.clone())?));
            let bound = conditions.iter().map(bound).collect::<Result<Vec<_>, SqlError>>()?;
            rows = estimate::passing_of(table, rows, &key::choose(table, &bound, self)?, &bound, self);
        }
        self.assumptions.note(|| Assumption::Rows(source.clone(), conditions.to_vec(), rows));
        Ok(rows)
    }
}
