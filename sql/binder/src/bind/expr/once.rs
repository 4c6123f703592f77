//! Operands that are written once but compared several times: those of a simple CASE, of NULLIF, of ANY or ALL over an
//! array, and the fields of a row comparison.
//!
//! Most are copied into each comparison, so that the planners see plain conditions. A volatile operand must be
//! evaluated only once, so it becomes the value of an [`Expr::Once`].

use cairn_sql_types::functions::record;
use cairn_sql_types::{Datum, SqlError, Type, TypeId};

use super::coerce::LocatedExpr;
use super::collation::column_type;
use crate::bind::Binder;
use crate::tree::{Expr, Query, Subquery};

pub(crate) const RECORD: Type = Type::plain(TypeId::RECORD);

/// Binds an operand, and then the expression that uses it.
pub(super) fn with_operand(
    binder: &mut Binder<'_>,
    operand: impl FnOnce(&mut Binder<'_>) -> Result<LocatedExpr, SqlError>,
    body: impl FnOnce(&mut Binder<'_>, LocatedExpr) -> Result<Expr, SqlError>,
) -> Result<Expr, SqlError> {
    let was_volatile = std::mem::take(&mut binder.flags.volatile);
    let operand = operand(binder);
    let is_volatile = binder.flags.volatile;
    binder.flags.volatile |= was_volatile;
    let LocatedExpr { expr: value, pos } = match operand? {
        operand if is_volatile => operand,
        operand => return body(binder, operand),
    };
    let body = body(binder, LocatedExpr { expr: Expr::Operand(column_type(&value)), pos })?;
    // Set-returning calls are later extracted from their expression, which would separate them from the operand.
    match [&value, &body].iter().any(|expr| expr.returns_set()) {
        true => body.with_copies_of(&value),
        false => Ok(Expr::Once { ty: body.ty(), value: Box::new(value), body: Box::new(body) }),
    }
}

/// Builds an expression that uses each of two bound operands several times.
pub(super) fn with_operands(
    binder: &mut Binder<'_>,
    mut operands: [LocatedExpr; 2],
    body: impl FnOnce(&mut Binder<'_>, [LocatedExpr; 2]) -> Result<Expr, SqlError>,
) -> Result<Expr, SqlError> {
    // A stored definition is printed from its tree, and bound again before it runs.
    let is_executed = binder.folding && binder.view_edits.is_none();
    let mut values = Vec::new();
    for operand in operands.iter_mut().filter(|operand| is_executed && operand.expr.is_volatile()) {
        let reference = field_of(Expr::Operand(RECORD), values.len(), column_type(&operand.expr));
        values.push(std::mem::replace(&mut operand.expr, reference));
    }
    let body = body(binder, operands)?;
    Ok(match values.is_empty() {
        true => body,
        false => Expr::Once { ty: body.ty(), value: Box::new(Expr::Row(values, RECORD)), body: Box::new(body) },
    })
}

/// Builds the expression that reads a record's field by its position.
pub(crate) fn field_of(row: Expr, position: usize, ty: Type) -> Expr {
    let position = Expr::Const(Datum::Int4(position as i32), Type::plain(TypeId::INT4));
    Expr::Call { function: &record::FIELD, args: vec![row, position], ty }
}

/// Builds a subquery that returns each row of `subquery` as one record.
pub(crate) fn rows_as_records(binder: &mut Binder<'_>, subquery: Subquery) -> Box<Subquery> {
    let (rel, outer) = (binder.new_rel(), subquery.outer.clone());
    let fields = subquery.query.columns.iter().enumerate().map(|(at, column)| Expr::Column(rel, at, column.ty));
    let row = Expr::Row(fields.collect(), RECORD);
    Box::new(Subquery { query: Query::computed(subquery, rel, row, "row".into()), outer })
}
