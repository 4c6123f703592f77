//! Keys for which the clients of other instances wait.
//!
//! An instance announces the keys of its blocked clients, and the missing keys that its clients watch. A writer reports
//! such a key after its commit, so its transaction stays on the key's shard. If the key was missing, the writer's
//! client continues only after the other instance has marked its watchers and run its pops.

use std::rc::Rc;

use bytes::Bytes;

use crate::Server;
use crate::client::Client;
use crate::notifications::Event;
use crate::pubsub::Scope;
use crate::waiters::label;

/// A new key, with its database and its creator.
pub(crate) type CreatedKey = (u8, Bytes, Rc<Client>);

/// Returns the label of a key if a peer has announced it in this scope.
pub(crate) fn announced_label(server: &Server, scope: Scope, database: u8, key: &[u8]) -> Option<String> {
    let presence = &server.subscriptions.presence;
    presence.first_topic(scope)?;
    Some(label(database, key)).filter(|label| presence.subscribers(scope, label.as_bytes()) > 0)
}

/// Returns whether a transaction wakes blocked clients by `NOTIFY`, which needs the catalog shard.
pub(crate) fn uses_notify(server: &Server) -> bool {
    !server.shared_queues.is_distributed.get() || server.subscriptions.presence.has_outdated_peer()
}

/// Returns whether [`report`] may have work.
pub(crate) fn needs_report(server: &Server, created: &[CreatedKey], ready: &[(u8, Bytes)]) -> bool {
    !ready.is_empty()
        || created.iter().any(|(database, key, _)| announced_label(server, Scope::MissingKey, *database, key).is_some())
}

/// Reports the keys of a durable transaction. `ready` lacks those for which it has used `NOTIFY`.
pub(crate) fn report(server: &Server, created: &[CreatedKey], ready: &[(u8, Bytes)]) {
    let presence = &server.subscriptions.presence;
    for (database, key, client) in created {
        if let Some(label) = announced_label(server, Scope::MissingKey, *database, key) {
            client.unacknowledged.set(Some(presence.send(Event::Created, label.as_bytes())));
        }
    }
    for (database, key) in ready {
        server.waiters.wake(&label(*database, key));
        if let Some(label) = announced_label(server, Scope::Stream, *database, key) {
            presence.send(Event::Ready, label.as_bytes());
        }
    }
}

/// Waits until the peers have processed the keys that a client has created. It must precede the client's next command
/// and its reply.
pub(crate) async fn wait_for_acknowledgement(server: &Server, client: &Client) {
    if let Some(version) = client.unacknowledged.take() {
        Box::pin(server.subscriptions.presence.wait_for_scope(Scope::MissingKey, version)).await;
    }
}
