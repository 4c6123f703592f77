//! Flattens FROM into a list of items that the join search may reorder.
//!
//! Inner joins dissolve into items and conjuncts. The nullable side of a left join is one item with its own conjuncts,
//! and so is a whole full join.

use cairn_sql_binder::rejects_null;
use cairn_sql_binder::tree::{Expr, FromItem, JoinKind, RelId};

use super::conjunct::{Conjuncts, relations};
use super::{Planned, Planner};

/// One item of a flattened FROM.
pub(super) struct Item<'q> {
    pub(super) from: &'q FromItem,
    /// The relations that it provides.
    pub(super) provides: Vec<RelId>,
    /// The other relations that it reads through LATERAL or an outer reference.
    pub(super) reads: Vec<RelId>,
    /// The ON clause, if it is the nullable side of a left join.
    pub(super) on: Option<Conjuncts>,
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
        Self { from, provides, reads, on }
    }
}

/// Returns the relations of a FROM item.
pub(super) fn provided_by(from: &FromItem) -> Vec<RelId> {
    let mut provides = Vec::new();
    from.walk(&mut |item| provides.extend(item.relation()));
    provides
}

impl Planner<'_> {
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
            !flat.conjuncts.iter().any(|conjunct| rejects_null(&conjunct.expr, &is_null))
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
                self.add_datetime_bounds(&mut on)?;
                flat.items.push(Item::new(nullable, Some(on)));
            }
        }
        Ok(())
    }
}
