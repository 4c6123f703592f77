//! Generated columns: `GENERATED ALWAYS AS (...) [STORED | VIRTUAL]`.

use std::sync::Arc;

use cairn_sql_catalog::column_properties::VIRTUAL_STORAGE;
use cairn_sql_catalog::inheritance::parents;
use cairn_sql_catalog::notes::ColumnNotes;
use cairn_sql_catalog::routine::called_routines;
use cairn_sql_catalog::schema::{Column, Table};
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::kernel::CastContext;
use cairn_sql_types::{SqlError, SqlState, Type, TypeId};

use super::alter_column_type::has_subquery;
use super::alter_state::AlterTableState;
use super::alter_table::existing_column;
use super::constraints::{KeyColumn, first_subquery_pos};
use crate::bind::expr::bind_expr;
use crate::bind::expr::coerce::{LocatedExpr, coerce_for_assignment, try_coerce};
use crate::bind::routine::is_immutable_definition;
use crate::bind::scope::{ScopeColumn, ScopeItem};
use crate::bind::{Binder, Clause, error_at, type_name};
use crate::ddl::{AlterTable, NewColumn, NewType};
use crate::tree::{Expr, RelId};
use cairn_sql_parser::ast::ddl::{ColumnDefinition, ConstraintKind, Tuning};
use cairn_sql_parser::ast::{self, Name};

/// Binds the generation expression of a new column, if it has one, over all columns of its table.
pub(super) fn bind_generation_expression(
    binder: &mut Binder<'_>,
    table: &str,
    columns: &[KeyColumn],
    definition: &ColumnDefinition,
    column: &mut NewColumn,
) -> Result<(), SqlError> {
    let syntax = definition.constraints.iter().find_map(|constraint| match &constraint.kind {
        ConstraintKind::Generated(syntax) => Some(syntax),
        _ => None,
    });
    let Some(syntax) = syntax else { return Ok(()) };
    let rel = binder.new_rel();
    let (text, value) = bind_generation(binder, (table, columns, rel), (&column.name, column.ty), syntax)?;
    column.notes.set_virtual(definition.tuning.iter().any(is_virtual_storage) && can_be_virtual(&text, column.domain));
    (column.default, column.default_expr, column.rel) = (Some(text), Some(value), Some(rel));
    Ok(())
}

pub(super) fn is_virtual_storage(tuning: &Tuning) -> bool {
    matches!(tuning, Tuning::Storage(name) if *name.text == *VIRTUAL_STORAGE)
}

/// PostgreSQL refuses a virtual column of a domain or with a user-defined function. Here it is an ordinary stored one.
fn can_be_virtual(expression: &str, domain: Option<TypeId>) -> bool {
    domain.is_none() && called_routines(expression).next().is_none()
}

/// Returns the notes with which a generated column is virtual, for the restore of a dump.
pub(super) fn make_virtual(binder: &Binder<'_>, table: &Table, column: usize) -> Result<ColumnNotes, SqlError> {
    let Column { name, default, domain, notes, .. } = &table.columns[column];
    // A query of a parent would not evaluate the expression again.
    let mut parents = parents(binder.catalog, table).into_iter().chain(binder.catalog.ancestors(table));
    let has_other_parent = parents.any(|parent| parent.column(name).is_some_and(|(_, own)| !own.notes.is_virtual()));
    if has_other_parent || !can_be_virtual(default.as_deref().unwrap_or_default(), *domain) {
        let message = format!("column \"{name}\" of relation \"{}\" cannot be virtual", table.name);
        return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
    }
    let mut notes = notes.clone();
    notes.set_virtual(true);
    Ok(notes)
}

/// Returns the stored text of a generation expression, and its value over `rel`.
fn bind_generation(
    binder: &mut Binder<'_>,
    (table, columns, rel): (&str, &[KeyColumn], RelId),
    (name, ty): (&str, Type),
    syntax: &ast::Expr,
) -> Result<(String, Expr), SqlError> {
    let flags = std::mem::take(&mut binder.flags);
    let bound =
        binder.without_folding(|binder| bind_over_columns(binder, table, columns, rel, Clause::Generated, syntax));
    binder.flags = flags;
    let bound = bound?;
    if has_subquery(&bound.expr) {
        let message = "cannot use subquery in column generation expression";
        return Err(error_at(SqlState::FEATURE_NOT_SUPPORTED, message, first_subquery_pos(syntax)));
    }
    if !is_immutable_definition(binder, &bound.expr) {
        return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, "generation expression is not immutable"));
    }
    let text = binder.deparse(&bound.expr, &|_, column| columns.get(column).map(|column| quote_ident(&column.name)))?;
    let has_valid_bodies =
        match crate::bind::routine::check_synchronous(binder, &bound.expr, "a column generation expression") {
            // A dump may have a function whose body names an object that has been dropped.
            Err(error) if !binder.settings.check_bodies && error.state() != SqlState::FEATURE_NOT_SUPPORTED => false,
            checked => checked.map(|()| true)?,
        };
    // The stored form does not inline functions, so it cannot fill the column.
    let bound = match has_valid_bodies && bound.expr.any(Expr::needs_query) {
        true => {
            let stored = cairn_sql_parser::grammar::parse_expression(&text)?;
            binder.in_stored_expression(|binder| {
                bind_over_columns(binder, table, columns, rel, Clause::Generated, &stored)
            })?
        }
        false => bound,
    };
    let from = bound.ty();
    let value = try_coerce(binder, bound, ty, CastContext::Assignment)?;
    let value = value.ok_or_else(|| {
        let message = format!(
            "column \"{}\" is of type {} but default expression is of type {}",
            name,
            type_name(ty.id),
            type_name(from)
        );
        SqlError::new(SqlState::DATATYPE_MISMATCH, message).hint("You will need to rewrite or cast the expression.")
    })?;
    Ok((text, value))
}

/// Binds an expression with only the given columns in scope.
pub(super) fn bind_over_columns(
    binder: &mut Binder<'_>,
    table: &str,
    columns: &[KeyColumn],
    rel: RelId,
    clause: Clause,
    syntax: &ast::Expr,
) -> Result<LocatedExpr, SqlError> {
    let live = columns.iter().enumerate().filter(|(_, column)| !column.dropped);
    let scope = ScopeItem {
        name: Some(Arc::from(table)),
        schema: None,
        original: None,
        columns: live
            .map(|(index, column)| ScopeColumn {
                name: column.name.clone(),
                expr: Expr::Column(rel, index, column.value_type(binder)),
                source: None,
            })
            .collect(),
        qualified: true,
        unqualified: true,
        rel: Some(rel),
        table: None,
        row: None,
        scalar_function: false,
        nullable: false,
    };
    binder.isolated(|binder| {
        binder.level().items = vec![scope];
        let bound = binder.in_clause(clause, |binder| bind_expr(binder, syntax))?;
        let generated = binder.level().uses.iter().find(|(_, column, _)| columns[*column].generated).copied();
        if let Some((_, column, pos)) = generated.filter(|_| clause == Clause::Generated) {
            let name = &columns[column].name;
            let message = format!("cannot use generated column \"{name}\" in column generation expression");
            return Err(error_at(SqlState::INVALID_OBJECT_DEFINITION, message, pos)
                .detail("A generated column cannot reference another generated column."));
        }
        Ok(bound)
    })
}

impl Binder<'_> {
    /// Binds the stored expression of a generated column. Returns it with the relation that represents the table's row.
    pub fn table_generated(&mut self, table: &Arc<Table>, column: usize) -> Result<(RelId, Expr), SqlError> {
        let definition = &table.columns[column];
        let text =
            definition.default.as_ref().ok_or_else(|| SqlError::internal("generated column has no expression"))?;
        let syntax = cairn_sql_parser::grammar::parse_expression(text).map_err(cairn_sql_parser::position::strip)?;
        let rel = self.new_rel();
        let columns: Vec<KeyColumn> = table.columns.iter().map(KeyColumn::from).collect();
        let bound = self.in_stored_expression(|binder| {
            bind_over_columns(binder, &table.name, &columns, rel, Clause::Generated, &syntax)
        });
        let bound = bound.map_err(cairn_sql_parser::position::strip)?;
        let value = coerce_for_assignment(self, bound, definition.ty, &definition.name)
            .map_err(cairn_sql_parser::position::strip)?;
        Ok((rel, value))
    }
}

/// Binds `ALTER COLUMN c DROP EXPRESSION [IF EXISTS]`.
pub(super) fn drop_expression(
    binder: &mut Binder<'_>,
    altered: &AlterTableState,
    column: &Name,
    if_exists: bool,
) -> Result<AlterTable, SqlError> {
    let index = existing_column(altered, column)?;
    if !altered.table.columns[index].generated {
        let message = format!(
            "column \"{}\" of relation \"{}\" is not a stored generated column",
            column.text, altered.table.name
        );
        if !if_exists {
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        binder.notice(format!("{message}, skipping"));
    }
    // Even without an expression, the action must pass the checks of a partition tree or a hierarchy.
    Ok(AlterTable::DropExpression { column: index })
}

/// Binds `ALTER COLUMN c SET EXPRESSION`. It rewrites the table as a change to the column's own type.
pub(super) fn set_expression(
    binder: &mut Binder<'_>,
    altered: &mut AlterTableState,
    name: &Name,
    syntax: &ast::Expr,
) -> Result<AlterTable, SqlError> {
    let (column, table) = (existing_column(altered, name)?, &altered.table);
    let own = &table.columns[column];
    if !own.generated {
        let message = format!("column \"{}\" of relation \"{}\" is not a generated column", name.text, table.name);
        return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    }
    let refused = [
        (own.domain.is_some(), "for a column of a domain"),
        (!table.clusters.is_empty() || !table.copies.is_empty(), "for a remote or global table"),
        (altered.retyped.iter().any(|new| new.column == column), "twice for one column"),
    ];
    if let Some((_, case)) = refused.iter().find(|(applies, _)| *applies) {
        return Err(SqlError::unsupported(format!("SET EXPRESSION {case}")));
    }
    let (text, value) =
        bind_generation(binder, (&table.name, &altered.columns(), altered.rel), (&name.text, own.ty), syntax)?;
    if own.notes.is_virtual() && !can_be_virtual(&text, None) {
        return Err(SqlError::unsupported("a user-defined function in the expression of a virtual column"));
    }
    altered.retyped.push(NewType { column, ty: own.ty, value, keeps: false, notes: own.notes.clone() });
    Ok(AlterTable::SetDefault { column, default: Some(text) })
}
