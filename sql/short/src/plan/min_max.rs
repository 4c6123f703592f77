//! `min` and `max` of an indexed column, computed from the first row of an index scan.

use cairn_sql_binder::tree::{Expr, RelId, Select};

use super::Planner;
use super::access::{OrderColumn, Range};
use super::join::Flat;
use super::join_order::{Requirements, Tables};
use crate::eval::{Code, Compiler};

/// Returns the order whose first row gives the result, if the query computes a single `min` or `max` of a column of its
/// only table.
pub(super) fn wanted(select: &Select, flat: &Flat<'_>) -> Option<(RelId, OrderColumn)> {
    let grouping = select.grouping.as_ref().filter(|grouping| grouping.keys.is_empty())?;
    let ([call], [_]) = (grouping.aggregates.as_slice(), flat.items.as_slice()) else { return None };
    let descending = match call.aggregate.name {
        "max" => true,
        "min" => false,
        _ => return None,
    };
    let plain = !call.distinct && call.filter.is_none() && call.order_by.is_empty();
    match call.args.as_slice() {
        [Expr::Column(rel, column, _)] if plain => Some((*rel, (*column, descending, descending))),
        _ => None,
    }
}

impl Planner<'_> {
    /// Plans a scan in that order that skips NULLs. Returns `None` if no index provides the order.
    pub(super) fn first_row(&self, flat: &Flat<'_>, wanted: (RelId, OrderColumn)) -> Option<(Tables, Compiler<'_>)> {
        let mut compiler = Compiler::new(self);
        let required = Requirements { wanted: Some(&[wanted]), limited: true, sorts: true };
        let mut tables = self.tables(flat, &required, &mut compiler).ok().filter(|tables| tables.ordered)?;
        let (column, ..) = wanted.1;
        let step = tables.steps.first_mut()?;
        let next = step.shape.parts(step.access.which).get(step.access.equal.len());
        if step.access.range.is_none() && next.is_some_and(|part| part.column == column) {
            // An unbounded range excludes NULLs.
            step.access.range = Some(Range::default());
        }
        if !step.shape.table.columns[column].not_null {
            let value = Box::new(Code::Column { source: 0, column: column as u16 });
            let mut matches = std::mem::take(&mut step.matches).into_vec();
            matches.push(Code::IsNull { arg: value, negated: true });
            step.matches = matches.into();
        }
        Some((tables, compiler))
    }
}
