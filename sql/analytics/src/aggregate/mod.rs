//! Cairn's aggregates as DataFusion aggregate functions, with one state per group. This module also implements the
//! DISTINCT, ORDER BY and FILTER clauses of a call.

mod collect;
mod distinct;
mod extremes;
mod logic;
mod ordered;
mod percentile;
mod statistics;
mod typed;

use std::hash::{Hash, Hasher};
use std::sync::{Arc, Mutex, PoisonError};

use cairn_sql_types::compare::{HashKey, compare};
use cairn_sql_types::kernel::{Aggregate, AggregateState};
use cairn_sql_types::{Datum, SqlError, TypeId, footprint, guard};
use datafusion::arrow::array::{ArrayRef, AsArray, BooleanArray, StructArray};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Fields};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, Expr, GroupsAccumulator, Signature,
};
use rustc_hash::FxHashSet;

use self::typed::{Rows, Slots, mergeable_slots, no_partial_states, slots};
use crate::context::Run;
use crate::error::wrap;
use crate::function::any_arguments;
use crate::value::{Reader, Writer, arrow_type};

/// The function that an aggregate call computes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Kernel {
    /// A built-in SQL aggregate.
    Library(&'static Aggregate),
    /// The group's first value, even if NULL. It represents a group whose key is compared by a sort key.
    First,
    /// All values in order, as an array of this type. An empty group gives the empty array.
    Collect(TypeId),
    /// The number of rows (int8).
    Count,
}

/// The stage of a two-stage aggregation, which merges finer groups into coarser ones. A state is passed as one struct
/// column.
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub(crate) enum Stage {
    /// From rows to results.
    Whole,
    /// From rows to states.
    First,
    /// From states to results.
    Last,
}

/// One aggregate call. Its inputs are the aggregate's arguments, then the filter if any, then the sort expressions.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) kernel: Kernel,
    /// Types of the aggregate's own arguments.
    pub(crate) args: Vec<TypeId>,
    pub(crate) distinct: bool,
    /// Whether a FILTER condition follows the arguments.
    pub(crate) filtered: bool,
    /// The (type, descending, nulls first) of each sort expression.
    pub(crate) order: Vec<(TypeId, bool, bool)>,
    /// Result type.
    pub(crate) ty: TypeId,
    pub(crate) stage: Stage,
    pub(crate) run: Arc<Run>,
}

impl Call {
    /// Returns whether partial states can be merged.
    pub(crate) fn is_mergeable(&self) -> bool {
        mergeable_slots(self).is_some()
    }

    /// Returns whether the result is independent of the input order.
    pub(crate) fn ignores_order(&self) -> bool {
        matches!(self.name(), "min" | "max" | "percentile_cont" | "percentile_disc")
            || Call { distinct: false, ..self.clone() }.is_mergeable()
    }

    fn name(&self) -> &'static str {
        match self.kernel {
            Kernel::Library(aggregate) => aggregate.name,
            Kernel::First => "first",
            Kernel::Collect(_) => "collect",
            Kernel::Count => "count",
        }
    }

    /// Returns the fields of the state's struct column.
    fn state_columns(&self) -> Fields {
        let field = |(number, ty): (usize, &TypeId)| Field::new(format!("s{number}"), arrow_type(*ty), true);
        typed::state_types(self).iter().enumerate().map(field).collect()
    }

    /// Returns the types of all inputs.
    fn types(&self) -> Vec<TypeId> {
        let filter = self.filtered.then_some(TypeId::BOOL);
        self.args.iter().copied().chain(filter).chain(self.order.iter().map(|(ty, ..)| *ty)).collect()
    }

    /// Builds the DataFusion expression that applies the call to these inputs.
    pub(crate) fn over(self, args: Vec<Expr>) -> Expr {
        Expr::AggregateFunction(AggregateFunction::new_udf(self.function(), args, false, None, Vec::new(), None))
    }

    pub(crate) fn function(self) -> Arc<AggregateUDF> {
        Arc::new(AggregateUDF::new_from_impl(Udaf { call: Arc::new(self), signature: any_arguments(false) }))
    }

    fn compare(&self, a: &[Datum], b: &[Datum]) -> std::cmp::Ordering {
        let first = self.args.len() + usize::from(self.filtered);
        let keys = self.order.iter().zip(a[first..].iter().zip(&b[first..]));
        let mut orders = keys.map(|((ty, descending, nulls_first), (a, b))| match (a.is_null(), b.is_null()) {
            (true, true) => std::cmp::Ordering::Equal,
            (true, false) if *nulls_first => std::cmp::Ordering::Less,
            (true, false) => std::cmp::Ordering::Greater,
            (false, true) if *nulls_first => std::cmp::Ordering::Greater,
            (false, true) => std::cmp::Ordering::Less,
            (false, false) if *descending => compare(*ty, b, a),
            (false, false) => compare(*ty, a, b),
        });
        orders.find(|order| order.is_ne()).unwrap_or(std::cmp::Ordering::Equal)
    }
}

/// The state of one group.
enum Group {
    State(Box<dyn AggregateState>),
    First(Option<Datum>),
    Values(Vec<Datum>),
    Count(i64),
    /// Rows buffered for DISTINCT, before the aggregate sees them.
    Rows {
        rows: Vec<Vec<Datum>>,
        seen: FxHashSet<Vec<HashKey>>,
        bytes: usize,
    },
}

impl Group {
    fn new(call: &Call) -> Self {
        match call.kernel {
            _ if call.distinct => Group::Rows { rows: Vec::new(), seen: FxHashSet::default(), bytes: 0 },
            kernel => Self::plain(kernel, call),
        }
    }

    fn plain(kernel: Kernel, call: &Call) -> Self {
        match kernel {
            Kernel::Library(aggregate) => Group::State((aggregate.state)(&call.args)),
            Kernel::First => Group::First(None),
            Kernel::Collect(_) => Group::Values(Vec::new()),
            Kernel::Count => Group::Count(0),
        }
    }

    fn update(&mut self, call: &Call, row: &[Datum]) -> Result<(), SqlError> {
        let args = &row[..call.args.len()];
        if call.filtered && !matches!(row[call.args.len()], Datum::Bool(true)) {
            return Ok(());
        }
        if let Kernel::Library(aggregate) = call.kernel
            && aggregate.strict
            && args.iter().any(Datum::is_null)
        {
            return Ok(());
        }
        match self {
            Group::State(state) => state.update(&call.run.eval(), args)?,
            Group::First(value) => {
                value.get_or_insert_with(|| args[0].clone());
            }
            Group::Values(values) => values.push(args[0].clone()),
            Group::Count(count) => *count += 1,
            Group::Rows { rows, seen, bytes } => {
                let key = args.iter().zip(&call.args);
                if !seen.insert(key.map(|(datum, ty)| HashKey { ty: *ty, datum: datum.clone() }).collect()) {
                    return Ok(());
                }
                *bytes += row.iter().map(size_of_datum).sum::<usize>() * 2 + 48;
                rows.push(row.to_vec());
            }
        }
        Ok(())
    }

    fn finish(&mut self, call: &Call) -> Result<Datum, SqlError> {
        match self {
            Group::State(state) => guard::run_repeatable(&*call.run.host, || state.finish(&call.run.eval())),
            Group::First(value) => Ok(value.clone().unwrap_or(Datum::Null)),
            Group::Count(count) => Ok(Datum::Int8(*count)),
            Group::Values(values) => {
                let Kernel::Collect(element) = call.kernel else {
                    return Err(SqlError::internal("unexpected state for aggregate"));
                };
                crate::eval::collect(std::mem::take(values), element)
            }
            Group::Rows { rows, .. } => {
                match call.order.is_empty() {
                    // PostgreSQL sorts to remove duplicates, so the aggregate sees sorted input.
                    true => rows.sort_by(|a, b| compare_all(&call.args, a, b)),
                    false => rows.sort_by(|a, b| call.compare(a, b)),
                }
                let mut plain = Self::plain(call.kernel, call);
                let sorted = Call { distinct: false, filtered: false, order: Vec::new(), ..call.clone() };
                rows.iter().try_for_each(|row| plain.update(&sorted, &row[..call.args.len()]))?;
                plain.finish(&sorted)
            }
        }
    }

    fn bytes(&self) -> usize {
        match self {
            Group::State(state) => state.bytes() + 32,
            Group::First(_) | Group::Count(_) => 64,
            Group::Values(values) => values.len() * 48,
            Group::Rows { bytes, .. } => *bytes,
        }
    }
}

fn compare_all(types: &[TypeId], a: &[Datum], b: &[Datum]) -> std::cmp::Ordering {
    let orders = types.iter().zip(a.iter().zip(b)).map(|(ty, (a, b))| match (a.is_null(), b.is_null()) {
        (false, false) => compare(*ty, a, b),
        (a, b) => a.cmp(&b),
    });
    orders.into_iter().find(|order| order.is_ne()).unwrap_or(std::cmp::Ordering::Equal)
}

/// Estimates the memory used by a value.
pub(crate) fn size_of_datum(datum: &Datum) -> usize {
    let heap = match datum {
        Datum::Text(text) => text.len() + 16,
        Datum::Bytea(bytes) => bytes.len() + 16,
        Datum::Array(array) => array.elements.iter().map(size_of_datum).sum::<usize>() + 64,
        Datum::Record(fields) => fields.iter().map(size_of_datum).sum::<usize>() + 16,
        _ => 0,
    };
    size_of::<Datum>() + heap
}

/// Returns the call that one of Cairn's aggregates computes.
pub(crate) fn call_of(function: &AggregateUDF) -> Option<&Call> {
    function.inner().downcast_ref::<Udaf>().map(|function| &*function.call)
}

/// Returns whether the aggregate's result is independent of the input order.
pub(crate) fn ignores_order(function: &AggregateUDF) -> bool {
    call_of(function).is_some_and(Call::ignores_order)
}

/// Returns whether several threads can compute partial results of this aggregate.
pub(crate) fn is_mergeable(function: &AggregateUDF) -> bool {
    call_of(function).is_some_and(Call::is_mergeable)
}

/// Rebinds one of Cairn's aggregates to another run. Returns `None` for any other function.
pub(crate) fn for_run(function: &AggregateUDF, run: &Arc<Run>) -> Option<Arc<AggregateUDF>> {
    let function = function.inner().downcast_ref::<Udaf>()?;
    Some(Call { run: run.clone(), ..Call::clone(&function.call) }.function())
}

/// Implements DataFusion's aggregate interface for a [`Call`].
#[derive(Debug)]
struct Udaf {
    call: Arc<Call>,
    signature: Signature,
}

impl PartialEq for Udaf {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.call, &other.call)
    }
}

impl Eq for Udaf {}

impl Hash for Udaf {
    fn hash<H: Hasher>(&self, state: &mut H) {
        Arc::as_ptr(&self.call).hash(state);
    }
}

impl AggregateUDFImpl for Udaf {
    fn name(&self) -> &str {
        self.call.name()
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(match self.call.stage {
            Stage::First => DataType::Struct(self.call.state_columns()),
            Stage::Whole | Stage::Last => arrow_type(self.call.ty),
        })
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        Ok(types.to_vec())
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        let field = |(number, ty): (usize, &TypeId)| {
            Arc::new(Field::new(format!("{}[{number}]", args.name), arrow_type(*ty), true))
        };
        Ok(typed::state_types(&self.call).iter().enumerate().map(field).collect())
    }

    fn accumulator(&self, _: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        let groups = Groups::new(&self.call);
        Ok(Box::new(One { groups: Mutex::new(groups) }))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs<'_>) -> bool {
        true
    }

    fn create_groups_accumulator(&self, _: AccumulatorArgs<'_>) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(Groups::new(&self.call)))
    }
}

/// The states of all groups for one aggregate.
struct Groups {
    call: Arc<Call>,
    /// The columnar states, if the aggregate has them. Otherwise `groups` is used.
    typed: Option<Box<dyn Slots>>,
    groups: Vec<Group>,
    bytes: usize,
    /// The rows seen, and the count at which `bytes` is next recomputed. Recomputing visits every group.
    rows: usize,
    count_at: usize,
}

impl Groups {
    fn new(call: &Arc<Call>) -> Self {
        Self { call: call.clone(), typed: slots(call), groups: Vec::new(), bytes: 0, rows: 0, count_at: 0 }
    }

    fn grow(&mut self, total: usize) {
        while self.groups.len() < total {
            self.groups.push(Group::new(&self.call));
        }
    }
}

impl GroupsAccumulator for Groups {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        _: Option<&BooleanArray>,
        total: usize,
    ) -> Result<()> {
        self.call.run.between_batches().map_err(wrap)?;
        if let Some(typed) = &mut self.typed {
            typed.grow(total);
            if self.call.stage == Stage::Last {
                return typed.merge(values[0].as_struct().columns(), groups).map_err(wrap);
            }
            return self
                .call
                .run
                .guarded(|| typed.update(&values[0], &Rows::new(&self.call, values, groups)))
                .map_err(wrap);
        }
        self.grow(total);
        self.call.run.note_row_wise(self.call.name());
        let types = self.call.types();
        let readers = values.iter().zip(&types).map(|(array, ty)| Reader::new(array, *ty).map_err(wrap));
        let readers = readers.collect::<Result<Vec<_>>>()?;
        let mut row = vec![Datum::Null; types.len()];
        let update = || {
            for (number, group) in groups.iter().enumerate() {
                guard::work(footprint::of_all(&row));
                for (value, reader) in row.iter_mut().zip(&readers) {
                    *value = reader.get(number)?;
                }
                self.groups[*group].update(&self.call, &row)?;
            }
            Ok(())
        };
        self.call.run.guarded(update).map_err(wrap)?;
        self.rows += groups.len();
        if self.rows >= self.count_at {
            self.bytes = self.groups.iter().map(Group::bytes).sum();
            self.count_at = self.rows + self.rows / 8;
        }
        Ok(())
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        if let Some(typed) = &mut self.typed {
            if self.call.stage == Stage::First {
                let states = typed.state(emit_to).map_err(wrap)?;
                return Ok(Arc::new(StructArray::try_new(self.call.state_columns(), states, None)?));
            }
            return typed.finish(emit_to).map_err(wrap);
        }
        let mut groups = emit_to.take_needed(&mut self.groups);
        let mut out = Writer::new(self.call.ty, groups.len());
        for group in &mut groups {
            group.finish(&self.call).and_then(|value| out.push(&value)).map_err(wrap)?;
        }
        Ok(out.finish())
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        match &mut self.typed {
            Some(typed) => typed.state(emit_to).map_err(wrap),
            None => Err(wrap(no_partial_states())),
        }
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.call.run.between_batches().map_err(wrap)?;
        let Some(typed) = &mut self.typed else { return Err(wrap(no_partial_states())) };
        typed.grow(total);
        typed.merge(states, groups).map_err(wrap)
    }

    /// Converts each row to a state. DataFusion uses this to skip partial aggregation when nearly every row is its own
    /// group.
    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let (mut each, rows) = (Self::new(&self.call), values[0].len());
        each.update_batch(values, &(0..rows).collect::<Vec<_>>(), filter, rows)?;
        each.state(EmitTo::All)
    }

    fn size(&self) -> usize {
        self.typed.as_ref().map_or(self.bytes, |typed| typed.bytes())
    }
}

/// The accumulator for aggregation without GROUP BY. The mutex only makes it `Sync` and is never contended.
struct One {
    groups: Mutex<Groups>,
}

impl One {
    fn groups(&mut self) -> &mut Groups {
        self.groups.get_mut().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the states after creating the single group, which exists even for empty input.
    fn group(&mut self) -> &mut Groups {
        let groups = self.groups();
        match &mut groups.typed {
            Some(typed) => typed.grow(1),
            None => groups.grow(1),
        }
        groups
    }
}

impl std::fmt::Debug for One {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("One").finish_non_exhaustive()
    }
}

impl Accumulator for One {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let rows = values.first().map_or(0, |array| array.len());
        self.groups().update_batch(values, &vec![0; rows], None, 1)
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let array = self.group().evaluate(EmitTo::All)?;
        ScalarValue::try_from_array(&array, 0)
    }

    fn size(&self) -> usize {
        self.groups.lock().unwrap_or_else(PoisonError::into_inner).size()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let states = self.group().state(EmitTo::All)?;
        states.iter().map(|state| ScalarValue::try_from_array(state, 0)).collect()
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        let rows = states.first().map_or(0, |state| state.len());
        self.groups().merge_batch(states, &vec![0; rows], 1)
    }
}
