//! Composite values in tables: as index keys, and after ALTER TYPE ... ADD ATTRIBUTE.

use std::sync::Arc;

use cairn_sql_binder::tree::{Expr, RelId};
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::schema::Table;
use cairn_sql_short::Stop;
use cairn_sql_short::ddl::{NewValues, Task};
use cairn_sql_types::functions::record;
use cairn_sql_types::key::is_indexable;
use cairn_sql_types::user::{Attribute, UserType, named_types};
use cairn_sql_types::{SqlError, SqlState, TypeId};

use crate::ddl::{DdlContext, stop_from_catalog_error};

/// Fails with 0A000 for a composite key that the key format cannot order, or that shards would have to compare.
pub(super) fn check_keys(catalog: &Catalog) -> Result<(), SqlError> {
    let is_supported = |own: &Attribute| {
        is_indexable(own.ty.id)
            && own.ty.id.element().is_none()
            && !matches!(own.ty.id, TypeId::BPCHAR | TypeId::CITEXT | TypeId::JSONB)
            && !own.ty.said.collation.oid().is_some_and(|oid| catalog.has_locale(oid))
    };
    for table in catalog.tables_with_types() {
        let indexed = table.indexes.iter().filter(|index| index.has_entries()).flat_map(|index| &index.columns);
        let types = indexed.map(|key| key.ty(table)).chain(table.primary_key().iter().map(|at| table.columns[*at].ty));
        let elements = types.map(|ty| ty.id.element().unwrap_or(ty.id));
        for ty in elements.filter(|ty| ty.is_record()).filter_map(|ty| catalog.user_type(ty)) {
            let detail = match ty.attributes().unwrap_or_default().iter().find(|own| !is_supported(own)) {
                Some(own) => {
                    format!("Attribute \"{}\" has a type or collation that a composite key cannot have.", own.name)
                }
                None if table.clusters.is_empty() && table.copies.is_empty() => continue,
                None => format!("Table \"{}\" is stored on other replica sets.", table.name),
            };
            return Err(SqlError::unsupported(format!("a key column of type {}", ty.id.sql_name())).detail(detail));
        }
    }
    Ok(())
}

/// Returns the tables whose values must be rewritten when a type gets this definition.
pub(super) fn tables_to_pad(catalog: &Catalog, new: &UserType) -> Vec<Arc<Table>> {
    let width = |ty: &UserType| ty.attributes().unwrap_or_default().len();
    if catalog.user_type(new.id).is_none_or(|old| width(&old) >= width(new)) {
        return Vec::new();
    }
    let holds = |table: &&Arc<Table>| {
        cairn_sql_catalog::nested_types(catalog, table.live_columns().map(|(_, column)| column.ty.id))
            .any(|nested| nested == new.id)
    };
    catalog.tables_with_types().into_iter().filter(holds).cloned().collect()
}

/// Rewrites a table, so that its values of a composite type have a NULL for each new attribute.
pub(super) fn pad_values(ddl: &mut DdlContext<'_>, old: &Arc<Table>, ty: TypeId) -> Result<(), Stop> {
    let (catalog, rel) = (ddl.before, RelId(0));
    let names_type = |text: &str| named_types(text).any(|own| catalog.holds(own, ty));
    let defaults = old.columns.iter().filter_map(|column| column.default.as_deref());
    let mut texts = defaults
        .chain(old.checks.iter().map(|check| &*check.expression))
        .chain(old.indexes.iter().flat_map(|index| index.texts()));
    let obstacle = match () {
        () if !old.clusters.is_empty() || !old.copies.is_empty() => Some("The table is stored on other replica sets."),
        () if old.partition_key().is_some_and(|key| key.types(old).any(|own| catalog.holds(own, ty))) => {
            Some("Its partition key has that type.")
        }
        () if texts.any(names_type) => Some("A default, constraint or index of the table has a constant of that type."),
        () => None,
    };
    if let Some(detail) = obstacle {
        return Err(SqlError::unsupported(format!(
            "adding an attribute to type {} while table \"{}\" uses it",
            ty.sql_name(),
            old.name
        ))
        .detail(detail)
        .into());
    }
    let columns = old.live_columns().filter(|(_, column)| catalog.holds(column.ty.id, ty));
    let values = columns
        .map(|(at, own)| {
            (at, Expr::Call { function: &record::PAD, args: vec![Expr::Column(rel, at, own.ty)], ty: own.ty })
        })
        .collect();
    let mut changed = Table::clone(old);
    changed.columns.iter_mut().for_each(|column| column.missing = None);
    changed.update_layout();
    ddl.give_new_spaces(&mut changed)?;
    let new = ddl.edit.put_table(changed).map_err(stop_from_catalog_error)?;
    ddl.tasks.push(Task::RetypeRows {
        spaces: old.spaces().collect(),
        old: old.clone(),
        new,
        changes: NewValues { rel, values },
    });
    Ok(())
}

/// Checks that the columns of each typed table are the attributes of its type.
pub(super) fn check_typed_tables(before: &Catalog, catalog: &Catalog) -> Result<(), SqlError> {
    for table in catalog.tables_with_types() {
        let Some(ty) = table.partitioning.of_type.and_then(|ty| catalog.user_type(ty)) else { continue };
        if table.partitioning.inheritance.is_some() || table.partition_of().is_some() {
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, "typed tables cannot inherit"));
        }
        let Some(message) = first_mismatch(table, ty.attributes().unwrap_or_default()) else { continue };
        if before.table(table.oid).is_none_or(|old| old.partitioning.of_type != Some(ty.id)) {
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        }
        let message = format!("cannot alter type \"{}\" because it is the type of a typed table", ty.name);
        return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
            .hint("CASCADE is not supported. Run ALTER TABLE ... NOT OF, and alter the table and the type."));
    }
    Ok(())
}

fn first_mismatch(table: &Table, attributes: &[Attribute]) -> Option<String> {
    let mut columns = table.live_columns().map(|(_, column)| column);
    for Attribute { name, ty, domain } in attributes {
        let Some(own) = columns.next() else { return Some(format!("table is missing column \"{name}\"")) };
        if own.name != *name {
            return Some(format!("table has column \"{}\" where type requires \"{name}\"", own.name));
        } else if (own.ty.id, own.ty.modifier, own.domain) != (ty.id, ty.modifier, *domain) {
            return Some(format!("table \"{}\" has different type for column \"{name}\"", table.name));
        }
    }
    columns.next().map(|own| format!("table has extra column \"{}\"", own.name))
}
