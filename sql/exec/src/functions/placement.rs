//! The built-in functions that only the catalog shard can evaluate.

/// The families of functions that may depend on the server's state. A new member is handed over until it is listed below.
const FAMILIES: [&str; 4] = ["pg_", "cairn_", "lo_", "txid_"];

/// The members that need only the session and the catalog, by prefix.
const EXCEPTIONS: [&str; 19] = [
    "cairn_cql_",
    "cairn_implicit_collation",
    "cairn_json_agg_rows",
    "cairn_named_row",
    "cairn_one_deeper",
    "cairn_part",
    "pg_backend_pid",
    "pg_catalog",
    "pg_client_encoding",
    "pg_collation_for",
    "pg_column_size",
    "pg_encoding_to_char",
    "pg_get_serial_sequence",
    "pg_has_role",
    "pg_is_in_recovery",
    "pg_size_pretty",
    "pg_sleep",
    "pg_trigger_depth",
    "pg_typeof",
];

/// Returns whether a coordinator must hand over a statement that calls this function.
pub fn needs_catalog_shard(function: &str) -> bool {
    let is_among = |prefixes: &[&str]| prefixes.iter().any(|prefix| function.starts_with(prefix));
    matches!(function, "setval" | "setseed" | "loread" | "lowrite") || is_among(&FAMILIES) && !is_among(&EXCEPTIONS)
}
