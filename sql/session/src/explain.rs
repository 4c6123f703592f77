//! EXPLAIN. Shows the executor, the indexes and the row estimates. ANALYZE adds actual rows and time, per operator for
//! analytical queries.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_analytics::{Actual, Measured as Operators};
use cairn_sql_binder::elsewhere::explained_text;
use cairn_sql_binder::tree::{Body, Expr, InsertSource, OutputColumn, Query, Statement};
use cairn_sql_binder::utility::{ExplainFormat, Utility};
use cairn_sql_catalog::schema::Table;
use cairn_sql_types::{Datum, SqlError};

use crate::client::{Client, Formats};
use crate::command::command_name;
use crate::explain_estimate::{Estimate, Estimates, Known, KnownTable, estimates, width};
use crate::explain_format::{Measured, formatted};
use crate::failure::Failure;
use crate::own_statement::Nobody;
use crate::prepared::Prepared;
use crate::query::Route;
use crate::run::{Completed, Wish};
use crate::session::Session;
use crate::write::{Manner, execute};

/// Appends PostgreSQL's cost and actual figures to each operator, and the execution time at the end.
fn annotate(lines: &mut Vec<String>, estimates: Option<&Estimates>, measured: Option<Measured>) {
    for (number, Estimate { startup, total, rows, width }) in estimates.into_iter().flatten() {
        lines[*number].push_str(&format!("  (cost={startup:.2}..{total:.2} rows={rows:.0} width={width})"));
    }
    if let Some(Measured { nodes, millis }) = measured {
        let space = if estimates.is_some() { " " } else { "  " };
        for (line, Actual { loops, rows, first_ms, total_ms }) in nodes {
            lines[line].push_str(&match loops {
                0 => format!("{space}(never executed)"),
                _ => format!("{space}(actual time={first_ms:.3}..{total_ms:.3} rows={rows} loops={loops})"),
            });
        }
        lines.push(format!("Execution Time: {millis:.3} ms"));
    }
}

impl Session {
    pub(crate) async fn run_explain(
        &mut self,
        prepared: &Rc<Prepared>,
        params: &[Datum],
        wish: Wish<'_>,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<Completed, Failure> {
        self.ensure_transaction(None)?;
        self.begin_statement()?;
        let prepared = self.claim_wherever(prepared.clone(), deadline).await?;
        Box::pin(self.begin_to_look(&prepared, wish.alone, deadline)).await?;
        let Some(Statement::Utility(utility)) = prepared.statement() else { unreachable!("called for EXPLAIN") };
        let Utility::Explain { analyze, format, costs, statement, .. } = &**utility else {
            unreachable!("called for EXPLAIN")
        };
        if *analyze && prepared.tables().iter().any(|used| used.write || used.locked) {
            self.check_writes(command_name(statement), prepared.tables())?;
        }
        let mut inner = self.explained(&prepared, statement)?;
        let operators = Arc::<Operators>::default();
        inner.measured = analyze.then(|| operators.clone());
        let inner = Rc::new(inner);
        let is_far = self.reaches_out(&inner) && !matches!(**statement, Statement::Ddl(_));
        let mut lines = match is_far {
            true => Box::pin(self.explain_far(&inner, params, deadline)).await?,
            false => self.plan_lines(&inner, deadline).await?,
        };
        let mut measured = None;
        if *analyze {
            let began = Instant::now();
            let rows = match is_far || self.calls_triggers(&inner) {
                true => self.run_for_nobody(inner.clone(), params).await?,
                false => self.run_explained(&inner, params, deadline).await?,
            };
            let millis = began.elapsed().as_secs_f64() * 1e3;
            let ran = operators.lines();
            let nodes = match ran.is_empty() {
                true => vec![(0, Actual { loops: 1, rows, first_ms: millis, total_ms: millis })],
                false => ran.iter().enumerate().filter_map(|(line, ran)| Some((line, ran.actual?))).collect(),
            };
            if !ran.is_empty() {
                lines = ran.into_iter().map(|line| line.text).collect();
            }
            measured = Some(Measured { nodes, millis });
        }
        // Distributed plans have no estimates.
        let estimates = (*costs && !is_far).then(|| estimates(&lines, &self.known(&inner, params)));
        match format {
            ExplainFormat::Text => annotate(&mut lines, estimates.as_ref(), measured),
            format => lines = vec![formatted(&lines, *format, estimates.as_ref(), measured.as_ref())],
        }
        let rows: Vec<Vec<Datum>> = lines.iter().map(|line| vec![Datum::text(self.with_type_names(line))]).collect();
        let columns: Vec<OutputColumn> = prepared.columns().unwrap_or(&[]).to_vec();
        self.answer(&columns, &rows, wish, client)?;
        Ok(Completed::tag("EXPLAIN"))
    }

    /// Returns the explained statement as if it had been bound on its own.
    fn explained(&self, prepared: &Prepared, statement: &Statement) -> Result<Prepared, SqlError> {
        let mut bound = prepared.bound.clone().ok_or_else(|| SqlError::internal("EXPLAIN was not bound"))?;
        bound.statement = statement.clone();
        bound.columns = statement.returned_columns().map(<[_]>::to_vec);
        Ok(Prepared::new(explained_text(prepared.text_as_bound())?.into(), Some(bound), prepared.catalog_version))
    }

    /// Runs a statement and discards its output. Returns the number of rows returned or changed.
    async fn run_for_nobody(&mut self, prepared: Rc<Prepared>, params: &[Datum]) -> Result<u64, Failure> {
        let wish = Wish { formats: &Formats::default(), rows_max: None, describe: false, alone: false };
        let Completed::Tag(tag) = Box::pin(self.run(prepared, params, wish, &mut Nobody)).await? else { return Ok(0) };
        Ok(tag.parts().1.unwrap_or(0))
    }

    /// Collects the inputs of the estimates.
    fn known(&self, prepared: &Prepared, params: &[Datum]) -> Known {
        let catalog = self.catalog();
        let rows = |table: &Table| {
            let engine = self.core.engines.get(table.space.engine());
            engine.map_or(0, |engine| engine.stats(Some(table.space)).rows)
        };
        let tables = prepared.tables().iter().filter_map(|used| catalog.table(used.table));
        let number = |expr: &Expr| match expr {
            Expr::Const(Datum::Int8(rows), _) => Some(*rows as f64),
            Expr::Param(number, _) => match params.get(*number) {
                Some(Datum::Int8(rows)) => Some(*rows as f64),
                _ => None,
            },
            _ => None,
        };
        let of_query = |query: &Query| {
            let values = match &query.body {
                Body::Values(rows) => Some(rows.len() as f64),
                _ => None,
            };
            (query.limit.as_ref().and_then(number), values)
        };
        let (limit, values) = match prepared.statement() {
            Some(Statement::Query(query)) => of_query(query),
            Some(Statement::Insert(insert)) => match &insert.source {
                InsertSource::Query(query) => of_query(query),
                InsertSource::Values(rows) => (None, Some(rows.len() as f64)),
            },
            _ => (None, None),
        };
        Known {
            tables: tables.map(|table| KnownTable::new(table, rows(table))).collect(),
            limit,
            values,
            width: prepared.columns().map(|columns| width(columns.iter().map(|column| column.ty))),
        }
    }

    async fn plan_lines(&mut self, prepared: &Prepared, deadline: Option<Instant>) -> Result<Vec<String>, Failure> {
        match prepared.statement() {
            Some(Statement::Query(_)) => match self.route(prepared)? {
                Route::Short(plan) => Ok(plan.explain()),
                Route::Analytics => self.analytics_lines(prepared, deadline).await,
            },
            Some(Statement::Insert(_) | Statement::Update(_) | Statement::Delete(_) | Statement::Merge(_)) => {
                let plan = self.short_plan(prepared, false).map_err(|reason| SqlError::unsupported(reason.0))?;
                Ok(plan.explain())
            }
            _ => Err(SqlError::unsupported("EXPLAIN of this statement").into()),
        }
    }

    async fn analytics_lines(
        &mut self,
        prepared: &Prepared,
        deadline: Option<Instant>,
    ) -> Result<Vec<String>, Failure> {
        let query = prepared.query().ok_or_else(|| SqlError::internal("no query to explain"))?;
        let core = self.core.clone();
        let planning = core.analytics.prepare(std::sync::Arc::new(query.clone()), prepared.params().to_vec());
        let planned = self.interruptible(deadline, planning).await??;
        Ok(core.analytics.explain(&planned))
    }

    async fn run_explained(
        &mut self,
        prepared: &Rc<Prepared>,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<u64, Failure> {
        let prepared = &match prepared.is_staged() {
            true => Box::pin(self.stage(prepared.clone(), params, deadline)).await?,
            false => prepared.clone(),
        };
        if prepared.query().is_some() {
            return Ok(self.collect_query(prepared, params, deadline).await?.rows.len() as u64);
        }
        let plan = self.short_plan(prepared, false).map_err(|reason| SqlError::unsupported(reason.0))?;
        self.carry_out(&plan, prepared, params, deadline, |session, rows| {
            session.on_core(
                |exec, _| {
                    execute(&plan, exec, rows, Manner::default(), &mut crate::result::CollectSink::default())
                        .map(|done| done.rows)
                },
                params,
            )
        })
        .await?
        .ok_or_else(|| SqlError::internal("unexpected escalation of a write").into())
    }
}
