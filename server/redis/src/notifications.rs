//! Published messages and wake-ups travel as SQL notifications. They therefore reach every instance, in commit order,
//! and only if their transaction has committed. `docs/formats/redis.md` specifies the payloads.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::{Buf, BufMut, Bytes};

use crate::error::{Error, Result, ensure};
use crate::pubsub::Scope;
use crate::sql::Session;
use crate::tracking::Changes;
use crate::{Server, presence, waiters};

/// In Base64, this fits into the 8,000 bytes of a payload.
const CHUNK_BYTES: usize = 5_700;
const OUTBOX_BYTES_MAX: usize = 64 << 20;
const LISTEN_WAIT_MAX: Duration = Duration::from_secs(10);
/// `redis_changed` has at most this much of a key.
const CHANGED_KEY_BYTES_MAX: usize = 2048;

/// The first byte of a record on the channel `redis_events`.
#[derive(Clone, Copy)]
pub(crate) enum Event {
    ShardMessage = 0,
    Counts = 1,
    Write = 2,
    Flush = 3,
    Created = 4,
    Ready = 5,
}

/// What a transaction announces when it commits.
#[derive(Default)]
pub(crate) struct Outbox {
    messages: Vec<u8>,
    events: Vec<u8>,
    pub(crate) changes: Changes,
}

impl Outbox {
    pub(crate) fn publish(&mut self, channel: &[u8], message: &[u8]) {
        put_part(&mut self.messages, channel);
        put_part(&mut self.messages, message);
    }

    pub(crate) fn add_event(&mut self, event: Event, first: &[u8], second: &[u8]) {
        self.events.push(event as u8);
        put_part(&mut self.events, first);
        put_part(&mut self.events, second);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.messages.is_empty() && self.events.is_empty()
    }

    /// Returns the end of the published messages.
    pub(crate) fn position(&self) -> usize {
        self.messages.len()
    }

    pub(crate) fn discard_after(&mut self, position: usize) {
        self.messages.truncate(position);
    }

    pub(crate) fn check_size(&self) -> Result<()> {
        match self.messages.len() + self.events.len() {
            ..=OUTBOX_BYTES_MAX => Ok(()),
            _ => Err(Error::Aborted("ERR the transaction published more than 64 MiB, and was rolled back".to_owned())),
        }
    }

    /// Adds the notifications to the transaction. The caller delivers the changes after the commit.
    pub(crate) async fn send(self, session: &mut Session) -> Result<Changes> {
        if !self.is_empty() {
            Box::pin(self.notify(session)).await?;
        }
        Ok(self.changes)
    }

    async fn notify(&self, session: &mut Session) -> Result<()> {
        for (channel, records) in [("redis_messages", &self.messages), ("redis_events", &self.events)] {
            let count = records.len().div_ceil(CHUNK_BYTES);
            for (index, chunk) in records.chunks(CHUNK_BYTES).enumerate() {
                let payload = format!("{} {count} {}", index + 1, STANDARD.encode(chunk));
                session.queue("SELECT pg_notify($1, $2)", &[&channel, &payload.as_str()]);
                session.flush_if_full().await?;
            }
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
    session.script("LISTEN redis_messages; LISTEN redis_ready; LISTEN redis_events; LISTEN redis_changed").await?;
    server.is_listening.send_replace(true);
    let failed = tokio::select! {
        failed = dispatch(server, &mut session) => failed,
        failed = presence::announce(server) => failed,
    };
    server.subscriptions.presence.reset();
    server.watches.mark_all();
    server.is_listening.send_replace(false);
    server.subscriptions.disconnect_all();
    failed
}

pub(crate) async fn wait_until_listening(server: &Server) -> Result<()> {
    let mut is_listening = server.is_listening.subscribe();
    let waited = tokio::time::timeout(LISTEN_WAIT_MAX, is_listening.wait_for(|is_listening| *is_listening)).await;
    ensure(waited.is_ok(), "this instance cannot receive messages: see its log")
}

/// Any member of `redis_user` can notify these channels, so a malformed payload is skipped.
async fn dispatch(server: &Server, session: &mut Session) -> Result<()> {
    let mut assembled = Vec::new();
    loop {
        let notification = session.notification().await?;
        let (channel, payload) = (&*notification.channel, &*notification.payload);
        if channel == "redis_ready" {
            server.waiters.wake(payload);
        } else if channel == "redis_changed" {
            let key = Bytes::from(hex::decode(payload).unwrap_or_default());
            Changes { has_flushed: key.len() >= CHANGED_KEY_BYTES_MAX, keys: vec![(key, None)] }.deliver(server);
        } else if let [number, count, chunk] = payload.splitn(3, ' ').collect::<Vec<_>>()[..] {
            if number == "1" || assembled.len() > crate::request::REQUEST_BYTES_MAX {
                assembled.clear();
            }
            if STANDARD.decode_vec(chunk, &mut assembled).is_ok() && number == count {
                let records = Bytes::from(std::mem::take(&mut assembled));
                match channel {
                    "redis_events" => deliver_events(server, records).await,
                    _ => deliver_messages(server, records).await,
                }
            }
        }
    }
}

async fn deliver_messages(server: &Server, mut records: Bytes) {
    while let (Some(channel), Some(message)) = (next_part(&mut records), next_part(&mut records)) {
        server.subscriptions.deliver(Scope::Channel, &channel, &message);
        tokio::task::coop::consume_budget().await;
    }
}

async fn deliver_events(server: &Server, mut records: Bytes) {
    let (presence, mut changes) = (&server.subscriptions.presence, Changes::default());
    while let (Ok(event), Some(first), Some(second)) =
        (records.try_get_u8(), next_part(&mut records), next_part(&mut records))
    {
        let is_remote = first[..] != presence.id.to_be_bytes();
        match [Event::ShardMessage, Event::Counts, Event::Write, Event::Flush, Event::Created, Event::Ready]
            .get(usize::from(event))
        {
            Some(Event::ShardMessage) => server.subscriptions.deliver(Scope::Shard, &first, &second),
            // A peer that did not know this instance has not reported its writes.
            Some(Event::Counts) => {
                let was_unknown = presence.receive(first, second) == Some(true);
                if was_unknown {
                    server.watches.mark_all();
                    server.waiters.wake_all();
                }
                changes.has_flushed |= was_unknown;
            }
            Some(Event::Created) if is_remote => {
                let label = String::from_utf8_lossy(&second);
                server.watches.mark(&label);
                server.waiters.start_turn(&label);
            }
            Some(Event::Ready) if is_remote => server.waiters.wake(&String::from_utf8_lossy(&second)),
            Some(Event::Write) if is_remote => changes.keys.push((second, None)),
            Some(Event::Flush) if is_remote => changes.has_flushed = true,
            _ => {}
        }
        tokio::task::coop::consume_budget().await;
    }
    changes.deliver(server);
}

pub(crate) fn put_part(parts: &mut Vec<u8>, part: &[u8]) {
    parts.put_u32(part.len() as u32);
    parts.put_slice(part);
}

pub(crate) fn next_part(parts: &mut Bytes) -> Option<Bytes> {
    let length = parts.try_get_u32().ok()? as usize;
    (length <= parts.len()).then(|| parts.split_to(length))
}
