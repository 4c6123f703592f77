//! Policies on the target of a write. A statement that reads the target's columns is also subject to the policies for
//! SELECT, on old and on new rows.

use cairn_sql_catalog::policy::PolicyCommand;
use cairn_sql_catalog::trigger::Event;
use cairn_sql_types::SqlError;

use super::SecuredTable;
use crate::bind::Binder;
use crate::bind::expr::all_of;
use crate::key_query::key_of;
use crate::merge::{Merge, MergeAction};
use crate::security::{enforced, guarded};
use crate::tree::{BoundCheck, ConflictAction, Expr, Insert, RelId};

/// The policies on the target of one statement.
pub(crate) struct TargetPolicies {
    pub(crate) table: SecuredTable,
    pub(crate) rel: RelId,
    /// Whether the statement reads the target's columns.
    pub(crate) is_read: bool,
}

impl TargetPolicies {
    fn commands(&self, command: PolicyCommand) -> Vec<PolicyCommand> {
        std::iter::once(command).chain(self.is_read.then_some(PolicyCommand::Select)).collect()
    }

    /// Restricts the WHERE clause of an UPDATE or DELETE to the rows that the command may change.
    pub(crate) fn restrict(
        &self,
        binder: &mut Binder<'_>,
        command: PolicyCommand,
        filter: &mut Option<Expr>,
    ) -> Result<(), SqlError> {
        let visible = self.table.filter(binder, self.rel, &self.commands(command))?;
        *filter = Some(self.table.restrict(filter.take(), visible, self.rel));
        Ok(())
    }

    /// Binds the checks of the rows that the statement inserts or updates.
    pub(crate) fn checks(&self, binder: &mut Binder<'_>, event: Event) -> Result<Vec<BoundCheck>, SqlError> {
        let command = if event == Event::Insert { PolicyCommand::Insert } else { PolicyCommand::Update };
        let mut checks = Vec::new();
        for own in self.commands(command) {
            for (policy, condition) in self.table.requirements(binder, self.rel, own, own == command)? {
                checks.push(BoundCheck::of_policy(event, enforced(condition, self.violation("new", policy, ""), None)));
            }
        }
        Ok(checks)
    }

    /// Binds an expression that raises an error unless these commands may change the existing row. `row` is the row's
    /// name in the message.
    fn check_existing(&self, binder: &mut Binder<'_>, commands: &[PolicyCommand], row: &str) -> Result<Expr, SqlError> {
        let mut checks = Vec::new();
        for command in commands {
            for (policy, condition) in self.table.requirements(binder, self.rel, *command, false)? {
                let first = self.table.table.live_columns().next().map(|(at, own)| Expr::Column(self.rel, at, own.ty));
                let column = first.or_else(|| key_of(&self.table.table, self.rel).into_iter().next());
                checks.push(enforced(condition, self.violation(row, policy, " (USING expression)"), column));
            }
        }
        Ok(checks.into_iter().reduce(guarded).unwrap_or_else(|| all_of(Vec::new())))
    }

    fn violation(&self, row: &str, policy: Option<String>, clause: &str) -> String {
        let policy = policy.map(|name| format!(" \"{name}\"")).unwrap_or_default();
        format!("{row} row violates row-level security policy{policy}{clause} for table \"{}\"", self.table.table.name)
    }

    /// Adds the checks of an INSERT. ON CONFLICT DO UPDATE fails for a row that it may not change.
    pub(crate) fn secure_insert(&self, binder: &mut Binder<'_>, insert: &mut Insert) -> Result<(), SqlError> {
        if self.table.only_expires() {
            return Ok(());
        }
        insert.checks.extend(self.checks(binder, Event::Insert)?);
        let action = insert.on_conflict.as_mut().map(|conflict| &mut conflict.action);
        let Some(ConflictAction::Update { filter, .. }) = action else { return Ok(()) };
        let check = self.check_existing(binder, &self.commands(PolicyCommand::Update), "new")?;
        *filter = Some(match filter.take() {
            Some(own) if own.is_leakproof(Some(self.rel)) => guarded(own, check),
            Some(own) => guarded(check, own),
            None => check,
        });
        insert.checks.extend(self.checks(binder, Event::Update)?);
        Ok(())
    }

    /// Adds the policies to a MERGE. Hidden rows do not match, and an action fails for a row that it may not change.
    pub(crate) fn secure_merge(&self, binder: &mut Binder<'_>, merge: &mut Merge) -> Result<(), SqlError> {
        if self.is_read || merge.table.expiry_column().is_some() {
            let visible =
                self.table.filter(binder, self.rel, self.is_read.then_some(PolicyCommand::Select).as_slice())?;
            merge.skip_hidden_rows(&visible);
            merge.on = self.table.restrict(Some(merge.on.clone()), visible, self.rel);
        }
        if self.table.only_expires() {
            return Ok(());
        }
        let is_matched = Expr::IsNull { arg: Box::new(key_of(&merge.table, self.rel).remove(0)), negated: true };
        for clause in &mut merge.clauses {
            let command = match clause.action {
                MergeAction::Update(_) => PolicyCommand::Update,
                MergeAction::Delete => PolicyCommand::Delete,
                MergeAction::Insert { .. } | MergeAction::Nothing | MergeAction::Options(_) => continue,
            };
            let applies = all_of(std::iter::once(is_matched.clone()).chain(clause.condition.take()).collect());
            clause.condition = Some(guarded(applies, self.check_existing(binder, &[command], "target")?));
        }
        if merge.clauses.iter().any(|clause| matches!(clause.action, MergeAction::Update(_))) {
            merge.checks.extend(self.checks(binder, Event::Update)?);
        }
        if merge.clauses.iter().any(|clause| matches!(clause.action, MergeAction::Insert { .. })) {
            // Only RETURNING reads the rows that MERGE inserts.
            let is_read = self.is_read && !merge.returning().is_empty();
            let inserted = Self { table: self.table.clone(), rel: self.rel, is_read };
            merge.checks.extend(inserted.checks(binder, Event::Insert)?);
        }
        Ok(())
    }
}
