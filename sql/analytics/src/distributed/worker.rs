//! A worker: runs one task of every stage of one query, over the snapshot of one participant.
//!
//! The library caches tasks and frees them lazily. It therefore gets only weak references to the plans, which hold the
//! snapshot and the hash tables.

use std::sync::{Arc, Mutex, OnceLock, PoisonError, Weak};

use cairn_sql_catalog::schema::Table;
use cairn_sql_types::memory_quota::MemoryQuota;
use datafusion::arrow::datatypes::{Field, Schema};
use datafusion::common::Result;
use datafusion::execution::{SessionState, TaskContext};
use datafusion::physical_plan::{SendableRecordBatchStream, replace_children_if_necessary};
use datafusion_distributed::{DistributedExt, DistributedTaskContext, Worker, WorkerQueryContext};
use datafusion_proto::bytes::physical_plan_from_bytes_with_extension_codec;
use datafusion_proto::physical_plan::{PhysicalExtensionCodec, PhysicalProtoConverterExtension};
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use rustc_hash::FxHashMap;
use tokio::sync::{SetOnce, mpsc};

use super::functions::FunctionCodec;
use super::network::{self, Network};
use super::operator::{Node, Operator};
use super::stage::{BoundaryExec, Receiver, Recorder, optimize};
use super::{Plan, WorkerOptions, from_bytes, invalid_plan, selectivity};
use crate::append::AppendExec;
use crate::budget::RoleCharge;
use crate::error::wrap;
use crate::leaf::BATCH;
use crate::materialize::MaterializeExec;
use crate::run::{self, MemoryMode, StopOnDrop};
use crate::wide_rows::BatchSize;
use crate::{Analytics, Input, Rows, no_thread};

#[doc(hidden)]
impl Analytics {
    /// Starts a worker with a random `id`. It returns no rows, and runs until the result is dropped. `tables` are the
    /// query's tables, or `None` for those that this shard does not contribute to.
    pub fn start_worker(
        &self,
        id: u64,
        options: WorkerOptions,
        tables: Vec<Option<Arc<Table>>>,
        recorder: &Recorder,
        input: Input,
        quota: MemoryQuota,
    ) -> Rows {
        let (run, resources) = (Arc::new(self.new_run(input)), self.resources.clone());
        let (network, connections) = (self.peers.network.get().cloned(), self.peers.listen(id));
        let requests = self.peers.listen(selectivity::listener_of(id));
        let (sender, batches) = mpsc::channel(1);
        let rows = Rows { batches, ended: false, _stop: StopOnDrop(run.stop.clone()) };
        let own = recorder.clone();
        // A worker takes no permit, because queries that held permits on different instances would deadlock.
        let started = self.pool.run_with_network(run.threads.count, move |_| async move {
            let serve = async {
                let (role, mode) = (RoleCharge::new(quota), MemoryMode::of(options.spills));
                let tasks = Arc::new(Tasks {
                    options,
                    tables,
                    codec: FunctionCodec::new(run),
                    session: run::session(&resources, Some(&role), mode, &BatchSize::new(BATCH), false)
                        .map_err(wrap)?,
                    recorder: own.clone(),
                    plans: Mutex::default(),
                    materialized: Mutex::default(),
                    failed: Arc::default(),
                });
                let worker = library_worker(&tasks, id, network)?;
                // If this request fails, the coordinator uses default selectivities.
                let sampling = selectivity::serve(requests, &tasks.tables, &tasks.codec.run).map(Ok);
                tokio::try_join!(network::serve(Worker::clone(&worker), connections), sampling)
            };
            tokio::select! {
                () = sender.closed() => {}
                Err(error) = serve => drop(own.fail(error)),
            }
        });
        if let Err(error) = started {
            drop(recorder.fail(wrap(no_thread(error))));
        }
        rows
    }
}

/// Creates the library's worker, whose tasks all share one session and its memory pool.
fn library_worker(tasks: &Arc<Tasks>, id: u64, network: Option<Arc<dyn Network>>) -> Result<Arc<Worker>> {
    let shared: Arc<OnceLock<SessionState>> = Arc::default();
    let given = shared.clone();
    let worker = Arc::new(Worker::from_session_builder(move |_: WorkerQueryContext| {
        std::future::ready(given.get().cloned().ok_or_else(|| wrap(invalid_plan())))
    }));
    let mut session = tasks.session.clone();
    let (config, WorkerOptions { index, count, .. }) = (session.config_mut(), tasks.options);
    config.set_extension(Arc::new(DistributedTaskContext { task_index: index, task_count: count }));
    config.set_distributed_user_codec(StageCodec(Arc::downgrade(tasks)));
    network::configure(config, network, Some((id, Arc::downgrade(&worker))))?;
    shared.get_or_init(|| session);
    Ok(worker)
}

/// The tasks of one worker.
struct Tasks {
    options: WorkerOptions,
    tables: Vec<Option<Arc<Table>>>,
    codec: FunctionCodec,
    session: SessionState,
    recorder: Recorder,
    plans: Mutex<Vec<Plan>>,
    /// The readers of materialized rows, by number. Another stage, which may arrive later, defines each.
    materialized: Mutex<FxHashMap<usize, Arc<SetOnce<Plan>>>>,
    /// Set if a stage could not be planned, so that its definitions will never arrive.
    failed: Arc<SetOnce<()>>,
}

impl Tasks {
    /// Plans the task of a serialized stage that reads from these exchanges.
    fn add(&self, stage: &[u8], exchanges: &[Plan], context: &TaskContext) -> Result<Plan> {
        let receiver = Receiver::new(self.recorder.clone());
        receiver.connect(exchanges);
        self.finish(self.decode(from_bytes(stage).map_err(wrap)?, &receiver, context)?)
    }

    /// Optimizes a plan, and returns an operator that runs it while the worker lives.
    fn finish(&self, plan: Plan) -> Result<Plan> {
        let plan = optimize(plan, &self.session, true)?;
        let (schema, weak, recorder) = (plan.schema(), Arc::downgrade(&plan), self.recorder.clone());
        self.plans.lock().unwrap_or_else(PoisonError::into_inner).push(plan);
        Ok(Arc::new(BoundaryExec::new(schema, Vec::new(), move |_, context| {
            Ok(recorder.run(weak.upgrade().ok_or_else(|| wrap(invalid_plan()))?, context))
        })))
    }

    fn decode(&self, node: Node, receiver: &Receiver, context: &TaskContext) -> Result<Plan> {
        let inputs = node.inputs.into_iter().map(|input| self.decode(input, receiver, context));
        let inputs = inputs.collect::<Result<Vec<Plan>>>()?;
        let first = || inputs.first().cloned().ok_or_else(|| wrap(invalid_plan()));
        match node.operator {
            Operator::DataFusion(bytes) => {
                let alone = physical_plan_from_bytes_with_extension_codec(&bytes, context, &self.codec)?;
                replace_children_if_necessary(alone, inputs)
            }
            Operator::Scan(scan) => scan.decode(&self.tables, &self.codec.run).map_err(wrap),
            Operator::Append => {
                let schema = first()?.schema();
                let fields = schema.fields().iter().map(|field| Field::clone(field).with_nullable(true));
                Ok(Arc::new(AppendExec::new(inputs, Arc::new(Schema::new(fields.collect::<Vec<_>>())))))
            }
            Operator::Receive(stage) => Ok(receiver.plan(stage, receiver.exchange(stage)?.schema(), None)),
            Operator::OnFirstWorker if self.options.index == 0 => first(),
            Operator::OnFirstWorker => {
                Ok(Arc::new(BoundaryExec::new(first()?.schema(), Vec::new(), |_, _| Ok(stream::empty().boxed()))))
            }
            Operator::Materialize(number) => {
                let reader = MaterializeExec::over(self.finish(first()?)?, None)?;
                self.materialized(number).set(reader.clone()).map_err(|_| wrap(invalid_plan()))?;
                Ok(reader)
            }
            Operator::ReadMaterialized(number) => {
                let (reader, failed) = (self.materialized(number), self.failed.clone());
                Ok(Arc::new(BoundaryExec::new(first()?.schema(), Vec::new(), move |_, context| {
                    Ok(stream::once(read_when_defined(reader.clone(), failed.clone(), context)).try_flatten().boxed())
                })))
            }
        }
    }

    fn materialized(&self, number: usize) -> Arc<SetOnce<Plan>> {
        self.materialized.lock().unwrap_or_else(PoisonError::into_inner).entry(number).or_default().clone()
    }
}

async fn read_when_defined(
    reader: Arc<SetOnce<Plan>>,
    failed: Arc<SetOnce<()>>,
    context: Arc<TaskContext>,
) -> Result<SendableRecordBatchStream> {
    tokio::select! {
        reader = reader.wait() => reader.execute(0, context),
        _ = failed.wait() => Err(wrap(invalid_plan())),
    }
}

/// The codec that the library calls for a stage. The coordinator's has no tasks, and only encodes.
#[derive(Debug, Default)]
pub(super) struct StageCodec(Weak<Tasks>);

impl PhysicalExtensionCodec for StageCodec {
    fn try_encode(&self, node: Plan, out: &mut Vec<u8>, _: &dyn PhysicalProtoConverterExtension) -> Result<()> {
        out.extend_from_slice(&node.downcast_ref::<BoundaryExec>().ok_or_else(|| wrap(invalid_plan()))?.encoded);
        Ok(())
    }

    fn try_decode(
        &self,
        stage: &[u8],
        exchanges: &[Plan],
        context: &TaskContext,
        _: &dyn PhysicalProtoConverterExtension,
    ) -> Result<Plan> {
        let tasks = self.0.upgrade().ok_or_else(|| wrap(invalid_plan()))?;
        let plan = tasks.add(stage, exchanges, context).map_err(|error| tasks.recorder.fail(error));
        if plan.is_err() {
            // An earlier failure may have set it.
            let _ = tasks.failed.set(());
        }
        plan
    }
}
