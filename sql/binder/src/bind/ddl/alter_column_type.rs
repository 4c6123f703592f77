//! ALTER COLUMN TYPE: computes new values from the old row, and revalidates the defaults, keys and constraints on the
//! column.

use cairn_sql_catalog::check_text;
use cairn_sql_catalog::notes::ColumnNotes;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::kernel::CastContext;
use cairn_sql_types::type_name::format_type;
use cairn_sql_types::{SqlError, SqlState, Type, TypeId};

use super::alter_table::{AlterTableState, existing_column};
use super::column_options::column_collation_override;
use super::constraints::{bind_check_constraint, check_btree_indexable, first_subquery_pos};
use super::generated::bind_over_columns;
use super::identity::identity_sequence;
use super::index::check_retyped_key;
use super::sequence::apply_sequence_options;
use crate::bind::defaults::{bind_default, unaliased_table_scope};
use crate::bind::expr::bind_expr;
use crate::bind::expr::coerce::{LocatedExpr, try_coerce};
use crate::bind::types::resolve_type;
use crate::bind::{Binder, Clause, error_at, type_name};
use crate::ddl::{AlterTable, NewType};
use crate::tree::{Expr, RelId};
use cairn_sql_parser::ast::ddl::{Attributes, Constraint, ConstraintKind, KeyOptions, SequenceOption};
use cairn_sql_parser::ast::{self, Name, ObjectName, TypeName};

/// Binds one `ALTER COLUMN c TYPE t [USING expression]` and queues it, because all type changes of a statement are
/// applied together.
pub(super) fn add_type_change(
    binder: &mut Binder<'_>,
    altered: &mut AlterTableState,
    column: &Name,
    ty: &TypeName,
    collation: Option<&ObjectName>,
    using: Option<&ast::Expr>,
) -> Result<(), SqlError> {
    let table = altered.table.clone();
    let index = existing_column(altered, column)?;
    if altered.retyped.iter().any(|known| known.column == index) {
        let message = format!("cannot alter type of column \"{}\" twice", column.text);
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    let ty = resolve_type(binder, ty).map_err(cairn_sql_parser::position::strip)?;
    if ty.id.is_domain() {
        return Err(SqlError::unsupported("ALTER COLUMN TYPE to a domain"));
    }
    let collation = match collation {
        Some(collation) => column_collation_override(binder, &collation.parts, ty)?,
        None => None,
    };
    if matches!(ty.id, TypeId::RECORD | TypeId::VOID | TypeId::UNKNOWN) {
        let message = format!("column \"{}\" has pseudo-type {}", column.text, type_name(ty.id));
        return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
    }
    check_no_key_of_type(binder, "table", &table.name, table.row_type())?;
    let definition = &table.columns[index];
    if definition.generated && using.is_some() {
        let message = "cannot specify USING when altering type of generated column";
        return Err(SqlError::new(SqlState::of(b"42611"), message)
            .detail(format!("Column \"{}\" is a generated column.", column.text)));
    }
    let value = match using {
        None => LocatedExpr { expr: Expr::Column(altered.rel, index, definition.ty), pos: column.pos },
        Some(using) => {
            let scope = unaliased_table_scope(binder, &table, altered.rel)?;
            let bound = binder.isolated(|binder| {
                binder.level().items = vec![scope];
                binder.in_clause(Clause::Transform, |binder| bind_expr(binder, using))
            })?;
            if has_subquery(&bound.expr) {
                let message = "cannot use subquery in transform expression";
                return Err(error_at(SqlState::FEATURE_NOT_SUPPORTED, message, first_subquery_pos(using)));
            }
            bound
        }
    };
    let value = try_coerce(binder, value, ty, CastContext::Assignment)?;
    let value = value.ok_or_else(|| no_cast(column, ty, using.is_some()))?;
    // Another locale changes sort keys, and the results of checks and index expressions.
    let linguistic = |oid: Option<u32>| oid.filter(|oid| binder.catalog.has_locale(*oid));
    let keeps = linguistic(collation) == linguistic(binder.catalog.column_type(definition).said.collation.oid())
        && is_binary_compatible(&value, (altered.rel, index), definition.ty, ty);
    let known = &mut altered.columns[index];
    (known.ty, known.domain) = (ty, None);
    known.notes = ColumnNotes { collation, storage: None, compression: None, ..std::mem::take(&mut known.notes) };
    let notes = known.notes.clone();
    altered.retyped.push(NewType { column: index, ty, value, keeps, notes });
    Ok(())
}

/// Raises 0A000 if an expression in an index or partition key has a composite type whose fields are about to change.
pub(super) fn check_no_key_of_type(binder: &Binder<'_>, kind: &str, name: &str, ty: TypeId) -> Result<(), SqlError> {
    for table in binder.catalog.tables() {
        let indexed = table.indexes.iter().flat_map(|index| &index.columns);
        let mut keys = indexed.chain(table.partition_key().into_iter().flat_map(|key| &key.columns));
        if keys.any(|key| key.column().is_none() && key.ty(table).id == ty) {
            let message =
                format!("cannot alter {kind} \"{name}\" because a key of \"{}\" uses its row type", table.name);
            return Err(SqlError::unsupported_message(message));
        }
    }
    Ok(())
}

/// Combines the queued type changes into one action, after checking the defaults, keys and constraints that they
/// affect.
pub(super) fn finish_type_changes(
    binder: &mut Binder<'_>,
    altered: &mut AlterTableState,
) -> Result<AlterTable, SqlError> {
    let columns = std::mem::take(&mut altered.retyped);
    let table = altered.table.clone();
    let mut sequences = Vec::new();
    for new in &columns {
        let definition = &table.columns[new.column];
        let keys = altered.keys.all.iter().flat_map(|key| &key.columns).copied();
        let kept = table.indexes.iter().filter(|index| index.method.has_entries() && !index.is_exclusion());
        let plain = kept.flat_map(|index| &index.columns).filter_map(|column| column.column());
        if keys.chain(plain).any(|column| column == new.column) {
            check_btree_indexable(new.ty.id)?;
        }
        for index in table.indexes.iter().filter(|index| !index.method.has_entries() && !index.is_exclusion()) {
            for key in index.columns.iter().filter(|key| key.column() == Some(new.column)) {
                check_retyped_key(index.method, key, new.ty.id)?;
            }
        }
        if let Some(user) = dependent_generated_column(altered, &definition.name) {
            let message = "cannot alter type of a column used by a generated column";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                .detail(format!("Column \"{}\" is used by generated column \"{user}\".", definition.name)));
        }
        if definition.identity.is_some() {
            if !matches!(new.ty.id, TypeId::INT2 | TypeId::INT4 | TypeId::INT8) {
                let message = "identity column type must be smallint, integer, or bigint";
                return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
            }
            let sequence = identity_sequence(binder, table.oid, new.column)?;
            sequences.push(retyped_sequence(binder, (*sequence).clone(), new.ty.id)?);
        } else if let Some(text) = &definition.default {
            let what = if definition.generated { "generation expression" } else { "default" };
            check_default(binder, text, new.ty, definition.generated.then_some(altered as &AlterTableState)).map_err(
                |_| {
                    let message = format!(
                        "{what} for column \"{}\" cannot be cast automatically to type {}",
                        definition.name,
                        type_name(new.ty.id)
                    );
                    SqlError::new(SqlState::DATATYPE_MISMATCH, message)
                },
            )?;
        }
    }
    let mut checks = Vec::new();
    for check in &table.checks {
        let stays = altered.used_names.constraints.iter().any(|name| **name == *check.name);
        if stays && columns.iter().any(|new| check_text::uses(&check.expression, &table.columns[new.column].name)) {
            checks.push((check.name.to_string(), rebind_check(binder, altered, &check.name, &check.expression)?));
        }
    }
    Ok(AlterTable::SetTypes { rel: altered.rel, columns, checks, sequences })
}

/// Checks that a default or generation expression can be assigned to the new type.
fn check_default(
    binder: &mut Binder<'_>,
    text: &str,
    ty: Type,
    generated: Option<&AlterTableState>,
) -> Result<(), SqlError> {
    let syntax = cairn_sql_parser::grammar::parse_expression(text)?;
    match generated {
        None => bind_default(binder, &syntax, ty, "").map(drop),
        Some(altered) => {
            let columns = altered.columns.clone();
            let rel = binder.new_rel();
            let bound = bind_over_columns(binder, &altered.table.name, &columns, rel, Clause::Generated, &syntax)?;
            let value = try_coerce(binder, bound, ty, CastContext::Assignment)?;
            value.map(drop).ok_or_else(|| SqlError::internal("generation expression cannot be cast to the new type"))
        }
    }
}

/// Binds a CHECK constraint against the new types and returns its new stored text.
fn rebind_check(
    binder: &mut Binder<'_>,
    altered: &mut AlterTableState,
    name: &str,
    text: &str,
) -> Result<String, SqlError> {
    let syntax = cairn_sql_parser::grammar::parse_expression(text).map_err(cairn_sql_parser::position::strip)?;
    let constraint = Constraint {
        name: Some(Name { text: name.into(), pos: 0 }),
        kind: ConstraintKind::Check(syntax.clone()),
        pos: 0,
        attributes: Attributes::default(),
        options: KeyOptions::default(),
    };
    let columns = altered.columns.clone();
    let check = binder.in_stored_expression(|binder| {
        bind_check_constraint(
            binder,
            altered.table.schema,
            &altered.table.name,
            &columns,
            &constraint,
            &syntax,
            &mut altered.used_names,
        )
    });
    Ok(check.map_err(cairn_sql_parser::position::strip)?.expression.to_string())
}

fn retyped_sequence(
    binder: &mut Binder<'_>,
    sequence: cairn_sql_catalog::schema::Sequence,
    ty: TypeId,
) -> Result<cairn_sql_catalog::schema::Sequence, SqlError> {
    let name = match ty {
        TypeId::INT2 => "int2",
        TypeId::INT4 => "int4",
        _ => "int8",
    };
    let ty = TypeName {
        name: ObjectName::of(vec![Name { text: name.into(), pos: 0 }]),
        system: true,
        modifiers: Vec::new(),
        interval_fields: None,
        dimensions: 0,
        setof: false,
        pos: 0,
    };
    Ok(apply_sequence_options(binder, sequence, &[SequenceOption::As(ty)], false)?.0)
}

/// Returns whether an expression contains a subquery.
pub(super) fn has_subquery(expr: &Expr) -> bool {
    expr.any(|part| {
        matches!(
            part,
            Expr::Scalar(..) | Expr::ArraySubquery(..) | Expr::Exists { .. } | Expr::QuantifiedSubquery { .. }
        )
    })
}

/// Returns the name of a generated column that uses `column`, if any.
fn dependent_generated_column<'a>(altered: &'a AlterTableState, column: &str) -> Option<&'a str> {
    let live = altered.columns.iter().zip(&altered.table.columns).filter(|(now, _)| now.generated && !now.dropped);
    let mut users = live.filter(|(_, column)| column.default.is_some());
    let user = users.find(|(_, own)| own.default.as_ref().is_some_and(|text| check_text::uses(text, column)));
    user.map(|(now, _)| &*now.name)
}

/// Returns the 42804 error for a missing assignment cast.
fn no_cast(column: &Name, ty: Type, using: bool) -> SqlError {
    let shown = type_name(ty.id);
    let what = if using { "result of USING clause for column" } else { "column" };
    let message = format!("{what} \"{}\" cannot be cast automatically to type {shown}", column.text);
    let hint = match using {
        true => "You might need to add an explicit cast.".to_owned(),
        false => {
            let full = format_type(ty.id, Some(ty.modifier));
            format!("You might need to specify \"USING {}::{full}\".", quote_ident(&column.text))
        }
    };
    SqlError::new(SqlState::DATATYPE_MISMATCH, message).hint(hint)
}

/// Returns whether the stored values are valid for the new type without conversion.
fn is_binary_compatible(value: &Expr, (rel, column): (RelId, usize), from: Type, to: Type) -> bool {
    let plain = match value {
        Expr::Relabel(inner, _) => inner,
        value => value,
    };
    let itself = matches!(plain, Expr::Column(own, error_at, _) if *own == rel && *error_at == column);
    let text = |ty: Type| matches!(ty.id, TypeId::TEXT | TypeId::VARCHAR);
    itself && (from.id == to.id || (text(from) && text(to)))
}
