//! The requests of the commit protocol, and the sessions that carry them.
//!
//! A request is a simple query that consists of a prefix and JSON, and its reply is one text value. It is not SQL, and
//! only participant sessions accept it. Every request except a prepare is idempotent.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use cairn_sql_exec::core::Core;
use cairn_sql_exec::core::replica_sets::RemovalFlag;
use cairn_sql_router::moving::CursorId;
use cairn_sql_types::{SqlError, SqlState};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::commit::heartbeat::CoordinatorId;
use crate::commit::rules::Outcome;
use crate::commit::shard;
use crate::participant::connection::RemoteSession;
use crate::participant::cursor_rows::CursorRequest;
use crate::participant::pool::{Participant, unreachable_error};
use crate::query::workers::participant::WorkerRequest;
use crate::schema::index_build::BuildRequest;
use crate::state::CoreStateExt;
use crate::transaction::recovery;

/// The start of every request.
pub(crate) const PREFIX: &str = "CAIRN ";

/// The name of the catalog shard among the shards.
pub(crate) const CATALOG_SHARD: &str = "";

/// A shard that does not reply within this time counts as silent.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// A request to a shard. `gid` is a global transaction id, and `cluster` the cluster id with which it starts.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum Request {
    /// Prepares the session's transaction, and returns its timestamp once it is durable. `participants` starts with
    /// the primary, or is empty if that is the catalog shard.
    Prepare { gid: String, participants: Vec<String> },
    /// Applies the outcome if the transaction is prepared, and returns its `Status`.
    Decide { gid: String, outcome: Outcome, durably: bool },
    /// Returns the durable `Status`. Unless `is_final` is set, an unknown transaction may still prepare.
    Status { gid: String, is_final: bool },
    /// Returns the [`UndecidedPart`]s that may need a resolver.
    Undecided { cluster: String },
    /// Returns the next durable [`Decision`]s after the id `after` whose primary is this shard.
    Decided { cluster: String, primary: String, after: String },
    /// Durably commits those of these transactions that are still prepared, each at its timestamp.
    Confirm(Vec<(String, u64)>),
    /// Durably removes the decision rows of these transactions.
    Forget(Vec<String>),
    /// Returns whether a resolver may still need this shard.
    Needed { cluster: String },
    /// Ends the session when the coordinator's heartbeats stop.
    Attach(CoordinatorId),
    /// Returns whether the coordinator has any attached sessions.
    Heartbeat(CoordinatorId),
    /// Ends the sessions of earlier leaders of the catalog shard.
    Supersede(CoordinatorId),
    /// Returns the shard's lock waits.
    Waits,
    /// Cancels the statements that wait for a lock on behalf of the client with this process ID.
    CancelWaits(i32),
    /// Carries a request for the shard's change log.
    Changes(String),
    /// Starts or finishes the session's worker for a distributed query.
    Worker(WorkerRequest),
    /// Locks or writes the cursor of a bucket move in the session's transaction.
    Cursor(CursorId, CursorRequest),
    /// Returns the row of such a cursor without locking it.
    PeekCursor(CursorId),
    /// Returns whether the shard can serve [`Request::IndexBuild`]. An earlier release fails with 08P01.
    BuildsConcurrently,
    /// Runs a step of a concurrent index build in the session's transaction.
    IndexBuild(BuildRequest),
}

/// A prepared part of a distributed transaction.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct UndecidedPart {
    pub(crate) gid: String,
    /// As in [`Request::Prepare`]. The catalog shard's own part lists the other participants.
    pub(crate) participants: Vec<String>,
    /// The session that prepared it has ended.
    pub(crate) is_abandoned: bool,
    /// Readers wait for it. They do not if a coordinator of an earlier release prepared it.
    pub(crate) blocks_readers: bool,
}

/// A committed transaction whose decision rows still exist.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Decision {
    pub(crate) gid: String,
    pub(crate) at: u64,
    /// The participants except the primary.
    pub(crate) others: Vec<String>,
}

impl Request {
    /// Returns the text of the query.
    pub(crate) fn to_query(&self) -> String {
        [PREFIX, &encode(self)].concat()
    }
}

pub(crate) fn encode(message: &impl Serialize) -> String {
    serde_json::to_string(message).expect("a message has only string keys")
}

pub(crate) fn decode<T: DeserializeOwned>(text: &str) -> Result<T, SqlError> {
    serde_json::from_str(text).map_err(|error| {
        SqlError::new(SqlState::PROTOCOL_VIOLATION, format!("invalid message of the commit protocol: {error}"))
    })
}

/// Sends a request on a remote session of `shard`, and returns the reply.
pub(crate) async fn send<T: DeserializeOwned>(
    remote: &mut RemoteSession,
    shard: &str,
    query: &str,
) -> Result<T, SqlError> {
    let rows = remote.command(query).await.map_err(|error| match error.state() {
        SqlState::SYNTAX_ERROR => unreachable_error(shard, "its leader runs an earlier release")
            .hint("Upgrade the instances of all tiers before those of the primary replica set."),
        _ => error,
    })?;
    decode(rows.last().and_then(|row| row.first()?.as_deref()).unwrap_or_default())
}

/// Like [`send`], for a prepare or a decision on a transaction's own participant.
pub(crate) async fn send_to_participant<T: DeserializeOwned>(
    participant: &mut Participant,
    query: &str,
) -> Result<T, SqlError> {
    if !participant.remote.can_forward() {
        return send(&mut participant.remote, &participant.replica_set, query).await;
    }
    let rows = participant.remote.forward_command(query).await?;
    let reply: &[u8] = rows.last().and_then(|row| row.first()?.as_deref()).unwrap_or_default();
    decode(std::str::from_utf8(reply).unwrap_or_default())
}

/// Sessions for requests outside any transaction. One per shard stays open.
#[derive(Default)]
pub(crate) struct ControlSessions(RefCell<BTreeMap<String, (RemoteSession, RemovalFlag)>>);

impl ControlSessions {
    /// Sends an idempotent request to the current leader of a shard.
    pub(crate) async fn send<T: DeserializeOwned>(
        &self,
        core: &Core,
        shard: &str,
        request: &Request,
    ) -> Result<T, SqlError> {
        let query = request.to_query();
        let idle = self.0.borrow_mut().remove(shard).filter(|(_, removal)| !removal.is_set());
        if let Some((mut session, removal)) = idle
            && let Ok(reply) = send(&mut session, shard, &query).await
        {
            self.0.borrow_mut().insert(shard.to_owned(), (session, removal));
            return Ok(reply);
        }
        let removal = core.removal_flag(shard);
        let mut session = recovery::open_admin_session(core, shard, &core.config.database).await?;
        session.carry_clock(core);
        let reply = send(&mut session, shard, &query).await?;
        self.0.borrow_mut().insert(shard.to_owned(), (session, removal));
        Ok(reply)
    }
}

/// Sends an idempotent request to a shard, with a timeout.
///
/// The catalog shard answers itself without checking its lease, because it acts on the reply only through connections
/// that require the lease.
pub(crate) async fn ask<T: DeserializeOwned>(core: &Rc<Core>, shard: &str, request: &Request) -> Result<T, SqlError> {
    if shard == CATALOG_SHARD && !core.is_coordinator() {
        return decode(&Box::pin(shard::answer(core, request)).await?);
    }
    let reply = Box::pin(core.remote_state.get().control_sessions.send(core, shard, request));
    core.timeout(REQUEST_TIMEOUT, reply)
        .await
        .unwrap_or_else(|_| Err(unreachable_error(shard, "the request timed out")))
}
