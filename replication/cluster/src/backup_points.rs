//! Consistent backup points. The leader of the primary replica set sends one to each archiver every second.
//!
//! A backup point names one commit in each replica set, such as `primary 4711, hot/1 812, hot/2 530`. Restoring every
//! replica set up to its commit yields a consistent state of the whole database.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use cairn_base::seam::{Clock, SystemClock};
use cairn_base::{LogIndex, Timestamp};
use cairn_engine_api::Persisted;
use cairn_sql_session::BackupPointSession;
use cairn_sql_wire::TcpTransport;
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::credentials::Credentials;
use crate::error::Refusal;
use crate::frames::{self, Kind};
use crate::handshake::Request;
use crate::leader_lookup::ask;
use crate::replica::Replica;

/// Interval between backup points.
const INTERVAL: Duration = Duration::from_secs(1);
/// Interval between attempts while a schema change prevents a backup point.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// Time after which the receiver considers the leader lost.
const READ_TIMEOUT: Duration = Duration::from_secs(20);

/// The newest commit of each replica set in one consistent snapshot.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BackupPoint {
    /// An upper bound of the commit times, in microseconds since 1970.
    pub at: u64,
    /// The commit of the primary replica set.
    #[serde(rename = "home")]
    pub primary: CommitPosition,
    /// The commits of the other replica sets that store rows, by name.
    pub others: BTreeMap<String, CommitPosition>,
}

impl BackupPoint {
    /// Returns whether no replica set committed anything between the two backup points.
    pub fn has_same_state(&self, other: &Self) -> bool {
        self.primary == other.primary && self.others == other.others
    }
}

/// A commit of one replica set.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CommitPosition {
    /// Its index in the Raft log.
    pub index: u64,
    /// Its timestamp, which identifies it if a later leader reuses the index.
    pub at: u64,
}

impl From<Persisted> for CommitPosition {
    fn from(point: Persisted) -> Self {
        Self { index: point.index.0, at: point.at.0 }
    }
}

impl CommitPosition {
    /// Returns the position in the form that engines use.
    pub fn persisted(self) -> Persisted {
        Persisted { index: LogIndex(self.index), at: Timestamp(self.at) }
    }
}

/// One message of the stream of backup points.
#[derive(Serialize, Deserialize)]
pub struct BackupPointReport {
    /// The addresses of all other replica sets, including those without rows.
    pub clusters: BTreeMap<String, Vec<String>>,
    /// `Ok(None)` during a schema change. `Err` gives the reason why no backup point could be taken.
    #[serde(rename = "mark")]
    pub point: Result<Option<BackupPoint>, Refusal>,
}

impl BackupPointReport {
    /// Reads the next report.
    pub async fn read(stream: &mut TcpTransport) -> Result<Self, Error> {
        let received = tokio::time::timeout(READ_TIMEOUT, frames::read(stream)).await;
        let (_, report) = received.ok().and_then(Result::ok).ok_or_else(|| {
            Error::Unreachable("lost the connection to the leader of the primary replica set".to_owned())
        })?;
        serde_json::from_slice(&report).map_err(Error::from)
    }
}

/// Sends backup points for as long as this instance leads.
pub(crate) async fn send(replica: &Rc<Replica>, stream: &mut TcpTransport) -> Result<(), Error> {
    let core = replica.core().ok_or(Error::RoleChanged)?;
    let mut marker =
        BackupPointSession::new(&core).map_err(|error| Error::failed("cannot take a backup point", error))?;
    while replica.core().is_some_and(|now| Rc::ptr_eq(&now, &core)) {
        let point = take_point(&mut marker).await;
        let pause = if point == Ok(None) { RETRY_INTERVAL } else { INTERVAL };
        let report = BackupPointReport { clusters: replica.tiers.addresses(&core), point };
        let report = serde_json::to_vec(&report)?;
        frames::write(stream, Kind::BackupPoint, &report).await?;
        tokio::time::sleep(pause).await;
    }
    Ok(())
}

async fn take_point(marker: &mut BackupPointSession) -> Result<Option<BackupPoint>, Refusal> {
    let found = marker.take_backup_point().await.map_err(|error| error.fields().message.clone())?;
    Ok(found.map(|found| BackupPoint {
        at: SystemClock::new().wall_micros(),
        primary: found.home.into(),
        others: found.others.into_iter().map(|(cluster, point)| (cluster.to_string(), point.into())).collect(),
    }))
}

/// Returns whether replica sets other than the primary one store rows, or might.
pub async fn has_others(peer: &str, credentials: &Credentials) -> Result<bool, Error> {
    let (mut stream, _) = ask(peer, credentials, || Request::BackupPoints).await?;
    let point = BackupPointReport::read(&mut stream).await?.point.map_err(Error::Unreachable)?;
    // During a schema change the answer is unknown, so assume that they do.
    Ok(point.is_none_or(|point| !point.others.is_empty()))
}
