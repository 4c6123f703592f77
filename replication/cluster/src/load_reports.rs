//! Followers send their load and events to the leader. This is for a cluster of one replica set: with several, the
//! reports travel on each instance's link to the catalog leader.

use std::io;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use cairn_sql_session::CumulativeStatistics;
use tokio::time::{Instant, sleep, timeout};

use crate::access::Scope;
use crate::credentials::Credentials;
use crate::frames::{self, Kind};
use crate::handshake::{Answer, Incoming, Request, Service, dial};
use crate::hosted::arbiters::is_hosted;
use crate::replica::Replica;
use crate::router::Router;

const INTERVAL: Duration = Duration::from_secs(1);
/// The pause before the same leader is tried again. It may run an earlier release, which refuses the connection.
const RETRY: Duration = Duration::from_secs(30);
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// Returns the address of the leader, if this instance has to report to it.
fn receiver(replica: &Weak<Replica>) -> Option<String> {
    let router = &replica.upgrade().filter(|replica| !replica.leads())?.router;
    let is_only_set = router.access.scope() != Scope::Tier && router.catalog_leader.borrow().is_none();
    router.leader().filter(|_| is_only_set && !is_hosted(&router.credentials.address))
}

/// Reports to each successive leader, for as long as the replica exists.
pub async fn report_load(replica: Weak<Replica>, statistics: Arc<CumulativeStatistics>) {
    let mut failed: Option<(String, Instant)> = None;
    loop {
        sleep(INTERVAL).await;
        let Some(router) = replica.upgrade().map(|replica| replica.router.clone()) else { return };
        let Some(leader) = receiver(&replica) else { continue };
        if failed.as_ref().is_none_or(|(address, at)| *address != leader || at.elapsed() > RETRY)
            && let Err(error) = send(&replica, &router, &leader, &statistics).await
        {
            tracing::debug!(%error, "cannot report the load to the leader");
            failed = Some((leader, Instant::now()));
        }
    }
}

async fn send(
    replica: &Weak<Replica>,
    router: &Router,
    leader: &str,
    statistics: &CumulativeStatistics,
) -> io::Result<()> {
    let credentials = Credentials { service: Some(Service::LoadReports), ..router.credentials.clone() };
    let dialed = dial(leader, &credentials, (Some(router.cluster.as_str()), 0), Request::LocalStatus).await;
    let (mut stream, mut sent) = match dialed {
        Ok((stream, Answer::Welcome)) => (stream, 0),
        Ok((_, Answer::Redirect(_))) => return Ok(()),
        _ => return Err(io::ErrorKind::ConnectionRefused.into()),
    };
    while receiver(replica).as_deref() == Some(leader) {
        if let Some(report) = statistics.history_report(&mut sent) {
            timeout(SILENCE_MAX, frames::write(&mut stream, Kind::Rows, &serde_json::to_vec(&report)?)).await??;
        }
        sleep(INTERVAL).await;
    }
    Ok(())
}

/// Receives a follower's reports while this instance leads.
pub(crate) async fn receive(replica: &Rc<Replica>, mut incoming: Incoming) {
    if replica.core().is_none() {
        return incoming.answer(Answer::Redirect(None)).await;
    }
    incoming.answer(Answer::Welcome).await;
    while let Ok(Ok((_, json))) = timeout(SILENCE_MAX, frames::read(&mut incoming.stream)).await {
        let (Some(core), Ok(report)) = (replica.core(), serde_json::from_slice(&json)) else { return };
        core.instance_statistics().add_history_report(report);
    }
}
