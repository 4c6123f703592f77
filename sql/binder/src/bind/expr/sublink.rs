//! Subqueries in expressions, which PostgreSQL calls sublinks: EXISTS, scalar, ARRAY(...), IN, ANY and ALL.

use cairn_sql_types::{SqlError, SqlState, Type, TypeId};

use super::bind_expr;
use super::coerce::LocatedExpr;
use super::collation::indeterminate_collation;
use super::once::{RECORD, field_of, rows_as_records};
use super::operator::{compare_rows, make_written_operator};
use super::result_domain::array_domain;
use crate::bind::query::{QueryMode, bind_subquery};
use crate::bind::{Binder, error_at, type_name};
use crate::tree::{Expr, OutputColumn, Subquery};
use cairn_sql_parser::ast::{self, ExprKind, OperatorName, Quantified};
use cairn_sql_parser::lexer::token::Pos;

fn bind_sublink_query(binder: &mut Binder<'_>, query: &ast::Query) -> Result<Subquery, SqlError> {
    bind_subquery(binder, query, QueryMode::default()).map(Subquery::with_new_identity)
}

pub(super) fn bind_exists(binder: &mut Binder<'_>, query: &ast::Query) -> Result<Expr, SqlError> {
    let subquery = Box::new(bind_sublink_query(binder, query)?);
    Ok(Expr::Exists { subquery, negated: false })
}

pub(super) fn bind_scalar_subquery(binder: &mut Binder<'_>, query: &ast::Query, pos: Pos) -> Result<Expr, SqlError> {
    let subquery = bind_sublink_query(binder, query)?;
    let ty = single_column(&subquery, pos)?;
    binder.subquery_names.push((std::ptr::from_ref(query).addr(), subquery.query.columns[0].name.clone()));
    Ok(Expr::Scalar(Box::new(subquery), ty))
}

pub(super) fn bind_array_subquery(binder: &mut Binder<'_>, query: &ast::Query, pos: Pos) -> Result<Expr, SqlError> {
    let subquery = bind_sublink_query(binder, query)?;
    let element = single_column(&subquery, pos)?;
    let array = element.id.gathered().ok_or_else(|| {
        let shown = type_name(element.id);
        error_at(SqlState::UNDEFINED_OBJECT, format!("could not find array type for data type {shown}"), pos)
    })?;
    let domain = array_domain(element, element.id.nests());
    let ty = Type::plain(array).of_domain(domain).collated(element.said.collation);
    Ok(Expr::ArraySubquery(Box::new(subquery), ty))
}

/// Binds `arg [NOT] IN (query)`.
pub(super) fn bind_in_subquery(
    binder: &mut Binder<'_>,
    arg: &ast::Expr,
    query: &ast::Query,
    negated: bool,
    pos: Pos,
) -> Result<Expr, SqlError> {
    let symbol = if negated { "<>" } else { "=" };
    let op = OperatorName { schema: None, symbol: symbol.into(), pos };
    compare_with_subquery(binder, &op, arg, query, negated)
}

/// Binds `left op ANY|ALL (query)`.
pub(super) fn bind_quantified_subquery(
    binder: &mut Binder<'_>,
    quantified: &Quantified,
    query: &ast::Query,
) -> Result<Expr, SqlError> {
    compare_with_subquery(binder, &quantified.op, &quantified.left, query, quantified.all)
}

fn compare_with_subquery(
    binder: &mut Binder<'_>,
    op: &OperatorName,
    arg: &ast::Expr,
    query: &ast::Query,
    all: bool,
) -> Result<Expr, SqlError> {
    let left = match &arg.kind {
        ExprKind::Row { items, .. } => {
            items.iter().map(|item| bind_expr(binder, item)).collect::<Result<Vec<_>, _>>()?
        }
        _ => vec![bind_expr(binder, arg)?],
    };
    let subquery = bind_sublink_query(binder, query)?;
    let columns = &subquery.query.columns;
    if columns.len() != left.len() {
        let message = match columns.len() < left.len() {
            true => "subquery has too few columns",
            false => "subquery has too many columns",
        };
        return Err(error_at(SqlState::SYNTAX_ERROR, message, op.pos));
    }
    // An ordering comparison holds a volatile field in `Expr::Once`, whose body cannot read a subquery's row.
    let is_ordering = left.len() > 1 && !matches!(&*op.symbol, "=" | "<>");
    if is_ordering && binder.view_edits.is_none() && left.iter().any(|field| field.expr.is_volatile()) {
        let test = compare_with_element(binder, op, left, columns)?;
        let array = Box::new(Expr::ArraySubquery(rows_as_records(binder, subquery), record_array()?));
        return Ok(Expr::Quantified { array, test, all });
    }
    let right: Vec<LocatedExpr> = columns
        .iter()
        .enumerate()
        .map(|(index, column)| LocatedExpr { expr: Expr::SubColumn(index, column.ty), pos: op.pos })
        .collect();
    let test = match (left.len(), left, right) {
        (1, mut left, mut right) => match (left.pop(), right.pop()) {
            (Some(left), Some(right)) => make_written_operator(binder, op, left, right)
                .map_err(|error| report_as_hashing(error, op, &subquery))?,
            _ => return Err(SqlError::internal("subquery comparison is missing an operand")),
        },
        (_, left, right) => {
            compare_rows(binder, op, left, right).map_err(|error| report_as_hashing(error, op, &subquery))?
        }
    };
    if test.ty().id != TypeId::BOOL {
        let message = format!("operator {} must return type boolean, not type {}", op.symbol, type_name(test.ty().id));
        return Err(error_at(SqlState::DATATYPE_MISMATCH, message, op.pos));
    }
    Ok(Expr::QuantifiedSubquery { subquery: Box::new(subquery), test: Box::new(test), all })
}

/// Binds `(a, b) op (SELECT c, d ...)` as ANY over an array with one element: the subquery's row, or NULL if it has
/// none.
pub(super) fn bind_row_subquery_comparison(
    binder: &mut Binder<'_>,
    op: &OperatorName,
    items: &[ast::Expr],
    query: &ast::Query,
) -> Result<Expr, SqlError> {
    let left = items.iter().map(|item| bind_expr(binder, item)).collect::<Result<Vec<_>, _>>()?;
    let subquery = bind_sublink_query(binder, query)?;
    let columns = subquery.query.columns.clone();
    if columns.len() != left.len() {
        let message = match columns.len() < left.len() {
            true => "subquery has too few columns",
            false => "subquery has too many columns",
        };
        return Err(error_at(SqlState::SYNTAX_ERROR, message, op.pos));
    }
    let test = compare_with_element(binder, op, left, &columns)?;
    let row = Expr::Scalar(rows_as_records(binder, subquery), RECORD);
    let array = Box::new(Expr::Array { elements: vec![row], ty: record_array()?, nested: false });
    Ok(Expr::Quantified { array, test, all: false })
}

/// Compares a row with the current array element, which is a record with these columns.
fn compare_with_element(
    binder: &mut Binder<'_>,
    op: &OperatorName,
    left: Vec<LocatedExpr>,
    columns: &[OutputColumn],
) -> Result<Box<Expr>, SqlError> {
    let field = |(at, column): (usize, &OutputColumn)| LocatedExpr {
        expr: field_of(Expr::Element(RECORD), at, column.ty),
        pos: op.pos,
    };
    compare_rows(binder, op, left, columns.iter().enumerate().map(field).collect()).map(Box::new)
}

fn record_array() -> Result<Type, SqlError> {
    let array = TypeId::RECORD.array().map(Type::plain);
    array.ok_or_else(|| SqlError::internal("could not find array type for data type record"))
}

/// Changes a 42P22 error to mention string hashing, because PostgreSQL hashes an uncorrelated `IN (query)`.
fn report_as_hashing(mut error: SqlError, op: &OperatorName, subquery: &Subquery) -> SqlError {
    if error.state() == SqlState::of(b"42P22") && matches!(&*op.symbol, "=" | "<>") && subquery.outer.is_empty() {
        error.fields_mut().message = indeterminate_collation("string hashing").fields().message.clone();
    }
    error
}

fn single_column(subquery: &Subquery, pos: Pos) -> Result<Type, SqlError> {
    match subquery.query.columns.as_slice() {
        [column] => Ok(column.ty),
        _ => Err(error_at(SqlState::SYNTAX_ERROR, "subquery must return only one column", pos)),
    }
}
