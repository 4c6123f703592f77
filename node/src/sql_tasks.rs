//! The periodic SQL work of a primary core: deleting expired rows, trimming the change log, launching
//! subscriptions, and placing the services of plugins.

use std::rc::Rc;
use std::time::Duration;

use cairn_cluster::{Lease, RemoteSets};
use cairn_launcher::Launcher;
use cairn_plugin_host::Cluster;
use cairn_sql_session::{Core, LocalFuture, PeerConnection, RowExpiry};
use cairn_sql_wire::LeaderLease;
use tokio::sync::{Notify, watch};

use crate::Error;
use crate::ticker::Ticker;

const INTERVAL: Duration = Duration::from_secs(1);

/// Starts the work. It goes on while `core` leads, until `stopping` is set. The receiver is dropped when it has ended.
pub(crate) fn start(core: &Rc<Core>, launcher: Rc<Launcher>, mut stopping: watch::Receiver<bool>) -> Result<(), Error> {
    let ticker =
        Ticker::start(INTERVAL, || {}).map_err(|error| Error::io("cannot start the ticker for row expiry", error))?;
    let (core, expiry_due, is_stopping) = (Rc::downgrade(core), Notify::new(), stopping.clone());
    tokio::task::spawn_local(async move {
        let leading = || core.upgrade().filter(|core| !core.has_failed() && !*is_stopping.borrow());
        let slots_due = Notify::new();
        let wake = || [&expiry_due, &slots_due].into_iter().for_each(Notify::notify_one);
        let ticks = async {
            while leading().inspect(|core| core.maintain_subscriptions()).map(|core| core.maintain_plugins()).is_some()
            {
                tokio::select! {
                    () = ticker.next() => wake(),
                    changed = stopping.changed() => if changed.is_err() { break },
                }
            }
            launcher.stop();
            wake();
        };
        let deletions = async {
            let mut expiry = RowExpiry::default();
            while let Some(core) = leading() {
                expiry
                    .run_reporting(&core, &|| leading().is_none(), &mut |table, error| {
                        tracing::warn!(table, error = error.fields().message, "cannot delete expired rows; retrying");
                    })
                    .await;
                drop(core);
                expiry_due.notified().await;
            }
        };
        let slots = async {
            while let Some(core) = leading() {
                if let Err(error) = cairn_sql_session::replication::maintain_slots(&core).await
                    && !core.has_failed()
                {
                    tracing::warn!(error = error.fields().message, "cannot trim the change log; retrying");
                }
                drop(core);
                slots_due.notified().await;
            }
        };
        tokio::join!(ticks, deletions, slots);
    });
    Ok(())
}

/// The other instances and the lease, as the coordinator of plugins needs them.
pub(crate) struct PluginCluster {
    pub(crate) remote: Rc<RemoteSets>,
    /// `None` on a standalone node and on a follower.
    pub(crate) lease: Option<Lease>,
}

impl Cluster for PluginCluster {
    fn connect(&self, address: &str) -> LocalFuture<Option<Box<dyn PeerConnection>>> {
        self.remote.reach_plugin_agent(address.to_owned())
    }

    fn connect_for_calls(&self, address: &str) -> LocalFuture<Option<Box<dyn PeerConnection>>> {
        let reached = self.remote.reach_plugin_calls(address);
        Box::pin(async move { reached.await.ok() })
    }

    fn confirm_lease(&self) -> LocalFuture<bool> {
        match &self.lease {
            Some(lease) if !lease.holds() => lease.regained(),
            _ => Box::pin(std::future::ready(true)),
        }
    }
}
