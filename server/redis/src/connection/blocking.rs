//! Blocking commands. They hold no transaction while they wait, and run again when one of their keys may be ready.

use std::pin::pin;
use std::time::Duration;

use tokio::time::sleep;

use super::Connection;
use crate::commands::Call;
use crate::error::{Blocked, Error, Result};
use crate::reply::Reply;

/// A plain SQL write sends no notification, so a blocked command also runs at this interval.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

impl Connection {
    pub(super) async fn block(&mut self, mut call: Call, blocked: Blocked) -> Result<Reply> {
        let server = self.server.clone();
        let registration = server.waiters.register(self.client.database.get(), &blocked);
        call.words.truncate(call.words.len() - blocked.stream_ids.len());
        call.words.extend(blocked.stream_ids);
        let mut timeout = pin!(sleep(blocked.timeout.unwrap_or(Duration::MAX)));
        loop {
            // The first repetition finds what was committed before the registration.
            match self.run_alone(&call).await {
                Err(Error::Blocked(_)) => {}
                result => return result,
            }
            let mut poll = pin!(sleep(POLL_INTERVAL));
            loop {
                self.socket.flush().await?;
                tokio::select! {
                    biased;
                    // A client that has disconnected must not take an element.
                    woken = self.wait() => woken?,
                    () = &mut timeout => return Ok(Reply::NullArray),
                    () = registration.ready() => break,
                    () = &mut poll => break,
                }
            }
        }
    }
}
