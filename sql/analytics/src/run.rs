//! Query execution: configures the DataFusion session, runs the plan, and sends its rows to the consumer.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

use cairn_sql_binder::tree::Query;
use cairn_sql_types::memory_quota::MemoryQuota;
use cairn_sql_types::{Datum, SqlError, SqlState};
use datafusion::arrow::array::RecordBatch;
use datafusion::catalog::Session;
use datafusion::common::Result;
use datafusion::execution::SessionStateBuilder;
use datafusion::execution::context::QueryPlanner;
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::OptimizerRule;
use datafusion::optimizer::extract_equijoin_predicate::ExtractEquijoinPredicate;
use datafusion::optimizer::optimize_projections::OptimizeProjections;
use datafusion::optimizer::push_down_limit::PushDownLimit;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::combine_partial_final_agg::CombinePartialFinalAggregate;
use datafusion::physical_optimizer::ensure_coop::EnsureCooperative;
use datafusion::physical_optimizer::filter_pushdown::FilterPushdown;
use datafusion::physical_plan::{ExecutionPlan, SendableRecordBatchStream, execute_stream};
use datafusion::physical_planner::{DefaultPhysicalPlanner, PhysicalPlanner};
use datafusion::prelude::SessionConfig;
use futures::StreamExt;
use tokio::sync::mpsc;

use crate::PreparedQuery;
use crate::budget::{Budget, RoleCharge};
use crate::build_side::ChooseBuildSide;
use crate::checkpoints::{self, Interruptible};
use crate::context::Run;
use crate::error::unwrap;
use crate::explain_analyze;
use crate::instrument::Instrument;
use crate::leaf::BATCH;
use crate::lower::lower;
use crate::materialize;
use crate::outer_join::HideOuterJoinConstants;
use crate::parallel::Parallelize;
use crate::plan_cache::Planned;
use crate::pool::Permit;
use crate::push_down::PushDownConditions;
use crate::short_circuit::ShortCircuit;
use crate::sort_fallback::SortInstead;
use crate::top_n::FilterTopN;
use crate::transform::TransformPlanner;
use crate::value;
use crate::wide_rows::{BatchSize, WatchJoinInputs};

/// A batch of rows, or the query's error.
pub(crate) type Batch = Result<Vec<Vec<Datum>>, SqlError>;

/// A batch, or `None` at the end. If the channel closes earlier, the query was aborted.
pub(crate) type Message = Option<Batch>;

/// DataFusion's physical planner, extended with Cairn's operators.
#[derive(Debug)]
struct Planner;

#[async_trait::async_trait]
impl QueryPlanner for Planner {
    async fn create_physical_plan(&self, plan: &LogicalPlan, session: &dyn Session) -> Result<Arc<dyn ExecutionPlan>> {
        let planner = DefaultPhysicalPlanner::with_extension_planners(vec![Arc::new(TransformPlanner)]);
        planner.create_physical_plan(plan, session).await
    }
}

/// The memory and disk resources of queries.
#[derive(Clone, Debug)]
pub(crate) struct Resources {
    /// The manager of spill files.
    disk: RuntimeEnv,
    /// Maximum memory of one query.
    query_memory_bytes_max: usize,
    /// The memory budget of all queries.
    pub(crate) budget: Arc<Budget>,
    /// The memory quota of the role that runs the query.
    pub(crate) quota: Option<MemoryQuota>,
}

impl Resources {
    /// Creates the resources. Queries spill into a subdirectory of `spill_dir`, or of the system's temporary directory.
    pub(crate) fn new(spill_dir: Option<&Path>, query_memory_bytes_max: usize) -> std::io::Result<Self> {
        // Spill files are limited only by disk space.
        let disk = RuntimeEnvBuilder::new().with_max_temp_directory_size(u64::MAX);
        let disk = match spill_dir {
            Some(dir) => disk.with_temp_file_path(dir),
            None => disk,
        };
        let disk = disk.build().map_err(std::io::Error::other)?;
        Ok(Self { disk, query_memory_bytes_max, budget: Budget::new(usize::MAX), quota: None })
    }
}

/// Whether a query's hash tables and window input are expected to fit into memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum MemoryMode {
    /// The first attempt, which uses hash tables.
    Fit,
    /// The retry after running out of memory, which sorts and spills.
    TooLarge,
}

impl MemoryMode {
    pub(crate) fn of(spills: bool) -> Self {
        if spills { Self::TooLarge } else { Self::Fit }
    }
}

/// Creates the DataFusion session of one query, with its own memory pool, one partition, and only the rules that Cairn
/// relies on. No rule resolves names, coerces types or folds constants.
pub(crate) fn session(
    resources: &Resources,
    role: Option<&Arc<RoleCharge>>,
    tables: MemoryMode,
    size: &BatchSize,
    is_measured: bool,
) -> Result<SessionState, SqlError> {
    let mut config = SessionConfig::new().with_target_partitions(1).with_batch_size(size.rows);
    let options = config.options_mut();
    // Enable dynamic filters only for joins.
    options.optimizer.enable_dynamic_filter_pushdown = true;
    options.optimizer.enable_join_dynamic_filter_pushdown = true;
    options.optimizer.enable_topk_dynamic_filter_pushdown = false;
    options.optimizer.enable_aggregate_dynamic_filter_pushdown = false;
    options.optimizer.skip_failed_rules = false;
    let most = resources.query_memory_bytes_max.min(role.map_or(usize::MAX, |role| role.quota.available()));
    if most < resources.query_memory_bytes_max {
        // Every sort reserves this much, however few rows it has.
        let reserved = &mut options.execution.sort_spill_reservation_bytes;
        *reserved = (most / 8).min(*reserved);
    }
    // Join through an array with four bytes per value of the key range, instead of a hash table, if it takes at most
    // 1/32 of the query's memory or at least 2% of the values occur.
    options.execution.perfect_hash_join_small_build_threshold = most / 32 / 4;
    options.execution.perfect_hash_join_min_key_density = 0.02;
    let memory = resources.budget.lend(most, tables).charged_to(role);
    let runtime = RuntimeEnvBuilder::from_runtime_env(&resources.disk).with_memory_pool(Arc::new(memory));
    let rules: Vec<Arc<dyn OptimizerRule + Send + Sync>> = vec![
        Arc::new(ExtractEquijoinPredicate::new()),
        Arc::new(PushDownLimit::new()),
        Arc::new(PushDownConditions::default()),
        Arc::new(OptimizeProjections::new()),
        Arc::new(ShortCircuit),
    ];
    // No rule may move or merge sorts. DataFusion's rule for that loses rows of ORDER BY .. LIMIT .. OFFSET below
    // another ORDER BY.
    let mut physical: Vec<Arc<dyn PhysicalOptimizerRule + Send + Sync>> =
        vec![Arc::new(ChooseBuildSide), Arc::new(HideOuterJoinConstants)];
    if tables == MemoryMode::Fit {
        physical.push(Arc::new(Parallelize));
    }
    physical.push(Arc::new(CombinePartialFinalAggregate::new()));
    if tables == MemoryMode::TooLarge {
        physical.push(Arc::new(SortInstead));
    }
    physical.push(Arc::new(FilterTopN));
    physical.push(Arc::new(FilterPushdown::new_post_optimization()));
    physical.push(Arc::new(WatchJoinInputs::new(size, most, role.is_some_and(|role| role.quota.limit() < usize::MAX))));
    physical.push(Arc::new(EnsureCooperative::new()));
    if is_measured {
        physical.push(Arc::new(Instrument));
    }
    Ok(SessionStateBuilder::new()
        .with_config(config)
        .with_runtime_env(runtime.build_arc().map_err(unwrap)?)
        .with_analyzer_rules(Vec::new())
        .with_optimizer_rules(rules.into_iter().map(|rule| Arc::new(Interruptible(rule)) as _).collect())
        .with_physical_optimizer_rules(physical.into_iter().map(|rule| Arc::new(Interruptible(rule)) as _).collect())
        .with_query_planner(Arc::new(Planner))
        .build())
}

/// Returns the optimized logical plan of a query and the types of its columns.
pub(crate) fn plan(
    query: &Query,
    run: &Arc<Run>,
    session: &SessionState,
    tables: MemoryMode,
) -> Result<Planned, SqlError> {
    let (plan, types) = lower(query, run, tables)?;
    Ok((session.optimize(&plan).map_err(unwrap)?, types))
}

/// Returns the physical plan of an optimized logical plan.
pub(crate) async fn physical_plan(
    plan: &LogicalPlan,
    session: &SessionState,
) -> Result<Arc<dyn ExecutionPlan>, SqlError> {
    materialize::prune_columns(plan, session).map_err(unwrap)?;
    // Call the planner directly, because the session would optimize the plan again.
    Planner.create_physical_plan(plan, session).await.map_err(unwrap)
}

/// Runs a query on a pool thread and sends its rows, stopping early if the receiver is dropped. Operators poll for
/// cancellation themselves ([`Run::check_cancel`]).
pub(crate) async fn execute(
    query: Arc<PreparedQuery>,
    run: Arc<Run>,
    resources: Arc<Resources>,
    out: mpsc::Sender<Message>,
    permit: Permit,
) {
    let mut reader = Reader { out, permit, has_rows: false };
    let (mut tables, mut rows) = (MemoryMode::Fit, BATCH);
    let end = loop {
        let size = BatchSize::new(rows);
        let end = produce(&query, &run, &resources, tables, &size, &mut reader).await;
        let is_exhausted = end.as_ref().is_err_and(|error| error.state() == SqlState::OUT_OF_MEMORY);
        match size.decide_restart() {
            Some(fewer) => rows = fewer,
            None if is_exhausted && tables == MemoryMode::Fit && !reader.has_rows => tables = MemoryMode::TooLarge,
            None => break end,
        }
    };
    // Stop the query's other threads, whose reads are invalid once the transaction ends.
    run.stop.store(true, Ordering::Relaxed);
    if let Err(mut error) = end {
        if let Some(quota) = &resources.quota {
            error = quota.explain(error, resources.query_memory_bytes_max);
        }
        reader.send(Some(Err(error))).await;
    }
    reader.send(None).await;
}

async fn produce(
    query: &PreparedQuery,
    run: &Arc<Run>,
    resources: &Resources,
    tables: MemoryMode,
    size: &BatchSize,
    reader: &mut Reader,
) -> Result<(), SqlError> {
    run.check_cancel()?;
    let role = resources.quota.clone().map(RoleCharge::new);
    let session = session(resources, role.as_ref(), tables, size, run.measured.is_some())?;
    let planning = async {
        let anew = || plan(&query.query, run, &session, tables);
        let (plan, types) = match tables {
            MemoryMode::Fit if size.rows == BATCH => query.plan.or_plan(run, anew)?,
            _ => anew()?,
        };
        Ok((physical_plan(&plan, &session).await?, types))
    };
    let (physical, types) = checkpoints::guarded(run, planning).await?;
    let mut stream = execute_stream(physical.clone(), session.task_ctx()).map_err(unwrap)?;
    while let Some(batch) = next_batch(&mut stream, run).await? {
        let rows = run.guarded(|| value::rows(batch.columns(), &types, batch.num_rows()))?;
        drop(batch);
        if !rows.is_empty() && (size.decide_restart().is_some() || !reader.send(Some(Ok(rows))).await) {
            return Ok(());
        }
    }
    if let Some(measured) = &run.measured {
        measured.set(explain_analyze::tree(&physical));
    }
    Ok(())
}

/// Returns the next batch. Every leaf yields periodically, so this also stops a plan whose operators do not poll for
/// cancellation, such as a DISTINCT over materialized rows.
pub(crate) async fn next_batch(
    stream: &mut SendableRecordBatchStream,
    run: &Run,
) -> Result<Option<RecordBatch>, SqlError> {
    std::future::poll_fn(|context| {
        let polled = stream.poll_next_unpin(context);
        if !matches!(polled, Poll::Ready(None)) {
            run.check_cancel()?;
        }
        polled.map(|batch| batch.transpose().map_err(unwrap))
    })
    .await
}

/// The channel to the consumer, which applies backpressure.
struct Reader {
    out: mpsc::Sender<Message>,
    permit: Permit,
    /// Whether rows have been sent, after which the query cannot restart.
    has_rows: bool,
}

impl Reader {
    /// Sends a message. Returns `false` if the consumer is gone.
    async fn send(&mut self, message: Message) -> bool {
        self.has_rows |= matches!(message, Some(Ok(_)));
        match self.out.try_send(message) {
            Ok(()) => true,
            Err(mpsc::error::TrySendError::Closed(_)) => false,
            Err(mpsc::error::TrySendError::Full(message)) => {
                self.permit.while_released(self.out.send(message)).await.is_ok()
            }
        }
    }
}

/// Stops the query when dropped.
#[derive(Debug)]
pub(crate) struct StopOnDrop(pub(crate) Arc<AtomicBool>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
