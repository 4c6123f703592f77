//! Row transforms: Cairn's own operators that add columns to their input rows.
//!
//! Window functions and set-returning functions need PostgreSQL's exact semantics, which DataFusion's operators do not
//! provide. Each is a logical [`Transform`] node that becomes one physical operator. A transform processes each batch
//! as rows of datums, or needs related rows together as columns ([`Pieces`]). Buffered rows count against the query's
//! memory.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use cairn_sql_types::{Datum, SqlError, TypeId, guard};
use datafusion::arrow::array::{Array, ArrayRef, NullArray, RecordBatch, UInt32Array};
use datafusion::arrow::datatypes::{Field, SchemaRef};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Column, DFSchema, DFSchemaRef, Result};
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{Expr, LogicalPlan, UserDefinedLogicalNode, UserDefinedLogicalNodeCore};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::execution_plan::EmissionType;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, SendableRecordBatchStream,
};
use datafusion::physical_planner::{ExtensionPlanner, PhysicalPlanner};
use futures::{Stream, StreamExt, TryStreamExt};
use rustc_hash::FxHashMap;

use crate::append::{Append, AppendExec};
use crate::columns::arrow;
use crate::context::Run;
use crate::error::wrap;
use crate::leaf::{BATCH, assembled, properties};
use crate::memory::bytes_of;
use crate::sort::{selected, whole_column};
use crate::value::{self, Reader, Writer};

/// The computation of a transform.
pub(crate) trait RowTransform: fmt::Debug + Send + Sync {
    /// Returns the node name for EXPLAIN.
    fn name(&self) -> &'static str;

    /// Returns the limits for converting one batch to or from rows.
    fn limits(&self) -> guard::Limits {
        guard::Limits::default()
    }
    /// Returns whether the results for a row are independent of the other rows, so that a filter may come first.
    fn is_row_by_row(&self) -> bool {
        false
    }

    /// Rebinds the transform to another run.
    fn for_run(&self, run: &Arc<Run>) -> Arc<dyn RowTransform>;
    /// Starts an execution.
    fn begin(self: Arc<Self>) -> Work;
}

/// A running transform.
pub(crate) enum Work {
    /// Processes each batch as it arrives.
    Batches(Box<dyn FnMut(Vec<Vec<Datum>>) -> Chunks + Send>),
    /// Processes runs of related rows together.
    Pieces(Box<dyn Pieces>),
}

/// A transform that receives its input in pieces. Batches and pieces have at least one row.
pub(crate) trait Pieces: Send {
    /// Returns the last row of the next batch before which a piece may end. If there never is one, the whole input is
    /// one piece.
    fn last_boundary(&mut self, columns: &[ArrayRef], rows: usize) -> Result<Option<usize>, SqlError>;
    /// Returns the working memory that [`Self::apply`] needs for a row.
    fn bytes_per_row(&self) -> usize;
    /// Transforms the next piece. Returns its input columns followed by the computed ones.
    fn apply(&mut self, columns: &[ArrayRef], rows: usize) -> Result<Vec<Output>, SqlError>;
}

/// A column of a transformed piece. Its values are copied only for one output batch at a time.
pub(crate) enum Output {
    /// These rows of an array. A NULL row number gives NULL.
    Rows(ArrayRef, UInt32Array),
    Datums(Vec<Datum>),
}

impl Output {
    /// Returns all rows of an array.
    pub(crate) fn of(array: ArrayRef) -> Self {
        let rows = UInt32Array::from_iter_values(0..array.len() as u32);
        Self::Rows(array, rows)
    }

    /// Returns the values at these positions.
    pub(crate) fn reordered(self, positions: &[u32]) -> Result<Self, SqlError> {
        Ok(match self {
            Self::Rows(array, rows) => {
                let rows =
                    arrow(datafusion::arrow::compute::take(&rows, &UInt32Array::from(positions.to_vec()), None))?;
                Self::Rows(array, UInt32Array::from(rows.to_data()))
            }
            Self::Datums(values) => Self::Datums(positions.iter().map(|at| values[*at as usize].clone()).collect()),
        })
    }

    /// Returns `len` values from position `first`.
    pub(crate) fn array(&self, ty: TypeId, first: usize, len: usize) -> Result<ArrayRef, SqlError> {
        match self {
            Self::Rows(array, rows) => selected(array, &rows.slice(first, len)),
            Self::Datums(values) => {
                let mut writer = Writer::new(ty, len);
                values[first..first + len].iter().try_for_each(|value| writer.push(value))?;
                Ok(writer.finish())
            }
        }
    }
}

/// Lazily produced chunks of output rows.
pub(crate) type Chunks = Box<dyn Iterator<Item = Result<Vec<Vec<Datum>>, SqlError>> + Send>;

/// The logical operator.
#[derive(Clone, Debug)]
pub(crate) struct Transform {
    input: LogicalPlan,
    pub(crate) transform: Arc<dyn RowTransform>,
    /// The columns of the transform's rows: the original input columns, then its own. Pruned columns are NULL.
    places: Arc<[RowColumn]>,
    schema: DFSchemaRef,
}

/// A column of a transform's rows.
#[derive(Clone, Debug)]
pub(crate) struct RowColumn {
    pub(crate) column: Column,
    pub(crate) ty: TypeId,
    pub(crate) role: Role,
}

/// How a transform uses a column.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Role {
    /// Passes it through if an operator above needs it.
    Passed,
    /// Reads it and passes it through.
    Read,
    /// Reads it and drops it.
    Taken,
    /// Computes it.
    Made,
}

impl Transform {
    pub(crate) fn new(input: LogicalPlan, transform: Arc<dyn RowTransform>, places: Arc<[RowColumn]>) -> Result<Self> {
        let mut fields = Vec::with_capacity(places.len());
        for RowColumn { column, ty, role } in places.iter() {
            match (role, input.schema().maybe_index_of_column(column)) {
                (Role::Made, _) => {
                    fields.push((None, Arc::new(Field::new(&column.name, value::arrow_type(*ty), true))))
                }
                (Role::Passed | Role::Read, Some(at)) => {
                    fields.push((column.relation.clone(), input.schema().field(at).clone()))
                }
                (Role::Taken, Some(_)) | (Role::Passed, None) => {}
                (_, None) => {
                    return Err(wrap(SqlError::internal("required input column of an operator was pruned")));
                }
            }
        }
        let schema = Arc::new(DFSchema::new_with_metadata(fields, Default::default())?);
        Ok(Self { input, transform, places, schema })
    }

    /// Returns the row position and type of each column of the input or output schema.
    fn places_of(&self, schema: &DFSchema) -> Result<Arc<[(usize, TypeId)]>> {
        let known: FxHashMap<&Column, usize> = self.places.iter().map(|place| &place.column).zip(0..).collect();
        let place = |column: &Column| known.get(column).map(|at| (*at, self.places[*at].ty));
        let places = schema.columns().iter().map(place).collect::<Option<_>>();
        places.ok_or_else(|| wrap(SqlError::internal("unexpected column in operator input")))
    }
}

impl PartialEq for Transform {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.transform, &other.transform) && self.input == other.input
    }
}

impl Eq for Transform {}

impl PartialOrd for Transform {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        self.input.partial_cmp(&other.input)
    }
}

impl Hash for Transform {
    fn hash<H: Hasher>(&self, state: &mut H) {
        Arc::as_ptr(&self.transform).cast::<()>().hash(state);
        self.input.hash(state);
    }
}

impl UserDefinedLogicalNodeCore for Transform {
    fn name(&self) -> &str {
        self.transform.name()
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.input]
    }

    fn schema(&self) -> &DFSchemaRef {
        &self.schema
    }

    fn expressions(&self) -> Vec<Expr> {
        Vec::new()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.transform.name())
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, inputs: Vec<LogicalPlan>) -> Result<Self> {
        let input = inputs.into_iter().next().ok_or_else(|| wrap(SqlError::internal("row transform has no input")))?;
        Self::new(input, self.transform.clone(), self.places.clone())
    }

    fn prevent_predicate_push_down_columns(&self) -> std::collections::HashSet<String> {
        let stays_above = |place: &&RowColumn| place.role == Role::Made || !self.transform.is_row_by_row();
        self.places.iter().filter(stays_above).map(|place| place.column.name.clone()).collect()
    }

    /// Prunes unneeded input columns. Otherwise each row of a set would carry a copy of the document that it came from.
    fn necessary_children_exprs(&self, wanted: &[usize]) -> Option<Vec<Vec<usize>>> {
        let (own, input) = (self.schema.columns(), self.input.schema());
        let read = self.places.iter().filter(|place| matches!(place.role, Role::Read | Role::Taken));
        let columns = wanted.iter().map(|at| &own[*at]).chain(read.map(|place| &place.column));
        let needed: BTreeSet<usize> = columns.filter_map(|column| input.maybe_index_of_column(column)).collect();
        Some(vec![needed.into_iter().collect()])
    }
}

/// The physical planner for [`Transform`] and [`Append`].
#[derive(Debug)]
pub(crate) struct TransformPlanner;

#[async_trait::async_trait]
impl ExtensionPlanner for TransformPlanner {
    async fn plan_extension(
        &self,
        _: &dyn PhysicalPlanner,
        node: &dyn UserDefinedLogicalNode,
        _: &[&LogicalPlan],
        inputs: &[Arc<dyn ExecutionPlan>],
        _: &dyn datafusion::catalog::Session,
        _: &PhysicalPlanningContext,
    ) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        if let Some(append) = node.as_any().downcast_ref::<Append>() {
            let schema = UserDefinedLogicalNodeCore::schema(append).inner().clone();
            return Ok(Some(Arc::new(AppendExec::new(inputs.to_vec(), schema))));
        }
        let (Some(node), [input]) = (node.as_any().downcast_ref::<Transform>(), inputs) else { return Ok(None) };
        let step = Step {
            inputs: node.places_of(node.input.schema())?,
            width: node.places.iter().filter(|place| place.role != Role::Made).count(),
            outputs: node.places_of(&node.schema)?,
            schema: node.schema.inner().clone(),
        };
        let properties = properties(step.schema.clone(), EmissionType::Incremental);
        Ok(Some(Arc::new(TransformExec { input: input.clone(), transform: node.transform.clone(), step, properties })))
    }
}

/// The physical operator.
#[derive(Debug)]
struct TransformExec {
    input: Arc<dyn ExecutionPlan>,
    transform: Arc<dyn RowTransform>,
    step: Step,
    properties: Arc<PlanProperties>,
}

impl DisplayAs for TransformExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.transform.name())
    }
}

impl ExecutionPlan for TransformExec {
    fn name(&self) -> &str {
        self.transform.name()
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn required_input_distribution(&self) -> Vec<datafusion::physical_plan::Distribution> {
        vec![datafusion::physical_plan::Distribution::SinglePartition]
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![false]
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        let input = children.into_iter().next().unwrap_or_else(|| self.input.clone());
        Ok(Arc::new(Self {
            input,
            transform: self.transform.clone(),
            step: self.step.clone(),
            properties: self.properties.clone(),
        }))
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let reservation = MemoryConsumer::new(self.transform.name()).register(context.memory_pool());
        let input = self.input.execute(partition, context)?;
        let step = self.step.clone();
        let limits = self.transform.limits();
        let stream = match self.transform.clone().begin() {
            Work::Pieces(pieces) => step.in_pieces(input, reservation, pieces).boxed(),
            Work::Batches(mut work) => input
                .and_then(move |batch| {
                    let result = step.batch(&batch, &mut work, limits.clone());
                    async move { result }
                })
                .try_flatten()
                .boxed(),
        };
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), stream)))
    }
}

/// Converts between record batches and rows.
#[derive(Clone, Debug)]
struct Step {
    /// The row position and type of each input column.
    inputs: Arc<[(usize, TypeId)]>,
    width: usize,
    /// The row position and type of each output column.
    outputs: Arc<[(usize, TypeId)]>,
    schema: SchemaRef,
}

impl Step {
    fn batch(
        &self,
        batch: &RecordBatch,
        work: &mut dyn FnMut(Vec<Vec<Datum>>) -> Chunks,
        limits: guard::Limits,
    ) -> Result<impl Stream<Item = Result<RecordBatch>> + Send + use<>> {
        let chunks = work(guard::run(|| limits.clone(), || Ok(self.rows(batch))).map_err(wrap)??);
        let step = self.clone();
        Ok(futures::stream::iter(
            chunks.map(move |rows| guard::run(|| limits.clone(), || Ok(step.batch_of(&rows?))).map_err(wrap)?),
        ))
    }

    fn rows(&self, batch: &RecordBatch) -> Result<Vec<Vec<Datum>>> {
        let mut rows = vec![vec![Datum::Null; self.width]; batch.num_rows()];
        for (column, (place, ty)) in batch.columns().iter().zip(self.inputs.iter()) {
            let reader = Reader::new(column, *ty).map_err(wrap)?;
            for (number, row) in rows.iter_mut().enumerate() {
                guard::work(20);
                row[*place] = reader.get(number).map_err(wrap)?;
            }
        }
        Ok(rows)
    }

    fn batch_of(&self, rows: &[Vec<Datum>]) -> Result<RecordBatch> {
        let column = |(place, ty): &(usize, TypeId)| {
            let mut writer = Writer::new(*ty, rows.len());
            rows.iter().inspect(|_| guard::work(20)).try_for_each(|row| writer.push(&row[*place])).map_err(wrap)?;
            Ok(writer.finish())
        };
        Ok(RecordBatch::try_new(self.schema.clone(), self.outputs.iter().map(column).collect::<Result<_>>()?)?)
    }

    /// Returns a batch's columns at their places. Pruned columns have no values.
    fn placed(&self, batch: &RecordBatch) -> Vec<ArrayRef> {
        let mut columns = vec![Arc::new(NullArray::new(batch.num_rows())) as ArrayRef; self.width];
        batch
            .columns()
            .iter()
            .zip(self.inputs.iter())
            .for_each(|(column, (place, _))| columns[*place] = column.clone());
        columns
    }

    /// Returns the batches of a transformed piece.
    fn emit(self, outputs: Vec<Output>, rows: usize) -> impl Iterator<Item = Result<RecordBatch>> + Send {
        (0..rows).step_by(BATCH).map(move |first| {
            let len = BATCH.min(rows - first);
            let arrays = self.outputs.iter().map(|(place, ty)| outputs[*place].array(*ty, first, len).map_err(wrap));
            assembled(arrays.collect::<Result<_>>()?, len, &self.schema)
        })
    }

    /// Runs a piecewise transform, releasing each piece's rows when it is done.
    fn in_pieces(
        self,
        input: SendableRecordBatchStream,
        reservation: MemoryReservation,
        pieces: Box<dyn Pieces>,
    ) -> impl Stream<Item = Result<RecordBatch>> + Send {
        let begun = Piecewise { step: self, input: Some(input), reservation, pieces, batches: Vec::new() };
        futures::stream::try_unfold(begun, Piecewise::next).try_flatten()
    }
}

/// The state of a piecewise transform.
struct Piecewise {
    step: Step,
    /// `None` once the input is exhausted.
    input: Option<SendableRecordBatchStream>,
    reservation: MemoryReservation,
    pieces: Box<dyn Pieces>,
    /// The buffered start of the next piece.
    batches: Vec<RecordBatch>,
}

impl Piecewise {
    /// Returns the output of the next piece.
    async fn next(mut self) -> Result<Option<(impl Stream<Item = Result<RecordBatch>> + Send, Self)>> {
        self.reservation.try_resize(self.batches.iter().map(|batch| self.bytes(batch)).sum::<Result<usize>>()?)?;
        let piece = self.piece().await?;
        let rows = piece.iter().map(RecordBatch::num_rows).sum();
        if rows == 0 {
            return Ok(None);
        }
        let parts: Vec<_> = piece.into_iter().map(|batch| self.step.placed(&batch)).collect();
        let whole = |place: usize| whole_column(&parts.iter().map(|part| part[place].clone()).collect::<Vec<_>>());
        let columns = (0..self.step.width).map(whole).collect::<Result<Vec<_>, _>>().map_err(wrap)?;
        drop(parts);
        let outputs = self.pieces.apply(&columns, rows).map_err(wrap)?;
        Ok(Some((futures::stream::iter(self.step.clone().emit(outputs, rows)), self)))
    }

    /// Returns the batches of the next piece, or none at the end.
    async fn piece(&mut self) -> Result<Vec<RecordBatch>> {
        while let Some(input) = &mut self.input {
            let Some(batch) = input.next().await.transpose()? else {
                self.input = None;
                break;
            };
            let rows = batch.num_rows();
            if rows == 0 {
                continue;
            }
            self.reservation.try_grow(self.bytes(&batch)?)?;
            match self.pieces.last_boundary(&self.step.placed(&batch), rows).map_err(wrap)? {
                Some(end) => {
                    self.batches.push(batch.slice(0, end));
                    return Ok(std::mem::replace(&mut self.batches, vec![batch.slice(end, rows - end)]));
                }
                None => self.batches.push(batch),
            }
        }
        Ok(std::mem::take(&mut self.batches))
    }

    /// Estimates the memory for transforming a batch, whose columns are copied into those of the piece.
    fn bytes(&self, batch: &RecordBatch) -> Result<usize> {
        Ok(2 * bytes_of(batch)? + batch.num_rows() * self.pieces.bytes_per_row())
    }
}
