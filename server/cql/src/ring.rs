//! The token ring, with which drivers send a statement to the leader of its partition's shard. An outdated ring only
//! costs round trips, because every instance serves every key.

use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};

use cairn_base::key_hash::last_token;
use cairn_sql_access::Session;

use crate::sql::{query, text};
use crate::{Result, Server};

/// Finding the leaders takes a request to every replica set.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);
/// A cluster has one ring. The tables of a tier have equal bucket maps, so the oldest table stands for all.
const OLDEST_TABLE: &str =
    "SELECT c.oid::text FROM pg_class c WHERE 'distribution_hash=cassandra' = ANY (reloptions) ORDER BY c.oid LIMIT 1";
const RANGES: &str = "SELECT leader, last_bucket::text FROM cairn_shard_map($1::oid::regclass) m \
                      JOIN cairn_replicaset r ON r.name = m.replicaset WHERE leader IS NOT NULL";

#[derive(Default)]
pub(crate) struct Ring {
    /// The instance and the last token of each range.
    ranges: RefCell<Vec<(String, i64)>>,
    /// The schema version and the time of the last refresh.
    refreshed: Cell<Option<(Option<u128>, Instant)>>,
}

impl Ring {
    /// Returns an instance's tokens. They are few, because clients that export a table scan it once for each.
    pub(crate) fn tokens(&self, instance: &str, id: u128) -> Vec<i64> {
        let ranges = self.ranges.borrow();
        let own: Vec<_> = ranges.iter().filter(|(owner, _)| owner == instance).map(|(_, token)| *token).collect();
        match (own.is_empty(), ranges.is_empty()) {
            (false, _) => own,
            // Drivers ignore an instance without tokens, so it gets a negligible range.
            (true, false) => vec![i64::MIN + 1 + i64::from(id as u32)],
            (true, true) => vec![id as i64],
        }
    }

    /// Reads the ranges if the schema has changed or they are old.
    pub(crate) async fn refresh(&self, server: &Server, version: Option<u128>) -> Result<()> {
        if self.refreshed.get().is_some_and(|(known, at)| known == version && at.elapsed() < REFRESH_INTERVAL) {
            return Ok(());
        }
        let find = async |admin: &mut Session| -> Result<Option<String>> {
            Ok(query(admin, OLDEST_TABLE, &[]).await?.first().map(|row| text(&row[0]).to_owned()))
        };
        let mut ranges = Vec::new();
        if let Some(table) = server.with_admin(find).await? {
            // A silent replica set must not block the shared session.
            let mut session = server.log_in_as(&server.options.superuser).await?;
            for row in query(&mut session, RANGES, &[table.as_str()]).await?.iter() {
                ranges.extend(text(&row[1]).parse().ok().map(|bucket| (text(&row[0]).to_owned(), last_token(bucket))));
            }
        }
        self.ranges.replace(ranges);
        self.refreshed.set(Some((version, Instant::now())));
        Ok(())
    }
}
