//! Expression indexes and partial indexes. The catalog stores their expressions as text, which is bound once, when the
//! table's shape is built. A key with a linguistic collation is the expression that computes its sort key.

use std::sync::Arc;

use cairn_base::key::KeyWriter;
use cairn_sql_binder::tree::{Expr, RelId};
use cairn_sql_binder::{BindSettings, Binder};
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::schema::{Index, IndexKey, Table};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError};

use crate::catalog_context;
use crate::eval::{Code, Frame, Source, compile};
use crate::shape::KeyPart;

/// The expressions and the predicate of an index.
pub(crate) struct IndexExprs {
    /// The indexed expressions in order, each with its column number in [`KeyPart`].
    pub(crate) expressions: Vec<(usize, Arc<IndexExpr>)>,
    /// The predicate of a partial index.
    pub(crate) predicate: Option<IndexExpr>,
    /// The table columns that the expressions and the predicate read.
    pub(crate) uses: Vec<usize>,
    /// Whether an expression, and whether the predicate, [may drift](Expr::may_drift).
    pub(crate) key_may_drift: bool,
    pub(crate) predicate_may_drift: bool,
}

/// A bound and compiled index expression or predicate.
pub(crate) struct IndexExpr {
    text: Arc<str>,
    rel: RelId,
    expr: Expr,
    /// Reads the row as source 0. A binding error is raised for every row that is evaluated.
    code: Result<Code, SqlError>,
}

impl IndexExprs {
    /// Returns `None` for an index on plain columns without a predicate.
    pub(crate) fn of(
        table: &Arc<Table>,
        index: &Index,
        catalog: &Catalog,
        known: &mut Vec<Arc<IndexExpr>>,
    ) -> Option<Box<Self>> {
        if index.predicate.is_none() && index.plain_columns().is_some() && index.sort_keys.is_none() {
            return None;
        }
        let mut expressions = Vec::new();
        for (position, column) in index.columns.iter().enumerate() {
            let value = |binder: &mut Binder<'_>, rel| match &column.key {
                IndexKey::Column(at) => Ok(Expr::Column(rel, *at, table.columns[*at].ty)),
                IndexKey::Expression(expression) => binder.bound_index_expression(table, rel, expression),
            };
            // An expression gets a number even if only its sort key is stored, so that equalities can match it.
            let mut number = match &column.key {
                IndexKey::Column(at) => *at,
                IndexKey::Expression(own) => table.columns.len() + intern(known, &own.text, catalog, value),
            };
            if let Some(locale) = index.sort_locale(position) {
                let key = |binder: &mut Binder<'_>, rel| Ok(value(binder, rel)?.sort_key(locale));
                number =
                    table.columns.len() + intern(known, &format!("sort key {number} {locale}").into(), catalog, key);
            }
            if let Some(at) = number.checked_sub(table.columns.len()) {
                expressions.push((number, known[at].clone()));
            }
        }
        let predicate = index
            .predicate
            .as_ref()
            .map(|text| IndexExpr::new(text, catalog, |binder, rel| binder.bound_index_predicate(table, rel, text)));
        let read = expressions.iter().map(|(_, stored)| &**stored).chain(&predicate);
        let uses = read.flat_map(|stored| stored.expr.columns()).map(|(_, column, _)| column).collect();
        let key_may_drift = expressions.iter().any(|(_, stored)| stored.expr.may_drift());
        let predicate_may_drift = predicate.as_ref().is_some_and(|stored| stored.expr.may_drift());
        Some(Box::new(Self { expressions, predicate, uses, key_may_drift, predicate_may_drift }))
    }

    /// See [`crate::shape::IndexShape::values`].
    pub(crate) fn encode(
        &self,
        parts: &[KeyPart],
        row: &Source<'_>,
        context: &EvalContext<'_>,
        out: &mut Vec<u8>,
    ) -> Result<Option<bool>, SqlError> {
        if let Some(predicate) = &self.predicate
            && !matches!(predicate.value(row, context)?, Datum::Bool(true))
        {
            return Ok(None);
        }
        self.encode_values(parts, row, context, out).map(Some)
    }

    /// Appends the row's indexed values regardless of the predicate, and returns whether one is NULL.
    pub(crate) fn encode_values(
        &self,
        parts: &[KeyPart],
        row: &Source<'_>,
        context: &EvalContext<'_>,
        out: &mut Vec<u8>,
    ) -> Result<bool, SqlError> {
        let mut has_null = false;
        for part in parts {
            let value = self.part(part.column, row, context)?;
            has_null |= value.is_null();
            part.encoding.encode(&value, &mut KeyWriter::new(out))?;
        }
        Ok(has_null)
    }

    /// Returns the value of a column or an indexed expression, by its column number.
    pub(crate) fn part(&self, column: usize, row: &Source<'_>, context: &EvalContext<'_>) -> Result<Datum, SqlError> {
        match self.expressions.iter().find(|(own, _)| *own == column) {
            Some((_, stored)) => stored.value(row, context),
            None => row.column(column),
        }
    }
}

/// Returns the position of the expression with this text, and binds and adds it if it is new.
fn intern(
    known: &mut Vec<Arc<IndexExpr>>,
    text: &Arc<str>,
    catalog: &Catalog,
    bind: impl FnOnce(&mut Binder<'_>, RelId) -> Result<Expr, SqlError>,
) -> usize {
    known.iter().position(|known| known.text == *text).unwrap_or_else(|| {
        known.push(Arc::new(IndexExpr::new(text, catalog, bind)));
        known.len() - 1
    })
}

impl IndexExpr {
    pub(crate) fn new(
        text: &Arc<str>,
        catalog: &Catalog,
        bind: impl FnOnce(&mut Binder<'_>, RelId) -> Result<Expr, SqlError>,
    ) -> Self {
        let settings = BindSettings::default();
        let bound = catalog_context::with(catalog, |context| {
            let mut binder = Binder::new(catalog, &settings, context, Vec::new());
            let rel = binder.fresh_relation();
            bind(&mut binder, rel).map(|expr| (rel, expr))
        });
        let (rel, expr, code) = match bound {
            // Index maintenance cannot be suspended for a call.
            Ok((rel, expr)) if expr.any(Expr::needs_query) => {
                (rel, expr, Err(SqlError::unsupported("calling a function that runs SQL statements in an index")))
            }
            Ok((rel, expr)) => {
                let code = compile(&expr, Some(rel)).map_err(|reason| SqlError::unsupported(reason.0));
                (rel, expr, code)
            }
            // Unexpected: the expression was bound successfully when the index was created.
            Err(error) => (RelId(0), Expr::Const(Datum::Null, cairn_sql_types::TypeId::UNKNOWN.into()), Err(error)),
        };
        Self { text: text.clone(), rel, expr, code }
    }

    /// Evaluates the expression for a row.
    pub(crate) fn value(&self, row: &Source<'_>, context: &EvalContext<'_>) -> Result<Datum, SqlError> {
        let sources = [*row];
        let frame = Frame::new(context, &[], None).with_sources(&sources);
        self.code.as_ref().map_err(Clone::clone)?.eval(&frame)
    }

    /// Returns the expression with its columns referring to `rel`, for comparison with a query's conditions.
    pub(crate) fn over(&self, rel: RelId) -> Expr {
        moved(self.expr.clone(), self.rel, rel)
    }
}

fn moved(expr: Expr, from: RelId, to: RelId) -> Expr {
    match expr {
        Expr::Column(rel, column, ty) if rel == from => Expr::Column(to, column, ty),
        expr => expr.map_children(&mut |child| Ok(moved(child, from, to))).expect("the closure never fails"),
    }
}
