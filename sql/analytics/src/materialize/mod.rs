//! Materialization: rows that are computed once and read several times, such as a CTE with two readers or the input of
//! a correlated subquery.
//!
//! ```text
//!  plan -- one stream --> store (memory, then a file) --> reader 1
//!                           ^                         '-> reader 2
//!                           '-- the reader that needs the next batch polls the stream
//! ```
//! Rows are computed only on demand, so an infinite recursion under LIMIT terminates. A plan with a single reader is
//! streamed without being stored, and acts only as an optimization fence.

mod prune;
mod step;
mod store;

use std::any::Any;
use std::fmt;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::task::{Context, Poll, Wake, Waker};

use cairn_sql_types::SqlError;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::cte_worktable::CteWorkTable;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Result};
use datafusion::datasource::source_as_provider;
use datafusion::execution::TaskContext;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, TableScan, TableType};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::execution_plan::EmissionType;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, RecordBatchStream, SendableRecordBatchStream,
};
use futures::Stream;
use rustc_hash::FxHashSet;

pub(crate) use self::prune::prune_columns;
use self::step::Step;
pub(crate) use self::step::work_tables;
use self::store::Store;
use crate::build_side::Estimate;
use crate::checkpoints::checkpoint;
use crate::error::wrap;
use crate::leaf::properties;

/// A plan whose rows are computed once.
pub(crate) struct Materialized {
    /// The CTE's name for EXPLAIN, or `None` if this is not a CTE.
    pub(crate) name: Option<Arc<str>>,
    pub(crate) plan: LogicalPlan,
    schema: SchemaRef,
    /// Whether there is only one reader, which reads once.
    single: AtomicBool,
    /// Whether unread columns may be pruned.
    may_lose_columns: bool,
    /// The recursive queries whose work table the plan reads. If there are any, its rows are valid for one [`step`].
    work_tables: FxHashSet<String>,
    /// The columns that any reader needs; all if unset.
    read: OnceLock<Vec<usize>>,
    physical: tokio::sync::OnceCell<Arc<dyn ExecutionPlan>>,
    expected: OnceLock<Estimate>,
    work: Mutex<Work>,
    wakers: Arc<Wakers>,
}

/// The execution state of a materialization.
#[derive(Default)]
struct Work {
    store: Option<Store>,
    stream: Option<SendableRecordBatchStream>,
    /// Whether the stream has ended.
    ended: bool,
    step: Step,
}

impl Materialized {
    /// Creates a materialization of a plan whose column names are distinct.
    pub(crate) fn new(plan: LogicalPlan, name: Option<Arc<str>>, single: bool) -> Self {
        let schema = Arc::new(plan.schema().as_arrow().clone());
        Self {
            name,
            work_tables: work_tables(&plan),
            plan,
            schema,
            single: AtomicBool::new(single),
            may_lose_columns: false,
            read: OnceLock::new(),
            physical: Default::default(),
            expected: OnceLock::new(),
            work: Mutex::default(),
            wakers: Arc::default(),
        }
    }

    pub(crate) fn is_single(&self) -> bool {
        self.single.load(Ordering::Relaxed)
    }

    /// Records that planning found another reader.
    pub(crate) fn share(&self) {
        self.single.store(false, Ordering::Relaxed);
    }

    /// Allows unread columns to be pruned.
    pub(crate) fn of_columns_read(self) -> Self {
        Self { may_lose_columns: true, ..self }
    }

    /// Creates an unexecuted materialization with the same options for an equivalent plan.
    pub(crate) fn with_plan(&self, plan: LogicalPlan) -> Self {
        Self { may_lose_columns: self.may_lose_columns, ..Self::new(plan, self.name.clone(), self.is_single()) }
    }

    /// Returns the plan projected to these columns.
    fn only(&self, columns: &[usize]) -> Result<LogicalPlan> {
        if columns.len() == self.schema.fields().len() {
            return Ok(self.plan.clone());
        }
        let exprs = columns.iter().map(|column| Expr::Column(self.plan.schema().columns()[*column].clone()));
        LogicalPlanBuilder::from(self.plan.clone()).project(exprs.collect::<Vec<_>>())?.build()
    }

    /// Returns the stored columns.
    fn columns(&self) -> Vec<usize> {
        self.read.get().cloned().unwrap_or_else(|| (0..self.schema.fields().len()).collect())
    }

    /// Returns the row estimate, once the physical plan exists.
    pub(crate) fn expected(&self) -> Option<Estimate> {
        self.physical.get().map(|plan| *self.expected.get_or_init(|| Estimate::of(plan)))
    }

    /// Returns the physical plan, which is created when the first reader is planned.
    pub(crate) fn physical(&self) -> Option<&Arc<dyn ExecutionPlan>> {
        self.physical.get()
    }

    /// Returns the batch with this number. The first reader that needs it computes it.
    fn poll_batch(
        &self,
        number: usize,
        task: &Arc<TaskContext>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<RecordBatch>>> {
        let mut work = self.work.lock().unwrap_or_else(PoisonError::into_inner);
        let work = &mut *work;
        work.step.is_fresh = false;
        let stored = || self.physical.get().map_or_else(|| self.schema.clone(), |plan| plan.schema());
        let store = work.store.get_or_insert_with(|| Store::new(stored(), task));
        if let Some(batch) = store.get(number).transpose() {
            return Poll::Ready(Some(batch));
        }
        if work.ended {
            return Poll::Ready(None);
        }
        if work.stream.is_none() {
            let Some(plan) = work.step.plan.as_ref().or(self.physical.get()) else { return Poll::Ready(None) };
            match plan.execute(0, task.clone()) {
                Ok(stream) => work.stream = Some(stream),
                Err(error) => return Poll::Ready(Some(Err(error))),
            }
        }
        let Some(stream) = &mut work.stream else { return Poll::Ready(None) };
        // Wake all waiting readers. The first one to run polls the stream again.
        self.wakers.add(context.waker());
        let waker = Waker::from(self.wakers.clone());
        match stream.as_mut().poll_next(&mut Context::from_waker(&waker)) {
            Poll::Pending => Poll::Pending,
            Poll::Ready(None) => {
                (work.stream, work.ended) = (None, true);
                Poll::Ready(None)
            }
            Poll::Ready(Some(batch)) => Poll::Ready(Some(batch.and_then(|batch| {
                store.push(&batch)?;
                Ok(batch)
            }))),
        }
    }
}

impl fmt::Debug for Materialized {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Materialized").field("name", &self.name).finish_non_exhaustive()
    }
}

/// The readers that are waiting for the next batch.
#[derive(Default)]
struct Wakers(Mutex<Vec<Waker>>);

impl Wakers {
    fn add(&self, waker: &Waker) {
        let mut wakers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if !wakers.iter().any(|known| known.will_wake(waker)) {
            wakers.push(waker.clone());
        }
    }
}

impl Wake for Wakers {
    fn wake(self: Arc<Self>) {
        let wakers = std::mem::take(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner));
        wakers.into_iter().for_each(Waker::wake);
    }
}

/// Returns the table provider of a scan, if it has type `T`.
pub(crate) fn scanned<T: TableProvider>(scan: &TableScan) -> Option<Arc<T>> {
    let provider: Arc<dyn Any + Send + Sync> = source_as_provider(&scan.source).ok()?;
    provider.downcast().ok()
}

/// Returns whether the scanned rows can be read only once.
pub(crate) fn is_read_once(scan: &TableScan) -> bool {
    scanned::<CteWorkTable>(scan).is_some()
        || scanned::<MaterializedTable>(scan).is_some_and(|table| table.0.is_single())
}

/// A materialization as a DataFusion table.
#[derive(Debug)]
pub(crate) struct MaterializedTable(pub(crate) Arc<Materialized>);

#[async_trait::async_trait]
impl TableProvider for MaterializedTable {
    fn schema(&self) -> SchemaRef {
        // Projection pushdown rewrites the whole plan in one call, and calls this for each scan.
        checkpoint();
        self.0.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Temporary
    }

    async fn scan(
        &self,
        session: &dyn Session,
        projection: Option<&Vec<usize>>,
        _: &[Expr],
        _: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        checkpoint();
        let materialized = self.0.clone();
        let stored = materialized.columns();
        let plan = materialized.only(&stored)?;
        materialized.physical.get_or_try_init(|| session.create_physical_plan(&plan)).await?;
        let columns = projection.cloned().unwrap_or_else(|| (0..materialized.schema.fields().len()).collect());
        let schema = Arc::new(materialized.schema.project(&columns)?);
        let places = columns.iter().map(|column| stored.binary_search(column));
        let columns = places.collect::<Result<Vec<_>, _>>().map_err(|_| lost_column())?;
        Ok(Arc::new(MaterializeExec {
            materialized,
            columns,
            properties: properties(schema, EmissionType::Incremental),
        }))
    }
}

fn lost_column() -> DataFusionError {
    wrap(SqlError::internal("cannot read pruned column of materialized rows"))
}

/// One reader of a materialization.
#[derive(Debug)]
pub(crate) struct MaterializeExec {
    materialized: Arc<Materialized>,
    columns: Vec<usize>,
    properties: Arc<PlanProperties>,
}

impl MaterializeExec {
    /// Materializes a physical plan, and returns a reader that can be executed any number of times.
    pub(crate) fn over(plan: Arc<dyn ExecutionPlan>, name: Option<Arc<str>>) -> Result<Arc<dyn ExecutionPlan>> {
        let schema = plan.schema();
        let materialized = Materialized {
            schema: schema.clone(),
            physical: tokio::sync::OnceCell::new_with(Some(plan)),
            ..Materialized::new(LogicalPlanBuilder::empty(false).build()?, name, false)
        };
        Ok(Arc::new(Self {
            materialized: Arc::new(materialized),
            columns: (0..schema.fields().len()).collect(),
            properties: properties(schema, EmissionType::Incremental),
        }))
    }

    /// Projects a plan with the stored columns to those that this reader returns.
    pub(crate) fn projection(&self, stored: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
        let (from, to) = (stored.schema(), self.schema());
        let columns = self.columns.iter().zip(to.fields()).map(|(at, field)| {
            (Arc::new(Column::new(from.field(*at).name(), *at)) as Arc<dyn PhysicalExpr>, field.name().clone())
        });
        Ok(Arc::new(ProjectionExec::try_new(columns, stored)?))
    }

    pub(crate) fn materialized(&self) -> &Arc<Materialized> {
        &self.materialized
    }
}

impl DisplayAs for MaterializeExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MaterializeExec")
    }
}

impl ExecutionPlan for MaterializeExec {
    fn name(&self) -> &str {
        "MaterializeExec"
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

    fn with_new_state(&self, work_table: Arc<dyn Any + Send + Sync>) -> Option<Arc<dyn ExecutionPlan>> {
        self.materialized.hand_over(work_table);
        None
    }

    fn reset_state(self: Arc<Self>) -> Result<Arc<dyn ExecutionPlan>> {
        self.materialized.begin_step()?;
        Ok(self)
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (columns, schema) = (self.columns.clone(), self.schema());
        let rows = match (self.materialized.is_single(), self.materialized.physical.get()) {
            (true, Some(plan)) => Rows::Through(plan.execute(partition, task)?),
            _ => Rows::Materialized { materialized: self.materialized.clone(), task, next: 0 },
        };
        Ok(Box::pin(Reader { rows, columns, schema }))
    }
}

/// The source of a reader's batches.
enum Rows {
    Through(SendableRecordBatchStream),
    Materialized { materialized: Arc<Materialized>, task: Arc<TaskContext>, next: usize },
}

struct Reader {
    rows: Rows,
    columns: Vec<usize>,
    schema: SchemaRef,
}

impl Stream for Reader {
    type Item = Result<RecordBatch>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let batch = match &mut self.rows {
            Rows::Through(stream) => stream.as_mut().poll_next(context),
            Rows::Materialized { materialized, task, next } => {
                let batch = materialized.poll_batch(*next, task, context);
                *next += usize::from(matches!(batch, Poll::Ready(Some(Ok(_)))));
                batch
            }
        };
        batch.map_ok(|batch| batch.project(&self.columns)).map(|batch| match batch {
            Some(Ok(batch)) => Some(batch.map_err(Into::into)),
            Some(Err(error)) => Some(Err(error)),
            None => None,
        })
    }
}

impl RecordBatchStream for Reader {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }
}
