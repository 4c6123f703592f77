//! The coordinator's side of a distributed query: plans it, has the library send the stages, and runs the last one.

use std::sync::Arc;

use cairn_sql_binder::plan_tree::{PlanNode, Property};
use cairn_sql_binder::tree::Query;
use cairn_sql_catalog::Oid;
use cairn_sql_types::SqlError;
use cairn_sql_types::memory_quota::MemoryQuota;
use datafusion::common::Result;
use datafusion::execution::{SessionState, SessionStateBuilder};
use datafusion::physical_plan::{ExecutionPlan, SendableRecordBatchStream};
use datafusion_distributed::{
    DistributedExec, DistributedExt, RouteTasksEvent, RouteTasksEventResponse, RouteTasksHandler,
};
use futures::StreamExt;
use rustc_hash::FxHashMap;
use tokio::sync::{mpsc, oneshot};
use url::Url;

use super::fragment::STAGE_LABEL;
use super::network::{self, Network};
use super::stage::{BoundaryExec, Receiver, Recorder};
use super::worker::StageCodec;
use super::{Cluster, Plan, RemoteSelectivities, WorkerInfo, WorkerReport, planner};
use crate::budget::RoleCharge;
use crate::build_side::ChooseBuildSide;
use crate::context::Run;
use crate::error::unwrap;
use crate::leaf::BATCH;
use crate::run::{self, MemoryMode, Message, Resources, StopOnDrop};
use crate::wide_rows::BatchSize;
use crate::{Analytics, BATCHES_AHEAD, Input, Measured, Rows, checkpoints, explain_analyze, no_thread, value};

#[doc(hidden)]
impl Analytics {
    /// Starts a query on these workers. Its rows end with 0A000 if it cannot be distributed.
    pub fn run_distributed(
        &self,
        query: Query,
        cluster: Cluster,
        recorder: Recorder,
        input: Input,
        quota: MemoryQuota,
    ) -> Rows {
        let run = Arc::new(Run {
            remote_rows: cluster.rows(),
            remote_selectivities: RemoteSelectivities::new(cluster.tables.clone()),
            cache: None,
            ..self.new_run(input)
        });
        let (sender, batches) = mpsc::channel(BATCHES_AHEAD);
        let rows = Rows { batches, ended: false, _stop: StopOnDrop(run.stop.clone()) };
        let (resources, network, refused) = (self.resources.clone(), self.peers.network.get().cloned(), sender.clone());
        let coordinator = Coordinator { query, cluster, run, resources, quota, network, recorder };
        let started = self.pool.run_with_network(1, move |mut permit| async move {
            let (task_guard, task_ended) = oneshot::channel();
            let produce = async {
                permit.take().await;
                coordinator.produce(&sender, task_guard).await
            };
            tokio::select! {
                () = sender.closed() => {}
                // The consumer may have stopped waiting.
                end = produce => drop(sender.send(end.err().map(Err)).await),
            }
            drop(permit);
            // The library's main task panics if the runtime shuts down and cancels its subtasks before it has ended.
            let _ = task_ended.await;
        });
        if let Err(error) = started {
            // The channel is new, so it has capacity.
            let _ = refused.try_send(Some(Err(no_thread(error))));
        }
        rows
    }
}

impl Cluster {
    /// Returns the estimated rows of each table.
    fn rows(&self) -> FxHashMap<Oid, u64> {
        let sizes = self.tables.iter().enumerate().map(|(at, table)| {
            let counted = if table.clusters.is_empty() { 1 } else { self.workers.len() };
            (table.oid, self.workers.iter().take(counted).filter_map(|worker| worker.rows.get(at)).sum::<u64>())
        });
        sizes.collect()
    }
}

/// Dropped when the library's main task ends, or when the query ends without having started it.
type TaskGuard = oneshot::Sender<()>;

struct Coordinator {
    query: Query,
    cluster: Cluster,
    run: Arc<Run>,
    resources: Arc<Resources>,
    quota: MemoryQuota,
    network: Option<Arc<dyn Network>>,
    recorder: Recorder,
}

impl Coordinator {
    async fn produce(&self, out: &mpsc::Sender<Message>, task_guard: TaskGuard) -> Result<(), SqlError> {
        let (run, role, mode) = (&self.run, RoleCharge::new(self.quota.clone()), MemoryMode::of(self.cluster.spills));
        let session = run::session(&self.resources, Some(&role), mode, &BatchSize::new(BATCH), run.measured.is_some())?;
        let receiver = Receiver::new(self.recorder.clone());
        let planning = async {
            // The other rules are applied to each stage, by the instance that runs it.
            let serial = SessionStateBuilder::new_from_existing(session.clone())
                .with_physical_optimizer_rules(vec![Arc::new(ChooseBuildSide)])
                .build();
            let (plan, types) = run::plan(&self.query, run, &serial, mode)?;
            let mut plan = run::physical_plan(&plan, &serial).await?;
            if let Some(network) = &self.network
                && run.remote_selectivities.fetch(&**network, &self.cluster.workers).await
            {
                plan = run::physical_plan(&run::plan(&self.query, run, &serial, mode)?.0, &serial).await?;
            }
            Ok((planner::distribute(&plan, &self.cluster, run, &session, &receiver).map_err(unwrap)?, types))
        };
        let ((plan, gathers), types) = checkpoints::guarded(run, planning).await?;
        let mut stream = self.start(plan.clone(), gathers, receiver, session, task_guard).map_err(unwrap)?;
        while let Some(batch) = run::next_batch(&mut stream, run).await? {
            let rows = run.guarded(|| value::rows(batch.columns(), &types, batch.num_rows()))?;
            if out.send(Some(Ok(rows))).await.is_err() {
                return Ok(());
            }
        }
        if let Some(measured) = &run.measured {
            let mut tree = explain_analyze::tree(&plan);
            tree.summary.push(("Workers", self.cluster.workers.len().to_string()));
            if self.cluster.spills {
                tree.summary.push(("Fallback", "workers sort instead of hashing".to_owned()));
            }
            measured.set(tree);
        }
        Ok(())
    }

    /// Sends the stages to the workers, and runs the coordinator's plan.
    fn start(
        &self,
        plan: Plan,
        gathers: Vec<Plan>,
        receiver: Receiver,
        mut session: SessionState,
        task_guard: TaskGuard,
    ) -> Result<SendableRecordBatchStream> {
        let config = session.config_mut();
        let urls = self.cluster.workers.iter().map(WorkerInfo::url).collect::<Result<_>>()?;
        config.set_distributed_route_tasks_handler(OneTaskPerWorker(urls));
        config.set_distributed_user_codec(StageCodec::default());
        network::configure(config, self.network.clone(), None)?;
        let last = BoundaryExec::new(plan.schema(), gathers, move |gathers, context| {
            // The task owns this operator, and with it the guard.
            let _captured = &task_guard;
            receiver.connect(gathers);
            Ok(plan.execute(0, context)?.boxed())
        });
        DistributedExec::new(Arc::new(last)).execute(0, session.task_ctx())
    }
}

/// Runs task `n` of every stage on worker `n`.
struct OneTaskPerWorker(Vec<Url>);

impl RouteTasksHandler for OneTaskPerWorker {
    fn handle(&self, _: RouteTasksEvent<'_>) -> Option<Result<RouteTasksEventResponse>> {
        Some(Ok(RouteTasksEventResponse::new(self.0.clone())))
    }
}

/// Adds to each exchange of a measured plan the rows and bytes that all of its receivers have read.
pub fn add_traffic(measured: &Measured, reports: &[WorkerReport]) {
    measured.update(|tree| add_to_node(&mut tree.root, reports));
}

fn add_to_node(node: &mut PlanNode, reports: &[WorkerReport]) {
    if let Some((STAGE_LABEL, Property::Text(stage))) = node.properties.first()
        && let Ok(stage) = stage.parse::<usize>()
    {
        let received = reports.iter().filter_map(|report| report.received.get(&stage));
        let (rows, bytes) = received.fold((0_u64, 0_u64), |(rows, bytes), own| (rows + own.rows, bytes + own.bytes));
        node.properties.push(("Rows Sent", Property::Text(rows.to_string())));
        node.properties.push(("Bytes Sent", Property::Text(bytes.to_string())));
    }
    node.children.iter_mut().for_each(|child| add_to_node(child, reports));
}
