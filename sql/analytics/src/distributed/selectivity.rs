//! Selectivities of remote scans, which one worker measures on its column cache.
//!
//! The coordinator plans twice. The first pass collects the filters, and the second uses the worker's reply. Without a
//! reply, the first plan runs.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cairn_sql_catalog::schema::Table;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc::UnboundedReceiver;

use super::operator::Scan;
use super::{Connection, Network, WorkerInfo, from_bytes, to_bytes};
use crate::context::Run;
use crate::leaf::condition::Condition;
use crate::leaf::source::{ROW_ID, ScanSpec, Source};
use crate::leaf::{LeafExec, estimate};

const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// The selectivity of each serialized scan, if it is known.
type ByScan = BTreeMap<Vec<u8>, Option<f64>>;

/// The filters that the coordinator's planner has asked about.
#[derive(Default)]
pub(crate) struct RemoteSelectivities {
    tables: Vec<Arc<Table>>,
    scans: Mutex<ByScan>,
}

/// Returns the number under which a worker accepts the request.
pub(super) fn listener_of(worker: u64) -> u64 {
    !worker
}

impl RemoteSelectivities {
    pub(super) fn new(tables: Vec<Arc<Table>>) -> Self {
        Self { tables, scans: Mutex::default() }
    }

    fn scans(&self) -> MutexGuard<'_, ByScan> {
        self.scans.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the selectivity of a remote table's conditions, or records them for [`Self::fetch`].
    pub(crate) fn get(&self, table: &Table, conditions: &[Condition], run: &Run) -> Option<f64> {
        let known = self.tables.iter().find(|known| known.oid == table.oid && !conditions.is_empty())?;
        let types = Vec::from_iter(table.columns.iter().map(|column| column.ty.id).chain([ROW_ID]));
        let spec = ScanSpec::new(Vec::new(), conditions.to_vec(), None, &types).ok()?;
        let scan = Scan::without_output(&Source::Table(known.clone()), &spec, &self.tables, run).ok()?;
        *self.scans().entry(to_bytes(&scan).ok()?).or_default()
    }

    /// Asks the worker with the most rows about the recorded filters. Returns whether it has measured any.
    pub(super) async fn fetch(&self, network: &dyn Network, workers: &[WorkerInfo]) -> bool {
        let scans = Vec::from_iter(self.scans().keys().cloned());
        let largest = workers.iter().max_by_key(|worker| worker.rows.iter().sum::<u64>());
        let Some(worker) = largest.filter(|_| !scans.is_empty()) else { return false };
        let reply = async {
            let mut connection = network.connect(worker.address.clone(), listener_of(worker.id)).await?;
            send(&mut connection, &scans).await?;
            receive::<Vec<Option<f64>>>(&mut connection).await
        };
        let Ok(Ok(measured)) = tokio::time::timeout(REPLY_TIMEOUT, reply).await else { return false };
        let is_useful = measured.iter().any(Option::is_some);
        self.scans().extend(scans.into_iter().zip(measured));
        is_useful
    }
}

/// Answers the coordinator's request, if it sends one.
pub(super) async fn serve(
    mut connections: UnboundedReceiver<Box<dyn Connection>>,
    tables: &[Option<Arc<Table>>],
    run: &Arc<Run>,
) -> io::Result<()> {
    let Some(mut connection) = connections.recv().await else { return Ok(()) };
    let scans: Vec<Vec<u8>> = receive(&mut connection).await?;
    let measured = scans.iter().map(|scan| run.guarded(|| Ok(measure(scan, tables, run))).ok().flatten());
    send(&mut connection, &Vec::from_iter(measured)).await
}

fn measure(scan: &[u8], tables: &[Option<Arc<Table>>], run: &Arc<Run>) -> Option<f64> {
    let plan = from_bytes::<Scan>(scan).ok()?.decode(tables, run).ok()?;
    let leaf = plan.downcast_ref::<LeafExec>()?;
    let Source::Table(table) = &leaf.source else { return None };
    estimate::cached_share(table, &leaf.wanted.conditions, run)
}

async fn send(connection: &mut Box<dyn Connection>, message: &impl Serialize) -> io::Result<()> {
    let bytes = to_bytes(message).map_err(|_| io::ErrorKind::InvalidData)?;
    connection.write_all(&[&(bytes.len() as u64).to_be_bytes()[..], &bytes[..]].concat()).await?;
    connection.flush().await
}

async fn receive<T: DeserializeOwned>(connection: &mut Box<dyn Connection>) -> io::Result<T> {
    let (length, mut bytes) = (connection.read_u64().await?, Vec::new());
    connection.take(length).read_to_end(&mut bytes).await?;
    from_bytes(&bytes).map_err(|_| io::ErrorKind::InvalidData.into())
}
