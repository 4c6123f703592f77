//! The part of a connection that other tasks see: its description, and the messages that wait to be sent.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Instant;

use tokio::sync::Notify;

use crate::Peer;
use crate::error::{Result, ensure};
use crate::reply::Reply;

/// A subscriber that falls further behind is disconnected.
const BACKLOG_BYTES_MAX: usize = 32 << 20;
const MESSAGE_OVERHEAD_BYTES: usize = 128;

#[derive(Default)]
pub(crate) struct Client {
    pub(crate) id: i64,
    pub(crate) name: RefCell<String>,
    pub(crate) user: RefCell<String>,
    pub(crate) database: Cell<u8>,
    pub(crate) is_resp3: Cell<bool>,
    /// Signalled when there are messages to send.
    pub(crate) has_messages: Notify,
    /// Signalled when the connection must close.
    pub(crate) closed: Notify,
    /// The addresses and the time of the connection. Maintenance has none.
    origin: Option<(Peer, Instant)>,
    messages: RefCell<Vec<Reply>>,
    backlog_bytes: Cell<usize>,
}

impl Client {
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
        format!(
            "id={id} addr={client} laddr={server} name={name} age={age} db={database} user={user} resp={protocol}\n"
        )
    }
}

/// The connected clients of an instance.
#[derive(Default)]
pub(crate) struct Clients {
    pub(crate) connected: RefCell<BTreeMap<i64, Rc<Client>>>,
    pub(crate) last_id: Cell<i64>,
}

impl Clients {
    pub(crate) fn add(&self, peer: Peer) -> Rc<Client> {
        self.last_id.update(|id| id + 1);
        let client =
            Rc::new(Client { id: self.last_id.get(), origin: Some((peer, Instant::now())), ..Client::default() });
        self.connected.borrow_mut().insert(client.id, client.clone());
        client
    }
}
