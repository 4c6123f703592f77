//! Aggregation and window functions. Their results get registers, and later expressions are rewritten to read those.

use std::ops::Range;
use std::sync::Arc;

use cairn_base::key::KeyOrder;
use cairn_sql_binder::tree::{AggregateCall, Expr, ExprSort, Grouping, Select, WindowCall};
use cairn_sql_types::Datum;

use super::expression::register_column;
use super::{Builder, Stream};
use crate::exec::aggregate::{Aggregate, AggregatePlan, CallPlan, GroupingSet};
use crate::exec::register::RegisterId;
use crate::exec::sort::SortColumn;
use crate::exec::window::{Window, WindowInputs, WindowPlan, WindowSpec};
use crate::explain::{AggregateStrategy, NodeKind};
use crate::plan::select::{SelectPath, replace, window_order};
use crate::plan::{NotShort, Planned};

/// The aggregates whose result does not depend on the order of their input. For others, DISTINCT sorts the input, as it
/// does in PostgreSQL.
const UNORDERED: [&str; 7] = ["count", "sum", "avg", "min", "max", "bool_and", "bool_or"];

/// The places of the values that grouping and windows compute.
#[derive(Default)]
struct Computed {
    /// The register of a group, and the positions of its first aggregate and of its first GROUPING() call.
    group: (RegisterId, usize, usize),
    /// The arguments of the GROUPING() calls.
    grouping_calls: Vec<Vec<usize>>,
    /// The register and column of each window call.
    windows: Vec<(RegisterId, usize)>,
}

impl Computed {
    /// Rewrites an expression to read the computed values from their registers.
    fn resolve(&self, expr: &Expr) -> Planned<Expr> {
        let (group, aggregates, ids) = self.group;
        let mut column = |part: &Expr| {
            let (register, column) = match part {
                Expr::Group(key, _) => (group, *key),
                Expr::Aggregate(call, _) => (group, aggregates + call),
                Expr::GroupingId(keys) => (group, ids + self.grouping_calls.iter().position(|own| own == keys)?),
                Expr::Window(call, _) => *self.windows.get(*call)?,
                _ => return Some(None),
            };
            Some(Some(register_column(register, column, part.ty())))
        };
        replace(expr.clone(), &mut column).ok_or(NotShort("this use of a window function"))
    }
}

pub(super) fn sort_column(column: usize, key: &ExprSort) -> SortColumn {
    SortColumn {
        column,
        ty: key.expr.ty().id,
        order: KeyOrder { descending: key.descending, nulls_first: key.nulls_first },
    }
}

/// Appends expressions to a row of inputs and returns their positions.
fn append<'e>(inputs: &mut Vec<Expr>, exprs: impl IntoIterator<Item = &'e Expr>) -> Range<usize> {
    let start = inputs.len();
    inputs.extend(exprs.into_iter().cloned());
    start..inputs.len()
}

impl Builder<'_> {
    /// Builds a SELECT from its join to its windows, and returns its targets over the resulting row.
    pub(super) fn group_and_window(&mut self, select: &Select, path: &SelectPath) -> Planned<(Stream, Vec<Expr>)> {
        let mut computed = Computed::default();
        let mut stream = match &path.extremes {
            Some(subqueries) => self.values(subqueries, 1, "Result")?,
            None => self.join(&select.from, &path.join, path.may_stop)?,
        };
        if select.grouping.is_none() && select.windows.is_empty() {
            return Ok((stream, path.targets.clone()));
        }
        if let Some(grouping) = &select.grouping {
            let mut find_calls = |expr: &Expr| {
                expr.walk(&mut |part| {
                    computed.grouping_calls.extend(if let Expr::GroupingId(keys) = part {
                        Some(keys.clone())
                    } else {
                        None
                    })
                });
            };
            path.targets.iter().for_each(&mut find_calls);
            select.for_each_clause(&mut find_calls);
            if path.extremes.is_none() {
                stream = self.aggregate(stream, grouping, &path.sorted_keys, &computed.grouping_calls)?;
            }
            computed.group = (stream.output(), grouping.keys.len(), grouping.keys.len() + grouping.aggregates.len());
            self.alias_group(grouping, stream.output());
            let having = select.having.iter().flat_map(Expr::conjuncts).map(|having| computed.resolve(having));
            let mut having = having.collect::<Planned<Vec<_>>>()?;
            having.sort_by_cached_key(Expr::condition_cost);
            stream = self.filter(stream, "Filter", &having)?;
            stream = self.estimated(stream, path.grouped);
        }
        let mut presorted = if select.grouping.is_none() { path.join.sorted } else { 0 };
        let mut places = vec![None; select.windows.len()];
        // As in PostgreSQL, the first window sorts last, so a query without ORDER BY returns its rows in that order.
        while let Some(last) = places.iter().rposition(Option::is_none) {
            let shares = |at: &usize| {
                places[*at].is_none() && (*at == last || is_same_window(&select.windows[last], &select.windows[*at]))
            };
            let shared: Vec<usize> = (0..=last).filter(shares).collect();
            let calls: Vec<&WindowCall> = shared.iter().map(|at| &select.windows[*at]).collect();
            stream = self.window(stream, &calls, std::mem::take(&mut presorted), &computed)?;
            shared.iter().enumerate().for_each(|(column, at)| places[*at] = Some((stream.output(), column)));
        }
        computed.windows = places.into_iter().flatten().collect();
        Ok((stream, path.targets.iter().map(|target| computed.resolve(target)).collect::<Planned<_>>()?))
    }

    /// Makes the outer references of subqueries read the current group.
    fn alias_group(&mut self, grouping: &Grouping, group: RegisterId) {
        for (at, key) in grouping.keys.iter().enumerate() {
            if let Expr::Column(rel, column, _) = key {
                self.aliases.push(((*rel, *column), (group, at)));
            }
        }
        let results = grouping.rel.iter().flat_map(|rel| (0..grouping.aggregates.len()).map(|at| (*rel, at)));
        self.aliases.extend(results.map(|(rel, at)| ((rel, at), (group, grouping.keys.len() + at))));
    }

    fn aggregate(
        &mut self,
        input: Stream,
        grouping: &Grouping,
        sorted: &[usize],
        ids: &[Vec<usize>],
    ) -> Planned<Stream> {
        let mut inputs = grouping.keys.clone();
        let input = self.expand_sets(input, &mut inputs)?;
        let calls: Vec<CallPlan> = grouping.aggregates.iter().map(|call| call_plan(call, &mut inputs)).collect();
        let input = self.apply_filters(input, &mut inputs, calls.iter().map(|call| (call.filter, &call.columns)))?;
        let input = self.share_sorted_arguments(input, &mut inputs, &grouping.aggregates, &calls)?;
        let compared = calls.iter().flat_map(|call| {
            let distinct = call.distinct.iter().flat_map(|columns| columns.iter()).map(|(at, _)| *at);
            distinct.chain(call.order.iter().map(|key| key.column)).map(|at| call.columns.start + at)
        });
        let compared = (0..grouping.keys.len()).chain(compared).map(|at| (at, inputs[at].ty().id));
        let input = self.project(input, &inputs)?.check_records(compared);
        let typed = |keys: &[usize]| keys.iter().map(|key| (*key, inputs[*key].ty().id)).collect();
        let set = |set: &Vec<usize>| {
            let id =
                |keys: &Vec<usize>| Datum::Int4(keys.iter().fold(0, |id, key| id << 1 | i32::from(!set.contains(key))));
            GroupingSet { keys: typed(set), ids: ids.iter().map(id).collect() }
        };
        let (sets, output) = (grouping.sets.iter().map(set).collect(), self.new_register());
        let plan = AggregatePlan {
            input: input.output(),
            output,
            keys: grouping.keys.len(),
            sets,
            calls,
            presorted: typed(sorted),
        };
        let strategy = match sorted {
            _ if grouping.keys.is_empty() => AggregateStrategy::Plain,
            [] => AggregateStrategy::Hashed,
            _ => AggregateStrategy::Sorted,
        };
        let Stream { node, explain, .. } =
            input.below(NodeKind::Aggregate(strategy, None), |input| Aggregate::plan(input, plan));
        Ok(Stream { node, explain: explain.with_list("Group Key", &grouping.keys), registers: vec![output] })
    }

    /// Makes the sort keys that repeat a volatile argument read its value. The other inputs are then computed first.
    fn share_sorted_arguments(
        &mut self,
        stream: Stream,
        inputs: &mut [Expr],
        calls: &[AggregateCall],
        plans: &[CallPlan],
    ) -> Planned<Stream> {
        let keys_over = |register: RegisterId| {
            let mut keys = Vec::new();
            for (call, plan) in calls.iter().zip(plans) {
                let value = |at: usize| register_column(register, plan.columns.start + at, call.args[at].ty());
                for (at, key) in (plan.columns.start + call.args.len()..).zip(&call.order_by) {
                    keys.extend(call.key_over_arguments(&key.expr, &value).map(|key| (at, key)));
                }
            }
            keys
        };
        let repeated = keys_over(0);
        if repeated.is_empty() {
            return Ok(stream);
        }
        repeated.into_iter().for_each(|(at, key)| inputs[at] = Expr::Const(Datum::Null, key.ty()));
        let stream = self.project(stream, &*inputs)?;
        for (at, input) in inputs.iter_mut().enumerate() {
            *input = register_column(stream.output(), at, input.ty());
        }
        keys_over(stream.output()).into_iter().for_each(|(at, key)| inputs[at] = key);
        Ok(stream)
    }

    /// Makes the arguments of calls with FILTER NULL for the rows that the filter rejects, without evaluating them.
    /// `calls` has the positions of each call's filter and arguments in `inputs`.
    fn apply_filters<'c>(
        &mut self,
        mut stream: Stream,
        inputs: &mut [Expr],
        calls: impl Iterator<Item = (Option<usize>, &'c Range<usize>)>,
    ) -> Planned<Stream> {
        let is_computed = |arg: &Expr| !matches!(arg, Expr::Column(..) | Expr::Const(..));
        for (filter, args) in calls {
            let Some(filter) = filter.filter(|_| inputs[args.clone()].iter().any(is_computed)) else { continue };
            stream = self.project(stream, [&inputs[filter]])?;
            let passes = register_column(stream.output(), 0, inputs[filter].ty());
            for arg in inputs[args.clone()].iter_mut().filter(|arg| is_computed(arg)) {
                let (ty, branches) = (arg.ty(), vec![(passes.clone(), arg.clone())]);
                *arg = Expr::Case { branches, otherwise: Box::new(Expr::Const(Datum::Null, ty)), ty };
            }
            inputs[filter] = passes;
        }
        Ok(stream)
    }

    /// Builds the calls that share one window. Their results become the first register of the row.
    fn window(
        &mut self,
        input: Stream,
        calls: &[&WindowCall],
        presorted: usize,
        computed: &Computed,
    ) -> Planned<Stream> {
        let (order, partition) = (window_order(calls[0]), calls[0].partition_by.len());
        let mut inputs: Vec<Expr> = order.iter().map(|key| key.expr.clone()).collect();
        let mut place = |call: &&WindowCall| WindowInputs {
            call: WindowCall::clone(call),
            args: append(&mut inputs, &call.args),
            filter: append(&mut inputs, &call.filter).next(),
            offsets: [&call.frame.start, &call.frame.end].map(|bound| append(&mut inputs, bound.offset()).next()),
        };
        let calls = calls.iter().map(&mut place).collect();
        let mut inputs = inputs.iter().map(|input| computed.resolve(input)).collect::<Planned<Vec<_>>>()?;
        let keys: Arc<[SortColumn]> = order.iter().enumerate().map(|(at, key)| sort_column(at, key)).collect();
        let spec = Arc::new(WindowSpec { partition: keys[..partition].to_vec(), order: partition..keys.len(), calls });
        let input = self.expand_sets(input, &mut inputs)?;
        let input = self.apply_filters(input, &mut inputs, spec.calls.iter().map(|call| (call.filter, &call.args)))?;
        let (sorted, output) = (self.project(input, &inputs)?.sort(keys, presorted), self.new_register());
        let plan = WindowPlan { registers: sorted.registers[..].into(), output, spec };
        let mut stream = sorted.wrap(Some("WindowAgg"), |input| Window::plan(input, plan));
        stream.registers[0] = output;
        Ok(stream)
    }
}

/// Plans an aggregate call, and appends what it reads to `inputs`.
fn call_plan(call: &AggregateCall, inputs: &mut Vec<Expr>) -> CallPlan {
    let types: Box<[_]> = call.args.iter().map(|arg| arg.ty().id).collect();
    let columns = append(inputs, call.args.iter().chain(call.order_by.iter().map(|key| &key.expr)));
    let mut order: Vec<SortColumn> =
        (types.len()..).zip(&call.order_by).map(|(at, key)| sort_column(at, key)).collect();
    if call.distinct && !UNORDERED.contains(&call.aggregate.name) {
        order.extend(types.iter().enumerate().map(|(column, ty)| SortColumn { column, ty: *ty, order: KeyOrder::ASC }));
    }
    let distinct = call.distinct.then(|| types.iter().copied().enumerate().collect());
    CallPlan {
        kernel: call.aggregate,
        types,
        columns,
        filter: append(inputs, &call.filter).next(),
        distinct,
        order: order.into(),
    }
}

fn is_same_window(a: &WindowCall, b: &WindowCall) -> bool {
    let same = |(a, b): (&ExprSort, &ExprSort)| {
        (a.descending, a.nulls_first) == (b.descending, b.nulls_first) && a.expr.is_same(&b.expr)
    };
    (a.partition_by.len(), a.order_by.len()) == (b.partition_by.len(), b.order_by.len())
        && window_order(a).iter().zip(&window_order(b)).all(same)
}
