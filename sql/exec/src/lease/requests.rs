//! Requests from a coordinator to the catalog shard that belong to no transaction.

use std::rc::Rc;

use cairn_sql_types::SqlError;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use crate::core::Core;
use crate::core::wait_graph::{self, LockWait};
use crate::failure::serialization_failure;
use crate::lease::cache::lock;
use crate::lease::rules::LEASE;
use crate::lease::sequence_ranges::{self, RangeRequest, ValueRange};

/// A request to the catalog shard.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum CatalogRequest {
    /// Reserves values of a sequence.
    SequenceRange(RangeRequest),
    /// The catalog shard's part of the wait-for graph.
    LockWaits,
}

/// The answer to a [`CatalogRequest`].
#[derive(Debug, Serialize, Deserialize)]
pub enum CatalogReply {
    /// The reserved values.
    SequenceRange(ValueRange),
    /// The sessions that wait for a lock.
    LockWaits(Vec<LockWait>),
}

pub(crate) type ReplySender = oneshot::Sender<Result<CatalogReply, SqlError>>;
pub(crate) type PendingRequest = (CatalogRequest, ReplySender);

/// Executes a request on the catalog shard.
pub(super) async fn answer(core: &Rc<Core>, request: CatalogRequest) -> Result<CatalogReply, SqlError> {
    match request {
        CatalogRequest::SequenceRange(request) => {
            sequence_ranges::grant(core, request).await.map(CatalogReply::SequenceRange)
        }
        CatalogRequest::LockWaits => Ok(CatalogReply::LockWaits(wait_graph::catalog_waits(core))),
    }
}

impl Core {
    /// Sends a request from a coordinator to the catalog shard. If the link fails, it may be executed twice.
    #[doc(hidden)]
    pub async fn ask_catalog_shard(&self, request: CatalogRequest) -> Result<CatalogReply, SqlError> {
        let cache = self.catalog_cache().ok_or_else(|| SqlError::internal("this core is not a coordinator"))?;
        let answered = async {
            loop {
                let (sender, reply) = oneshot::channel();
                lock(&cache.requests).push((request.clone(), sender));
                cache.attention.notify_one();
                if let Ok(reply) = reply.await {
                    return reply;
                }
            }
        };
        let reply = self.timeout(LEASE, answered).await;
        reply.unwrap_or_else(|_| Err(serialization_failure("could not reach the leader of the primary replica set")))
    }
}
