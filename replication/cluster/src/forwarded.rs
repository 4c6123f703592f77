//! Liveness checks of the instances that forward client connections.
//!
//! The kernel of a frozen instance still answers TCP keepalives, so the sessions of its clients would hold their locks
//! indefinitely. The receiver of forwarded connections therefore checks each forwarding instance, and ends all of its
//! connections after [`FAILURES_MAX`] failed checks in a row. It counts checks, not time, so that a pause of its own
//! ends no session.

use std::cell::{OnceCell, RefCell};
use std::collections::HashMap;
use std::rc::{Rc, Weak};
use std::time::Duration;

use cairn_sql_session::{CancelFlag, Termination};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::links::Hop;

/// Interval of the checks, and the time limit of each.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const FAILURES_MAX: u32 = 5;

/// One forwarded connection. The task that serves it holds this until the connection ends.
#[derive(Default)]
pub(crate) struct ForwardedClient {
    session: OnceCell<CancelFlag>,
    forwarder_lost: Notify,
}

impl ForwardedClient {
    /// Records the connection's session on this instance.
    pub(crate) fn set_session(&self, flag: &CancelFlag) {
        self.session.get_or_init(|| flag.clone());
    }

    /// Completes when the forwarding instance has stopped responding. For a connection that is forwarded again.
    pub(crate) async fn forwarder_lost(&self) {
        self.forwarder_lost.notified().await;
    }

    fn end(&self) {
        if let Some(session) = self.session.get() {
            session.terminate(Termination::ForwarderLost);
        }
        self.forwarder_lost.notify_one();
    }
}

/// The forwarded connections, by forwarding instance. Each key has one task that checks that instance.
#[derive(Clone, Default)]
pub(crate) struct Forwarders(Rc<RefCell<HashMap<String, Vec<Weak<ForwardedClient>>>>>);

impl Forwarders {
    /// Registers a connection that `instance` forwards. `responds` checks that instance once.
    pub(crate) fn register(&self, instance: String, responds: impl AsyncFn() -> bool + 'static) -> Rc<ForwardedClient> {
        let mut by_instance = self.0.borrow_mut();
        if !by_instance.contains_key(&instance) {
            tokio::task::spawn_local(self.clone().monitor(instance.clone(), responds));
        }
        let client = Rc::new(ForwardedClient::default());
        by_instance.entry(instance).or_default().push(Rc::downgrade(&client));
        client
    }

    /// Ends a connection when the link over which it arrives breaks. Heartbeats do not show that, because they
    /// continue through a relay.
    pub(crate) fn watch_link(&self, hop: Option<Hop>, client: &Rc<ForwardedClient>) {
        let Some(hop) = hop else { return };
        let (name, mut by_instance) = (hop.to_string(), self.0.borrow_mut());
        if !by_instance.contains_key(&name) {
            let (all, name) = (self.clone(), name.clone());
            tokio::task::spawn_local(async move {
                while all.retain_open(&name, hop.has_broken()) {
                    hop.probe();
                    sleep(CHECK_INTERVAL / 2).await;
                }
            });
        }
        by_instance.entry(name).or_default().push(Rc::downgrade(client));
    }

    /// Forgets an instance's closed connections, and ends the others if it is lost. Returns whether any remain.
    fn retain_open(&self, instance: &str, is_lost: bool) -> bool {
        let mut by_instance = self.0.borrow_mut();
        let Some(clients) = by_instance.get_mut(instance) else { return false };
        clients.retain(|client| client.strong_count() > 0);
        if is_lost && !clients.is_empty() {
            let connections = clients.len();
            tracing::warn!(%instance, connections, "instance not responding; ending its forwarded connections");
            clients.drain(..).filter_map(|client| client.upgrade()).for_each(|client| client.end());
        }
        let is_empty = clients.is_empty();
        if is_empty {
            by_instance.remove(instance);
        }
        !is_empty
    }

    async fn monitor(self, instance: String, responds: impl AsyncFn() -> bool) {
        let mut failures = 0;
        let registered = || self.0.borrow().get(&instance).map_or(0, Vec::len);
        loop {
            let before = registered();
            let (responded, ()) = tokio::join!(timeout(CHECK_INTERVAL, responds()), sleep(CHECK_INTERVAL));
            // A new connection shows that the instance has resumed since the check.
            failures = if responded.unwrap_or(false) || registered() > before { 0 } else { failures + 1 };
            if !self.retain_open(&instance, failures >= FAILURES_MAX) {
                return;
            }
        }
    }
}
