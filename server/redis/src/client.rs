//! The part of a connection that other tasks see: its description, and the messages that wait to be sent.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Instant;

use bytes::Bytes;

use crate::error::{Result, ensure};
use crate::reply::Reply;
use crate::settings::Settings;
use crate::signal::Signal;
use crate::{Peer, tracking};

/// A subscriber that falls further behind is disconnected.
const BACKLOG_BYTES_MAX: usize = 32 << 20;
const MESSAGE_OVERHEAD_BYTES: usize = 128;

/// The state of `CLIENT REPLY`.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum ReplyMode {
    #[default]
    On,
    Off,
    /// Neither the current command nor the next one gets a reply.
    SkipNext,
    Skip,
}

#[derive(Default)]
pub(crate) struct Client {
    pub(crate) id: i64,
    pub(crate) name: RefCell<String>,
    pub(crate) user: RefCell<String>,
    pub(crate) database: Cell<u8>,
    pub(crate) is_resp3: Cell<bool>,
    /// Whether the client has sent `READONLY`.
    pub(crate) reads_replicas: Cell<bool>,
    pub(crate) reply_mode: Cell<ReplyMode>,
    /// The subscriptions in each scope.
    pub(crate) topics: RefCell<[BTreeSet<Bytes>; 4]>,
    pub(crate) tracking: RefCell<Option<tracking::Options>>,
    /// Whether a read-only command is running, whose lookups count as hits and misses.
    pub(crate) is_reading: Cell<bool>,
    pub(crate) script_uses_resp3: Cell<bool>,
    /// Whether a script has restarted the current command, whose scripts therefore all run on workers.
    pub(crate) needs_worker: Cell<bool>,
    pub(crate) last_command: Cell<&'static str>,
    /// The version of the announcement that reports the client's last new key, until the client waits for it.
    pub(crate) unacknowledged: Cell<Option<u64>>,
    /// When input last arrived.
    pub(crate) active_at: Cell<Option<Instant>>,
    /// Signalled when there are messages to send.
    pub(crate) has_messages: Signal,
    /// Signalled when the connection must close.
    pub(crate) closed: Signal,
    /// The addresses and the time of the connection. Maintenance has none.
    origin: Option<(Peer, Instant)>,
    messages: RefCell<Vec<Reply>>,
    backlog_bytes: Cell<usize>,
}

impl Client {
    pub(crate) fn topic_counts(&self) -> [usize; 4] {
        self.topics.borrow().each_ref().map(BTreeSet::len)
    }

    pub(crate) fn is_subscriber(&self) -> bool {
        !matches!(self.topic_counts(), [0, 0, 0, _])
    }

    /// Returns the client's address and the server's.
    pub(crate) fn addresses(&self) -> (String, String) {
        self.origin.map(|(peer, _)| (peer.client.to_string(), peer.server.to_string())).unwrap_or_default()
    }

    /// Returns whether the next command must run alone, so that [`Self::finish_command`] follows it.
    pub(crate) fn has_command_state(&self) -> bool {
        self.reply_mode.get() != ReplyMode::On
            || self.tracking.borrow().as_ref().is_some_and(|options| options.has_exception)
    }

    /// Ends the state that applies to one command, and returns whether the client wants its reply.
    pub(crate) fn finish_command(&self, is_in_multi: bool) -> bool {
        self.needs_worker.set(false);
        if let Some(options) = self.tracking.borrow_mut().as_mut() {
            options.has_exception &= is_in_multi || self.last_command.get() == "client";
        }
        let next = match self.reply_mode.get() {
            ReplyMode::On | ReplyMode::Skip => ReplyMode::On,
            ReplyMode::SkipNext => ReplyMode::Skip,
            ReplyMode::Off => ReplyMode::Off,
        };
        self.reply_mode.replace(next) == ReplyMode::On
    }

    pub(crate) fn deliver(&self, message: Reply, bytes: usize) {
        if self.backlog_bytes.get() > BACKLOG_BYTES_MAX {
            return self.closed.notify_one();
        }
        self.backlog_bytes.update(|backlog| backlog + bytes + MESSAGE_OVERHEAD_BYTES);
        self.messages.borrow_mut().push(message);
        self.has_messages.notify_one();
    }

    pub(crate) fn take_messages(&self) -> Vec<Reply> {
        self.backlog_bytes.set(0);
        self.messages.take()
    }

    pub(crate) fn set_name(&self, name: &[u8]) -> Result<()> {
        ensure(
            name.iter().all(u8::is_ascii_graphic),
            "Client names cannot contain spaces, newlines or special characters.",
        )?;
        self.name.replace(String::from_utf8_lossy(name).into_owned());
        Ok(())
    }

    /// Returns the client's line of `CLIENT LIST`.
    pub(crate) fn describe(&self) -> String {
        let Some((Peer { client, server }, connected)) = self.origin else { return String::new() };
        let (id, name, age, database) =
            (self.id, self.name.borrow(), connected.elapsed().as_secs(), self.database.get());
        let (user, protocol) =
            (self.user.borrow().replace(char::is_whitespace, "_"), 2 + u8::from(self.is_resp3.get()));
        let ([channels, patterns, shards, tracks], command) = (self.topic_counts(), self.last_command.get());
        let flags = [["N", "t"], ["P", "Pt"]][usize::from(self.is_subscriber())][tracks];
        let idle = self.active_at.get().unwrap_or(connected).elapsed().as_secs();
        format!(
            "id={id} addr={client} laddr={server} name={name} age={age} idle={idle} flags={flags} db={database} \
             sub={channels} psub={patterns} ssub={shards} cmd={command} user={user} resp={protocol}\n"
        )
    }
}

/// The connected clients of an instance.
#[derive(Default)]
pub(crate) struct Clients {
    pub(crate) connected: RefCell<BTreeMap<i64, Rc<Client>>>,
    pub(crate) last_id: Cell<i64>,
    /// `max_connections`, which also limits the listener, once a login has read it.
    pub(crate) capacity: Cell<Option<usize>>,
}

impl Clients {
    pub(crate) fn limit(&self, settings: &Settings) -> usize {
        settings.clients_max.min(self.capacity.get().unwrap_or(usize::MAX))
    }

    pub(crate) fn add(&self, peer: Peer) -> Rc<Client> {
        self.last_id.update(|id| id + 1);
        let client =
            Rc::new(Client { id: self.last_id.get(), origin: Some((peer, Instant::now())), ..Client::default() });
        self.connected.borrow_mut().insert(client.id, client.clone());
        client
    }
}
