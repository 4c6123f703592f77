//! Runs commands in a transaction, and repeats it after a conflict.
//!
//! A transaction waits only for its first key, so that it holds no lock while it waits. If a later key is locked, it
//! starts again with that key. One that keeps losing locks all its keys in order, and so cannot starve.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use cairn_sql_access::Retry;

use crate::awaited_keys::{self, CreatedKey};
use crate::clock::Clock;
use crate::error::{Error, Result};
use crate::eviction::Usage;
use crate::keyspace::Keyspace;
use crate::notifications::{self, Outbox};
use crate::settings::Settings;
use crate::waiters::{self, Served};

/// After this many conflicts, a transaction waits for every lock.
const CONFLICTS_BEFORE_ORDERED_LOCKS: u32 = 4;
pub(crate) const LOCK_NOT_AVAILABLE: &str = "55P03";

/// The kind of transaction that a command needs, from the cheapest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) enum Access {
    /// No transaction block, because there is at most one statement.
    #[default]
    Single,
    Read,
    Write,
}

/// Which locked keys a transaction waits for. Any other makes it fail with [`LOCK_NOT_AVAILABLE`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wait {
    Never,
    ForFirstKey,
    ForAnyKey,
}

/// The state of one attempt. A key is listed with its database.
#[derive(Default)]
pub(crate) struct Transaction {
    pub(crate) access: Access,
    pub(crate) clock: Clock,
    pub(crate) outbox: Outbox,
    /// The result of `CONFIG SET`, which applies at commit.
    pub(crate) settings: Option<Settings>,
    pub(crate) in_script: bool,
    /// How many earlier attempts have lost a conflict.
    pub(crate) conflicts: u32,
    /// The key that another transaction had locked.
    pub(crate) contended: Option<(u8, Bytes)>,
    pub(crate) created: Vec<CreatedKey>,
    /// The keys on which blocked clients may now succeed.
    pub(crate) ready: Vec<(u8, Bytes)>,
    pub(crate) served: Served,
    /// The key for which a blocked command is about to run.
    pub(crate) served_key: Option<Bytes>,
    pub(crate) expired: u64,
    pub(crate) has_flushed: bool,
    /// The change of each database's size.
    growth: Vec<(u8, Usage)>,
    waits_left: u32,
}

impl Transaction {
    /// Returns whether the transaction may wait for the key that it locks next.
    pub(crate) fn take_wait(&mut self) -> bool {
        self.waits_left.checked_sub(1).inspect(|left| self.waits_left = *left).is_some()
    }

    pub(crate) fn can_wait(&self) -> bool {
        self.waits_left > 0
    }

    /// Repeats the command in a transaction block if it has none, because it needs a second statement.
    pub(crate) fn require_snapshot(&self) -> Result<()> {
        if self.access == Access::Single { Err(Error::Restart) } else { Ok(()) }
    }

    pub(crate) fn count(&mut self, database: u8, change: Usage) {
        match self.growth.iter_mut().find(|(counted, _)| *counted == database) {
            Some((_, total)) => *total = *total + change,
            None => self.growth.push((database, change)),
        }
    }
}

pub(crate) fn unix_time() -> Duration {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}

impl Keyspace {
    /// Runs `work`, commits, and waits until the result may be sent. One of Redis's own errors is returned after the
    /// commit, and any other after a rollback.
    pub(crate) async fn transact<T>(
        &mut self,
        access: Access,
        work: impl AsyncFnMut(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let result = self.transact_unconfirmed(access, Wait::ForAnyKey, work).await;
        self.sql.confirm().await.and(result)
    }

    /// Like [`Self::transact`], but the caller must call `confirm` before it sends the result.
    pub(crate) async fn transact_unconfirmed<T>(
        &mut self,
        mut access: Access,
        wait: Wait,
        mut work: impl AsyncFnMut(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let (database, client) = (self.sql.database, self.client.clone());
        awaited_keys::wait_for_acknowledgement(&self.server, &client).await;
        let mut attempts =
            Attempts { wait, conflicts: 0, first_keys: Vec::new(), spans_shards: false, retry: Retry::default() };
        loop {
            let result = match self.begin(access, &attempts).await {
                Ok(()) => work(self).await,
                Err(error) => Err(error),
            };
            let error = match result {
                Ok(_) | Err(Error::Command(_) | Error::Blocked(_)) => match self.commit().await {
                    Ok(()) => return result,
                    Err(error) => error,
                },
                Err(error) => error,
            };
            (self.sql.database, self.client, access) = (database, client.clone(), access.max(Access::Read));
            Box::pin(self.recover(error, &mut attempts)).await?;
        }
    }

    async fn begin(&mut self, access: Access, attempts: &Attempts) -> Result<()> {
        let waits_left = if attempts.locks_in_order() { u32::MAX } else { u32::from(attempts.wait != Wait::Never) };
        let (clock, conflicts) = (Clock::start(), attempts.conflicts);
        self.transaction = Transaction { access, clock, conflicts, waits_left, ..Transaction::default() };
        self.catalog = Default::default();
        self.sql.quota.begin_transaction();
        if access != Access::Single {
            self.sql.begin(access == Access::Read);
        }
        // Otherwise a read-only block would ask every replica set for its clock.
        if access == Access::Read && !attempts.spans_shards && self.server.shared_queues.is_distributed.get() {
            self.sql.queue("SET LOCAL cairn.single_shard = on", &[]);
        }
        for (database, key) in &attempts.first_keys {
            let selected = std::mem::replace(&mut self.sql.database, *database);
            self.read_key(key).await?;
            self.sql.database = selected;
        }
        Ok(())
    }

    /// Rolls back, and prepares the next attempt. Returns the error if there is to be none.
    async fn recover(&mut self, error: Error, attempts: &mut Attempts) -> Result<()> {
        let Transaction { contended, served, .. } = std::mem::take(&mut self.transaction);
        if !matches!(error, Error::Io(_)) {
            served.release();
        }
        let is_conflict = match error.state() {
            // A unique violation means that another transaction has created the same key.
            "40001" | "40P01" | "23505" => true,
            LOCK_NOT_AVAILABLE => contended.is_some() && attempts.wait == Wait::ForAnyKey,
            _ => false,
        };
        attempts.conflicts += u32::from(is_conflict);
        if attempts.locks_in_order() {
            attempts.first_keys.extend(self.cache.keys().cloned().chain(contended));
            attempts.first_keys.sort_unstable();
            attempts.first_keys.dedup();
        } else if attempts.wait == Wait::ForAnyKey {
            attempts.first_keys = contended.into_iter().collect();
        }
        self.cache.clear();
        self.sql.rollback().await?;
        let may_repeat = attempts.wait == Wait::ForAnyKey || attempts.conflicts < CONFLICTS_BEFORE_ORDERED_LOCKS;
        match error {
            Error::Restart => Ok(()),
            _ if error.state() == "25000" && !std::mem::replace(&mut attempts.spans_shards, true) => Ok(()),
            Error::MissingDatabase(missing) => self.server.create_database(missing).await,
            _ if is_conflict && may_repeat && attempts.retry.pause().await => Ok(()),
            _ => Err(error),
        }
    }

    async fn commit(&mut self) -> Result<()> {
        if self.transaction.access == Access::Write {
            Box::pin(self.finish_writes()).await?;
        }
        let local = std::mem::take(&mut self.transaction.outbox).send(&mut self.sql).await?;
        self.sql.commit().await?;
        self.cache.clear();
        self.client.database.set(self.sql.database);
        let (server, transaction) = (&self.server, &mut self.transaction);
        if let Some(settings) = transaction.settings.take() {
            server.settings.replace(settings);
        }
        let (created, ready) = (std::mem::take(&mut transaction.created), std::mem::take(&mut transaction.ready));
        server.watches.note_created(&created);
        server.memory.apply(&transaction.growth, transaction.expired, transaction.has_flushed);
        // A client that is told of the commit must be able to read it.
        if !local.is_empty() || !transaction.served.is_empty() || awaited_keys::needs_report(server, &created, &ready) {
            self.sql.confirm().await?;
            local.deliver(server);
            awaited_keys::report(server, &created, &ready);
            Box::pin(std::mem::take(&mut transaction.served).deliver()).await;
        }
        Ok(())
    }

    async fn finish_writes(&mut self) -> Result<()> {
        waiters::serve(self).await?;
        self.write_changes().await?;
        let (selected, mut ready) = (self.sql.database, std::mem::take(&mut self.transaction.ready));
        ready.sort_unstable();
        ready.dedup();
        if !awaited_keys::uses_notify(&self.server) {
            self.transaction.ready = std::mem::take(&mut ready);
        }
        for (database, key) in ready {
            self.sql.database = database;
            notifications::signal_ready(&mut self.sql, &key);
        }
        self.sql.database = selected;
        // A deferred trigger or constraint may wait too, so it must run before the delay is measured.
        if self.transaction.clock.has_written_expiries() && self.has_user_rules().await? {
            self.sql.queue("SET CONSTRAINTS ALL IMMEDIATE", &[]);
        }
        self.transaction.clock.restart_expiries(&mut self.sql).await
    }
}

/// What the attempts of a transaction pass on.
struct Attempts {
    wait: Wait,
    conflicts: u32,
    /// The keys to lock before the work starts.
    first_keys: Vec<(u8, Bytes)>,
    /// Whether a read has needed a second replica set.
    spans_shards: bool,
    retry: Retry,
}

impl Attempts {
    fn locks_in_order(&self) -> bool {
        self.wait == Wait::ForAnyKey && self.conflicts >= CONFLICTS_BEFORE_ORDERED_LOCKS
    }
}
