//! Commands about the server.

use crate::args::{Args, text};
use crate::error::{Result, ensure, wrong_arity};
use crate::keyspace::Keyspace;
use crate::reply::{OK, Reply};
use crate::settings::{self, Settings};
use crate::transaction::unix_time;
use crate::{glob, tracking};

/// The version whose behaviour is implemented. Clients choose their commands by it.
pub(crate) const REDIS_VERSION: &str = "7.0.15";

/// The handler of the commands that the connection runs itself. Of these, `MULTI` queues only `UNWATCH`, for which
/// `EXEC` has left nothing to do.
pub(super) async fn of_connection(_: &mut Keyspace, _: Args<'_>) -> Result<Reply> {
    Ok(OK)
}

pub(super) async fn ping(_: &mut Keyspace, args: Args<'_>) -> Result<Reply> {
    match args.rest {
        [] => Ok(Reply::status("PONG")),
        [message] => Ok(message.into()),
        _ => wrong_arity(args.command),
    }
}

pub(super) async fn time(_: &mut Keyspace, _: Args<'_>) -> Result<Reply> {
    let now = unix_time();
    Ok(Reply::pair(now.as_secs().to_string(), now.subsec_micros().to_string()))
}

pub(super) async fn role(_: &mut Keyspace, _: Args<'_>) -> Result<Reply> {
    Ok(Reply::Array(vec!["master".into(), Reply::Integer(0), Reply::Array(Vec::new())]))
}

/// An acknowledged write is already on a majority, so this returns at once how many followers such a majority has.
pub(super) async fn wait(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    args.integer()?;
    ensure(args.at_least(i64::MIN, "timeout is not an integer or out of range")? >= 0, "timeout is negative")?;
    let sql =
        "SELECT coalesce(min(greatest((replicas + arbiters) / 2 - arbiters, 0)), 0)::bigint FROM cairn_replicaset";
    Ok(db.sql.integer(sql, &[]).await?.into())
}

pub(super) async fn config(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let mut settings = if db.has_database(0).await? { settings::read(&mut db.sql).await? } else { Settings::default() };
    match (args.keyword().unwrap_or_default().as_str(), args.pairs()) {
        ("GET", _) if !args.rest.is_empty() => {
            settings.clients_max = db.server.clients.limit(&settings);
            let is_wanted = |name: &str| {
                args.rest
                    .iter()
                    .any(|pattern| glob::matches(text(pattern).to_ascii_lowercase().as_bytes(), name.as_bytes()))
            };
            Ok(Reply::map(
                settings
                    .values()
                    .into_iter()
                    .filter(|(name, _)| is_wanted(name))
                    .map(|(name, value)| (name, value.into())),
            ))
        }
        ("SET", Ok(pairs)) => {
            let pairs = pairs.iter().map(|[name, value]| (text(name).to_ascii_lowercase(), text(value)));
            pairs.clone().try_for_each(|(name, value)| settings.set(&name, &value))?;
            db.require_database(0)?;
            for (name, value) in pairs {
                let sql = "INSERT INTO redis.settings VALUES ($1, $2) ON CONFLICT (name) DO UPDATE SET value = $2";
                db.sql.execute(sql, &[&&*name, &&*value]).await?;
            }
            tracking::enforce_limit(&db.server, settings.tracked_keys_max);
            db.transaction.settings = Some(settings);
            Ok(OK)
        }
        ("RESETSTAT", _) if args.rest.is_empty() => {
            db.server.memory.evicted.set(0);
            db.server.memory.expired.set(0);
            db.server.stats.take();
            Ok(OK)
        }
        // `CONFIG SET` has already stored the settings.
        ("REWRITE", _) if args.rest.is_empty() => Ok(OK),
        (other, _) => args.bad_subcommand(other, &["GET", "RESETSTAT", "REWRITE", "SET"]),
    }
}
