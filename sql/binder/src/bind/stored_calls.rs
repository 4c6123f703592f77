//! EXECUTE on the routines in index expressions, partition keys, generated columns and domain constraints.
//!
//! The executors compile these expressions once for all roles. A statement that may evaluate one therefore binds it
//! once more as the current user, only to check the privileges.

use std::cell::RefCell;
use std::collections::HashSet;
use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_catalog::check_text;
use cairn_sql_catalog::routine::called_routines;
use cairn_sql_catalog::schema::{IndexKey, Table};
use cairn_sql_parser::Parameter;
use cairn_sql_parser::grammar::parse_expression;
use cairn_sql_parser::position::strip;
use cairn_sql_types::{SqlError, SqlState, TypeId, guard};

use super::access::insufficient_privilege;
use super::defaults::unaliased_table_scope;
use super::expr::bind_expr;
use super::{BindSettings, Binder, Clause};
use crate::rules_of;
use crate::tree::{Expr, Statement};

/// The domains that one check has reached. A constraint may cast to its own domain, also inside a routine.
pub(super) type VisitedTypes = Rc<RefCell<HashSet<TypeId>>>;

impl Binder<'_> {
    fn may_call_all(&self) -> bool {
        let is_executed = self.folding && self.view_edits.is_none() && !self.is_unchecked();
        self.current_user().superuser || !is_executed || self.catalog.routines().next().is_none()
    }

    /// Checks the expressions that a write evaluates. `assigned` has the columns of an update.
    pub(super) fn check_write_calls(&self, table: &Arc<Table>, assigned: Option<Vec<usize>>) -> Result<(), SqlError> {
        if self.may_call_all() {
            return Ok(());
        }
        for (_, column) in table.live_columns().filter(|(at, _)| assigned.as_ref().is_none_or(|own| own.contains(at))) {
            self.check_domain_calls(column.declared().id)?;
        }
        let is_evaluated = |text: &&str| {
            assigned.as_ref().is_none_or(|own| own.iter().any(|at| check_text::uses(text, &table.columns[*at].name)))
        };
        for own in std::iter::once(table).chain(self.catalog.descendants(table)) {
            stored_expressions(own).filter(is_evaluated).try_for_each(|text| self.check_stored_calls(own, text))?;
        }
        Ok(())
    }

    /// Checks the constraints and key defaults that referential actions on temporary tables may evaluate. Actions on
    /// other tables check each call for the table's owner.
    pub(super) fn check_temporary_actions(&self, statement: &Statement) -> Result<(), SqlError> {
        let mut written =
            self.tables.iter().filter(|used| used.write).filter_map(|used| self.catalog.table(used.table));
        if self.may_call_all()
            || matches!(statement, Statement::Ddl(_))
            || !written.any(|table| table.is_temporary() && !table.referenced_by.is_empty())
        {
            return Ok(());
        }
        for child in self.catalog.tables().filter(|own| own.is_temporary() && !own.foreign_keys.is_empty()) {
            let columns = child.foreign_keys.iter().flat_map(|key| &key.columns);
            let defaults = columns.filter_map(|at| child.columns[*at].default.as_deref());
            for text in defaults.chain(child.checks.iter().map(|check| &*check.expression)) {
                self.check_stored_calls(child, text)?;
            }
        }
        Ok(())
    }

    /// Fails with 42501 if the current user may not evaluate a stored expression over a table's row.
    #[doc(hidden)]
    pub fn check_stored_calls(&self, table: &Arc<Table>, text: &str) -> Result<(), SqlError> {
        self.check_calls(text, &VisitedTypes::default(), &Vec::new, &|binder| {
            let (syntax, rel) = (parse_expression(text)?, binder.new_rel());
            let scope = unaliased_table_scope(binder, table, rel)?;
            binder.isolated(|binder| {
                binder.level().items = vec![scope];
                binder.in_clause(Clause::Check, |binder| bind_expr(binder, &syntax).map(|bound| bound.expr))
            })
        })
    }

    /// The same for the constraints of a domain, or of an array's elements. Other types pass.
    #[doc(hidden)]
    pub fn check_domain_calls(&self, ty: TypeId) -> Result<(), SqlError> {
        let ty = ty.element().unwrap_or(ty);
        if !ty.is_domain() || self.may_call_all() {
            return Ok(());
        }
        guard::check_stack()?;
        let visited = self.access.visited_types.clone().unwrap_or_default();
        if !visited.borrow_mut().insert(ty) {
            return Ok(());
        }
        let checked = rules_of(self.catalog, ty).iter().filter_map(|own| own.domain()).try_for_each(|domain| {
            for check in &domain.checks {
                let params = || vec![Parameter::Declared(domain.base)];
                self.check_calls(&check.expression, &visited, &params, &|binder| binder.domain_check(domain, check))?;
            }
            let array = domain.parent.filter(|parent| parent.element().is_some());
            array.map_or(Ok(()), |array| self.check_domain_calls(array))
        });
        if checked.is_err() {
            visited.borrow_mut().remove(&ty);
        }
        checked
    }

    /// The same for all domains that a type's input function checks, including those of nested attributes.
    pub(super) fn check_input_calls(&self, ty: TypeId) -> Result<(), SqlError> {
        if !ty.is_user_defined() || self.may_call_all() || !self.has_domain_calls() {
            return Ok(());
        }
        let (mut pending, mut seen) = (vec![ty], HashSet::new());
        while let Some(ty) = pending.pop() {
            let ty = ty.element().unwrap_or(ty);
            let Some(found) = self.catalog.user_type(ty).filter(|_| seen.insert(ty)) else { continue };
            self.check_domain_calls(ty)?;
            pending.extend(found.domain().map(|domain| domain.base.id));
            pending.extend(found.attributes().unwrap_or_default().iter().map(|own| own.domain.unwrap_or(own.ty.id)));
        }
        Ok(())
    }

    /// Returns whether any domain calls a routine, so that a cast can.
    fn has_domain_calls(&self) -> bool {
        let mut checks = self.catalog.user_types().filter_map(|own| own.domain()).flat_map(|domain| &domain.checks);
        checks.any(|check| called_routines(&check.expression).next().is_some())
    }

    fn check_calls(
        &self,
        text: &str,
        visited: &VisitedTypes,
        params: &dyn Fn() -> Vec<Parameter>,
        bind: &dyn Fn(&mut Binder<'_>) -> Result<Expr, SqlError>,
    ) -> Result<(), SqlError> {
        if self.may_call_all() || called_routines(text).next().is_none() && !self.has_domain_calls() {
            return Ok(());
        }
        let needs_session = |settings: &BindSettings| {
            let mut binder = Binder::new(self.catalog, settings, self.context, params());
            binder.access.visited_types = Some(visited.clone());
            binder.in_stored_expression(|binder| bind(binder)).map(|expr| expr.any(Expr::needs_query))
        };
        let (identity, shared) = (self.current_user().clone(), self.settings.shared.clone());
        match needs_session(&BindSettings { identity, shared, ..BindSettings::default() }) {
            Err(error) if error.state() == SqlState::INSUFFICIENT_PRIVILEGE => Err(strip(error)),
            // The binder leaves a call to the session if it cannot bind the routine's body.
            Ok(true) if matches!(needs_session(&BindSettings::default()), Ok(false)) => {
                let routines = called_routines(text).filter_map(|oid| self.catalog.routine(oid));
                let names = routines.map(|routine| routine.name.as_str()).collect::<Vec<_>>().join(" or ");
                Err(insufficient_privilege(format!("permission denied for a function that {names} calls")))
            }
            _ => Ok(()),
        }
    }
}

/// Returns whether a write evaluates an expression for a table that it would not evaluate for the table's ancestor.
#[doc(hidden)]
pub fn adds_expressions(table: &Table, ancestor: &Table) -> bool {
    fn with_checks(table: &Table) -> impl Iterator<Item = &str> {
        stored_expressions(table).chain(table.checks.iter().map(|check| &*check.expression))
    }
    with_checks(table).any(|text| with_checks(ancestor).all(|inherited| inherited != text))
}

/// Returns the expressions of a table's indexes, generated columns and partition key.
fn stored_expressions(table: &Table) -> impl Iterator<Item = &str> {
    let generated = table.live_columns().filter_map(|(_, own)| own.default.as_deref().filter(|_| own.generated));
    let key = table.partition_key().into_iter().flat_map(|key| &key.columns).filter_map(|part| match &part.key {
        IndexKey::Expression(expression) => Some(&*expression.text),
        IndexKey::Column(_) => None,
    });
    table.indexes.iter().flat_map(|index| index.texts()).chain(generated).chain(key)
}
