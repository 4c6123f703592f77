//! Periodic work: reading the settings, removing expired keys, and eviction. Every instance with a listener does it.

use std::rc::Rc;
use std::time::{Duration, Instant};

use crate::error::Result;
use crate::keyspace::Keyspace;
use crate::sql::Time;
use crate::transaction::{Access, unix_time};
use crate::{Server, eviction, schema};

pub(crate) const INTERVAL: Duration = Duration::from_millis(500);
/// How many keys one transaction removes.
pub(crate) const BATCH_KEYS: usize = 128;

/// Works until a statement fails.
pub(crate) async fn run(server: &Rc<Server>) -> Result<()> {
    let mut db = Keyspace::new(server.open_admin().await?, server.clone(), Rc::default());
    let mut next_eviction = Instant::now();
    loop {
        let databases = schema::existing(&mut db.sql).await?;
        for &database in &databases {
            if !server.has_schema[usize::from(database)].get() && !schema::is_current(&mut db.sql, database).await? {
                server.create_database(database).await?;
            }
        }
        for (database, has_schema) in (0..).zip(&server.has_schema) {
            has_schema.set(databases.contains(&database));
        }
        if databases.contains(&0) {
            server.settings.load(&mut db.sql).await?;
        }
        for database in &databases {
            db.sql.database = *database;
            remove_expired(&mut db).await?;
        }
        if Instant::now() >= next_eviction {
            // Measuring reads all rows, so it gets at most a tenth of the time.
            let measuring = eviction::enforce_limit(&mut db, &databases).await?;
            next_eviction = Instant::now() + 10 * measuring;
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

async fn remove_expired(db: &mut Keyspace) -> Result<()> {
    let now = Time(unix_time().as_millis() as i64);
    let sql = "SELECT key FROM @.keys WHERE expires_at IS NOT NULL AND expires_at < $1 ORDER BY expires_at LIMIT 16384";
    loop {
        let (expired, mut removed) = (db.sql.query(sql, &[&now]).await?, 0);
        for batch in expired.chunks(BATCH_KEYS) {
            let remove = async |db: &mut Keyspace| {
                let mut removed = 0;
                for key in batch.iter().map(|row| row.bytes(0)) {
                    if db.sql.execute("DELETE FROM @.keys WHERE key = $1 AND expires_at < $2", &[&key, &now]).await? > 0
                    {
                        db.event('x', "expired", &key);
                        removed += 1;
                    }
                }
                Ok(removed)
            };
            removed += db.transact(Access::Write, remove).await?;
        }
        if removed < BATCH_KEYS {
            return Ok(());
        }
    }
}
