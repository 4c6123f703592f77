//! Runs commands in a transaction, and repeats it after a conflict.

use std::time::{Duration, SystemTime};

use crate::clock::Clock;
use crate::error::{Error, Result};
use crate::keyspace::Keyspace;
use crate::notifications::Outbox;
use crate::settings::Settings;

const ATTEMPTS_MAX: u64 = 200;

/// The kind of transaction that a command needs, from the cheapest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) enum Access {
    /// No transaction block, because there is at most one statement.
    #[default]
    Single,
    Read,
    Write,
}

/// The state of one attempt.
#[derive(Default)]
pub(crate) struct Transaction {
    pub(crate) access: Access,
    pub(crate) clock: Clock,
    pub(crate) outbox: Outbox,
    /// The result of `CONFIG SET`, which applies at commit.
    pub(crate) settings: Option<Settings>,
    pub(crate) in_script: bool,
}

pub(crate) fn unix_time() -> Duration {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}

impl Keyspace {
    /// Runs `work` and commits. One of Redis's own errors is returned after the commit, and any other after a rollback.
    pub(crate) async fn transact<T>(
        &mut self,
        access: Access,
        mut work: impl AsyncFnMut(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let (database, mut attempts) = (self.sql.database, 0);
        loop {
            self.begin(access, attempts);
            let error = match work(self).await {
                result @ (Ok(_) | Err(Error::Command(_) | Error::Blocked(_))) => match self.commit().await {
                    Ok(()) => return result,
                    Err(error) => error,
                },
                Err(error) => error,
            };
            self.sql.database = database;
            self.sql.rollback().await?;
            attempts += 1;
            // A unique violation means that another transaction has created the same key.
            let is_conflict = matches!(error.state(), "40001" | "40P01" | "23505");
            match error {
                Error::MissingDatabase(missing) => Box::pin(self.server.create_database(missing)).await?,
                _ if !is_conflict || attempts >= ATTEMPTS_MAX => return Err(error),
                _ if attempts > 3 => {
                    tokio::time::sleep(Duration::from_millis(rand::random_range(0..attempts.min(20)))).await
                }
                _ => {}
            }
        }
    }

    /// Writers share an advisory lock. One that keeps losing conflicts takes it exclusively, and so cannot starve.
    fn begin(&mut self, access: Access, attempts: u64) {
        self.transaction = Transaction { access, clock: Clock::start(), ..Transaction::default() };
        self.sql.quota.begin_transaction();
        if access != Access::Single {
            self.sql.begin(access == Access::Read);
        }
        if access == Access::Write {
            let lock = match attempts {
                0..2 => "SELECT pg_advisory_xact_lock_shared(hashtext('redis'), 2)",
                _ => "SELECT pg_advisory_xact_lock(hashtext('redis'), 2)",
            };
            self.sql.queue(lock, &[]);
        }
    }

    async fn commit(&mut self) -> Result<()> {
        std::mem::take(&mut self.transaction.outbox).send(&mut self.sql).await?;
        self.transaction.clock.restart_expiries(&mut self.sql).await?;
        self.sql.commit().await?;
        self.client.database.set(self.sql.database);
        if let Some(settings) = self.transaction.settings.take() {
            self.server.settings.replace(settings);
        }
        Ok(())
    }
}
