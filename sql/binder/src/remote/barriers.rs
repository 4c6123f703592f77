//! Conditions through the security barriers of row-level security. A shard receives the policy together with the
//! leakproof conditions of the enclosing query. The coordinator evaluates the others, on visible rows only.

use super::TableReference;
use crate::tree::{Body, Distinct, Expr, FromItem, RelId, Target};

/// A security barrier that only filters one table, and has its columns at the same positions.
pub(super) struct TableBarrier<'a> {
    /// The relation by which the enclosing query reads it.
    pub(super) outer: RelId,
    pub(super) scan: TableReference,
    pub(super) visible: Option<&'a Expr>,
}

impl<'a> TableBarrier<'a> {
    pub(super) fn of(item: &'a FromItem) -> Option<Self> {
        let FromItem::Subquery { rel: outer, subquery, .. } = item else { return None };
        let Body::Select(select) = &subquery.query.body else { return None };
        let [FromItem::Table { rel, table, .. }] = &select.from[..] else { return None };
        let is_column = |at: usize| {
            matches!(select.targets.get(at), Some(Target { expr: Expr::Column(of, own, _), hidden: false })
                if (of, *own) == (rel, at))
        };
        let only_filters = subquery.query.admits_leakproof_conditions()
            && subquery.query.order_by.is_empty()
            && select.grouping.is_none()
            && select.distinct == Distinct::No
            && select.targets.iter().all(|own| matches!(own.expr, Expr::Column(..) | Expr::Const(..)))
            && table.live_columns().all(|(at, _)| is_column(at));
        only_filters.then(|| Self {
            outer: *outer,
            scan: TableReference::new(*rel, table),
            visible: select.filter.as_ref(),
        })
    }
}

/// Merges the reference to each barrier into that to its table. `barriers` has their relations, in that order.
pub(super) fn merge_references(references: &mut Vec<TableReference>, barriers: &[(RelId, RelId)]) {
    for (outer, inner) in barriers.iter().copied() {
        let Some(barrier) = references.extract_if(.., |own| own.rel == outer).last() else { continue };
        let is_column = |at: usize| barrier.table.columns.get(at).is_some_and(|column| !column.dropped);
        let passes = |own: &&Expr| own.is_leakproof(None) && own.columns().iter().all(|(_, at, _)| is_column(*at));
        for reference in references.iter_mut() {
            if reference.rel == inner {
                let conditions = barrier.conditions.iter().filter(passes);
                reference.conditions.extend(conditions.map(|own| with_relation(own.clone(), outer, inner)));
                reference.equal.extend(barrier.equal.iter().filter(|(at, _)| is_column(*at)));
            }
            for (_, other) in reference.equal.iter_mut().filter(|(_, (of, at))| *of == outer && is_column(*at)) {
                other.0 = inner;
            }
        }
    }
}

/// Makes an expression without subqueries read the columns of `to` instead of `from`.
pub(super) fn with_relation(expr: Expr, from: RelId, to: RelId) -> Expr {
    match expr {
        Expr::Column(rel, at, ty) if rel == from => Expr::Column(to, at, ty),
        other => other.map_children(&mut |part| Ok(with_relation(part, from, to))).expect("the callback never fails"),
    }
}
