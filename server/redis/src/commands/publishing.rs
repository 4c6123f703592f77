//! `PUBLISH`, `SPUBLISH` and `PUBSUB`. Their counts include the subscribers of all instances.

use crate::args::Args;
use crate::error::{Result, ensure};
use crate::glob;
use crate::keyspace::Keyspace;
use crate::notifications::Event;
use crate::pubsub::{Scope, Subscriptions};
use crate::reply::Reply;

/// Limits the time of matching a channel with patterns.
const CHANNEL_BYTES_MAX: usize = 2048;

pub(super) async fn publish(db: &mut Keyspace, mut args: Args<'_>, scope: Scope) -> Result<Reply> {
    let (channel, message, outbox) = (args.next()?, args.next()?, &mut db.transaction.outbox);
    ensure(channel.len() <= CHANNEL_BYTES_MAX, "the channel is longer than 2048 bytes")?;
    match scope {
        Scope::Shard => outbox.add_event(Event::ShardMessage, channel, message),
        _ => outbox.publish(channel, message),
    }
    outbox.check_size()?;
    Ok(db.server.subscriptions.receivers(scope, channel).into())
}

pub(super) async fn pubsub(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (subscriptions, action) = (&db.server.subscriptions, args.keyword().unwrap_or_default());
    let scope = if action.starts_with("SHARD") { Scope::Shard } else { Scope::Channel };
    // The clients of Redis Cluster add up the counts of all instances.
    let count =
        if db.server.settings.get().is_cluster { Subscriptions::local_subscribers } else { Subscriptions::subscribers };
    match (action.as_str(), args.rest) {
        ("CHANNELS" | "SHARDCHANNELS", []) => Ok(Reply::array(subscriptions.names(scope))),
        ("CHANNELS" | "SHARDCHANNELS", [pattern]) => {
            glob::check(pattern)?;
            Ok(Reply::array(subscriptions.names(scope).iter().filter(|name| glob::matches(pattern, name))))
        }
        ("NUMSUB" | "SHARDNUMSUB", names) => Ok(Reply::Array(
            names.iter().flat_map(|name| [name.into(), count(subscriptions, scope, name).into()]).collect(),
        )),
        ("NUMPAT", []) => Ok(subscriptions.names(Scope::Pattern).len().into()),
        (other, _) => args.bad_subcommand(other, &["CHANNELS", "SHARDCHANNELS", "NUMPAT"]),
    }
}
