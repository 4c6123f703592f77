//! Conditions on one column that no value satisfies, such as `state = $1 AND state IN ($2, $3)`.
//!
//! Whether they contradict each other depends on the parameters, so the planner derives a test of the parameters alone.
//! If it fails for the current values, it becomes the join's one-time filter.

use std::rc::Rc;

use cairn_sql_binder::tree::Expr;
use cairn_sql_types::comparison::{Comparison, comparable};
use cairn_sql_types::{Type, TypeId, casts, operators};

use super::assumptions::Subject;
use super::conjunct::{Conjunct, is_movable, is_simple, relations};
use super::select::replace;
use super::{Planned, Planner};
use crate::exec::memo::MemoPlan;

/// The maximum number of comparisons from which tests are derived. The work is quadratic in it.
const COMPARISONS_MAX: usize = 24;

/// A comparison of a column with a value that reads no row.
struct Bound<'e> {
    conjunct: &'e Expr,
    column: &'e Expr,
    comparison: Comparison,
    value: &'e Expr,
}

impl Planner<'_> {
    /// Returns a one-time filter for conjuncts that contradict each other in this execution.
    pub(super) fn contradiction_gate(&self, conjuncts: &[&Expr]) -> Planned<Option<Rc<Conjunct>>> {
        let bounds: Vec<Bound<'_>> = conjuncts.iter().copied().filter_map(Bound::of).take(COMPARISONS_MAX).collect();
        let mut tests = Vec::new();
        for bound in &bounds {
            match bound.comparison {
                Comparison::Equal => tests.extend(conjuncts.iter().filter_map(|other| bound.substituted_in(other))),
                Comparison::Greater | Comparison::GreaterEqual => {
                    tests.extend(bounds.iter().filter_map(|upper| bound.is_below(upper)));
                }
                Comparison::Less | Comparison::LessEqual => {}
            }
        }
        let Some(test) = tests.into_iter().take(COMPARISONS_MAX).reduce(|all, next| Expr::And(vec![all, next])) else {
            return Ok(None);
        };
        let estimate = self.assumptions.estimate(Subject::Holds, &[&test], f64::from(u32::MAX));
        estimate.filter(|found| found.fraction <= 0.0).map(|_| self.conjunct(test, false)).transpose()
    }
}

impl<'e> Bound<'e> {
    fn of(conjunct: &'e Expr) -> Option<Self> {
        let Expr::Call { function, args, .. } = conjunct else { return None };
        let ([left, right], comparison) = (args.as_slice(), Comparison::of(function)?) else { return None };
        let (column, comparison, value) = match relations(right).is_empty() {
            true => (left, comparison, right),
            false => (right, comparison.commuted(), left),
        };
        let is_usable = is_simple(&column) && is_simple(&value) && relations(value).is_empty();
        is_usable.then_some(Self { conjunct, column, comparison, value })
    }

    /// For an equality, returns another conjunct with the value in place of the column, if it reads nothing else.
    fn substituted_in(&self, other: &Expr) -> Option<Expr> {
        let ty = self.column.ty().id;
        // Equal values of other types may still differ, as 1.0 and 1.00 do.
        if !(MemoPlan::supports(ty) || ty.is_enum()) || std::ptr::eq(other, self.conjunct) {
            return None;
        }
        if !other.any(|part| part.is_same(self.column)) || !is_movable(other) || can_fail(other) {
            return None;
        }
        let value = match (self.value.ty().id, ty) {
            (from, to) if from == to => self.value.clone(),
            (from @ TypeId::INT4, TypeId::INT8) => {
                let function = casts::find(from, ty)?.function?;
                Expr::Call { function, args: vec![self.value.clone()], ty: Type::plain(ty) }
            }
            _ => return None,
        };
        let test = replace(other.clone(), &mut |part| Some(part.is_same(self.column).then(|| value.clone())))?;
        relations(&test).is_empty().then_some(test)
    }

    /// For a lower bound, returns the test that it does not exceed an upper bound of the same column.
    fn is_below(&self, upper: &Self) -> Option<Expr> {
        let (ty, is_upper) = (self.value.ty().id, matches!(upper.comparison, Comparison::Less | Comparison::LessEqual));
        if !is_upper || !upper.column.is_same(self.column) || upper.value.ty().id != ty {
            return None;
        }
        // The bounds must be ordered among themselves as they are against the column.
        let is_ordered = MemoPlan::supports(ty) && comparable(self.column.ty().id, ty);
        let function = operators::exact("<=", Some(ty), ty).filter(|_| is_ordered)?.function;
        let args = vec![self.value.clone(), upper.value.clone()];
        Some(Expr::Call { function, args, ty: Type::plain(TypeId::BOOL) })
    }
}

/// Like [`Expr::can_fail`], but knows that comparisons of enums cannot, although they are not leakproof.
fn can_fail(condition: &Expr) -> bool {
    let (function, operands): (_, Vec<&Expr>) = match condition {
        Expr::Call { function, args, .. } => (function, args.iter().collect()),
        Expr::InList { arg, list, equal, .. } => (equal, list.iter().chain([&**arg]).collect()),
        _ => return condition.can_fail(),
    };
    !(function.name.starts_with("enum_") && operands.iter().all(is_simple)) && condition.can_fail()
}
