//! Blocking commands. They hold no transaction while they wait. `waiters` describes how they are served.

use std::pin::pin;
use std::time::Duration;

use tokio::time::sleep;

use super::Connection;
use crate::commands::Call;
use crate::error::{Blocked, Result};
use crate::keyspace::Keyspace;
use crate::reply::Reply;
use crate::transaction::Wait;
use crate::waiters::Waiter;

/// Some SQL writes send no notification, so a blocked command also runs at this interval.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

impl Connection {
    pub(super) async fn block(&mut self, call: Call, blocked: Blocked) -> Result<Reply> {
        let (server, mut is_late) = (self.server.clone(), false);
        let mut timeout = pin!(sleep(blocked.timeout.unwrap_or(Duration::MAX)));
        let registration = server.waiters.register(self.db()?, call, blocked);
        let waiter = &*registration.waiter;
        // Until a peer knows of the waiter, it reports no write. Another attempt therefore follows the announcement.
        let presence = &server.subscriptions.presence;
        let (mut announcement, mut is_announced) = (pin!(presence.wait_for_peers()), !presence.has_peers());
        loop {
            while waiter.is_claimed.replace(true) {
                match waiter.result.take() {
                    Some(result) => return result,
                    None => waiter.released.notified().await,
                }
            }
            waiter.is_trying.set(true);
            // The first attempt finds what was committed before the registration.
            let reply = if is_late { Some(Reply::NullArray) } else { attempt(self.db()?, waiter).await? };
            if let Some(reply) = reply {
                drop(registration);
                return self.db()?.sql.confirm().await.map(|()| reply);
            }
            waiter.is_claimed.set(false);
            waiter.is_trying.set(false);
            waiter.tried.notify_waiters();
            let mut poll = pin!(sleep(POLL_INTERVAL));
            is_late = loop {
                self.socket.flush().await?;
                tokio::select! {
                    biased;
                    // A client that has disconnected must not take an element.
                    woken = self.wait() => woken?,
                    () = &mut timeout => break true,
                    () = waiter.ready.notified() => break false,
                    () = &mut announcement, if !is_announced => {
                        is_announced = true;
                        registration.wake_queues();
                    }
                    () = &mut poll => break false,
                }
            };
        }
    }
}

async fn attempt(db: &mut Keyspace, waiter: &Waiter) -> Result<Option<Reply>> {
    let work = async |db: &mut Keyspace| {
        for index in 0..waiter.blocked.keys.len() {
            if let Some(reply) = waiter.attempt(db, index).await? {
                return Ok(Some(reply));
            }
        }
        Ok(None)
    };
    db.transact_unconfirmed(waiter.call.command.access(), Wait::ForAnyKey, work).await
}
