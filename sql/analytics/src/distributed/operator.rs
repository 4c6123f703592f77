//! The serialized operators of a stage.
//!
//! Each operator is encoded alone, so the planner knows which ones must stay on the coordinator.

use std::collections::BTreeMap;
use std::sync::Arc;

use cairn_sql_binder::tree::Expr as Tree;
use cairn_sql_catalog::schema::Table;
use cairn_sql_types::{SqlError, TypeId};
use datafusion::physical_plan::empty::EmptyExec;
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};
use datafusion_proto::bytes::physical_plan_to_bytes_with_extension_codec;
use serde::{Deserialize, Serialize};

use super::expression::{Expression, check_type};
use super::functions::FunctionCodec;
use super::{Plan, invalid_plan, not_distributable};
use crate::append::AppendExec;
use crate::context::Run;
use crate::error::unwrap;
use crate::leaf::condition::Condition;
use crate::leaf::source::{ScanSpec, Source};
use crate::leaf::{Leaf, LeafExec};

/// An operator with its inputs.
#[derive(Serialize, Deserialize)]
pub(super) struct Node {
    pub(super) operator: Operator,
    pub(super) inputs: Vec<Node>,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Operator {
    /// One of DataFusion's operators over empty inputs, in its protobuf form.
    DataFusion(Vec<u8>),
    Scan(Box<Scan>),
    Append,
    /// This worker's share of the rows of the stage with this number.
    Receive(usize),
    /// Its input on the first worker, and no rows on the others.
    OnFirstWorker,
    /// Its input, which the worker stores under this number for readers in any stage.
    Materialize(usize),
    /// The rows stored under this number. Its input only describes their columns.
    ReadMaterialized(usize),
}

impl Operator {
    /// Encodes the topmost operator of a plan. Returns `None` if a worker cannot run it.
    pub(super) fn encode(plan: &Plan, codec: &FunctionCodec) -> Option<Self> {
        if plan.is::<AppendExec>() {
            return Some(Self::Append);
        }
        let empty = plan.children().into_iter().map(|input| Arc::new(EmptyExec::new(input.schema())) as Plan).collect();
        let alone = replace_children_if_necessary(plan.clone(), empty).ok()?;
        Some(Self::DataFusion(physical_plan_to_bytes_with_extension_codec(alone, codec).ok()?.to_vec()))
    }
}

/// A scan. Its column positions are those on the coordinator.
#[derive(Serialize, Deserialize)]
pub(super) struct Scan {
    source: ScanSource,
    /// The types of the columns that it returns or tests.
    types: BTreeMap<usize, TypeId>,
    /// The columns that it returns, each with its name in the plan.
    output: Vec<(usize, String)>,
    conditions: Vec<Expression>,
    limit: Option<usize>,
}

#[derive(Serialize, Deserialize)]
enum ScanSource {
    /// A position among the query's tables, and the names of the columns, whose positions may differ on a shard.
    Table(usize, BTreeMap<usize, String>),
    Values(Vec<Vec<Expression>>),
}

impl Scan {
    /// Serializes a scan of VALUES or of one of `tables`. Raises 0A000 if a worker cannot run it.
    pub(super) fn encode(leaf: &LeafExec, tables: &[Arc<Table>], run: &Run) -> Result<Self, SqlError> {
        let (spec, schema) = (&leaf.wanted, leaf.schema());
        let output = spec.columns.iter().zip(schema.fields()).map(|(at, field)| (*at, field.name().clone())).collect();
        Ok(Self { output, ..Self::without_output(&leaf.source, spec, tables, run)? })
    }

    /// Like [`Self::encode`], for a scan that returns no columns.
    pub(super) fn without_output(
        source: &Source,
        spec: &ScanSpec,
        tables: &[Arc<Table>],
        run: &Run,
    ) -> Result<Self, SqlError> {
        let used = spec.columns.iter().zip(&spec.types).chain(spec.tested.iter().zip(&spec.tested_types));
        let types: BTreeMap<usize, TypeId> = used.map(|(column, ty)| (*column, *ty)).collect();
        types.values().copied().try_for_each(check_type)?;
        let source = match source {
            Source::Table(table) => {
                let position = tables.iter().position(|known| known.oid == table.oid);
                let names = types.keys().map(|at| Some((*at, table.columns.get(*at)?.name.to_string())));
                ScanSource::Table(
                    position.ok_or_else(|| not_distributable("this table"))?,
                    names.collect::<Option<_>>().ok_or_else(|| not_distributable("a row ID"))?,
                )
            }
            Source::Values(rows) => {
                let row = |row: &Vec<Tree>| row.iter().map(|value| Expression::encode(value, run)).collect();
                ScanSource::Values(rows.iter().map(row).collect::<Result<_, SqlError>>()?)
            }
            Source::System(_) | Source::Sequence(_) | Source::File(_) => return Err(not_distributable("this scan")),
        };
        let conditions = spec.conditions.iter().map(|condition| Expression::encode(&condition.tree, run));
        let conditions = conditions.collect::<Result<_, _>>()?;
        Ok(Self { source, types, output: Vec::new(), conditions, limit: spec.limit })
    }

    /// Plans the scan with the worker's own indexes. A table is `None` if the worker has none of the query's rows.
    pub(super) fn decode(self, tables: &[Option<Arc<Table>>], run: &Arc<Run>) -> Result<Plan, SqlError> {
        let Self { source, types, output, conditions, limit } = self;
        let (source, names) = match source {
            ScanSource::Table(position, names) => match tables.get(position).ok_or_else(invalid_plan)? {
                Some(table) => (Source::Table(table.clone()), names),
                None => (Source::Values(Arc::default()), names),
            },
            ScanSource::Values(rows) => {
                let row = |row: Vec<Expression>| row.into_iter().map(|value| value.decode(&Ok)).collect();
                let rows = rows.into_iter().map(row).collect::<Result<_, SqlError>>()?;
                (Source::Values(Arc::new(rows)), BTreeMap::new())
            }
        };
        let position = |at: usize| -> Result<usize, SqlError> {
            let ty = types.get(&at).ok_or_else(invalid_plan)?;
            let (Source::Table(table), Some(name)) = (&source, names.get(&at)) else { return Ok(at) };
            let found = table.live_columns().find(|(_, column)| *column.name == **name && column.ty.id == *ty);
            found.map(|(at, _)| at).ok_or_else(|| not_distributable("a column that differs on a shard"))
        };
        let mut columns = Vec::new();
        for (at, ty) in &types {
            let own = position(*at)?;
            columns.resize(columns.len().max(own + 1), (String::new(), TypeId::UNKNOWN));
            let name = output.iter().find(|(returned, _)| returned == at).map(|(_, name)| name.clone());
            columns[own] = (name.unwrap_or_default(), *ty);
        }
        let output = output.iter().map(|(at, _)| position(*at)).collect::<Result<_, _>>()?;
        let conditions = conditions.into_iter().map(|condition| condition.decode(&position).map(Condition::over));
        let conditions = conditions.collect::<Result<_, _>>()?;
        Leaf::new(source, columns, run).physical(output, conditions, limit).map_err(unwrap)
    }
}
