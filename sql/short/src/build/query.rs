//! Query levels: WITH, set operations, VALUES, ORDER BY and LIMIT.

use std::sync::Arc;

use cairn_base::key::KeyOrder;
use cairn_sql_binder::tree::{Body, Cte, CteId, Expr, Query, SetKind, SortKey};
use cairn_sql_types::{Datum, Type, TypeId};

use super::{Builder, Rows, Stream};
use crate::exec::basic::CheckRecords;
use crate::exec::basic::Limit;
use crate::exec::cte::{CtePlan, Recursive, RecursivePlan};
use crate::exec::external::ExternalRows;
use crate::exec::fallback::{Fallback, FallbackPlan};
use crate::exec::merge::MergeAppend;
use crate::exec::sets::{Append, Distinct, KeyColumns, SetOp};
use crate::exec::sort::{Sort, SortColumn, SortPlan};
use crate::explain::{AggregateStrategy, Explain, NodeKind, SubplanRole};
use crate::plan::cte::is_inlined;
use crate::plan::query::{BodyPath, Demand, QueryPath, operands};
use crate::plan::{NotShort, Planned};

/// The node type of DISTINCT.
pub(super) const HASH_AGGREGATE: NodeKind = NodeKind::Aggregate(AggregateStrategy::Hashed, None);

/// The units of work in an estimated microsecond, and those that a plan gets at least before its fallback starts.
pub(super) const UNITS_PER_MICRO: f64 = 6.0;
const TURN_UNITS_MIN: u64 = 1_000;

/// Returns the sort keys of ORDER BY in a row of these types.
pub(super) fn sort_columns(order: &[SortKey], ty: impl Fn(usize) -> TypeId) -> Arc<[SortColumn]> {
    let column = |key: &SortKey| SortColumn {
        column: key.target,
        ty: ty(key.target),
        order: KeyOrder { descending: key.descending, nulls_first: key.nulls_first },
    };
    order.iter().map(column).collect()
}

fn all_columns(query: &Query) -> KeyColumns {
    query.columns.iter().map(|column| column.ty.id).enumerate().collect()
}

impl Stream {
    /// Sorts the rows by keys in the first register, of which the first `presorted` are already in order.
    pub(super) fn sort(self, keys: Arc<[SortColumn]>, presorted: usize) -> Self {
        if presorted >= keys.len() {
            return self;
        }
        let checked = self.check_records(keys.iter().map(|key| (key.column, key.ty)));
        let plan = SortPlan { registers: checked.registers[..].into(), keys, presorted };
        checked.wrap(Some(if presorted > 0 { "Incremental Sort" } else { "Sort" }), |input| Sort::plan(input, plan))
    }

    /// Removes the rows that equal an earlier one in these columns of the first register.
    pub(super) fn distinct(self, kind: impl Into<NodeKind>, columns: KeyColumns) -> Self {
        let row = self.output();
        self.check_records(columns.iter().copied()).below(kind.into(), |input| Distinct::plan(input, row, columns))
    }

    /// Checks that the values in these key columns of the first register can be compared with each other.
    pub(super) fn check_records(self, keys: impl IntoIterator<Item = (usize, TypeId)>) -> Self {
        let records: Vec<usize> = keys.into_iter().filter(|(_, ty)| *ty == TypeId::RECORD).map(|(at, _)| at).collect();
        let row = self.output();
        if records.is_empty() { self } else { self.wrap(None, |input| CheckRecords::plan(input, row, records)) }
    }
}

impl Builder<'_> {
    /// Builds a query. Its row is one register, which starts with the result columns.
    pub(super) fn query(&mut self, query: &Query, path: &QueryPath) -> Planned<Stream> {
        let _level = self.planner.descend()?;
        let stream = match &path.body {
            BodyPath::External(whole) => {
                self.external(ExternalRows::Analytics(whole.clone()), "Rows from analytics".into())
            }
            _ => {
                let ctes = self.with(&query.with)?;
                self.filter_limits.barriers += usize::from(query.is_security_barrier());
                let stream = self.body_with_fallback(query, path)?;
                self.filter_limits.barriers -= usize::from(query.is_security_barrier());
                Stream { explain: ctes.into_iter().fold(stream.explain, Explain::over), ..stream }
            }
        };
        let (rel, conditions) = &path.filter;
        self.relations.insert(*rel, stream.output());
        let mut conditions: Vec<&Expr> = conditions.iter().collect();
        conditions.sort_by_cached_key(|condition| condition.condition_cost());
        let stream = self.filter(stream, "Filter", conditions)?;
        Ok(self.estimated(stream, path.cost))
    }

    fn body_with_fallback(&mut self, query: &Query, path: &QueryPath) -> Planned<Stream> {
        let (runs_once, subplans) = (self.registers.is_empty(), self.subplans.len());
        let first = self.body(query, path)?;
        // A subplan that the loser has left unfinished must never be needed again.
        let can_abandon =
            |this: &Self| (runs_once || this.subplans.len() == subplans) && this.shared_subplans.statement.is_empty();
        let Some(fallback) = path.fallback.as_ref().filter(|_| can_abandon(self) && !self.in_fallback) else {
            return Ok(first);
        };
        let walked = self.profile.walked.len();
        self.in_fallback = true;
        let second = self.body(query, &fallback.path)?;
        self.in_fallback = false;
        self.profile.walked.truncate(walked);
        if !can_abandon(self) {
            return Ok(first);
        }
        let order = sort_columns(&fallback.order, |column| query.columns[column].ty.id);
        let second = self.estimated(second.sort(order, fallback.path.sorted), fallback.path.cost);
        let output = self.new_register();
        let node = Fallback::plan(FallbackPlan {
            plans: [(first.node, first.registers[0]), (second.node, second.registers[0])],
            output,
            width: query.columns.len(),
            turn: TURN_UNITS_MIN.max((fallback.micros * UNITS_PER_MICRO) as u64),
            is_limited: query.limit.is_some(),
            favourite: Default::default(),
        });
        Ok(Stream {
            node,
            explain: first.explain.over(second.explain.in_role(SubplanRole::Fallback)),
            registers: vec![output],
        })
    }

    fn body(&mut self, query: &Query, whole: &QueryPath) -> Planned<Stream> {
        let (stream, order) = match (&query.body, &whole.body) {
            (Body::Select(select), BodyPath::Select(path)) => {
                self.select(query, path.merged.as_deref().unwrap_or(select), path)?
            }
            (_, BodyPath::Merge(paths, order)) => {
                let order = sort_columns(order, |column| query.columns[column].ty.id);
                (self.merge_append(query, paths, &order)?, order)
            }
            (body, path) => {
                let stream = match (body, path) {
                    (Body::Values(rows), _) => {
                        self.values(rows.iter().flatten(), rows.len(), NodeKind::scan("Values Scan", "*VALUES*"))?
                    }
                    (Body::SetOperation { kind, all, .. }, BodyPath::Set(paths)) => {
                        self.set_operation(query, *kind, *all, paths)?
                    }
                    _ => return Err(NotShort("a query without a plan")),
                };
                let order = sort_columns(&query.order_by, |column| query.columns[column].ty.id);
                (stream.sort(order.clone(), 0), order)
            }
        };
        if query.limit.is_none() && query.offset.is_none() || query.admits_leakproof_conditions() {
            return Ok(stream);
        }
        let stream = self.estimated(stream, whole.unlimited);
        let absent = Expr::Const(Datum::Null, Type::plain(TypeId::INT8));
        let counts = self.expressions([&query.limit, &query.offset].map(|count| count.as_ref().unwrap_or(&absent)))?;
        let ties = query.with_ties.then(|| (stream.output(), order));
        Ok(self.with_subplans(
            stream.wrap(Some("Limit"), |input| Limit::plan(input, counts, ties, !query.locking.is_empty())),
        ))
    }

    fn merge_append(&mut self, query: &Query, paths: &[QueryPath], order: &Arc<[SortColumn]>) -> Planned<Stream> {
        let (mut explain, mut inputs) = (Explain::new("Merge Append"), Vec::new());
        for (operand, path) in operands(query).into_iter().zip(paths) {
            let input = self.query(operand, path)?.sort(order.clone(), path.sorted);
            let input = self.estimated(input, path.cost.sorted(order.len(), path.sorted));
            inputs.push((input.node, input.registers[0]));
            explain = explain.over(input.explain);
        }
        let output = self.new_register();
        let node = MergeAppend::plan(inputs, order.clone(), output, query.columns.len());
        Ok(Stream { node, explain, registers: vec![output] })
    }

    fn set_operation(&mut self, query: &Query, kind: SetKind, all: bool, paths: &[QueryPath]) -> Planned<Stream> {
        let inputs = operands(query).into_iter().zip(paths).map(|(operand, path)| self.query(operand, path));
        let (mut inputs, columns) = (inputs.collect::<Planned<Vec<_>>>()?, all_columns(query));
        let deduplicated = |stream: Stream| if all { stream } else { stream.distinct(HASH_AGGREGATE, columns.clone()) };
        if kind == SetKind::Union {
            let (output, mut explain, mut nodes) = (self.new_register(), Explain::new("Append"), Vec::new());
            for input in inputs {
                nodes.push((input.node, input.registers[0]));
                explain = explain.over(input.explain);
            }
            return Ok(deduplicated(Stream {
                node: Append::plan(nodes, output, columns.len()),
                explain,
                registers: vec![output],
            }));
        }
        let (Some(right), Some(left)) = (inputs.pop(), inputs.pop().map(deduplicated)) else {
            return Err(NotShort("a set operation without operands"));
        };
        let title = if kind == SetKind::Intersect { "HashSetOp Intersect" } else { "HashSetOp Except" };
        let (output, other) = (left.output(), (right.node, right.registers[0]));
        let stream = left.wrap(Some(title), |left| SetOp::plan(kind, (left, output), other, columns.clone()));
        Ok(Stream { explain: stream.explain.over(right.explain), ..stream })
    }

    /// Returns the position of a CTE's buffer, and its name.
    pub(super) fn cte_slot(&self, id: CteId) -> Planned<(usize, Arc<str>)> {
        self.cte_slots.get(&id).cloned().ok_or(NotShort("a reference to a WITH item in this clause"))
    }

    /// Builds the buffers of a WITH clause, and returns their descriptions.
    fn with(&mut self, with: &[Cte]) -> Planned<Vec<Explain>> {
        let mut nodes = Vec::new();
        for cte in with {
            self.cte_slots.insert(cte.id, (usize::MAX, cte.name.clone()));
            self.names.add_cte(cte);
            if is_inlined(cte) || cte.references == 0 && cte.write.is_none() {
                continue;
            }
            // The buffer outlives the executions of the subplan that declares it.
            let (mark, epoch) = (self.mark(), self.epoch.take());
            let walked = self.profile.walked.len();
            let stream = match &cte.write {
                Some(write) => self.write(write, Rows::OnCore)?.0,
                None if cte.recursive => self.recursive(cte)?,
                None => {
                    self.query(&cte.query, &self.planner.query(&cte.query, &Demand::all(!cte.outer.is_empty()))?)?
                }
            };
            self.epoch = epoch;
            // The buffer is filled on demand.
            self.profile.walked.truncate(walked);
            let (width, depends, output) = (cte.query.columns.len(), self.outer_registers(mark), stream.output());
            let (writes, is_read) = (cte.write.is_some(), cte.references > 0);
            self.ctes.push(CtePlan { query: Some((stream.node, output)), width, depends, writes, is_read });
            self.cte_slots.insert(cte.id, (self.ctes.len() - 1, cte.name.clone()));
            nodes.push(stream.explain.in_role(SubplanRole::Cte(cte.name.clone())));
        }
        Ok(nodes)
    }

    fn recursive(&mut self, cte: &Cte) -> Planned<Stream> {
        let (query, (_, paths)) = (&*cte.query, self.planner.recursive_terms(cte)?);
        let Body::SetOperation { all, left, right, .. } = &query.body else { return Err(NotShort("no UNION")) };
        let ctes = self.with(&query.with)?;
        let first = self.query(left, &paths[0])?;
        let (round, width) = (self.new_register(), query.columns.len());
        self.ctes.push(CtePlan { depends: [round].into(), width, ..CtePlan::default() });
        let working = (self.ctes.len() - 1, round);
        self.cte_slots.insert(cte.id, (working.0, cte.name.clone()));
        let rest = self.query(right, &paths[1])?;
        let explain = ctes
            .into_iter()
            .fold(Explain::new("Recursive Union").over(first.explain).over(rest.explain), Explain::over);
        let terms = [(first.node, first.registers[0]), (rest.node, rest.registers[0])];
        let (output, distinct) = (self.new_register(), (!all).then(|| all_columns(query)));
        let node = Recursive::plan(RecursivePlan { terms, working, output, width, distinct });
        Ok(Stream { node, explain, registers: vec![output] })
    }
}
