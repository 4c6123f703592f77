//! The periodic SQL work of a primary core: deleting expired rows, moving tables to vinyl, trimming the change log,
//! launching subscriptions, and placing the services of plugins.

use std::rc::Rc;
use std::time::Duration;

use cairn_cluster::{Lease, RemoteSets};
use cairn_launcher::Launcher;
use cairn_plugin_host::Cluster;
use cairn_sql_session::{ColdTier, Core, LocalFuture, PeerConnection, RowExpiry};
use cairn_sql_wire::LeaderLease;
use tokio::sync::{Notify, watch};

use crate::Error;
use crate::ticker::Ticker;

const INTERVAL: Duration = Duration::from_secs(1);
/// The interval at which memtx is checked for overflow. Writers may be waiting.
const OVERFLOW_INTERVAL: Duration = Duration::from_millis(100);

/// Starts the work. It goes on while `core` leads, until `stopping` is set. The receiver is dropped when it has ended.
pub(crate) fn start(
    core: &Rc<Core>,
    launcher: Rc<Launcher>,
    overflows: bool,
    mut stopping: watch::Receiver<bool>,
) -> Result<(), Error> {
    let ticker =
        Ticker::start(INTERVAL, || {}).map_err(|error| Error::io("cannot start the ticker for row expiry", error))?;
    let overflow_ticker = overflows.then(|| Ticker::start(OVERFLOW_INTERVAL, || {})).transpose();
    let overflow_ticker = overflow_ticker.map_err(|error| Error::io("cannot start the ticker for overflow", error))?;
    let (core, expiry_due, is_stopping) = (Rc::downgrade(core), Notify::new(), stopping.clone());
    tokio::task::spawn_local(async move {
        let leading = || core.upgrade().filter(|core| !core.has_failed() && !*is_stopping.borrow());
        let (slots_due, moves_due) = (Notify::new(), Notify::new());
        let wake = || [&expiry_due, &slots_due, &moves_due].into_iter().for_each(Notify::notify_one);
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
        let moves = async {
            let overflow_ticks = async {
                while let Some(ticker) = &overflow_ticker {
                    ticker.next().await;
                    moves_due.notify_one();
                }
            };
            let mut stopping = is_stopping.clone();
            // A running move is abandoned, so that it does not delay a shutdown.
            tokio::select! {
                () = move_cold_tables(&leading, overflows, &moves_due) => {}
                () = overflow_ticks, if overflows => {}
                _ = stopping.wait_for(|stops| *stops) => {}
            }
            if let Some(core) = core.upgrade() {
                ColdTier::stop(&core);
            }
        };
        tokio::join!(ticks, deletions, slots, moves);
    });
    Ok(())
}

/// Moves tables to vinyl while `leading` returns the core. It looks for one whenever `due` is notified.
async fn move_cold_tables(leading: &dyn Fn() -> Option<Rc<Core>>, overflows: bool, due: &Notify) {
    let mut cold_tier = ColdTier::new(overflows);
    while let Some(core) = leading() {
        match cold_tier.step(&core).await {
            Some((table, Ok(()))) => tracing::info!(table, "moved a table to vinyl"),
            Some((table, Err(error))) => {
                tracing::warn!(table, error = error.fields().message, "cannot move a table to vinyl; retrying");
            }
            None => {
                drop(core);
                due.notified().await;
            }
        }
    }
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
