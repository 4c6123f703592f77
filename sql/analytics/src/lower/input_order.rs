//! The order that a SELECT inherits from its FROM clause.
//!
//! PostgreSQL passes the rows of a sorted subquery, a set-returning function or a VALUES list to LIMIT, aggregates and
//! windows in their order, and applications rely on that. This executor plans subqueries and LATERAL as joins, which
//! reorder rows. An ordered item therefore records the [position](crate::position) of each row, and a consumer that
//! depends on order sorts by the positions if a join lies in between.
//!
//! The order is that of a nested loop: by the first item, and then by each LATERAL item.

use cairn_sql_binder::tree::{FromItem, JoinKind, RelId};
use cairn_sql_types::SqlError;
use datafusion::common::{Column, JoinType};
use datafusion::logical_expr::LogicalPlan;

use super::from::{relation, used};
use super::query::NUMBER;
use super::scope::{Name, Plan, Slot};
use super::{Lowered, Lowerer};
use crate::position::Position;
use crate::run::MemoryMode;

impl Lowerer {
    /// Records the current order of the plan's rows under `name`.
    pub(super) fn record_positions(&mut self, plan: &mut Plan, name: Name) -> Result<(), SqlError> {
        let slot = self.positions(plan)?;
        plan.scope.insert(name, slot);
        Ok(())
    }

    /// Adds the current position of each row as a column.
    pub(super) fn positions(&mut self, plan: &mut Plan) -> Result<Slot, SqlError> {
        Ok(Slot { column: self.with_column(plan, Position::call())?, ty: NUMBER, nullable: false })
    }

    /// Turns a query with `width` columns into the FROM item `rel`, with its rows in their order.
    pub(super) fn ordered_relation(&mut self, lowered: Lowered, rel: RelId, width: usize) -> Result<Plan, SqlError> {
        let lowered = self.sorted(lowered)?;
        let mut plan = relation(lowered.plan, rel, &lowered.columns[..width], lowered.volatile);
        if lowered.is_ordered {
            self.record_positions(&mut plan, Name::Position(rel))?;
        }
        Ok(plan)
    }

    /// Returns the sort keys that restore the order of these positions. There are none if the rows are in that order.
    pub(super) fn restoring_order(
        &mut self,
        plan: &mut Plan,
        positions: &[Slot],
    ) -> Result<Vec<(Slot, bool, bool)>, SqlError> {
        // Operators that spill reorder rows too.
        let spills = self.tables == MemoryMode::TooLarge;
        if !positions.iter().any(|slot| spills || is_reordered(&plan.plan, &slot.column)) {
            return Ok(Vec::new());
        }
        // The last key makes the sort stable.
        let keys = positions.iter().cloned().chain([self.positions(plan)?]);
        Ok(keys.map(|slot| (slot, false, false)).collect())
    }
}

/// Returns the positions that order the rows of a FROM clause, the most significant first.
pub(super) fn input_positions(plan: &Plan, from: &[FromItem]) -> Vec<Slot> {
    let mut names = Vec::new();
    from.iter().enumerate().for_each(|(at, item)| position_names(item, at == 0, &mut names));
    names.iter().filter_map(|name| plan.scope.get(name).cloned()).collect()
}

fn position_names(item: &FromItem, is_first: bool, names: &mut Vec<Name>) {
    match (item, item.relation()) {
        (FromItem::Join { kind: JoinKind::Inner | JoinKind::Cross | JoinKind::Left, left, right, .. }, _) => {
            position_names(left, is_first, names);
            position_names(right, false, names);
        }
        (_, Some(rel)) if is_first => names.push(Name::Position(rel)),
        (_, Some(rel)) if !used(item).is_empty() => names.extend([Name::OuterPosition(rel), Name::Position(rel)]),
        _ => {}
    }
}

/// Returns whether the rows may have changed their order since `column` was computed.
fn is_reordered(plan: &LogicalPlan, column: &Column) -> bool {
    match plan {
        // A cross join keeps the order of each input for one row of the other.
        LogicalPlan::Join(join)
            if join.join_type != JoinType::Inner || !join.on.is_empty() || join.filter.is_some() =>
        {
            true
        }
        // The rows have been materialized.
        LogicalPlan::TableScan(_) => true,
        _ => plan.inputs().into_iter().any(|input| input.schema().has_column(column) && is_reordered(input, column)),
    }
}
