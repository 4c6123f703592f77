//! Queries about the source: its publications and its slot.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_client::{Config, Connection, Error, Result, quote_identifier};

use crate::options::Options;
use crate::{Definition, Lsn, Worker, sql};

/// A source that leaves a request unanswered for this long is taken to be gone.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(600);

/// Makes a connection give up when the worker stops or the source falls silent.
pub(crate) fn watched(mut connection: Connection, worker: &Worker) -> Result<Connection> {
    let is_stopped = worker.stop_signal();
    connection.set_interrupt(move |silence| is_stopped() || silence > SILENCE_MAX)?;
    Ok(connection)
}

pub(crate) fn connect(config: &Config) -> Result<Connection> {
    let failed = |error| Error::new("08006", format!("could not connect to the publisher: {error}"));
    let connection = Connection::connect(config).map_err(failed)?;
    match sql::major_version(&connection) {
        15.. => Ok(connection),
        _ => Err(Error::new("0A000", "subscribing to PostgreSQL before version 15 is not supported")),
    }
}

pub(crate) fn current_lsn(source: &mut Connection) -> Result<Lsn> {
    match sql::value(source, "SELECT pg_current_wal_lsn()", &[]) {
        Err(error) if error.code() == "55000" => sql::value(source, "SELECT pg_last_wal_replay_lsn()", &[])?.parse(),
        lsn => lsn?.parse(),
    }
}

/// What the publications send of one table.
pub struct Published {
    /// Quoted names.
    pub columns: Vec<String>,
    /// The union of the row filters.
    pub filter: Option<String>,
    /// Whether the table is partitioned. Any other table is read with ONLY.
    #[doc(hidden)]
    pub is_partitioned: bool,
    /// The columns that the source generates.
    pub(crate) generated: Vec<String>,
    /// Whether the table has a column that is not generated, published or not.
    pub(crate) stores_columns: bool,
}

fn quoted_names(json: &str) -> Result<Vec<String>> {
    let names: Vec<String> = serde_json::from_str(json).map_err(|it| Error::new("08P01", it.to_string()))?;
    Ok(names.iter().map(|name| quote_identifier(name)).collect())
}

/// Returns the published tables by their quoted names.
pub fn published_tables(source: &mut Connection, names: &[String]) -> Result<BTreeMap<String, Published>> {
    let known = sql::column(source, "SELECT pubname FROM pg_publication", &[])?;
    if let Some(name) = names.iter().find(|name| !known.contains(name)) {
        return Err(Error::new("42704", format!("publication \"{name}\" does not exist on the publisher")));
    }
    // Earlier versions may list generated columns, but never send them.
    let lists_only_sent = sql::major_version(source) >= 18;
    let query = format!(
        "SELECT t.schemaname, t.tablename, c.relkind, t.rowfilter, min(stored.attnum),
            coalesce(json_agg(a.attname) FILTER (WHERE a.attgenerated <> ''), '[]'),
            coalesce(json_agg(a.attname ORDER BY a.attnum) FILTER (WHERE a.attnum > 0), '[]')
        FROM pg_publication_tables t JOIN pg_namespace n ON n.nspname = t.schemaname
        JOIN pg_class c ON c.relnamespace = n.oid AND c.relname = t.tablename
        LEFT JOIN (SELECT attrelid, min(attnum) AS attnum FROM pg_attribute
            WHERE attnum > 0 AND NOT attisdropped AND attgenerated = '' GROUP BY 1) stored ON stored.attrelid = c.oid
        LEFT JOIN pg_attribute a ON a.attrelid = c.oid AND a.attname = ANY (t.attnames) AND NOT a.attisdropped
            AND (a.attgenerated = '' OR {lists_only_sent})
        WHERE t.pubname IN ({}) GROUP BY t.pubname, 1, 2, 3, 4",
        sql::literals(names)
    );
    let mut tables = BTreeMap::<String, Published>::new();
    for [schema, name, kind, filter, stored, generated, columns] in sql::rows(source, &query, &[])? {
        let (columns, generated) = (quoted_names(&columns)?, quoted_names(&generated)?);
        let (name, mut filter) = (sql::qualified(&schema, &name), (!filter.is_empty()).then(|| format!("({filter})")));
        if let Some(other) = tables.remove(&name) {
            if other.columns != columns {
                let message = format!("cannot use different column lists for table {name} in different publications");
                return Err(Error::new("0A000", message));
            }
            filter = filter.zip(other.filter).map(|(own, other)| format!("{own} OR {other}"));
        }
        tables.insert(
            name,
            Published { columns, filter, is_partitioned: kind == "p", generated, stores_columns: !stored.is_empty() },
        );
    }
    // If another publication sends a partition through its ancestor, copying both would double the rows.
    let roots: Vec<String> = tables.iter().filter(|(_, it)| it.is_partitioned).map(|(name, _)| name.clone()).collect();
    let partitions = "SELECT n.nspname, c.relname FROM pg_partition_tree($1::text::regclass) t
        JOIN pg_class c ON c.oid = t.relid JOIN pg_namespace n ON n.oid = c.relnamespace WHERE t.level > 0";
    for root in roots {
        for [schema, name] in sql::rows(source, partitions, &[&root])? {
            tables.remove(&sql::qualified(&schema, &name));
        }
    }
    Ok(tables)
}

/// Fails unless the slot still has all changes after `position`. Returns the position at which the stream continues.
pub(crate) fn check_slot(source: &mut Connection, definition: &Definition, slot: &str, position: Lsn) -> Result<Lsn> {
    let remedy = "Drop the subscription, empty its tables and create it again.";
    let failed = |code, problem: &str| Error::new(code, format!("replication slot \"{slot}\" {problem}"));
    let query = "SELECT confirmed_flush_lsn, wal_status FROM pg_replication_slots WHERE slot_name = $1";
    let confirmed: Lsn = match sql::rows(source, query, &[slot])?.pop() {
        None => {
            let error = failed("42704", "does not exist on the publisher").with_hint(remedy);
            return Err(match definition.options.get("max_retained_wal").filter(|limit| *limit != "-1") {
                Some(limit) => error.with_detail(format!(
                    "A failing subscription drops its slot beyond max_retained_wal ({limit}), and logs that."
                )),
                None => error,
            });
        }
        Some([_, status]) if status == "lost" => return Err(failed("55000", "has been invalidated").with_hint(remedy)),
        Some([confirmed, _]) => confirmed.parse()?,
    };
    if position != Lsn(0) && confirmed > position && confirmed != definition.skip {
        let skip = skip_command(definition, confirmed);
        return Err(failed("55000", &format!("no longer has the changes from {position} to {confirmed}"))
            .with_detail("The slot was recreated or read by another consumer, or this database was restored.")
            .with_hint(format!("{remedy} To go on without these changes, run {skip}.")));
    }
    if position > current_lsn(source)? {
        let error = failed("55000", &format!("belongs to a publisher that has not reached position {position}"));
        return Err(error.with_detail("The publisher was replaced or restored.").with_hint(remedy));
    }
    Ok(confirmed.max(position))
}

/// Drops the slot of a subscription that has failed, if it retains more than `max_retained_wal`. The subscription cannot
/// continue then, but the source's disk does not fill.
pub(crate) fn limit_retained_wal(worker: &Worker, options: &Options) -> Result<()> {
    let Some(limit) = options.retained_wal_max else { return Ok(()) };
    let (mut source, slot) = (watched(connect(&options.source)?, worker)?, options.slot()?);
    let query = "SELECT restart_lsn FROM pg_replication_slots WHERE slot_name = $1 AND restart_lsn IS NOT NULL";
    let Some(restart) = sql::column(&mut source, query, &[slot])?.pop() else { return Ok(()) };
    let retained = current_lsn(&mut source)?.0.saturating_sub(restart.parse::<Lsn>()?.0);
    if retained > limit {
        sql::column(&mut source, "SELECT pg_drop_replication_slot($1)", &[slot])?;
        let subscription = worker.definition().name.as_str();
        tracing::warn!(subscription, slot, retained, "dropped a replication slot that exceeds max_retained_wal");
    }
    Ok(())
}

pub(crate) fn skip_command(definition: &Definition, lsn: Lsn) -> String {
    format!("ALTER SUBSCRIPTION {} SKIP (lsn = '{lsn}')", quote_identifier(&definition.name))
}

/// Fails if both sessions are in the same database. Only then does one see the other's advisory lock.
pub(crate) fn check_distinct(source: &mut Connection, local: &mut Connection) -> Result<()> {
    let lock = format!("SELECT pg_try_advisory_xact_lock({})", rand::random::<u64>() >> 1);
    match local.transaction(|local| local.execute(&lock).and_then(|_| sql::value(source, &lock, &[])))?.as_str() {
        "t" => Ok(()),
        _ => Err(Error::new("42P17", "a database cannot subscribe to itself")
            .with_detail("Each applied change would be published and applied again.")),
    }
}
