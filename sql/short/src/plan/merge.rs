//! Planning MERGE: analytics says which clause each row gets, and its values; here is what the clauses write.

use cairn_sql_binder::merge::{Merge, MergeAction as TreeAction};
use cairn_sql_catalog::trigger::Event;
use cairn_txn::LockMode;

use super::write::{checks, lock_for, pairs};
use super::{Check, NotShort, Planner, WriteSchema};
use crate::eval::{Code, Compiler};

/// MERGE, planned. Source 0 is the table's new row.
pub(crate) struct MergePlan {
    pub(crate) schema: WriteSchema,
    pub(crate) checks: Vec<Check>,
    /// One per clause.
    pub(crate) actions: Vec<MergeAction>,
}

/// What one clause does with the values that it is given.
pub(crate) enum MergeAction {
    Nothing,
    /// Assigns to these columns. Source 0 is what was given.
    Update {
        columns: Vec<(usize, Code)>,
        lock: LockMode,
    },
    Delete,
    /// A new row of these columns, and the defaults of others.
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
