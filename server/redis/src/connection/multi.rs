//! `MULTI`, `EXEC` and `WATCH`.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::Connection;
use crate::commands::Call;
use crate::error::{Error, Result, ensure, fail};
use crate::keyspace::{Entry, Keyspace};
use crate::reply::{OK, Reply};
use crate::request::REQUEST_BYTES_MAX;
use crate::transaction::Access;

/// The rows that `WATCH` has seen, by database and key. `EXEC` compares whole rows, because SQL may change a value
/// without its version.
pub(super) type Watched = BTreeMap<(u8, Bytes), Option<Entry>>;

#[derive(Default)]
pub(super) struct Queue {
    calls: Vec<Call>,
    bytes: usize,
    pub(super) has_failed: bool,
}

impl Queue {
    pub(super) fn push(&mut self, call: Call) -> Result<Reply> {
        self.bytes += call.words.iter().map(|word| word.len() + size_of::<Bytes>()).sum::<usize>();
        if self.bytes > REQUEST_BYTES_MAX {
            self.has_failed = true;
            return fail("the transaction is longer than 256 MiB");
        }
        self.calls.push(call);
        Ok(Reply::status("QUEUED"))
    }
}

pub(super) async fn run_all(db: &mut Keyspace, calls: &[Call]) -> Result<Vec<Reply>> {
    let mut replies = Vec::with_capacity(calls.len());
    for call in calls {
        replies.push(call.run_nested(db).await?);
        tokio::task::coop::consume_budget().await;
    }
    Ok(replies)
}

impl Connection {
    pub(super) fn multi(&mut self) -> Result<Reply> {
        ensure(self.queue.is_none(), "MULTI calls can not be nested")?;
        self.queue = Some(Queue::default());
        Ok(OK)
    }

    pub(super) fn discard(&mut self) -> Result<Reply> {
        ensure(self.queue.take().is_some(), "DISCARD without MULTI")?;
        self.watched.clear();
        Ok(OK)
    }

    pub(super) async fn watch(&mut self, keys: &[Bytes]) -> Result<Reply> {
        ensure(self.queue.is_none(), "WATCH inside MULTI is not allowed")?;
        for key in keys {
            let seen = self.db()?.transact(Access::Single, async |db| db.find_any(key).await).await?;
            self.watched.entry((self.client.database.get(), key.clone())).or_insert(seen);
        }
        Ok(OK)
    }

    pub(super) async fn exec(&mut self) -> Result<Reply> {
        let Some(queue) = self.queue.take() else { return fail("EXEC without MULTI") };
        let watched = std::mem::take(&mut self.watched);
        if queue.has_failed {
            return Err(Error::Command("EXECABORT Transaction discarded because of previous errors.".to_owned()));
        }
        let access = queue.calls.iter().map(|call| call.command.access()).fold(Access::Read, Access::max);
        let work = async |db: &mut Keyspace| {
            for ((database, key), seen) in &watched {
                let selected = std::mem::replace(&mut db.sql.database, *database);
                let current = db.find_any(key).await;
                db.sql.database = selected;
                if current? != *seen {
                    return Ok(Reply::NullArray);
                }
            }
            run_all(db, &queue.calls).await.map(Reply::Array)
        };
        self.db()?.transact(access, work).await
    }
}
