//! Planning of queries: scans and joins, grouping, sorting, limits and row locks.

use std::sync::Arc;

use cairn_sql_binder::tree::{
    AggregateCall, Body, Distinct, Expr, FromItem, Grouping, LockStrength, LockWait, Locking, Query, RelId, Select,
    SortKey, Target,
};
use cairn_sql_catalog::schema::SystemRelation;
use cairn_sql_types::TypeId;
use cairn_sql_types::kernel::Aggregate;

use super::access::OrderColumn;
use super::join::Flat;
use super::join_order::Requirements;
use super::{Access, NotShort, Planner, min_max};
use crate::eval::{Code, Compiler, SubPlan};
use crate::shape::TableShape;

/// Maximum number of tables in a query on the core.
pub(crate) const TABLES_MAX: usize = 3;

/// The plan of a query.
pub(crate) struct QueryPlan {
    pub(crate) subs: Vec<SubPlan>,
    /// Conditions without columns, evaluated once.
    pub(crate) one_time_filters: Box<[Code]>,
    pub(crate) steps: Vec<Step>,
    /// A scan of session state, instead of `steps`. `one_time_filters` then apply to each of its rows.
    pub(crate) listed: Option<Box<SessionScan>>,
    /// The rows of VALUES, instead of `targets`.
    pub(crate) values: Option<Vec<Box<[Code]>>>,
    pub(crate) grouping: Option<Box<GroupingPlan>>,
    pub(crate) having: Option<Code>,
    /// The output columns, followed by those that only ORDER BY needs.
    pub(crate) targets: Box<[Code]>,
    pub(crate) visible: usize,
    /// For DISTINCT, the types of the targets.
    pub(crate) distinct: Option<Box<[TypeId]>>,
    pub(crate) ordering: Ordering,
    pub(crate) limit: Option<Code>,
    pub(crate) offset: Option<Code>,
    pub(crate) with_ties: bool,
    /// A final projection for calls with side effects, evaluated after ORDER BY and LIMIT. Source 0 holds the targets.
    pub(crate) late: Option<Box<[Code]>>,
    pub(crate) locks: Option<Locks>,
}

/// One table of the nested loops.
pub(crate) struct Step {
    pub(crate) shape: Arc<TableShape>,
    pub(crate) alias: Arc<str>,
    pub(crate) access: Access,
    pub(crate) kind: StepKind,
    /// The join conditions: ON for a LEFT JOIN, otherwise all conditions that become evaluable at this step.
    pub(crate) matches: Box<[Code]>,
    /// Conditions evaluated after a LEFT JOIN's null extension.
    pub(crate) filter: Box<[Code]>,
    /// The bound conditions, for EXPLAIN.
    pub(crate) shown: ExplainInfo,
}

/// A scan of a `pg_catalog` relation whose rows the session supplies.
pub(crate) struct SessionScan {
    pub(crate) relation: &'static SystemRelation,
    /// Its conditions, for EXPLAIN.
    pub(crate) shown: ExplainInfo,
}

/// The conditions of a scan, for EXPLAIN.
#[derive(Default)]
pub(crate) struct ExplainInfo {
    pub(crate) index: Vec<Expr>,
    pub(crate) filter: Vec<Expr>,
    pub(crate) rel: u32,
}

/// The join type of a step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum StepKind {
    Inner,
    Left,
}

/// The plan of GROUP BY and aggregates.
pub(crate) struct GroupingPlan {
    /// The group keys. Without keys there is exactly one group, even for empty input.
    pub(crate) keys: Box<[Code]>,
    pub(crate) types: Box<[TypeId]>,
    pub(crate) aggregates: Vec<AggregatePlan>,
    /// Whether the first input row determines the result (`min` or `max` by index).
    pub(crate) first_row: bool,
    /// The keys, for EXPLAIN.
    pub(crate) shown: Vec<Expr>,
}

/// One aggregate call.
pub(crate) struct AggregatePlan {
    pub(crate) aggregate: &'static Aggregate,
    pub(crate) args: Box<[Code]>,
    pub(crate) types: Box<[TypeId]>,
    pub(crate) distinct: bool,
    pub(crate) filter: Option<Code>,
}

/// How the output gets its order.
pub(crate) enum Ordering {
    /// The scan provides the order, or none is required.
    InputOrder,
    /// Sorted in memory by these targets.
    Sort(Vec<SortSpec>),
}

/// One sort column.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SortSpec {
    pub(crate) target: usize,
    pub(crate) ty: TypeId,
    pub(crate) descending: bool,
    pub(crate) nulls_first: bool,
}

/// Row locks of a query.
pub(crate) struct Locks {
    pub(crate) plans: Vec<LockPlan>,
    pub(crate) skips: bool,
}

/// The row lock to take on one table.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LockPlan {
    /// The position of the table's step.
    pub(crate) step: usize,
    pub(crate) strength: LockStrength,
    pub(crate) wait: LockWait,
}

impl QueryPlan {
    /// Returns whether the join has both multi-row scans and single-row lookups, whose misses are worth batching.
    pub(crate) fn looks_up(&self) -> bool {
        let singles = self.steps.iter().filter(|step| step.access.is_single()).count();
        singles > 0 && singles < self.steps.len()
    }

    /// Returns whether all reads precede the first output row: there is at most one row, or rows are grouped or sorted.
    pub(crate) fn rows_are_final(&self) -> bool {
        let single = self.steps.iter().all(|step| step.access.is_single());
        self.locks.is_none() && (single || self.grouping.is_some() || matches!(self.ordering, Ordering::Sort(_)))
    }
}

impl Access {
    /// Returns whether the access path yields at most one row.
    pub(crate) fn is_single(&self) -> bool {
        self.point && self.equal.iter().all(|equal| matches!(equal, super::Equal::One(_)))
    }
}

/// Matches `SELECT targets FROM (sorted query) rel`, which the binder generates to evaluate calls with side effects
/// after sorting.
fn late_projection(query: &Query) -> Option<(RelId, &Query, &[Target])> {
    let Body::Select(select) = &query.body else { return None };
    let [FromItem::Subquery { rel, subquery, lateral: false, .. }] = select.from.as_slice() else { return None };
    let plain = select.filter.is_none()
        && select.grouping.is_none()
        && select.having.is_none()
        && select.windows.is_empty()
        && select.distinct == Distinct::No
        && select.targets.iter().all(|target| !target.hidden)
        && query.order_by.is_empty()
        && query.limit.is_none()
        && query.offset.is_none()
        && query.locking.is_empty();
    (plain && !subquery.query.order_by.is_empty()).then_some((*rel, &subquery.query, &select.targets))
}

impl Planner<'_> {
    /// Plans a query.
    pub(crate) fn query(&self, query: &Query) -> Result<QueryPlan, NotShort> {
        self.query_for(query, false)
    }

    /// Plans a query. `first_only` is set if the consumer stops after the first row, as EXISTS does.
    pub(crate) fn query_for(&self, query: &Query, first_only: bool) -> Result<QueryPlan, NotShort> {
        if !query.with.is_empty() {
            return Err(NotShort("WITH"));
        }
        if let Some((rel, inner, targets)) = late_projection(query) {
            let plan = self.query(inner)?;
            let mut compiler = Compiler::new(self);
            compiler.map_relation(rel, 0);
            let late = compiler.all(targets.iter().map(|target| &target.expr))?;
            return match compiler.into_subs().is_empty() && plan.late.is_none() && plan.locks.is_none() {
                true => Ok(QueryPlan { late: Some(late), ..plan }),
                false => Err(NotShort("a subquery in FROM")),
            };
        }
        let mut plan = match &query.body {
            Body::Select(select) => self.select(query, select, first_only)?,
            Body::Values(rows) => self.values(query, rows)?,
            Body::SetOperation { .. } => return Err(NotShort("a set operation")),
        };
        plan.with_ties = query.with_ties;
        if query.with_ties && query.limit.is_some() && matches!(plan.ordering, Ordering::InputOrder) {
            // WITH TIES compares sort columns, which only the sorter retains.
            plan.ordering = Ordering::Sort(sort_specs(&query.order_by, &plan_types(query)));
        }
        Ok(plan)
    }

    fn values(&self, query: &Query, rows: &[Vec<Expr>]) -> Result<QueryPlan, NotShort> {
        let mut compiler = Compiler::new(self);
        let values = rows.iter().map(|row| compiler.all(row)).collect::<Result<Vec<_>, _>>()?;
        let types: Vec<TypeId> = rows.first().into_iter().flatten().map(|expr| expr.ty().id).collect();
        let ordering = match query.order_by.is_empty() {
            true => Ordering::InputOrder,
            false => Ordering::Sort(sort_specs(&query.order_by, &types)),
        };
        let (limit, offset) = limits(query, &mut compiler)?;
        Ok(QueryPlan {
            subs: compiler.into_subs(),
            one_time_filters: Box::default(),
            steps: Vec::new(),
            listed: None,
            values: Some(values),
            grouping: None,
            having: None,
            targets: Box::default(),
            visible: types.len(),
            distinct: None,
            ordering,
            limit,
            offset,
            with_ties: false,
            late: None,
            locks: None,
        })
    }

    fn select(&self, query: &Query, select: &Select, first_only: bool) -> Result<QueryPlan, NotShort> {
        if !select.windows.is_empty() {
            return Err(NotShort("window functions"));
        }
        if matches!(select.distinct, Distinct::On(_)) {
            return Err(NotShort("DISTINCT ON"));
        }
        let flat = Flat::new(&select.from, select.filter.as_ref())?;
        let grouped = select.grouping.is_some();
        let wanted = match grouped {
            true => Some(Vec::new()),
            false => wanted(&query.order_by, &select.targets),
        };
        // An aggregate without GROUP BY returns one row, which needs no sort.
        let sorts = !query.order_by.is_empty() && select.grouping.as_ref().is_none_or(|all| !all.keys.is_empty());
        let limited = (query.limit.is_some() || first_only) && !grouped;
        let extreme = min_max::wanted(select, &flat).and_then(|wanted| self.first_row(&flat, wanted));
        let first_row = extreme.is_some();
        let (tables, mut compiler) = match extreme {
            Some(found) => found,
            None => {
                let mut compiler = Compiler::new(self);
                let required = Requirements { wanted: wanted.as_deref(), limited, sorts: sorts && !grouped };
                (self.tables(&flat, &required, &mut compiler)?, compiler)
            }
        };
        let grouping = select
            .grouping
            .as_ref()
            .map(|all| self::grouping(all, first_row, &mut compiler))
            .transpose()?
            .map(Box::new);
        let visible = select.targets.iter().filter(|target| !target.hidden).count();
        let types: Vec<TypeId> = select.targets.iter().map(|target| target.expr.ty().id).collect();
        let ordering = match sorts && (grouped || !tables.ordered) {
            true => Ordering::Sort(sort_specs(&query.order_by, &types)),
            false => Ordering::InputOrder,
        };
        let targets = compiler.all(select.targets.iter().map(|target| &target.expr))?;
        let having = select.having.as_ref().map(|having| compiler.expr(having)).transpose()?;
        let (limit, offset) = limits(query, &mut compiler)?;
        let locks = locks(&query.locking, &tables.order)?;
        let listed = flat.listed.map(|(rel, relation)| {
            let filter = flat.conjuncts.iter().copied().cloned().collect();
            Box::new(SessionScan { relation, shown: ExplainInfo { rel: rel.0, index: Vec::new(), filter } })
        });
        let mut plan = QueryPlan {
            subs: compiler.into_subs(),
            one_time_filters: tables.one_time_filters,
            steps: tables.steps,
            listed,
            values: None,
            grouping,
            having,
            targets,
            visible,
            distinct: (select.distinct == Distinct::All).then(|| types.into()),
            ordering,
            limit,
            offset,
            with_ties: false,
            late: None,
            locks,
        };
        super::index_only::mark_index_only(&mut plan);
        super::read_set::set_read_columns(&mut plan);
        Ok(plan)
    }
}

/// Returns the sort keys as columns, or `None` if one is an expression.
fn wanted(order_by: &[SortKey], targets: &[Target]) -> Option<Vec<(RelId, OrderColumn)>> {
    let column = |key: &SortKey| match &targets[key.target].expr {
        Expr::Column(rel, column, _) => Some((*rel, (*column, key.descending, key.nulls_first))),
        _ => None,
    };
    order_by.iter().map(column).collect()
}

fn sort_specs(order_by: &[SortKey], types: &[TypeId]) -> Vec<SortSpec> {
    let spec = |key: &SortKey| SortSpec {
        target: key.target,
        ty: types[key.target],
        descending: key.descending,
        nulls_first: key.nulls_first,
    };
    order_by.iter().map(spec).collect()
}

fn plan_types(query: &Query) -> Vec<TypeId> {
    match &query.body {
        Body::Select(select) => select.targets.iter().map(|target| target.expr.ty().id).collect(),
        Body::Values(rows) => rows.first().into_iter().flatten().map(|expr| expr.ty().id).collect(),
        Body::SetOperation { .. } => Vec::new(),
    }
}

fn limits(query: &Query, compiler: &mut Compiler<'_>) -> Result<(Option<Code>, Option<Code>), NotShort> {
    let mut compile = |expr: &Option<Expr>| expr.as_ref().map(|expr| compiler.expr(expr)).transpose();
    Ok((compile(&query.limit)?, compile(&query.offset)?))
}

fn grouping(grouping: &Grouping, first_row: bool, compiler: &mut Compiler<'_>) -> Result<GroupingPlan, NotShort> {
    let all_keys = |set: &Vec<usize>| set.iter().copied().eq(0..grouping.keys.len());
    if !matches!(grouping.sets.as_slice(), [set] if all_keys(set)) {
        return Err(NotShort("grouping sets"));
    }
    let keys = compiler.all(&grouping.keys)?;
    let aggregates = grouping.aggregates.iter().map(|call| aggregate(call, compiler)).collect::<Result<_, _>>()?;
    compiler.group(keys.len());
    let types = grouping.keys.iter().map(|key| key.ty().id).collect();
    Ok(GroupingPlan { keys, types, aggregates, first_row, shown: grouping.keys.clone() })
}

fn aggregate(call: &AggregateCall, compiler: &mut Compiler<'_>) -> Result<AggregatePlan, NotShort> {
    if !call.order_by.is_empty() {
        return Err(NotShort("an ordered aggregate"));
    }
    Ok(AggregatePlan {
        aggregate: call.aggregate,
        args: compiler.all(&call.args)?,
        types: call.args.iter().map(|arg| arg.ty().id).collect(),
        distinct: call.distinct,
        filter: call.filter.as_ref().map(|filter| compiler.expr(filter)).transpose()?,
    })
}

/// Merges the locking clauses. As in PostgreSQL, each table gets the strongest mode and the strictest wait policy of
/// the clauses that name it.
fn locks(locking: &[Locking], order: &[RelId]) -> Result<Option<Locks>, NotShort> {
    let mut plans: Vec<LockPlan> = Vec::new();
    for clause in locking {
        for rel in &clause.relations {
            let step = order
                .iter()
                .position(|placed| placed == rel)
                .ok_or(NotShort("a locking clause on a relation of a subquery"))?;
            match plans.iter_mut().find(|plan| plan.step == step) {
                Some(plan) => {
                    plan.strength = plan.strength.max(clause.strength);
                    plan.wait = stricter(plan.wait, clause.wait);
                }
                None => plans.push(LockPlan { step, strength: clause.strength, wait: clause.wait }),
            }
        }
    }
    let skips = plans.iter().any(|plan| plan.wait == LockWait::SkipLocked);
    Ok((!plans.is_empty()).then_some(Locks { plans, skips }))
}

/// Returns the stricter policy: NOWAIT, then SKIP LOCKED, then waiting.
fn stricter(a: LockWait, b: LockWait) -> LockWait {
    let rank = |wait| match wait {
        LockWait::Wait => 0,
        LockWait::SkipLocked => 1,
        LockWait::NoWait => 2,
    };
    if rank(a) >= rank(b) { a } else { b }
}
