//! Distributed queries: a plan is cut into stages, which `datafusion-distributed` runs on the shards.
//!
//! ```text
//!   coordinator        final aggregate <- gather
//!   stage 3, on all                         '- partial aggregate <- hash join <- shuffle
//!   stage 1, on all                                                     |          '- scan of a
//!   stage 2, on all                                                     '- shuffle <- scan of b
//! ```
//! Each participant of the statement starts a *worker* with its own snapshot, writes and read set. A worker runs one
//! task of every stage. It has its own runtime and connections, so ending it leaves no task behind.
//!
//! The streams of a worker that is stopping may end without an error. A result is therefore valid only once every worker
//! has returned its [`WorkerReport`].
//!
//! Reading order: `planner`, `fragment`, `join` and `partitioning`; `operator`, `functions` and `expression`
//! (serialization); `stage`, `worker`, `coordinator`, `selectivity` and `network`.

mod coordinator;
mod expression;
mod fragment;
mod functions;
mod join;
mod network;
mod operator;
mod partitioning;
mod planner;
mod selectivity;
mod stage;
mod worker;

use std::collections::BTreeMap;
use std::sync::Arc;

use cairn_sql_catalog::schema::Table;
use cairn_sql_types::{SqlError, SqlState};
use datafusion::physical_plan::ExecutionPlan;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub use self::coordinator::add_traffic;
pub(crate) use self::network::Peers;
pub use self::network::{Connecting, Connection, Network};
pub(crate) use self::selectivity::RemoteSelectivities;
pub(crate) use self::stage::BoundaryExec;
pub use self::stage::Recorder;

type Plan = Arc<dyn ExecutionPlan>;

/// The SQLSTATE of a stage that has lost its input. The cause is in the report of another worker, or is the network.
pub const INPUT_LOST: SqlState = SqlState::of(b"08006");

/// Increase this with any change to serialized plans, to the Arrow form of values or to aggregate states.
const FORMAT: u32 = 1;

/// Returns the version that all workers of a query must share. The hash of a shuffle depends on DataFusion's version and
/// on the processor architecture.
pub fn version() -> String {
    format!("{} {FORMAT} {} {}", env!("CARGO_PKG_VERSION"), datafusion::DATAFUSION_VERSION, std::env::consts::ARCH)
}

/// A worker's part in a query.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct WorkerOptions {
    /// Its position among the query's workers.
    pub index: usize,
    /// The number of workers.
    pub count: usize,
    /// Whether joins and aggregates sort and spill, because an earlier attempt ran out of memory.
    pub spills: bool,
}

/// A running worker.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct WorkerInfo {
    /// The peer address of its instance.
    pub address: String,
    /// Its number on that instance.
    pub id: u64,
    /// The estimated rows that it stores of each of the query's tables.
    pub rows: Vec<u64>,
}

/// What the coordinator knows about the workers of a query.
#[derive(Clone, Debug)]
pub struct Cluster {
    /// The query's tables, in the order in which the workers have opened them. Every worker has all rows of a global
    /// table.
    pub tables: Vec<Arc<Table>>,
    /// The workers, by index.
    pub workers: Vec<WorkerInfo>,
    /// See [`WorkerOptions::spills`].
    pub spills: bool,
}

/// The outcome of a worker's tasks.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct WorkerReport {
    error: Option<ReportedError>,
    /// What the worker has received from each stage.
    received: BTreeMap<usize, Traffic>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct ReportedError {
    state: [u8; 5],
    message: String,
    detail: Option<String>,
    hint: Option<String>,
    context: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct Traffic {
    rows: u64,
    bytes: u64,
}

impl WorkerReport {
    /// Returns the first error that the worker's own operators raised.
    pub fn error(&self) -> Option<SqlError> {
        let ReportedError { state, message, detail, hint, context } = self.error.clone()?;
        let mut error = SqlError::new(SqlState(state), message);
        let fields = error.fields_mut();
        (fields.detail, fields.hint, fields.context) = (detail, hint, context);
        Some(error)
    }
}

/// Returns the 0A000 error after which the caller runs the query without workers.
fn not_distributable(what: &str) -> SqlError {
    SqlError::unsupported(format_args!("{what} in a distributed stage"))
}

fn invalid_plan() -> SqlError {
    SqlError::new(SqlState::PROTOCOL_VIOLATION, "invalid plan of a distributed stage")
}

fn to_bytes(value: &impl Serialize) -> Result<Vec<u8>, SqlError> {
    postcard::to_allocvec(value).map_err(|_| invalid_plan())
}

fn from_bytes<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, SqlError> {
    postcard::from_bytes(bytes).map_err(|_| invalid_plan())
}
