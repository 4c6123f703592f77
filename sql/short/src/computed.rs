//! Indexes over expressions, and over a part of the rows. Their texts are bound once, with the table's shape.

use std::sync::Arc;

use cairn_base::key::KeyWriter;
use cairn_sql_binder::tree::{Expr, RelId};
use cairn_sql_binder::{BindSettings, Binder};
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::schema::{Index, IndexKey, Table};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError};

use crate::eval::{Code, Compiler, Frame, Source};
use crate::neutral;
use crate::plan::{PlanOptions, Planner};
use crate::shape::KeyPart;

/// What an index's entries need beyond columns.
pub(crate) struct Computed {
    /// Its expressions in order, each with its column number in key parts.
    pub(crate) expressions: Vec<(usize, Arc<Stored>)>,
    /// Which rows it covers; `None`: all.
    pub(crate) predicate: Option<Stored>,
    /// Columns that expressions and predicate read.
    pub(crate) uses: Vec<usize>,
}

/// An expression over one row of a table that the catalog keeps as text.
pub(crate) struct Stored {
    text: Arc<str>,
    rel: RelId,
    expr: Expr,
    /// The row is source 0. An error refuses every row that it is computed for.
    code: Result<Code, SqlError>,
}

impl Computed {
    /// `None`: the index is over columns and all rows.
    pub(crate) fn of(
        table: &Arc<Table>,
        index: &Index,
        catalog: &Catalog,
        known: &mut Vec<Arc<Stored>>,
    ) -> Option<Box<Self>> {
        if index.predicate.is_none() && index.plain_columns().is_some() {
            return None;
        }
        let mut expressions = Vec::new();
        for column in &index.columns {
            let IndexKey::Expression(expression) = &column.key else { continue };
            let at = known.iter().position(|known| known.text == expression.text).unwrap_or_else(|| {
                let bind = |binder: &mut Binder<'_>, rel| binder.bound_index_expression(table, rel, expression);
                known.push(Arc::new(Stored::new(&expression.text, catalog, bind)));
                known.len() - 1
            });
            expressions.push((table.columns.len() + at, known[at].clone()));
        }
        let predicate = index
            .predicate
            .as_ref()
            .map(|text| Stored::new(text, catalog, |binder, rel| binder.bound_index_predicate(table, rel, text)));
        let read = expressions.iter().map(|(_, stored)| &**stored).chain(&predicate);
        let uses = read.flat_map(|stored| stored.expr.columns()).map(|(_, column, _)| column).collect();
        Some(Box::new(Self { expressions, predicate, uses }))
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
        let mut has_null = false;
        for part in parts {
            let value = self.part(part.column, row, context)?;
            has_null |= value.is_null();
            part.encoding.encode(&value, &mut KeyWriter::new(out))?;
        }
        Ok(Some(has_null))
    }

    /// The value of a column, or of an expression by its number.
    pub(crate) fn part(&self, column: usize, row: &Source<'_>, context: &EvalContext<'_>) -> Result<Datum, SqlError> {
        match self.expressions.iter().find(|(own, _)| *own == column) {
            Some((_, stored)) => stored.value(row, context),
            None => row.column(column),
        }
    }
}

impl Stored {
    fn new(
        text: &Arc<str>,
        catalog: &Catalog,
        bind: impl FnOnce(&mut Binder<'_>, RelId) -> Result<Expr, SqlError>,
    ) -> Self {
        let settings = BindSettings::default();
        let bound = neutral::with(catalog, |context| {
            let mut binder = Binder::new(catalog, &settings, context, Vec::new());
            let rel = binder.fresh_relation();
            bind(&mut binder, rel).map(|expr| (rel, expr))
        });
        let (rel, expr, code) = match bound {
            Ok((rel, expr)) => {
                let planner = Planner::new(catalog, PlanOptions::default());
                let mut compiler = Compiler::new(&planner);
                compiler.map_relation(rel, 0);
                let code = compiler.expr(&expr).map_err(|reason| SqlError::unsupported(reason.0));
                (rel, expr, code)
            }
            // It could be bound when it was stored.
            Err(error) => (RelId(0), Expr::Const(Datum::Null, cairn_sql_types::TypeId::UNKNOWN.into()), Err(error)),
        };
        Self { text: text.clone(), rel, expr, code }
    }

    /// Its value for a row.
    pub(crate) fn value(&self, row: &Source<'_>, context: &EvalContext<'_>) -> Result<Datum, SqlError> {
        let sources = [*row];
        let frame = Frame::new(context, &[], None).with_sources(&sources);
        self.code.as_ref().map_err(Clone::clone)?.eval(&frame)
    }

    /// The expression over the row of another relation, as a query has it.
    pub(crate) fn over(&self, rel: RelId) -> Expr {
        moved(self.expr.clone(), self.rel, rel)
    }
}

fn moved(expr: Expr, from: RelId, to: RelId) -> Expr {
    match expr {
        Expr::Column(rel, column, ty) if rel == from => Expr::Column(to, column, ty),
        expr => expr.map_children(&mut |child| Ok(moved(child, from, to))).expect("nothing in it fails"),
    }
}
