//! Plan fragments: the operators of a stage while the planner builds it, and the exchanges that end a stage.

use std::sync::Arc;

use cairn_sql_binder::plan_tree::{PlanNode, Property};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::Result;
use datafusion::physical_expr::expressions::col;
use datafusion::physical_plan::Partitioning;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion_distributed::{
    BroadcastExec, NetworkBoundary, NetworkBroadcastExec, NetworkCoalesceExec, NetworkShuffleExec, Stage,
};

use super::operator::{Node, Operator};
use super::partitioning::{Key, Scheme};
use super::stage::BoundaryExec;
use super::{Plan, to_bytes};
use crate::build_side::Estimate;
use crate::error::wrap;
use crate::explain_analyze::describe;

/// The label of the property that identifies an exchange in EXPLAIN.
pub(super) const STAGE_LABEL: &str = "Stage";

/// Which workers have the rows of a fragment.
#[derive(Clone)]
pub(super) enum Location {
    /// Each row is on one worker.
    Partitioned(Vec<Key>),
    /// Every worker can compute all rows.
    Replicated,
    /// The first worker computes all rows, in order. The others must not run the fragment.
    FirstWorker,
}

/// Operators that run on workers.
pub(super) struct Fragment {
    pub(super) root: Node,
    pub(super) location: Location,
    pub(super) schema: SchemaRef,
    /// The estimated number of rows, counting replicas once.
    pub(super) rows: f64,
    /// The library's operators that receive from earlier stages.
    pub(super) exchanges: Vec<Plan>,
    /// The topmost operators that EXPLAIN shows.
    pub(super) explained: Vec<PlanNode>,
}

impl Fragment {
    /// Applies `operator`, which is the top of `plan`, to these inputs.
    pub(super) fn new(plan: &Plan, operator: Operator, inputs: Vec<Self>, mut location: Location) -> Self {
        let (mut root, mut exchanges, mut children) = (Node { operator, inputs: Vec::new() }, Vec::new(), Vec::new());
        for input in inputs {
            root.inputs.push(input.root);
            exchanges.extend(input.exchanges);
            children.extend(input.explained);
        }
        let explained = match describe(plan) {
            Some(node) => vec![PlanNode { children, ..node }],
            None => children,
        };
        let schema = plan.schema();
        if let Location::Partitioned(keys) = &mut location {
            keys.retain(|key| key.is_in(&schema));
        }
        Self { root, location, schema, rows: Estimate::of(plan).rows, exchanges, explained }
    }

    /// Adds an operator that keeps the columns.
    pub(super) fn under(self, operator: Operator) -> Self {
        Self { root: Node { operator, inputs: vec![self.root] }, ..self }
    }

    pub(super) fn is_partitioned(&self) -> bool {
        matches!(self.location, Location::Partitioned(_))
    }

    pub(super) fn is_replicated(&self) -> bool {
        matches!(self.location, Location::Replicated)
    }

    pub(super) fn keys(&self) -> &[Key] {
        if let Location::Partitioned(keys) = &self.location { keys } else { &[] }
    }

    /// Makes the workers return each row once.
    pub(super) fn partitioned(self) -> Self {
        match self.is_partitioned() {
            true => self,
            false => Self { location: Location::Partitioned(Vec::new()), ..self.under(Operator::OnFirstWorker) },
        }
    }
}

/// How the rows of a stage reach the next one.
pub(super) enum Exchange {
    /// To the worker that the hash of these columns selects.
    Shuffle(Vec<String>),
    /// To every worker that asks for them.
    Broadcast,
    /// To the coordinator.
    Gather,
}

/// Numbers the stages of a query.
pub(super) struct Stages {
    pub(super) workers: usize,
    pub(super) count: usize,
}

impl Stages {
    /// Makes a fragment a stage, and returns the fragment that receives its rows.
    pub(super) fn exchange(&mut self, input: Fragment, exchange: Exchange) -> Result<Fragment> {
        let Fragment { root, schema, rows, exchanges, explained, .. } = input.partitioned();
        let stage = BoundaryExec::encoded(schema.clone(), to_bytes(&root).map_err(wrap)?, exchanges);
        // Each task has one partition. The library multiplies it by the number of receiving tasks.
        let (name, location, boundary): (&str, Location, Box<dyn NetworkBoundary>) = match exchange {
            Exchange::Shuffle(columns) => {
                let keys = columns.iter().map(|name| col(name, &schema)).collect::<Result<_>>()?;
                let sender = Arc::new(RepartitionExec::try_new(stage, Partitioning::Hash(keys, 1))?);
                let location = Location::Partitioned(vec![Key { scheme: Scheme::Shuffle, columns }]);
                ("Shuffle", location, Box::new(NetworkShuffleExec::try_new(sender, self.workers)?))
            }
            Exchange::Broadcast => {
                let sender = Arc::new(BroadcastExec::new(stage, 1));
                ("Broadcast", Location::Replicated, Box::new(NetworkBroadcastExec::try_new(sender, self.workers)?))
            }
            Exchange::Gather => {
                let boundary = NetworkCoalesceExec::try_new(stage, self.workers, 1)?;
                ("Remote Gather", Location::FirstWorker, Box::new(boundary))
            }
        };
        self.count += 1;
        let mut numbered = boundary.input_stage().clone();
        if let Stage::Local(stage) = &mut numbered {
            stage.num = self.count;
        }
        let boundary: Arc<dyn NetworkBoundary> = boundary.with_input_stage(numbered)?;
        let properties = vec![(STAGE_LABEL, Property::Text(self.count.to_string()))];
        Ok(Fragment {
            root: Node { operator: Operator::Receive(self.count), inputs: Vec::new() },
            location,
            schema,
            rows,
            exchanges: vec![boundary as Plan],
            explained: vec![PlanNode { properties, children: explained, ..PlanNode::new(name) }],
        })
    }
}
