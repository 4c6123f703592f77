//! The edges of a stage: the operators that receive its input, and the record of its errors and traffic.
//!
//! The library sees a stage as one operator whose children are its exchanges. It could not serialize Cairn's functions,
//! because its own codec claims every function before a user's codec is asked.

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use cairn_sql_binder::plan_tree::PlanNode;
use cairn_sql_types::SqlError;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::execution::{SessionState, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::execution_plan::EmissionType;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, SendableRecordBatchStream, execute_stream_partitioned,
};
use datafusion_distributed::NetworkBoundaryExt;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use tokio::runtime::Handle;

use super::{INPUT_LOST, Plan, ReportedError, WorkerReport, invalid_plan};
use crate::build_side::ChooseBuildSide;
use crate::error::{unwrap, wrap};
use crate::leaf::properties;
use crate::memory::bytes_of;
use crate::parallel::{Parallelize, in_any_order};

pub(super) type Batches = BoxStream<'static, Result<RecordBatch>>;

/// Starts an operator that has these children.
type Start = dyn Fn(&[Plan], Arc<TaskContext>) -> Result<Batches> + Send + Sync;

/// An operator at the edge of a stage, which no optimizer rule sees through. It starts when it is first polled.
#[derive(Clone)]
pub(crate) struct BoundaryExec {
    /// The serialized stage that a worker runs in its place.
    pub(super) encoded: Arc<[u8]>,
    /// The stages below it, for EXPLAIN.
    pub(crate) explained: Option<PlanNode>,
    children: Vec<Plan>,
    properties: Arc<PlanProperties>,
    start: Arc<Start>,
}

impl BoundaryExec {
    pub(super) fn new(
        schema: SchemaRef,
        children: Vec<Plan>,
        start: impl Fn(&[Plan], Arc<TaskContext>) -> Result<Batches> + Send + Sync + 'static,
    ) -> Self {
        let properties = properties(schema, EmissionType::Incremental);
        Self { encoded: Arc::default(), explained: None, children, properties, start: Arc::new(start) }
    }

    /// Returns a stage as the coordinator gives it to the library.
    pub(super) fn encoded(schema: SchemaRef, encoded: Vec<u8>, exchanges: Vec<Plan>) -> Plan {
        Arc::new(Self { encoded: encoded.into(), ..Self::new(schema, exchanges, |_, _| Err(wrap(invalid_plan()))) })
    }
}

impl fmt::Debug for BoundaryExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BoundaryExec").finish_non_exhaustive()
    }
}

impl DisplayAs for BoundaryExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for BoundaryExec {
    fn name(&self) -> &str {
        "BoundaryExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        self.children.iter().collect()
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        Ok(Arc::new(Self { children, ..Self::clone(&self) }))
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, _: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (start, children) = (self.start.clone(), self.children.clone());
        let batches = stream::once(futures::future::lazy(move |_| start(&children, context))).try_flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }
}

/// Applies the session's physical rules to the operators of one stage. The coordinator has chosen the build sides.
pub(super) fn optimize(plan: Plan, session: &SessionState, any_order: bool) -> Result<Plan> {
    session.physical_optimizers().iter().try_fold(plan, |plan, rule| match rule.name() {
        name if name == ChooseBuildSide.name() => Ok(plan),
        name if name == Parallelize.name() && any_order => in_any_order(plan),
        _ => rule.optimize(plan, session.config_options()),
    })
}

fn input_lost() -> SqlError {
    SqlError::new(INPUT_LOST, "a stage of the distributed query has lost its input")
}

/// Collects the report of a worker or of the coordinator.
#[derive(Clone, Debug, Default)]
pub struct Recorder(Arc<Mutex<WorkerReport>>);

impl Recorder {
    /// Returns what has been recorded so far.
    pub fn report(&self) -> WorkerReport {
        self.lock().clone()
    }

    fn lock(&self) -> MutexGuard<'_, WorkerReport> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records an error, whose SQLSTATE the library would lose. Returns the error to send in its place.
    pub(super) fn fail(&self, error: DataFusionError) -> DataFusionError {
        let fields = unwrap(error).fields().clone();
        if fields.state != INPUT_LOST {
            self.lock().error.get_or_insert(ReportedError {
                state: fields.state.0,
                message: fields.message,
                detail: fields.detail,
                hint: fields.hint,
                context: fields.context,
            });
        }
        wrap(input_lost())
    }

    /// Runs a plan and records its error or panic. A failed stream never ends, so no reader takes it to be complete.
    pub(super) fn run(&self, plan: Plan, context: Arc<TaskContext>) -> Batches {
        // A broadcast buffers rows beyond the limit of the pool. This reservation then fails.
        let memory = MemoryConsumer::new("stage").register(context.memory_pool());
        let batches = stream::once(futures::future::lazy(move |_| plan.execute(0, context))).try_flatten();
        let recorder = self.clone();
        let checked = AssertUnwindSafe(batches).catch_unwind().flat_map(move |batch| {
            let batch = batch.unwrap_or_else(|_| Err(wrap(SqlError::internal("a stage terminated unexpectedly"))));
            memory.free();
            match batch.and_then(|batch| memory.try_grow(bytes_of(&batch)?).map(|()| batch)) {
                Ok(batch) => stream::iter([Ok(batch)]).left_stream(),
                Err(error) => {
                    drop(recorder.fail(error));
                    stream::repeat_with(|| Err(wrap(input_lost()))).right_stream()
                }
            }
        });
        checked.boxed()
    }
}

/// The exchanges from which one stage reads.
#[derive(Clone)]
pub(super) struct Receiver {
    exchanges: Arc<OnceLock<Vec<Plan>>>,
    recorder: Recorder,
    runtime: Handle,
}

impl Receiver {
    /// Creates a receiver whose network tasks run on the current runtime.
    pub(super) fn new(recorder: Recorder) -> Self {
        Self { exchanges: Arc::default(), recorder, runtime: Handle::current() }
    }

    /// Sets the exchanges, once the library has assigned their stages to workers.
    pub(super) fn connect(&self, exchanges: &[Plan]) {
        self.exchanges.get_or_init(|| exchanges.to_vec());
    }

    pub(super) fn exchange(&self, stage: usize) -> Result<Plan> {
        let is_wanted = |own: &&Plan| own.as_network_boundary().is_some_and(|own| own.input_stage().num() == stage);
        self.exchanges.get().into_iter().flatten().find(is_wanted).cloned().ok_or_else(|| wrap(invalid_plan()))
    }

    /// Returns the operator that receives the rows of a stage.
    pub(super) fn plan(&self, stage: usize, schema: SchemaRef, explained: Option<PlanNode>) -> Plan {
        let receiver = self.clone();
        let plan = BoundaryExec::new(schema, Vec::new(), move |_, context| receiver.receive(stage, context));
        Arc::new(BoundaryExec { explained, ..plan })
    }

    /// The caller may be one thread of a parallel plan. The tasks that the library spawns serve other workers too, so
    /// they must not belong to that thread's runtime.
    fn receive(&self, stage: usize, context: Arc<TaskContext>) -> Result<Batches> {
        let (runtime, recorder) = (self.runtime.clone(), self.recorder.clone());
        let _entered = self.runtime.enter();
        let mut batches = stream::select_all(execute_stream_partitioned(self.exchange(stage)?, context)?);
        let batches = stream::poll_fn(move |context| {
            let _entered = runtime.enter();
            batches.poll_next_unpin(context)
        });
        let counted = batches.map(move |batch| -> Result<RecordBatch> {
            let batch = batch.map_err(|error| wrap(input_lost().detail(error.to_string())))?;
            let (bytes, mut report) = (bytes_of(&batch)?, recorder.lock());
            let traffic = report.received.entry(stage).or_default();
            traffic.rows += batch.num_rows() as u64;
            traffic.bytes += bytes as u64;
            Ok(batch)
        });
        Ok(counted.boxed())
    }
}
