//! What planning wants to know of a run. It asks here, so that the next run can be asked the same.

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

/// A question and its answer. Expressions have their parameters.
#[derive(Debug)]
pub(super) enum Premise {
    /// An expression over this row has this value; `None`: it fails.
    Value(Tree, Vec<Datum>, Option<Datum>),
    /// Two conditions are the same.
    Same(Tree, Tree),
    /// About so many rows fulfil the conditions.
    Rows(Source, Vec<Tree>, usize),
}

impl Premise {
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

/// Estimates that are no further apart lead to plans that are as good.
fn is_about(a: usize, b: usize) -> bool {
    a.abs_diff(b) <= a.min(b) / 4 + 10
}

/// What has been asked of a run.
#[derive(Default)]
pub(crate) struct Premises {
    is_planning: AtomicBool,
    /// Something was computed that may not be computed again.
    has_chance: AtomicBool,
    noted: Mutex<Vec<Premise>>,
}

impl Premises {
    /// What `plan` asks; `None`: no other run will answer the same.
    pub(super) fn of<T>(&self, plan: impl FnOnce() -> T) -> (T, Option<Vec<Premise>>) {
        self.is_planning.store(true, Ordering::Relaxed);
        let planned = plan();
        self.is_planning.store(false, Ordering::Relaxed);
        let noted = std::mem::take(&mut *self.noted.lock().unwrap_or_else(PoisonError::into_inner));
        (planned, (!self.has_chance.load(Ordering::Relaxed)).then_some(noted))
    }

    pub(crate) fn is_planning(&self) -> bool {
        self.is_planning.load(Ordering::Relaxed)
    }

    /// The plan rests on an expression that has another value each time: no other run gets it.
    fn note_chance(&self) {
        self.has_chance.store(true, Ordering::Relaxed);
    }

    fn note(&self, premise: impl FnOnce() -> Premise) {
        if self.is_planning() {
            self.noted.lock().unwrap_or_else(PoisonError::into_inner).push(premise());
        }
    }
}

impl Run {
    /// The value of an expression without subqueries.
    pub(crate) fn value_of(&self, tree: &Tree, row: &[Datum]) -> Result<Datum, SqlError> {
        let value = eval_once(&self.bound(tree.clone())?, &self.eval(), row);
        if self.premises.is_planning() && is_volatile(tree) {
            self.premises.note_chance();
        } else {
            self.premises.note(|| Premise::Value(tree.clone(), row.to_vec(), value.as_ref().ok().cloned()));
        }
        value
    }

    /// While planning: somebody else computes an expression for the plan's sake. A volatile one must not be computed twice.
    pub(crate) fn note_value(&self, tree: &Tree, row: &[Datum]) {
        match is_volatile(tree) {
            true => self.premises.note_chance(),
            false => drop(self.value_of(tree, row)),
        }
    }

    /// Are they the same for these parameters? (Literals of the text are parameters, too.) A plan that takes them for different is always right.
    pub(crate) fn is_same(&self, a: &Tree, b: &Tree) -> bool {
        let bound = |expr: &Tree| self.bound(expr.clone());
        // A parameter that is not there is an error for whoever computes the condition.
        let is_same = matches!((bound(a), bound(b)), (Ok(a), Ok(b)) if a.is_same(&b));
        if is_same {
            self.premises.note(|| Premise::Same(a.clone(), b.clone()));
        }
        is_same
    }

    /// The rows that are expected of a leaf; of a table, those that fulfil conditions on it alone.
    pub(crate) fn rows_of(&self, source: &Source, conditions: &[Tree]) -> Result<usize, SqlError> {
        let mut rows = estimate::rows(source, self);
        if let (Source::Table(table), [_, ..]) = (source, conditions) {
            let bound = |tree: &Tree| Ok(Condition::over(self.bound(tree.clone())?));
            let bound = conditions.iter().map(bound).collect::<Result<Vec<_>, SqlError>>()?;
            rows = estimate::passing_of(table, rows, &key::choose(table, &bound, self)?, &bound, self);
        }
        self.premises.note(|| Premise::Rows(source.clone(), conditions.to_vec(), rows));
        Ok(rows)
    }
}
