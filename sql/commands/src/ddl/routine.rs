//! CREATE, ALTER and DROP of functions, procedures and aggregates.

use std::cell::LazyCell;
use std::sync::Arc;

use cairn_sql_binder::ddl::RoutineDdl;
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::comment::{Subject, class};
use cairn_sql_catalog::routine::{Routine, called_routines};
use cairn_sql_catalog::schema::Table;
use cairn_sql_exec::plan::prepare::view_binds;
use cairn_sql_exec::settings::{Settings, definition};
use cairn_sql_types::{SqlError, TypeId};

use crate::ddl::depend::{Dependent, Dependents};
use crate::ddl::{DdlContext, DdlResult, dependent_indexes, stop_from_catalog_error};

impl DdlContext<'_> {
    pub(crate) fn run_routine(&mut self, ddl: &RoutineDdl) -> DdlResult {
        match ddl {
            RoutineDdl::Put { routine, tag } => {
                let mut routine = Routine::clone(routine);
                check_config(&mut routine.config)?;
                let known = self.catalog().routine(routine.oid()).map(|old| old.config.clone()).unwrap_or_default();
                for (name, value) in routine.config.iter().filter(|setting| !known.contains(setting)) {
                    self.notices.extend(Settings::new(&[])?.notice_for_stored(name, value));
                }
                if routine.oid == 0 {
                    routine.oid = self.edit.new_oid().map_err(stop_from_catalog_error)?.0;
                }
                let (indexes, object) =
                    (dependent_indexes::of_routine(self.catalog(), &routine), format!("function {}", routine.name));
                let is_renamed = self
                    .catalog()
                    .routine(routine.oid())
                    .is_some_and(|old| (&old.name, old.schema) != (&routine.name, routine.schema));
                self.ensure_temporary_schema(Oid(routine.schema));
                self.edit.put_routine(routine).map_err(stop_from_catalog_error)?;
                dependent_indexes::rebuild(self, &indexes, &object, is_renamed)?;
                Ok((*tag).to_owned())
            }
            RoutineDdl::Drop { routines, cascade, tag } => {
                let mut found = Dependents::default();
                for oid in routines {
                    self.add_callers(*oid, routines, &mut found);
                }
                if !cascade && !found.found.is_empty() {
                    let gone = if let [only] = routines[..] { self.describe_routine(only) } else { String::new() };
                    return Err(found.to_error(&gone));
                }
                self.drop_dependents(&found)?;
                routines.iter().try_for_each(|oid| self.edit.remove_routine(*oid)).map_err(stop_from_catalog_error)?;
                Ok((*tag).to_owned())
            }
        }
    }

    /// Fails with 0A000 if anything permanent refers to a temporary routine, or if such a routine needs an owner.
    pub(crate) fn check_temporary_routines(&self) -> Result<(), SqlError> {
        let catalog = self.catalog();
        for routine in catalog.routines().filter(|routine| routine.is_temporary()) {
            let oid = routine.oid();
            if routine.definer {
                return Err(SqlError::unsupported("SECURITY DEFINER on a temporary routine"));
            }
            if catalog.all_acls().any(|entry| entry.subject() == (class::FUNCTION, oid))
                || catalog.comment(Subject { class: class::FUNCTION, object: oid, part: 0 }).is_some()
            {
                return Err(SqlError::unsupported("an owner, privilege or comment on a temporary routine"));
            }
            let own: Vec<Oid> = catalog.relations_of(self.temporary_schema).map(|own| own.identity().2).collect();
            let (mut callers, mut outside) = (Dependents::default(), Dependents::default());
            self.add_callers(oid, &[], &mut callers);
            outside.append_outside(callers, &own);
            let is_temporary = |caller: &Dependent| matches!(caller, Dependent::Routine(oid) if catalog.routine(*oid).is_some_and(|own| own.is_temporary()));
            if let Some((_, detail)) = outside.found.into_iter().find(|(caller, _)| !is_temporary(caller)) {
                return Err(SqlError::unsupported("a permanent object that calls a temporary routine").detail(detail));
            }
        }
        Ok(())
    }

    /// Adds the functions for which `needs` holds, and their dependents.
    pub(crate) fn add_routines(&self, object: &str, found: &mut Dependents, needs: impl Fn(&Routine) -> bool) {
        for oid in self.catalog().routines().filter(|routine| needs(routine)).map(|routine| Oid(routine.oid)) {
            if !found.has_routine(oid) {
                found.push(Dependent::Routine(oid), self.describe_routine(oid), object);
                self.add_callers(oid, &[], found);
            }
        }
    }

    /// Adds the objects that call a routine, except the routines in `dropped`.
    fn add_callers(&self, oid: Oid, dropped: &[Oid], found: &mut Dependents) {
        let (with, object) = (self.catalog(), self.describe_routine(oid));
        let calls = |text: &str| called_routines(text).any(|called| called == oid);
        super::object::add_requiring(self, (class::FUNCTION, oid), &object, found);
        for ty in with.user_types().filter(|ty| ty.range().is_some_and(|range| range.difference == oid.0)) {
            if !found.has_type(ty.id) {
                found.push(Dependent::Type(ty.id), format!("type {}", self.type_name(ty.id)), &object);
                self.add_type_dependents(ty.id, &[], found);
            }
        }
        self.add_domain_expressions(&calls, &object, found);
        let mut tables: Vec<&Arc<Table>> = with.tables().collect();
        tables.sort_by_key(|table| table.oid);
        for table in tables {
            self.add_table_expressions(table, &calls, &object, found);
            self.add_table_triggers(table, oid, &object, found);
        }
        for view in with.stored_queries().filter(|view| !view.triggers.is_empty()) {
            self.add_table_triggers(&view.as_table(), oid, &object, found);
        }
        // A view may also call the routine by name: in the notation `row.function`, or if an older release stored it.
        let without = LazyCell::new(|| with.without_routines(&[oid]));
        let name = with.routine(oid).map(|routine| routine.name.to_lowercase()).unwrap_or_default();
        for view in with.stored_queries() {
            let calls_by_name = || {
                view.query.to_lowercase().contains(&name)
                    && self.binds(view)
                    && !view_binds(&without, self.bind, self.eval, view)
            };
            if calls(&view.query) || calls_by_name() {
                self.add_view(view.oid, &object, found);
            }
        }
        self.add_policies(&object, found, |_, condition| calls(&condition.text));
        let requires = |other: &Routine| other.oid != oid.0 && other.required_routines().contains(&oid);
        self.add_routines(&object, found, |other| !dropped.contains(&other.oid()) && requires(other));
    }

    /// Adds the triggers of a table or view that call a routine.
    fn add_table_triggers(&self, table: &Table, oid: Oid, object: &str, found: &mut Dependents) {
        let calls = |text: &str| called_routines(text).any(|called| called == oid);
        self.add_triggers(table, object, found, |trigger| {
            trigger.routine == oid.0 || trigger.condition.as_deref().is_some_and(calls)
        });
    }

    /// Describes a routine for messages, such as `function f(integer)`.
    pub(crate) fn describe_routine(&self, oid: Oid) -> String {
        let name = self.eval.host.reg_out(TypeId::REGPROCEDURE, oid.0).unwrap_or_else(|| oid.0.to_string());
        format!("function {name}")
    }
}

/// Validates SET clauses, and gives each parameter its canonical name.
fn check_config(config: &mut [(String, String)]) -> Result<(), SqlError> {
    for (name, value) in config {
        Settings::new(&[])?.set(name, Some(value), true)?;
        if let Some(definition) = definition(name) {
            definition.name.clone_into(name);
        }
    }
    Ok(())
}
