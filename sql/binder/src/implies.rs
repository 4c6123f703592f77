//! Predicate implication, like PostgreSQL's `predtest.c`. A partial index may be used only if the query's conditions
//! imply its predicate.
//!
//! The test recognizes equal terms under AND and OR, `a IS NOT NULL` from a strict condition on `a`, a range from a
//! narrower one (`a > 5` from `a = 7`), and equivalent tests of a Boolean. It is conservative: a missed implication
//! loses the index but never changes the result.

use std::cmp::Ordering;

use cairn_sql_types::compare::compare;
use cairn_sql_types::comparison::{Comparison, comparable};
use cairn_sql_types::key::is_indexable;
use cairn_sql_types::{Datum, TypeId};

use crate::tree::Expr;

/// Returns whether the conjunction of `given` implies `wanted`.
pub fn implies(given: &[&Expr], wanted: &Expr) -> bool {
    match wanted {
        Expr::And(args) => args.iter().all(|arg| implies(given, arg)),
        Expr::Const(Datum::Bool(true), _) => true,
        _ => {
            given.iter().any(|given| follows(given, wanted))
                || matches!(wanted, Expr::Or(args) if args.iter().any(|arg| implies(given, arg)))
        }
    }
}

/// Returns whether `given` implies `wanted`.
fn follows(given: &Expr, wanted: &Expr) -> bool {
    if given.is_same(wanted) {
        return true;
    }
    if let Expr::And(args) = given {
        return args.iter().any(|arg| follows(arg, wanted));
    }
    if let Expr::Or(args) = given {
        return args.iter().all(|arg| follows(arg, wanted));
    }
    match wanted {
        // For a row, IS NOT NULL also tests the fields.
        Expr::IsNull { arg, .. } if arg.ty().id.is_record() => false,
        Expr::IsNull { arg, negated: true } => rejects_null(given, &|part| part.is_same(arg)),
        _ => match (truth(given), truth(wanted)) {
            (Some((given, a)), Some((wanted, b))) if a == b && given.is_same(wanted) => true,
            _ => narrower(given, wanted),
        },
    }
}

/// Returns whether a condition cannot be true while all expressions that satisfy `is_null` are NULL.
pub fn rejects_null(condition: &Expr, is_null: &dyn Fn(&Expr) -> bool) -> bool {
    match condition {
        _ if is_null(condition) => true,
        Expr::And(args) => args.iter().any(|part| rejects_null(part, is_null)),
        Expr::Or(args) => args.iter().all(|part| rejects_null(part, is_null)),
        Expr::IsNull { arg, negated: true } | Expr::IsBool { arg, value: Some(_), negated: false } => {
            yields_null(arg, is_null)
        }
        Expr::Quantified { test, all: false, .. } | Expr::QuantifiedSubquery { test, all: false, .. } => {
            rejects_null(test, is_null)
        }
        other => yields_null(other, is_null),
    }
}

/// Returns whether an expression is NULL while all expressions that satisfy `is_null` are.
fn yields_null(expr: &Expr, is_null: &dyn Fn(&Expr) -> bool) -> bool {
    match expr {
        _ if is_null(expr) => true,
        Expr::Call { function, args, .. } => function.strict && args.iter().any(|part| yields_null(part, is_null)),
        Expr::Relabel(arg, _) | Expr::ViaText(arg, _) | Expr::Not(arg) => yields_null(arg, is_null),
        Expr::Length { arg, .. } | Expr::InList { arg, .. } => yields_null(arg, is_null),
        Expr::And(args) | Expr::Or(args) => args.iter().all(|part| yields_null(part, is_null)),
        _ => false,
    }
}

/// Normalizes `a`, `NOT a`, `a IS TRUE` and `a = false` to the tested expression and the value that it must have.
fn truth(expr: &Expr) -> Option<(&Expr, bool)> {
    match expr {
        // `NOT (a IS TRUE)` also holds if `a` is NULL.
        Expr::Not(arg) if matches!(**arg, Expr::IsBool { .. }) => Some((arg, false)),
        Expr::Not(arg) => truth(arg).map(|(of, value)| (of, !value)),
        Expr::IsBool { arg, value: Some(value), negated: false } => Some((arg, *value)),
        Expr::Call { function, args, .. } if Comparison::of(function) == Some(Comparison::Equal) => {
            match args.as_slice() {
                [of, Expr::Const(Datum::Bool(value), _)] | [Expr::Const(Datum::Bool(value), _), of] => {
                    Some((of, *value))
                }
                _ => Some((expr, true)),
            }
        }
        expr if expr.ty().id == TypeId::BOOL => Some((expr, true)),
        _ => None,
    }
}

/// Returns whether one comparison with a constant implies another, as `a > 7` or `a = 6` implies `a > 5`.
fn narrower(given: &Expr, wanted: &Expr) -> bool {
    let (Some((left, is, value)), Some((right, must, bound))) = (bounded(given), bounded(wanted)) else {
        return false;
    };
    let (Expr::Const(value, ty), Expr::Const(bound, other)) = (value, bound) else { return false };
    if value.is_null()
        || bound.is_null()
        || ty.id != other.id
        || !is_indexable(ty.id)
        || !comparable(ty.id, left.ty().id)
        || !left.is_same(right)
    {
        return false;
    }
    let order = compare(ty.id, value, bound);
    match (is, must) {
        (Comparison::Equal, Comparison::Equal) => order == Ordering::Equal,
        (Comparison::Equal, Comparison::Greater) => order == Ordering::Greater,
        (Comparison::Greater | Comparison::GreaterEqual, Comparison::Greater) => {
            order == Ordering::Greater || is == Comparison::Greater && order == Ordering::Equal
        }
        (Comparison::Equal | Comparison::Greater | Comparison::GreaterEqual, Comparison::GreaterEqual) => {
            order != Ordering::Less
        }
        (Comparison::Equal, Comparison::Less) => order == Ordering::Less,
        (Comparison::Less | Comparison::LessEqual, Comparison::Less) => {
            order == Ordering::Less || is == Comparison::Less && order == Ordering::Equal
        }
        (Comparison::Equal | Comparison::Less | Comparison::LessEqual, Comparison::LessEqual) => {
            order != Ordering::Greater
        }
        _ => false,
    }
}

/// Normalizes a comparison with a constant so that the constant is on the right.
fn bounded(expr: &Expr) -> Option<(&Expr, Comparison, &Expr)> {
    let Expr::Call { function, args, .. } = expr else { return None };
    let comparison = Comparison::of(function)?;
    match args.as_slice() {
        [left, right @ Expr::Const(..)] => Some((left, comparison, right)),
        [left @ Expr::Const(..), right] => Some((right, comparison.commuted(), left)),
        _ => None,
    }
}
