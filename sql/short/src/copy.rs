//! COPY FROM: inserts rows in batches, without running a statement per row.

use std::sync::Arc;

use cairn_sql_binder::tree::{Expr, RelId};
use cairn_sql_binder::{BindSettings, Binder};
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::schema::Table;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError};

use crate::api::{Done, ExecContext, Flow, NotShort, RowSink, RowView, Stop};
use crate::eval::{Code, Frame, Source, compile};
use crate::exec::register::bytes_of;
use crate::plan::{PlanOptions, ShortPlan, plan_given};

/// The plan of a COPY FROM, shared by all of its batches.
pub struct CopyPlan {
    plan: ShortPlan,
    /// The input columns, followed by the columns of `defaults`.
    columns: Vec<usize>,
    /// Defaults of the columns that WHERE reads but the input omits. They are evaluated before the filter.
    defaults: Vec<Code>,
    /// The WHERE condition and the number of columns of the table.
    filter: Option<(Code, usize)>,
    calls_routines: bool,
}

impl std::fmt::Debug for CopyPlan {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CopyPlan").field("columns", &self.columns).finish_non_exhaustive()
    }
}

impl CopyPlan {
    /// Plans the insertion of rows with one value per entry of `columns`. Other columns get their defaults.
    pub fn new(
        table: &Arc<Table>,
        columns: &[usize],
        filter: Option<&(RelId, Expr)>,
        catalog: &Catalog,
        settings: &BindSettings,
        context: &EvalContext<'_>,
    ) -> Result<Self, SqlError> {
        let filter_columns = filter.map(|(rel, filter)| (*rel, filter.columns())).into_iter();
        let filter_columns = filter_columns.flat_map(|(rel, all)| all.into_iter().filter(move |(own, ..)| *own == rel));
        let mut columns = columns.to_vec();
        let mut defaults = Vec::new();
        for (_, column, _) in filter_columns {
            let new = !columns.contains(&column) && !table.columns[column].generated;
            if new
                && let Some(default) =
                    Binder::new(catalog, settings, context, Vec::new()).table_default(table, column)?
            {
                defaults.push(compile(&default, None).map_err(refused)?);
                columns.push(column);
            }
        }
        let insert = Binder::new(catalog, settings, context, Vec::new()).table_insert(table, &columns)?;
        let calls = |expr: &Expr| expr.any(Expr::needs_query);
        let calls_routines = insert.defaults.iter().any(|(_, default)| calls(default))
            || insert.checks.iter().any(|check| calls(&check.expr))
            || catalog
                .descendants(table)
                .iter()
                .flat_map(|own| &own.checks)
                .any(|check| cairn_sql_catalog::routine::called_routines(&check.expression).next().is_some());
        let plan = plan_given(insert, catalog, PlanOptions::default());
        let plan = plan.map_err(|reason| SqlError::unsupported(format_args!("COPY: {}", reason.0)))?;
        let one = |(rel, filter): &(RelId, Expr)| Ok((compile(filter, Some(*rel))?, table.columns.len()));
        let filter = filter.map(one).transpose().map_err(refused)?;
        Ok(Self { plan, columns, defaults, filter, calls_routines })
    }

    /// Returns whether a row passes WHERE. Appends the defaults that WHERE reads to the row.
    pub fn wants(&self, context: &EvalContext<'_>, row: &mut Vec<Datum>) -> Result<bool, SqlError> {
        let Some((filter, width)) = &self.filter else { return Ok(true) };
        for default in &self.defaults {
            row.push(default.eval(&Frame::new(context, &[], None))?);
        }
        let mut values = vec![Datum::Null; *width];
        for (column, value) in self.columns.iter().zip(&*row) {
            values[*column] = value.clone();
        }
        let sources = [Source::Values(&values)];
        filter.test(&Frame::new(context, &[], None).with_sources(&sources))
    }

    /// Returns the columns for which each row has a value.
    pub fn columns(&self) -> &[usize] {
        &self.columns
    }

    /// Returns whether the table's defaults or checks call routines that run statements.
    pub fn calls_routines(&self) -> bool {
        self.calls_routines
    }

    /// Estimates the memory of input rows.
    pub fn bytes_of(rows: &[Vec<Datum>]) -> usize {
        rows.iter().map(|row| bytes_of(row)).sum()
    }

    /// Returns the plan of the insertion, for a caller that can serve routine calls and triggers.
    pub fn insertion(&self) -> &ShortPlan {
        &self.plan
    }

    /// Inserts a batch that fires no trigger and calls no routine. After a [`Stop`] other than an error, the caller
    /// continues with the same batch.
    pub fn insert(&self, context: &mut ExecContext<'_>, rows: &[Vec<Datum>]) -> Result<Done, Stop> {
        self.plan.execute_with_rows(context, rows, &mut NoRows)
    }
}

fn refused(reason: NotShort) -> SqlError {
    SqlError::unsupported(format_args!("COPY ... WHERE: {}", reason.0))
}

/// The sink of COPY, which returns no rows.
struct NoRows;

impl RowSink for NoRows {
    fn row(&mut self, _: &RowView<'_>) -> Result<Flow, SqlError> {
        Ok(Flow::Enough)
    }
}
