//! Maintenance of stored definitions after a change of a relation's name or columns. A view or policy is bound to objects
//! by identity, and only its displayed text changes. A SQL-standard body is edited so that it keeps its meaning.

use std::sync::Arc;

use cairn_sql_binder::{Binder, FieldChanges, view_text};
use cairn_sql_catalog::functions::stored_text::plain_literal;
use cairn_sql_catalog::routine::Routine;
use cairn_sql_catalog::schema::{Materialized, Relation, Table, TableKind, View};
use cairn_sql_catalog::{Oid, check_text};
use cairn_sql_exec::plan::prepare;
use cairn_sql_short::Stop;
use cairn_sql_types::TypeId;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::user::is_named;

use crate::ddl::{DdlContext, stop_from_catalog_error};

impl DdlContext<'_> {
    /// Stores the new column names, defaults or options of ALTER VIEW.
    pub(crate) fn alter_view(&mut self, view: &View) -> Result<(), Stop> {
        self.edit.put_view(view.clone()).map_err(stop_from_catalog_error)?;
        self.changed_relations.push(view.oid);
        Ok(())
    }

    /// Updates the views, policies and routines that name a changed relation.
    pub(crate) fn update_definitions(&mut self) -> Result<(), Stop> {
        let mut changed = std::mem::take(&mut self.changed_relations);
        if changed.is_empty() {
            return Ok(());
        }
        let literals: Vec<String> =
            changed.iter().filter_map(|relation| old_regclass_literal(self, *relation)).collect();
        let has_literal = |text: &str| literals.iter().any(|literal| text.contains(literal.as_str()));
        changed.sort_unstable();
        changed.dedup();
        let fields = FieldChanges::between(self.before, self.catalog(), &changed);
        let edited = super::field_changes::follow_field_changes(self, &fields)?;
        self.update_view_texts(&[&changed[..], &edited[..]].concat(), &has_literal)?;
        let is_affected = |routine: &&Arc<Routine>| {
            let Some(body) = &routine.standard_body else { return false };
            changed.iter().any(|relation| body.relations.contains(&relation.0))
                || has_literal(&routine.body)
                || fields.may_affect(&routine.body)
        };
        let routines: Vec<Arc<Routine>> = self.catalog().routines().filter(is_affected).cloned().collect();
        for routine in routines {
            let updated = binder_before(self).routine_after_change(&routine, self.catalog(), &fields)?;
            if updated != *routine {
                self.edit.put_routine(updated).map_err(stop_from_catalog_error)?;
            }
        }
        Ok(())
    }

    /// Regenerates the text of every view and policy that reads a changed relation.
    fn update_view_texts(&mut self, renamed: &[Oid], has_literal: &dyn Fn(&str) -> bool) -> Result<(), Stop> {
        let mut views: Vec<Arc<View>> = renamed.iter().flat_map(|relation| self.views_reading(*relation)).collect();
        views.extend(self.catalog().stored_queries().filter(|view| has_literal(&view.query)).cloned());
        // A renamed view's own text contains its column names.
        views.extend(renamed.iter().filter_map(|relation| self.view_of(*relation)));
        views.sort_by_key(|view| view.oid);
        views.dedup_by_key(|view| view.oid);
        for view in views {
            let mut source = match &view.source {
                Some(source) => source.clone(),
                // An older version stored only the text.
                None => prepare::view_source(self.before, self.bind, self.eval, &view.query)?,
            };
            // Release 0.1.0 also stored `TABLE t` without its columns.
            if (has_literal(&source.text) || check_text::uses(&source.text, "table"))
                && let Ok((text, _)) = binder_before(self).analyze_view(&source)
            {
                source.text = text;
            }
            let names: Vec<Arc<str>> = view.columns.iter().map(|(name, _)| name.clone()).collect();
            let query = view_text(&source, &names, self.catalog())?.into();
            let updated = View { query, source: Some(source), ..(*view).clone() };
            if updated != *view || renamed.contains(&view.oid) {
                self.put_stored_query(updated)?;
            }
        }
        self.update_policy_texts(renamed)
    }

    /// Returns a view, or the stored query of a materialized view with its current column names.
    fn view_of(&self, relation: Oid) -> Option<Arc<View>> {
        match self.catalog().relation_by_oid(relation)? {
            Relation::View(view) => Some(view.clone()),
            Relation::Table(table) => {
                let mut view = (*table.materialized()?.view).clone();
                view.columns = table.live_columns().map(|(_, column)| (column.name.clone(), column.value())).collect();
                Some(Arc::new(view))
            }
            _ => None,
        }
    }

    pub(crate) fn put_stored_query(&mut self, view: View) -> Result<(), Stop> {
        match self.catalog().relation_by_oid(view.oid).cloned() {
            Some(Relation::Table(table)) => {
                let populated = table.materialized().is_some_and(|query| query.populated);
                let kind = TableKind::Materialized(Arc::new(Materialized { view: Arc::new(view), populated }));
                self.edit.put_query_text(Table { kind, ..(*table).clone() }).map_err(stop_from_catalog_error).map(drop)
            }
            _ => self.edit.put_view(view).map_err(stop_from_catalog_error).map(drop),
        }
    }
}

/// Returns the literal by which a definition from release 0.1.0 names a relation in a `regclass` constant.
fn old_regclass_literal(ddl: &DdlContext<'_>, relation: Oid) -> Option<String> {
    let (schema, name) = ddl.previous_name(relation)?;
    Some(plain_literal(&format!("{}.{}", quote_ident(&schema), quote_ident(&name))))
}

pub(crate) fn binder_before<'a>(ddl: &'a DdlContext<'_>) -> Binder<'a> {
    Binder::new(ddl.before, ddl.bind, ddl.eval, Vec::new())
}

/// Returns the views that may use a column: those that read its table, and those that may select it from a value of the
/// table's row type.
pub(crate) fn views_near_column(ddl: &DdlContext<'_>, table: &Table, column: usize) -> Vec<Arc<View>> {
    let (catalog, ty, mut views) = (ddl.catalog(), table.row_type(), ddl.views_reading(table.oid));
    let is_returned = catalog.routines().any(|routine| catalog.holds(TypeId(routine.result), ty));
    for view in catalog.stored_queries().filter(|view| is_returned || is_named(&view.query, ty)) {
        if view.query.contains(&*table.columns[column].name.replace('"', "\"\""))
            && views.iter().all(|known| known.oid != view.oid)
            && binder_before(ddl).selects_fields_of(view, ty)
        {
            views.push(view.clone());
        }
    }
    views
}

/// Returns whether a view refers to a column, even if its text could also be bound without that column.
pub(crate) fn view_uses(ddl: &DdlContext<'_>, view: &View, table: Oid, column: usize) -> bool {
    let analysis = view.source.as_ref().and_then(|source| binder_before(ddl).analyze_view(source).ok());
    analysis.is_some_and(|(_, columns)| columns.contains(&(table, column as i16 + 1)))
}

/// Returns whether a routine has a SQL-standard body that refers to a column.
pub(crate) fn routine_uses(ddl: &DdlContext<'_>, routine: &Routine, table: Oid, column: usize) -> bool {
    routine.standard_body.as_ref().is_some_and(|body| body.relations.contains(&table.0))
        && binder_before(ddl).columns_of_body(routine).contains(&(table, column as i16 + 1))
}
