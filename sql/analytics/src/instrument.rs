//! Instrumentation for EXPLAIN ANALYZE. Every operator is wrapped in a [`InstrumentedExec`], which counts its rows and
//! time. Other queries have no wrappers.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use cairn_sql_binder::plan_tree::{Measurement, PlanTree};
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::execution::TaskContext;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, SendableRecordBatchStream,
};
use futures::StreamExt;

/// One line of EXPLAIN ANALYZE output.
#[derive(Clone, Debug)]
pub struct PlanLine {
    /// The text, without statistics.
    pub text: String,
    /// The statistics, if the line starts an operator.
    pub actual: Option<Actual>,
}

/// The statistics of an operator, averaged over its loops.
#[derive(Clone, Copy, Default, Debug)]
pub struct Actual {
    /// The number of executions, over all threads; 0 if it was never executed.
    pub loops: u64,
    /// The rows returned.
    pub rows: u64,
    /// Milliseconds until the first rows, including its inputs.
    pub first_ms: f64,
    /// Milliseconds until completion, including its inputs.
    pub total_ms: f64,
}

/// Receives the EXPLAIN ANALYZE output of a query.
#[derive(Default, Debug)]
pub struct Measured {
    tree: Mutex<Option<PlanTree>>,
    /// The functions and constructs that were evaluated one row at a time.
    row_wise: Mutex<BTreeSet<&'static str>>,
}

impl Measured {
    /// Returns the lines, which are empty until the query has finished.
    pub fn lines(&self) -> Vec<PlanLine> {
        let Some(tree) = self.tree() else { return Vec::new() };
        let actual = |Measurement { loops, rows, first_ms, total_ms }| Actual { loops, rows, first_ms, total_ms };
        let lines = tree.lines().into_iter();
        lines.map(|(text, node)| PlanLine { text, actual: node.and_then(|node| node.actual).map(actual) }).collect()
    }

    /// Returns the measured plan, once the query has finished.
    #[doc(hidden)]
    pub fn tree(&self) -> Option<PlanTree> {
        self.tree.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Stores the measured plan, and completes its summary.
    pub(crate) fn set(&self, mut tree: PlanTree) {
        let names: Vec<&str> = self.row_wise.lock().unwrap_or_else(PoisonError::into_inner).iter().copied().collect();
        tree.summary.extend((!names.is_empty()).then(|| ("Row-at-a-time", names.join(", "))));
        *self.tree.lock().unwrap_or_else(PoisonError::into_inner) = Some(tree);
    }

    /// Changes the measured plan, if the query has finished.
    pub(crate) fn update(&self, change: impl FnOnce(&mut PlanTree)) {
        if let Some(tree) = self.tree.lock().unwrap_or_else(PoisonError::into_inner).as_mut() {
            change(tree);
        }
    }

    pub(crate) fn note_row_wise(&self, name: &'static str) {
        self.row_wise.lock().unwrap_or_else(PoisonError::into_inner).insert(name);
    }
}

/// The optimizer rule that instruments every operator.
#[derive(Debug)]
pub(crate) struct Instrument;

impl PhysicalOptimizerRule for Instrument {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let watched = |plan: Arc<dyn ExecutionPlan>| -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
            Ok(Transformed::yes(Arc::new(InstrumentedExec { plan, counts: Arc::default() })))
        };
        plan.transform_up(watched).data()
    }

    fn name(&self) -> &str {
        "instrument"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Totals over all loops.
#[derive(Default, Debug)]
struct Counts {
    loops: AtomicU64,
    rows: AtomicU64,
    first_nanos: AtomicU64,
    total_nanos: AtomicU64,
}

/// An instrumented operator.
#[derive(Debug)]
pub(crate) struct InstrumentedExec {
    pub(crate) plan: Arc<dyn ExecutionPlan>,
    counts: Arc<Counts>,
}

impl InstrumentedExec {
    pub(crate) fn actual(&self) -> Measurement {
        let count = |count: &AtomicU64| count.load(Ordering::Relaxed);
        let loops = count(&self.counts.loops);
        let each = loops.max(1);
        let millis = |nanos: &AtomicU64| count(nanos) as f64 / each as f64 / 1e6;
        Measurement {
            loops,
            rows: (count(&self.counts.rows) + each / 2) / each,
            first_ms: millis(&self.counts.first_nanos),
            total_ms: millis(&self.counts.total_nanos),
        }
    }
}

impl DisplayAs for InstrumentedExec {
    fn fmt_as(&self, form: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.plan.fmt_as(form, f)
    }
}

impl ExecutionPlan for InstrumentedExec {
    fn name(&self) -> &str {
        "InstrumentedExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.plan.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.plan]
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        let plan = children.into_iter().next().unwrap_or_else(|| self.plan.clone());
        Ok(Arc::new(Self { plan, counts: self.counts.clone() }))
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let mut rows = self.plan.execute(partition, context)?;
        let mut clock = Clock::new(self.counts.clone());
        let watched = futures::stream::poll_fn(move |context| {
            clock.begin();
            let batch = rows.poll_next_unpin(context);
            if let std::task::Poll::Ready(batch) = &batch {
                clock.end(batch.as_ref().map_or(0, |batch| batch.as_ref().map_or(0, |batch| batch.num_rows())));
            }
            batch
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), watched)))
    }
}

/// Measures the time of one loop, from each request for a batch until its arrival.
struct Clock {
    counts: Arc<Counts>,
    /// The start of the pending request.
    since: Option<Instant>,
    spent: Duration,
    has_begun: bool,
    has_rows: bool,
}

impl Clock {
    fn new(counts: Arc<Counts>) -> Self {
        Self { counts, since: None, spent: Duration::ZERO, has_begun: false, has_rows: false }
    }

    fn begin(&mut self) {
        if self.since.is_none() {
            self.since = Some(Instant::now());
        }
        if !std::mem::replace(&mut self.has_begun, true) {
            self.counts.loops.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn end(&mut self, rows: usize) {
        let waited = self.since.take().map_or(Duration::ZERO, |since| since.elapsed());
        self.spent += waited;
        self.counts.total_nanos.fetch_add(waited.as_nanos() as u64, Ordering::Relaxed);
        self.counts.rows.fetch_add(rows as u64, Ordering::Relaxed);
        if rows > 0 && !std::mem::replace(&mut self.has_rows, true) {
            self.counts.first_nanos.fetch_add(self.spent.as_nanos() as u64, Ordering::Relaxed);
        }
    }
}
