//! Predicate implication, like PostgreSQL's `predtest.c`. A partial index may be used only if the query's conditions
//! imply its predicate.
//!
//! The test recognizes equal terms under AND and OR, `a IS NOT NULL` from a strict condition on `a`, a range from a
//! narrower one (`a > 5` from `a = 7`), and equivalent tests of a Boolean. It is conservative: a missed implication
//! loses the index but never changes the result.

use std::cmp::Ordering;

use cairn_sql_types::compare::compare;
use cairn_sql_types::comparison::{Comparison, comparable};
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
        Expr::IsNull { arg, negated: true } => is_null_free(given, arg),
        _ => match (truth(given), truth(wanted)) {
            (Some((given, a)), Some((wanted, b))) if a == b && given.is_same(wanted) => true,
            _ => narrower(given, wanted),
        },
    }
}

/// Returns whether `given` implies that `arg` is not NULL.
fn is_null_free(given: &Expr, arg: &Expr) -> bool {
    if given.is_same(arg) {
        return true;
    }
    match given {
        Expr::Call { function, args, .. } => function.strict && args.iter().any(|part| is_null_free(part, arg)),
        Expr::Relabel(part, _) | Expr::ViaText(part, _) | Expr::Not(part) => is_null_free(part, arg),
        Expr::Length { arg: part, .. } | Expr::InList { arg: part, .. } => is_null_free(part, arg),
        Expr::IsBool { arg: part, value: Some(_), negated: false } => is_null_free(part, arg),
        Expr::Quantified { test, all: false, .. } => is_null_free(test, arg),
        Expr::And(args) => args.iter().any(|part| is_null_free(part, arg)),
        Expr::Or(args) => args.iter().all(|part| is_null_free(part, arg)),
        _ => false,
    }
}

/// Normalizes `a`, `NOT a`, `a IS TRUE` and `a = false` to the tested expression and the value that it must have.
fn truth(expr: &Expr) -> Option<(&Expr, bool)> {
    match expr {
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
