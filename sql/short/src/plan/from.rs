//! Flattens FROM into a list of items that the join search may reorder.
//!
//! Inner joins dissolve into items and conjuncts. The nullable side of a left join is one item with its own conjuncts,
//! and so is a whole full join.

use std::rc::Rc;

use cairn_sql_binder::rejects_null;
use cairn_sql_binder::tree::{Body, Expr, FromItem, JoinKind, RelId};
use cairn_sql_catalog::schema::TableKey;

use super::conjunct::{Conjuncts, relations};
use super::cost::LOOPS;
use super::join_order::Goal;
use super::semi_join::{SemiJoin, is_plain};
use super::{Planned, Planner, is_repeatable};

/// One item of a flattened FROM.
pub(super) struct Item<'q> {
    pub(super) from: &'q FromItem,
    /// The relations that it provides.
    pub(super) provides: Vec<RelId>,
    /// The other relations that it reads through LATERAL or an outer reference.
    pub(super) reads: Vec<RelId>,
    /// The ON clause, if it is the nullable side of a left join.
    pub(super) on: Option<Conjuncts>,
    pub(super) semi_join: Option<&'q Rc<SemiJoin>>,
}

/// FROM and WHERE as items and the conjuncts on all of them.
pub(super) struct Flat<'q> {
    pub(super) items: Vec<Item<'q>>,
    pub(super) conjuncts: Conjuncts,
}

impl<'q> Item<'q> {
    fn new(from: &'q FromItem, on: Option<Conjuncts>) -> Self {
        let (provides, mut reads) = (provided_by(from), Vec::new());
        from.walk(&mut |item| {
            reads.extend(item.outer_columns().iter().map(|(rel, ..)| *rel));
            reads.extend(item.exprs().iter().flat_map(relations));
        });
        reads.retain(|rel| !provides.contains(rel));
        Self { from, provides, reads, on, semi_join: None }
    }

    pub(super) fn of_semi_join(join: &'q Rc<SemiJoin>) -> Self {
        Self { semi_join: Some(join), ..Self::new(&join.from, None) }
    }
}

/// Finds the item that provides a relation.
pub(crate) fn item_of(from: &[FromItem], rel: RelId) -> Option<&FromItem> {
    let mut found = None;
    for item in from {
        item.walk(&mut |item| found = found.or(Some(item).filter(|item| item.relation() == Some(rel))));
    }
    found
}

/// Returns the relations of a FROM item.
pub(super) fn provided_by(from: &FromItem) -> Vec<RelId> {
    let mut provides = Vec::new();
    from.walk(&mut |item| provides.extend(item.relation()));
    provides
}

/// Like [`rejects_null`], but also looks at the WHERE clause of `EXISTS`.
fn needs_value(condition: &Expr, is_null: &dyn Fn(&Expr) -> bool) -> bool {
    let Expr::Exists { subquery, negated: false } = condition else { return rejects_null(condition, is_null) };
    matches!(&subquery.query.body, Body::Select(select)
        if is_plain(select) && select.filter.as_ref().is_some_and(|filter| rejects_null(filter, is_null)))
}

impl Planner<'_> {
    /// Removes the left joins that find at most one row, if nothing reads it. The goal lists a column once for each
    /// reference to it.
    pub(super) fn remove_unused(&self, flat: &mut Flat<'_>, goal: &Goal<'_>) -> Planned<()> {
        let mut removed: Vec<RelId> = Vec::new();
        for at in (0..flat.items.len()).rev() {
            let item = &flat.items[at];
            let (Some(on), Some(rel)) = (&item.on, item.from.relation()) else { continue };
            let written = on.iter().filter(|conjunct| !conjunct.is_implied);
            let own = written.flat_map(|conjunct| conjunct.expr.columns()).map(|(of, ..)| of);
            let own: Vec<RelId> = own.chain(item.from.outer_columns().iter().map(|(of, ..)| *of)).collect();
            let references = goal.columns.iter().filter(|(of, _)| *of == rel).count();
            let is_unread = references == own.iter().chain(&removed).filter(|of| **of == rel).count();
            let has_no_effect = || match item.from {
                // A row id is not among the columns.
                FromItem::Table { table, .. } => matches!(table.key, TableKey::Primary { .. }),
                FromItem::Subquery { subquery, .. } => is_repeatable(&subquery.query),
                _ => false,
            };
            if is_unread
                && has_no_effect()
                && !on.iter().any(|conjunct| conjunct.is_volatile)
                && self.inputs(item, on, &Goal { loops: LOOPS, ..goal.unordered() })?[0].is_single()
            {
                removed.extend(own);
                flat.items.remove(at);
            }
        }
        Ok(())
    }

    /// Flattens the items of a FROM whose rows must satisfy `conjuncts`.
    pub(super) fn flatten<'q>(&self, from: &'q [FromItem], conjuncts: Conjuncts) -> Planned<Flat<'q>> {
        let mut flat = Flat { items: Vec::new(), conjuncts };
        from.iter().try_for_each(|item| self.add_item(item, &mut flat))?;
        Ok(flat)
    }

    fn add_item<'q>(&self, item: &'q FromItem, flat: &mut Flat<'q>) -> Planned<()> {
        let FromItem::Join { kind, left, right, on } = item else {
            flat.items.push(Item::new(item, None));
            return Ok(());
        };
        let _level = self.descend()?;
        // A side is not null-extended if the conditions above the join would reject such rows.
        let is_nullable = |side: &FromItem| {
            let provides = provided_by(side);
            let is_null = |expr: &Expr| matches!(expr, Expr::Column(rel, ..) if provides.contains(rel));
            !flat.conjuncts.iter().any(|conjunct| needs_value(&conjunct.expr, &is_null))
        };
        let left_nullable = matches!(kind, JoinKind::Right | JoinKind::Full) && is_nullable(left);
        let right_nullable = matches!(kind, JoinKind::Left | JoinKind::Full) && is_nullable(right);
        match (left_nullable, right_nullable) {
            (false, false) => {
                flat.conjuncts.splice(0..0, self.conjuncts(on)?);
                self.add_item(left, flat)?;
                self.add_item(right, flat)?;
            }
            (true, true) => flat.items.push(Item::new(item, None)),
            _ => {
                let (preserved, nullable) = if right_nullable { (left, right) } else { (right, left) };
                self.add_item(preserved, flat)?;
                let mut on = self.conjuncts(on)?;
                self.add_guards_of_or(&mut on)?;
                self.add_datetime_bounds(&mut on)?;
                flat.items.push(Item::new(nullable, Some(on)));
            }
        }
        Ok(())
    }
}
