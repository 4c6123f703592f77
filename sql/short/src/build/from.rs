//! Joins, and the items of FROM other than tables.

use std::sync::Arc;

use cairn_sql_binder::tree::{Body, Distinct, Expr, FromItem, OutputColumn, Query, RelId, Select, Target};
use cairn_sql_types::{Type, TypeId};

use super::{Builder, Mark, Stream};
use crate::exec::cte::CteScan;
use crate::exec::external::{ExternalRows, ExternalScan};
use crate::exec::function::{FunctionPlan, FunctionScan, SetCall};
use crate::exec::join::{FullJoin, FullJoinPlan, NestedLoop, NestedLoopPlan};
use crate::exec::materialize::{Materialize, MaterializePlan};
use crate::explain::{Explain, JoinMethod, NodeKind};
use crate::plan::conjunct::Conjuncts;
use crate::plan::cost::Cost;
use crate::plan::cte::CteUse;
use crate::plan::input::{HashKey, Input, Source, is_listed};
use crate::plan::join_order::{JoinPath, Step};
use crate::plan::{NotShort, Planned};

fn exprs(conjuncts: &Conjuncts) -> impl Iterator<Item = &Expr> + Clone {
    conjuncts.iter().map(|conjunct| &conjunct.expr)
}

/// Finds the item that provides a relation.
fn item_of(from: &[FromItem], rel: RelId) -> Planned<&FromItem> {
    let mut found = None;
    from.iter().for_each(|item| {
        item.walk(&mut |item| found = found.or(Some(item).filter(|item| item.relation() == Some(rel))))
    });
    found.ok_or(NotShort("a relation outside its FROM"))
}

impl Builder<'_> {
    /// Builds the join of the items of `from` that a path has.
    pub(super) fn join(&mut self, from: &[FromItem], path: &JoinPath, may_stop: bool) -> Planned<Stream> {
        let (effects, mut joined, mut cost) = (self.effects, None, Cost::default());
        self.filter_limits.has_volatile_condition |= !path.last.is_empty();
        if !path.gate.is_empty() || path.steps.is_empty() {
            joined = Some(self.gate(&path.gate)?);
        }
        for (at, step) in path.steps.iter().enumerate() {
            let reads_ahead = self.effects == effects && at > 0 && !may_stop;
            let gate = if step.gate.is_empty() { None } else { Some(self.gate(&step.gate)?) };
            let mut inner = self.step(from, step, may_stop)?;
            if let Some(gate) = gate {
                inner = nested_loop(gate, inner, None, false, false);
            }
            cost = if at == 0 { step.cost } else { cost.joined(step.cost) };
            joined = Some(match joined {
                None => inner,
                Some(outer) => {
                    let is_hashed = step.buffer.as_ref().is_some_and(|(keys, _)| !keys.is_empty());
                    let method = if is_hashed { JoinMethod::Hash } else { JoinMethod::NestedLoop };
                    let kind = (at > 0).then(|| NodeKind::Join(method, step.left.as_ref().map(|_| "Left")));
                    let stream = nested_loop(outer, inner, kind, step.left.is_some(), reads_ahead);
                    let stream = self.filter(stream, "Filter", step.left.iter().flat_map(exprs))?;
                    self.estimated(stream, cost)
                }
            });
        }
        self.filter(joined.ok_or(NotShort("an empty join"))?, "Filter", exprs(&path.last))
    }

    /// Builds a row without columns that exists only if the conjuncts hold.
    fn gate(&mut self, conjuncts: &Conjuncts) -> Planned<Stream> {
        let row = Stream { registers: Vec::new(), ..self.values([], 1, "Result")? };
        self.filter(row, "One-Time Filter", exprs(conjuncts))
    }

    fn step(&mut self, from: &[FromItem], step: &Step, may_stop: bool) -> Planned<Stream> {
        let Some((keys, rest)) = &step.buffer else { return self.input(from, &step.input, may_stop) };
        let (mark, effects) = (self.mark(), self.effects);
        let input = self.input(from, &step.input, may_stop && keys.is_empty())?;
        let title = if keys.is_empty() { "Materialize" } else { "Hash" };
        let (plan, explain) = self.buffer(input, keys, (mark, effects))?;
        let explain = Explain::new(title).with("Hash Cond", keys.iter().map(|key| &key.conjunct.expr)).over(explain);
        let stream = Stream { registers: plan.registers.to_vec(), node: Materialize::plan(plan), explain };
        let stream = self.with_subplans(stream);
        let stream = self.filter(stream, "Filter", exprs(rest))?;
        Ok(self.estimated(stream, step.cost))
    }

    /// Plans a buffer for an input that was built since a mark, when there were this many effects.
    fn buffer(
        &mut self,
        input: Stream,
        keys: &[HashKey],
        (mark, effects): (Mark, usize),
    ) -> Planned<(MaterializePlan, Explain)> {
        let own = self.expressions(keys.iter().map(|key| key.sides().0))?;
        // Volatile rows are computed again for each execution of the enclosing subplan.
        let epoch = self.epoch.filter(|_| self.effects > effects);
        let depends = self.outer_registers(mark).into_iter().chain(epoch).collect();
        let probe = self.expressions(keys.iter().map(|key| key.sides().1))?;
        let kinds = keys.iter().map(|key| key.kind).enumerate().collect();
        let table = self.tables.iter().map(|table| &table.target).find(|target| input.registers == [target.output]);
        let (registers, table) = (input.registers.into(), table.cloned());
        Ok((MaterializePlan { input: input.node, registers, depends, keys: own, probe, kinds, table }, input.explain))
    }

    fn input(&mut self, from: &[FromItem], input: &Input, may_stop: bool) -> Planned<Stream> {
        let stream = match &input.source {
            Source::Table(rel, shape, access, used) => {
                let FromItem::Table { alias, .. } = item_of(from, *rel)? else { return Err(NotShort("no table")) };
                let [enforced, tested] = [&input.enforced, &input.filter].map(|own| exprs(own).collect::<Vec<_>>());
                let terms = self.filter_terms(&shape.table, false);
                let filter = self.scan_filter((*rel, shape, &access.method), terms, [&enforced, &tested]);
                self.table((*rel, alias, shape), (&access.method, used, filter.as_ref()), may_stop)?
            }
            Source::Partitions(scan) => {
                let FromItem::Table { alias, .. } = item_of(from, scan.rel)? else { return Err(NotShort("no table")) };
                let terms = self.filter_terms(&scan.table, !input.filter.is_empty());
                self.partitions(scan, alias, terms, may_stop)?
            }
            Source::Query(rel, path) => {
                let (stream, alias, columns) = match item_of(from, *rel)? {
                    FromItem::Subquery { subquery, alias, .. } => {
                        (self.query(&subquery.query, path)?, alias.clone(), subquery.query.columns.clone())
                    }
                    FromItem::Cte { cte, .. } => {
                        let CteUse::Inlined(query) = self.planner.cte(*cte)? else { return Err(NotShort("no query")) };
                        (self.query(&query, path)?, self.cte_slot(*cte)?.1, query.columns.clone())
                    }
                    _ => return Err(NotShort("no query")),
                };
                self.names.add(*rel, &alias, columns.iter().map(|column| column.name.clone()));
                self.relations.insert(*rel, stream.output());
                stream
            }
            Source::Plain(rel) => {
                let stream = self.plain_item(item_of(from, *rel)?)?;
                self.relations.insert(*rel, stream.output());
                stream
            }
            Source::System(lookup) => self.system_scan(item_of(from, lookup.rel)?, lookup)?,
            Source::Nested(path) => self.join(from, path, may_stop)?,
            Source::Full(sides, keys, conditions) => self.full_join(from, sides, keys, conditions)?,
        };
        self.profile.analytics_surcharge += input.analytics_surcharge;
        let stream = self.filter(stream, "Filter", exprs(&input.filter))?;
        Ok(self.estimated(stream, input.cost))
    }

    fn full_join(
        &mut self,
        from: &[FromItem],
        sides: &[JoinPath; 2],
        keys: &[HashKey],
        rest: &Conjuncts,
    ) -> Planned<Stream> {
        let left = self.join(from, &sides[0], false)?;
        let since = (self.mark(), self.effects);
        let right = self.join(from, &sides[1], false)?;
        let (right, right_explain) = self.buffer(right, keys, since)?;
        let explain = Explain::new(NodeKind::Join(JoinMethod::Hash, Some("Full")))
            .with("Hash Cond", keys.iter().map(|key| &key.conjunct.expr))
            .with("Join Filter", exprs(rest))
            .over(left.explain)
            .over(right_explain);
        let (registers, conditions) =
            ([&left.registers[..], &right.registers].concat(), self.expressions(exprs(rest))?);
        let plan =
            FullJoinPlan { left: left.node, left_registers: left.registers.into(), right: Arc::new(right), conditions };
        Ok(self.with_subplans(Stream { node: FullJoin::plan(plan), explain, registers }))
    }

    pub(super) fn plain_item(&mut self, item: &FromItem) -> Planned<Stream> {
        let typed = |(name, ty): &(&str, TypeId)| (Arc::from(*name), Type::plain(*ty));
        let (rel, name, columns): (_, &str, Vec<(Arc<str>, Type)>) = match item {
            FromItem::Cte { rel, cte, .. } => {
                let ((slot, name), output) = (self.cte_slot(*cte)?, self.new_register());
                self.names.add_cte_scan(*rel, &name, *cte);
                self.reads.get_mut().extend(self.ctes[slot].depends.iter().map(|register| (*register, 0)));
                self.effects += 1;
                let explain = Explain::new(NodeKind::CteScan(name));
                return Ok(Stream { node: CteScan::plan(slot, output), explain, registers: vec![output] });
            }
            // The first operator of a plan runs only once.
            FromItem::Function { calls, ordinality, .. } if !self.registers.is_empty() => {
                let calls: Vec<Expr> = calls.iter().map(Expr::for_rescans).collect();
                return self.function_scan(&calls, Expr::function_width, *ordinality);
            }
            FromItem::Function { calls, ordinality, .. } => {
                return self.function_scan(calls, Expr::function_width, *ordinality);
            }
            FromItem::System { rel, relation } => (*rel, relation.name, relation.columns.iter().map(typed).collect()),
            FromItem::Sequence { rel, sequence } => {
                let columns = [("last_value", TypeId::INT8), ("log_cnt", TypeId::INT8), ("is_called", TypeId::BOOL)];
                (*rel, &sequence.name, columns.iter().map(typed).collect())
            }
            FromItem::File { rel, file } => {
                self.fetched.extend(file.fetched_table().map(|table| (*rel, cairn_sql_catalog::Oid(table))));
                (*rel, file.function(), file.columns().to_vec())
            }
            _ => return Err(NotShort("an item without a plan")),
        };
        self.names.add(rel, &name.into(), columns.iter().map(|(name, _)| name.clone()));
        Ok(match item {
            FromItem::System { relation, .. } if is_listed(relation) => {
                self.external(ExternalRows::Session(relation.name), NodeKind::scan("Seq Scan", name))
            }
            _ => {
                let query = ExternalRows::Analytics(Arc::new(all_columns(item, rel, columns)));
                self.external(query, NodeKind::scan("Rows from analytics", name))
            }
        })
    }

    pub(super) fn external(&mut self, rows: ExternalRows, kind: NodeKind) -> Stream {
        let output = self.new_register();
        self.effects += usize::from(matches!(rows, ExternalRows::Analytics(_)));
        Stream { node: ExternalScan::plan(rows, output), explain: Explain::new(kind), registers: vec![output] }
    }

    /// Builds a scan of calls that run in lockstep. `width` returns the number of output columns of one.
    pub(super) fn function_scan(
        &mut self,
        calls: &[Expr],
        width: fn(&Expr) -> usize,
        ordinality: bool,
    ) -> Planned<Stream> {
        let (mut args, mut set_calls, mut title) = (Vec::new(), Vec::new(), NodeKind::from("Function Scan"));
        for call in calls {
            let (function, own) = match call {
                Expr::SetCall { function, args, .. } => (Some(*function), &args[..]),
                scalar => (None, std::slice::from_ref(scalar)),
            };
            if let (Some(function), [_]) = (function, calls) {
                title = NodeKind::scan("Function Scan", function.name);
            }
            set_calls.push(SetCall { function, args: args.len()..args.len() + own.len(), width: width(call) });
            args.extend(own);
        }
        let (args, output) = (self.expressions(args)?, self.new_register());
        let node = FunctionScan::plan(FunctionPlan { args, calls: set_calls, ordinality, output });
        Ok(self.with_subplans(Stream { node, explain: Explain::new(title), registers: vec![output] }))
    }
}

/// Runs `inner` for each row of `outer`. Without a title, EXPLAIN shows `inner` below `outer`.
pub(super) fn nested_loop(
    outer: Stream,
    inner: Stream,
    title: Option<NodeKind>,
    is_left: bool,
    reads_ahead: bool,
) -> Stream {
    let explain = match title {
        Some(title) => Explain::new(title).over(outer.explain),
        None => outer.explain,
    };
    let nullable = is_left.then(|| inner.registers[..].into());
    let read_ahead = reads_ahead.then(|| outer.registers[..].into());
    let node = NestedLoop::plan(NestedLoopPlan { outer: outer.node, inner: inner.node, nullable, read_ahead });
    Stream { node, explain: explain.over(inner.explain), registers: [outer.registers, inner.registers].concat() }
}

/// Builds `SELECT * FROM item`.
fn all_columns(item: &FromItem, rel: RelId, columns: Vec<(Arc<str>, Type)>) -> Query {
    let target = |(at, (_, ty)): (usize, &(Arc<str>, Type))| Target { expr: Expr::Column(rel, at, *ty), hidden: false };
    let select = Select {
        from: vec![item.clone()],
        filter: None,
        grouping: None,
        having: None,
        windows: Vec::new(),
        targets: columns.iter().enumerate().map(target).collect(),
        distinct: Distinct::No,
    };
    let columns = columns.into_iter().map(|(name, ty)| OutputColumn { name, ty, source: None });
    Query::of(Body::Select(Box::new(select)), columns.collect())
}
