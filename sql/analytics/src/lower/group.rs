//! Planning of GROUP BY, grouping sets and aggregates.
//!
//! Keys and arguments are first projected to columns. A key whose equality is not bytewise (float, `char(n)`, a
//! numeric of varying scale and others) is grouped by its sort key and output as the group's first value. Grouping sets
//! become a UNION ALL of one aggregation per set. If all states are mergeable, these aggregate the [groups over all
//! keys](Lowerer::finest_groups) instead of the input rows.

use cairn_sql_binder::tree::{AggregateCall, Expr as Tree, Grouping};
use cairn_sql_types::kernel::Body;
use cairn_sql_types::{Datum, SqlError, Type, TypeId};
use datafusion::common::JoinType;
use datafusion::logical_expr::{Expr, lit};
use rustc_hash::FxHashSet;

use super::build::{aggregate, append_all, join_plans, needs_materializing, project};
use super::scope::{Name, Plan, Slot, literal};
use super::{Domain, Lowerer};
use crate::aggregate::{Call, Kernel, Stage};
use crate::value::is_canonical;

/// An aggregate call whose arguments are columns.
#[derive(Clone)]
struct Prepared {
    call: Call,
    args: Vec<Slot>,
    filter: Option<Slot>,
    order: Vec<Slot>,
    ty: Type,
}

/// A group key as a column.
struct Key {
    slot: Slot,
    /// Whether equal values have equal bytes, so that the key needs no sort key.
    is_bytewise: bool,
}

/// Returns whether an expression is a numeric whose values all have the same scale. They are then equal only if their
/// bytes are.
fn has_fixed_scale(tree: &Tree) -> bool {
    let Tree::Call { function, args, ty } = tree else { return false };
    let has_scale = match (function.name, args.as_slice()) {
        ("floor" | "ceil" | "ceiling" | "round" | "trunc", [_] | [_, Tree::Const(..) | Tree::Param(..)]) => true,
        ("extract", [Tree::Const(Datum::Text(unit), _), _]) => {
            let whole =
                ["year", "quarter", "month", "week", "day", "doy", "dow", "isodow", "isoyear", "hour", "minute"];
            whole.iter().any(|whole| unit.eq_ignore_ascii_case(whole))
        }
        _ => false,
    };
    has_scale && ty.id == TypeId::NUMERIC && matches!(function.body, Body::Scalar(_))
}

impl Lowerer {
    /// Adds the grouping stage. Afterwards only group keys, aggregates and the domain's columns are in scope. `ids`
    /// lists the calls of GROUPING(), and `positions` give the order of the input.
    pub(super) fn group(
        &mut self,
        mut plan: Plan,
        grouping: &Grouping,
        ids: &[Vec<usize>],
        positions: &[Slot],
        domain: Option<&Domain>,
    ) -> Result<Plan, SqlError> {
        let mut trees = Vec::with_capacity(grouping.keys.len());
        for key in &grouping.keys {
            trees.push(self.without_subqueries(&mut plan, key.clone())?);
        }
        if trees.iter().any(Tree::returns_set) {
            // Set-returning functions in the keys are expanded before grouping.
            trees = self.set_calls(&mut plan, trees)?;
        }
        let mut keys = Vec::with_capacity(trees.len());
        for key in &trees {
            let is_bytewise = is_canonical(key.ty().id) || has_fixed_scale(key);
            keys.push(Key { slot: self.column_of(&mut plan, key)?, is_bytewise });
        }
        let calls = grouping.aggregates.iter().map(|call| self.prepare(&mut plan, call));
        let mut calls = calls.collect::<Result<Vec<_>, _>>()?;
        let order = self.restoring_order(&mut plan, positions)?;
        for call in calls.iter_mut().filter(|call| call.order.is_empty() && !call.call.distinct) {
            if !order.is_empty() && !call.call.ignores_order() {
                call.call.order =
                    order.iter().map(|(slot, descending, first)| (slot.ty.id, *descending, *first)).collect();
                call.order = order.iter().map(|(slot, ..)| slot.clone()).collect();
            }
        }
        let mut outer = Vec::new();
        for ((rel, column), _) in domain.iter().flat_map(|domain| &domain.columns) {
            let name = Name::Column(*rel, *column);
            outer.push((name.clone(), plan.slot(&name)?.clone()));
        }
        if grouping.sets.len() > 1 {
            match outer.is_empty() && calls.iter().all(|call| call.call.is_mergeable()) {
                true => self.finest_groups(&mut plan, &mut keys, &grouping.sets, &mut calls)?,
                // Each grouping set reads the input again.
                false if plan.volatile || needs_materializing(&plan.plan) => self.materialize(&mut plan)?,
                false => {}
            }
            for (name, slot) in &mut outer {
                *slot = plan.slot(name)?.clone();
            }
        }
        let domain = domain.filter(|domain| !domain.columns.is_empty());
        let mut groups = Vec::with_capacity(grouping.sets.len());
        for set in &grouping.sets {
            // Only the empty grouping set produces a group for empty input.
            groups.push(match domain.filter(|_| set.is_empty()) {
                None => self.group_set(&plan, &keys, set, &calls, &outer, ids)?,
                Some(domain) => {
                    let (mut plan, mut outer, mut calls) = (plan.clone(), outer.clone(), calls.clone());
                    self.keep_empty_groups(&mut plan, domain, &mut outer, &mut calls)?;
                    self.group_set(&plan, &keys, set, &calls, &outer, ids)?
                }
            });
        }
        let mut result = self.union_groups(groups)?;
        if let Some(rel) = grouping.rel {
            for (number, call) in grouping.aggregates.iter().enumerate() {
                let slot = result.slot(&Name::Aggregate(number))?.clone();
                debug_assert_eq!(slot.ty, call.ty, "an aggregate has its type");
                result.scope.insert(Name::Column(rel, number), slot);
            }
        }
        // Subqueries above the grouping stage refer to a bare-column key by its column name.
        for (number, key) in grouping.keys.iter().enumerate() {
            if let Some(name @ Name::Column(..)) = super::scope::name_of(key)
                && let Some(slot) = result.scope.get(&Name::Group(number)).cloned()
            {
                result.scope.entry(name).or_insert(slot);
            }
        }
        Ok(result)
    }

    /// Aggregates by all keys into partial states, which each grouping set then merges. The input is read only once.
    fn finest_groups(
        &mut self,
        plan: &mut Plan,
        keys: &mut [Key],
        sets: &[Vec<usize>],
        calls: &mut [Prepared],
    ) -> Result<(), SqlError> {
        let all: Vec<usize> = (0..keys.len()).filter(|key| sets.iter().any(|set| set.contains(key))).collect();
        calls.iter_mut().for_each(|call| call.call.stage = Stage::First);
        *plan = self.group_set(plan, keys, &all, calls, &[], &[])?;
        self.materialize(plan)?;
        for (number, key) in keys.iter_mut().enumerate() {
            key.slot = plan.slot(&Name::Group(number))?.clone();
        }
        for (number, call) in calls.iter_mut().enumerate() {
            call.call.stage = Stage::Last;
            call.args = vec![plan.slot(&Name::Aggregate(number))?.clone()];
            (call.filter, call.order) = (None, Vec::new());
        }
        Ok(())
    }

    fn prepare(&mut self, plan: &mut Plan, call: &AggregateCall) -> Result<Prepared, SqlError> {
        let condition = call.filter.as_ref().map(|filter| self.filter_clause(plan, filter)).transpose()?;
        let args = call.args.iter().map(|arg| self.filtered_argument(plan, condition.as_ref(), arg));
        let args = args.collect::<Result<Vec<_>, _>>()?;
        let rel = self.fresh_rel();
        let mut order = Vec::with_capacity(call.order_by.len());
        for sort in &call.order_by {
            let shared = call.key_over_arguments(&sort.expr, &|at| Tree::Column(rel, at, call.args[at].ty()));
            if shared.is_some() {
                plan.scope.extend(args.iter().enumerate().map(|(at, slot)| (Name::Column(rel, at), slot.clone())));
            }
            order.push(self.filtered_argument(plan, condition.as_ref(), shared.as_ref().unwrap_or(&sort.expr))?);
        }
        let filter = condition.as_ref().map(|filter| self.column_of(plan, filter)).transpose()?;
        let specs = call.order_by.iter().map(|sort| (sort.expr.ty().id, sort.descending, sort.nulls_first));
        let types: Vec<TypeId> = args.iter().map(|slot| slot.ty.id).collect();
        let mut own = self.own_call(Kernel::Library(call.aggregate), types, call.ty);
        own.distinct = call.distinct;
        own.filtered = filter.is_some();
        own.order = specs.collect();
        Ok(Prepared { call: own, args, filter, order, ty: call.ty })
    }

    /// Makes an aggregate without GROUP BY return a row for every domain tuple, even one without input rows. The domain
    /// is left-joined to the input, and a filter hides the null-extended rows from every aggregate.
    fn keep_empty_groups(
        &mut self,
        plan: &mut Plan,
        domain: &Domain,
        outer: &mut [(Name, Slot)],
        calls: &mut [Prepared],
    ) -> Result<(), SqlError> {
        let marker = self.fresh_column();
        let mut exprs: Vec<Expr> = plan.plan.schema().columns().into_iter().map(Expr::Column).collect();
        exprs.push(lit(true).alias(&marker.name));
        for call in calls.iter_mut() {
            let filter = self.fresh_column();
            let condition = match &call.filter {
                Some(slot) => slot.expr(),
                None => lit(true),
            };
            exprs.push(condition.alias(&filter.name));
            call.filter = Some(Slot { column: filter, ty: Type::plain(TypeId::BOOL), nullable: true });
            call.call.filtered = true;
        }
        let input = project(plan.plan.clone(), exprs)?;
        let (all, slots) = self.domain_plan(domain)?;
        let keys = (
            slots.iter().map(|slot| slot.column.clone()).collect(),
            outer.iter().map(|(_, slot)| slot.column.clone()).collect(),
        );
        plan.plan = join_plans(all.plan, input, JoinType::Left, keys, None, true)?;
        for ((_, slot), fresh) in outer.iter_mut().zip(slots) {
            *slot = fresh;
        }
        Ok(())
    }

    fn group_set(
        &mut self,
        input: &Plan,
        keys: &[Key],
        set: &[usize],
        calls: &[Prepared],
        outer: &[(Name, Slot)],
        ids: &[Vec<usize>],
    ) -> Result<Plan, SqlError> {
        let mut plan = Plan { base: None, ..input.clone() };
        let mut grouped = Vec::new();
        let mut aggregates = Vec::new();
        let mut shown: Vec<(Name, Slot)> = Vec::new();
        let mut constants = Vec::new();
        let mut seen = FxHashSet::default();
        for (number, Key { slot: key, is_bytewise }) in keys.iter().enumerate() {
            if !set.contains(&number) {
                let column = self.fresh_column();
                constants.push(literal(&Datum::Null, key.ty.id)?.alias(&column.name));
                shown.push((Name::Group(number), Slot { column, ty: key.ty, nullable: true }));
                continue;
            }
            let column = if *is_bytewise { key.column.clone() } else { self.key_of(&mut plan, key)? };
            if seen.insert(column.clone()) {
                grouped.push(Expr::Column(column));
            }
            match is_bytewise {
                true => shown.push((Name::Group(number), key.clone())),
                false => {
                    let (call, slot) = self.first(key);
                    aggregates.push(call);
                    shown.push((Name::Group(number), slot));
                }
            }
        }
        for (name, slot) in outer {
            if seen.insert(slot.column.clone()) {
                grouped.push(slot.expr());
            }
            shown.push((name.clone(), slot.clone()));
        }
        for (number, call) in calls.iter().enumerate() {
            let slots = call.args.iter().chain(&call.filter).chain(&call.order);
            let mut args: Vec<Expr> = slots.map(Slot::expr).collect();
            if args.is_empty() {
                args.push(lit(true));
            }
            let column = self.fresh_column();
            aggregates.push(call.call.clone().over(args).alias(&column.name));
            shown.push((Name::Aggregate(number), Slot { column, ty: call.ty, nullable: true }));
        }
        if grouped.is_empty() && aggregates.is_empty() {
            // GROUP BY () without aggregates still returns one row.
            let (call, _) = self.count();
            aggregates.push(call);
        }
        plan.plan = aggregate(plan.plan, grouped, aggregates)?;
        for id in ids {
            let column = self.fresh_column();
            let bits = id.iter().fold(0, |bits, key| bits << 1 | i32::from(!set.contains(key)));
            constants.push(lit(bits).alias(&column.name));
            let slot = Slot { column, ty: Type::plain(TypeId::INT4), nullable: false };
            shown.push((Name::GroupingId(id.clone()), slot));
        }
        if !constants.is_empty() {
            let mut exprs: Vec<Expr> = plan.plan.schema().columns().into_iter().map(Expr::Column).collect();
            exprs.extend(constants);
            plan.plan = project(plan.plan, exprs)?;
        }
        plan.scope = shown.into_iter().collect();
        Ok(plan)
    }

    fn union_groups(&mut self, groups: Vec<Plan>) -> Result<Plan, SqlError> {
        let mut groups = groups.into_iter();
        let first = groups.next().ok_or_else(|| SqlError::internal("GROUP BY has no grouping sets"))?;
        let rest: Vec<Plan> = groups.collect();
        if rest.is_empty() {
            return Ok(first);
        }
        let names: Vec<Name> = first.scope.keys().cloned().collect();
        let volatile = first.volatile;
        let slots = names.iter().map(|name| first.slot(name).cloned()).collect::<Result<Vec<_>, _>>()?;
        let (plan, fresh) = self.renamed(first.plan, &slots)?;
        let mut plans = vec![plan];
        for group in rest {
            let exprs =
                names.iter().zip(&fresh).map(|(name, fresh)| Ok(group.slot(name)?.expr().alias(&fresh.column.name)));
            plans.push(project(group.plan.clone(), exprs.collect::<Result<Vec<_>, SqlError>>()?)?);
        }
        let scope = names.into_iter().zip(fresh).map(|(name, slot)| (name, Slot { nullable: true, ..slot })).collect();
        Ok(Plan { plan: append_all(plans), scope, volatile, base: None })
    }
}
