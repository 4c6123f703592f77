//! Turns `IN`, `EXISTS` and their negations into semi-joins and anti-joins.
//!
//! The subquery becomes an item of the join that reads no other item. Its conditions on the outer rows become *links*:
//!
//! ```text
//!   EXISTS (SELECT FROM b WHERE b.k = a.k AND b.n > 0)      item: (SELECT b.k FROM b WHERE b.n > 0) s    link: s.k = a.k
//!   a.k IN (SELECT k FROM b LIMIT 5)                        item: (SELECT k FROM b LIMIT 5) s            link: a.k = s.k
//! ```
//! Any other subquery remains a condition, which a subplan evaluates.

use std::rc::Rc;

use cairn_sql_binder::never_null::{is_never_null, without_relabels};
use cairn_sql_binder::quantified::QuantifiedTest;
use cairn_sql_binder::rejects_null;
use cairn_sql_binder::tree::{Body, Distinct, Expr, FromItem, OutputColumn, Query, RelId, Select, Subquery, Target};
use cairn_sql_catalog::hidden_rows::{BarrierReads, has_policies};
use cairn_sql_types::Datum;
use cairn_sql_types::members::Members;

use super::conjunct::{Conjunct, Conjuncts, equal, equality, is_movable, is_simple, is_volatile_call, relations};
use super::from::{Flat, item_of, provided_by};
use super::input::HashKey;
use super::select::{plain_query, replace};
use super::{Planned, Planner, for_each_item, has_supplied_rows, is_repeatable};

/// The relation of a statement's first semi-join. It is above those of a bound statement.
const FIRST_RELATION: u32 = 5 << 29;

/// The items of a join from which further subqueries remain conditions.
const ITEMS_MAX: usize = 32;

/// A subquery as an item of a join.
pub(crate) struct SemiJoin {
    /// A [`FromItem::Subquery`].
    pub(crate) from: FromItem,
    /// Its columns.
    pub(super) columns: Vec<(RelId, usize)>,
    /// Whether the join returns the outer rows that have no match.
    pub(super) is_anti: bool,
    /// The conjuncts that a matching row satisfies. At least one is a hash key.
    pub(super) links: Conjuncts,
    /// For an anti-join, the conjuncts on the outer row alone without which nothing matches.
    pub(super) gate: Conjuncts,
    /// Whether a second evaluation could return other rows or repeat an effect.
    pub(crate) runs_once: bool,
}

/// A subquery that does not read the join's items, and the conditions that connect it to them.
struct Decorrelated {
    subquery: Subquery,
    links: Vec<Expr>,
}

impl Planner<'_> {
    /// Removes the conjuncts that can be semi-joins or anti-joins, and returns those.
    pub(super) fn take_semi_joins(&self, from: &[FromItem], flat: &mut Flat<'_>) -> Planned<Vec<Rc<SemiJoin>>> {
        let candidates = flat.conjuncts.iter().filter(|conjunct| sublink(&conjunct.expr).is_some());
        let candidates: Conjuncts = candidates.cloned().collect();
        if candidates.is_empty() || !self.can_plan_twice() {
            return Ok(Vec::new());
        }
        // A policy is a conjunct like any other, and must be tested before its table's values reach another input.
        let is_alone =
            flat.items.len() == 1 && candidates.len() == 1 && !flat.conjuncts.iter().any(|own| own.is_volatile);
        let mut joins = Vec::new();
        for conjunct in candidates.iter().take(ITEMS_MAX.saturating_sub(flat.items.len())) {
            let reads_hidden_rows = || conjunct.relations.iter().any(|rel| self.may_have_hidden_rows(from, *rel));
            if conjunct.is_volatile || has_copy(conjunct, &flat.conjuncts) || !is_alone && reads_hidden_rows() {
                continue;
            }
            let Some(mut join) = self.semi_join(&conjunct.expr, from)? else { continue };
            flat.conjuncts.retain(|own| !Rc::ptr_eq(own, conjunct));
            if !join.is_anti {
                flat.conjuncts.append(&mut join.gate);
            }
            joins.push(Rc::new(join));
        }
        Ok(joins)
    }

    /// Returns whether the join's conjuncts may include a policy, or the condition of a security barrier, on `rel`.
    fn may_have_hidden_rows(&self, from: &[FromItem], rel: RelId) -> bool {
        let Some(FromItem::Table { table, .. }) = item_of(from, rel) else { return false };
        has_policies(self.catalog, table)
            || self.written.get() == Some(rel) && BarrierReads::of(self.catalog).contains(table.oid)
    }

    fn semi_join(&self, condition: &Expr, from: &[FromItem]) -> Planned<Option<SemiJoin>> {
        let rel = self.new_relation();
        let outer: Vec<RelId> = from.iter().flat_map(provided_by).collect();
        let Some((Decorrelated { subquery, links }, is_anti)) = split(condition, rel, from, &outer) else {
            return Ok(None);
        };
        let (links, mut gate): (Conjuncts, Conjuncts) =
            self.conjuncts(&links)?.into_iter().partition(|link| link.relations.contains(&rel));
        let is_correlated = condition.any(|part| part.subquery().is_some_and(|own| reads_any(&own.outer, &outer)));
        let runs_once = !is_correlated && must_run_once(&subquery.query);
        let is_key = |link: &Rc<Conjunct>| {
            link.relations.iter().any(|own| outer.contains(own)) && HashKey::of(link, &[rel]).is_some()
        };
        // Any other link could be pushed into the subquery, which would change its effects.
        if !links.iter().any(is_key) || runs_once && !links.iter().all(is_key) {
            return Ok(None);
        }
        if !runs_once {
            let implied = links.iter().filter_map(|link| with_known_key(&link.expr, rel, &subquery.query));
            gate.extend(self.conjuncts(&implied.collect::<Vec<_>>())?);
        }
        let columns = (0..subquery.query.columns.len()).map(|column| (rel, column)).collect();
        Ok(Some(SemiJoin { from: as_item(rel, subquery), columns, is_anti, links, gate, runs_once }))
    }

    /// Rewrites the subquery of an `EXISTS` that remains a condition as `SELECT FROM item WHERE links`, so that its
    /// executions can switch to a shared hash table.
    pub(crate) fn decorrelated_exists(&self, subquery: &Subquery) -> Option<Subquery> {
        if subquery.outer.is_empty() || !self.can_plan_twice() || !is_repeatable(&subquery.query) {
            return None;
        }
        let (rel, outer) = (self.new_relation(), Vec::from_iter(subquery.outer.iter().map(|(own, ..)| *own)));
        let Decorrelated { subquery: item, links } = split_exists(subquery, rel, &outer)?;
        links.iter().find(|link| equality(link).is_some() && relations(link).contains(&rel))?;
        let filter = links.into_iter().reduce(|all, next| Expr::And(vec![all, next]));
        let query = plain_query(vec![as_item(rel, item)], filter, Vec::new(), Vec::new());
        Some(Subquery { query, outer: subquery.outer.clone() })
    }

    fn new_relation(&self) -> RelId {
        RelId(FIRST_RELATION + self.semi_joins.replace(self.semi_joins.get() + 1))
    }
}

fn as_item(rel: RelId, subquery: Subquery) -> FromItem {
    FromItem::Subquery { rel, subquery: Box::new(subquery), lateral: false, alias: "subquery".into() }
}

/// Derives `a.k = 5` from the link `s.k = a.k`, if the subquery `s` has the condition `k = 5`.
fn with_known_key(link: &Expr, rel: RelId, query: &Query) -> Option<Expr> {
    let Body::Select(select) = &query.body else { return None };
    let is_usable =
        |[a, b]: &[&Expr; 2]| Members::kind(a.ty().id, b.ty().id).is_some() && [*a, *b].iter().all(is_simple);
    let (at, outer) = match equality(link).filter(is_usable)? {
        [Expr::Column(of, at, _), outer] | [outer, Expr::Column(of, at, _)] if *of == rel => (*at, outer),
        _ => return None,
    };
    let key = Some(&select.targets[at].expr).filter(|key| matches!(key, Expr::Column(..)))?;
    let mut equalities = select.filter.iter().flat_map(Expr::conjuncts).filter_map(equality).filter(is_usable);
    let [_, value] = equalities.find(|[column, value]| column.is_same(key) && relations(value).is_empty())?;
    equal(outer, value).filter(|implied| !relations(implied).contains(&rel))
}

/// Returns whether a query has effects, or keeps rows that another plan might not choose. A subquery in one of its
/// expressions may choose rows, because all plans share its result unless it is correlated.
fn must_run_once(query: &Query) -> bool {
    fn chooses_rows(query: &Query) -> bool {
        let mut found = query.limit.is_some()
            || query.offset.is_some() && !query.admits_leakproof_conditions()
            || query.with.iter().any(|cte| chooses_rows(&cte.query));
        match &query.body {
            Body::Select(select) => {
                found |= matches!(select.distinct, Distinct::On(_));
                let mut visit = |item: &FromItem| {
                    found |= matches!(item, FromItem::Subquery { subquery, .. } if chooses_rows(&subquery.query));
                };
                select.from.iter().for_each(|item| item.walk(&mut visit));
            }
            Body::SetOperation { left, right, .. } => found |= chooses_rows(left) || chooses_rows(right),
            Body::Values(_) => {}
        }
        found
    }
    chooses_rows(query) || locks_rows(query) || query.any_expr(&mut is_volatile_call)
}

fn locks_rows(query: &Query) -> bool {
    let mut found = false;
    query.for_each_query(&mut |inner| found |= !inner.locking.is_empty());
    found
}

/// Matches `EXISTS`, `ANY` or `ALL` over a subquery. Also returns whether it is below `NOT`.
fn sublink(condition: &Expr) -> Option<(&Expr, bool)> {
    match condition {
        Expr::Not(arg) => sublink(arg).map(|(found, is_negated)| (found, !is_negated)),
        Expr::Exists { .. } | Expr::QuantifiedSubquery { .. } => Some((condition, false)),
        _ => None,
    }
}

/// Returns whether another conjunct must share the result of this one's subquery.
fn has_copy(conjunct: &Rc<Conjunct>, all: &[Rc<Conjunct>]) -> bool {
    let identity = |part: &Expr| part.subquery()?.shared_identity();
    let Some(own) = sublink(&conjunct.expr).and_then(|(found, _)| identity(found)) else { return false };
    let mut others = all.iter().filter(|other| !Rc::ptr_eq(other, conjunct));
    others.any(|other| other.expr.any(|part| identity(part).as_ref() == Some(&own)))
}

fn reads_any<T>(columns: &[(RelId, usize, T)], relations: &[RelId]) -> bool {
    columns.iter().any(|(rel, ..)| relations.contains(rel))
}

/// Splits a condition on the relations `outer` of `from` into the subquery `rel` and its links. Also returns whether
/// the condition holds for the rows without a match.
fn split(condition: &Expr, rel: RelId, from: &[FromItem], outer: &[RelId]) -> Option<(Decorrelated, bool)> {
    let (found, is_negated) = sublink(condition)?;
    let subquery = found.subquery()?;
    // The session can supply the rows of a whole subquery only as it was written.
    if has_supplied_rows(&subquery.query) || !relations(found).iter().any(|own| outer.contains(own)) {
        return None;
    }
    let (test, all) = match found {
        Expr::QuantifiedSubquery { test, all, .. } => (test, *all),
        Expr::Exists { negated, .. } => return Some((split_exists(subquery, rel, outer)?, *negated != is_negated)),
        _ => return None,
    };
    let QuantifiedTest::Among(pairs) = QuantifiedTest::of(test, all)? else { return None };
    let is_anti = all != is_negated;
    // With a NULL on either side, NOT IN is not true although no row matches.
    let is_member_never_null = |member: &Expr| match (without_relabels(member), &subquery.query.body) {
        (Expr::SubColumn(at, _), Body::Select(select)) => {
            let target = &select.targets[*at].expr;
            let is_filtered = |filter| rejects_null(filter, &|part| part.is_same(target));
            is_never_null(target, &select.from)
                || matches!(target, Expr::Column(..))
                    && select.grouping.is_none()
                    && select.filter.iter().any(is_filtered)
        }
        _ => false,
    };
    if is_anti && !pairs.iter().all(|pair| is_never_null(pair.operand, from) && is_member_never_null(pair.member)) {
        return None;
    }
    let mut split = match reads_any(&subquery.outer, outer) {
        true if subquery.query.limit.is_some() => return None,
        true => decorrelate(subquery, subquery.query.columns.len(), rel, outer)?,
        false => Decorrelated { subquery: subquery.clone(), links: Vec::new() },
    };
    for pair in pairs {
        let mut column = |part: &Expr| match part {
            Expr::SubColumn(at, ty) => Some(Some(Expr::Column(rel, *at, *ty))),
            _ => Some(None),
        };
        split.links.push(replace(Some(pair.test()).filter(is_movable)?, &mut column)?);
    }
    Some((split, is_anti))
}

fn split_exists(subquery: &Subquery, rel: RelId, outer: &[RelId]) -> Option<Decorrelated> {
    let mut split = decorrelate(subquery, 0, rel, outer)?;
    match &subquery.query.limit {
        None | Some(Expr::Const(Datum::Int8(1..), _)) => {}
        // `EXISTS (SELECT LIMIT n)` is false or fails for the same values as the original.
        Some(limit) if is_movable(limit) && relations(limit).is_empty() => {
            let query = Query { limit: Some(limit.clone()), ..plain_query(Vec::new(), None, Vec::new(), Vec::new()) };
            split
                .links
                .push(Expr::Exists { subquery: Box::new(Subquery { query, outer: Vec::new() }), negated: false });
        }
        Some(_) => return None,
    }
    Some(split)
}

/// Moves the conjuncts of WHERE that read `outer` out of a subquery, and drops its DISTINCT, ORDER BY and LIMIT. The
/// result has the first `width` columns, followed by those that the links read.
fn decorrelate(subquery: &Subquery, width: usize, rel: RelId, outer: &[RelId]) -> Option<Decorrelated> {
    let (query, Body::Select(select)) = (&subquery.query, &subquery.query.body) else { return None };
    if locks_rows(query) || !query.with.is_empty() || query.offset.is_some() || !is_plain(select) {
        return None;
    }
    let (mut targets, mut columns) = (select.targets[..width].to_vec(), query.columns[..width].to_vec());
    let inner: Vec<RelId> = select.from.iter().flat_map(provided_by).collect();
    let mut output_column = |part: &Expr| {
        if !matches!(part, Expr::Column(own, ..) | Expr::RowId(own) if inner.contains(own)) {
            return Some(None);
        }
        let at = targets.iter().position(|target| target.expr.is_same(part)).unwrap_or_else(|| {
            targets.push(Target { expr: part.clone(), hidden: false });
            columns.push(OutputColumn { name: column_name(part, &select.from), ty: part.ty(), source: None });
            targets.len() - 1
        });
        Some(Some(Expr::Column(rel, at, part.ty())))
    };
    let (mut links, mut rest) = (Vec::new(), Vec::new());
    for conjunct in select.filter.iter().flat_map(Expr::conjuncts) {
        match relations(conjunct).iter().any(|own| outer.contains(own)) {
            true if is_movable(conjunct) => links.push(replace(conjunct.clone(), &mut output_column)?),
            true => return None,
            false => rest.push(conjunct.clone()),
        }
    }
    let filter = rest.into_iter().reduce(|all, next| Expr::And(vec![all, next]));
    let query = plain_query(select.from.clone(), filter, targets, columns);
    let mut is_correlated =
        query.any_expr(&mut |part| matches!(part, Expr::Column(own, ..) | Expr::RowId(own) if outer.contains(own)));
    for_each_item(&query, &mut |item| is_correlated |= reads_any(item.outer_columns(), outer));
    let outer = subquery.outer.iter().filter(|(own, ..)| !outer.contains(own)).copied().collect();
    (!is_correlated).then_some(Decorrelated { subquery: Subquery { query, outer }, links })
}

/// Returns whether each row of the join gives one row of the result, apart from duplicates.
pub(super) fn is_plain(select: &Select) -> bool {
    select.grouping.is_none()
        && select.having.is_none()
        && select.windows.is_empty()
        && !matches!(select.distinct, Distinct::On(_))
        && !select.targets.iter().any(|target| target.expr.returns_set())
}

/// Returns the name under which EXPLAIN shows a column.
fn column_name(column: &Expr, from: &[FromItem]) -> std::sync::Arc<str> {
    let name = |rel: RelId, at: usize| match item_of(from, rel)? {
        FromItem::Table { table, .. } => Some(table.columns.get(at)?.name.clone()),
        FromItem::Subquery { subquery, .. } => Some(subquery.query.columns.get(at)?.name.clone()),
        _ => None,
    };
    if let Expr::Column(rel, at, _) = column { name(*rel, *at) } else { None }.unwrap_or_else(|| "key".into())
}
