//! Tables with random columns and few different values, so that joins find partners and groups have several rows.

use std::fmt::Write;

use rand::Rng;
use rand::prelude::IndexedRandom;
use rand::rngs::StdRng;

/// Types of values.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    Int4,
    Int8,
    Numeric,
    Float8,
    Text,
    Bool,
    Date,
    Timestamp,
}

pub(crate) const KINDS: [Kind; 8] =
    [Kind::Int4, Kind::Int8, Kind::Numeric, Kind::Float8, Kind::Text, Kind::Bool, Kind::Date, Kind::Timestamp];

impl Kind {
    /// Returns the type's SQL name.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Kind::Int4 => "int",
            Kind::Int8 => "bigint",
            Kind::Numeric => "numeric(10,2)",
            Kind::Float8 => "float8",
            Kind::Text => "text",
            Kind::Bool => "boolean",
            Kind::Date => "date",
            Kind::Timestamp => "timestamp",
        }
    }

    /// Returns a non-null SQL literal determined by `n`.
    fn value(self, n: u32) -> String {
        match self {
            Kind::Int4 => (i64::from(n % 12) - 4).to_string(),
            Kind::Int8 => format!("{}::bigint", i64::from(n % 9) * 1000 - 2000),
            Kind::Numeric => format!("{}.{}", i64::from(n % 7) - 2, ["00", "50", "25"][n as usize % 3]),
            // Sums of quarters are exact, in whatever order they are added.
            Kind::Float8 => format!("{}.{}::float8", i64::from(n % 6) - 1, ["0", "5", "25"][n as usize % 3]),
            Kind::Text => format!("'{}'", ["", "a", "b", "ab", "B", "abc", "b a", "10", "a%"][n as usize % 9]),
            Kind::Bool => n.is_multiple_of(2).to_string(),
            Kind::Date => format!("date '2024-02-{:02}'", 25 + n % 5),
            Kind::Timestamp => format!("timestamp '2024-02-{:02} {:02}:00:00'", 28 + n % 2, n % 4 * 6),
        }
    }

    /// A constant.
    pub(crate) fn constant(self, rng: &mut StdRng) -> String {
        match rng.random_bool(0.04) {
            true => format!("null::{}", self.name()),
            false => self.value(rng.random_range(0..100)),
        }
    }
}

/// A table or other relation with named columns.
#[derive(Clone, Debug)]
pub(crate) struct Table {
    pub(crate) name: String,
    pub(crate) columns: Vec<(String, Kind)>,
}

/// Enough rows for the analytical executor to use the column cache.
pub(crate) const MANY: u32 = 10_500;

/// Generates three tables and the statements that create them. With `has_large`, the first has `MANY` rows.
pub(crate) fn tables(rng: &mut StdRng, has_large: bool) -> (Vec<Table>, Vec<String>) {
    let (mut tables, mut statements) = (Vec::new(), Vec::new());
    for number in 0..3 {
        let name = format!("t{number}");
        let mut columns = vec![("id".to_owned(), Kind::Int4)];
        columns.extend((0..rng.random_range(1..6)).map(|at| (format!("c{at}"), *KINDS.choose(rng).expect("kinds"))));
        let rows = if has_large && number == 0 { MANY } else { [0, 1, 7, 20, 40][rng.random_range(0..5)] };
        let declared: Vec<_> = columns.iter().map(|(name, kind)| format!("{name} {}", kind.name())).collect();
        let key = if rng.random_bool(0.7) { ", primary key (id)" } else { "" };
        statements.push(format!("create table {name} ({}{key})", declared.join(", ")));
        for (column, _) in &columns[1..] {
            if rng.random_bool(0.25) {
                statements.push(format!("create index on {name} ({column})"));
            }
        }
        for first in (0..rows).step_by(1000) {
            statements.push(insert(rng, &name, &columns, first..rows.min(first + 1000)));
        }
        tables.push(Table { name, columns });
    }
    (tables, statements)
}

fn insert(rng: &mut StdRng, name: &str, columns: &[(String, Kind)], ids: std::ops::Range<u32>) -> String {
    let mut text = format!("insert into {name} values ");
    for id in ids.clone() {
        let separator = if id == ids.start { "" } else { ", " };
        write!(text, "{separator}({id}").expect("writing to a String cannot fail");
        for (_, kind) in &columns[1..] {
            let value = if rng.random_bool(0.15) { "null".to_owned() } else { kind.value(rng.random_range(0..100)) };
            write!(text, ", {value}").expect("writing to a String cannot fail");
        }
        text.push(')');
    }
    text
}
