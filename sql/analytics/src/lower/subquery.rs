//! Subqueries in expressions.
//!
//! As WHERE conditions, EXISTS and ANY become semi-joins, and NOT EXISTS and ALL anti-joins. Any other subquery is
//! reduced to one row per domain tuple and joined to the outer plan as extra columns, so that no outer row is lost or
//! duplicated.

use std::sync::Arc;

use cairn_sql_binder::SubqueryId;
use cairn_sql_binder::quantified::{QuantifiedTest, negator};
use cairn_sql_binder::tree::{Body, Distinct, Expr as Tree, RelId, Select, Subquery};
use cairn_sql_types::{Array, Datum, SqlError, Type, TypeId, aggregates};
use datafusion::common::JoinType;
use datafusion::logical_expr::{Expr, LogicalPlan, lit};
use rustc_hash::FxHashSet;

use super::build::{aggregate, first_row, has_subquery, join_plans, needs_materializing, rels};
use super::condition::conjuncts;
use super::from::{defined, relation, used};
use super::per_row::is_per_row;
use super::scope::{Name, Plan, Slot, is_volatile};
use super::{Domain, Lowered, Lowerer};
use crate::aggregate::Kernel;
use crate::context::Run;
use crate::eval::SINGLE_ROW;

/// Returns whether the expression reads the subquery row of the current test. Nested tests refer to their own rows.
fn reads_subquery(expr: &Tree) -> bool {
    match expr {
        Tree::SubColumn(..) => true,
        Tree::QuantifiedSubquery { .. } => false,
        other => {
            let mut found = false;
            other.for_each_child(&mut |child| found |= reads_subquery(child));
            found
        }
    }
}

pub(super) const BOOL: Type = Type::plain(TypeId::BOOL);
const INT8: Type = Type::plain(TypeId::INT8);

/// The result of a scalar subquery, which its further copies read.
pub(super) struct SharedValue {
    id: SubqueryId,
    /// The conditions under which it has been computed.
    taken: Vec<Tree>,
    value: Tree,
}

impl Lowerer {
    /// Builds the domain: the distinct tuples of the outer columns that a subquery and its test use. It has no tuples of rows
    /// that the plan has filtered out, for which the subquery might fail.
    pub(super) fn domain(
        &mut self,
        plan: &mut Plan,
        subquery: &Subquery,
        test: Option<&Tree>,
    ) -> Result<Domain, SqlError> {
        let operands = test.map(Tree::columns).unwrap_or_default();
        let columns = subquery.outer.iter().chain(&operands).map(|(rel, column, _)| (*rel, *column));
        let mut seen = FxHashSet::default();
        let mut names: Vec<(RelId, usize)> = columns.filter(|column| seen.insert(*column)).collect();
        names.extend(self.numbers_for(plan, subquery)?);
        let slot = |(rel, column): (RelId, usize)| Ok(((rel, column), plan.slot(&Name::Column(rel, column))?.clone()));
        let domain = names.into_iter().map(slot).collect::<Result<Vec<_>, SqlError>>()?;
        let mut keys: Vec<Expr> = Vec::new();
        for (_, slot) in &domain {
            if !keys.contains(&slot.expr()) {
                keys.push(slot.expr());
            }
        }
        if keys.is_empty() {
            return Ok(Domain { plan: super::build::one_row().plan, columns: domain });
        }
        let has_all = |base: &LogicalPlan| domain.iter().all(|(_, slot)| base.schema().has_column(&slot.column));
        let is_guarded = |base: &LogicalPlan| {
            self.guards(plan, base).len() == self.taken.len()
                || !subquery
                    .query
                    .any_expr(&mut |part| matches!(part, Tree::Call { .. } | Tree::ViaText(..)) && part.can_fail())
        };
        let rows = match &plan.base {
            Some(base) if has_all(base) && !needs_materializing(base) && is_guarded(base) => base.clone(),
            _ => {
                // The join with the subquery's result reads the plan a second time.
                if plan.volatile || needs_materializing(&plan.plan) {
                    self.materialize(plan)?;
                }
                plan.plan.clone()
            }
        };
        let rows = self.rows_taken(plan, rows)?;
        Ok(Domain { plan: aggregate(rows, keys, Vec::new())?, columns: domain })
    }

    /// Filters by a condition that may contain subqueries.
    pub(super) fn condition(&mut self, plan: &mut Plan, condition: Tree) -> Result<(), SqlError> {
        let (inner, negated) = match condition {
            Tree::Not(inner) => (*inner, true),
            other => (other, false),
        };
        match set_of_array(inner)? {
            Tree::Exists { subquery, negated: not } => self.semijoin(plan, &subquery, None, not != negated),
            Tree::QuantifiedSubquery { subquery, test, all }
                if subquery.outer.is_empty() && QuantifiedTest::of(&test, all).is_some() =>
            {
                self.filter_quantified(plan, &subquery, (*test, all), !negated)
            }
            Tree::QuantifiedSubquery { subquery, test, all } if all == negated => {
                // ANY needs a row whose test is true, and NOT ALL one whose test is false.
                let test = if negated { Tree::Not(test) } else { *test };
                self.semijoin(plan, &subquery, Some(test), false)
            }
            Tree::QuantifiedSubquery { subquery, test, .. } => {
                // ALL needs every test to be true, and NOT ANY needs every test to be false.
                let test = Tree::IsBool { arg: test, value: Some(!negated), negated: true };
                self.semijoin(plan, &subquery, Some(test), true)
            }
            other => {
                let condition = if negated { Tree::Not(Box::new(other)) } else { other };
                let condition = self.without_subqueries(plan, condition)?;
                self.filter(plan, &condition)
            }
        }
    }

    /// Keeps the rows for which the subquery has a row that satisfies `test`, or has none if `anti` is set.
    fn semijoin(
        &mut self,
        plan: &mut Plan,
        subquery: &Subquery,
        test: Option<Tree>,
        anti: bool,
    ) -> Result<(), SqlError> {
        let kind = if anti { JoinType::LeftAnti } else { JoinType::LeftSemi };
        let test = test.map(|test| self.own_operands(plan, test)).transpose()?;
        // An uncorrelated EXISTS needs only the subquery's first row.
        let is_same_for_all = test.is_none() && subquery.outer.is_empty();
        if let Body::Select(select) = &subquery.query.body
            && !is_same_for_all
            && is_plain(subquery, select, &self.run)
        {
            let (inner, mut on) = self.plain_subquery(subquery, select)?;
            if let Some(test) = test {
                conjuncts(&simplified(with_targets(test, select)?, plan, &inner), &self.run, &mut on);
            }
            *plan = self.join(plan.clone(), inner, kind, &on)?;
            return Ok(());
        }
        let rel = self.fresh_rel();
        match subquery.outer.is_empty() {
            true => {
                let lowered = self.query(&subquery.query, None)?;
                let rows = if is_same_for_all { first_row(lowered.plan)? } else { lowered.plan };
                let inner = relation(rows, rel, &lowered.columns, lowered.volatile);
                let on: Vec<Tree> =
                    test.map(|test| simplified(with_columns(test, rel), plan, &inner)).into_iter().collect();
                *plan = self.join(plan.clone(), inner, kind, &on)?;
            }
            false => {
                let domain = self.domain(plan, subquery, test.as_ref())?;
                let lowered = self.query(&subquery.query, Some(&domain))?;
                let mut inner = self.beside_domain(&lowered, &domain, rel);
                if let Some(test) = test {
                    self.filter(&mut inner, &with_columns(test, rel))?;
                }
                let keys = domain_keys(&domain, &lowered);
                let joined = join_plans(plan.plan.clone(), inner.plan.clone(), kind, keys, None, true)?;
                *plan = self.joined(plan.clone(), inner, kind, joined)?;
            }
        }
        Ok(())
    }

    /// Plans FROM and WHERE of a simple subquery, and returns the correlated conditions separately.
    fn plain_subquery(&mut self, subquery: &Subquery, select: &Select) -> Result<(Plan, Vec<Tree>), SqlError> {
        let outer: FxHashSet<RelId> = subquery.outer.iter().map(|(rel, ..)| *rel).collect();
        let mut conditions = Vec::new();
        if let Some(filter) = &select.filter {
            conjuncts(filter, &self.run, &mut conditions);
        }
        let (on, own): (Vec<Tree>, Vec<Tree>) =
            conditions.into_iter().partition(|condition| !rels(condition).is_disjoint(&outer));
        let depth = self.ctes.len();
        self.push_ctes(&subquery.query.with, None);
        let result = self.from(&select.from, own, None);
        let result = result.and_then(|(mut plan, late)| {
            late.into_iter().try_for_each(|condition| self.condition(&mut plan, condition))?;
            Ok((plan, on))
        });
        self.ctes.truncate(depth);
        result
    }

    /// Joins the expression's subqueries to the plan, and returns the expression with column references in their place.
    pub(super) fn without_subqueries(&mut self, plan: &mut Plan, expr: Tree) -> Result<Tree, SqlError> {
        if !has_subquery(&expr) {
            return Ok(expr);
        }
        match set_of_array(expr)? {
            Tree::Scalar(subquery, ty) => self.shared_scalar_subquery(plan, &subquery, ty),
            Tree::ArraySubquery(subquery, ty) => self.array_subquery(plan, &subquery, ty),
            Tree::Exists { subquery, negated } => {
                let domain = self.domain(plan, &subquery, None)?;
                let lowered = self.query(&subquery.query, Some(&domain))?;
                let found = self.found(plan, lowered, &domain, vec![None])?.remove(0);
                Ok(Tree::IsNull { arg: Box::new(found), negated: !negated })
            }
            Tree::QuantifiedSubquery { subquery, test, all } => self.quantified(plan, &subquery, *test, all),
            lazy @ (Tree::Case { .. } | Tree::Coalesce(..) | Tree::And(_) | Tree::Or(_)) => {
                self.without_lazy_subqueries(plan, lazy)
            }
            other => other.map_children(&mut |child| self.without_subqueries(plan, child)),
        }
    }

    fn shared_scalar_subquery(&mut self, plan: &mut Plan, subquery: &Subquery, ty: Type) -> Result<Tree, SqlError> {
        let Some(id) = subquery.shared_identity() else { return self.scalar_subquery(plan, subquery, ty) };
        let holds = |condition: &Tree| self.taken.iter().any(|own| own.is_same(condition));
        let is_usable =
            |known: &&SharedValue| known.id == id && plan.has(&known.value) && known.taken.iter().all(holds);
        if let Some(known) = self.shared.iter().find(is_usable) {
            return Ok(known.value.clone());
        }
        let value = self.scalar_subquery(plan, subquery, ty)?;
        let taken = if subquery.outer.is_empty() { Vec::new() } else { self.taken.clone() };
        self.shared.push(SharedValue { id, taken, value: value.clone() });
        Ok(value)
    }

    fn scalar_subquery(&mut self, plan: &mut Plan, subquery: &Subquery, ty: Type) -> Result<Tree, SqlError> {
        let domain = self.domain(plan, subquery, None)?;
        let mut lowered = self.query(&subquery.query, Some(&domain))?;
        if lowered.single {
            let value = lowered.columns[0].clone();
            let rel = self.attach(plan, lowered, &domain, &[value])?;
            return Ok(Tree::Column(rel, 0, ty));
        }
        let value = lowered.columns[0].clone();
        let (first, first_slot) = self.first(&value);
        let (count, count_slot) = self.count();
        lowered.plan = aggregate(lowered.plan, lowered.domain.iter().map(Slot::expr).collect(), vec![first, count])?;
        let rel = self.attach(plan, lowered, &domain, &[first_slot, count_slot])?;
        let args = vec![Tree::Column(rel, 0, ty), Tree::Column(rel, 1, INT8)];
        Ok(Tree::Call { function: &SINGLE_ROW, args, ty })
    }

    fn array_subquery(&mut self, plan: &mut Plan, subquery: &Subquery, ty: Type) -> Result<Tree, SqlError> {
        let domain = self.domain(plan, subquery, None)?;
        let mut lowered = self.query(&subquery.query, Some(&domain))?;
        let value = lowered.columns[0].clone();
        // ARRAY over a subquery of arrays adds a dimension.
        let kernel = match value.ty.id.nests() {
            true => array_agg_of_arrays().map(Kernel::Library),
            false => Some(Kernel::Collect(ty.id)),
        };
        let kernel = kernel.ok_or_else(|| SqlError::internal("aggregate array_agg(anyarray) does not exist"))?;
        let mut call = self.own_call(kernel, vec![value.ty.id], ty);
        call.order = lowered.order.iter().map(|(slot, descending, first)| (slot.ty.id, *descending, *first)).collect();
        let args = std::iter::once(value.expr()).chain(lowered.order.iter().map(|(slot, ..)| slot.expr())).collect();
        let column = self.fresh_column();
        let collect = call.over(args).alias(&column.name);
        lowered.plan = aggregate(lowered.plan, lowered.domain.iter().map(Slot::expr).collect(), vec![collect])?;
        let rel = self.attach(plan, lowered, &domain, &[Slot { column, ty, nullable: false }])?;
        let element = ty.id.element().ok_or_else(|| SqlError::internal("result of ARRAY is not an array type"))?;
        let empty = Datum::Array(Arc::new(Array { element, dimensions: Vec::new(), elements: Vec::new() }));
        Ok(Tree::Coalesce(vec![Tree::Column(rel, 0, ty), Tree::Const(empty, ty)], ty))
    }

    /// Adds a column per test, which is NULL if no subquery row satisfies the test. A test of `None` accepts any row.
    pub(super) fn found(
        &mut self,
        plan: &mut Plan,
        mut lowered: Lowered,
        domain: &Domain,
        tests: Vec<Option<Tree>>,
    ) -> Result<Vec<Tree>, SqlError> {
        let inner_rel = self.fresh_rel();
        let mut inner = self.beside_domain(&lowered, domain, inner_rel);
        let mut calls = Vec::new();
        let mut slots = Vec::new();
        for test in tests {
            let mut call = self.own_call(Kernel::First, vec![TypeId::BOOL], BOOL);
            let mut args = vec![lit(true)];
            if let Some(test) = test {
                let test = self.column_of(&mut inner, &with_columns(test, inner_rel))?;
                call.filtered = true;
                args.push(test.expr());
            }
            let column = self.fresh_column();
            calls.push(call.over(args).alias(&column.name));
            slots.push(Slot { column, ty: BOOL, nullable: true });
        }
        lowered.plan = aggregate(inner.plan, lowered.domain.iter().map(Slot::expr).collect(), calls)?;
        let rel = self.attach(plan, lowered, domain, &slots)?;
        Ok((0..slots.len()).map(|column| Tree::Column(rel, column, BOOL)).collect())
    }

    /// Wraps a subquery's plan with its columns under `rel` and the domain's columns under their outer names.
    fn beside_domain(&self, lowered: &Lowered, domain: &Domain, rel: RelId) -> Plan {
        let mut plan = relation(lowered.plan.clone(), rel, &lowered.columns, lowered.volatile);
        for (((rel, column), _), slot) in domain.columns.iter().zip(&lowered.domain) {
            plan.scope.insert(Name::Column(*rel, *column), slot.clone());
        }
        plan
    }

    /// Joins a subquery's columns to the plan on the domain. Without a domain, the subquery must have exactly one row.
    fn attach(
        &mut self,
        plan: &mut Plan,
        lowered: Lowered,
        domain: &Domain,
        slots: &[Slot],
    ) -> Result<RelId, SqlError> {
        let rel = self.fresh_rel();
        let right = relation(lowered.plan.clone(), rel, slots, lowered.volatile);
        let kind = if domain.columns.is_empty() { JoinType::Inner } else { JoinType::Left };
        let keys = domain_keys(domain, &lowered);
        let joined = join_plans(plan.plan.clone(), right.plan.clone(), kind, keys, None, true)?;
        let base = plan.tuples();
        *plan = self.joined(plan.clone(), right, kind, joined)?;
        plan.base = base;
        Ok(rel)
    }

    /// Computes the outer operands of a test as columns of the plan, and returns the rewritten test.
    pub(super) fn own_operands(&mut self, plan: &mut Plan, test: Tree) -> Result<Tree, SqlError> {
        if reads_subquery(&test) {
            return match test {
                leaf @ Tree::SubColumn(..) => Ok(leaf),
                other => other.map_children(&mut |child| self.own_operands(plan, child)),
            };
        }
        if matches!(test, Tree::Const(..) | Tree::Param(..) | Tree::Element(_) | Tree::Column(..)) {
            return Ok(test);
        }
        let ty = test.ty();
        let test = self.without_subqueries(plan, test)?;
        let test = self.value_if_taken(plan, test);
        let slot = self.column_of(plan, &test)?;
        let rel = self.fresh_rel();
        plan.scope.insert(Name::Column(rel, 0), slot);
        Ok(Tree::Column(rel, 0, ty))
    }
}

fn array_agg_of_arrays() -> Option<&'static cairn_sql_types::kernel::Aggregate> {
    aggregates::by_name("array_agg").iter().copied().find(|aggregate| aggregate.args == [TypeId::ANYARRAY])
}

fn domain_keys(
    domain: &Domain,
    lowered: &Lowered,
) -> (Vec<datafusion::common::Column>, Vec<datafusion::common::Column>) {
    let outer = domain.columns.iter().map(|(_, slot)| slot.column.clone());
    (outer.collect(), lowered.domain.iter().map(|slot| slot.column.clone()).collect())
}

/// Returns whether the subquery has only FROM and WHERE, and its outer references are only in WHERE conditions without
/// subqueries.
fn is_plain(subquery: &Subquery, select: &Select, run: &Run) -> bool {
    let query = &subquery.query;
    let outer: FxHashSet<RelId> = subquery.outer.iter().map(|(rel, ..)| *rel).collect();
    let mut own = FxHashSet::default();
    select.from.iter().for_each(|item| defined(item, &mut own));
    let mut conditions = Vec::new();
    if let Some(filter) = &select.filter {
        conjuncts(filter, run, &mut conditions);
    }
    let uses_outer = |expr: &Tree| !rels(expr).is_disjoint(&outer);
    let plain_target = |expr: &Tree| !has_subquery(expr) && !is_volatile(expr) && !expr.returns_set();
    query.limit.is_none()
        && query.offset.is_none()
        && select.grouping.is_none()
        && select.having.is_none()
        && select.windows.is_empty()
        && !matches!(select.distinct, Distinct::On(_))
        && !select.from.is_empty()
        && select.targets.iter().all(|target| plain_target(&target.expr))
        && select.from.iter().all(|item| used(item).is_disjoint(&outer))
        && !conditions.iter().any(|condition| uses_outer(condition) && has_subquery(condition))
        && !is_per_row(subquery)
}

/// Replaces the subquery columns in a test by their target expressions.
fn with_targets(test: Tree, select: &Select) -> Result<Tree, SqlError> {
    match test {
        Tree::SubColumn(column, _) => {
            let target = select.targets.get(column).map(|target| target.expr.clone());
            target.ok_or_else(|| SqlError::internal("subquery test refers to a missing column"))
        }
        other => other.map_children(&mut |child| with_targets(child, select)),
    }
}

/// Replaces the subquery columns in a test by the columns of `rel`.
pub(super) fn with_columns(test: Tree, rel: RelId) -> Tree {
    let rebuilt = match test {
        Tree::SubColumn(column, ty) => return Tree::Column(rel, column, ty),
        other => other.map_children(&mut |child| Ok(with_columns(child, rel))),
    };
    rebuilt.expect("the closure never fails")
}

/// Simplifies `(a <> b) IS NOT TRUE` and `(a = b) IS NOT FALSE` to `a = b` if neither operand is nullable, which allows
/// a hash join. They arise from `<> ALL` and `NOT (a = ANY ...)`.
fn simplified(test: Tree, left: &Plan, right: &Plan) -> Tree {
    let Tree::IsBool { arg, value: Some(value), negated: true } = &test else { return test };
    let Tree::Call { function, args, ty } = &**arg else { return test };
    let is_nullable = |expr: &Tree| left.is_nullable(expr) && right.is_nullable(expr);
    if args.iter().any(is_nullable) || !function.strict {
        return test;
    }
    if !value {
        return (**arg).clone();
    }
    match negator(function) {
        Some(function) => Tree::Call { function, args: args.clone(), ty: *ty },
        None => test,
    }
}

/// Rewrites `x = ANY (ARRAY(SELECT y ...))` to `x = ANY (SELECT y ...)`, which is a join instead of an array search per
/// row.
fn set_of_array(expr: Tree) -> Result<Tree, SqlError> {
    let Tree::Quantified { array, test, all } = expr else { return Ok(expr) };
    // The operands of a subquery's test are computed separately, where the value of a `Once` is not available.
    if test.any(|part| matches!(part, Tree::Operand(_))) {
        return Ok(Tree::Quantified { array, test, all });
    }
    // If `y` is itself an array, ANY ranges over its elements, so the rewrite does not apply.
    let is_set = |array: &Tree| match array {
        Tree::ArraySubquery(subquery, _) => !subquery.query.columns[0].ty.id.nests(),
        _ => false,
    };
    let (subquery, cast) = match *array {
        array if is_set(&array) => (array, None),
        Tree::ArrayCast { arg, element, .. } if is_set(&arg) => (*arg, Some(element)),
        array => return Ok(Tree::Quantified { array: Box::new(array), test, all }),
    };
    let Tree::ArraySubquery(subquery, _) = subquery else {
        return Err(SqlError::internal("expected an ARRAY subquery"));
    };
    let ty = subquery.query.columns[0].ty;
    let column = Tree::SubColumn(0, ty);
    let value = match cast {
        Some(element) => with_element(*element, &column)?,
        None => column,
    };
    Ok(Tree::QuantifiedSubquery { subquery, test: Box::new(with_element(*test, &value)?), all })
}

/// Replaces the current array element in the expression by `value`.
fn with_element(expr: Tree, value: &Tree) -> Result<Tree, SqlError> {
    match expr {
        Tree::Element(_) => Ok(value.clone()),
        // These bind their own element.
        inner @ (Tree::ArrayCast { .. } | Tree::Quantified { .. }) => Ok(inner),
        other => other.map_children(&mut |child| with_element(child, value)),
    }
}
