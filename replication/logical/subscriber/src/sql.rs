//! Sessions with known settings, and queries whose results are text.

use std::time::Duration;

use cairn_client::{Config, Connection, Error, Result, Row, quote_identifier, quote_literal};

/// A condition on `pg_namespace n`.
pub const USER_SCHEMA: &str = "n.nspname !~ '^pg_' AND n.nspname <> 'information_schema'";

/// With these, both sides read each other's text, names cannot be captured, and long work is not cut off.
const SETTINGS: [(&str, &str); 17] = [
    ("DateStyle", "ISO, MDY"),
    ("IntervalStyle", "postgres"),
    ("TimeZone", "UTC"),
    ("array_nulls", "on"),
    ("bytea_output", "hex"),
    ("default_transaction_isolation", "read committed"),
    ("default_transaction_read_only", "off"),
    ("extra_float_digits", "3"),
    ("idle_in_transaction_session_timeout", "0"),
    ("idle_session_timeout", "0"),
    ("lock_timeout", "0"),
    ("row_security", "off"),
    ("search_path", ""),
    ("standard_conforming_strings", "on"),
    ("statement_timeout", "0"),
    ("synchronous_commit", "on"),
    ("xmloption", "content"),
];

/// Returns `config` with startup parameters that override the defaults of the database and the role.
pub fn with_known_settings(mut config: Config) -> Config {
    config.parameters.extend(SETTINGS.map(|(name, value)| (name.to_owned(), value.to_owned())));
    config.connect_timeout.get_or_insert(Duration::from_secs(30));
    config
}

/// Runs a query with `N` columns. NULL is returned as the empty string.
pub fn rows<const N: usize>(connection: &mut Connection, query: &str, params: &[&str]) -> Result<Vec<[String; N]>> {
    // A replication connection accepts only the simple protocol.
    let response = match params.is_empty() {
        true => connection.simple_query(query)?,
        false => connection.stream_text(query, &params.iter().copied().map(Some).collect::<Vec<_>>())?,
    };
    let texts = |row: Row| match row.columns().len() >= N {
        true => Ok(std::array::from_fn(|at| row.text(at).unwrap_or_default().to_owned())),
        false => Err(Error::new("08P01", "the server returned too few columns")),
    };
    response.rows().map(|row| texts(row?)).collect()
}

/// Returns the first column of a query.
pub fn column(connection: &mut Connection, query: &str, params: &[&str]) -> Result<Vec<String>> {
    Ok(rows::<1>(connection, query, params)?.into_iter().flatten().collect())
}

/// Returns the only value of a query, or the empty string.
pub fn value(connection: &mut Connection, query: &str, params: &[&str]) -> Result<String> {
    Ok(column(connection, query, params)?.pop().unwrap_or_default())
}

/// Quotes the name of a table.
pub fn qualified(schema: &str, name: &str) -> String {
    format!("{}.{}", quote_identifier(schema), quote_identifier(name))
}

/// Joins items with commas.
pub fn list(items: impl IntoIterator<Item = impl Into<String>>) -> String {
    items.into_iter().map(Into::into).collect::<Vec<String>>().join(", ")
}

/// Returns a list of string constants.
pub fn literals(texts: &[String]) -> String {
    list(texts.iter().map(|text| quote_literal(text)))
}

/// Returns whether the server is Cairn.
pub fn is_cairn(connection: &mut Connection) -> Result<bool> {
    Ok(value(connection, "SELECT to_regclass('pg_catalog.cairn_instance') IS NOT NULL", &[])? == "t")
}

/// Returns the major version of PostgreSQL that the server reports.
pub fn major_version(connection: &Connection) -> u32 {
    let version = connection.parameter("server_version").unwrap_or_default();
    version.split(|c: char| !c.is_ascii_digit()).next().and_then(|major| major.parse().ok()).unwrap_or(0)
}
