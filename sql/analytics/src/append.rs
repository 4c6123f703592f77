//! UNION ALL as the concatenation of its inputs.
//!
//! DataFusion's union has one partition per input, which forces merging and repartitioning above it. This operator
//! keeps a single stream, so rows come in PostgreSQL's order. In a [parallel plan](crate::parallel), each thread reads
//! its partition of every input.

use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

use cairn_sql_types::SqlError;
use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::{FieldRef, SchemaRef};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DFSchema, DFSchemaRef, Result, TableReference};
use datafusion::execution::TaskContext;
use datafusion::logical_expr::{Expr, LogicalPlan, UserDefinedLogicalNodeCore};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::execution_plan::{EmissionType, ExecutionPlanProperties};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, SendableRecordBatchStream,
};
use futures::{StreamExt, TryStreamExt};

use crate::error::wrap;
use crate::leaf::partitioned;

/// The logical operator. All inputs have the same column names and types.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Append {
    inputs: Vec<LogicalPlan>,
    /// The first input's schema with every column nullable, because another input may contain NULLs.
    schema: DFSchemaRef,
}

impl Append {
    /// Creates the operator. `inputs` must not be empty.
    pub(crate) fn new(inputs: Vec<LogicalPlan>) -> Self {
        let first = inputs[0].schema();
        let nullable = |(table, field): (Option<&TableReference>, &FieldRef)| {
            (table.cloned(), Arc::new(field.as_ref().clone().with_nullable(true)))
        };
        let fields = first.iter().map(nullable).collect();
        let schema =
            DFSchema::new_with_metadata(fields, Default::default()).expect("the input's column names are unique");
        Self { schema: Arc::new(schema), inputs }
    }
}

impl PartialOrd for Append {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        self.inputs.partial_cmp(&other.inputs)
    }
}

impl UserDefinedLogicalNodeCore for Append {
    fn name(&self) -> &str {
        "Append"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        self.inputs.iter().collect()
    }

    fn schema(&self) -> &DFSchemaRef {
        &self.schema
    }

    fn expressions(&self) -> Vec<Expr> {
        Vec::new()
    }

    fn prevent_predicate_push_down_columns(&self) -> std::collections::HashSet<String> {
        Default::default()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Append")
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, inputs: Vec<LogicalPlan>) -> Result<Self> {
        match inputs.is_empty() {
            true => Err(wrap(SqlError::internal("UNION ALL has no inputs"))),
            false => Ok(Self::new(inputs)),
        }
    }

    fn necessary_children_exprs(&self, columns: &[usize]) -> Option<Vec<Vec<usize>>> {
        Some(vec![columns.to_vec(); self.inputs.len()])
    }
}

/// The physical operator.
#[derive(Debug)]
pub(crate) struct AppendExec {
    inputs: Vec<Arc<dyn ExecutionPlan>>,
    properties: Arc<PlanProperties>,
}

impl AppendExec {
    /// Creates the operator. All inputs must have the columns of `schema`.
    pub(crate) fn new(inputs: Vec<Arc<dyn ExecutionPlan>>, schema: SchemaRef) -> Self {
        let partitions = inputs.iter().map(|input| input.output_partitioning().partition_count()).max();
        Self { properties: partitioned(schema, EmissionType::Incremental, partitions.unwrap_or(1)), inputs }
    }
}

impl DisplayAs for AppendExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AppendExec")
    }
}

impl ExecutionPlan for AppendExec {
    fn name(&self) -> &str {
        "AppendExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        self.inputs.iter().collect()
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(Self::new(children, self.schema())))
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let schema = self.schema();
        let has_part = |input: &&Arc<dyn ExecutionPlan>| partition < input.output_partitioning().partition_count();
        let inputs: Vec<_> = self.inputs.iter().filter(has_part).cloned().collect();
        let streams = futures::stream::iter(inputs).map(move |input| input.execute(partition, context.clone()));
        let batches = streams.try_flatten().map(move |batch| {
            let batch = batch?;
            let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
            Ok(RecordBatch::try_new_with_options(schema.clone(), batch.columns().to_vec(), &options)?)
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }
}
