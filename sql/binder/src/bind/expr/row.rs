//! Row values: ROW constructors, whole-row references and field selection.

use cairn_sql_types::functions::comparison;
use cairn_sql_types::kernel::Function;
use cairn_sql_types::user::Attribute;
use cairn_sql_types::{SqlError, SqlState, Type, TypeId};

use super::coerce::{LocatedExpr, resolve_unknown};
use super::field_names::{with_field_names, without_field_names};
use super::user_types::{attribute_of, row_type_of, select_attribute};
use super::{bind_column, bind_expr, bind_value, leftmost_pos};
use crate::bind::from::nullable_rows::null_if_unmatched;
use crate::bind::query::target::expand_star;
use crate::bind::references::{Meaning, record_field, record_name};
use crate::bind::routine::bind_routine_call;
use crate::bind::routine::body::bind_parameter_ref;
use crate::bind::routine::result::{local_row_type, row_fields};
use crate::bind::scope::{FoundColumn, ScopeColumn, bind_column_ref, find_item, find_unqualified, record_column_use};
use crate::bind::stored_text::{rewrite_attribute_call, rewrite_functional_field};
use crate::bind::types::get_user_type;
use crate::bind::{Binder, error_at, type_name};
use crate::tree::{Body, Expr, OutputColumn, Query};
use cairn_sql_parser::ast::{self, ExprKind, Name};
use cairn_sql_parser::lexer::token::Pos;

/// Binds `ROW(a, t.*, b)`.
pub(super) fn bind_row(binder: &mut Binder<'_>, items: &[ast::Expr]) -> Result<Expr, SqlError> {
    let mut fields = Vec::with_capacity(items.len());
    for item in items {
        match &item.kind {
            ExprKind::Star(parts) if !parts.is_empty() => {
                let columns = expand_star(binder, parts, item.pos)?;
                fields.extend(columns.into_iter().map(|(_, expr, _)| expr));
            }
            _ => {
                let field = bind_expr(binder, item)?;
                // A literal stays untyped, so that a cast to a composite type can determine its type.
                let literal = match &field.expr {
                    Expr::Const(_, ty) => ty.id == TypeId::UNKNOWN,
                    Expr::Param(index, ty) => ty.id == TypeId::UNKNOWN && binder.params.is_lifted(*index),
                    _ => false,
                };
                fields.push(if literal { field.expr } else { resolve_unknown(binder, field)? });
            }
        }
    }
    Ok(Expr::Row(fields, Type::plain(TypeId::RECORD)))
}

/// Returns the columns of a subquery in FROM or WITH. One that is a ROW constructor has the fields `f1`, `f2` and so on.
pub(crate) fn columns_with_row_fields(binder: &mut Binder<'_>, query: &Query) -> Vec<OutputColumn> {
    let mut columns = query.columns.clone();
    let Body::Select(select) = &query.body else { return columns };
    for (column, target) in columns.iter_mut().zip(&select.targets) {
        let Expr::Row(values, _) = &target.expr else { continue };
        let field = |(number, value): (usize, &Expr)| {
            let ty = if value.ty().id == TypeId::UNKNOWN { Type::plain(TypeId::TEXT) } else { value.ty() };
            Attribute { name: format!("f{number}").into(), ty, domain: ty.said.domain }
        };
        if column.ty == Type::plain(TypeId::RECORD) {
            column.ty = local_row_type(binder, (1..).zip(values).map(field).collect());
        }
    }
    columns
}

/// Binds `t.*` as a single row value.
pub(super) fn bind_whole_row(binder: &mut Binder<'_>, parts: &[Name], pos: Pos) -> Result<Expr, SqlError> {
    if parts.is_empty() {
        return Err(error_at(SqlState::SYNTAX_ERROR, "row expansion via \"*\" is not supported here", pos));
    }
    if let Some(variables) = binder.variables
        && variables.fields(parts).is_some()
        && let Some((at, ty)) = variables.find(parts)
    {
        variables.note_row(parts, &binder.source, at);
        return Ok(Expr::Param(at, ty));
    }
    if find_item(binder, parts, pos).is_err()
        && let Some(parameter) = bind_parameter_ref(binder, parts, pos)?
    {
        return Ok(parameter);
    }
    let (level, item) = find_item(binder, parts, pos)?;
    let table = item.table;
    if item.scalar_function
        && let [column] = item.columns.as_slice()
    {
        // The whole row of a scalar function is its value.
        let found = FoundColumn { level, column: column.clone() };
        record_column_use(binder, &found, pos);
        return Ok(found.column.expr);
    }
    let columns = item.row.as_deref().unwrap_or(&item.columns).to_vec();
    for column in &columns {
        record_column_use(binder, &FoundColumn { level, column: column.clone() }, pos);
    }
    let (ty, values) = (row_type_of(binder, table), columns.iter().map(|column| column.expr.clone()).collect());
    let row = if ty.id == TypeId::RECORD {
        let field = |column: ScopeColumn| {
            let ty = column.expr.ty();
            Attribute { name: column.name, ty, domain: ty.said.domain }
        };
        let row = Expr::Row(values, local_row_type(binder, columns.into_iter().map(field).collect()));
        if binder.folding { with_field_names(binder, row)? } else { row }
    } else {
        Expr::Row(values, ty)
    };
    null_if_unmatched(binder, parts, row, pos)
}

/// Binds a name as a whole-row reference. Returns `None` if no FROM item has this name.
pub(super) fn bind_item_as_row(binder: &mut Binder<'_>, name: &Name, pos: Pos) -> Result<Option<Expr>, SqlError> {
    let known = binder
        .levels
        .iter()
        .any(|level| level.items.iter().any(|item| item.qualified && item.name.as_deref() == Some(&*name.text)));
    if !known {
        return Ok(None);
    }
    record_name(binder, std::slice::from_ref(name), Meaning::Row);
    bind_whole_row(binder, std::slice::from_ref(name), pos).map(Some)
}

/// Binds `(expr).field`.
pub(super) fn bind_field_selection(
    binder: &mut Binder<'_>,
    arg: &ast::Expr,
    name: Option<&Name>,
    pos: Pos,
) -> Result<Expr, SqlError> {
    let Some(name) = name else {
        return Err(error_at(SqlState::SYNTAX_ERROR, "row expansion via \"*\" is not supported here", pos));
    };
    if let ExprKind::Column(parts) = &arg.kind
        && let [item] = parts.as_slice()
        && find_unqualified(binder, &item.text, arg.pos)?.is_none()
    {
        return bind_column(binder, &[item.clone(), name.clone()], pos);
    }
    if let ExprKind::Star(parts) = &arg.kind {
        let column: Vec<Name> = parts.iter().chain([name]).cloned().collect();
        return bind_column_ref(binder, &column, pos);
    }
    let (syntax, pos, start) = (arg, arg.pos, leftmost_pos(arg));
    let arg = bind_value(binder, arg)?;
    let fields = row_fields(binder, arg.ty())?.unwrap_or_default();
    if let Some(at) = fields.iter().position(|field| *field.name == *name.text) {
        record_field(binder, name, arg.ty().id);
        return Ok(attribute_of(arg, at, &fields[at]));
    }
    if let Some(call) = bind_attribute_call(binder, syntax, name)? {
        return Ok(call);
    }
    if arg.ty().id.is_user_defined() && arg.ty().id.is_record() {
        return select_attribute(binder, arg, &name.text, start);
    }
    if arg.ty().id != TypeId::RECORD {
        let message = format!(
            "column notation .{} applied to type {}, which is not a composite type",
            name.text,
            type_name(arg.ty().id)
        );
        return Err(error_at(SqlState::WRONG_OBJECT_TYPE, message, pos));
    }
    if let Expr::Row(mut fields, _) = arg {
        // The fields of `ROW(...)` are named `f1`, `f2` and so on.
        let number: Option<usize> = name.text.strip_prefix('f').and_then(|digits| digits.parse().ok());
        if let Some(at) = number.filter(|number| (1..=fields.len()).contains(number)) {
            return Ok(fields.swap_remove(at - 1));
        }
    }
    let message = format!("could not identify column \"{}\" in record data type", name.text);
    Err(error_at(SqlState::UNDEFINED_COLUMN, message, pos))
}

/// Binds `name(row)` as `(row).name`. Returns `None` if the call has another form or the row has no such field.
pub(super) fn bind_functional_field(binder: &mut Binder<'_>, call: &ast::Call) -> Result<Option<Expr>, SqlError> {
    let ([name], [arg]) = (call.name.parts.as_slice(), call.args.as_slice()) else { return Ok(None) };
    let is_aggregate = call.distinct || call.over.is_some() || call.filter.is_some() || !call.order_by.is_empty();
    if is_aggregate || call.variadic || arg.name.is_some() {
        return Ok(None);
    }
    let row = bind_expr(binder, &arg.value)?.expr;
    let fields = row_fields(binder, row.ty())?.unwrap_or_default();
    let Some(at) = fields.iter().position(|field| *field.name == *name.text) else { return Ok(None) };
    rewrite_functional_field(binder, name);
    Ok(Some(match without_field_names(&row) {
        Expr::Row(values, _) => values[at].clone(),
        row => attribute_of(row.clone(), at, &fields[at]),
    }))
}

/// Binds `row.name` as the call `name(row)` of a user-defined function. Returns `None` if there is no such function.
pub(super) fn bind_attribute_call(
    binder: &mut Binder<'_>,
    row: &ast::Expr,
    name: &Name,
) -> Result<Option<Expr>, SqlError> {
    let call = ast::Call::plain(&name.text, [row.clone()], name.pos);
    let bound = bind_routine_call(binder, &call, name.pos);
    if let Ok(Some(_)) = bound {
        rewrite_attribute_call(binder, row, name);
    }
    bound.or_else(|error| if error.state() == SqlState::UNDEFINED_FUNCTION { Ok(None) } else { Err(error) })
}

/// Returns the function that compares two rows, or `None` if the operands are not rows. Such operands are not
/// coerced to `record`, because their own types describe their columns.
pub(super) fn row_comparison_function(
    binder: &Binder<'_>,
    function: &'static Function,
    left: &LocatedExpr,
    right: &LocatedExpr,
) -> Result<Option<&'static Function>, SqlError> {
    if function.args != [TypeId::RECORD; 2] || !left.ty().is_record() || !right.ty().is_record() {
        return Ok(None);
    }
    let dissimilar = match (column_types(binder, &left.expr)?, column_types(binder, &right.expr)?) {
        (Some(left), Some(right)) => left != right,
        _ => false,
    };
    Ok(Some(if dissimilar { comparison::of_dissimilar(function) } else { function }))
}

/// Returns the types of a row's columns, if they are known during binding.
fn column_types(binder: &Binder<'_>, row: &Expr) -> Result<Option<Vec<TypeId>>, SqlError> {
    match without_field_names(row) {
        Expr::Row(fields, ty) if ty.id == TypeId::RECORD => {
            Ok(Some(fields.iter().map(|field| field.ty().id).collect()))
        }
        row if row.ty().id.is_user_defined() => {
            Ok(get_user_type(binder, row.ty().id)?.attributes().map(cairn_sql_types::user::types_of))
        }
        _ => Ok(None),
    }
}
