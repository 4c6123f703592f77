//! The options of tables and keyspaces. Most tune Cassandra's storage, so they are only stored and reported.

use cairn_cql_protocol::ast::Options;
use cairn_cql_protocol::value::json::{self, Dialect};
use serde_json::Value as Json;

use crate::{Error, Result, Type, Value, invalid};

/// Twenty years, in seconds.
const TTL_MAX: i64 = 630_720_000;
const DEFAULT_TTL: &str = "default_time_to_live";
const GC_GRACE: &str = "gc_grace_seconds";
const GC_GRACE_DEFAULT: &str = "864000";
/// Not an option of Cassandra, so the system tables lack it.
const WRITE_TIMESTAMPS: &str = "write_timestamps";
const EFFECTIVE_OPTIONS: [&str; 4] = ["cdc", "comment", DEFAULT_TTL, GC_GRACE];
const STRATEGY_PACKAGE: &str = "org.apache.cassandra.locator.";

/// The name, type and default of each table option. `map` is a map of strings.
const TABLE_OPTIONS: [(&str, &str, &str); 18] = [
    ("additional_write_policy", "text", "99p"),
    ("bloom_filter_fp_chance", "double", "0.01"),
    ("caching", "map", r#"{"keys": "ALL", "rows_per_partition": "NONE"}"#),
    ("cdc", "boolean", "false"),
    ("comment", "text", ""),
    ("compaction", "map", r#"{"class": "org.apache.cassandra.db.compaction.LeveledCompactionStrategy"}"#),
    ("compression", "map", r#"{"class": "org.apache.cassandra.io.compress.LZ4Compressor"}"#),
    ("crc_check_chance", "double", "1"),
    ("dclocal_read_repair_chance", "double", "0"),
    (DEFAULT_TTL, "int", "0"),
    ("extensions", "map", "{}"),
    (GC_GRACE, "int", GC_GRACE_DEFAULT),
    ("max_index_interval", "int", "2048"),
    ("memtable_flush_period_in_ms", "int", "0"),
    ("min_index_interval", "int", "128"),
    ("read_repair", "text", "BLOCKING"),
    ("read_repair_chance", "double", "0"),
    ("speculative_retry", "text", "99p"),
];

pub(crate) fn text_map() -> Type {
    Type::Map(Type::Text.into(), Type::Text.into())
}

fn value(options: &Options, name: &str, ty: &Type, default: &str) -> Result<Value> {
    json::convert(options.get(name).unwrap_or(&Json::from(default)), ty, Dialect::Client)
        .map_err(|error| Error::Configuration(format!("Invalid value for property '{name}': {error}")))
}

/// Returns all options of a table, including the defaults.
pub(crate) fn of_table(options: &Options) -> impl Iterator<Item = Result<(&'static str, Type, Value)>> {
    TABLE_OPTIONS.into_iter().map(move |(name, ty, default)| {
        let ty = Type::native(ty).unwrap_or_else(text_map);
        value(options, name, &ty, default).map(|value| (name, ty, value))
    })
}

pub(crate) fn check_ttl(seconds: i64) -> Result<i64> {
    match seconds {
        ..0 => invalid!("A TTL must be greater or equal to 0, but was {seconds}"),
        0..=TTL_MAX => Ok(seconds),
        _ => invalid!("ttl is too large. requested ({seconds}) maximum ({TTL_MAX})"),
    }
}

pub(super) fn default_ttl(options: &Options) -> Result<i64> {
    check_ttl(value(options, DEFAULT_TTL, &Type::Int, "0")?.as_int().unwrap_or(0))
}

/// Returns how long tombstones last, in milliseconds.
pub(super) fn gc_grace(options: &Options) -> Result<i64> {
    Ok(1000 * value(options, GC_GRACE, &Type::Int, GC_GRACE_DEFAULT)?.as_int().unwrap_or(0))
}

/// Removes the option `write_timestamps`, and returns its value.
pub(crate) fn take_write_timestamps(options: &mut Options) -> Result<Option<bool>> {
    let is_set = value(options, WRITE_TIMESTAMPS, &Type::Boolean, "false")? == Value::Bool(true);
    Ok(options.remove(WRITE_TIMESTAMPS).map(|_| is_set))
}

fn check_known(options: &Options, known: &[&str]) -> Result<()> {
    let unknown = options.keys().find(|name| !known.contains(&name.as_str()));
    unknown.map_or(Ok(()), |name| Err(Error::Syntax(format!("Unknown property '{name}'"))))
}

/// Validates the options of a table, and returns the names of those without effect.
pub(crate) fn check_table(options: &Options) -> Result<Vec<String>> {
    check_known(options, &TABLE_OPTIONS.map(|option| option.0))?;
    for option in of_table(options) {
        match option? {
            ("cdc", _, Value::Bool(true)) => return Err(Error::unsupported("the table option cdc")),
            (GC_GRACE, _, Value::Int(..0)) => {
                return Err(Error::Configuration(format!("{GC_GRACE} must be greater than or equal to 0")));
            }
            _ => {}
        }
    }
    Ok(options.keys().filter(|name| !EFFECTIVE_OPTIONS.contains(&name.as_str())).cloned().collect())
}

/// Validates the options of a keyspace, and qualifies its strategy's class.
pub(crate) fn check_keyspace(options: &mut Options) -> Result<()> {
    check_known(options, &["replication", "durable_writes", "tier"])?;
    value(options, "durable_writes", &Type::Boolean, "true")?;
    value(options, "tier", &Type::Text, "")?;
    let Some(Json::String(class)) = options.get_mut("replication").and_then(|own| own.get_mut("class")) else {
        return Err(Error::Configuration("Missing replication strategy class".to_owned()));
    };
    *class = match class.trim_start_matches(STRATEGY_PACKAGE) {
        name @ ("SimpleStrategy" | "NetworkTopologyStrategy") => format!("{STRATEGY_PACKAGE}{name}"),
        name => return Err(Error::Configuration(format!("Unable to find replication strategy class '{name}'"))),
    };
    // Drivers parse every keyspace's factors when they connect.
    let is_simple = class.ends_with("SimpleStrategy");
    let replication = &options["replication"];
    let mut factors = replication.as_object().into_iter().flatten().filter(|(key, _)| key.as_str() != "class");
    let are_numbers = factors.all(|(_, factor)| factor.as_str().is_some_and(|factor| factor.parse::<u16>().is_ok()));
    if !are_numbers || is_simple && replication.get("replication_factor").is_none() {
        return Err(Error::Configuration("The replication factor is missing or is not a number".to_owned()));
    }
    Ok(())
}

pub(crate) fn replication(options: &Options) -> Value {
    let default = format!(r#"{{"class": "{STRATEGY_PACKAGE}SimpleStrategy", "replication_factor": "1"}}"#);
    value(options, "replication", &text_map(), &default).unwrap_or_default()
}

pub(crate) fn durable_writes(options: &Options) -> Value {
    value(options, "durable_writes", &Type::Boolean, "true").unwrap_or_default()
}

pub(crate) fn tier(options: &Options) -> Option<&str> {
    options.get("tier")?.as_str()
}
