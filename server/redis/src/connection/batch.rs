//! Commands share transactions, and therefore row accesses and WAL syncs.
//!
//! A pipeline first joins a [shared](super::shared) transaction, which never waits for a key. If that fails, the client
//! runs its pipeline itself. If that fails too, each command runs alone, so that only its own client waits or gets the
//! error.

use std::rc::Rc;

use super::Connection;
use crate::awaited_keys::wait_for_acknowledgement;
use crate::client::Client;
use crate::commands::Call;
use crate::error::{Error, Result};
use crate::keyspace::Keyspace;
use crate::reply::Reply;
use crate::transaction::{Access, Wait};
use crate::waiters;

/// A batch ends once it has read this much, so that its replies can be sent and freed.
const FETCHED_BYTES_MAX: usize = 4 << 20;
/// The keys of the next commands are read together, until they are this many.
const PREFETCH_KEYS: usize = 64;

/// A client and its commands.
type Part<'a> = (&'a Rc<Client>, &'a [Call]);

/// Prefetches the keys of the next commands that use the selected database. Returns the number of those commands.
async fn prefetch(db: &mut Keyspace, calls: &[Call], later: &[Part<'_>]) -> Result<usize> {
    if !db.can_prefetch().await? {
        return Ok(usize::MAX);
    }
    let (database, mut keys, mut covered) = (db.sql.database, Vec::with_capacity(PREFETCH_KEYS), 0);
    let later = later.iter().take_while(|(client, _)| client.database.get() == database);
    for call in calls.iter().chain(later.flat_map(|(_, calls)| *calls)) {
        keys.extend(call.fixed_keys());
        covered += 1;
        if keys.len() >= PREFETCH_KEYS {
            break;
        }
    }
    db.prefetch(&mut keys).await.map(|()| covered)
}

/// Runs some or all of the commands in one transaction, and returns their replies. Runs none if a statement fails.
pub(super) async fn run_together(
    db: &mut Keyspace,
    parts: &[Part<'_>],
    access: Access,
    wait: Wait,
) -> Result<Vec<Reply>> {
    let work = async |db: &mut Keyspace| {
        let mut replies = Vec::with_capacity(parts.iter().map(|(_, calls)| calls.len()).sum());
        let (own, mut prefetched) = (db.client.clone(), 0);
        // A tracking client must be notified of every write after the snapshot.
        for (client, calls) in
            parts.iter().filter(|(client, _)| access == Access::Read && client.tracking.borrow().is_some())
        {
            db.client = Rc::clone(client);
            calls.iter().for_each(|call| call.track_reads(db));
        }
        'batch: for (part, (client, calls)) in parts.iter().enumerate() {
            (db.sql.database, db.client) = (client.database.get(), Rc::clone(client));
            for (position, call) in calls.iter().enumerate() {
                if prefetched == 0 {
                    db.trim_cache().await?;
                    prefetched = prefetch(db, &calls[position..], &parts[part + 1..]).await?;
                }
                prefetched -= 1;
                replies.push(call.run_nested(db).await?);
                waiters::serve(db).await?;
                if db.transaction.served.needs_commit() || db.sql.quota.fetched > FETCHED_BYTES_MAX {
                    break 'batch;
                }
            }
        }
        (db.sql.database, db.client) = (own.database.get(), own);
        Ok(replies)
    };
    match db.transact_unconfirmed(access, wait, work).await {
        Ok(replies) => db.sql.confirm().await.map(|()| replies),
        Err(error @ Error::Io(_)) => Err(error),
        Err(_) => Ok(Vec::new()),
    }
}

/// Runs a command in a transaction of its own, which the caller must confirm.
async fn run_one(db: &mut Keyspace, call: &Call) -> Result<Reply> {
    db.sql.inner.set_command(call.command.name);
    let work = async |db: &mut Keyspace| {
        // A serializable deletion of all rows would lose against every new key.
        if db.transaction.conflicts > 0 && call.command.name.starts_with("flush") && db.cache.keys().next().is_none() {
            db.sql.script("SET TRANSACTION ISOLATION LEVEL READ COMMITTED").await?;
        }
        call.run(db).await
    };
    db.transact_unconfirmed(call.command.access(), Wait::ForAnyKey, work).await
}

impl Connection {
    pub(super) async fn run_alone(&mut self, call: &Call) -> Result<Reply> {
        let db = self.db()?;
        match run_one(db, call).await {
            blocked @ Err(Error::Blocked(_)) => blocked,
            result => db.sql.confirm().await.and(result),
        }
    }

    /// Runs the pipelined commands, and buffers their replies.
    pub(super) async fn run_batch(&mut self) -> Result<()> {
        if self.batch.is_empty() {
            return Ok(());
        }
        let mut calls = std::mem::take(&mut self.batch);
        let access = calls.iter().map(|call| call.command.access()).fold(Access::Read, Access::max);
        let (db, pipeline) = (self.db.as_mut().ok_or_else(super::socket::closed)?, &self.pipeline);
        if calls.iter().all(|call| call.command.is_echo()) {
            db.sql.confirm().await?;
            for call in calls.drain(..) {
                self.socket.send(call.run(db).await.or_else(Error::into_reply)?).await?;
            }
        } else if let Some(queue) = self.server.shared_queues.find(db, access) {
            wait_for_acknowledgement(&self.server, &self.client).await;
            pipeline.calls.set(calls);
            queue.run(db, pipeline, access).await?;
            let mut replies = pipeline.replies.take();
            calls = pipeline.calls.take();
            calls.drain(..replies.len());
            for reply in replies.drain(..) {
                self.socket.send(reply).await?;
            }
            pipeline.replies.replace(replies);
        }
        if !calls.is_empty() {
            Box::pin(self.run_in_own_session(&mut calls, access)).await?;
        }
        self.batch = calls;
        Ok(())
    }

    async fn run_in_own_session(&mut self, calls: &mut Vec<Call>, access: Access) -> Result<()> {
        while calls.len() > 1 && self.db()?.sql.quota.shared_role.is_some() {
            let client = self.client.clone();
            let replies = run_together(self.db()?, &[(&client, &calls[..])], access, Wait::ForFirstKey).await?;
            if replies.is_empty() {
                break;
            }
            calls.drain(..replies.len());
            self.socket.send_all(replies).await?;
        }
        let (mut replies, last) = (Vec::new(), calls.len());
        for (call, number) in calls.drain(..).zip(1..) {
            let db = self.db()?;
            replies.push(run_one(db, &call).await.or_else(Error::into_reply)?);
            if number == last || db.sql.quota.is_charging() {
                db.sql.confirm().await?;
                self.socket.send_all(std::mem::take(&mut replies)).await?;
            }
        }
        Ok(())
    }
}
