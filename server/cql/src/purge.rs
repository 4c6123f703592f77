//! Removes expired cells from rows that outlive them, to free their space. Until then, CQL and SQL hide them when they
//! read. SQL's own expiry handles whole rows.
//!
//! The leader does this in a session of each table's owner, because the updates fire the owner's triggers.

use std::collections::BTreeMap;
use std::time::Instant;

use cairn_sql_access::{Mode, Session};
use cairn_sql_types::TypeId;

use crate::schema::{Origin, Table, cache};
use crate::server::LOGIN_INTERVAL;
use crate::sql::{Conditions, transact};
use crate::storage::{PURGE_AT, Store, convert, field_list};
use crate::{Result, Server, now_millis};

const BATCH_ROWS: usize = 100;
/// After this many batches, the next table has its turn.
const BATCHES_MAX: usize = 200;
const SETTINGS: &str = "SET cairn.restricted = on; SET lock_timeout = '1s'; SET statement_timeout = '10s'";

#[derive(Default)]
pub(crate) struct Purger {
    /// By role.
    sessions: BTreeMap<String, Session>,
    refused_logins: BTreeMap<String, Instant>,
}

impl Purger {
    /// Visits every table, and returns the first error.
    pub(crate) async fn run(&mut self, server: &Server) -> Result<()> {
        let schema = cache::refresh(server, false).await?;
        let tables = schema.keyspaces.values().flat_map(|keyspace| keyspace.tables.values());
        let tables: Vec<_> =
            tables.filter(|table| table.origin == Origin::Cql && server.schema.is_on_leader()).collect();
        self.sessions.retain(|role, session| !session.is_closed() && tables.iter().any(|table| table.owner == *role));
        self.refused_logins.retain(|_, at| at.elapsed() < LOGIN_INTERVAL);
        let mut outcome = Ok(());
        for table in tables {
            outcome = outcome.and(self.purge_table(server, table).await);
        }
        outcome
    }

    async fn purge_table(&mut self, server: &Server, table: &Table) -> Result<()> {
        if self.refused_logins.contains_key(&table.owner) {
            return Ok(());
        } else if !self.sessions.contains_key(&table.owner) {
            let mut session = server.log_in_as(&table.owner).await.inspect_err(|_| {
                self.refused_logins.insert(table.owner.clone(), Instant::now());
            })?;
            session.script(SETTINGS).await?;
            self.sessions.insert(table.owner.clone(), session);
        }
        let session = self.sessions.get_mut(&table.owner).expect("the session is open");
        for store in table.stores() {
            for _ in 0..BATCHES_MAX {
                if purge_batch(session, store).await? < BATCH_ROWS {
                    break;
                }
            }
        }
        Ok(())
    }
}

/// Returns the number of rows that it has found.
async fn purge_batch(session: &mut Session, store: &Store) -> Result<usize> {
    let mut due = Conditions::default();
    due.compare(PURGE_AT, "<=", TypeId::TIMESTAMPTZ, convert::timestamp(now_millis()));
    let key = field_list(store.key_fields());
    let sql = format!(
        "SELECT {key} FROM {}{} AND {PURGE_AT} IS NOT NULL ORDER BY {PURGE_AT} LIMIT {BATCH_ROWS}",
        store.name,
        due.clause()
    );
    let keys = store.run(session, sql, &due.parameters).await?;
    let rewrite = async |session: &mut Session| -> Result<usize> {
        for key in keys.iter() {
            if let Some(row) = store.lock(session, key).await? {
                store.update(session, key, &row, &[]).await?;
            }
        }
        Ok(keys.len())
    };
    transact(session, Mode::ReadWrite, rewrite).await
}
