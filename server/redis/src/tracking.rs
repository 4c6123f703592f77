//! `CLIENT TRACKING`: invalidation messages for keys that clients cache.
//!
//! A key is registered before it is read, and invalidated after a write commits. Writers record their keys only while
//! a client of some instance tracks keys. As in Redis, the names of all databases form one namespace.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use bytes::Bytes;

use crate::Server;
use crate::client::Client;
use crate::error::Result;
use crate::keyspace::Keyspace;
use crate::notifications::Event;
use crate::pubsub::Scope;
use crate::reply::Reply;

#[derive(Clone, Default)]
pub(crate) struct Options {
    /// The client that gets the messages instead.
    pub(crate) redirect: Option<i64>,
    /// Not empty in broadcast mode.
    pub(crate) prefixes: Vec<Bytes>,
    pub(crate) is_opt_in: bool,
    pub(crate) is_opt_out: bool,
    pub(crate) skips_own_writes: bool,
    /// Whether `CLIENT CACHING` has reversed the default for the next command.
    pub(crate) has_exception: bool,
}

#[derive(Default)]
pub(crate) struct Tracking {
    pub(crate) clients: RefCell<BTreeMap<i64, Rc<Client>>>,
    /// The clients that have read each key since its last invalidation.
    pub(crate) readers: RefCell<BTreeMap<Bytes, BTreeSet<i64>>>,
    sees_sql_writes: Cell<bool>,
}

/// Makes the triggers report the keys that SQL writes.
pub(crate) async fn watch_sql_writes(server: &Server) -> Result<()> {
    if !server.tracking.sees_sql_writes.get() {
        server.create_database(0).await?;
        let mut session = server.open_admin().await?;
        session.execute("INSERT INTO redis.settings VALUES ('tracking', 'yes') ON CONFLICT DO NOTHING", &[]).await?;
        session.confirm().await?;
        server.tracking.sees_sql_writes.set(true);
    }
    Ok(())
}

/// Turns tracking on or off for a client.
pub(crate) fn configure(server: &Server, client: &Rc<Client>, options: Option<Options>) {
    let mut clients = server.tracking.clients.borrow_mut();
    if options.is_some() {
        clients.insert(client.id, client.clone());
        server.subscriptions.add(Scope::Tracking, &Bytes::new(), client);
    } else {
        clients.remove(&client.id);
        server.subscriptions.remove(Scope::Tracking, &Bytes::new(), client);
    }
    if clients.is_empty() {
        server.tracking.readers.take();
    }
    client.tracking.replace(options);
}

/// Registers the keys that a read-only command is about to read.
pub(crate) fn note_reads<'a>(db: &Keyspace, keys: impl FnOnce() -> Vec<&'a Bytes>) {
    let is_wanted = |options: &Options| options.prefixes.is_empty() && options.is_opt_in == options.has_exception;
    if db.client.tracking.borrow().as_ref().is_some_and(is_wanted) {
        for key in keys() {
            let mut readers = db.server.tracking.readers.borrow_mut();
            let ids = readers.entry(Bytes::copy_from_slice(key)).or_default();
            // Clients that have disconnected are removed whenever the set has doubled.
            if ids.insert(db.client.id) && ids.len().is_power_of_two() {
                ids.retain(|id| db.server.tracking.clients.borrow().contains_key(id));
            }
        }
        enforce_limit(&db.server, db.server.settings.get().tracked_keys_max);
    }
}

/// Invalidates keys until at most `keys_max` are registered. Zero means no limit.
pub(crate) fn enforce_limit(server: &Server, keys_max: usize) {
    let readers = &server.tracking.readers;
    let excess = if keys_max == 0 { 0 } else { readers.borrow().len().saturating_sub(keys_max) };
    let keys: Vec<Bytes> = readers.borrow().keys().take(excess).cloned().collect();
    keys.iter().for_each(|key| invalidate_readers(server, key, None));
}

pub(crate) fn note_write(db: &mut Keyspace, key: &Bytes) {
    if !db.server.tracking.clients.borrow().is_empty() {
        db.transaction.outbox.changes.keys.push((key.clone(), Some(db.client.id)));
    }
    note_for_peers(db, Event::Write, key);
}

pub(crate) fn note_flush(db: &mut Keyspace) {
    db.transaction.outbox.changes.has_flushed = true;
    note_for_peers(db, Event::Flush, b"");
}

fn note_for_peers(db: &mut Keyspace, event: Event, key: &[u8]) {
    let presence = &db.server.subscriptions.presence;
    if presence.subscribers(Scope::Tracking, b"") > 0 {
        db.transaction.outbox.add_event(event, &presence.id.to_be_bytes(), key);
    }
}

/// What a transaction has written.
#[derive(Default)]
pub(crate) struct Changes {
    /// Each key with its writer, if that is a client of this instance.
    pub(crate) keys: Vec<(Bytes, Option<i64>)>,
    pub(crate) has_flushed: bool,
}

impl Changes {
    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty() && !self.has_flushed
    }

    /// Sends the invalidations. The transaction must have committed.
    pub(crate) fn deliver(self, server: &Server) {
        if self.has_flushed {
            server.tracking.readers.take();
            return server.tracking.clients.borrow().values().for_each(|client| send(server, client, Reply::Null, 0));
        }
        if self.keys.is_empty() {
            return;
        }
        self.keys.iter().for_each(|(key, writer)| invalidate_readers(server, key, *writer));
        for client in server.tracking.clients.borrow().values() {
            for prefix in client.tracking.borrow().iter().flat_map(|options| &options.prefixes) {
                let matching =
                    self.keys.iter().filter(|(key, writer)| key.starts_with(prefix) && wants(client, *writer, true));
                let keys: BTreeSet<&Bytes> = matching.map(|(key, _)| key).collect();
                if !keys.is_empty() {
                    let bytes = keys.iter().map(|key| key.len() + size_of::<Reply>()).sum();
                    send(server, client, Reply::array(keys), bytes);
                }
            }
        }
    }
}

fn wants(client: &Client, writer: Option<i64>, is_broadcast: bool) -> bool {
    let applies = |options: &Options| {
        options.prefixes.is_empty() != is_broadcast && !(options.skips_own_writes && writer == Some(client.id))
    };
    client.tracking.borrow().as_ref().is_some_and(applies)
}

fn invalidate_readers(server: &Server, key: &Bytes, writer: Option<i64>) {
    let (ids, clients) = (server.tracking.readers.borrow_mut().remove(key), server.tracking.clients.borrow());
    for client in ids.iter().flatten().filter_map(|id| clients.get(id)).filter(|client| wants(client, writer, false)) {
        send(server, client, Reply::array([key]), key.len());
    }
}

fn send(server: &Server, client: &Rc<Client>, keys: Reply, bytes: usize) {
    let redirect = client.tracking.borrow().as_ref().and_then(|options| options.redirect);
    let connected = server.clients.connected.borrow();
    let (receiver, message): (_, Vec<Reply>) = match connected.get(&redirect.unwrap_or(client.id)) {
        Some(receiver) if receiver.is_resp3.get() => (receiver, vec!["invalidate".into(), keys]),
        Some(receiver) if redirect.is_some() && receiver.is_subscriber() => {
            (receiver, vec!["message".into(), "__redis__:invalidate".into(), keys])
        }
        None if client.is_resp3.get() => (client, vec!["tracking-redir-broken".into(), redirect.into()]),
        _ => return,
    };
    receiver.deliver(Reply::Push(message), bytes);
}
