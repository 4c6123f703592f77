//! Planning of MERGE. The analytics executor determines each row's clause and values; this plan applies them.

use cairn_sql_binder::merge::{Merge, MergeAction as TreeAction};
use cairn_sql_catalog::trigger::Event;
use cairn_txn::LockMode;

use super::write::{checks, lock_for, pairs};
use super::{Check, NotShort, Planner, WriteSchema};
use crate::eval::{Code, Compiler};

/// The plan of a MERGE. In `checks`, source 0 is the new row.
pub(crate) struct MergePlan {
    pub(crate) schema: WriteSchema,
    pub(crate) checks: Vec<Check>,
    /// One action per WHEN clause.
    pub(crate) actions: Vec<MergeAction>,
}

/// The action of one WHEN clause. In its expressions, source 0 holds the values from the row query.
pub(crate) enum MergeAction {
    Nothing,
    /// Assigns these columns.
    Update {
        columns: Vec<(usize, Code)>,
        lock: LockMode,
    },
    Delete,
    /// Inserts a row with these columns and the defaults of the others.
    Insert {
        columns: Vec<(usize, Code)>,
        defaults: Vec<(usize, Code)>,
    },
}

impl Planner<'_> {
    /// Plans MERGE.
    pub(crate) fn merge(&self, merge: &Merge) -> Result<MergePlan, NotShort> {
        let all: Vec<usize> = merge.table.live_columns().map(|(column, _)| column).collect();
        Event::ALL.into_iter().try_for_each(|event| self.check_triggers(&merge.table, event, &all))?;
        let schema = self.write_schema(&merge.table, true)?;
        let mut compiler = Compiler::new(self);
        let mut actions = Vec::with_capacity(merge.clauses.len());
        for clause in &merge.clauses {
            actions.push(match &clause.action {
                TreeAction::Nothing => MergeAction::Nothing,
                TreeAction::Delete => MergeAction::Delete,
                TreeAction::Update(values) => {
                    let columns: Vec<usize> = values.columns.iter().map(|(column, _)| *column).collect();
                    compiler.map_relation(values.rel, 0);
                    MergeAction::Update {
                        lock: lock_for(&schema.tables[0].shape, &columns),
                        columns: pairs(&values.columns, &mut compiler)?,
                    }
                }
                TreeAction::Insert { values, defaults } => {
                    compiler.map_relation(values.rel, 0);
                    MergeAction::Insert {
                        columns: pairs(&values.columns, &mut compiler)?,
                        defaults: pairs(defaults, &mut compiler)?,
                    }
                }
            });
        }
        compiler.map_relation(merge.rel, 0);
        Ok(MergePlan { schema, checks: checks(&merge.checks, &mut compiler)?, actions })
    }
}
