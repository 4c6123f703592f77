//! Subqueries in expressions.
//!
//! As a condition of WHERE, EXISTS and ANY are semijoins, NOT EXISTS and ALL antijoins. Anywhere else the subquery becomes
//! columns of the plan around it, by a join that neither loses nor doubles rows: one row per tuple of its domain.

use std::sync::Arc;

use cairn_sql_binder::quantified::{Question, negator};
use cairn_sql_binder::tree::{Body, Distinct, Expr as Tree, RelId, Select, Subquery};
use cairn_sql_types::{Array, Datum, SqlError, Type, TypeId, aggregates};
use datafusion::common::JoinType;
use datafusion::logical_expr::{Expr, LogicalPlan, lit};
use rustc_hash::FxHashSet;

use super::build::{aggregate, first_row, has_subquery, join_plans, needs_keeping, rels};
use super::condition::conjuncts;
use super::from::{defined, relation, used};
use super::per_row::is_per_row;
use super::scope::{Name, Plan, Slot, is_volatile};
use super::{Domain, Lowered, Lowerer};
use crate::aggregate::Kernel;
use crate::context::Run;
use crate::eval::SINGLE_ROW;

/// Does a test read the row under test? What stands inside another test means that one's.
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

impl Lowerer {
    /// The distinct tuples of the plan's columns that a subquery and its test use. They may be more than the plan has by now: what is joined
    /// to them is joined back.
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
        let rows = match &plan.base {
            Some(base) if has_all(base) && !needs_keeping(base) => base.clone(),
            _ => {
                // They are read again by whoever wants the subquery's values.
                if plan.volatile || needs_keeping(&plan.plan) {
                    self.keep(plan)?;
                }
                plan.plan.clone()
            }
        };
        let rows = self.rows_taken(plan, rows)?;
        Ok(Domain { plan: aggregate(rows, keys, Vec::new())?, columns: domain })
    }

    /// Rows that fulfil a condition that may hold subqueries.
    pub(super) fn condition(&mut self, plan: &mut Plan, condition: Tree) -> Result<(), SqlError> {
        let (inner, negated) = match condition {
            Tree::Not(inner) => (*inner, true),
            other => (other, false),
        };
        match set_of_array(inner)? {
            Tree::Exists { subquery, negated: not } => self.semijoin(plan, &subquery, None, not != negated),
            Tree::QuantifiedSubquery { subquery, test, all }
                if subquery.outer.is_empty() && Question::of(&test, all).is_some() =>
            {
                self.filter_quantified(plan, &subquery, (*test, all), !negated)
            }
            Tree::QuantifiedSubquery { subquery, test, all } if all == negated => {
                // ANY, or NOT ALL: some row's test is true (or false).
                let test = if negated { Tree::Not(test) } else { *test };
                self.semijoin(plan, &subquery, Some(test), false)
            }
            Tree::QuantifiedSubquery { subquery, test, .. } => {
                // ALL, or NOT ANY: no row's test is anything but true (or false).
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

    /// Keeps the rows for which the subquery has a row (or has none), with `test` true if there is one.
    fn semijoin(
        &mut self,
        plan: &mut Plan,
        subquery: &Subquery,
        test: Option<Tree>,
        anti: bool,
    ) -> Result<(), SqlError> {
        let kind = if anti { JoinType::LeftAnti } else { JoinType::LeftSemi };
        let test = test.map(|test| self.own_operands(plan, test)).transpose()?;
        // Where all rows ask the same, one row answers.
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
                let base = plan.tuples();
                *plan = self.joined(plan.clone(), inner, kind, joined)?;
                plan.base = base;
            }
        }
        Ok(())
    }

    /// FROM and WHERE of a plain subquery; the conditions that use columns from outside are returned.
    fn plain_subquery(&mut self, subquery: &Subquery, select: &Select) -> Result<(Plan, Vec<Tree>), SqlError> {
        let outer: FxHashSet<RelId> = subquery.outer.iter().map(|(rel, ..)| *rel).collect();
        let mut conditions = Vec::new();
        if let Some(filter) = &select.filter {
            conjuncts(filter, &self.run, &mut conditions);
        }
        let (on, own): (Vec<Tree>, Vec<Tree>) =
            conditions.into_iter().partition(|condition| !rels(condition).is_disjoint(&outer));
        let depth = self.ctes.len();
        self.bring_items(&subquery.query.with, None);
        let result = self.from(&select.from, own, None);
        let result = result.and_then(|(mut plan, late)| {
            late.into_iter().try_for_each(|condition| self.condition(&mut plan, condition))?;
            Ok((plan, on))
        });
        self.ctes.truncate(depth);
        result
    }

    /// An expression whose subqueries have become columns of the plan.
    pub(super) fn without_subqueries(&mut self, plan: &mut Plan, expr: Tree) -> Result<Tree, SqlError> {
        if !has_subquery(&expr) {
            return Ok(expr);
        }
        match set_of_array(expr)? {
            Tree::Scalar(subquery, ty) => self.scalar_subquery(plan, &subquery, ty),
            Tree::ArraySubquery(subquery, ty) => self.array_subquery(plan, &subquery, ty),
            Tree::Exists { subquery, negated } => {
                let domain = self.domain(plan, &subquery, None)?;
                let lowered = self.query(&subquery.query, Some(&domain))?;
                let found = self.found(plan, lowered, &domain, vec![None])?.remove(0);
                Ok(Tree::IsNull { arg: Box::new(found), negated: !negated })
            }
            Tree::QuantifiedSubquery { subquery, test, all } => self.quantified(plan, &subquery, *test, all),
            lazy @ (Tree::Case { .. } | Tree::Coalesce(..)) => self.without_lazy_subqueries(plan, lazy),
            other => other.map_children(&mut |child| self.without_subqueries(plan, child)),
        }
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
        // Arrays become one more dimension.
        let kernel = match value.ty.id.nests() {
            true => array_agg_of_arrays().map(Kernel::Library),
            false => Some(Kernel::Collect(ty.id)),
        };
        let kernel = kernel.ok_or_else(|| SqlError::internal("array_agg takes arrays"))?;
        let mut call = self.own_call(kernel, vec![value.ty.id], ty);
        call.order = lowered.order.iter().map(|(slot, descending, first)| (slot.ty.id, *descending, *first)).collect();
        let args = std::iter::once(value.expr()).chain(lowered.order.iter().map(|(slot, ..)| slot.expr())).collect();
        let column = self.fresh_column();
        let collect = call.over(args).alias(&column.name);
        lowered.plan = aggregate(lowered.plan, lowered.domain.iter().map(Slot::expr).collect(), vec![collect])?;
        let rel = self.attach(plan, lowered, &domain, &[Slot { column, ty, nullable: false }])?;
        let element = ty.id.element().ok_or_else(|| SqlError::internal("ARRAY of no array type"))?;
        let empty = Datum::Array(Arc::new(Array { element, dimensions: Vec::new(), elements: Vec::new() }));
        Ok(Tree::Coalesce(vec![Tree::Column(rel, 0, ty), Tree::Const(empty, ty)], ty))
    }

    /// For every test (`None`: any row) a column that is NULL where no row of the subquery fulfils it.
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

    /// A subquery's columns under `rel`, and the domain's under their own names.
    fn beside_domain(&self, lowered: &Lowered, domain: &Domain, rel: RelId) -> Plan {
        let mut plan = relation(lowered.plan.clone(), rel, &lowered.columns, lowered.volatile);
        for (((rel, column), _), slot) in domain.columns.iter().zip(&lowered.domain) {
            plan.scope.insert(Name::Column(*rel, *column), slot.clone());
        }
        plan
    }

    /// Joins a subquery's columns to the plan, by its domain. Without one it is a single row.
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

    /// A test whose operands from outside are columns of the plan.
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

/// Is it FROM and WHERE alone, with everything from outside in conditions of WHERE?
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

/// A test over a subquery's columns as a test over what they compute.
fn with_targets(test: Tree, select: &Select) -> Result<Tree, SqlError> {
    match test {
        Tree::SubColumn(column, _) => {
            let target = select.targets.get(column).map(|target| target.expr.clone());
            target.ok_or_else(|| SqlError::internal("a test of a column that is not there"))
        }
        other => other.map_children(&mut |child| with_targets(child, select)),
    }
}

/// A test over a subquery's columns as a test over columns of `rel`.
pub(super) fn with_columns(test: Tree, rel: RelId) -> Tree {
    let rebuilt = match test {
        Tree::SubColumn(column, ty) => return Tree::Column(rel, column, ty),
        other => other.map_children(&mut |child| Ok(with_columns(child, rel))),
    };
    rebuilt.expect("nothing here fails")
}

/// `(a <> b) IS NOT TRUE` is `a = b` where neither can be NULL: a hash join instead of a nested loop. Likewise with
/// `(a = b) IS NOT FALSE`, which NOT (a = ANY ...) leads to.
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

/// `x = ANY (ARRAY(SELECT y ...))` asks what `x = ANY (SELECT y ...)` does, which is a join and not a search in a list for each row.
fn set_of_array(expr: Tree) -> Result<Tree, SqlError> {
    let Tree::Quantified { array, test, all } = expr else { return Ok(expr) };
    // The elements of arrays would be those of all of them.
    let is_set = |array: &Tree| match array {
        Tree::ArraySubquery(subquery, _) => !subquery.query.columns[0].ty.id.nests(),
        _ => false,
    };
    let (subquery, cast) = match *array {
        array if is_set(&array) => (array, None),
        Tree::ArrayCast { arg, element, .. } if is_set(&arg) => (*arg, Some(element)),
        array => return Ok(Tree::Quantified { array: Box::new(array), test, all }),
    };
    let Tree::ArraySubquery(subquery, _) = subquery else { return Err(SqlError::internal("a set of values")) };
    let ty = subquery.query.columns[0].ty;
    let column = Tree::SubColumn(0, ty);
    let value = match cast {
        Some(element) => with_element(*element, &column)?,
        None => column,
    };
    Ok(Tree::QuantifiedSubquery { subquery, test: Box::new(with_element(*test, &value)?), all })
}

/// The expression with `value` for the element in sight.
fn with_element(expr: Tree, value: &Tree) -> Result<Tree, SqlError> {
    match expr {
        Tree::Element(_) => Ok(value.clone()),
        // They have elements of their own.
        inner @ (Tree::ArrayCast { .. } | Tree::Quantified { .. }) => Ok(inner),
        other => other.map_children(&mut |child| with_element(child, value)),
    }
}
