//! The messages between the coordinator and the agents. They are encoded by position, so a later release may only add
//! cases at the end of an enum.

use std::collections::BTreeMap;

use cairn_plugin::messages::{Event, Reply, Request, Rpc};
use cairn_plugin::{HttpRequest, Instance};
use cairn_sql_types::SqlError;
use serde::{Deserialize, Serialize};

use crate::call_chains::Depth;
use crate::error::{Result, from_plugin, to_plugin};
use crate::supervision::State;
use crate::usage::{ServiceId, Usage};
use crate::version::{Deployment, VersionId};

/// A request. The coordinator sends the first two, and an agent the others.
#[derive(Serialize, Deserialize)]
pub(crate) enum Message {
    /// Gives an agent its wanted state. The answer is its report.
    Assign(Assignment),
    /// Runs a handler of a service.
    Invoke(Invocation),
    /// Reads a numbered piece of a package's file.
    ReadPiece(VersionId, String, i32),
    /// Begins the transaction with this number. With a claim, the reply is false if another one has it. Without, it is
    /// the depth with the number of its chain.
    Begin {
        transaction: u64,
        version: VersionId,
        depth: Depth,
        claim: Option<Claim>,
    },
    /// Serves a request in a transaction.
    Data(u64, Request),
    Commit(u64),
    Abort(u64),
    /// Forwards a remote procedure call that a handler at this depth makes. An agent that is not its target replies
    /// with nothing.
    Rpc(VersionId, Rpc, Depth),
    /// Forwards a request for the named plugin to an instance that runs its service.
    Http(String, HttpRequest),
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Answer {
    Reply(Reply),
    Report(Report),
}

/// The wanted state of one instance.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Assignment {
    pub(crate) instance: Instance,
    /// The leaders of the primary replica set and of the instance's own.
    pub(crate) leaders: String,
    /// All versions that exist.
    pub(crate) deployments: Vec<Deployment>,
    /// The services to run, each with whether it is enabled. ENABLE starts the services before it commits.
    /// The empty name stands for the functions and triggers of an enabled version.
    pub(crate) services: BTreeMap<ServiceId, bool>,
    /// The version whose failed services must start again.
    pub(crate) restart: Option<VersionId>,
}

/// The actual state of one instance.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) services: BTreeMap<ServiceId, ServiceReport>,
    pub(crate) usage: BTreeMap<ServiceId, Usage>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct ServiceReport {
    pub(crate) state: State,
    /// Whether a life cycle handler is running.
    pub(crate) is_busy: bool,
    /// Why it is not running.
    pub(crate) error: Option<RemoteError>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Invocation {
    pub(crate) service: ServiceId,
    pub(crate) handler: String,
    pub(crate) event: Event,
    pub(crate) depth: Depth,
    pub(crate) claim: Option<Claim>,
}

impl Invocation {
    /// Creates an invocation of the service's own handler.
    pub(crate) fn of(service: ServiceId, event: Event) -> Self {
        Self { handler: service.1.clone(), service, event, depth: Depth::default(), claim: None }
    }
}

/// The right to one run of a cluster-wide job.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Claim {
    pub(crate) job: String,
    /// The scheduled time, in seconds since 1970.
    pub(crate) due: i64,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct RemoteError {
    error: cairn_plugin::Error,
    detail: Option<String>,
    hint: Option<String>,
}

impl From<SqlError> for RemoteError {
    fn from(error: SqlError) -> Self {
        Self { error: to_plugin(&error), detail: error.fields().detail.clone(), hint: error.fields().hint.clone() }
    }
}

impl From<RemoteError> for SqlError {
    fn from(remote: RemoteError) -> Self {
        let mut error = from_plugin(remote.error);
        (error.fields_mut().detail, error.fields_mut().hint) = (remote.detail, remote.hint);
        error
    }
}

pub(crate) fn unexpected<T>() -> Result<T> {
    Err(crate::error::error(b"08P01", "unexpected message between an instance and the primary leader"))
}
