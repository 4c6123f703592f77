//! Consumer groups: their rows and `XGROUP`.

use bytes::Bytes;

use super::stream_id::{self, StreamId};
use super::streams::Stream;
use crate::args::{Args, text};
use crate::error::{Error, Result, ensure, fail};
use crate::keyspace::{Entry, Keyspace, Kind};
use crate::reply::{OK, Reply};
use crate::sql::{Param, Row, Time};
use crate::store::stored_key;

pub(super) struct Group {
    pub(super) stream: Stream,
    stored_key: Bytes,
    pub(super) name: Bytes,
    /// The last entry that was delivered.
    pub(super) last_id: StreamId,
    /// How many entries were ever added up to that one, if it is known.
    pub(super) entries_read: Option<i64>,
}

/// An entry that was delivered but not acknowledged.
pub(super) struct Pending {
    pub(super) id: StreamId,
    pub(super) consumer: Bytes,
    pub(super) delivered_at: i64,
    pub(super) deliveries: i64,
}

pub(super) fn missing(key: &[u8], group: &[u8], context: &str) -> Error {
    Error::Command(format!("NOGROUP No such key '{}' or consumer group '{}'{context}", text(key), text(group)))
}

pub(super) fn missing_in_stream(key: &[u8], group: &[u8]) -> Error {
    Error::Command(format!("NOGROUP No such consumer group '{}' for key name '{}'", text(group), text(key)))
}

impl Group {
    pub(super) async fn find(db: &mut Keyspace, key: &Bytes, name: &Bytes) -> Result<Option<Self>> {
        let Some(stream) = Stream::find(db, key).await? else { return Ok(None) };
        let sql = "SELECT last_id, coalesce(entries_read, -1) FROM @.stream_group WHERE key = $1 AND group_name = $2";
        let stored_key = stored_key(key).into_owned();
        let Some(row) = db.sql.first(sql, &[&stored_key, name]).await? else { return Ok(None) };
        let entries_read = Some(row.integer(1)).filter(|read| *read >= 0);
        Ok(Some(Self { stream, stored_key, name: name.clone(), last_id: row.stream_id(0), entries_read }))
    }

    pub(super) async fn require(db: &mut Keyspace, key: &Bytes, name: &Bytes) -> Result<Self> {
        Self::find(db, key, name).await?.ok_or_else(|| missing(key, name, ""))
    }

    /// Returns the parameters of a statement that has the key as `$1` and the group as `$2`.
    pub(super) fn params<'a>(&'a self, others: &[&'a dyn Param]) -> Vec<&'a dyn Param> {
        [&[&self.stored_key as &dyn Param, &self.name], others].concat()
    }

    pub(super) fn set_position(&self, db: &mut Keyspace, id: StreamId, entries_read: Option<i64>) {
        let sql = "UPDATE @.stream_group SET last_id = $3, entries_read = $4 WHERE key = $1 AND group_name = $2";
        db.sql.queue(sql, &self.params(&[&id, &entries_read]));
    }

    async fn create_consumer(&self, db: &mut Keyspace, consumer: &Bytes) -> Result<bool> {
        let sql = "INSERT INTO @.stream_consumer VALUES ($1, $2, $3, $4) ON CONFLICT DO NOTHING";
        let is_new = db.sql.execute(sql, &self.params(&[consumer, &Time(db.now())])).await? > 0;
        if is_new {
            db.event('t', "xgroup-createconsumer", &self.stream.entry.key);
        }
        Ok(is_new)
    }

    /// Creates a consumer, or resets its idle time.
    pub(super) async fn see_consumer(&self, db: &mut Keyspace, consumer: &Bytes) -> Result<()> {
        if !self.create_consumer(db, consumer).await? {
            let sql = "UPDATE @.stream_consumer SET seen_at = $4 WHERE key = $1 AND group_name = $2 AND consumer = $3";
            db.sql.queue(sql, &self.params(&[consumer, &Time(db.now())]));
        }
        Ok(())
    }

    /// Returns the pending entries between two IDs, inclusive, that have been idle for at least `idle` milliseconds.
    pub(super) async fn pending(
        &self,
        db: &mut Keyspace,
        (low, high): (StreamId, StreamId),
        consumer: Option<&Bytes>,
        idle: i64,
        limit: i64,
    ) -> Result<Vec<Pending>> {
        let sql = "SELECT id, consumer, delivered_at, deliveries FROM @.stream_pending \
                   WHERE key = $1 AND group_name = $2 AND id >= $3 AND id <= $4 \
                   AND ($5 IS NULL OR consumer = $5) AND delivered_at <= $6 ORDER BY id LIMIT $7";
        let latest = Time(if idle > 0 { db.now() - idle } else { Time::MAX });
        let rows = db.sql.query(sql, &self.params(&[&low, &high, &consumer.cloned(), &latest, &limit])).await?;
        let pending = |row: &Row| Pending {
            id: row.stream_id(0),
            consumer: row.bytes(1),
            delivered_at: row.time(2).unwrap_or(0),
            deliveries: row.integer(3),
        };
        Ok(rows.iter().map(pending).collect())
    }

    pub(super) async fn save_pending(&self, db: &mut Keyspace, pending: &Pending) -> Result<()> {
        let sql = "INSERT INTO @.stream_pending VALUES ($1, $2, $3, $4, $5, $6) \
                   ON CONFLICT (key, group_name, id) DO UPDATE SET consumer = $4, delivered_at = $5, deliveries = $6";
        db.sql.queue(
            sql,
            &self.params(&[&pending.id, &pending.consumer, &Time(pending.delivered_at), &pending.deliveries]),
        );
        db.sql.flush_if_full().await
    }

    /// Returns 1 if the entry was pending, and otherwise 0.
    pub(super) async fn acknowledge(&self, db: &mut Keyspace, id: StreamId) -> Result<i64> {
        db.sql
            .execute(
                "DELETE FROM @.stream_pending WHERE key = $1 AND group_name = $2 AND id = $3",
                &self.params(&[&id]),
            )
            .await
    }
}

/// Checks the subcommand and its arity. Inside `MULTI`, an error here discards the transaction.
pub(super) fn check_xgroup(mut args: Args<'_>) -> Result<()> {
    match (args.keyword().unwrap_or_default().as_str(), args.rest.len()) {
        ("CREATE" | "SETID", 3..) | ("DESTROY", 2) | ("CREATECONSUMER" | "DELCONSUMER", 3) => Ok(()),
        (action, _) => args.bad_subcommand(action, &["CREATE", "SETID", "DESTROY", "CREATECONSUMER", "DELCONSUMER"]),
    }
}

pub(super) async fn xgroup(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let given = crate::args::text(args.next()?);
    let action = &*given.to_ascii_uppercase();
    let (key, name, operand) = (args.next()?, args.next()?, &args.optional().cloned().unwrap_or_default());
    let (mut creates_stream, mut entries_read) = (false, -1);
    while let Some(option) = args.keyword() {
        match option.as_str() {
            "MKSTREAM" if action == "CREATE" => creates_stream = true,
            "ENTRIESREAD" if !args.rest.is_empty() => entries_read = args.integer()?,
            _ => {
                return fail(format!(
                    "unknown subcommand or wrong number of arguments for '{given}'. Try XGROUP HELP."
                ));
            }
        }
    }
    ensure(entries_read >= -1, "value for ENTRIESREAD must be positive or -1")?;
    let entries_read = (entries_read >= 0).then_some(entries_read);
    let last_id = Stream::find(db, key).await?.map(|stream| stream.last_id);
    let no_stream = "The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the \
                     MKSTREAM option to create an empty stream automatically.";
    ensure(last_id.is_some() || creates_stream, no_stream)?;
    let id = match &operand[..] {
        b"$" => Ok(last_id.unwrap_or(0)),
        b"-" | b"+" if action == "SETID" => stream_id::parse_start(operand),
        id => stream_id::parse(id),
    };
    let stored = &*stored_key(key);
    let reply = match (action, Group::find(db, key, name).await?) {
        ("CREATE", Some(_)) => {
            return id.and(Err(Error::Command("BUSYGROUP Consumer Group name already exists".to_owned())));
        }
        ("CREATE", None) => {
            let id = id?;
            db.require_database(db.sql.database)?;
            if last_id.is_none() {
                db.create(Entry::new(key, Kind::Stream));
            }
            db.sql.queue("INSERT INTO @.stream_group VALUES ($1, $2, $3, $4)", &[stored, name, &id, &entries_read]);
            OK
        }
        ("DESTROY", None) => return Ok(false.into()),
        (_, None) => return Err(missing_in_stream(key, name)),
        ("DESTROY", _) => db
            .sql
            .execute("DELETE FROM @.stream_group WHERE key = $1 AND group_name = $2", &[stored, name])
            .await?
            .into(),
        ("SETID", Some(group)) => {
            group.set_position(db, id?, entries_read);
            OK
        }
        ("CREATECONSUMER", Some(group)) => return Ok(group.create_consumer(db, operand).await?.into()),
        _ => {
            let delete = |table| format!("DELETE FROM @.{table} WHERE key = $1 AND group_name = $2 AND consumer = $3");
            if db.sql.execute(&delete("stream_consumer"), &[stored, name, operand]).await? == 0 {
                return Ok(Reply::Integer(0));
            }
            db.sql.execute(&delete("stream_pending"), &[stored, name, operand]).await?.into()
        }
    };
    db.event('t', &format!("xgroup-{}", action.to_ascii_lowercase()), key);
    db.signal_ready(key);
    Ok(reply)
}
