//! The subscriptions of this instance's clients.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;

use crate::client::Client;
use crate::glob;
use crate::reply::Reply;

/// Subscribers by channel or by pattern.
#[derive(Default)]
pub(crate) struct Topics(RefCell<BTreeMap<Bytes, BTreeMap<i64, Rc<Client>>>>);

impl Topics {
    pub(crate) fn add(&self, topic: Bytes, client: &Rc<Client>) {
        self.0.borrow_mut().entry(topic).or_default().insert(client.id, client.clone());
    }

    pub(crate) fn remove(&self, topic: &[u8], client: &Client) {
        let mut topics = self.0.borrow_mut();
        if topics.get_mut(topic).is_some_and(|clients| clients.remove(&client.id).is_some() && clients.is_empty()) {
            topics.remove(topic);
        }
    }

    pub(crate) fn names(&self) -> Vec<Bytes> {
        self.0.borrow().keys().cloned().collect()
    }

    pub(crate) fn subscribers(&self, topic: &[u8]) -> usize {
        self.0.borrow().get(topic).map_or(0, BTreeMap::len)
    }
}

#[derive(Default)]
pub(crate) struct Subscriptions {
    pub(crate) channels: Topics,
    pub(crate) patterns: Topics,
}

impl Subscriptions {
    /// Returns how many deliveries a message on this channel causes.
    pub(crate) fn receivers(&self, channel: &[u8]) -> usize {
        let patterns = self.patterns.0.borrow();
        let matching = patterns.iter().filter(|(pattern, _)| glob::matches(pattern, channel));
        self.channels.subscribers(channel) + matching.map(|(_, clients)| clients.len()).sum::<usize>()
    }

    pub(crate) fn deliver(&self, channel: &Bytes, message: &Bytes) {
        let send = |clients: &BTreeMap<i64, Rc<Client>>, header: &[Reply]| {
            let push = Reply::Push([header, &[channel.into(), message.into()]].concat());
            clients.values().for_each(|client| client.deliver(push.clone(), channel.len() + message.len()));
        };
        if let Some(clients) = self.channels.0.borrow().get(channel) {
            send(clients, &["message".into()]);
        }
        for (pattern, clients) in self.patterns.0.borrow().iter().filter(|(pattern, _)| glob::matches(pattern, channel))
        {
            send(clients, &["pmessage".into(), pattern.into()]);
        }
    }

    /// Disconnects all subscribers, which tells them that they may have missed messages.
    pub(crate) fn disconnect_all(&self) {
        for topics in [&self.channels, &self.patterns] {
            topics.0.borrow().values().flat_map(BTreeMap::values).for_each(|client| client.closed.notify_one());
        }
    }
}
