//! CREATE, ALTER and DROP POLICY, and the dependencies of policies on other objects.

use std::sync::Arc;

use cairn_sql_binder::Binder;
use cairn_sql_binder::ddl::PolicyChange;
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::comment::class;
use cairn_sql_catalog::policy::{Policy, PolicyCondition, RowSecurity};
use cairn_sql_catalog::schema::{Relation, Table};
use cairn_sql_short::Stop;
use cairn_sql_types::SqlError;

use crate::ddl::depend::{Dependent, Dependents};
use crate::ddl::{DdlContext, DdlResult, stop_from_catalog_error};

impl DdlContext<'_> {
    pub(crate) fn change_policy(&mut self, change: &PolicyChange) -> DdlResult {
        let mut after = change.after.clone();
        if let Some(after) = after.as_mut().filter(|_| change.before.is_none()) {
            after.oid = self.edit.new_oid().map_err(stop_from_catalog_error)?.0;
        }
        self.edit.replace_policy(change.table.oid, change.before, after).map_err(stop_from_catalog_error)?;
        Ok(change.tag.to_owned())
    }

    /// Changes whether a table's row-level security is enabled or forced.
    pub(crate) fn switch_row_security(&mut self, table: Oid, change: impl Fn(&mut RowSecurity)) -> Result<(), Stop> {
        let before = self.catalog().acl(class::RELATION, table);
        let mut after = before.clone();
        change(&mut after.row_security);
        if after == before { Ok(()) } else { self.edit.put_acl(after).map_err(stop_from_catalog_error) }
    }

    /// Removes a policy, unless it has already been dropped.
    pub(crate) fn drop_policy(&mut self, table: Oid, policy: Oid) -> Result<(), Stop> {
        if self.catalog().row_security(table).is_none() {
            return Ok(());
        }
        self.edit.replace_policy(table, Some(policy), None).map_err(stop_from_catalog_error)
    }

    /// Removes roles from all policies, for DROP OWNED. A policy that has no role left is dropped.
    pub(crate) fn remove_from_policies(&mut self, roles: &[Oid]) -> Result<(), Stop> {
        for (table, mut policy) in self.all_policies() {
            let (oid, count) = (Oid(policy.oid), policy.roles.len());
            policy.roles.retain(|role| !roles.contains(&Oid(*role)));
            if policy.roles.len() < count {
                let after = Some(policy).filter(|policy| !policy.roles.is_empty());
                self.edit.replace_policy(table.oid, Some(oid), after).map_err(stop_from_catalog_error)?;
            }
        }
        Ok(())
    }

    /// Regenerates the displayed text of every policy that names a renamed relation.
    pub(crate) fn update_policy_texts(&mut self, renamed: &[Oid]) -> Result<(), Stop> {
        let is_affected = |condition: &PolicyCondition| renamed.iter().any(|relation| condition.depends_on(*relation));
        for (table, mut policy) in self.all_policies() {
            if !policy.conditions().any(is_affected) {
                continue;
            }
            for condition in policy.using.iter_mut().chain(&mut policy.check) {
                let mut binder = Binder::new(self.catalog(), self.bind, self.eval, Vec::new());
                condition.shown = binder.policy_text(&table, condition)?;
            }
            self.edit
                .replace_policy(table.oid, Some(Oid(policy.oid)), Some(policy))
                .map_err(stop_from_catalog_error)?;
        }
        Ok(())
    }

    pub(crate) fn all_policies(&self) -> Vec<(Arc<Table>, Policy)> {
        self.catalog().policies().into_iter().map(|(table, policy)| (table.clone(), Policy::clone(policy))).collect()
    }

    /// Adds the policies with a condition for which `needs` holds as dependents of `object`.
    pub(crate) fn add_policies(
        &self,
        object: &str,
        found: &mut Dependents,
        needs: impl Fn(&Table, &PolicyCondition) -> bool,
    ) {
        for (table, policy) in self.catalog().policies() {
            let is_policy = |known: &Dependent| matches!(known, Dependent::Policy(_, oid) if oid.0 == policy.oid);
            if policy.conditions().any(|condition| needs(table, condition))
                && !found.found.iter().any(|(known, _)| is_policy(known))
            {
                let subject = format!("policy {} on table {}", policy.name, self.relation_name(table.oid));
                found.push(Dependent::Policy(table.oid, Oid(policy.oid)), subject, object);
            }
        }
    }

    /// Adds the policies that read a column as dependents of `object`. `table` still has the column.
    pub(crate) fn add_column_policies(&self, table: &Table, column: usize, object: &str, found: &mut Dependents) {
        // In a subquery, the name of a dropped column may still resolve, to a column of the policy's table.
        let references = |owner: &Table, condition: &PolicyCondition, is_dropped: bool| {
            let mut changed = table.clone();
            changed.columns[column].dropped = is_dropped;
            let catalog = self.catalog().clone().with_relation(Relation::Table(Arc::new(changed)));
            Binder::new(&catalog, self.bind, self.eval, Vec::new())
                .policy_references(catalog.table(owner.oid)?, condition)
        };
        self.add_policies(object, found, |owner, condition| {
            owner.oid == table.oid && condition.columns.contains(&column)
                || condition.has_subquery
                    && condition.depends_on(table.oid)
                    && references(owner, condition, false) != references(owner, condition, true)
        });
    }

    /// Fails with 0A000 if a policy reads a column whose type is to change.
    pub(crate) fn check_no_policy_uses(&self, table: &Table, column: usize) -> Result<(), Stop> {
        let mut found = Dependents::default();
        self.add_column_policies(table, column, &format!("column \"{}\"", table.columns[column].name), &mut found);
        let Some((_, detail)) = found.found.into_iter().next() else { return Ok(()) };
        let message = "cannot alter type of a column used in a policy definition";
        Err(SqlError::unsupported_message(message).detail(detail).into())
    }
}
