//! Published messages and wake-ups travel as SQL notifications. They therefore reach every instance, in commit order,
//! and only if their transaction has committed. `docs/formats/redis.md` specifies the payloads.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::{Buf, BufMut, Bytes};

use crate::error::{Error, Result};
use crate::sql::Session;
use crate::{Server, waiters};

/// In Base64, this fits into the 8,000 bytes of a payload.
const CHUNK_BYTES: usize = 5_700;
const OUTBOX_BYTES_MAX: usize = 64 << 20;

/// The messages that a transaction has published.
#[derive(Default)]
pub(crate) struct Outbox(Vec<u8>);

impl Outbox {
    pub(crate) fn publish(&mut self, channel: &[u8], message: &[u8]) {
        for part in [channel, message] {
            self.0.put_u32(part.len() as u32);
            self.0.put_slice(part);
        }
    }

    pub(crate) fn check_size(&self) -> Result<()> {
        match self.0.len() {
            ..=OUTBOX_BYTES_MAX => Ok(()),
            _ => Err(Error::Aborted("ERR the transaction published more than 64 MiB, and was rolled back".to_owned())),
        }
    }

    pub(crate) async fn send(self, session: &mut Session) -> Result<()> {
        let count = self.0.len().div_ceil(CHUNK_BYTES);
        for (index, chunk) in self.0.chunks(CHUNK_BYTES).enumerate() {
            let payload = format!("{} {count} {}", index + 1, STANDARD.encode(chunk));
            session.queue("SELECT pg_notify('redis_messages', $1)", &[&payload.as_str()]);
            session.flush_if_full().await?;
        }
        Ok(())
    }
}

/// Wakes the clients that are blocked on a key, once the transaction has committed.
pub(crate) fn signal_ready(session: &mut Session, key: &[u8]) {
    session.queue("SELECT pg_notify('redis_ready', $1)", &[&waiters::label(session.database, key).as_str()]);
}

/// Passes notifications to this instance's clients until the session fails.
pub(crate) async fn listen(server: &Server) -> Result<()> {
    let mut session = server.open_admin().await?;
    session.script("LISTEN redis_messages; LISTEN redis_ready").await?;
    server.is_listening.send_replace(true);
    let failed = dispatch(server, &mut session).await;
    server.is_listening.send_replace(false);
    server.subscriptions.disconnect_all();
    failed
}

/// Any SQL session can notify these channels, so a malformed payload is skipped.
async fn dispatch(server: &Server, session: &mut Session) -> Result<()> {
    let mut assembled = Vec::new();
    loop {
        let notification = session.notification().await?;
        let payload = notification.message()?;
        if notification.channel()? == "redis_ready" {
            server.waiters.wake(payload);
        } else if let [number, count, chunk] = payload.splitn(3, ' ').collect::<Vec<_>>()[..] {
            if number == "1" || assembled.len() > crate::request::REQUEST_BYTES_MAX {
                assembled.clear();
            }
            if STANDARD.decode_vec(chunk, &mut assembled).is_ok() && number == count {
                let mut parts = Bytes::from(std::mem::take(&mut assembled));
                while let (Some(channel), Some(message)) = (next_part(&mut parts), next_part(&mut parts)) {
                    server.subscriptions.deliver(&channel, &message);
                    tokio::task::coop::consume_budget().await;
                }
            }
        }
    }
}

fn next_part(parts: &mut Bytes) -> Option<Bytes> {
    let length = parts.try_get_u32().ok()? as usize;
    (length <= parts.len()).then(|| parts.split_to(length))
}
