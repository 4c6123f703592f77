//! ALTER of views, sequences, indexes and schemas, and SET SCHEMA of any relation.

use std::sync::Arc;

use cairn_sql_catalog::comment::class;
use cairn_sql_catalog::schema::{Oid, Relation, TableKey, View};
use cairn_sql_types::{SqlError, SqlState};

use super::alter_table::unsupported_action;
use super::columns::bind_default_definition;
use super::create_table::check_writable_schema;
use super::drop::{alter_tag, check_kind};
use super::grant::{alter_owner, resolve_role};
use super::view::view_options;
use crate::bind::Binder;
use crate::bind::namespace::{find_relation, find_schema, missing_relation, system_catalog_denied};
use crate::ddl::Ddl;
use cairn_sql_parser::ast::ddl::{AlterAction, ObjectKind};
use cairn_sql_parser::ast::{Name, ObjectName};

/// Binds ALTER subcommands on a view, sequence or index.
pub(super) fn alter_non_table(
    binder: &mut Binder<'_>,
    relation: &Relation,
    name: &ObjectName,
    actions: &[AlterAction],
    tag: &'static str,
) -> Result<Ddl, SqlError> {
    let kind = match relation {
        Relation::View(view) => return alter_view(binder, view, name, actions, tag),
        Relation::Sequence(_) => "sequences",
        _ => "indexes",
    };
    let mut changed = Ddl::Accepted { tag };
    for action in actions {
        match action {
            AlterAction::Owner(owner) if kind == "sequences" => {
                changed = alter_owner(binder, class::RELATION, relation.identity().2, owner, tag)?;
            }
            // An index always has its table's owner. PostgreSQL only warns.
            AlterAction::Owner(owner) => {
                resolve_role(binder, owner)?;
                let notice = format!("cannot change owner of index \"{}\"", name.last());
                let notice = cairn_sql_parser::Notice::new(SqlState::WARNING, notice);
                changed = Ddl::Nothing { notice, tag };
            }
            AlterAction::SetLogged(_) if kind == "sequences" => {
                binder.notice(format!("sequence \"{}\" is always logged", name.last()));
            }
            other => return Err(unsupported_action(other, name, kind)),
        }
    }
    Ok(changed)
}

fn alter_view(
    binder: &mut Binder<'_>,
    view: &Arc<View>,
    name: &ObjectName,
    actions: &[AlterAction],
    tag: &'static str,
) -> Result<Ddl, SqlError> {
    let mut changed = (**view).clone();
    for action in actions {
        match action {
            AlterAction::Owner(owner) => return alter_owner(binder, class::RELATION, view.oid, owner, tag),
            AlterAction::RenameColumn { from, to } => {
                let position = changed.columns.iter().position(|(known, _)| **known == *from.text);
                let position = position.ok_or_else(|| {
                    let message = format!("column \"{}\" does not exist", from.text);
                    SqlError::new(SqlState::UNDEFINED_COLUMN, message)
                })?;
                if changed.columns.iter().any(|(known, _)| **known == *to.text) {
                    let message = format!("column \"{}\" of relation \"{}\" already exists", to.text, view.name);
                    return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
                }
                changed.columns[position].0 = Arc::from(&*to.text);
            }
            AlterAction::SetOptions(options) => {
                let new = view_options(options)?;
                changed.options.retain(|(name, _)| !new.iter().any(|(changed, _)| changed == name));
                changed.options.extend(new);
            }
            AlterAction::ResetOptions(names) => {
                changed.options.retain(|(known, _)| !names.iter().any(|name| *name.text == **known));
            }
            AlterAction::SetDefault { column, default } => {
                let position = changed.columns.iter().position(|(known, _)| **known == *column.text);
                let position = position.ok_or_else(|| {
                    let message = format!("column \"{}\" of relation \"{}\" does not exist", column.text, view.name);
                    SqlError::new(SqlState::UNDEFINED_COLUMN, message)
                })?;
                changed.defaults.retain(|(known, _)| *known != position);
                if let Some(value) = default {
                    let ty = changed.columns[position].1;
                    let (text, _) = bind_default_definition(binder, value, ty, &column.text)
                        .map_err(cairn_sql_parser::position::strip)?;
                    changed.defaults.extend(text.map(|text| (position, text.into())));
                }
            }
            other => return Err(unsupported_action(other, name, "views")),
        }
    }
    Ok(Ddl::AlterView { view: Arc::new(changed), tag })
}

/// Binds `ALTER SCHEMA s OWNER TO r`.
pub(super) fn alter_schema(
    binder: &mut Binder<'_>,
    name: &ObjectName,
    actions: &[AlterAction],
) -> Result<Ddl, SqlError> {
    let schema = find_schema(binder, name.last()).ok_or_else(|| undefined_schema(name.last()))?;
    match actions {
        [AlterAction::Owner(owner)] => alter_owner(binder, class::SCHEMA, schema, owner, "ALTER SCHEMA"),
        _ => Err(SqlError::internal("unexpected subcommand of ALTER SCHEMA")),
    }
}

/// Binds `ALTER SCHEMA s RENAME TO t`.
pub(super) fn rename_schema(binder: &mut Binder<'_>, name: &ObjectName, to: &Name) -> Result<Ddl, SqlError> {
    let schema = find_schema(binder, name.last()).ok_or_else(|| undefined_schema(name.last()))?;
    check_writable_schema(schema)?;
    if binder.catalog.schema(&to.text).is_some() {
        let message = format!("schema \"{}\" already exists", to.text);
        return Err(SqlError::new(SqlState::DUPLICATE_SCHEMA, message));
    }
    if to.text.starts_with("pg_") {
        let message = format!("unacceptable schema name \"{}\"", to.text);
        return Err(SqlError::new(SqlState::RESERVED_NAME, message)
            .detail("The prefix \"pg_\" is reserved for system schemas."));
    }
    Ok(Ddl::RenameSchema { schema, name: to.text.to_string() })
}

/// Binds `ALTER TABLE t SET SCHEMA s`.
pub(super) fn set_schema(
    binder: &mut Binder<'_>,
    kind: ObjectKind,
    name: &ObjectName,
    if_exists: bool,
    to: &Name,
) -> Result<Ddl, SqlError> {
    let tag = alter_tag(kind);
    let Some(relation) = find_relation(binder, name)?.cloned() else {
        if !if_exists {
            return Err(cairn_sql_parser::position::strip(missing_relation(name)));
        }
        let notice = format!("relation \"{}\" does not exist, skipping", name.last());
        let notice = cairn_sql_parser::Notice::new(SqlState::SUCCESSFUL_COMPLETION, notice);
        return Ok(Ddl::Nothing { notice, tag });
    };
    check_kind(&relation, kind, name)?;
    let schema = find_schema(binder, &to.text).ok_or_else(|| undefined_schema(&to.text))?;
    check_writable_schema(schema)?;
    let (from, _, relation_oid) = relation.identity();
    if from.is_temporary_schema() || schema.is_temporary_schema() {
        let message = "cannot move objects into or out of temporary schemas";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    match &relation {
        Relation::System(relation) => return Err(system_catalog_denied(relation.name)),
        Relation::Table(table) => binder.record_table_use(table.oid, true),
        Relation::Sequence(sequence) if sequence.owned_by.is_some() => {
            let owner = sequence.owned_by.and_then(|(table, _)| binder.catalog.table(table));
            let message = "cannot move an owned sequence into another schema";
            let error = SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message);
            return Err(error.detail(format!(
                "Sequence \"{}\" is linked to table \"{}\".",
                sequence.name,
                owner.map_or("", |table| &*table.name)
            )));
        }
        Relation::Index(..) | Relation::PrimaryKey(_) => {
            let message = format!("cannot change schema of index \"{}\"", name.last());
            return Err(
                SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).hint("Change the schema of the table instead.")
            );
        }
        _ => {}
    }
    if from != schema {
        check_names_free(binder, &relation, schema)?;
    }
    Ok(Ddl::SetSchema { relation: relation_oid, schema, tag })
}

fn check_names_free(binder: &Binder<'_>, relation: &Relation, schema: Oid) -> Result<(), SqlError> {
    let mut names = vec![relation.identity().1];
    if let Relation::Table(table) = relation {
        names.extend(table.indexes.iter().map(|index| index.name.clone()));
        if let TableKey::Primary { name, .. } = &table.key {
            names.push(name.clone());
        }
    }
    let Some(taken) = names.iter().find(|name| binder.catalog.relation(schema, name).is_some()) else {
        return Ok(());
    };
    let schema = binder.catalog.schema_by_oid(schema).map(|schema| schema.name.clone()).unwrap_or_default();
    let message = format!("relation \"{taken}\" already exists in schema \"{schema}\"");
    Err(SqlError::new(SqlState::DUPLICATE_TABLE, message))
}

fn undefined_schema(name: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{name}\" does not exist"))
}
