//! Collects the columns of a table that a plan reads.

use super::QueryPlan;
use crate::eval::Code;

/// The parts of one step's rows that a plan reads.
#[derive(Default)]
pub(super) struct Uses {
    /// The columns, with duplicates.
    pub(super) columns: Vec<usize>,
    /// Whether the hidden row id, which is stored in the key, is read.
    pub(super) row_id: bool,
}

/// Returns what the plan reads of a step's rows, apart from the step's own index conditions.
pub(super) fn uses(plan: &QueryPlan, step: u16) -> Uses {
    let mut used = Uses::default();
    let mut look = |code: &Code| {
        code.any(&mut |part| {
            match part {
                Code::Column { source, column } | Code::TextColumn { source, column } if *source == step => {
                    used.columns.push(usize::from(*column));
                }
                Code::RowId(source) if *source == step => used.row_id = true,
                _ => {}
            }
            false
        });
    };
    plan.targets.iter().chain(&plan.having).for_each(&mut look);
    if let Some(grouping) = &plan.grouping {
        grouping.keys.iter().for_each(&mut look);
        for aggregate in &grouping.aggregates {
            aggregate.args.iter().chain(&aggregate.filter).for_each(&mut look);
        }
    }
    for other in &plan.steps {
        other.matches.iter().chain(&other.filter).for_each(&mut look);
        other.access.codes().for_each(&mut look);
    }
    used
}
