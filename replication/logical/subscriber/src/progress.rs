//! The stored position of a subscription, which commits together with the rows.
//!
//! Each attempt takes the next worker number. A commit requires that number and an unchanged definition, and locks
//! both. So no earlier worker commits after a later one has read the position, or after ALTER SUBSCRIPTION.

use cairn_client::{Connection, Error, Result};

use crate::{Worker, sql};

/// The SQLSTATE with which a worker ends itself.
const SUPERSEDED: &str = "57000";

/// The right to advance a subscription.
#[derive(Debug)]
pub struct Progress {
    subscription: u32,
    version: i64,
    worker: i64,
    position: String,
}

impl Progress {
    /// Fences all earlier workers and reads the position. No transaction may be open.
    pub fn claim(worker: &Worker, connection: &mut Connection) -> Result<Self> {
        let (subscription, version) = (worker.definition().oid, worker.definition().version);
        let mut progress = Self { subscription, version, worker: 0, position: String::new() };
        let claim = "UPDATE pg_subscriber.progress SET worker = worker + 1 WHERE id = $1 RETURNING worker, position";
        let row = connection.transaction(|connection| {
            progress.lock_definition(connection)?;
            connection.query(claim, &[&subscription])?.pop().ok_or_else(superseded)
        })?;
        (progress.worker, progress.position) = (row.try_get(0)?, row.try_get(1)?);
        let pid = sql::value(connection, "SELECT pg_backend_pid()", &[])?.parse().ok();
        worker.report(|status| status.pid = pid);
        Ok(progress)
    }

    /// Returns the committed position, which is empty at first.
    pub fn position(&self) -> &str {
        &self.position
    }

    /// Stores a position in the open transaction, and commits it.
    pub fn commit(&mut self, connection: &mut Connection, position: &str) -> Result<()> {
        self.lock_definition(connection)?;
        let store = "UPDATE pg_subscriber.progress SET position = $1 WHERE id = $2 AND worker = $3 AND position = $4";
        require_row(connection.execute_with(store, &[&position, &self.subscription, &self.worker, &self.position])?)?;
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
        let lock = "SELECT 1 FROM pg_subscriber.progress WHERE id = $1 AND worker = $2 FOR SHARE";
        require_row(connection.execute_with(lock, &[&self.subscription, &self.worker])?)
    }

    fn lock_definition(&self, connection: &mut Connection) -> Result<()> {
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
