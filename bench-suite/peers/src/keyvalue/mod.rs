//! Adapters for embedded transactional stores.

mod sqlite;

use cairn_bench_suite::keyvalue::Linked;

/// Returns all embedded stores.
pub(crate) fn linked() -> Vec<Linked> {
    vec![Linked { name: "sqlite", version: rusqlite::version().to_owned(), open: sqlite::open }]
}
