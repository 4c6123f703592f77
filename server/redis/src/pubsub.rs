//! The subscriptions of this instance's clients, and the counts of all instances.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use bytes::Bytes;

use crate::client::Client;
use crate::glob;
use crate::presence::Presence;
use crate::reply::Reply;

/// A namespace of topics. Announcements contain its number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Scope {
    Channel = 0,
    Pattern = 1,
    Shard = 2,
    /// Has one topic with an empty name, to which the clients with `CLIENT TRACKING` subscribe.
    Tracking = 3,
    /// The labels of missing keys for which a client waits with a blocking pop or `WATCH`.
    MissingKey = 4,
    /// The labels of streams on which a client is blocked.
    Stream = 5,
    /// The instance's address, a space and its name.
    Listener = 6,
    /// The slot map, from the one instance that computes it.
    Slots = 7,
}

impl Scope {
    /// The scopes in which clients subscribe. The others have the topics of an instance.
    pub(crate) const ALL: [Self; 4] = [Self::Channel, Self::Pattern, Self::Shard, Self::Tracking];
}

type Subscribers = BTreeMap<i64, Rc<Client>>;

#[derive(Default)]
pub(crate) struct Subscriptions {
    topics: RefCell<[BTreeMap<Bytes, Subscribers>; 4]>,
    pub(crate) presence: Presence,
}

impl Subscriptions {
    pub(crate) fn add(&self, scope: Scope, topic: &Bytes, client: &Rc<Client>) {
        if client.topics.borrow_mut()[scope as usize].insert(topic.clone()) {
            self.topics.borrow_mut()[scope as usize]
                .entry(topic.clone())
                .or_default()
                .insert(client.id, client.clone());
            self.presence.note_change(scope, topic);
        }
    }

    pub(crate) fn remove(&self, scope: Scope, topic: &Bytes, client: &Client) {
        if client.topics.borrow_mut()[scope as usize].remove(topic) {
            let topics = &mut self.topics.borrow_mut()[scope as usize];
            if topics.get_mut(topic).is_some_and(|clients| clients.remove(&client.id).is_some() && clients.is_empty()) {
                topics.remove(topic);
            }
            self.presence.note_change(scope, topic);
        }
    }

    pub(crate) fn local_names(&self, scope: Scope) -> BTreeSet<Bytes> {
        self.topics.borrow()[scope as usize].keys().cloned().collect()
    }

    pub(crate) fn local_topic_count(&self, scope: Scope) -> usize {
        self.topics.borrow()[scope as usize].len()
    }

    pub(crate) fn local_subscribers(&self, scope: Scope, topic: &[u8]) -> usize {
        self.topics.borrow()[scope as usize].get(topic).map_or(0, BTreeMap::len)
    }

    pub(crate) fn names(&self, scope: Scope) -> BTreeSet<Bytes> {
        let mut names = self.local_names(scope);
        self.presence.for_each(scope, |topic, _| _ = names.insert(topic.clone()));
        names
    }

    pub(crate) fn subscribers(&self, scope: Scope, topic: &[u8]) -> usize {
        self.local_subscribers(scope, topic) + self.presence.subscribers(scope, topic)
    }

    /// Returns how many deliveries a message on this channel causes.
    pub(crate) fn receivers(&self, scope: Scope, channel: &[u8]) -> usize {
        let mut total = self.subscribers(scope, channel);
        if scope == Scope::Channel {
            let mut add = |pattern: &Bytes, count: usize| total += count * usize::from(glob::matches(pattern, channel));
            self.topics.borrow()[Scope::Pattern as usize]
                .iter()
                .for_each(|(pattern, clients)| add(pattern, clients.len()));
            self.presence.for_each(Scope::Pattern, add);
        }
        total
    }

    pub(crate) fn deliver(&self, scope: Scope, channel: &Bytes, message: &Bytes) {
        let send = |clients: &Subscribers, header: &[Reply]| {
            let push = Reply::Push([header, &[channel.into(), message.into()]].concat());
            clients.values().for_each(|client| client.deliver(push.clone(), channel.len() + message.len()));
        };
        let topics = self.topics.borrow();
        if let Some(clients) = topics[scope as usize].get(channel) {
            send(clients, &[Reply::from(if scope == Scope::Shard { "smessage" } else { "message" })]);
        }
        if scope == Scope::Channel {
            for (pattern, clients) in
                topics[Scope::Pattern as usize].iter().filter(|(pattern, _)| glob::matches(pattern, channel))
            {
                send(clients, &["pmessage".into(), pattern.into()]);
            }
        }
    }

    /// Disconnects all subscribers, which shows them that they may have missed messages.
    pub(crate) fn disconnect_all(&self) {
        let topics = self.topics.borrow();
        topics
            .iter()
            .flat_map(BTreeMap::values)
            .flat_map(BTreeMap::values)
            .for_each(|client| client.closed.notify_one());
    }
}
