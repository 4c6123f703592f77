//! Helpers that add single operators to a plan: projection, filter, join, aggregate and sort.

use std::sync::Arc;

use cairn_sql_binder::tree::{Expr as Tree, RelId};
use cairn_sql_types::{Datum, SqlError, Type, TypeId};
use datafusion::common::{Column, JoinType, NullEquality};
use datafusion::logical_expr::{EmptyRelation, Expr, Extension, LogicalPlan, LogicalPlanBuilder, SortExpr, lit};
use rustc_hash::FxHashSet;

use super::join_keys::guards_in;
use super::scope::{Plan, Slot, is_volatile};
use super::unique_keys::without_repeated_matches;
use super::{Domain, Lowered, Lowerer};
use crate::aggregate::{Call, Kernel, Stage};
use crate::append::Append;
use crate::checkpoints::checkpoint;
use crate::error;
use crate::function::SortableKey;
use crate::sortable;
use crate::value::is_canonical;

/// Projects the plan to these columns, in this order.
pub(super) fn select(plan: LogicalPlan, slots: &[Slot]) -> Result<LogicalPlan, SqlError> {
    project(plan, slots.iter().map(Slot::expr).collect())
}

pub(super) fn project(plan: LogicalPlan, exprs: Vec<Expr>) -> Result<LogicalPlan, SqlError> {
    checkpoint();
    // Skip validation for plain columns. DataFusion searches the whole plan for each name, which for a thousand columns
    // takes longer than the query.
    let unqualified = plan.schema().iter().all(|(table, _)| table.is_none());
    let exprs =
        exprs.into_iter().map(|expr| (unqualified && is_column(&expr), expr)).map(|(known, expr)| (expr, !known));
    let projected = LogicalPlanBuilder::from(plan).project_with_validation(exprs.collect());
    projected.and_then(LogicalPlanBuilder::build).map_err(error::unwrap)
}

/// Returns whether the expression is an unqualified column, possibly with an alias.
fn is_column(expr: &Expr) -> bool {
    match expr {
        Expr::Column(column) => column.relation.is_none(),
        Expr::Alias(alias) => is_column(&alias.expr),
        _ => false,
    }
}

pub(super) fn filter(plan: LogicalPlan, condition: Expr) -> Result<LogicalPlan, SqlError> {
    LogicalPlanBuilder::from(plan).filter(condition).and_then(LogicalPlanBuilder::build).map_err(error::unwrap)
}

pub(super) fn aggregate(plan: LogicalPlan, keys: Vec<Expr>, calls: Vec<Expr>) -> Result<LogicalPlan, SqlError> {
    LogicalPlanBuilder::from(plan).aggregate(keys, calls).and_then(LogicalPlanBuilder::build).map_err(error::unwrap)
}

pub(super) fn first_row(plan: LogicalPlan) -> Result<LogicalPlan, SqlError> {
    LogicalPlanBuilder::from(plan).limit(0, Some(1)).and_then(LogicalPlanBuilder::build).map_err(error::unwrap)
}

/// Concatenates plans whose columns have the same names.
pub(super) fn append_all(plans: Vec<LogicalPlan>) -> LogicalPlan {
    LogicalPlan::Extension(Extension { node: Arc::new(Append::new(plans)) })
}

/// Returns a plan with one row and no columns.
pub(super) fn one_row() -> Plan {
    let plan = LogicalPlanBuilder::empty(true).build().expect("an empty relation");
    Plan { plan, scope: Default::default(), volatile: false, base: None }
}

/// Combines conditions with AND, as a balanced tree.
pub(super) fn conjunction(mut conditions: Vec<Expr>) -> Option<Expr> {
    while conditions.len() > 1 {
        let mut pairs = Vec::with_capacity(conditions.len().div_ceil(2));
        let mut rest = conditions.into_iter();
        while let Some(first) = rest.next() {
            pairs.push(match rest.next() {
                Some(second) => first.and(second),
                None => first,
            });
        }
        conditions = pairs;
    }
    conditions.pop()
}

/// Returns whether the expression contains a subquery.
pub(super) fn has_subquery(expr: &Tree) -> bool {
    expr.any(Tree::is_subquery)
}

/// Returns whether a second reader requires the plan to be materialized. Recomputing it may cost more than a scan, or
/// give different rows: LIMIT picks any of equal rows, and a sum of floats depends on their order. Some inputs can also
/// be read only once.
pub(super) fn needs_materializing(plan: &LogicalPlan) -> bool {
    use LogicalPlan::{Aggregate, Extension, Join, Limit, RecursiveQuery, TableScan};
    matches!(plan, Join(_) | Aggregate(_) | Limit(_) | Extension(_) | RecursiveQuery(_))
        || matches!(plan, TableScan(scan) if crate::materialize::is_read_once(scan))
        || plan.inputs().into_iter().any(needs_materializing)
}

/// Returns the relations that an expression refers to.
pub(super) fn rels(expr: &Tree) -> FxHashSet<RelId> {
    let mut rels: FxHashSet<RelId> = expr.columns().into_iter().map(|(rel, ..)| rel).collect();
    expr.walk(&mut |part| {
        if let Tree::RowId(rel) = part {
            rels.insert(*rel);
        }
    });
    rels
}

/// Returns the expression to group, join and sort by, whose bytes compare as values of the type do.
pub(super) fn key(value: Expr, ty: TypeId) -> Result<Expr, SqlError> {
    match is_canonical(ty) {
        true => Ok(value),
        false => {
            sortable::check(ty)?;
            Ok(SortableKey::call(value, ty))
        }
    }
}

/// Sorts by these (key, descending, nulls first).
pub(super) fn sort(plan: LogicalPlan, order: &[(Slot, bool, bool)]) -> Result<LogicalPlan, SqlError> {
    if order.is_empty() {
        return Ok(plan);
    }
    let key = |(slot, descending, nulls_first): &(Slot, bool, bool)| {
        Ok(SortExpr::new(key(slot.expr(), slot.ty.id)?, !descending, *nulls_first))
    };
    let keys = order.iter().map(key).collect::<Result<Vec<_>, SqlError>>()?;
    LogicalPlanBuilder::from(plan).sort(keys).and_then(LogicalPlanBuilder::build).map_err(error::unwrap)
}

impl Lowerer {
    /// Adds a computed column to the plan, unless `value` already is a column.
    pub(super) fn with_column(&mut self, plan: &mut Plan, value: Expr) -> Result<Column, SqlError> {
        if let Expr::Column(column) = value {
            return Ok(column);
        }
        let name = self.fresh();
        let mut exprs: Vec<Expr> = plan.plan.schema().columns().into_iter().map(Expr::Column).collect();
        exprs.push(value.alias(&name));
        plan.plan = project(plan.plan.clone(), exprs)?;
        Ok(Column::new_unqualified(name))
    }

    /// Adds the value of an expression as a column.
    pub(super) fn column_of(&mut self, plan: &mut Plan, expr: &Tree) -> Result<Slot, SqlError> {
        let nullable = plan.is_nullable(expr);
        plan.volatile |= is_volatile(expr);
        let value = plan.scalar(expr, &self.run)?;
        let column = self.with_column(plan, value)?;
        Ok(Slot { column, ty: expr.ty(), nullable })
    }

    /// Adds the sort key of a column as a column.
    pub(super) fn key_of(&mut self, plan: &mut Plan, slot: &Slot) -> Result<Column, SqlError> {
        let value = key(slot.expr(), slot.ty.id)?;
        self.with_column(plan, value)
    }

    /// Filters by a condition without subqueries.
    pub(super) fn filter(&mut self, plan: &mut Plan, condition: &Tree) -> Result<(), SqlError> {
        self.filters(plan, std::slice::from_ref(condition))
    }

    /// Filters by several conditions without subqueries.
    pub(super) fn filters(&mut self, plan: &mut Plan, conditions: &[Tree]) -> Result<(), SqlError> {
        let mut all = Vec::with_capacity(conditions.len());
        for condition in conditions {
            plan.volatile |= is_volatile(condition);
            plan.base = None;
            if expr_names(condition).is_empty() && !is_volatile(condition) && self.run.view.is_some() {
                self.gate(plan, condition)?;
            } else {
                all.push(plan.condition(condition, &self.run)?);
            }
        }
        if let Some(all) = conjunction(all) {
            plan.plan = filter(plan.plan.clone(), all)?;
        }
        Ok(())
    }

    /// Evaluates a condition without columns now, and replaces the plan by an empty one unless it is true.
    fn gate(&mut self, plan: &mut Plan, condition: &Tree) -> Result<(), SqlError> {
        if !matches!(self.run.value_of(condition, &[])?, Datum::Bool(true)) {
            let schema = plan.plan.schema().clone();
            plan.plan = LogicalPlan::EmptyRelation(EmptyRelation { produce_one_row: false, schema });
        }
        Ok(())
    }

    /// Joins on conditions without subqueries. Equalities between the sides become hash keys.
    pub(super) fn join(
        &mut self,
        mut left: Plan,
        mut right: Plan,
        kind: JoinType,
        on: &[Tree],
    ) -> Result<Plan, SqlError> {
        let mut keys: (Vec<Column>, Vec<Column>) = Default::default();
        let mut rest = Vec::new();
        for (at, condition) in on.iter().enumerate() {
            match self.equal_sides(&mut left, &mut right, condition, &guards_in(kind, on, at))? {
                Some((a, b)) => {
                    keys.0.push(a);
                    keys.1.push(b);
                }
                None => rest.push(condition),
            }
        }
        for at in (0..rest.len()).take_while(|_| keys.0.is_empty()) {
            if let Some(equality) = self.as_equality(&mut left, &mut right, kind, rest[at], &guards_in(kind, on, at))? {
                let mut on = on.to_vec();
                on[at] = equality;
                return self.join(left, right, kind, &on);
            }
        }
        let mut both = left.clone();
        both.scope.extend(right.scope.iter().map(|(name, slot)| (name.clone(), slot.clone())));
        let rest =
            rest.into_iter().map(|condition| both.condition(condition, &self.run)).collect::<Result<Vec<_>, _>>()?;
        let plan = join_plans(left.plan.clone(), right.plan.clone(), kind, keys, conjunction(rest), false)?;
        self.joined(left, right, kind, plan)
    }

    /// Wraps a join's logical plan with the combined scope of its sides.
    pub(super) fn joined(
        &mut self,
        mut left: Plan,
        mut right: Plan,
        kind: JoinType,
        plan: LogicalPlan,
    ) -> Result<Plan, SqlError> {
        let volatile = left.volatile || right.volatile;
        match kind {
            JoinType::Left => right.make_nullable(),
            JoinType::Right => left.make_nullable(),
            JoinType::Full => {
                left.make_nullable();
                right.make_nullable();
            }
            _ => {}
        }
        let mut scope = left.scope;
        if !matches!(kind, JoinType::LeftSemi | JoinType::LeftAnti) {
            scope.extend(right.scope);
        }
        Ok(Plan { plan, scope, volatile, base: None })
    }

    /// Returns a copy of the domain with fresh column names.
    pub(super) fn domain_plan(&mut self, domain: &Domain) -> Result<(Plan, Vec<Slot>), SqlError> {
        let mut plan = Plan { plan: domain.plan.clone(), scope: Default::default(), volatile: false, base: None };
        let mut slots = Vec::with_capacity(domain.columns.len());
        let mut exprs = Vec::with_capacity(domain.columns.len());
        for ((rel, column), slot) in &domain.columns {
            let fresh = self.fresh_column();
            exprs.push(slot.expr().alias(&fresh.name));
            let slot = Slot { column: fresh, ..slot.clone() };
            plan.scope.insert(super::scope::Name::Column(*rel, *column), slot.clone());
            slots.push(slot);
        }
        plan.plan = project(plan.plan, exprs)?;
        Ok((plan, slots))
    }

    /// Applies the pending sort order.
    pub(super) fn sorted(&mut self, mut lowered: Lowered) -> Result<Lowered, SqlError> {
        let order = std::mem::take(&mut lowered.order);
        lowered.plan = sort(lowered.plan, &order)?;
        Ok(lowered)
    }

    /// Removes duplicates over `slots`, compared by SQL equality, and `raw`, compared bytewise. Returns their new slots
    /// in order and drops all other columns.
    pub(super) fn distinct(&mut self, plan: &mut Plan, slots: &[Slot], raw: &[Slot]) -> Result<Vec<Slot>, SqlError> {
        let mut keys = Vec::new();
        let mut calls = Vec::new();
        let mut shown = Vec::with_capacity(slots.len() + raw.len());
        for slot in slots {
            match is_canonical(slot.ty.id) {
                true => {
                    let fresh = self.fresh_column();
                    keys.push(slot.expr().alias(&fresh.name));
                    shown.push(Slot { column: fresh, ..slot.clone() });
                }
                false => {
                    let key = self.key_of(plan, slot)?;
                    keys.push(Expr::Column(key));
                    let (call, first) = self.first(slot);
                    calls.push(call);
                    shown.push(first);
                }
            }
        }
        for slot in raw {
            let fresh = self.fresh_column();
            keys.push(slot.expr().alias(&fresh.name));
            shown.push(Slot { column: fresh, ..slot.clone() });
        }
        if keys.is_empty() {
            // Without columns, DISTINCT returns at most one row.
            plan.plan = first_row(plan.plan.clone())?;
            return Ok(shown);
        }
        // Remove duplicate keys.
        let mut seen = FxHashSet::default();
        keys.retain(|key| seen.insert(key.clone()));
        plan.plan = aggregate(plan.plan.clone(), keys, calls)?;
        Ok(shown)
    }

    /// Builds an aggregate that returns the first value of a group.
    pub(super) fn first(&mut self, slot: &Slot) -> (Expr, Slot) {
        let call = self.own_call(Kernel::First, vec![slot.ty.id], slot.ty);
        let column = self.fresh_column();
        (call.over(vec![slot.expr()]).alias(&column.name), Slot { column, ..slot.clone() })
    }

    /// Builds an aggregate that counts the rows of a group.
    pub(super) fn count(&mut self) -> (Expr, Slot) {
        let ty = Type::plain(TypeId::INT8);
        let call = self.own_call(Kernel::Count, Vec::new(), ty);
        let column = self.fresh_column();
        (call.over(vec![lit(true)]).alias(&column.name), Slot { column, ty, nullable: false })
    }

    /// Builds an aggregate call without DISTINCT, FILTER or ORDER BY.
    pub(super) fn own_call(&self, kernel: Kernel, args: Vec<TypeId>, ty: Type) -> Call {
        Call {
            kernel,
            args,
            distinct: false,
            filtered: false,
            order: Vec::new(),
            ty: ty.id,
            stage: Stage::Whole,
            run: Arc::clone(&self.run),
        }
    }
}

impl Plan {
    /// Returns whether the expression reads at least one column, and only columns of this plan.
    pub(super) fn has(&self, expr: &Tree) -> bool {
        !rels(expr).is_empty() && expr_names(expr).iter().all(|name| self.scope.contains_key(name))
    }
}

/// Returns the names that an expression without subqueries refers to.
fn expr_names(expr: &Tree) -> Vec<super::scope::Name> {
    let mut names = Vec::new();
    expr.walk(&mut |part| names.extend(super::scope::name_of(part)));
    names
}

/// Joins two plans on key columns and an optional condition.
pub(super) fn join_plans(
    left: LogicalPlan,
    right: LogicalPlan,
    kind: JoinType,
    keys: (Vec<Column>, Vec<Column>),
    condition: Option<Expr>,
    null_is_equal: bool,
) -> Result<LogicalPlan, SqlError> {
    let nulls = if null_is_equal { NullEquality::NullEqualsNull } else { NullEquality::NullEqualsNothing };
    let needs_one_match = matches!(kind, JoinType::LeftSemi | JoinType::LeftAnti) && condition.is_none();
    let right = if needs_one_match { without_repeated_matches(&left, right, &keys)? } else { right };
    let builder = LogicalPlanBuilder::from(left);
    let joined = match keys.0.is_empty() && condition.is_none() && kind == JoinType::Inner {
        true => builder.cross_join(right),
        false => {
            // DataFusion requires a condition if there are no keys.
            let condition = match keys.0.is_empty() {
                true => Some(condition.unwrap_or_else(|| lit(true))),
                false => condition,
            };
            builder.join_detailed(right, kind, keys, condition, nulls)
        }
    };
    joined.and_then(LogicalPlanBuilder::build).map_err(error::unwrap)
}
