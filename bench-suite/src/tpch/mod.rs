//! TPC-H: the 22 queries with the specification's validation parameters, and [verified results](crate::queries).
//!
//! `bench-suite tpch-data` writes the data files. The tables have primary keys and, as the specification allows,
//! indexes on foreign keys.

pub mod data;

#[cfg(feature = "clients")]
use crate::queries::{self, Benchmark};

#[cfg(feature = "clients")]
const TABLES: [&str; 8] = ["region", "nation", "supplier", "customer", "part", "partsupp", "orders", "lineitem"];

#[cfg(feature = "clients")]
const SPREAD_BY: [(&str, &str); 6] = [
    ("supplier", "s_suppkey"),
    ("customer", "c_custkey"),
    ("part", "p_partkey"),
    ("partsupp", "ps_partkey"),
    ("orders", "o_orderkey"),
    ("lineitem", "l_orderkey"),
];

/// Returns the schema and the queries.
#[cfg(feature = "clients")]
#[must_use]
pub fn benchmark() -> Benchmark {
    Benchmark {
        schema: include_str!("schema.sql").to_owned(),
        spread_by: &SPREAD_BY,
        tables: TABLES.map(str::to_owned).to_vec(),
        indexes: include_str!("indexes.sql"),
        queries: queries::numbered(include_str!("queries.sql")),
    }
}

#[cfg(test)]
#[cfg(feature = "clients")]
mod tests {
    use super::*;

    #[test]
    fn all_22_queries_are_present() {
        let queries = benchmark().queries;
        assert!(queries.iter().map(|(number, _)| *number).eq(1..=22));
        for (number, text) in queries {
            let statements = if number == 15 { 3 } else { 1 };
            assert_eq!(text.matches(';').count(), statements, "query {number}");
        }
    }
}
