//! `SUBSCRIBE`, `PSUBSCRIBE` and their opposites.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;

use super::Connection;
use crate::args::Args;
use crate::error::{Result, ensure};
use crate::glob;
use crate::pubsub::Topics;
use crate::reply::Reply;

const LISTEN_WAIT_MAX: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Subscribed {
    channels: BTreeSet<Bytes>,
    patterns: BTreeSet<Bytes>,
}

impl Subscribed {
    pub(super) fn count(&self) -> usize {
        self.channels.len() + self.patterns.len()
    }
}

impl Connection {
    /// Each topic gets a confirmation. This returns the last one, and sends the others.
    pub(super) async fn change_subscriptions(&mut self, args: Args<'_>) -> Result<Reply> {
        let (is_pattern, adds) = (args.command.starts_with('p'), !args.command.ends_with("unsubscribe"));
        if is_pattern {
            args.rest.iter().try_for_each(|pattern| glob::check(pattern))?;
        }
        if adds {
            let mut is_listening = self.server.is_listening.subscribe();
            let waited =
                tokio::time::timeout(LISTEN_WAIT_MAX, is_listening.wait_for(|is_listening| *is_listening)).await;
            ensure(waited.is_ok(), "this instance cannot receive messages: see its log")?;
        }
        let topics: Vec<Bytes> = match args.rest {
            [] => self.topics(is_pattern).0.iter().cloned().collect(),
            // A slice would keep the input buffer alive.
            named => named.iter().map(|topic| Bytes::copy_from_slice(topic)).collect(),
        };
        let confirm =
            |topic: Option<Bytes>, count: usize| Reply::Push(vec![args.command.into(), topic.into(), count.into()]);
        let (client, mut confirmations) = (self.client.clone(), Vec::new());
        for topic in topics {
            let (own, shared) = self.topics(is_pattern);
            if adds {
                own.insert(topic.clone());
                shared.add(topic.clone(), &client);
            } else {
                own.remove(&topic);
                shared.remove(&topic, &client);
            }
            confirmations.push(confirm(Some(topic), self.subscribed.count()));
        }
        let last = confirmations.pop().unwrap_or_else(|| confirm(None, self.subscribed.count()));
        // No message may follow the confirmation that its subscription has ended.
        self.socket.send_all([client.take_messages(), confirmations].concat()).await?;
        Ok(last)
    }

    pub(super) fn unsubscribe_all(&mut self) {
        let client = self.client.clone();
        for is_pattern in [false, true] {
            let (own, shared) = self.topics(is_pattern);
            std::mem::take(own).iter().for_each(|topic| shared.remove(topic, &client));
        }
    }

    /// Returns the patterns or channels of this connection, and those of the instance.
    fn topics(&mut self, is_pattern: bool) -> (&mut BTreeSet<Bytes>, &Topics) {
        match is_pattern {
            true => (&mut self.subscribed.patterns, &self.server.subscriptions.patterns),
            false => (&mut self.subscribed.channels, &self.server.subscriptions.channels),
        }
    }
}
