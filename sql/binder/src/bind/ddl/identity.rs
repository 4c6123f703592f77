//! ALTER COLUMN subcommands for identity columns: ADD GENERATED, SET and DROP IDENTITY.

use std::sync::Arc;

use cairn_sql_catalog::schema::{Identity, Oid, Sequence};
use cairn_sql_types::{SqlError, SqlState, TypeId};

use super::alter_state::AlterTableState;
use super::alter_table::existing_column;
use super::columns::owned_sequence;
use super::sequence::apply_sequence_options;
use crate::bind::Binder;
use crate::ddl::{AlterTable, NewColumn};
use cairn_sql_parser::ast::Name;
use cairn_sql_parser::ast::ddl::SequenceOption;

/// Returns the sequence of an identity column.
pub(crate) fn identity_sequence(binder: &Binder<'_>, table: Oid, column: usize) -> Result<Arc<Sequence>, SqlError> {
    let owned = binder.catalog.owned_sequences(table).iter().find(|(at, _)| *at == column);
    let sequence = owned.and_then(|(_, oid)| binder.catalog.sequence(*oid));
    sequence.cloned().ok_or_else(|| SqlError::internal("identity column has no sequence"))
}

pub(super) fn add_identity(
    binder: &mut Binder<'_>,
    altered: &mut AlterTableState,
    column: &Name,
    always: bool,
    options: &[SequenceOption],
) -> Result<AlterTable, SqlError> {
    let table = altered.table.clone();
    let index = existing_column(altered, column)?;
    let shown = format!("column \"{}\" of relation \"{}\"", column.text, table.name);
    let refuse = |message: String| Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    let definition = &table.columns[index];
    let ty = definition.ty;
    if !matches!(definition.declared().id, TypeId::INT2 | TypeId::INT4 | TypeId::INT8) {
        let message = "identity column type must be smallint, integer, or bigint";
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    if !definition.not_null {
        return refuse(format!("{shown} must be declared NOT NULL before identity can be added"));
    }
    if definition.identity.is_some() {
        return refuse(format!("{shown} is already an identity column"));
    }
    if definition.default.is_some() {
        return refuse(format!("{shown} already has a default value"));
    }
    let new = NewColumn::plain(&column.text, ty);
    let sequence = owned_sequence(binder, table.schema, &table.name, &new, options, &mut altered.used_names)?;
    Ok(AlterTable::AddIdentity { column: index, identity: identity_kind(always), sequence })
}

pub(super) fn set_identity(
    binder: &mut Binder<'_>,
    altered: &AlterTableState,
    column: &Name,
    always: Option<bool>,
    options: &[SequenceOption],
) -> Result<AlterTable, SqlError> {
    let index = existing_column(altered, column)?;
    let Some(identity) = altered.table.columns[index].identity else {
        return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, not_identity(altered, column)));
    };
    let sequence = match altered.sequences.get(&index) {
        Some(changed) => changed.clone(),
        None => Sequence::clone(&*identity_sequence(binder, altered.table.oid, index)?),
    };
    let (sequence, restart) = apply_sequence_options(binder, sequence, options, false)?;
    Ok(AlterTable::SetIdentity { column: index, identity: always.map_or(identity, identity_kind), sequence, restart })
}

pub(super) fn drop_identity(
    binder: &mut Binder<'_>,
    altered: &AlterTableState,
    column: &Name,
    if_exists: bool,
) -> Result<Option<AlterTable>, SqlError> {
    let index = existing_column(altered, column)?;
    if altered.table.columns[index].identity.is_some() {
        return Ok(Some(AlterTable::DropIdentity { column: index }));
    }
    let message = not_identity(altered, column);
    if !if_exists {
        return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    }
    binder.notice(format!("{message}, skipping"));
    Ok(None)
}

fn identity_kind(always: bool) -> Identity {
    if always { Identity::Always } else { Identity::ByDefault }
}

fn not_identity(altered: &AlterTableState, column: &Name) -> String {
    format!("column \"{}\" of relation \"{}\" is not an identity column", column.text, altered.table.name)
}
