//! Planning of the stages of a SELECT: FROM, WHERE, grouping, HAVING, windows, targets and DISTINCT.

use cairn_sql_binder::tree::{Distinct, Expr as Tree, Select};
use cairn_sql_types::SqlError;

use super::condition::conjuncts;
use super::input_order::input_positions;
use super::late_sets::LateSets;
use super::scope::{Name, Slot};
use super::{Domain, Lowered, Lowerer};

impl Lowerer {
    pub(super) fn select(&mut self, select: &Select, domain: Option<&Domain>) -> Result<Lowered, SqlError> {
        self.select_until_sets(select, domain, None)
    }

    /// Plans a SELECT. With `sets_late`, set-returning targets are postponed, and their inputs follow the targets as
    /// extra columns.
    pub(super) fn select_until_sets(
        &mut self,
        select: &Select,
        domain: Option<&Domain>,
        mut sets_late: Option<&mut LateSets>,
    ) -> Result<Lowered, SqlError> {
        let mut conditions = Vec::new();
        if let Some(filter) = &select.filter {
            conjuncts(filter, &self.run, &mut conditions);
        }
        let (mut plan, late) = self.from(&select.from, conditions, domain)?;
        for condition in late {
            self.condition(&mut plan, condition)?;
        }
        let mut positions = input_positions(&plan, &select.from);
        if let Some(grouping) = &select.grouping {
            plan = self.group(plan, grouping, &grouping_ids(select), &positions, domain)?;
            positions.clear();
        }
        if let Some(having) = &select.having {
            let mut conditions = Vec::new();
            conjuncts(having, &self.run, &mut conditions);
            for condition in conditions {
                self.condition(&mut plan, condition)?;
            }
        }
        let mut targets = Vec::with_capacity(select.targets.len());
        if !select.windows.is_empty() {
            self.windows(&mut plan, &select.windows, &positions, domain)?;
            if select.windows.iter().any(|call| !call.partition_by.is_empty() || !call.order_by.is_empty()) {
                positions.clear();
                // The join that attaches a correlated subquery would lose the window's order.
                if domain.is_some() {
                    positions.push(self.positions(&mut plan)?);
                }
            }
        }
        for target in &select.targets {
            targets.push(self.without_subqueries(&mut plan, target.expr.clone())?);
        }
        let mut carried = Vec::new();
        if let Some(late) = sets_late.as_deref_mut() {
            for (place, target) in targets.iter_mut().enumerate().filter(|(_, target)| target.returns_set()) {
                let taken = target.clone();
                *target = self.postpone(&mut plan, late, place, taken, &mut carried)?;
            }
        }
        let sets = targets.iter().any(Tree::returns_set);
        if sets {
            targets = self.set_calls(&mut plan, targets)?;
        }
        let mut columns = Vec::with_capacity(targets.len());
        let mut exprs = Vec::with_capacity(targets.len());
        for target in &targets {
            let nullable = plan.is_nullable(target);
            plan.volatile |= super::scope::is_volatile(target);
            let column = self.fresh_column();
            exprs.push(plan.scalar(target, &self.run)?.alias(&column.name));
            columns.push(Slot { column, ty: target.ty(), nullable });
        }
        for slot in carried {
            let column = self.fresh_column();
            exprs.push(slot.expr().alias(&column.name));
            columns.push(Slot { column, ..slot });
        }
        let mut own_domain = Vec::new();
        for ((rel, number), slot) in domain.iter().flat_map(|domain| &domain.columns) {
            let column = self.fresh_column();
            exprs.push(plan.slot(&Name::Column(*rel, *number))?.expr().alias(&column.name));
            own_domain.push(Slot { column, ..slot.clone() });
        }
        let order = self.restoring_order(&mut plan, &positions)?;
        exprs.extend(order.iter().map(|(slot, ..)| slot.expr()));
        let single = !sets
            && sets_late.is_none()
            && select.having.is_none()
            && match &select.grouping {
                Some(grouping) => grouping.sets.len() == 1 && grouping.sets[0].is_empty() && grouping.keys.is_empty(),
                None => select.from.is_empty() && select.filter.is_none(),
            };
        let lowered = Lowered {
            plan: super::build::project(plan.plan, exprs)?,
            columns,
            domain: own_domain,
            order,
            is_ordered: sets || !positions.is_empty(),
            single,
            volatile: plan.volatile,
        };
        match &select.distinct {
            Distinct::All => self.distinct_rows(lowered),
            Distinct::No | Distinct::On(_) => Ok(lowered),
        }
    }
}

/// Collects the distinct calls of GROUPING().
fn grouping_ids(select: &Select) -> Vec<Vec<usize>> {
    let windows = select.windows.iter().flat_map(super::window::operands);
    let mut ids = Vec::new();
    for expr in select.having.iter().chain(windows).chain(select.targets.iter().map(|target| &target.expr)) {
        expr.walk(&mut |part| {
            if let Tree::GroupingId(keys) = part
                && !ids.contains(keys)
            {
                ids.push(keys.clone());
            }
        });
    }
    ids
}
