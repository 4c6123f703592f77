//! Marks: where all clusters of a database stand at one moment, for whoever copies them.
//!
//! ```text
//!   archive   <--- every second: home 4711, hot/1 812, hot/2 530 ---   leader of the database
//! ```
//! A copy of each cluster up to its entry is a copy of the database at that moment.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use cairn_base::seam::{Clock, SystemClock};
use cairn_base::{LogIndex, Timestamp};
use cairn_engine_api::Persisted;
use cairn_sql_session::Marker;
use cairn_sql_wire::Line;
use serde::{Deserialize, Serialize};

use super::frames::{self, Kind};
use super::greeting::Wish;
use super::replica::Replica;
use super::{Credentials, ask};

/// Pause between two marks.
const PAUSE: Duration = Duration::from_secs(1);
/// The same while the schema changes.
const SOON: Duration = Duration::from_millis(100);
/// Longest silence.
const SILENCE: Duration = Duration::from_secs(20);

/// The newest commit of each cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Mark {
    /// Nothing in it was committed later: microseconds since 1970.
    pub(super) at: u64,
    /// The database's own cluster.
    pub(super) home: Stand,
    /// Others that have rows, by name.
    pub(super) others: BTreeMap<String, Stand>,
}

impl Mark {
    /// Whether no replica set committed anything between the two backup points.
    pub(super) fn has_same_state(&self, other: &Self) -> bool {
        self.home == other.home && self.others == other.others
    }
}

/// A commit of one cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Stand {
    /// Its place in the cluster's history.
    pub(super) index: u64,
    /// Its timestamp, by which it is known again.
    pub(super) at: u64,
}

impl From<Persisted> for Stand {
    fn from(point: Persisted) -> Self {
        Self { index: point.index.0, at: point.at.0 }
    }
}

impl Stand {
    pub(super) fn point(self) -> Persisted {
        Persisted { index: LogIndex(self.index), at: Timestamp(self.at) }
    }
}

/// What the leader says.
#[derive(Serialize, Deserialize)]
pub(super) struct Told {
    /// Other clusters, also those without rows, and their instances.
    pub(super) clusters: BTreeMap<String, Vec<String>>,
    /// `None`: the schema changes just now. `Err`: why there can be none.
    pub(super) mark: Result<Option<Mark>, String>,
}

impl Told {
    /// Hears the next word.
    pub(super) async fn hear(stream: &mut Line) -> Result<Self, String> {
        let heard = tokio::time::timeout(SILENCE, frames::read(stream)).await;
        let (_, told) = heard.ok().and_then(Result::ok).ok_or("the database's leader has gone")?;
        serde_json::from_slice(&told).map_err(|error| error.to_string())
    }
}

/// Tells of marks, as long as this instance leads.
pub(super) async fn send(replica: &Rc<Replica>, stream: &mut Line) -> Result<(), String> {
    let core = replica.core().ok_or("this instance does not lead yet")?;
    let mut marker = Marker::new(&core).map_err(|error| error.fields().message.clone())?;
    while replica.core().is_some_and(|now| Rc::ptr_eq(&now, &core)) {
        let mark = mark(&mut marker).await;
        let pause = if mark == Ok(None) { SOON } else { PAUSE };
        let told = Told { clusters: replica.tiers.addresses(&core), mark };
        let told = serde_json::to_vec(&told).map_err(|error| error.to_string())?;
        frames::write(stream, Kind::Mark, &told).await.map_err(|error| error.to_string())?;
        tokio::time::sleep(pause).await;
    }
    Ok(())
}

async fn mark(marker: &mut Marker) -> Result<Option<Mark>, String> {
    let found = marker.mark().await.map_err(|error| error.fields().message.clone())?;
    Ok(found.map(|found| Mark {
        at: SystemClock::new().wall_micros(),
        home: found.home.into(),
        others: found.others.into_iter().map(|(cluster, point)| (cluster.to_string(), point.into())).collect(),
    }))
}

/// Do several clusters have rows of the database, or may they?
pub(super) async fn has_others(peer: &str, credentials: &Credentials) -> Result<bool, String> {
    let (mut stream, _) = ask(peer, credentials, || Wish::Marks).await?;
    // While the schema changes nobody can tell.
    Ok(Told::hear(&mut stream).await?.mark?.is_none_or(|mark| !mark.others.is_empty()))
}
