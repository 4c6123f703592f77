//! The TPC-C schema and its loading from files.

use std::path::Path;

use super::data::TABLES;
use crate::error::BenchError;
use crate::server::{SqlServer, copy, query, sharded_schema};

/// The `CREATE TABLE` statements.
pub const SCHEMA: &str = include_str!("schema.sql");
/// The distribution column of each sharded table.
pub const BY_WAREHOUSE: [(&str, &str); 8] = [
    ("warehouse", "w_id"),
    ("stock", "s_w_id"),
    ("district", "d_w_id"),
    ("customer", "c_w_id"),
    ("history", "h_w_id"),
    ("orders", "o_w_id"),
    ("new_order", "no_w_id"),
    ("order_line", "ol_w_id"),
];
/// The secondary indexes, created after loading.
pub const INDEXES: &str = "create index customer_by_name on customer (c_w_id, c_d_id, c_last, c_first);
create index orders_by_customer on orders (o_w_id, o_d_id, o_c_id, o_id);";

/// Creates, loads and indexes the tables.
pub(super) fn load(server: &dyn SqlServer, files: &Path) -> Result<(), BenchError> {
    query(server, &sharded_schema(SCHEMA, &BY_WAREHOUSE, server.clusters()))?;
    for table in TABLES {
        copy(server, table, &files.join(table))?;
    }
    query(server, INDEXES)?;
    query(server, "vacuum analyze").map(|_| ())
}
