//! Maintenance of the stored SQL that selects fields of a composite type, after those fields have changed.

use std::sync::Arc;

use cairn_sql_binder::{FieldChanges, StoredText};
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::{IndexKey, Table, View, ViewSource};
use cairn_sql_short::Stop;
use cairn_sql_types::user::{Form, UserType};

use crate::ddl::views::binder_before;
use crate::ddl::{DdlContext, stop_from_catalog_error};

/// Edits views, policies, tables and domains. Returns the relations whose displayed texts must be regenerated.
pub(crate) fn follow_field_changes(ddl: &mut DdlContext<'_>, changes: &FieldChanges) -> Result<Vec<Oid>, Stop> {
    let (catalog, mut edited) = (ddl.catalog().clone(), Vec::new());
    for view in catalog.stored_queries() {
        // A view that this command has replaced is already bound in the new catalog.
        let is_old =
            |source: &&ViewSource| ddl.before.view(view.oid).is_none_or(|old| old.source.as_ref() == Some(*source));
        let Some(source) = view.source.as_ref().filter(is_old) else { continue };
        let Some(text) = edited_text(ddl, StoredText::View(source), changes) else { continue };
        let source = Some(ViewSource { text: text.into(), ..source.clone() });
        ddl.put_stored_query(View { source, ..View::clone(view) })?;
        edited.push(view.oid);
    }
    for (table, mut policy) in ddl.all_policies() {
        let (old, count) = (ddl.before.table(table.oid).unwrap_or(&table), edited.len());
        for condition in policy.using.iter_mut().chain(&mut policy.check) {
            if let Some(text) = edited_text(ddl, StoredText::Policy(old, condition), changes) {
                condition.text = text.into();
                edited.push(table.oid);
            }
        }
        if edited.len() > count {
            ddl.edit.replace_policy(table.oid, Some(Oid(policy.oid)), Some(policy)).map_err(stop_from_catalog_error)?;
        }
    }
    let tables: Vec<Table> = ddl.catalog().tables().filter_map(|table| edited_table(ddl, table, changes)).collect();
    for table in tables {
        ddl.edit.put_table(table).map_err(stop_from_catalog_error)?;
    }
    let domains: Vec<UserType> = catalog.user_types().filter_map(|ty| edited_domain(ddl, ty, changes)).collect();
    for domain in domains {
        ddl.edit.put_type(domain).map_err(stop_from_catalog_error)?;
    }
    Ok(edited)
}

fn edited_text(ddl: &DdlContext<'_>, stored: StoredText<'_>, changes: &FieldChanges) -> Option<String> {
    binder_before(ddl).after_field_changes(stored, changes)
}

/// Returns the table with its expressions edited, or `None` if none of them changes.
fn edited_table(ddl: &DdlContext<'_>, table: &Arc<Table>, changes: &FieldChanges) -> Option<Table> {
    // The deparser prints every field selection as `(row).field`.
    let edit = |text: &str| text.contains(").").then(|| edited_text(ddl, StoredText::OfTable(table, text), changes))?;
    let mut new = table.clone();
    for (at, check) in table.checks.iter().enumerate() {
        if let Some(text) = edit(&check.expression) {
            Arc::make_mut(&mut new).checks[at].expression = text.into();
        }
    }
    for (at, column) in table.live_columns() {
        if let Some(text) = column.default.as_deref().and_then(edit) {
            Arc::make_mut(&mut new).columns[at].default = Some(text.into());
        }
    }
    for (at, trigger) in table.triggers.iter().enumerate() {
        if let Some(text) = trigger.condition.as_deref().and_then(edit) {
            Arc::make_mut(&mut Arc::make_mut(&mut new).triggers[at]).condition = Some(text);
        }
    }
    let edit_key = |key: &IndexKey| {
        let IndexKey::Expression(old) = key else { return None };
        let (text, mut expression) = (edit(&old.text)?, old.clone());
        Arc::make_mut(&mut expression).text = text.into();
        Some(IndexKey::Expression(expression))
    };
    for (at, index) in table.indexes.iter().enumerate() {
        if let Some(text) = index.predicate.as_deref().and_then(edit) {
            Arc::make_mut(&mut Arc::make_mut(&mut new).indexes[at]).predicate = Some(text.into());
        }
        for (part, column) in index.columns.iter().enumerate() {
            if let Some(key) = edit_key(&column.key) {
                Arc::make_mut(&mut Arc::make_mut(&mut new).indexes[at]).columns[part].key = key;
            }
        }
    }
    for (part, column) in table.partition_key().into_iter().flat_map(|key| &key.columns).enumerate() {
        if let Some(key) = edit_key(&column.key) {
            Arc::make_mut(Arc::make_mut(&mut new).partitioning.key.as_mut()?).columns[part].key = key;
        }
    }
    (!Arc::ptr_eq(&new, table)).then(|| Arc::unwrap_or_clone(new))
}

/// Returns the domain with its checks edited, or `None` if none of them changes.
fn edited_domain(ddl: &DdlContext<'_>, ty: &UserType, changes: &FieldChanges) -> Option<UserType> {
    let (mut domain, mut is_edited) = (ty.domain()?.clone(), false);
    for check in &mut domain.checks {
        if let Some(text) = edited_text(ddl, StoredText::OfDomain(domain.base, &check.expression), changes) {
            (check.expression, is_edited) = (text.into(), true);
        }
    }
    is_edited.then(|| UserType { form: Form::Domain(domain), ..ty.clone() })
}
