//! Row-at-a-time evaluation, for what has no columnar form. `EXPLAIN ANALYZE` names the functions that ran here.

use cairn_sql_binder::tree::Expr as Tree;
use cairn_sql_types::kernel::{Body, Function};
use cairn_sql_types::{Datum, SqlError, TypeId, guard};
use datafusion::arrow::buffer::BooleanBuffer;

use super::column::Column;
use super::forms::symbol;
use super::{Batch, Repeats, inputs_of};
use crate::eval::RowExpr;
use crate::value::{Reader, Writer};

/// An expression that the row evaluator computes.
#[derive(Debug)]
pub(super) struct ByRow {
    expr: RowExpr,
    ty: TypeId,
    columns: Vec<usize>,
    /// The name of its outermost function or construct.
    name: &'static str,
}

impl ByRow {
    pub(super) fn new(tree: &Tree) -> Self {
        let name = match tree {
            Tree::Call { function, .. } => name_of(function),
            Tree::ViaText(..) | Tree::Length { .. } | Tree::ArrayCast { .. } | Tree::Relabel(..) => "cast",
            Tree::InList { .. } => "IN",
            Tree::Quantified { all: false, .. } => "ANY",
            Tree::Quantified { all: true, .. } => "ALL",
            Tree::Or(_) => "OR",
            Tree::Extreme { greatest: true, .. } => "GREATEST",
            Tree::Extreme { greatest: false, .. } => "LEAST",
            Tree::Array { .. } => "ARRAY",
            Tree::Subscript { .. } => "subscript",
            Tree::Row(..) => "ROW",
            _ => "expression",
        };
        Self { expr: RowExpr::new(tree), ty: tree.ty().id, columns: inputs_of(tree), name }
    }

    pub(super) fn eval(&self, batch: &Batch<'_>, live: Option<&BooleanBuffer>) -> Result<Column, SqlError> {
        let reader = |column: &usize| Ok((*column, Reader::new(&batch.columns[*column], batch.types[*column])?));
        let readers = self.columns.iter().map(reader).collect::<Result<Vec<_>, SqlError>>()?;
        let context = batch.run.eval();
        let mut values = vec![Datum::Null; batch.columns.len()];
        each_row(self.name, self.ty, batch, live, |row| {
            for (column, reader) in &readers {
                values[*column] = reader.get(row)?;
            }
            self.expr.eval(&context, &values)
        })
    }
}

fn name_of(function: &'static Function) -> &'static str {
    symbol(function).unwrap_or(function.name)
}

/// Calls a strict scalar kernel for each live row. If only one argument varies, it does so once per distinct value.
pub(super) fn call_kernel(
    function: &'static Function,
    args: &[Column],
    (types, ty): (&[TypeId], TypeId),
    batch: &Batch<'_>,
    live: Option<&BooleanBuffer>,
) -> Result<Column, SqlError> {
    let Body::Scalar(kernel) = function.body else {
        return Err(SqlError::internal(format!("function {} has no scalar kernel", function.name)));
    };
    let (mut values, mut varying) = (vec![Datum::Null; args.len()], Vec::new());
    for (at, arg) in args.iter().enumerate() {
        match arg {
            Column::Same(value) => values[at] = value.clone(),
            other => varying.push((at, other.share().into_array(types[at], batch.rows)?)),
        }
    }
    let repeats = if let [(_, only)] = varying.as_slice() { Repeats::find(only, live) } else { None };
    let (mut batch, mut live) = (*batch, live);
    if let Some(repeats) = &repeats {
        (varying[0].1, batch.rows, live) = (repeats.values.clone(), repeats.values.len(), None);
    }
    let readers = varying.iter().map(|(at, array)| Ok((*at, Reader::new(array, types[*at])?)));
    let readers = readers.collect::<Result<Vec<_>, SqlError>>()?;
    let context = batch.run.eval();
    let results = each_row(name_of(function), ty, &batch, live, |row| {
        for (at, reader) in &readers {
            values[*at] = reader.get(row)?;
        }
        if values.iter().any(Datum::is_null) { Ok(Datum::Null) } else { kernel(&context, &values) }
    })?;
    match &repeats {
        Some(repeats) => results.expanded(repeats, ty),
        None => Ok(results),
    }
}

/// Builds a column from the value of each live row.
pub(super) fn each_row(
    name: &'static str,
    ty: TypeId,
    batch: &Batch<'_>,
    live: Option<&BooleanBuffer>,
    mut value: impl FnMut(usize) -> Result<Datum, SqlError>,
) -> Result<Column, SqlError> {
    batch.run.note_row_wise(name);
    let mut out = Writer::new(ty, batch.rows);
    for row in 0..batch.rows {
        guard::work(50);
        // A single row can be expensive, and nested-loop joins have no other cancellation check.
        batch.run.check_cancel()?;
        match live.is_none_or(|live| live.value(row)) {
            true => out.push(&value(row)?)?,
            false => out.push(&Datum::Null)?,
        }
    }
    Ok(Column::Array(out.finish()))
}
