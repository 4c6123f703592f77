//! Postponed `nextval` in `INSERT INTO t SELECT nextval('s'), a FROM ... ORDER BY b`. The call is evaluated as each row
//! is written, like a column default. The query then uses no sequence and can run on either executor.

use cairn_sql_types::kernel::Function;

use crate::tree::{Body, Distinct, Expr, Query};

/// Removes the targets that call `nextval` and returns them with their positions, last first. At least one target
/// remains.
pub(crate) fn take_nextval_targets(query: &mut Query) -> Vec<(usize, Expr)> {
    let Body::Select(select) = &mut query.body else { return Vec::new() };
    if select.distinct != Distinct::No || select.from.is_empty() {
        return Vec::new();
    }
    let mut taken = Vec::new();
    for at in (0..query.columns.len()).rev() {
        let sorted_by = query.order_by.iter().any(|key| key.target == at);
        if sorted_by || query.columns.len() == 1 || !draws_number(&select.targets[at].expr) {
            continue;
        }
        taken.push((at, select.targets.remove(at).expr));
        query.columns.remove(at);
        query.order_by.iter_mut().filter(|key| key.target > at).for_each(|key| key.target -= 1);
    }
    taken
}

/// Returns whether an expression calls `nextval` and otherwise consists of constants, parameters and calls.
fn draws_number(expr: &Expr) -> bool {
    let draws = |function: &Function| function.name == "nextval";
    let simple = |part: &Expr| {
        matches!(
            part,
            Expr::Const(..)
                | Expr::Param(..)
                | Expr::Call { .. }
                | Expr::Relabel(..)
                | Expr::ViaText(..)
                | Expr::Length { .. }
        )
    };
    expr.any(|part| matches!(part, Expr::Call { function, .. } if draws(function))) && !expr.any(|part| !simple(part))
}
