//! Set-returning functions in a select list that are expanded after sorting and DISTINCT ON.
//!
//! PostgreSQL expands them last if neither ORDER BY nor DISTINCT ON refers to them. `SELECT DISTINCT ON (k) k,
//! generate_series(1, 3) ... ORDER BY k` thus returns three rows per `k`, in series order. Until then, the calls'
//! inputs are carried as extra columns after the targets.

use cairn_sql_binder::tree::{Distinct, Expr as Tree, Query, RelId, Select};
use cairn_sql_types::{Datum, SqlError};

use super::build::project;
use super::scope::{Name, Plan, Slot};
use super::{Lowered, Lowerer};

/// The postponed targets of one select list.
#[derive(Default)]
pub(super) struct LateSets {
    /// Each target's position, and its expression over the columns of `rel`.
    targets: Vec<(usize, Tree)>,
    /// The relation of the carried columns; `carried` is their number.
    rel: Option<RelId>,
    carried: usize,
}

/// Returns whether the query's set-returning functions are expanded after sorting.
pub(super) fn come_last(query: &Query, select: &Select) -> bool {
    let is_set = |target: usize| select.targets.get(target).is_some_and(|target| target.expr.returns_set());
    let distinct = match &select.distinct {
        Distinct::No => &[][..],
        Distinct::On(targets) => targets,
        Distinct::All => return false,
    };
    !query.order_by.is_empty()
        && !query.with_ties
        && (0..select.targets.len()).any(is_set)
        && !query.order_by.iter().map(|key| key.target).chain(distinct.iter().copied()).any(is_set)
}

impl Lowerer {
    /// Postpones a set-returning target and adds its inputs to `carried`. Returns a placeholder for the target.
    pub(super) fn postpone(
        &mut self,
        plan: &mut Plan,
        late: &mut LateSets,
        place: usize,
        target: Tree,
        carried: &mut Vec<Slot>,
    ) -> Result<Tree, SqlError> {
        let ty = target.ty();
        let rel = match late.rel {
            Some(rel) => rel,
            None => *late.rel.insert(self.fresh_rel()),
        };
        let target = self.carry(plan, rel, target, carried)?;
        late.targets.push((place, target));
        late.carried = carried.len();
        Ok(Tree::Const(Datum::Null, ty))
    }

    fn carry(&mut self, plan: &mut Plan, rel: RelId, expr: Tree, carried: &mut Vec<Slot>) -> Result<Tree, SqlError> {
        if expr.returns_set() {
            return expr.map_children(&mut |child| self.carry(plan, rel, child, carried));
        }
        if matches!(expr, Tree::Const(..) | Tree::Param(..)) {
            return Ok(expr);
        }
        let ty = expr.ty();
        carried.push(self.column_of(plan, &expr)?);
        Ok(Tree::Column(rel, carried.len() - 1, ty))
    }

    /// Sorts the rows, then expands the postponed targets.
    pub(super) fn expand(&mut self, lowered: Lowered, late: LateSets) -> Result<Lowered, SqlError> {
        let Some(rel) = late.rel else { return Ok(lowered) };
        let mut lowered = self.sorted(lowered)?;
        let carried = lowered.columns.split_off(lowered.columns.len() - late.carried);
        let mut plan = super::from::relation(lowered.plan, rel, &carried, lowered.volatile);
        // Put the other columns in scope, so that the operator knows their types.
        let own = self.fresh_rel();
        for (number, slot) in lowered.columns.iter().chain(&lowered.domain).enumerate() {
            plan.scope.insert(Name::Column(own, number), slot.clone());
        }
        let (places, trees): (Vec<usize>, Vec<Tree>) = late.targets.into_iter().unzip();
        let trees = self.set_calls(&mut plan, trees)?;
        let mut exprs = Vec::with_capacity(lowered.columns.len() + lowered.domain.len());
        let mut columns = Vec::with_capacity(lowered.columns.len());
        for (number, slot) in lowered.columns.into_iter().enumerate() {
            let value = match places.iter().position(|place| *place == number) {
                Some(place) => plan.scalar(&trees[place], &self.run)?,
                None => slot.expr(),
            };
            let column = self.fresh_column();
            exprs.push(value.alias(&column.name));
            columns.push(Slot { column, nullable: true, ..slot });
        }
        let mut domain = Vec::with_capacity(lowered.domain.len());
        for slot in lowered.domain {
            let column = self.fresh_column();
            exprs.push(slot.expr().alias(&column.name));
            domain.push(Slot { column, ..slot });
        }
        Ok(Lowered {
            plan: project(plan.plan, exprs)?,
            columns,
            domain,
            order: Vec::new(),
            is_ordered: true,
            single: false,
            volatile: plan.volatile,
        })
    }
}
