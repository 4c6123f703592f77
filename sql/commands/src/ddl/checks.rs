//! Checks of DDL that need the changed catalog.

use cairn_sql_binder::Binder;
use cairn_sql_binder::ddl::{Ddl, TypeDdl};
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_exec::backend::Backend;
use cairn_sql_short::ddl::Task;
use cairn_sql_types::user::UserKind;
use cairn_sql_types::{SqlError, SqlState, TypeId};

use crate::ddl::DdlResult;

/// Fails with 42501 if a task would call a routine on which the current user lacks EXECUTE.
pub(super) fn check_task_calls(backend: &Backend, task: &Task) -> Result<(), SqlError> {
    let (catalog, settings) = (backend.catalog(), backend.bind_settings());
    backend.with_fold_context(|context| {
        let binder = Binder::new(&catalog, &settings, context, Vec::new());
        match task {
            Task::FillIndex { table, index } => {
                index.texts().try_for_each(|text| binder.check_stored_calls(table, text))
            }
            Task::FillGenerated { table, .. } => {
                let added = table.columns.last().and_then(|column| column.default.as_deref());
                added.map_or(Ok(()), |text| binder.check_stored_calls(table, text))
            }
            Task::CheckDomain { table, column, .. } => binder.check_domain_calls(table.columns[*column].declared().id),
            _ => Ok(()),
        }
    })
}

/// Passes on the tag of a change, or fails with 42P16 if it has made a composite type or a row type contain itself.
pub(super) fn without_recursive_type(tag: String, catalog: &Catalog, ddl: &Ddl) -> DdlResult {
    let row_type = |relation: Oid| TypeId::user(UserKind::Composite, relation.0);
    let changed: Vec<TypeId> = match ddl {
        Ddl::Type(TypeDdl::Alter { ty, .. }) => vec![ty.id],
        Ddl::CreateView { replaces, .. } => replaces.and_then(row_type).into_iter().collect(),
        Ddl::AlterTable { table, .. } => {
            std::iter::once(table).chain(catalog.descendants(table)).filter_map(|own| row_type(own.oid)).collect()
        }
        _ => Vec::new(),
    };
    for ty in changed.into_iter().filter_map(|ty| catalog.user_type(ty)) {
        let attributes = ty.attributes().unwrap_or_default().iter().map(|attribute| attribute.ty.id);
        if cairn_sql_catalog::nested_types(catalog, attributes).any(|nested| nested == ty.id) {
            let message = format!("composite type {} cannot be made a member of itself", ty.id.sql_name());
            return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message).into());
        }
    }
    Ok(tag)
}
