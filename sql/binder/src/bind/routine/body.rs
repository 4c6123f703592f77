//! The statements of SQL routines, and references to their parameters.
//!
//! The session prepares each statement of a routine like any other text, so the plan cache and revalidation apply to
//! it. A comment before the statement names the routine ([`routine_statement_text`]). The routine's input parameters
//! are then the statement's parameters, and a name that matches no column refers to one of them. A second comment names
//! the arguments' collation if it differs from the default.

use std::sync::Arc;

use cairn_sql_catalog::collation::{parse_stored_name, stored_name};
use cairn_sql_catalog::routine::{Routine, parse_stored_qualifier, stored_qualifier};
use cairn_sql_catalog::schema::Oid;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};

use super::result::{result_value, row_fields, type_mismatch};
use crate::bind::expr::field_names::named_row;
use crate::bind::expr::user_types::attribute_of;
use crate::bind::scope::{FoundColumn, record_column_use};
use crate::bind::{Binder, error_at};
use crate::tree::{Body, Distinct, Expr, OutputColumn, Query, Statement, Subquery, Target};
use cairn_sql_parser::ast::Name;
use cairn_sql_parser::lexer::token::Pos;

/// Ends the comment before the statement that computes a routine's result.
const RESULT: &str = " result";

/// Returns the text to prepare for a statement of a SQL routine. The parameter types are the routine's input types.
/// If `is_result` is set, the statement returns one column: the routine's result, or an element of its set.
pub fn routine_statement_text(routine: &Routine, statement: &str, is_result: bool) -> String {
    let collation = routine.input_collation.map_or_else(String::new, |oid| format!("/*{}*/", stored_name(oid)));
    format!("/*{}{}*/{collation}{statement}", stored_qualifier(routine.oid()), if is_result { RESULT } else { "" })
}

/// Returns the routine whose statement this text is, and whether the statement computes its result.
pub(crate) fn parse_routine_comment(text: &str) -> Option<(Oid, bool)> {
    let (comment, _) = text.strip_prefix("/*")?.split_once("*/")?;
    let qualifier = comment.strip_suffix(RESULT);
    Some((parse_stored_qualifier(qualifier.unwrap_or(comment))?, qualifier.is_some()))
}

/// Puts a routine's parameters in scope if `text` is one of its statements. Returns whether it computes the result.
pub(super) fn enter_body(binder: &mut Binder<'_>, text: &str) -> Result<bool, SqlError> {
    let Some((oid, is_result)) = parse_routine_comment(text) else { return Ok(false) };
    let declared = binder.catalog.routine(oid).ok_or_else(|| {
        SqlError::new(SqlState::UNDEFINED_FUNCTION, format!("function with OID {} does not exist", oid.0))
    })?;
    let types = (1..=declared.inputs().count()).map(|number| Ok(binder.params.reference(number as u32, 0)?.1.id));
    let types = types.collect::<Result<Vec<_>, SqlError>>()?;
    binder.routines.body_of = Some(Arc::new(declared.with_input_types(&types)?));
    if let Some(collation) = text.split("*/").nth(1).and_then(|comment| parse_stored_name(comment.strip_prefix("/*")?))
    {
        binder.params.set_collation(collation);
    }
    Ok(is_result)
}

/// Puts the parameters of a routine that is being created in scope.
pub(crate) fn enter_new_body(binder: &mut Binder<'_>, routine: Arc<Routine>) {
    binder.routines.body_of = Some(routine);
}

/// Changes the last statement of a routine so that it returns the routine's result as its only column.
pub(crate) fn return_result(binder: &mut Binder<'_>, mut statement: Statement) -> Result<Statement, SqlError> {
    let Some(routine) = binder.routines.body_of.clone() else { return Ok(statement) };
    let (targets, columns) = match &mut statement {
        Statement::Query(query) => {
            if !routine.set && query.limit.is_none() {
                query.limit = Some(Expr::Const(Datum::Int8(1), Type::plain(TypeId::INT8)));
            }
            let is_projection = matches!(&query.body, Body::Select(select) if select.distinct == Distinct::No);
            if !is_projection || !query.order_by.is_empty() {
                wrap_in_projection(binder, query);
            }
            let Query { body: Body::Select(select), columns, .. } = &mut **query else {
                return Err(SqlError::internal("result query is not a projection"));
            };
            (&mut select.targets, columns)
        }
        Statement::Insert(own) if !own.returning.is_empty() => (&mut own.returning, &mut own.returning_columns),
        Statement::Update(own) if !own.returning.is_empty() => (&mut own.returning, &mut own.returning_columns),
        Statement::Delete(own) if !own.returning.is_empty() => (&mut own.returning, &mut own.returning_columns),
        Statement::Merge(own) => match own.options_mut().filter(|own| !own.returning.is_empty()) {
            Some(own) => (&mut own.returning, &mut own.columns),
            None => return Err(missing_result_error(&routine)),
        },
        _ => return Err(missing_result_error(&routine)),
    };
    let mut expr = result_value(binder, &routine, targets.drain(..).map(|target| target.expr).collect())?;
    let is_one_row = matches!(&columns[..], [only] if only.ty.id.is_record());
    if routine.result == TypeId::RECORD.0 && routine.outputs().is_empty() && !is_one_row {
        expr = named_row(expr, columns.iter().map(|column| column.name.clone()))?;
    }
    *columns = vec![OutputColumn { name: routine.name.as_str().into(), ty: expr.ty(), source: None }];
    targets.push(Target { expr, hidden: false });
    Ok(statement)
}

/// Returns error 42P13 for a SQL routine whose last statement returns no rows.
pub fn missing_result_error(routine: &Routine) -> SqlError {
    type_mismatch(routine, "Function's final statement must be SELECT or INSERT/UPDATE/DELETE RETURNING.")
}

/// Replaces a query with `SELECT * FROM (query) q`. The WITH clause stays at the top, where it may modify data.
fn wrap_in_projection(binder: &mut Binder<'_>, query: &mut Query) {
    let (rel, columns, with) = (binder.new_rel(), query.columns.clone(), std::mem::take(&mut query.with));
    let inner = std::mem::replace(query, Query::of(Body::Values(Vec::new()), Vec::new()));
    let target =
        |(at, column): (usize, &OutputColumn)| Target { expr: Expr::Column(rel, at, column.ty), hidden: false };
    let targets = columns.iter().enumerate().map(target).collect();
    *query = Query::around(Subquery { query: inner, outer: Vec::new() }, rel, targets, columns);
    query.with = with;
}

/// Resolves `$n` in an inlined body. Returns `None` outside such a body.
pub(crate) fn bind_numbered_argument(binder: &mut Binder<'_>, number: u32, pos: Pos) -> Option<Result<Expr, SqlError>> {
    binder.parameter_level?;
    let argument = (number as usize).checked_sub(1).and_then(|at| input_value(binder, at, pos));
    Some(
        argument
            .ok_or_else(|| error_at(SqlState::UNDEFINED_PARAMETER, format!("there is no parameter ${number}"), pos)),
    )
}

/// Returns the value of an input parameter of the routine whose body is being bound.
fn input_value(binder: &mut Binder<'_>, at: usize, pos: Pos) -> Option<Expr> {
    let Some(level) = binder.parameter_level else {
        return binder.params.reference(at as u32 + 1, pos).ok().map(|(index, ty)| Expr::Param(index, ty));
    };
    let column = binder.levels.get(level)?.items.first()?.columns.get(at)?.clone();
    let found = FoundColumn { level, column };
    record_column_use(binder, &found, pos);
    Some(found.column.expr)
}

/// Resolves a name that matches no column as `[routine.]parameter[.field]`.
pub(crate) fn bind_parameter_ref(binder: &mut Binder<'_>, parts: &[Name], pos: Pos) -> Result<Option<Expr>, SqlError> {
    let inlined = binder.routines.inlining.last().filter(|_| binder.parameter_level.is_some());
    let routine = match inlined {
        Some(oid) => binder.catalog.routine(Oid(*oid)),
        None => binder.routines.body_of.as_ref(),
    };
    let Some(routine) = routine else { return Ok(None) };
    let position = |name: &Name| routine.inputs().position(|input| input.name == *name.text);
    let found = match parts {
        [first, name, rest @ ..] if *first.text == *routine.name && position(name).is_some() => {
            position(name).map(|at| (at, rest))
        }
        [name, rest @ ..] => position(name).map(|at| (at, rest)),
        [] => None,
    };
    let Some((at, rest)) = found else { return Ok(None) };
    if binder.view_edits.is_some() && parts.len() == rest.len() + 2 {
        binder.references.own_names.push(parts[0].pos);
    }
    let Some(value) = input_value(binder, at, pos) else { return Ok(None) };
    let [name] = rest else { return Ok(rest.is_empty().then_some(value)) };
    let fields = row_fields(binder, value.ty())?.unwrap_or_default();
    let Some(at) = fields.iter().position(|field| *field.name == *name.text) else { return Ok(None) };
    crate::bind::references::record_field(binder, name, value.ty().id);
    Ok(Some(match value {
        Expr::Row(mut values, _) => values.swap_remove(at),
        row => attribute_of(row, at, &fields[at]),
    }))
}

/// Returns the text to parse for a routine's body, under its own or the session's `standard_conforming_strings`.
pub(crate) fn text_to_bind<'r>(
    binder: &Binder<'_>,
    routine: &'r Routine,
) -> Result<std::borrow::Cow<'r, str>, SqlError> {
    const SETTING: &str = "standard_conforming_strings";
    let plain_escapes = match routine.config.iter().find(|(name, _)| name == SETTING) {
        Some((_, value)) => cairn_sql_types::io::parse_bool(value) == Some(false),
        None => binder.context.host.has_setting(SETTING, "off"),
    };
    crate::plpgsql::body_text(routine, plain_escapes)
}
