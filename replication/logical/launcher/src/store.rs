//! Reads and writes the tables of `schema.sql`.

use std::rc::Rc;
use std::str::FromStr;
use std::time::SystemTime;

use cairn_sql_catalog::functions::OWNER;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_exec::auth::role_switch::RestrictedScope;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::NullClient;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::settings::assign::set_parameter;
use cairn_sql_plpgsql::spi;
use cairn_sql_types::{Datum, SqlError};
use cairn_subscriber::{Definition, Status};
use serde_json::json;

use crate::{Result, error};

fn is_installed(catalog: &Catalog) -> bool {
    cairn_sql_catalog::subscriptions::relation(catalog, "subscription").is_some()
}

/// Returns the databases that have ever had a subscription.
pub(crate) fn databases(core: &Core) -> Vec<Oid> {
    core.databases.borrow().iter().filter(|(_, found)| is_installed(&found.catalog())).map(|(oid, _)| *oid).collect()
}

/// Runs `work` in a transaction of the bootstrap superuser, whatever the defaults of the database are.
pub(crate) async fn in_transaction<T>(
    core: &Rc<Core>,
    database: Oid,
    work: impl AsyncFnOnce(&mut Backend) -> Result<T>,
) -> Result<T> {
    let settings = [
        ("application_name", "subscription launcher"),
        ("cairn.read_only", "off"),
        ("default_transaction_isolation", "read committed"),
        ("default_transaction_read_only", if core.site().can_write() { "off" } else { "on" }),
        ("search_path", "pg_catalog"),
        ("statement_timeout", "10s"),
    ];
    let mut backend = Box::new(Backend::open_internal(core, database, OWNER, &settings)?);
    spi::begin(&mut backend).await?;
    let done = work(&mut backend).await;
    spi::finish(&mut backend, done).await
}

/// Runs statements as a security-restricted operation of `role`, with settings that end with it.
pub(crate) async fn run_as(backend: &mut Backend, role: Oid, settings: &[(&str, &str)], script: &str) -> Result<()> {
    // The outer scope may change settings that `role` may not.
    let outer = RestrictedScope::enter(backend, OWNER);
    let mut done =
        settings.iter().try_for_each(|(name, value)| set_parameter(backend, name, Some(value), true, &mut NullClient));
    let inner = RestrictedScope::enter(backend, role);
    // The splitter assumes standard strings. With others, the script is one statement.
    let statements: Vec<&str> = match backend.settings.decoded().plain_escapes {
        true => vec![script],
        false => cairn_client::split_statements(script).collect(),
    };
    for statement in statements {
        if done.is_ok() {
            done = query::<0>(backend, statement, &[]).await.map(drop);
        }
    }
    inner.leave(backend);
    outer.leave(backend);
    done
}

/// Runs a statement whose parameters and columns have the type `text`. NULL is returned as the empty string.
pub(crate) async fn query<const N: usize>(
    backend: &mut Backend,
    sql: &str,
    params: &[&str],
) -> Result<Vec<[String; N]>> {
    let params: Vec<Datum> = params.iter().copied().map(Datum::text).collect();
    let rows = Box::pin(spi::query(backend, sql, &params)).await?.rows;
    let text = |value: &Datum| if let Datum::Text(text) = value { str::to_owned(text) } else { String::new() };
    Ok(rows.iter().map(|row| std::array::from_fn(|at| text(&row[at]))).collect())
}

fn corrupt<E>(_: E) -> SqlError {
    error(b"XX001", "invalid row in schema pg_subscriber")
}

fn parse<T: FromStr>(text: &str) -> Result<T> {
    text.parse().map_err(corrupt)
}

/// Reads the subscriptions of the backend's database.
pub(crate) async fn read_all(backend: &mut Backend) -> Result<Vec<Definition>> {
    if !is_installed(&backend.catalog()) {
        return Ok(Vec::new());
    }
    let sql = "SELECT id::text, version::text, name, owner::text, enabled::text, disable_on_error::text, connection, \
               publications::text, options::text, skip FROM pg_subscriber.subscription WHERE database = $1::text::oid";
    let (database, mut definitions) = (backend.database.oid.0.to_string(), Vec::new());
    for row in query(backend, sql, &[&database]).await? {
        let [oid, version, name, owner, enabled, disables, connection, publications, options, skip] = row;
        definitions.push(Definition {
            oid: parse(&oid)?,
            version: parse(&version)?,
            name,
            owner: parse(&owner)?,
            is_enabled: parse(&enabled)?,
            disables_on_error: parse(&disables)?,
            connection,
            publications: serde_json::from_str(&publications).map_err(corrupt)?,
            options: serde_json::from_str(&options).map_err(corrupt)?,
            skip: parse(&skip)?,
        });
    }
    Ok(definitions)
}

/// Stores a new subscription, and assigns its OID.
pub(crate) async fn insert(backend: &mut Backend, definition: &mut Definition) -> Result<()> {
    if !is_installed(&backend.catalog()) {
        let settings = [
            ("search_path", "pg_catalog"),
            ("default_table_access_method", "memtx"),
            ("standard_conforming_strings", "on"),
        ];
        run_as(backend, OWNER, &settings, include_str!("schema.sql")).await?;
    }
    let sql = "INSERT INTO pg_subscriber.subscription VALUES (pg_catalog.nextval('pg_subscriber.next_id'), \
               $1::text::oid, $2, 0, 0, false, false, '', '[]', '{}', '') RETURNING id::text";
    let database = backend.database.oid.0.to_string();
    let [id] = query::<1>(backend, sql, &[&database, &definition.name]).await?.pop().unwrap_or_default();
    definition.oid = parse(&id)?;
    query::<0>(backend, "INSERT INTO pg_subscriber.progress VALUES ($1::text::oid, 0, '')", &[&id]).await?;
    query::<0>(backend, "INSERT INTO pg_subscriber.status (id) VALUES ($1::text::oid)", &[&id]).await?;
    update(backend, definition).await
}

/// Stores a definition as the next version.
pub(crate) async fn update(backend: &mut Backend, definition: &Definition) -> Result<()> {
    let Definition { oid, version, name, owner, is_enabled, disables_on_error, connection, skip, .. } = definition;
    let sql = format!(
        "UPDATE pg_subscriber.subscription SET version = version + 1, owner = '{owner}', enabled = {is_enabled}, \
         disable_on_error = {disables_on_error}, skip = '{skip}', name = $1, connection = $2, \
         publications = $3::text::jsonb, options = $4::text::jsonb \
         WHERE id = '{oid}' AND version = {version} RETURNING 1"
    );
    let (publications, options) = (json!(definition.publications).to_string(), json!(definition.options).to_string());
    match query::<0>(backend, &sql, &[name, connection, &publications, &options]).await?.len() {
        0 => Err(error(b"40001", format!("subscription \"{name}\" was concurrently altered"))),
        _ => Ok(()),
    }
}

/// Replaces a subscription's tables, which are given by OID. Those that it already has keep their state.
pub(crate) async fn set_tables(backend: &mut Backend, id: u32, tables: &[String], copies: bool) -> Result<()> {
    let (id, tables) = (id.to_string(), format!("{{{}}}", tables.join(",")));
    let remove = "DELETE FROM pg_subscriber.relation WHERE id = $1::text::oid AND relid <> ALL ($2::text::oid[])";
    let add = "INSERT INTO pg_subscriber.relation (id, relid, state) \
               SELECT $1::text::oid, t, $3::text FROM pg_catalog.unnest($2::text::oid[]) t ON CONFLICT DO NOTHING";
    query::<0>(backend, remove, &[&id, &tables]).await?;
    query::<0>(backend, add, &[&id, &tables, if copies { "i" } else { "r" }]).await.map(drop)
}

/// Deletes what dropped subscriptions, and those of a template database, have left.
pub(crate) async fn delete_orphans(backend: &mut Backend) -> Result<()> {
    let database = backend.database.oid.0;
    let own = format!("SELECT id FROM pg_subscriber.subscription WHERE database = '{database}'");
    for table in ["subscription", "progress", "relation", "status", "baseline"] {
        query::<0>(backend, &format!("DELETE FROM pg_subscriber.{table} WHERE id NOT IN ({own})"), &[]).await?;
    }
    Ok(())
}

/// Reads the counters with which a new worker continues.
pub(crate) async fn read_status(backend: &mut Backend, id: u32) -> Result<Status> {
    let sql = "SELECT applied::text, rejected::text, apply_errors::text, copy_errors::text FROM pg_subscriber.status \
               WHERE id = $1::text::oid";
    let row = query::<4>(backend, sql, &[&id.to_string()]).await?.pop().unwrap_or_default();
    let [applied, rejected, apply_errors, copy_errors] = row.map(|count| count.parse::<u64>().unwrap_or(0));
    Ok(Status { applied, rejected, apply_errors, copy_errors, ..Status::default() })
}

pub(crate) async fn write_status(backend: &mut Backend, definition: &Definition, status: &Status) -> Result<()> {
    let sql = "UPDATE pg_subscriber.status SET version = $2, pid = $3, lag = $4, applied = $5, rejected = $6, \
               apply_errors = $7, copy_errors = $8, error = $9, sent_at = to_timestamp($10::float8), \
               received_at = to_timestamp($11::float8) WHERE id = $1";
    let count = |count: u64| Datum::Int8(count.try_into().unwrap_or(i64::MAX));
    let time = |time: Option<SystemTime>| {
        let since_epoch = time.and_then(|time| time.duration_since(SystemTime::UNIX_EPOCH).ok());
        since_epoch.map_or(Datum::Null, |time| Datum::Float8(time.as_secs_f64()))
    };
    let params = [
        Datum::Oid(definition.oid),
        Datum::Int8(definition.version),
        status.pid.map_or(Datum::Null, Datum::Int4),
        status.lag.map_or(Datum::Null, count),
        count(status.applied),
        count(status.rejected),
        count(status.apply_errors),
        count(status.copy_errors),
        status.error.as_deref().map_or(Datum::Null, Datum::text),
        time(status.sent_at),
        time(status.received_at),
    ];
    Box::pin(spi::query(backend, sql, &params)).await.map(drop)
}
