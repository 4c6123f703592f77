//! PRIMARY KEY and UNIQUE constraints: as the table's clustered key, as a new index, or with USING INDEX.

use std::sync::Arc;

use cairn_sql_catalog::schema::{Deferral, Index, IndexColumn, Method, Relation, Table};
use cairn_sql_types::{SqlError, SqlState};

use super::choose_name::{UsedNames, join_column_names};
use super::constraints::{KeyColumn, choose_key_name};
use super::index_options::bind_index_options;
use crate::bind::{Binder, error_at};
use crate::ddl::AlterTable;
use cairn_sql_parser::ast::ddl::{Constraint, ConstraintKind};
use cairn_sql_parser::ast::{ExprKind, Name};

/// The implementation of a new key.
pub(super) enum NewKey {
    /// The name and columns of a primary key by which the rows are stored.
    Clustered(String, Vec<usize>),
    /// A unique index. So is a primary key that is deferrable, has INCLUDE or has a nondeterministic collation.
    Index(Index),
}

/// Binds a PRIMARY KEY or UNIQUE constraint on the columns in `key`.
pub(super) fn bind_key(
    binder: &mut Binder<'_>,
    (schema, table): (cairn_sql_catalog::Oid, &str),
    columns: &[KeyColumn],
    key: Vec<usize>,
    constraint: &Constraint,
    used_names: &mut UsedNames,
) -> Result<NewKey, SqlError> {
    let primary = matches!(constraint.kind, ConstraintKind::PrimaryKey(_));
    let include = key_included_columns(columns, constraint)?;
    let options = bind_index_options(Method::Btree, &constraint.options)?;
    let label = join_column_names(key.iter().chain(&include).map(|column| &*columns[*column].name));
    let name = choose_key_name(binder, schema, table, constraint, (!primary).then_some(label.as_str()), used_names)?;
    let deferral = constraint.attributes.deferral;
    let is_nondeterministic = |at: &usize| {
        let collation = columns[*at].value_type(binder).said.collation.oid();
        collation.and_then(|oid| binder.catalog.collation(oid)).is_some_and(|own| own.nondeterministic)
    };
    if primary && !deferral.is_deferrable() && include.is_empty() && !key.iter().any(is_nondeterministic) {
        if !options.is_empty() {
            binder.notice(format!("storage parameters of primary key \"{name}\" are ignored"));
        }
        return Ok(NewKey::Clustered(name, key));
    }
    Ok(NewKey::Index(Index {
        name: name.into(),
        columns: key.into_iter().map(IndexColumn::ascending).collect(),
        include,
        unique: true,
        nulls_equal: constraint.options.nulls_equal,
        options,
        primary,
        deferral,
        ..Index::default()
    }))
}

/// Binds `ADD {PRIMARY KEY | UNIQUE} USING INDEX`.
pub(super) fn bind_key_using_index(
    binder: &mut Binder<'_>,
    table: &Arc<Table>,
    index: &Name,
    constraint: &Constraint,
    bound: &mut Vec<AlterTable>,
) -> Result<(), SqlError> {
    let wrong = |state, message: String| Err(error_at(state, message, constraint.pos));
    let not_usable = |message: String| {
        wrong(SqlState::WRONG_OBJECT_TYPE, message)
            .map_err(|error| error.detail("Cannot create a primary key or unique constraint using such an index."))
    };
    let name = &index.text;
    let taken = |name: &str| format!("index \"{name}\" is already associated with a constraint");
    let found = match binder.catalog.relation(table.schema, name) {
        Some(Relation::Index(_, index)) if index.constraint.is_some() => {
            return wrong(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, taken(name));
        }
        Some(Relation::PrimaryKey(_)) => {
            return wrong(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, taken(name));
        }
        Some(Relation::Index(owner, _)) if owner.oid != table.oid => {
            let message = format!("index \"{name}\" does not belong to table \"{}\"", table.name);
            return wrong(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message);
        }
        Some(Relation::Index(_, index)) => index.clone(),
        _ => return wrong(SqlState::UNDEFINED_OBJECT, format!("index \"{name}\" does not exist")),
    };
    if !found.unique {
        return not_usable(format!("\"{name}\" is not a unique index"));
    }
    let Some(columns) = found.plain_columns() else {
        return not_usable(format!("index \"{name}\" contains expressions"));
    };
    if found.predicate.is_some() {
        return not_usable(format!("\"{name}\" is a partial index"));
    }
    let unusual = |column: &IndexColumn| {
        column.descending || column.nulls_first || column.class.is_some() || column.collation.is_some()
    };
    if let Some(at) = found.columns.iter().position(unusual) {
        let message = format!("index \"{name}\" column number {} does not have default sorting behavior", at + 1);
        return not_usable(message);
    }
    let new_name = constraint.name.as_ref().map_or(name, |name| &name.text);
    if new_name != name {
        binder
            .notice(format!("ALTER TABLE / ADD CONSTRAINT USING INDEX will rename index \"{name}\" to \"{new_name}\""));
    }
    let primary = matches!(constraint.kind, ConstraintKind::PrimaryKey(_));
    if primary {
        bound.extend(columns.iter().map(|column| AlterTable::SetNotNull { column: *column, not_null: true }));
    }
    bound.push(AlterTable::AddKeyUsing {
        index: found.oid,
        name: new_name.to_string(),
        primary,
        deferral: constraint.attributes.deferral,
    });
    Ok(())
}

/// Raises 55000 if the key that a foreign key references is deferrable.
pub(super) fn check_immediate(deferral: Deferral, primary: bool, table: &str) -> Result<(), SqlError> {
    if !deferral.is_deferrable() {
        return Ok(());
    }
    let kind = if primary { "primary key" } else { "unique constraint" };
    let message = format!("cannot use a deferrable {kind} for referenced table \"{table}\"");
    Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message))
}

fn key_included_columns(columns: &[KeyColumn], constraint: &Constraint) -> Result<Vec<usize>, SqlError> {
    let column = |item: &cairn_sql_parser::ast::ddl::IndexItem| {
        let ExprKind::Column(parts) = &item.expr.kind else {
            return Err(SqlError::unsupported_message("expressions are not supported in included columns"));
        };
        let name = &parts[0].text;
        columns.iter().position(|column| !column.dropped && *column.name == **name).ok_or_else(|| {
            let message = format!("column \"{name}\" named in key does not exist");
            error_at(SqlState::UNDEFINED_COLUMN, message, constraint.pos)
        })
    };
    constraint.options.include.iter().map(column).collect()
}
