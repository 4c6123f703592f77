//! View maintenance after renames. A view is bound to objects by identity, and its displayed text uses their current
//! names.

use std::sync::Arc;

use cairn_sql_binder::view_text;
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::{Materialized, Relation, Table, TableKind, View};
use cairn_sql_exec::plan::prepare;
use cairn_sql_short::Stop;

use crate::ddl::{DdlContext, stop_from_catalog_error};

impl DdlContext<'_> {
    /// Stores the new column names, defaults or options of ALTER VIEW.
    pub(crate) fn alter_view(&mut self, view: &View) -> Result<(), Stop> {
        self.edit.put_view(view.clone()).map_err(stop_from_catalog_error)?;
        self.update_view_texts(&[view.oid])
    }

    /// Regenerates the text of every view and policy that reads a renamed relation.
    pub(crate) fn update_view_texts(&mut self, renamed: &[Oid]) -> Result<(), Stop> {
        let mut views: Vec<Arc<View>> = renamed.iter().flat_map(|relation| self.views_reading(*relation)).collect();
        // A renamed view's own text contains its column names.
        views.extend(renamed.iter().filter_map(|relation| self.view_of(*relation)));
        views.sort_by_key(|view| view.oid);
        views.dedup_by_key(|view| view.oid);
        for view in views {
            let source = match &view.source {
                Some(source) => source.clone(),
                // An older version stored only the text.
                None => prepare::view_source(self.before, self.bind, self.eval, &view.query)?,
            };
            let names: Vec<Arc<str>> = view.columns.iter().map(|(name, _)| name.clone()).collect();
            let query = view_text(&source, &names, self.catalog())?.into();
            self.put_stored_query(View { query, source: Some(source), ..(*view).clone() })?;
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

    fn put_stored_query(&mut self, view: View) -> Result<(), Stop> {
        match self.catalog().relation_by_oid(view.oid).cloned() {
            Some(Relation::Table(table)) => {
                let populated = table.materialized().is_some_and(|query| query.populated);
                let kind = TableKind::Materialized(Arc::new(Materialized { view: Arc::new(view), populated }));
                self.edit.put_table(Table { kind, ..(*table).clone() }).map_err(stop_from_catalog_error).map(drop)
            }
            _ => self.edit.put_view(view).map_err(stop_from_catalog_error).map(drop),
        }
    }
}
