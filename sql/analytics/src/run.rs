//! Running a plan: the DataFusion session, the stream of rows, what stops it.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use cairn_sql_binder::tree::Query;
use cairn_sql_types::{Datum, SqlError, SqlState};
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
use datafusion::physical_plan::{ExecutionPlan, execute_stream};
use datafusion::physical_planner::{DefaultPhysicalPlanner, PhysicalPlanner};
use datafusion::prelude::SessionConfig;
use futures::StreamExt;
use tokio::sync::mpsc;

use crate::PreparedQuery;
use crate::budget::Budget;
use crate::cached::Planned;
use crate::context::Run;
use crate::error::unwrap;
use crate::explain_run;
use crate::kept;
use crate::leaf::BATCH;
use crate::lower::lower;
use crate::measure::Watch;
use crate::outer::FilledUp;
use crate::pool::Place;
use crate::push_down::PushDownConditions;
use crate::sides::Sides;
use crate::sorted::SortInstead;
use crate::threads::Divide;
use crate::transform::TransformPlanner;
use crate::value;

/// Rows, or why there are no more.
pub(crate) type Batch = Result<Vec<Vec<Datum>>, SqlError>;

/// What a running query sends: batches, then `None`. A channel that closes before was cut off.
pub(crate) type Message = Option<Batch>;

/// Plans our own operators beside DataFusion's.
#[derive(Debug)]
struct Planner;

#[async_trait::async_trait]
impl QueryPlanner for Planner {
    async fn create_physical_plan(&self, plan: &LogicalPlan, session: &dyn Session) -> Result<Arc<dyn ExecutionPlan>> {
        let planner = DefaultPhysicalPlanner::with_extension_planners(vec![Arc::new(TransformPlanner)]);
        planner.create_physical_plan(plan, session).await
    }
}

/// What queries may use beside processors.
#[derive(Clone, Debug)]
pub(crate) struct Resources {
    /// Where they spill.
    disk: RuntimeEnv,
    /// Most memory of one of them.
    query_memory_bytes_max: usize,
    /// That of all.
    pub(crate) budget: Arc<Budget>,
}

impl Resources {
    /// Queries spill into a directory of their own below `spill_dir`; `None`: below the system's temporary one.
    pub(crate) fn new(spill_dir: Option<&Path>, query_memory_bytes_max: usize) -> std::io::Result<Self> {
        // The disk's end is the limit.
        let disk = RuntimeEnvBuilder::new().with_max_temp_directory_size(u64::MAX);
        let disk = match spill_dir {
            Some(dir) => disk.with_temp_file_path(dir),
            None => disk,
        };
        let disk = disk.build().map_err(std::io::Error::other)?;
        Ok(Self { disk, query_memory_bytes_max, budget: Budget::new(usize::MAX) })
    }
}

/// Hash tables of groups and joins, and rows of windows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Tables {
    /// As far as anybody knows.
    Fit,
    /// They did not fit into the query's memory.
    TooLarge,
}

/// A session of one query: its own memory, one partition, and only the rules that we rely on. Names, types and
/// constants are ours, so nothing that interprets SQL is among them.
pub(crate) fn session(resources: &Resources, tables: Tables, is_measured: bool) -> Result<SessionState, SqlError> {
    let mut config = SessionConfig::new().with_target_partitions(1).with_batch_size(BATCH);
    let options = config.options_mut();
    // Filters that operators hand to the leaves while they run: those of joins are of use.
    options.optimizer.enable_dynamic_filter_pushdown = true;
    options.optimizer.enable_join_dynamic_filter_pushdown = true;
    options.optimizer.enable_topk_dynamic_filter_pushdown = false;
    options.optimizer.enable_aggregate_dynamic_filter_pushdown = false;
    options.optimizer.skip_failed_rules = false;
    // Keys of a join in an array of four bytes for each number of their range, which is looked up without a hash: where that takes little of the
    // query's memory, or one in fifty is there.
    options.execution.perfect_hash_join_small_build_threshold = resources.query_memory_bytes_max / 32 / 4;
    options.execution.perfect_hash_join_min_key_density = 0.02;
    let memory = resources.budget.lend(resources.query_memory_bytes_max, tables);
    let runtime = RuntimeEnvBuilder::from_runtime_env(&resources.disk).with_memory_pool(Arc::new(memory));
    let rules: Vec<Arc<dyn OptimizerRule + Send + Sync>> = vec![
        Arc::new(ExtractEquijoinPredicate::new()),
        Arc::new(PushDownLimit::new()),
        Arc::new(PushDownConditions::default()),
        Arc::new(OptimizeProjections::new()),
    ];
    // Every query is one stream, and its sorts are where they were put: no rule may move or merge them. (One that does lost
    // rows of ORDER BY .. LIMIT .. OFFSET below another ORDER BY.)
    let mut physical: Vec<Arc<dyn PhysicalOptimizerRule + Send + Sync>> = vec![Arc::new(Sides), Arc::new(FilledUp)];
    if tables == Tables::Fit {
        physical.push(Arc::new(Divide));
    }
    physical.push(Arc::new(CombinePartialFinalAggregate::new()));
    if tables == Tables::TooLarge {
        physical.push(Arc::new(SortInstead));
    }
    physical.push(Arc::new(FilterPushdown::new_post_optimization()));
    physical.push(Arc::new(EnsureCooperative::new()));
    if is_measured {
        physical.push(Arc::new(Watch));
    }
    Ok(SessionStateBuilder::new()
        .with_config(config)
        .with_runtime_env(runtime.build_arc().map_err(unwrap)?)
        .with_analyzer_rules(Vec::new())
        .with_optimizer_rules(rules)
        .with_physical_optimizer_rules(physical)
        .with_query_planner(Arc::new(Planner))
        .build())
}

/// The optimized logical plan of a query and its columns' types.
pub(crate) fn plan(query: &Query, run: &Arc<Run>, session: &SessionState, tables: Tables) -> Result<Planned, SqlError> {
    let (plan, types) = lower(query, run, tables)?;
    Ok((session.optimize(&plan).map_err(unwrap)?, types))
}

/// Runs a query on a thread of its own and sends its rows. Ends early when the receiver is gone. Nothing here waits but for the
/// reader: what computes looks for itself whether it shall stop ([`Run::check_cancel`]).
pub(crate) async fn execute(
    query: Arc<PreparedQuery>,
    run: Arc<Run>,
    resources: Arc<Resources>,
    out: mpsc::Sender<Message>,
    place: Place,
) {
    let mut reader = Reader { out, place, has_rows: false };
    let mut end = produce(&query, &run, &resources, Tables::Fit, &mut reader).await;
    if end.as_ref().is_err_and(|error| error.state() == SqlState::OUT_OF_MEMORY) && !reader.has_rows {
        end = produce(&query, &run, &resources, Tables::TooLarge, &mut reader).await;
    }
    // What other threads still read for this query is worth nothing once its transaction ends.
    run.stop.store(true, Ordering::Relaxed);
    if let Err(error) = end {
        reader.send(Some(Err(error))).await;
    }
    reader.send(None).await;
}

async fn produce(
    query: &PreparedQuery,
    run: &Arc<Run>,
    resources: &Resources,
    tables: Tables,
    reader: &mut Reader,
) -> Result<(), SqlError> {
    run.check_cancel()?;
    let session = session(resources, tables, run.measured.is_some())?;
    let anew = || plan(&query.query, run, &session, tables);
    let (plan, types) = match tables {
        Tables::Fit => query.plan.or_plan(run, anew)?,
        Tables::TooLarge => anew()?,
    };
    kept::narrow(&plan, &session).map_err(unwrap)?;
    // The session would optimize the plan a second time.
    let physical = Planner.create_physical_plan(&plan, &session).await.map_err(unwrap)?;
    let mut stream = execute_stream(physical.clone(), session.task_ctx()).map_err(unwrap)?;
    while let Some(batch) = stream.next().await {
        run.check_cancel()?;
        let batch = batch.map_err(unwrap)?;
        let rows = value::rows(batch.columns(), &types, batch.num_rows())?;
        drop(batch);
        if !rows.is_empty() && !reader.send(Some(Ok(rows))).await {
            return Ok(());
        }
    }
    if let Some(measured) = &run.measured {
        measured.set(explain_run::lines(&physical));
    }
    Ok(())
}

/// Who reads the rows, as fast as they like.
struct Reader {
    out: mpsc::Sender<Message>,
    place: Place,
    /// Rows have been sent.
    has_rows: bool,
}

impl Reader {
    /// `false`: nobody reads any more.
    async fn send(&mut self, message: Message) -> bool {
        self.has_rows |= matches!(message, Some(Ok(_)));
        match self.out.try_send(message) {
            Ok(()) => true,
            Err(mpsc::error::TrySendError::Closed(_)) => false,
            Err(mpsc::error::TrySendError::Full(message)) => self.place.away(self.out.send(message)).await.is_ok(),
        }
    }
}

/// Stops the query when it is dropped, wherever it is.
#[derive(Debug)]
pub(crate) struct StopOnDrop(pub(crate) Arc<AtomicBool>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
