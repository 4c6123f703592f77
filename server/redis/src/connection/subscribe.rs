//! `SUBSCRIBE`, `PSUBSCRIBE`, `SSUBSCRIBE` and their opposites.

use bytes::Bytes;

use super::Connection;
use crate::args::Args;
use crate::error::Result;
use crate::pubsub::Scope;
use crate::reply::Reply;
use crate::{glob, notifications, tracking};

impl Connection {
    /// Each topic gets a confirmation. This returns the last one, and sends the others.
    pub(super) async fn change_subscriptions(&mut self, args: Args<'_>) -> Result<Reply> {
        let scope = match args.command {
            "psubscribe" | "punsubscribe" => Scope::Pattern,
            "ssubscribe" | "sunsubscribe" => Scope::Shard,
            _ => Scope::Channel,
        };
        let (adds, client, subscriptions) =
            (!args.command.ends_with("unsubscribe"), &self.client, &self.server.subscriptions);
        if scope == Scope::Pattern {
            args.rest.iter().try_for_each(|pattern| glob::check(pattern))?;
        }
        if adds {
            notifications::wait_until_listening(&self.server).await?;
        }
        let topics: Vec<Bytes> = match args.rest {
            [] => client.topics.borrow()[scope as usize].iter().cloned().collect(),
            // A slice would keep the input buffer alive.
            named => named.iter().map(|topic| Bytes::copy_from_slice(topic)).collect(),
        };
        let confirm = |topic: Option<Bytes>| {
            let [channels, patterns, shards, _] = client.topic_counts();
            let count = if scope == Scope::Shard { shards } else { channels + patterns };
            Reply::Push(vec![args.command.into(), topic.into(), count.into()])
        };
        // No message may follow the confirmation that its subscription has ended.
        let mut replies = client.take_messages();
        if topics.is_empty() {
            replies.push(confirm(None));
        }
        for topic in topics {
            match adds {
                true => subscriptions.add(scope, &topic, client),
                false => subscriptions.remove(scope, &topic, client),
            }
            replies.push(confirm(Some(topic)));
        }
        subscriptions.presence.wait_for_peers().await;
        let last = replies.pop().expect("there is a confirmation");
        self.socket.send_all(replies).await?;
        Ok(last)
    }

    /// Ends all subscriptions and the tracking of keys.
    pub(super) fn unsubscribe_all(&mut self) {
        tracking::configure(&self.server, &self.client, None);
        let topics = self.client.topics.borrow().clone();
        for (scope, topics) in Scope::ALL.into_iter().zip(topics) {
            topics.iter().for_each(|topic| self.server.subscriptions.remove(scope, topic, &self.client));
        }
    }
}
