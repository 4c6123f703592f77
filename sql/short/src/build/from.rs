//! Joins, and the items of FROM other than tables.

use std::sync::Arc;

use cairn_sql_binder::tree::{Expr, FromItem, OutputColumn, Query, RelId, Target};
use cairn_sql_catalog::hidden_rows::has_policies;
use cairn_sql_types::{Type, TypeId};

use super::grouping::sort_column;
use super::query::{HASH_AGGREGATE, UNITS_PER_MICRO};
use super::table::ScanFilters;
use super::{Builder, Mark, Stream};
use crate::exec::adaptive::{Adaptive, AdaptivePlan};
use crate::exec::cte::CteScan;
use crate::exec::external::{ExternalRows, ExternalScan};
use crate::exec::function::{FunctionPlan, FunctionScan, SetCall};
use crate::exec::join::{FullJoin, FullJoinPlan, LoopKind, LoopOptions, NestedLoop, NestedLoopPlan, OuterFirst};
use crate::exec::materialize::{FilteredKey, Materialize, MaterializePlan};
use crate::exec::register::RegisterId;
use crate::explain::{Explain, JoinMethod, NodeKind, SubplanRole};
use crate::plan::conjunct::Conjuncts;
use crate::plan::cost::Cost;
use crate::plan::cte::CteUse;
use crate::plan::input::{HashKey, Input, Source, is_listed};
use crate::plan::join_method::{Step, StepKind};
use crate::plan::join_order::JoinPath;
use crate::plan::select::plain_query;
use crate::plan::semi_join::SemiJoin;
use crate::plan::{NotShort, Planned};

/// An input with at most this estimate often has no rows, so that the inputs after it are never scanned.
const MAY_BE_EMPTY_ROWS: f64 = 32.0;

/// The input of a step, with its buffer if it has one.
struct StepRows {
    stream: Stream,
    /// The outer registers on which the buffer depends.
    depends: Box<[RegisterId]>,
    key: Option<FilteredKey>,
}

fn exprs(conjuncts: &Conjuncts) -> impl Iterator<Item = &Expr> + Clone {
    conjuncts.iter().map(|conjunct| &conjunct.expr)
}

/// Finds the item that provides a relation.
fn item_of(from: &[FromItem], rel: RelId) -> Planned<&FromItem> {
    crate::plan::from::item_of(from, rel).ok_or(NotShort("a relation outside its FROM"))
}

impl Builder<'_> {
    /// Builds the join of the items of `from` that a path has.
    pub(super) fn join(&mut self, from: &[FromItem], path: &JoinPath, may_stop: bool) -> Planned<Stream> {
        let (effects, start, mut joined, mut cost) = (self.effects, self.mark(), None, Cost::default());
        self.filter_limits.has_late_condition |= !path.last.is_empty() || self.may_join_policy(from, path);
        if !path.gate.is_empty() || path.steps.is_empty() {
            joined = Some(self.gate(&path.gate)?);
        }
        for (at, step) in path.steps.iter().enumerate() {
            let reads_ahead = self.effects == effects && at > 0 && !may_stop;
            let mark = self.mark();
            let gate = if step.gate.is_empty() { None } else { Some(self.gate(&step.gate)?) };
            let walked = self.profile.walked.len();
            let (mut inner, key) = match &step.semi_join {
                Some(join) => self.semi_join_step(join, step)?,
                None => self.step(from, step, may_stop)?,
            };
            if at > 0 && cost.rows <= MAY_BE_EMPTY_ROWS || !path.gate.is_empty() {
                self.profile.walked.truncate(walked);
            }
            let may_read_first = gate.is_none() && !self.has_effects_since(start);
            let outer_first = step.outer_first.zip(key).filter(|_| may_read_first).map(|(limits, key)| {
                let units = (limits.micros * UNITS_PER_MICRO) as u64;
                OuterFirst { key, rows: limits.rows as usize, units, may_stop: limits.may_stop }
            });
            let options = LoopOptions { reads_ahead, may_filter: !self.has_effects_since(mark), outer_first };
            if let Some(gate) = gate {
                inner = nested_loop(gate, inner, None, LoopKind::Inner, LoopOptions::default());
            }
            cost = if at == 0 { step.cost } else { cost.joined(step.cost) };
            joined = Some(match joined {
                None => inner,
                Some(outer) => {
                    let method = if step.is_hashed() { JoinMethod::Hash } else { JoinMethod::NestedLoop };
                    let (name, kind, filter) = match &step.kind {
                        StepKind::Inner | StepKind::Unique(_) => (None, LoopKind::Inner, None),
                        StepKind::Left(filter) => {
                            (Some("Left"), LoopKind::Left(inner.registers[..].into()), Some(filter))
                        }
                        StepKind::LeftAnti(filter) => {
                            (Some("Anti"), LoopKind::Anti(inner.registers[..].into()), Some(filter))
                        }
                        StepKind::Semi => (Some("Semi"), LoopKind::Semi, None),
                        StepKind::Anti => (Some("Anti"), LoopKind::Anti(Box::default()), None),
                    };
                    let title = (at > 0).then_some(NodeKind::Join(method, name));
                    let stream = nested_loop(outer, inner, title, kind, options);
                    let stream = self.filter(stream, "Filter", filter.into_iter().flat_map(exprs))?;
                    self.estimated(stream, cost)
                }
            });
        }
        self.filter(joined.ok_or(NotShort("an empty join"))?, "Filter", exprs(&path.last))
    }

    /// Returns whether a semi-join of the path may be the policy of a table in `from`.
    fn may_join_policy(&self, from: &[FromItem], path: &JoinPath) -> bool {
        let mut found = false;
        if path.steps.iter().any(|step| step.semi_join.is_some()) {
            let is_secured = |item: &FromItem| matches!(item, FromItem::Table { table, .. } if has_policies(self.planner.catalog, table));
            from.iter().for_each(|item| item.walk(&mut |item| found |= is_secured(item)));
        }
        found
    }

    /// Builds a row without columns that exists only if the conjuncts hold.
    fn gate(&mut self, conjuncts: &Conjuncts) -> Planned<Stream> {
        let row = Stream { registers: Vec::new(), ..self.values([], 1, "Result")? };
        self.filter(row, "One-Time Filter", exprs(conjuncts))
    }

    fn semi_join_step(&mut self, join: &SemiJoin, step: &Step) -> Planned<(Stream, Option<FilteredKey>)> {
        // Like the result of an uncorrelated subplan, its buffer outlives the executions of an enclosing one.
        let epoch = self.epoch.take();
        self.filter_limits.subqueries += 1;
        let (stream, key) = self.step(std::slice::from_ref(&join.from), step, false)?;
        self.filter_limits.subqueries -= 1;
        self.epoch = epoch;
        Ok((self.with_first_match_credit(stream, step), key))
    }

    /// Builds the inner side of a join. If that is a hash table, also returns the key that runtime filters test.
    fn step(&mut self, from: &[FromItem], step: &Step, may_stop: bool) -> Planned<(Stream, Option<FilteredKey>)> {
        let needs_one = matches!(step.kind, StepKind::Semi | StepKind::Anti | StepKind::LeftAnti(_));
        let Some((hashed, micros)) = &step.switch else {
            let StepRows { stream, key, .. } = self.rows_of_step(from, step, may_stop, needs_one)?;
            return Ok((stream, key));
        };
        let direct = self.input(from, &step.input, may_stop)?;
        let (Source::Query(rel, _) | Source::Plain(rel)) = step.input.source else { return Ok((direct, None)) };
        let width = match item_of(from, rel)? {
            _ if needs_one => 0,
            FromItem::Subquery { subquery, .. } => subquery.query.columns.len(),
            FromItem::Cte { columns, .. } => columns.len(),
            _ => return Ok((direct, None)),
        };
        let (walked, surcharge) = (self.profile.walked.len(), self.profile.analytics_surcharge);
        let StepRows { stream: hashed, depends, .. } = self.rows_of_step(from, hashed, false, needs_one)?;
        self.profile.walked.truncate(walked);
        self.profile.analytics_surcharge = surcharge;
        self.relations.insert(rel, direct.output());
        let node = Adaptive::plan(AdaptivePlan {
            direct: (direct.node, direct.registers[0]),
            hashed: (hashed.node, hashed.registers[0]),
            depends,
            // An abandoned hash table must not leave a subplan unfinished that is needed again.
            can_abandon: self.shared_subplans.statement.is_empty(),
            width,
            budget: (micros * UNITS_PER_MICRO) as u64,
        });
        let explain = direct.explain.over(hashed.explain.in_role(SubplanRole::Fallback));
        Ok((Stream { node, explain, ..direct }, None))
    }

    /// Builds the input of a step and its buffer. `needs_one` says that the join reads only the first match.
    fn rows_of_step(&mut self, from: &[FromItem], step: &Step, may_stop: bool, needs_one: bool) -> Planned<StepRows> {
        let mark = self.mark();
        let mut input = self.input(from, &step.input, may_stop && !step.is_hashed())?;
        if let StepKind::Unique(order) = &step.kind {
            let keys: Arc<[_]> = order.iter().enumerate().map(|(at, key)| sort_column(at, key)).collect();
            let columns = keys.iter().map(|key| (key.column, key.ty)).collect();
            input = self.project(input, order.iter().map(|key| &key.expr))?.distinct(HASH_AGGREGATE, columns);
            input = self.estimated(input.sort(keys, 0), step.cost);
        }
        let Some((keys, rest)) = &step.buffer else {
            return Ok(StepRows { stream: input, depends: Box::default(), key: None });
        };
        let title = if keys.is_empty() { "Materialize" } else { "Hash" };
        let (mut plan, explain) = self.buffer(input, keys, mark)?;
        let (depends, key) = (plan.depends.clone(), plan.filtered_key());
        plan.needs_one = needs_one && rest.is_empty();
        plan.starts_with_scans = step.starts_with_scans && !self.has_effects_since(mark);
        let explain = Explain::new(title).with("Hash Cond", keys.iter().map(|key| &key.conjunct.expr)).over(explain);
        let stream = Stream { registers: plan.registers.to_vec(), node: Materialize::plan(plan), explain };
        let stream = self.with_subplans(stream);
        let stream = self.filter(stream, "Filter", exprs(rest))?;
        Ok(StepRows { stream: self.estimated(stream, step.cost), depends, key })
    }

    /// Plans a buffer for an input that was built since a mark.
    fn buffer(&mut self, input: Stream, keys: &[HashKey], mark: Mark) -> Planned<(MaterializePlan, Explain)> {
        let own = self.expressions(keys.iter().map(|key| key.sides().0))?;
        // Volatile rows are computed again for each execution of the enclosing subplan.
        let epoch = self.epoch.filter(|_| self.mark().volatile_parts > mark.volatile_parts);
        let depends = self.outer_registers(mark).into_iter().chain(epoch).collect();
        let probe = self.expressions(keys.iter().map(|key| key.sides().1))?;
        let kinds = keys.iter().map(|key| key.kind).enumerate().collect();
        let table = self.tables.iter().map(|table| &table.target).find(|target| input.registers == [target.output]);
        let (registers, table) = (input.registers.into(), table.cloned());
        let (needs_one, starts_with_scans) = (false, false);
        let plan = MaterializePlan {
            input: input.node,
            registers,
            depends,
            keys: own,
            probe,
            kinds,
            needs_one,
            starts_with_scans,
            table,
        };
        Ok((plan, input.explain))
    }

    fn input(&mut self, from: &[FromItem], input: &Input, may_stop: bool) -> Planned<Stream> {
        let stream = match &input.source {
            Source::Table(rel, shape, access, used) => {
                let FromItem::Table { alias, .. } = item_of(from, *rel)? else { return Err(NotShort("no table")) };
                let [enforced, tested] = [&input.enforced, &input.filter].map(|own| exprs(own).collect::<Vec<_>>());
                let terms = self.filter_terms(&shape.table, false);
                let recorded = self.scan_filter((*rel, shape, &access.method), terms, [&enforced, &tested]);
                let filters =
                    ScanFilters { recorded, prefilter: self.prefilter((*rel, shape, &access.method), &tested) };
                self.table((*rel, alias, shape), (&access.method, used, &filters), may_stop)?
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
            Source::System(lookup) => self.system_scan(lookup)?,
            Source::Nested(path) => self.join(from, path, may_stop)?,
            Source::Full(sides, keys, conditions) => self.full_join(from, sides, keys, conditions)?,
        };
        self.profile.analytics_surcharge += input.analytics_surcharge;
        let stream = self.with_range_credit(stream, input, may_stop);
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
        let since = self.mark();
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
                (self.effects, self.cte_scans) = (self.effects + 1, self.cte_scans + 1);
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
    kind: LoopKind,
    options: LoopOptions,
) -> Stream {
    let explain = match title {
        Some(title) => Explain::new(title).over(outer.explain),
        None => outer.explain,
    };
    let returned = match &kind {
        LoopKind::Semi => &[][..],
        LoopKind::Anti(nullable) => nullable,
        LoopKind::Inner | LoopKind::Left(_) => &inner.registers,
    };
    let registers = [&outer.registers, returned].concat();
    let outer_registers = outer.registers.into();
    let node =
        NestedLoop::plan(NestedLoopPlan { outer: outer.node, inner: inner.node, kind, outer_registers, options });
    Stream { node, explain: explain.over(inner.explain), registers }
}

/// Builds `SELECT * FROM item`.
fn all_columns(item: &FromItem, rel: RelId, columns: Vec<(Arc<str>, Type)>) -> Query {
    let target = |(at, (_, ty)): (usize, &(Arc<str>, Type))| Target { expr: Expr::Column(rel, at, *ty), hidden: false };
    let targets = columns.iter().enumerate().map(target).collect();
    let columns = columns.into_iter().map(|(name, ty)| OutputColumn { name, ty, source: None });
    plain_query(vec![item.clone()], None, targets, columns.collect())
}
