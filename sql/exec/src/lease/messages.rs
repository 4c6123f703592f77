//! The messages of a lease link: JSON, preceded by its length. Serde names are transmitted, so they never change.

use std::collections::BTreeSet;
use std::io;

use cairn_sql_catalog::cluster_version::{ClusterVersion, Feature};
use cairn_sql_types::{SqlError, SqlState};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::lease::TableId;
use crate::lease::image::CatalogDelta;
use crate::lease::lock_lists::LockList;
use crate::lease::requests::{CatalogReply, CatalogRequest};

/// The holder's state. It is the first message of a link.
#[derive(Serialize, Deserialize)]
pub(super) struct Report {
    /// The version that the holder has applied last.
    pub(super) version: u64,
    /// That version arrived on this link.
    pub(super) is_acknowledgement: bool,
    /// Asks for a lease. The holder asks again only after the answer, so its lease expires if it receives nothing.
    pub(super) renews: bool,
    /// The holder has stopped using its cache.
    pub(super) releases: bool,
    /// The transactions that use closed tables.
    pub(super) users: Vec<LockList>,
    pub(super) requests: Vec<(u64, CatalogRequest)>,
    #[serde(flatten)]
    pub(super) release: Release,
}

/// The holder's release. Those up to cluster version 9 send and read only the flags.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Release {
    cluster_version: Option<ClusterVersion>,
    enforces_constraints: bool,
    reads_placement_format_2: bool,
}

impl Release {
    pub(super) const CURRENT: Self = Self {
        cluster_version: Some(ClusterVersion::CURRENT),
        enforces_constraints: true,
        reads_placement_format_2: true,
    };

    /// Returns the reported version, or else the highest one that the flags allow.
    pub(super) fn version(&self) -> ClusterVersion {
        self.cluster_version.unwrap_or(ClusterVersion::before(match self {
            Self { enforces_constraints: false, .. } => Feature::COORDINATOR_CONSTRAINTS,
            Self { reads_placement_format_2: false, .. } => Feature::PLACEMENT_FORMAT_2,
            _ => Feature::TIMESTAMP_LEAD,
        }))
    }
}

/// The grantor's state.
#[derive(Serialize, Deserialize)]
pub(super) struct Update {
    pub(super) version: u64,
    /// Answers a request for a lease: whether it is granted. A refusal also ends the current lease.
    pub(super) grants: Option<bool>,
    pub(super) is_revoked: bool,
    pub(super) closed: BTreeSet<TableId>,
    pub(super) catalog: Option<CatalogDelta>,
    pub(super) replies: Vec<Reply>,
    /// All shards know `cairn.delegated_keys`, because they are upgraded before the grantor. Release 0.2.0 omits this.
    #[serde(default)]
    pub(super) delegates_keys: bool,
    /// The stored cluster version.
    #[serde(default)]
    pub(super) cluster_version: ClusterVersion,
}

/// The number of a request, and its result.
pub(super) type Reply = (u64, Result<CatalogReply, ErrorReply>);

#[derive(Serialize, Deserialize)]
pub(super) struct ErrorReply {
    state: String,
    message: String,
}

impl From<SqlError> for ErrorReply {
    fn from(error: SqlError) -> Self {
        Self { state: error.state().as_str().to_owned(), message: error.fields().message.clone() }
    }
}

impl ErrorReply {
    pub(super) fn into_error(self) -> SqlError {
        let state = <&[u8; 5]>::try_from(self.state.as_bytes()).map_or(SqlState::INTERNAL_ERROR, SqlState::of);
        SqlError::new(state, self.message)
    }
}

pub(super) async fn send(link: &mut (impl AsyncWrite + Unpin), message: &impl Serialize) -> io::Result<()> {
    let mut bytes = vec![0; 4];
    serde_json::to_writer(&mut bytes, message)?;
    let length = u32::try_from(bytes.len() - 4).map_err(io::Error::other)?;
    bytes[..4].copy_from_slice(&length.to_be_bytes());
    link.write_all(&bytes).await?;
    link.flush().await
}

pub(super) async fn receive<T: DeserializeOwned>(link: &mut (impl AsyncRead + Unpin)) -> io::Result<T> {
    let (length, mut bytes) = (link.read_u32().await?, Vec::new());
    // The buffer grows with what arrives, because the length is not trusted.
    link.take(length.into()).read_to_end(&mut bytes).await?;
    Ok(serde_json::from_slice(&bytes)?)
}
