//! Random expressions of a given type over the columns in scope.

use rand::Rng;
use rand::prelude::IndexedRandom;
use rand::rngs::StdRng;

use super::query;
use super::tables::{KINDS, Kind, Table};

/// The tables and columns that an expression may reference.
#[derive(Clone, Debug, Default)]
pub(crate) struct Scope<'a> {
    /// Tables for subqueries.
    pub(crate) tables: &'a [Table],
    /// Qualified column names and their types.
    pub(crate) columns: Vec<(String, Kind)>,
    /// The number of enclosing queries.
    pub(crate) level: usize,
}

impl Scope<'_> {
    /// A column of this type.
    pub(crate) fn column(&self, rng: &mut StdRng, kind: Kind) -> Option<String> {
        let fitting: Vec<_> = self.columns.iter().filter(|(_, of)| *of == kind).collect();
        fitting.choose(rng).map(|(name, _)| name.clone())
    }
}

/// An expression of this type.
pub(crate) fn expression(rng: &mut StdRng, scope: &Scope<'_>, kind: Kind, depth: usize) -> String {
    if depth == 0 || rng.random_bool(0.35) {
        return match scope.column(rng, kind) {
            Some(column) if rng.random_bool(0.85) => column,
            _ => kind.constant(rng),
        };
    }
    let depth = depth - 1;
    if rng.random_bool(0.2) {
        return any_kind(rng, scope, kind, depth);
    }
    match kind {
        Kind::Int4 | Kind::Int8 => integer(rng, scope, kind, depth),
        Kind::Numeric => numeric(rng, scope, depth),
        Kind::Float8 => float(rng, scope, depth),
        Kind::Text => text(rng, scope, depth),
        Kind::Bool => condition(rng, scope, depth),
        Kind::Date => {
            let (date, days) = (expression(rng, scope, Kind::Date, depth), rng.random_range(-2..3));
            match rng.random_range(0..3) {
                0 => format!("({date} + {days})"),
                1 => format!("({})::date", expression(rng, scope, Kind::Timestamp, depth)),
                _ => format!("greatest({date}, {})", expression(rng, scope, Kind::Date, depth)),
            }
        }
        Kind::Timestamp => {
            let time = expression(rng, scope, Kind::Timestamp, depth);
            match rng.random_range(0..3) {
                0 => format!("({time} + interval '{} hours')", rng.random_range(-30..31)),
                1 => format!("date_trunc('day', {time})"),
                _ => format!("({})::timestamp", expression(rng, scope, Kind::Date, depth)),
            }
        }
    }
}

/// Generates a construct that works for every type.
fn any_kind(rng: &mut StdRng, scope: &Scope<'_>, kind: Kind, depth: usize) -> String {
    let next = |rng: &mut StdRng| expression(rng, scope, kind, depth);
    match rng.random_range(0..5) {
        0 => format!("coalesce({}, {})", next(rng), next(rng)),
        1 => format!("nullif({}, {})", next(rng), next(rng)),
        2 => {
            let (yes, no) = (next(rng), next(rng));
            format!("case when {} then {yes} else {no} end", condition(rng, scope, depth))
        }
        3 => {
            let of = *KINDS.choose(rng).expect("kinds");
            let (value, yes) = (expression(rng, scope, of, depth), next(rng));
            format!("case {value} when {} then {yes} end", of.constant(rng))
        }
        _ if scope.level < 2 => query::single_value(rng, scope, kind),
        _ => next(rng),
    }
}

fn integer(rng: &mut StdRng, scope: &Scope<'_>, kind: Kind, depth: usize) -> String {
    let (left, right) = (expression(rng, scope, kind, depth), expression(rng, scope, kind, 0));
    let cast = if kind == Kind::Int8 { "::bigint" } else { "" };
    match rng.random_range(0..9) {
        0 => format!("({left} + {right})"),
        1 => format!("({left} - {right})"),
        2 => format!("({left} * {})", rng.random_range(-3..4)),
        3 => format!("({left} / nullif({right}, 0))"),
        4 => format!("({left} % nullif({right}, 0))"),
        5 => format!("abs({left})"),
        6 => format!("(-{left})"),
        7 => format!("length({}){cast}", expression(rng, scope, Kind::Text, depth)),
        _ if kind == Kind::Int8 => format!("({})::bigint", expression(rng, scope, Kind::Int4, depth)),
        _ => format!("(extract(day from {}))::int", expression(rng, scope, Kind::Date, depth)),
    }
}

fn numeric(rng: &mut StdRng, scope: &Scope<'_>, depth: usize) -> String {
    let (left, right) = (expression(rng, scope, Kind::Numeric, depth), expression(rng, scope, Kind::Numeric, 0));
    match rng.random_range(0..7) {
        0 => format!("({left} + {right})"),
        1 => format!("({left} - {right})"),
        2 => format!("({left} * {right})"),
        3 => format!("({left} / nullif({right}, 0))"),
        4 => format!("round({left}, {})", rng.random_range(-1..3)),
        5 => format!("({})::numeric", expression(rng, scope, Kind::Int4, depth)),
        _ => format!("(-{left})"),
    }
}

fn float(rng: &mut StdRng, scope: &Scope<'_>, depth: usize) -> String {
    let (left, right) = (expression(rng, scope, Kind::Float8, depth), expression(rng, scope, Kind::Float8, 0));
    match rng.random_range(0..5) {
        0 => format!("({left} + {right})"),
        1 => format!("({left} - {right})"),
        2 => format!("({left} * 2)"),
        3 => format!("floor({left})"),
        _ => format!("({})::float8", expression(rng, scope, Kind::Int4, depth)),
    }
}

fn text(rng: &mut StdRng, scope: &Scope<'_>, depth: usize) -> String {
    let text = expression(rng, scope, Kind::Text, depth);
    match rng.random_range(0..7) {
        0 => format!("({text} || {})", expression(rng, scope, Kind::Text, 0)),
        1 => format!("upper({text})"),
        2 => format!("substr({text}, {}, {})", rng.random_range(-1..3), rng.random_range(0..3)),
        3 => format!("replace({text}, 'a', 'xy')"),
        4 => format!("left({text}, {})", rng.random_range(-2..3)),
        5 => format!("concat({text}, {})", expression(rng, scope, Kind::Int4, depth)),
        _ => format!("({})::text", expression(rng, scope, Kind::Int4, depth)),
    }
}

/// Generates a boolean expression, usually a comparison.
pub(crate) fn condition(rng: &mut StdRng, scope: &Scope<'_>, depth: usize) -> String {
    let kind = *KINDS.choose(rng).expect("kinds");
    let (left, below) = (expression(rng, scope, kind, depth), depth.saturating_sub(1));
    match rng.random_range(0..16) {
        0 => format!("{left} is null"),
        1 => format!("{left} is not null"),
        2 => format!("{left} between {} and {}", kind.constant(rng), kind.constant(rng)),
        3 => format!("{left} is distinct from {}", expression(rng, scope, kind, 0)),
        4 => {
            let not = if rng.random_bool(0.5) { "not " } else { "" };
            format!("{left} {not}in ({}, {}, {})", kind.constant(rng), kind.constant(rng), kind.constant(rng))
        }
        5 => {
            let pattern = ["a%", "%b", "_", "%a%", "", "a\\%"].choose(rng).expect("patterns");
            format!("{} like '{pattern}'", expression(rng, scope, Kind::Text, depth))
        }
        6 | 7 if depth > 0 => format!("({} and {})", condition(rng, scope, below), condition(rng, scope, below)),
        8 | 9 if depth > 0 => format!("({} or {})", condition(rng, scope, below), condition(rng, scope, below)),
        10 if depth > 0 => format!("not ({})", condition(rng, scope, below)),
        11 if depth > 0 && scope.level < 2 => query::exists(rng, scope),
        12 if depth > 0 && scope.level < 2 => {
            let not = if rng.random_bool(0.3) { "not " } else { "" };
            format!("{left} {not}in ({})", query::subquery(rng, scope, &[kind]))
        }
        _ => {
            let operator = ["=", "=", "=", "<>", "<", "<=", ">", ">="].choose(rng).expect("operators");
            format!("{left} {operator} {}", expression(rng, scope, kind, below))
        }
    }
}
