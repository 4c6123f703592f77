//! Periodic work: reading the settings, removing expired keys and unused nodes, packing what SQL has written, and
//! eviction. Every instance with a listener does it. It skips locked keys.

use std::rc::Rc;
use std::time::{Duration, Instant};

use crate::error::{Error, Result};
use crate::keyspace::Keyspace;
use crate::sql::{Row, Time};
use crate::transaction::{Access, Wait, unix_time};
use crate::{Server, eviction, schema, store};

pub(crate) const INTERVAL: Duration = Duration::from_millis(500);
/// Packing can make a serializable SQL writer fail, so it is rare unless readers meet many edits.
const PACKING_INTERVAL: Duration = Duration::from_secs(60);
/// How many keys one transaction removes.
pub(crate) const BATCH_KEYS: usize = 128;

/// Works until a statement fails.
pub(crate) async fn run(server: &Rc<Server>) -> Result<()> {
    let mut db = Keyspace::new(server.open_admin().await?, server.clone(), Rc::default());
    let mut last_packing = Instant::now();
    loop {
        let (existing, mut databases) = (schema::existing(&mut db.sql).await?, Vec::new());
        for (database, has_schema) in (0..).zip(&server.has_schema) {
            if !existing.contains(&database) {
                has_schema.set(false);
            } else if server.open_database(database).await? {
                databases.push(database);
            }
        }
        if databases.contains(&0) {
            server.settings.load(&mut db.sql).await?;
        }
        server.shared_queues.is_distributed.set(schema::is_distributed(&mut db.sql).await?);
        server.watches.prune();
        let next_round = Instant::now() + INTERVAL;
        let mut is_busy = true;
        while std::mem::take(&mut is_busy) && Instant::now() < next_round {
            let packs = server.needs_packing.take() || last_packing.elapsed() > PACKING_INTERVAL;
            for database in &databases {
                db.sql.database = *database;
                is_busy |= remove_expired(&mut db).await? | remove_nodes(&mut db).await?;
                if packs && pack_edited(&mut db).await? {
                    server.needs_packing.set(true);
                    is_busy = true;
                }
            }
            if packs {
                last_packing = Instant::now();
            }
        }
        eviction::enforce_limit(server, true).await?;
        tokio::time::sleep_until(next_round.into()).await;
    }
}

/// Like the other steps, this returns whether it may have more to do.
async fn remove_expired(db: &mut Keyspace) -> Result<bool> {
    let sql = "SELECT key FROM @.keys WHERE expires_at IS NOT NULL AND expires_at < $1 ORDER BY expires_at LIMIT 16384";
    let keys = db.sql.query(sql, &[&Time(unix_time().as_millis() as i64)]).await?;
    Ok(visit(db, &keys).await? >= BATCH_KEYS)
}

async fn pack_edited(db: &mut Keyspace) -> Result<bool> {
    let mut keys = db.sql.query("SELECT key FROM @.edits ORDER BY key LIMIT 4096", &[]).await?;
    let is_full = keys.len() == 4096;
    keys.dedup_by(|key, previous| key.slice(0) == previous.slice(0));
    Ok(visit(db, &keys).await? > 0 && is_full)
}

/// Reads keys as a writer, which packs them and removes those that have expired. Returns how many rows it found. A key
/// that is locked or damaged must not hold up the others.
async fn visit(db: &mut Keyspace, keys: &[Row]) -> Result<usize> {
    let (mut batches, mut total): (Vec<_>, _) = (keys.chunks(BATCH_KEYS).rev().collect(), 0);
    while let Some(batch) = batches.pop() {
        let work = async |db: &mut Keyspace| {
            let mut found = 0;
            for row in batch {
                let key = store::whole_key(db, row.bytes(0)).await?;
                found += usize::from(db.peek(&key).await?.is_some());
            }
            Ok(found + db.transaction.expired as usize)
        };
        match db.transact_unconfirmed(Access::Write, Wait::Never, work).await {
            Err(Error::Sql { .. }) if batch.len() > 1 => batches.extend(batch.chunks(1)),
            Err(Error::Sql { message, .. }) => tracing::debug!("maintenance skips a Redis key: {message}"),
            found => total += found?,
        }
    }
    db.sql.confirm().await.map(|()| total)
}

/// Deletes some nodes of deleted keys. No command uses them any more, so each statement commits alone.
async fn remove_nodes(db: &mut Keyspace) -> Result<bool> {
    let collections = db.sql.query("SELECT origin, collection FROM @.garbage LIMIT 256", &[]).await?;
    for row in &collections {
        let (origin, collection) = (&row.bytes(0), &row.integer(1));
        let sql = "SELECT node FROM @.nodes WHERE origin = $1 AND collection = $2 ORDER BY node OFFSET 512 LIMIT 1";
        let kept = db.sql.first(sql, &[origin, collection]).await?.map(|row| row.integer(0));
        let sql = "DELETE FROM @.nodes WHERE origin = $1 AND collection = $2 AND node < $3";
        db.sql.execute(sql, &[origin, collection, &kept.unwrap_or(i64::MAX)]).await?;
        if kept.is_none() {
            db.sql
                .execute("DELETE FROM @.garbage WHERE origin = $1 AND collection = $2", &[origin, collection])
                .await?;
        }
    }
    db.sql.confirm().await.map(|()| !collections.is_empty())
}
