//! Random queries with deterministic results. A query's ORDER BY names all of its columns, so neither the order of rows
//! nor a LIMIT depends on how ties are broken. No window function does either.

use rand::Rng;
use rand::prelude::{IndexedRandom, SliceRandom};
use rand::rngs::StdRng;

use super::expression::{Scope, condition, expression};
use super::tables::{KINDS, Kind, Table};

/// A whole query.
pub(crate) fn statement(rng: &mut StdRng, tables: &[Table]) -> String {
    let scope = Scope { tables, ..Scope::default() };
    let kinds: Vec<_> = (0..rng.random_range(1..5)).map(|_| *KINDS.choose(rng).expect("kinds")).collect();
    let with = if rng.random_bool(0.1) { with_item(rng, tables) } else { None };
    let Some((item, table)) = with else { return rows(rng, &scope, &kinds) };
    let tables: Vec<_> = tables.iter().cloned().chain([table]).collect();
    format!("{item} {}", rows(rng, &Scope { tables: &tables, ..Scope::default() }, &kinds))
}

/// Returns whether a generated query has ORDER BY outside parentheses.
pub(crate) fn is_ordered(text: &str) -> bool {
    let outside_literals: String = text.split('\'').step_by(2).collect();
    outside_literals.match_indices(" order by ").any(|(at, _)| {
        let before = &outside_literals[..at];
        before.matches('(').count() == before.matches(')').count()
    })
}

#[test]
fn only_the_outermost_order_by_fixes_the_order() {
    assert!(is_ordered("(select '(') union (select 'a') order by 1 limit (select 2)"));
    assert!(!is_ordered("select rank() over ( order by a), ' order by ' from (select 1 order by 1) t(a)"));
}

/// Returns the statement with different first digits in its numeric operands and limits.
pub(crate) fn with_other_numbers(rng: &mut StdRng, text: &str) -> String {
    let is_operand =
        |at: usize| ["= ", "< ", "> ", "+ ", "* ", "between ", "limit "].iter().any(|word| text[..at].ends_with(word));
    // A window function is deterministic only if its argument equals its sort key, so map equal digits to equal digits.
    let alike = text.contains(" over (").then(|| [(); 10].map(|()| rng.random_range('0'..='4')));
    let mut other = |(at, sign): (usize, char)| match sign.to_digit(10).filter(|_| is_operand(at)) {
        Some(digit) => alike.map_or_else(|| rng.random_range('0'..='4'), |alike| alike[digit as usize]),
        None => sign,
    };
    text.char_indices().map(&mut other).collect()
}

fn with_item(rng: &mut StdRng, tables: &[Table]) -> Option<(String, Table)> {
    let kinds: Vec<_> = (0..rng.random_range(1..4)).map(|_| *KINDS.choose(rng).expect("kinds")).collect();
    let columns: Vec<_> = kinds.iter().enumerate().map(|(at, kind)| (format!("w{at}"), *kind)).collect();
    let names: Vec<_> = columns.iter().map(|(name, _)| name.as_str()).collect();
    let first = rows(rng, &Scope { tables, ..Scope::default() }, &kinds);
    let item = match rng.random_bool(0.3) {
        true => recursion(rng, tables, &columns, &first),
        false => format!("with w({}) as {}({first})", names.join(", "), ["", "materialized "][rng.random_range(0..2)]),
    };
    Some((item, Table { name: "w".to_owned(), columns }))
}

/// Generates a recursive CTE `w` from these rows. No iteration has more rows than the previous one.
fn recursion(rng: &mut StdRng, tables: &[Table], columns: &[(String, Kind)], first: &str) -> String {
    let table = tables.choose(rng).expect("tables");
    let joined = table.columns.iter().map(|(name, kind)| (format!("a1.{name}"), *kind));
    let own = columns.iter().map(|(name, kind)| (format!("a0.{name}"), *kind));
    let scope = Scope { tables, columns: own.chain(joined).collect(), level: 1 };
    let list = |value: &mut dyn FnMut(&str, Kind) -> String| {
        columns.iter().map(|(name, kind)| value(name, *kind)).collect::<Vec<_>>().join(", ")
    };
    let names = list(&mut |name, _| name.to_owned());
    let start = list(&mut |name, kind| format!("{name}::{}", kind.name()));
    let next = list(&mut |_, kind| format!("({})::{}", expression(rng, &scope, kind, 2), kind.name()));
    let (table, goes_on) = (&table.name, condition(rng, &scope, 2));
    format!(
        "with recursive w({names}, depth) as (select {start}, 0 from ({first}) x({names}) union all \
         select {next}, depth+1 from w a0 left join {table} a1 on a1.id = depth where depth < 3 and (depth = 0 or {goes_on}))"
    )
}

/// Generates a query with these column types: a SELECT or set operation, possibly with ORDER BY, LIMIT and OFFSET.
fn rows(rng: &mut StdRng, scope: &Scope<'_>, kinds: &[Kind]) -> String {
    let mut text = select(rng, scope, kinds);
    if rng.random_bool(0.12) {
        let set = ["union", "union all", "intersect", "except", "except all", "intersect all"];
        text = format!("({text}) {} ({})", set.choose(rng).expect("operators"), select(rng, scope, kinds));
    }
    if rng.random_bool(0.25) {
        let mut places: Vec<_> = (1..=kinds.len()).collect();
        places.shuffle(rng);
        let order = ["", " desc", " nulls first", " desc nulls last"];
        let keys: Vec<_> = places.iter().map(|at| format!("{at}{}", order.choose(rng).expect("orders"))).collect();
        text += &format!(" order by {}", keys.join(", "));
        if rng.random_bool(0.6) {
            text += &format!(" limit {}", count(rng, scope, 9));
        }
        if rng.random_bool(0.2) {
            text += &format!(" offset {}", count(rng, scope, 4));
        }
    }
    text
}

/// A number of rows below `end`, or NULL.
fn count(rng: &mut StdRng, scope: &Scope<'_>, end: u32) -> String {
    let number = rng.random_range(0..end);
    match (rng.random_range(0..8), scope.column(rng, Kind::Int4)) {
        (0, _) => format!("(select {number})"),
        (1 | 2, Some(outer)) => format!("abs({outer} % {end})"),
        _ => number.to_string(),
    }
}

fn select(rng: &mut StdRng, scope: &Scope<'_>, kinds: &[Kind]) -> String {
    let (from, inner) = from(rng, scope);
    let filter = match rng.random_range(0..10) {
        0..5 => format!(" where {}", condition(rng, &inner, 2)),
        // After an outer join, this selects the unmatched rows.
        5 => format!(" where {} is null", inner.columns.choose(rng).expect("columns").0),
        _ => String::new(),
    };
    // An aggregate over nothing but outer columns belongs to the outer query.
    let own = Scope { columns: inner.columns[scope.columns.len()..].to_vec(), ..inner.clone() };
    match rng.random_range(0..10) {
        0..3 => grouped(rng, &own, kinds, &format!("{from}{filter}")),
        3 => {
            let values: Vec<_> = kinds.iter().map(|kind| window(rng, &own, *kind)).collect();
            format!("select {} from {from}{filter}", values.join(", "))
        }
        kind => {
            let distinct = if kind == 4 { "distinct " } else { "" };
            let values: Vec<_> = kinds.iter().map(|kind| expression(rng, &inner, *kind, 2)).collect();
            format!("select {distinct}{} from {from}{filter}", values.join(", "))
        }
    }
}

/// Generates a FROM clause and returns it with its scope.
fn from<'a>(rng: &mut StdRng, scope: &Scope<'a>) -> (String, Scope<'a>) {
    let mut inner = Scope { level: scope.level + 1, ..scope.clone() };
    // Aliases encode the nesting level, so that an inner column never hides an outer one.
    let name = |at: usize| format!("{}{at}", ["a", "b", "c", "d", "e", "f"][scope.level.min(5)]);
    let (mut text, columns) = relation(rng, scope, &name(0));
    inner.columns.extend(columns.clone());
    let mut own = columns;
    for at in 1..[1, 1, 1, 2, 2, 3][rng.random_range(0..6)] {
        let (right, columns) = relation(rng, scope, &name(at));
        let join = ["join", "join", "left join", "right join", "full join", "cross join"].choose(rng).expect("joins");
        text += &format!(" {join} {right}");
        own.extend(columns.clone());
        inner.columns.extend(columns.clone());
        if *join == "cross join" {
            continue;
        }
        // FULL JOIN needs an equality of both sides; others mostly have one.
        let pairs: Vec<_> = own
            .iter()
            .take(own.len() - columns.len())
            .flat_map(|(left, kind)| {
                columns.iter().filter(move |(_, of)| of == kind).map(move |(right, _)| (left, right))
            })
            .collect();
        let equality = pairs.choose(rng).map(|(left, right)| format!("{left} = {right}"));
        let joined = Scope { columns: own.clone(), level: 9, ..inner.clone() };
        text += &match equality {
            Some(equality) if *join == "full join" || rng.random_bool(0.7) => format!(" on {equality}"),
            Some(equality) => format!(" on {equality} and {}", condition(rng, &joined, 1)),
            None if *join == "full join" => " on true".to_owned(),
            None => format!(" on {}", condition(rng, &joined, 1)),
        };
    }
    (text, inner)
}

/// A relation under this name, and its columns.
fn relation(rng: &mut StdRng, scope: &Scope<'_>, name: &str) -> (String, Vec<(String, Kind)>) {
    let table = scope.tables.choose(rng).expect("tables");
    if scope.level > 1 || rng.random_bool(0.85) {
        let columns = table.columns.iter().map(|(column, kind)| (format!("{name}.{column}"), *kind)).collect();
        return (format!("{} {name}", table.name), columns);
    }
    let kinds: Vec<_> = (0..rng.random_range(1..4)).map(|_| *KINDS.choose(rng).expect("kinds")).collect();
    let names: Vec<_> = (0..kinds.len()).map(|at| format!("x{at}")).collect();
    let alone = Scope { tables: scope.tables, columns: Vec::new(), level: scope.level + 1 };
    let text = format!("({}) {name}({})", rows(rng, &alone, &kinds), names.join(", "));
    (text, names.iter().zip(kinds).map(|(column, kind)| (format!("{name}.{column}"), kind)).collect())
}

/// Generates an aggregate query, with or without GROUP BY.
fn grouped(rng: &mut StdRng, scope: &Scope<'_>, kinds: &[Kind], from: &str) -> String {
    let mut keys = Vec::new();
    let values: Vec<_> = kinds
        .iter()
        .enumerate()
        .map(|(at, kind)| match scope.column(rng, *kind) {
            Some(column) if rng.random_bool(0.4) => {
                keys.push(if rng.random_bool(0.5) { (at + 1).to_string() } else { column.clone() });
                column
            }
            _ => aggregate(rng, scope, *kind),
        })
        .collect();
    let mut text = format!("select {} from {from}", values.join(", "));
    if !keys.is_empty() {
        // PostgreSQL 15 sorts by only one of two equal columns, also where ROLLUP has made the other NULL.
        let has_twins = (1..values.len()).any(|at| values[..at].contains(&values[at]));
        let by = match rng.random_range(0..12) {
            0 if !has_twins => format!("rollup ({})", keys.join(", ")),
            1 => format!("grouping sets (({}), ())", keys.join(", ")),
            _ => keys.join(", "),
        };
        text += &format!(" group by {by}");
    }
    if rng.random_bool(0.2) {
        let kind = *KINDS.choose(rng).expect("kinds");
        text += &format!(" having {} is not null", aggregate(rng, scope, kind));
    }
    text
}

/// An aggregate of this type. Its argument is exact, so that the order of rows does not matter.
fn aggregate(rng: &mut StdRng, scope: &Scope<'_>, kind: Kind) -> String {
    let argument = |rng: &mut StdRng, kind| match kind {
        Kind::Float8 => scope.column(rng, kind).unwrap_or_else(|| kind.constant(rng)),
        kind => expression(rng, scope, kind, 1),
    };
    let distinct = if rng.random_bool(0.15) { "distinct " } else { "" };
    let (call, cast) = match kind {
        Kind::Int8 => match rng.random_range(0..4) {
            0 => ("count(*)".to_owned(), ""),
            1 => {
                let of = *KINDS.choose(rng).expect("kinds");
                (format!("count({distinct}{})", argument(rng, of)), "")
            }
            _ => (format!("sum({distinct}{})", argument(rng, Kind::Int4)), ""),
        },
        Kind::Numeric => match rng.random_range(0..3) {
            0 => (format!("sum({distinct}{})", argument(rng, Kind::Numeric)), ""),
            1 => (format!("avg({distinct}{})", argument(rng, Kind::Int4)), ""),
            _ => (format!("max({})", argument(rng, Kind::Numeric)), ""),
        },
        Kind::Float8 => (format!("sum({distinct}{})", argument(rng, Kind::Float8)), ""),
        Kind::Bool => (format!("bool_{}({})", ["and", "or"][rng.random_range(0..2)], argument(rng, Kind::Bool)), ""),
        Kind::Text if rng.random_bool(0.4) => {
            let text = argument(rng, Kind::Text);
            return format!("string_agg({text}, ',' order by {text})");
        }
        Kind::Int4 if rng.random_bool(0.3) => {
            let number = argument(rng, Kind::Int4);
            return format!("array_length(array_agg({distinct}{number}), 1)");
        }
        kind => (format!("{}({})", ["min", "max"][rng.random_range(0..2)], argument(rng, kind)), ""),
    };
    match rng.random_bool(0.12) {
        true => format!("{call} filter (where {}){cast}", condition(rng, &Scope { level: 9, ..scope.clone() }, 1)),
        false => format!("{call}{cast}"),
    }
}

/// Generates a window function of this type that returns the same value for all peers.
fn window(rng: &mut StdRng, scope: &Scope<'_>, kind: Kind) -> String {
    let own = Scope { level: 9, ..scope.clone() };
    let key = |rng: &mut StdRng| {
        let kind = *KINDS.choose(rng).expect("kinds");
        scope.column(rng, kind).unwrap_or_else(|| "1::text".to_owned())
    };
    let partition = if rng.random_bool(0.5) { format!("partition by {}", key(rng)) } else { String::new() };
    let order = format!("order by {}", key(rng));
    match kind {
        Kind::Int8 if rng.random_bool(0.6) => {
            format!("{}() over ({partition} {order})", ["rank", "dense_rank"][rng.random_range(0..2)])
        }
        Kind::Int4 | Kind::Text | Kind::Date if rng.random_bool(0.5) => {
            let value = expression(rng, &own, kind, 1);
            format!("{}_value({value}) over ({partition} order by {value})", ["first", "last"][rng.random_range(0..2)])
        }
        kind => {
            let call = plain_aggregate(rng, &own, kind);
            format!("{call} over ({partition} {})", if rng.random_bool(0.6) { order } else { String::new() })
        }
    }
}

fn plain_aggregate(rng: &mut StdRng, scope: &Scope<'_>, kind: Kind) -> String {
    let of = |rng: &mut StdRng, kind: Kind| scope.column(rng, kind).unwrap_or_else(|| kind.constant(rng));
    match kind {
        Kind::Int8 => format!("sum({})", of(rng, Kind::Int4)),
        Kind::Numeric => format!("avg({})", of(rng, Kind::Numeric)),
        Kind::Float8 => format!("sum({})", of(rng, Kind::Float8)),
        Kind::Bool => format!("bool_or({})", of(rng, Kind::Bool)),
        kind => format!("max({})", of(rng, kind)),
    }
}

/// A subquery that gives rows of these types.
pub(crate) fn subquery(rng: &mut StdRng, scope: &Scope<'_>, kinds: &[Kind]) -> String {
    rows(rng, scope, kinds)
}

/// Generates a scalar subquery with an aggregate.
pub(crate) fn single_value(rng: &mut StdRng, scope: &Scope<'_>, kind: Kind) -> String {
    let (from, inner) = from(rng, scope);
    let value =
        plain_aggregate(rng, &Scope { columns: inner.columns[scope.columns.len()..].to_vec(), ..inner.clone() }, kind);
    format!("(select {value} from {from} where {})", condition(rng, &inner, 1))
}

/// EXISTS or its negation.
pub(crate) fn exists(rng: &mut StdRng, scope: &Scope<'_>) -> String {
    let (from, inner) = from(rng, scope);
    let not = if rng.random_bool(0.4) { "not " } else { "" };
    format!("{not}exists (select 1 from {from} where {})", condition(rng, &inner, 1))
}
