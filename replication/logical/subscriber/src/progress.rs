//! The stored position of a subscription, which commits together with the rows.
//!
//! Each attempt takes the next worker number. A commit requires that number and an unchanged definition, and locks
//! both. So no earlier worker commits after a later one has read the position, or after ALTER SUBSCRIPTION.

use cairn_client::{Connection, Error, Result};

use crate::{Worker, sql};

/// The SQLSTATE with which a worker ends itself.
const SUPERSEDED: &str = "57000";

const LOCAL_PROGRESS: &str = "pg_subscriber.progress";
/// The table in which a subscription with `push = true` finds its position, in the database that it writes to.
pub const PUSHED_PROGRESS: &str = "cairn_read_only.progress";

/// The right to advance a subscription.
#[derive(Debug)]
pub struct Progress {
    table: &'static str,
    subscription: u32,
    version: i64,
    worker: i64,
    position: String,
}

impl Progress {
    /// Fences all earlier workers and reads the position. No transaction may be open.
    pub fn claim(worker: &Worker, connection: &mut Connection) -> Result<Self> {
        let progress = Self::claim_in(LOCAL_PROGRESS, worker, connection)?;
        let pid = sql::value(connection, "SELECT pg_backend_pid()", &[])?.parse().ok();
        worker.report(|status| status.pid = pid);
        Ok(progress)
    }

    /// Like [`Self::claim`], for a position that `target` stores. Its commits cannot lock the definition, so a worker may
    /// commit once more after ALTER SUBSCRIPTION. Dropping the table fences all workers.
    pub(crate) fn claim_pushed(worker: &Worker, local: &mut Connection, target: &mut Connection) -> Result<Self> {
        // A former leader fails here, and leaves its successor alone.
        local.execute("SET cairn.read_only = off")?;
        Self::claim(worker, local)?;
        Self::claim_in(PUSHED_PROGRESS, worker, target)
    }

    fn claim_in(table: &'static str, worker: &Worker, connection: &mut Connection) -> Result<Self> {
        let (subscription, version) = (worker.definition().oid, worker.definition().version);
        let mut progress = Self { table, subscription, version, worker: 0, position: String::new() };
        let claim = format!("UPDATE {table} SET worker = worker + 1 WHERE id = $1 RETURNING worker, position");
        let row = connection.transaction(|connection| {
            progress.lock_definition(connection)?;
            connection.query(&claim, &[&subscription])?.pop().ok_or_else(superseded)
        })?;
        (progress.worker, progress.position) = (row.try_get(0)?, row.try_get(1)?);
        Ok(progress)
    }

    /// Returns the committed position, which is empty at first.
    pub fn position(&self) -> &str {
        &self.position
    }

    /// Stores a position in the open transaction, and commits it.
    pub fn commit(&mut self, connection: &mut Connection, position: &str) -> Result<()> {
        self.lock_definition(connection)?;
        let store = format!("UPDATE {} SET position = $1 WHERE id = $2 AND worker = $3 AND position = $4", self.table);
        require_row(connection.execute_with(&store, &[&position, &self.subscription, &self.worker, &self.position])?)?;
        connection.execute("COMMIT")?;
        position.clone_into(&mut self.position);
        Ok(())
    }

    /// Commits the open transaction at the same position.
    pub fn commit_in_place(&self, connection: &mut Connection) -> Result<()> {
        self.lock(connection)?;
        connection.execute("COMMIT").map(drop)
    }

    /// Obtains the right to commit the open transaction at the same position.
    pub(crate) fn lock(&self, connection: &mut Connection) -> Result<()> {
        self.lock_definition(connection)?;
        let lock = format!("SELECT 1 FROM {} WHERE id = $1 AND worker = $2 FOR SHARE", self.table);
        require_row(connection.execute_with(&lock, &[&self.subscription, &self.worker])?)
    }

    fn lock_definition(&self, connection: &mut Connection) -> Result<()> {
        if self.table == PUSHED_PROGRESS {
            return Ok(());
        }
        let lock = "SELECT 1 FROM pg_subscriber.subscription WHERE id = $1 AND version = $2 FOR SHARE";
        require_row(connection.execute_with(lock, &[&self.subscription, &self.version])?)
    }
}

fn require_row(rows: u64) -> Result<()> {
    if rows == 1 { Ok(()) } else { Err(superseded()) }
}

fn superseded() -> Error {
    Error::new(SUPERSEDED, "the subscription was altered, or another worker has taken over")
}

pub(crate) fn is_superseded(error: &Error) -> bool {
    !error.is_from_server() && error.code() == SUPERSEDED
}
