//! The distributed planner: places each operator of a single-threaded plan on the workers or on the coordinator.
//!
//! Rows flow only towards the coordinator, so everything above an operator that needs it runs there too. A small
//! result that a join reads, such as that of a scalar subquery, is therefore computed by the first worker.

use std::sync::Arc;

use cairn_sql_binder::plan_tree::PlanNode;
use datafusion::common::Result;
use datafusion::execution::SessionState;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::empty::EmptyExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use datafusion::physical_plan::replace_children_if_necessary;
use datafusion::physical_plan::sorts::sort::SortExec;
use rustc_hash::FxHashMap;

use super::fragment::{Exchange, Fragment, Location, Stages};
use super::functions::FunctionCodec;
use super::join::Join;
use super::operator::{Operator, Scan};
use super::partitioning::{ColumnPairs, Key, column_name, mapped};
use super::stage::{Receiver, optimize};
use super::{Cluster, Plan, not_distributable};
use crate::aggregate::is_mergeable;
use crate::append::AppendExec;
use crate::build_side::Estimate;
use crate::checkpoints::checkpoint;
use crate::context::Run;
use crate::error::wrap;
use crate::explain::materialized_kind;
use crate::leaf::LeafExec;
use crate::leaf::source::Source;
use crate::materialize::{MaterializeExec, Materialized};

/// The most estimated rows that are sent to the first worker. They wait in memory.
const FIRST_WORKER_ROWS_MAX: f64 = 100_000.0;

/// A subplan with its place.
enum Placed {
    Coordinator(Plan),
    Workers(Fragment),
}

/// The place of materialized rows.
#[derive(Clone)]
enum Stored {
    Coordinator(Plan),
    Workers(usize, Location),
}

struct Planner<'a> {
    cluster: &'a Cluster,
    session: &'a SessionState,
    receiver: &'a Receiver,
    codec: FunctionCodec,
    stages: Stages,
    /// The exchanges that end on the coordinator.
    gathers: Vec<Plan>,
    stored: FxHashMap<*const Materialized, Stored>,
}

/// Returns the coordinator's plan and the exchanges that it reads through `receiver`. Raises 0A000 if the workers cannot
/// scan one of the tables.
pub(super) fn distribute(
    plan: &Plan,
    cluster: &Cluster,
    run: &Arc<Run>,
    session: &SessionState,
    receiver: &Receiver,
) -> Result<(Plan, Vec<Plan>)> {
    let mut planner = Planner {
        cluster,
        session,
        receiver,
        codec: FunctionCodec::new(run.clone()),
        stages: Stages { workers: cluster.workers.len(), count: 0 },
        gathers: Vec::new(),
        stored: FxHashMap::default(),
    };
    let placed = planner.place(plan, false)?;
    Ok((optimize(planner.gather(placed)?, session, false)?, planner.gathers))
}

impl Placed {
    fn fragment(&self) -> Option<&Fragment> {
        if let Self::Workers(fragment) = self { Some(fragment) } else { None }
    }

    fn into_fragment(self) -> Option<Fragment> {
        if let Self::Workers(fragment) = self { Some(fragment) } else { None }
    }
}

impl Planner<'_> {
    /// Places a subplan. `is_joined` says that a join reads its rows.
    fn place(&mut self, plan: &Plan, is_joined: bool) -> Result<Placed> {
        checkpoint();
        if plan.is::<RecursiveQueryExec>() {
            return Err(wrap(not_distributable("a recursive query")));
        }
        if let Some(leaf) = plan.downcast_ref::<LeafExec>() {
            return self.scan(plan, leaf);
        }
        if let Some(reader) = plan.downcast_ref::<MaterializeExec>() {
            return self.materialized(reader, is_joined);
        }
        if let Some(last) = plan.downcast_ref::<AggregateExec>()
            && let Some(partial) = last.input().downcast_ref::<AggregateExec>()
            && *partial.mode() == AggregateMode::Partial
        {
            return self.aggregate([last.input(), plan], partial, is_joined);
        }
        let joins = is_joined || Join::of(plan).is_some();
        let inputs = plan.children().into_iter().map(|input| self.place(input, joins)).collect::<Result<_>>()?;
        self.apply(plan, inputs, is_joined)
    }

    fn scan(&self, plan: &Plan, leaf: &LeafExec) -> Result<Placed> {
        let (scan, location) = match (Scan::encode(leaf, &self.cluster.tables, &self.codec.run), &leaf.source) {
            (Ok(scan), Source::Table(table)) if !table.clusters.is_empty() => {
                (scan, Location::Partitioned(Key::of_scan(leaf, table).into_iter().collect()))
            }
            (Ok(scan), _) => (scan, Location::Replicated),
            (Err(error), Source::Table(_)) => return Err(wrap(error)),
            (Err(_), _) => return Ok(Placed::Coordinator(plan.clone())),
        };
        Ok(Placed::Workers(Fragment::new(plan, Operator::Scan(Box::new(scan)), Vec::new(), location)))
    }

    /// Places the topmost operator of `plan` above these inputs.
    fn apply(&mut self, plan: &Plan, inputs: Vec<Placed>, is_joined: bool) -> Result<Placed> {
        let is_on_workers = inputs.iter().all(|input| input.fragment().is_some());
        let Some(operator) = is_on_workers.then(|| Operator::encode(plan, &self.codec)).flatten() else {
            return self.on_coordinator(plan, inputs);
        };
        let mut inputs: Vec<Fragment> = inputs.into_iter().filter_map(Placed::into_fragment).collect();
        if let Some(location) = location_without_exchange(plan, &inputs) {
            return Ok(Placed::Workers(Fragment::new(plan, operator, inputs, location)));
        }
        if let Some(join) = Join::of(plan).filter(|_| plan.fetch().is_none())
            && let Some(exchanges) = join.choose([&inputs[0], &inputs[1]], self.stages.workers, self.cluster.spills)
        {
            let (inputs, location) = join.distribute(inputs, exchanges, &mut self.stages)?;
            return Ok(Placed::Workers(Fragment::new(plan, operator, inputs, location)));
        }
        if plan.is::<SortExec>() && plan.fetch().is_some() {
            // Each worker sends only its own best rows.
            inputs = vec![Fragment::new(plan, self.encode(plan)?, inputs, Location::Partitioned(Vec::new()))];
        }
        if !is_joined || inputs.iter().any(|input| input.is_partitioned() && input.rows > FIRST_WORKER_ROWS_MAX) {
            return self.on_coordinator(plan, inputs.into_iter().map(Placed::Workers).collect());
        }
        let complete = |input: Fragment| match input.is_partitioned() {
            true => self.stages.exchange(input, Exchange::Broadcast),
            false => Ok(input),
        };
        let inputs = inputs.into_iter().map(complete).collect::<Result<_>>()?;
        Ok(Placed::Workers(Fragment::new(plan, operator, inputs, Location::FirstWorker)))
    }

    /// Places both phases of an aggregation. Only mergeable states cross the network.
    fn aggregate(&mut self, [first, last]: [&Plan; 2], partial: &AggregateExec, is_joined: bool) -> Result<Placed> {
        let schema = partial.input().schema();
        let groups = partial.group_expr().expr().iter();
        let groups: ColumnPairs =
            groups.filter_map(|(key, name)| Some((column_name(key, &schema)?, name.clone()))).collect();
        let merges = partial.aggr_expr().iter().all(|call| is_mergeable(call.fun()));
        let (mut input, operator) =
            match (self.place(partial.input(), is_joined)?, Operator::encode(first, &self.codec)) {
                (Placed::Workers(input), Some(operator))
                    if input.is_partitioned() && (merges || !groups.is_empty()) =>
                {
                    (input, operator)
                }
                (input, _) => {
                    let states = self.apply(first, vec![input], is_joined)?;
                    return self.apply(last, vec![states], is_joined);
                }
            };
        let (before, after): (Vec<String>, Vec<String>) = groups.iter().cloned().unzip();
        let is_local = !mapped(input.keys(), &groups).is_empty();
        if !is_local && !merges {
            input = self.stages.exchange(input, Exchange::Shuffle(before))?;
        }
        let location = Location::Partitioned(mapped(input.keys(), &groups));
        let mut states = Fragment::new(first, operator, vec![input], location);
        if groups.is_empty() {
            return self.apply(last, vec![Placed::Workers(states)], is_joined);
        }
        if !is_local && merges {
            states = self.stages.exchange(states, Exchange::Shuffle(after))?;
        }
        let location = states.location.clone();
        Ok(Placed::Workers(Fragment::new(last, self.encode(last)?, vec![states], location)))
    }

    /// Places a reader of materialized rows. The rows are stored where they are computed.
    fn materialized(&mut self, reader: &MaterializeExec, is_joined: bool) -> Result<Placed> {
        let materialized = reader.materialized();
        let plan = materialized.physical().ok_or_else(|| wrap(not_distributable("this subquery")))?;
        let mut all = match self.stored.get(&Arc::as_ptr(materialized)).cloned() {
            None if materialized.is_single() => self.place(plan, is_joined)?,
            None => self.store(materialized, plan)?,
            Some(Stored::Coordinator(rows)) => Placed::Coordinator(rows),
            Some(Stored::Workers(number, location)) => {
                let empty: Plan = Arc::new(EmptyExec::new(plan.schema()));
                let columns = Fragment::new(&empty, self.encode(&empty)?, Vec::new(), location);
                let rows = columns.under(Operator::ReadMaterialized(number));
                Placed::Workers(Fragment { rows: Estimate::of(plan).rows, explained: Vec::new(), ..rows })
            }
        };
        if let Placed::Workers(fragment) = &mut all {
            let children = std::mem::take(&mut fragment.explained);
            fragment.explained.push(PlanNode { children, ..PlanNode::new(materialized_kind(materialized)) });
        }
        self.apply(&reader.projection(plan.clone())?, vec![all], is_joined)
    }

    /// Places a materialized plan for its first reader.
    fn store(&mut self, materialized: &Arc<Materialized>, plan: &Plan) -> Result<Placed> {
        let (stored, placed) = match self.place(plan, true)? {
            Placed::Coordinator(plan) => {
                let rows = MaterializeExec::over(optimize(plan, self.session, false)?, materialized.name.clone())?;
                (Stored::Coordinator(rows.clone()), Placed::Coordinator(rows))
            }
            Placed::Workers(fragment) => {
                let number = self.stored.len();
                let stored = Stored::Workers(number, fragment.location.clone());
                (stored, Placed::Workers(fragment.under(Operator::Materialize(number))))
            }
        };
        self.stored.insert(Arc::as_ptr(materialized), stored);
        Ok(placed)
    }

    fn encode(&self, plan: &Plan) -> Result<Operator> {
        Operator::encode(plan, &self.codec).ok_or_else(|| wrap(not_distributable(plan.name())))
    }

    fn on_coordinator(&mut self, plan: &Plan, inputs: Vec<Placed>) -> Result<Placed> {
        let inputs = inputs.into_iter().map(|input| self.gather(input)).collect::<Result<_>>()?;
        replace_children_if_necessary(plan.clone(), inputs).map(Placed::Coordinator)
    }

    /// Returns the plan with which the coordinator reads all rows of a subplan.
    fn gather(&mut self, placed: Placed) -> Result<Plan> {
        let mut gathered = match placed {
            Placed::Coordinator(plan) => return Ok(plan),
            Placed::Workers(fragment) => self.stages.exchange(fragment, Exchange::Gather)?,
        };
        self.gathers.append(&mut gathered.exchanges);
        Ok(self.receiver.plan(self.stages.count, gathered.schema, gathered.explained.pop()))
    }
}

/// Returns the location of an operator's rows if it can run where its inputs are.
fn location_without_exchange(plan: &Plan, inputs: &[Fragment]) -> Option<Location> {
    let is_row_wise = plan.fetch().is_none()
        && (inputs.is_empty() || plan.is::<FilterExec>() || plan.is::<ProjectionExec>() || plan.is::<AppendExec>());
    if !inputs.iter().any(Fragment::is_partitioned) {
        // Other operators may depend on the order of their input, and so give each worker different rows.
        let is_deterministic = is_row_wise || plan.fetch().is_none() && Join::of(plan).is_some();
        let is_replicated = is_deterministic && inputs.iter().all(Fragment::is_replicated);
        return Some(if is_replicated { Location::Replicated } else { Location::FirstWorker });
    }
    if !is_row_wise || !inputs.iter().all(Fragment::is_partitioned) {
        return None;
    }
    let Some(projection) = plan.downcast_ref::<ProjectionExec>() else {
        let common = inputs[0].keys().iter().filter(|key| inputs.iter().all(|input| input.keys().contains(key)));
        return Some(Location::Partitioned(common.cloned().collect()));
    };
    let renamed = projection.expr().iter();
    let renamed = renamed.filter_map(|own| Some((column_name(&own.expr, &inputs[0].schema)?, own.alias.clone())));
    Some(Location::Partitioned(mapped(inputs[0].keys(), &renamed.collect::<ColumnPairs>())))
}
