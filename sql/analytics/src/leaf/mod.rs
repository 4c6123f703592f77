//! Scans, the leaves of a plan: tables at a snapshot, system relations, sequences, files and VALUES.
//!
//! ```text
//!  pushed-down conditions (`eval` calls on the leaf's columns)
//!      |-- key.rs: ranges of the best index       narrows what is read
//!      '-- source.rs: rechecked on every row      decides what is returned; columns are decoded on demand
//! ```
//! Batches are read with blocking calls on a pool thread. No cursor stays open between batches; the scan seeks past its
//! last key instead. The snapshot view records the read set as rows are read.

mod bitmap;
mod catalog_filter;
pub(crate) mod condition;
mod dynamic_filter;
pub(crate) mod estimate;
mod file;
pub(crate) mod key;
mod prefetch;
mod probe;
mod read_set;
pub(crate) mod source;
mod stored;
mod stripes;
mod system_rows;

use std::fmt;
use std::sync::{Arc, OnceLock};

use cairn_sql_binder::plan_tree::PlanNode;
use cairn_sql_catalog::schema::TableKey;
use cairn_sql_types::{SqlError, TypeId};
use datafusion::arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::config::ConfigOptions;
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, Statistics};
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::filter_pushdown::{ChildPushdownResult, FilterPushdownPhase, FilterPushdownPropagation};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties, SendableRecordBatchStream,
    StatisticsArgs,
};

use self::condition::{Condition, is_supported};
use self::dynamic_filter::DynamicFilter;
use self::key::Access;
use self::prefetch::Batches;
pub(crate) use self::source::ROW_ID;
use self::source::{Columns, Reading, Scan, ScanSpec, Source};
pub(crate) use self::stored::{StoredRows, long_bytes};
pub(crate) use self::system_rows::SystemRowCache;
use crate::checkpoints::checkpoint;
use crate::context::Run;
use crate::error::wrap;
use crate::explain::scanned;
use crate::lower::is_volatile;
use crate::parallel::Threads;
use crate::top_n::TopN;
use crate::value::arrow_type;

/// Rows per batch.
pub(crate) const BATCH: usize = 8192;

/// A relation that DataFusion can scan. Its column names are unique within the query.
#[derive(Clone, Debug)]
pub(crate) struct Leaf {
    /// The source, whose expressions still contain their parameters.
    pub(crate) source: Source,
    types: Arc<[TypeId]>,
    names: Arc<[String]>,
    schema: SchemaRef,
    run: Arc<Run>,
}

impl Leaf {
    /// Creates a leaf with these column names and types.
    pub(crate) fn new(source: Source, columns: Vec<(String, TypeId)>, run: &Arc<Run>) -> Self {
        let field = |(name, ty): &(String, TypeId)| Field::new(name, arrow_type(*ty), true);
        let schema = Arc::new(Schema::new(columns.iter().map(field).collect::<Vec<_>>()));
        let (names, types): (Vec<_>, Vec<_>) = columns.into_iter().unzip();
        Self { source, types: types.into(), names: names.into(), schema, run: run.clone() }
    }

    /// Rebinds the leaf to another run.
    pub(crate) fn for_run(&self, run: &Arc<Run>) -> Self {
        Self { run: run.clone(), ..self.clone() }
    }

    /// Converts the pushed-down filters and chooses an access path.
    pub(crate) fn plan(&self, filters: &[Expr]) -> Result<(Vec<Condition>, Option<Access>)> {
        let conditions = self.conditions(filters)?;
        let access = self.access(&conditions)?;
        Ok((conditions, access))
    }

    fn conditions(&self, filters: &[Expr]) -> Result<Vec<Condition>> {
        let conditions = filters.iter().map(|filter| Condition::new(filter, &self.names).map_err(wrap));
        let mut conditions = conditions.collect::<Result<Vec<_>>>()?;
        conditions.sort_by_cached_key(|condition| condition.tree.condition_cost());
        Ok(conditions)
    }

    fn access(&self, conditions: &[Condition]) -> Result<Option<Access>> {
        match &self.source {
            Source::Table(table) => key::choose(table, conditions, &self.run).map(Some).map_err(wrap),
            _ => Ok(None),
        }
    }

    /// Plans a scan of these columns, which tests the conditions in the given order.
    pub(crate) fn physical(
        &self,
        columns: Vec<usize>,
        conditions: Vec<Condition>,
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        self.source.check(&self.run).map_err(wrap)?;
        let access = match (&self.source, limit) {
            (Source::Table(table), None) => Some(probe::choose(table, &conditions, &self.run).map_err(wrap)?),
            _ => self.access(&conditions)?,
        };
        let schema = Arc::new(self.schema.project(&columns)?);
        let all = estimate::rows(&self.source, &self.run);
        let estimate = match (&self.source, &access) {
            (Source::Table(table), Some(access)) => estimate::passing_of(table, all, access, &conditions, &self.run),
            _ => estimate::passing(all, access.as_ref(), &conditions),
        };
        let wanted = ScanSpec::new(columns, conditions, limit, &self.types).map_err(wrap)?;
        let (source, run) = (self.source.bound(&self.run).map_err(wrap)?, self.run.clone());
        let properties = properties(schema, EmissionType::Incremental);
        let leaf = LeafExec {
            source,
            access,
            wanted,
            offered: Vec::new(),
            top: None,
            estimate,
            properties,
            shared: None,
            run,
        };
        Ok(Arc::new(leaf))
    }
}

#[async_trait::async_trait]
impl TableProvider for Leaf {
    fn schema(&self) -> SchemaRef {
        checkpoint();
        self.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        let answer = |filter: &&Expr| match is_supported(filter) {
            true => TableProviderFilterPushDown::Exact,
            false => TableProviderFilterPushDown::Unsupported,
        };
        Ok(filters.iter().map(answer).collect())
    }

    async fn scan(
        &self,
        _: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        checkpoint();
        let columns = projection.cloned().unwrap_or_else(|| (0..self.types.len()).collect());
        self.physical(columns, self.conditions(filters)?, limit)
    }
}

/// The physical scan.
#[derive(Clone)]
pub(crate) struct LeafExec {
    pub(crate) source: Source,
    access: Option<Access>,
    pub(crate) wanted: ScanSpec,
    /// Dynamic filters from joins above.
    offered: Vec<DynamicFilter>,
    /// The filter of a sort with a limit above.
    top: Option<TopN>,
    estimate: usize,
    properties: Arc<PlanProperties>,
    /// The scan state shared by the threads of a parallel scan; `None` for a single thread.
    shared: Option<Arc<OnceLock<Arc<Reading>>>>,
    run: Arc<Run>,
}

/// Returns the properties of an operator with one unordered partition.
pub(crate) fn properties(schema: SchemaRef, emission: EmissionType) -> Arc<PlanProperties> {
    partitioned(schema, emission, 1)
}

/// Returns the properties of an operator with several unordered partitions.
pub(crate) fn partitioned(schema: SchemaRef, emission: EmissionType, partitions: usize) -> Arc<PlanProperties> {
    let (equivalences, partitions) =
        (EquivalenceProperties::new(schema), Partitioning::UnknownPartitioning(partitions));
    Arc::new(PlanProperties::new(equivalences, partitions, emission, Boundedness::Bounded))
}

impl LeafExec {
    /// Describes the scan for EXPLAIN ANALYZE.
    pub(crate) fn described(&self) -> PlanNode {
        scanned(&self.source, self.access.as_ref(), &self.wanted.conditions)
    }

    /// Returns the estimated rows after and before filtering.
    pub(crate) fn expected(&self) -> (usize, usize) {
        (self.estimate, estimate::rows(&self.source, &self.run).max(self.estimate))
    }

    /// Returns whether the output is ordered by this column, apart from recently written rows.
    pub(crate) fn is_ordered_by(&self, column: usize) -> bool {
        let key = match &self.source {
            Source::Table(table) => match &table.key {
                TableKey::Primary { columns, .. } => columns.first().copied(),
                TableKey::RowId => Some(table.columns.len()),
            },
            _ => None,
        };
        key.is_some() && self.wanted.columns.get(column).copied() == key
    }

    /// Returns the scan with a top-N filter, or `None` if it cannot apply one.
    pub(crate) fn with_top(&self, top: TopN) -> Option<Self> {
        let is_table = matches!(self.source, Source::Table(_));
        (is_table && self.wanted.limit.is_none()).then(|| Self { top: Some(top), ..self.clone() })
    }

    /// Returns an unordered parallel version of the scan, or `None` if the table is small or the order matters.
    pub(crate) fn parallelized(&self) -> Option<Self> {
        let Threads { count, table_rows_min } = self.run.threads;
        let is_large = matches!(self.source, Source::Table(_))
            && self.access.as_ref().is_some_and(Access::is_whole_table)
            && estimate::rows(&self.source, &self.run) as u64 >= table_rows_min;
        let counts_order =
            self.wanted.limit.is_some() || self.wanted.conditions.iter().any(|condition| is_volatile(&condition.tree));
        (count > 1 && is_large && !counts_order).then(|| Self {
            properties: partitioned(self.schema(), EmissionType::Incremental, count),
            shared: Some(Arc::default()),
            ..self.clone()
        })
    }
}

impl fmt::Debug for LeafExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LeafExec").field("source", &self.source).finish_non_exhaustive()
    }
}

impl DisplayAs for LeafExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LeafExec")
    }
}

impl ExecutionPlan for LeafExec {
    fn name(&self) -> &str {
        "LeafExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    /// Exposes the dynamic filters. A join computes its filter only if it finds a consumer in the plan.
    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        for offered in &self.offered {
            if visit(offered.filter())? == TreeNodeRecursion::Stop {
                return Ok(TreeNodeRecursion::Stop);
            }
        }
        Ok(TreeNodeRecursion::Continue)
    }

    /// Accepts the dynamic filters of joins, but reports them as unsupported so that the joins still check every row.
    fn handle_child_pushdown_result(
        &self,
        phase: FilterPushdownPhase,
        offered: ChildPushdownResult,
        _: &ConfigOptions,
    ) -> Result<FilterPushdownPropagation<Arc<dyn ExecutionPlan>>> {
        let filters: Vec<_> =
            offered.parent_filters.iter().filter_map(|parent| DynamicFilter::new(&parent.filter)).collect();
        let answer = FilterPushdownPropagation::all_unsupported(offered);
        if filters.is_empty() || phase != FilterPushdownPhase::Post || !matches!(self.source, Source::Table(_)) {
            return Ok(answer);
        }
        Ok(answer.with_updated_node(Arc::new(Self { offered: filters, ..self.clone() })))
    }

    /// Resets the scan for the next iteration of a recursive query, in which the join keys differ.
    fn reset_state(self: Arc<Self>) -> Result<Arc<dyn ExecutionPlan>> {
        let shared = self.shared.as_ref().map(|_| Arc::default());
        Ok(Arc::new(Self { offered: Vec::new(), shared, ..(*self).clone() }))
    }

    fn execute(&self, _: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        // The session must have fetched the rows of a remote table. Scanning it locally would return no rows.
        if let Source::Table(table) = &self.source
            && !table.clusters.is_empty()
        {
            return Err(wrap(SqlError::internal(format!("cannot scan remote table \"{}\" locally", table.name))));
        }
        let memory = MemoryConsumer::new("scan").register(context.memory_pool());
        let schema = self.schema();
        let wanted = self.wanted.clone().offered(self.offered.clone(), schema.clone());
        let begin = || Reading::new(&self.source, self.access.as_ref(), &self.wanted, &self.run);
        let reading = match &self.shared {
            Some(shared) => shared.get_or_init(|| Arc::new(begin().striped(self.access.as_ref(), &self.run))).clone(),
            None => Arc::new(begin()),
        };
        let works_ahead = self.shared.is_none() && reading.is_long();
        let scan = Scan::new(self.source.clone(), self.access.clone(), wanted, self.run.clone(), reading);
        let scan = Batches::new(scan.with_top(self.top.clone()), works_ahead);
        let stream = futures::stream::try_unfold((scan, memory), move |(mut scan, memory)| {
            let schema = schema.clone();
            async move {
                let Some(Columns { arrays, rows }) = scan.next().await.map_err(wrap)? else { return Ok(None) };
                let batch = assembled(arrays, rows, &schema)?;
                // The scan accounts only for its latest batch. Operators that buffer batches account for them.
                memory.try_resize(batch.get_array_memory_size())?;
                Ok(Some((batch, (scan, memory))))
            }
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), stream)))
    }

    fn statistics_from_inputs(&self, _: &[Arc<Statistics>], _: &StatisticsArgs) -> Result<Arc<Statistics>> {
        let mut statistics = Statistics::new_unknown(&self.schema());
        // Never exact, or DataFusion would answer count(*) from the estimate.
        statistics.num_rows = Precision::Inexact(self.estimate);
        statistics.total_byte_size =
            Precision::Inexact(self.estimate.saturating_mul(16 * self.wanted.columns.len().max(1)));
        Ok(Arc::new(statistics))
    }
}

/// Builds a batch. The explicit row count is needed when there are no columns.
pub(crate) fn assembled(arrays: Vec<ArrayRef>, rows: usize, schema: &SchemaRef) -> Result<RecordBatch> {
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    Ok(RecordBatch::try_new_with_options(schema.clone(), arrays, &options)?)
}
