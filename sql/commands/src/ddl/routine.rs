//! CREATE, ALTER and DROP FUNCTION.

use std::cell::LazyCell;

use cairn_sql_binder::ddl::RoutineDdl;
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::routine::Routine;
use cairn_sql_exec::plan::prepare::view_binds;
use cairn_sql_types::TypeId;

use crate::ddl::depend::{Dependent, Dependents};
use crate::ddl::{DdlContext, DdlResult, stop_from_catalog_error};

impl DdlContext<'_> {
    pub(crate) fn run_routine(&mut self, ddl: &RoutineDdl) -> DdlResult {
        match ddl {
            RoutineDdl::Put { routine, tag } => {
                let mut routine = Routine::clone(routine);
                if routine.oid == 0 {
                    routine.oid = self.edit.new_oid().map_err(stop_from_catalog_error)?.0;
                }
                self.edit.put_routine(routine).map_err(stop_from_catalog_error)?;
                Ok((*tag).to_owned())
            }
            RoutineDdl::Drop { routines, cascade, tag } => {
                let shown: Vec<String> = routines.iter().map(|oid| self.routine_name(*oid)).collect();
                let (gone, mut found) = (format!("function {}", shown.join(", ")), Dependents::default());
                self.add_callers(routines, &gone, &mut found);
                if !cascade && !found.found.is_empty() {
                    return Err(found.to_error(&gone));
                }
                self.drop_dependents(&found)?;
                routines.iter().try_for_each(|oid| self.edit.remove_routine(*oid)).map_err(stop_from_catalog_error)?;
                Ok((*tag).to_owned())
            }
        }
    }

    /// Adds the functions for which `needs` holds, and their dependents.
    pub(crate) fn add_routines(&self, object: &str, found: &mut Dependents, needs: impl Fn(&Routine) -> bool) {
        for oid in self.catalog().routines().filter(|routine| needs(routine)).map(|routine| Oid(routine.oid)) {
            if !found.has_routine(oid) {
                let subject = format!("function {}", self.routine_name(oid));
                found.push(Dependent::Routine(oid), subject.clone(), object);
                self.add_callers(&[oid], &subject, found);
            }
        }
    }

    /// Adds the views and triggers that call one of these functions.
    fn add_callers(&self, routines: &[Oid], object: &str, found: &mut Dependents) {
        let with = self.catalog();
        let without = LazyCell::new(|| with.without_routines(routines));
        let names: Vec<String> =
            routines.iter().filter_map(|oid| with.routine(*oid)).map(|routine| routine.name.to_lowercase()).collect();
        for view in with.stored_queries() {
            let text = view.query.to_lowercase();
            if names.iter().any(|name| text.contains(name))
                && self.binds(view)
                && !view_binds(&without, self.bind, self.eval, view)
            {
                self.add_view(view.oid, object, found);
            }
        }
        for table in with.tables() {
            self.add_triggers(table, object, found, |trigger| routines.contains(&Oid(trigger.routine)));
        }
    }

    /// Returns a function's name and argument types, for messages.
    fn routine_name(&self, oid: Oid) -> String {
        self.eval.host.reg_out(TypeId::REGPROCEDURE, oid.0).unwrap_or_else(|| oid.0.to_string())
    }
}
