//! Planning of whole queries: WITH, the body, ORDER BY, set operations and VALUES.

use std::sync::Arc;

use cairn_sql_binder::tree::{Body, Distinct, Expr as Tree, Query, SetKind};
use cairn_sql_types::{SqlError, SqlState, Type, TypeId, guard};
use datafusion::common::JoinType;
use datafusion::logical_expr::lit;

use super::build::{append_all, has_subquery, join_plans};
use super::late_sets::{LateSets, come_last};
use super::scope::{Name, Plan, Slot, is_volatile};
use super::{Domain, Lowered, Lowerer};
use crate::leaf::source::Source;

/// Maximum number of generated column names, which bounds the size of a plan.
const DEPTH_MAX: u32 = 1 << 20;

impl Lowerer {
    /// Plans a query. The sort order is returned instead of applied, unless LIMIT needs it.
    pub(super) fn query(&mut self, query: &Query, domain: Option<&Domain>) -> Result<Lowered, SqlError> {
        guard::check_stack()?;
        if guard::remaining_stack() < self.reserved_stack {
            return Err(guard::too_deep());
        }
        guard::poll(10_000)?;
        if self.next_column > DEPTH_MAX {
            return Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, "query is too complex"));
        }
        if query.locking.iter().any(|locking| !locking.relations.is_empty()) {
            // The session rewrites locking queries beforehand, because this executor takes no locks.
            return Err(SqlError::unsupported("FOR UPDATE/SHARE in this context"));
        }
        let depth = self.ctes.len();
        self.push_ctes(&query.with, domain);
        let taken = std::mem::take(&mut self.taken);
        let lowered = self.body(query, domain);
        self.taken = taken;
        self.ctes.truncate(depth);
        lowered
    }

    fn body(&mut self, query: &Query, domain: Option<&Domain>) -> Result<Lowered, SqlError> {
        let mut late = LateSets::default();
        let mut lowered = match &query.body {
            Body::Select(select) if come_last(query, select) => {
                self.select_until_sets(select, domain, Some(&mut late))?
            }
            Body::Select(select) => self.select(select, domain)?,
            Body::SetOperation { kind, all, left, right } => self.set_operation(*kind, *all, left, right, domain)?,
            Body::Values(rows) => self.values(rows, domain)?,
        };
        let slot = |target: usize| {
            lowered
                .columns
                .get(target)
                .cloned()
                .ok_or_else(|| SqlError::internal("ORDER BY refers to a missing column"))
        };
        let order = query.order_by.iter().map(|key| Ok((slot(key.target)?, key.descending, key.nulls_first)));
        let mut order = order.collect::<Result<Vec<_>, SqlError>>()?;
        for (slot, ..) in &order {
            super::build::key(slot.expr(), slot.ty.id)?;
        }
        lowered.is_ordered |= !order.is_empty();
        // The inherited order breaks ties, except where the ties themselves matter.
        if !query.with_ties {
            order.append(&mut lowered.order);
        }
        if let Body::Select(body) = &query.body
            && let Distinct::On(targets) = &body.distinct
        {
            lowered = self.distinct_on(lowered, targets, &order)?;
        }
        lowered.order = order;
        let lowered = self.expand(lowered, late)?;
        self.limited(query, lowered, domain)
    }

    fn distinct_on(
        &mut self,
        mut lowered: Lowered,
        targets: &[usize],
        order: &[(Slot, bool, bool)],
    ) -> Result<Lowered, SqlError> {
        let partition = targets.iter().map(|target| lowered.columns[*target].clone()).collect();
        let mut plan = bare(&lowered);
        let number = self.numbered(&mut plan, &lowered.domain, partition, order.to_vec(), false)?;
        lowered.plan = super::build::filter(plan.plan, number.expr().eq(lit(1_i64)))?;
        lowered.single = false;
        Ok(lowered)
    }

    fn values(&mut self, rows: &[Vec<Tree>], domain: Option<&Domain>) -> Result<Lowered, SqlError> {
        let plain = |value: &Tree| !has_subquery(value) && value.columns().is_empty() && !value.returns_set();
        if domain.is_some_and(|domain| !domain.columns.is_empty()) || !rows.iter().flatten().all(plain) {
            return self.values_as_selects(rows, domain);
        }
        let types: Vec<Type> = rows.first().map(|row| row.iter().map(Tree::ty).collect()).unwrap_or_default();
        let single = rows.len() == 1;
        let volatile = rows.iter().flatten().any(is_volatile);
        let rel = self.fresh_rel();
        let leaf = self.leaf(Source::Values(Arc::new(rows.to_vec())), rel, &types)?;
        let slots = (0..types.len()).map(|column| leaf.slot(&Name::Column(rel, column)).cloned());
        let columns = slots.collect::<Result<Vec<_>, _>>()?;
        let (plan, columns) = self.renamed(leaf.plan, &columns)?;
        Ok(Lowered { plan, columns, domain: Vec::new(), order: Vec::new(), is_ordered: !single, single, volatile })
    }

    /// Plans VALUES with column references or subqueries, as a UNION ALL of one SELECT per row.
    pub(super) fn values_as_selects(
        &mut self,
        rows: &[Vec<Tree>],
        domain: Option<&Domain>,
    ) -> Result<Lowered, SqlError> {
        let mut all = Vec::with_capacity(rows.len());
        for row in rows {
            let targets = row.iter().map(|expr| cairn_sql_binder::tree::Target { expr: expr.clone(), hidden: false });
            let select = cairn_sql_binder::tree::Select {
                from: Vec::new(),
                filter: None,
                grouping: None,
                having: None,
                windows: Vec::new(),
                targets: targets.collect(),
                distinct: Distinct::No,
            };
            all.push(self.select(&select, domain)?);
        }
        self.union_all(all)
    }

    fn set_operation(
        &mut self,
        kind: SetKind,
        all: bool,
        left: &Query,
        right: &Query,
        domain: Option<&Domain>,
    ) -> Result<Lowered, SqlError> {
        let width = left.columns.len();
        if kind == SetKind::Union {
            let mut terms = Vec::new();
            union_terms(left, all, &mut terms);
            union_terms(right, all, &mut terms);
            let terms = terms.into_iter().map(|term| {
                let term = self.query(term, domain)?;
                Ok(visible(if all { self.sorted(term)? } else { term }, width))
            });
            let terms = terms.collect::<Result<Vec<_>, SqlError>>()?;
            let rows = self.union_all(terms)?;
            return if all { Ok(rows) } else { self.distinct_rows(rows) };
        }
        let left = self.query(left, domain)?;
        let right = self.query(right, domain)?;
        let (left, right) = (visible(left, width), visible(right, width));
        let kind = if kind == SetKind::Intersect { JoinType::LeftSemi } else { JoinType::LeftAnti };
        self.matched(left, right, kind, all)
    }

    /// Concatenates the rows of all terms.
    fn union_all(&mut self, terms: Vec<Lowered>) -> Result<Lowered, SqlError> {
        let is_ordered = terms.iter().any(|term| term.is_ordered) || terms.iter().all(|term| term.single);
        let mut terms = terms.into_iter();
        let first = terms.next().ok_or_else(|| SqlError::internal("UNION has no inputs"))?;
        if terms.len() == 0 {
            return Ok(first);
        }
        let slots: Vec<Slot> = first.columns.iter().chain(&first.domain).cloned().collect();
        let (plan, fresh) = self.renamed(first.plan, &slots)?;
        let (mut plans, mut volatile) = (vec![plan], first.volatile);
        for term in terms {
            let slots = term.columns.iter().chain(&term.domain).zip(&fresh);
            let exprs = slots.map(|(slot, fresh)| slot.expr().alias(&fresh.column.name)).collect();
            plans.push(super::build::project(term.plan, exprs)?);
            volatile |= term.volatile;
        }
        let mut columns: Vec<Slot> = fresh.into_iter().map(|slot| Slot { nullable: true, ..slot }).collect();
        let domain = columns.split_off(first.columns.len());
        Ok(Lowered { plan: append_all(plans), columns, domain, order: Vec::new(), is_ordered, single: false, volatile })
    }

    /// Removes duplicate rows.
    pub(super) fn distinct_rows(&mut self, lowered: Lowered) -> Result<Lowered, SqlError> {
        let mut plan = bare(&lowered);
        let mut columns = self.distinct(&mut plan, &lowered.columns, &lowered.domain)?;
        let domain = columns.split_off(lowered.columns.len());
        Ok(Lowered { plan: plan.plan, columns, domain, order: Vec::new(), is_ordered: false, ..lowered })
    }

    /// Plans INTERSECT as a semi-join and EXCEPT as an anti-join. With ALL, duplicates are numbered, and the `n`th on
    /// the left matches the `n`th on the right.
    fn matched(&mut self, left: Lowered, right: Lowered, kind: JoinType, all: bool) -> Result<Lowered, SqlError> {
        let left = if all { left } else { self.distinct_rows(left)? };
        let (mut left_plan, left_keys) = self.matching_keys(&left, all)?;
        let (right_plan, right_keys) = self.matching_keys(&right, all)?;
        left_plan.plan = join_plans(left_plan.plan, right_plan.plan, kind, (left_keys, right_keys), None, true)?;
        Ok(Lowered {
            plan: left_plan.plan,
            is_ordered: false,
            single: false,
            volatile: left.volatile || right.volatile,
            ..left
        })
    }

    fn matching_keys(
        &mut self,
        side: &Lowered,
        all: bool,
    ) -> Result<(Plan, Vec<datafusion::common::Column>), SqlError> {
        let mut plan = bare(side);
        let mut keys = Vec::new();
        if all {
            let number = self.numbered(&mut plan, &side.domain, side.columns.clone(), Vec::new(), false)?;
            keys.push(number.column);
        }
        for slot in &side.columns {
            keys.push(self.key_of(&mut plan, slot)?);
        }
        keys.extend(side.domain.iter().map(|slot| slot.column.clone()));
        Ok((plan, keys))
    }
}

/// Flattens nested unions. A UNION inside a UNION ALL stays one term.
fn union_terms<'q>(query: &'q Query, all: bool, terms: &mut Vec<&'q Query>) {
    let bare = query.with.is_empty() && query.order_by.is_empty() && query.limit.is_none() && query.offset.is_none();
    match &query.body {
        Body::SetOperation { kind: SetKind::Union, all: inner, left, right } if bare && (*inner || !all) => {
            union_terms(left, all, terms);
            union_terms(right, all, terms);
        }
        _ => terms.push(query),
    }
}

/// Returns a query's plan with an empty scope.
pub(super) fn bare(lowered: &Lowered) -> Plan {
    Plan { plan: lowered.plan.clone(), scope: Default::default(), volatile: lowered.volatile, base: None }
}

fn visible(mut lowered: Lowered, width: usize) -> Lowered {
    lowered.columns.truncate(width);
    lowered.order.clear();
    lowered
}

/// Type of row numbers.
pub(super) const NUMBER: Type = Type::plain(TypeId::INT8);
