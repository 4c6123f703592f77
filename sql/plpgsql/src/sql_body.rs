//! Execution of SQL routines that the binder has not inlined. The statements run in order, and the last one computes
//! the result. Each is prepared when it is first reached, because an earlier one may create its tables.

use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_binder::tree::{OutputColumn, Statement};
use cairn_sql_binder::utility::Utility;
use cairn_sql_binder::{missing_result_error, routine_statement_text};
use cairn_sql_catalog::routine::Routine;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::{Client, CopyInput, Format, Formats, Severity};
use cairn_sql_exec::client_ref::ClientRef;
use cairn_sql_exec::command_name::command_name;
use cairn_sql_exec::execute::statements::{self, ResultOptions};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::plan::{pool_bind, revalidate};
use cairn_sql_exec::settings::{assign, definition};
use cairn_sql_exec::tag::Tag;
use cairn_sql_exec::transaction::control;
use cairn_sql_parser::parse;
use cairn_sql_parser::position::strip;
use cairn_sql_short::RowView;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Array, Datum, SqlError, TypeId};

use crate::cache::RoutineCacheExt;

/// The statements of a SQL routine.
pub(crate) struct SqlBody {
    routine: Arc<Routine>,
    /// Each statement's text for `prepare`, and its latest plan.
    statements: Vec<(String, RefCell<Option<Rc<Prepared>>>)>,
}

impl SqlBody {
    fn parse(routine: &Arc<Routine>) -> Result<Self, SqlError> {
        let parsed = parse(&routine.body).map_err(strip)?;
        let has_result = routine.result != TypeId::VOID.0;
        if has_result && parsed.is_empty() {
            return Err(missing_result_error(routine));
        }
        let statements = parsed.iter().enumerate().map(|(at, statement)| {
            let is_result = has_result && at + 1 == parsed.len();
            (routine_statement_text(routine, statement.text(), is_result), RefCell::default())
        });
        Ok(Self { routine: routine.clone(), statements: statements.collect() })
    }
}

/// Runs a SQL routine whose polymorphic types are resolved.
pub(crate) async fn run_sql_body(
    backend: &mut Backend,
    routine: &Arc<Routine>,
    args: &[Datum],
) -> Result<Datum, Failure> {
    let bodies = &mut backend.routine_cache.calls().sql_bodies;
    let body = match bodies.get(&routine.oid).filter(|known| Arc::ptr_eq(&known.routine, routine)) {
        Some(known) => known.clone(),
        None => {
            let body = Rc::new(SqlBody::parse(routine)?);
            bodies.insert(routine.oid, body.clone());
            body
        }
    };
    let mut output = Collector::default();
    let implicit = control::enter_implicit_block(backend);
    // A procedure has no calling statement.
    if !routine.is_procedure() {
        backend.enter_function();
    }
    let done = run_statements(backend, &body, args, &mut output).await;
    if !routine.is_procedure() {
        backend.leave_function();
    }
    control::leave_implicit_block(backend, implicit);
    output.defer_messages(backend);
    done?;
    let result = TypeId(routine.result);
    let mut values = output.rows.into_iter().flatten();
    if !routine.set {
        return Ok(values.next().unwrap_or(Datum::Null));
    }
    let types: Arc<[TypeId]> = Arc::new([result]);
    let row = |value| if result.is_record() { value } else { Datum::record(types.clone(), vec![value]) };
    Ok(Datum::Array(Array::from_elements(TypeId::RECORD, values.map(row).collect()).into()))
}

async fn run_statements(
    backend: &mut Backend,
    body: &SqlBody,
    args: &[Datum],
    output: &mut Collector,
) -> Result<(), Failure> {
    let routine = &body.routine;
    for (at, (text, plan)) in body.statements.iter().enumerate() {
        let rows_max = match at + 1 == body.statements.len() && routine.result != TypeId::VOID.0 {
            true if routine.set => usize::MAX,
            is_result => usize::from(is_result),
        };
        let in_context =
            |error: SqlError, place: &str| strip(error).within(|| format!("SQL function \"{}\" {place}", routine.name));
        loop {
            let prepared = prepare(backend, routine, text, plan).await;
            let prepared = prepared.map_err(|error| in_context(error, "during startup"))?;
            match output.run(backend, prepared.clone(), args, rows_max).await {
                Ok(()) => break,
                Err(failure) if revalidate::is_invalidated_by_ddl(backend, &prepared, &failure).await => {}
                Err(Failure::Sql(error)) => return Err(in_context(error, &format!("statement {}", at + 1)).into()),
                Err(failure) => return Err(failure),
            }
        }
    }
    Ok(())
}

/// Returns a statement's plan for the current catalog, role and settings.
async fn prepare(
    backend: &mut Backend,
    routine: &Routine,
    text: &str,
    plan: &RefCell<Option<Rc<Prepared>>>,
) -> Result<Rc<Prepared>, SqlError> {
    let known = plan.borrow().clone();
    if let Some(known) = known.filter(|known| revalidate::is_plan_current(backend, known)) {
        return Ok(known);
    }
    let prepared = pool_bind::prepare_async(backend, text, &routine.signature()).await?;
    let Some(statement) = prepared.statement() else { return Ok(prepared) };
    check_allowed(routine, statement, &prepared)?;
    if !prepared.depends_on_session() && !matches!(statement, Statement::Ddl(_)) {
        plan.replace(Some(prepared.clone()));
    }
    Ok(prepared)
}

/// Rejects transaction control, COPY with the client, and writes in a function that is not VOLATILE.
fn check_allowed(routine: &Routine, statement: &Statement, prepared: &Prepared) -> Result<(), SqlError> {
    let refuse = |message: String| Err(SqlError::unsupported_message(message));
    if let Statement::Utility(utility) = statement {
        let command = match **utility {
            Utility::Begin { .. } => "BEGIN",
            Utility::Commit { .. } => "COMMIT",
            Utility::Rollback { .. } | Utility::RollbackTo(_) => "ROLLBACK",
            Utility::Savepoint(_) => "SAVEPOINT",
            Utility::Release(_) => "RELEASE",
            Utility::PrepareTransaction(_) => "PREPARE TRANSACTION",
            Utility::Copy(_) => return Err(SqlError::unsupported("COPY in a SQL function")),
            _ => "",
        };
        if !command.is_empty() {
            return refuse(format!("{command} is not allowed in an SQL function"));
        }
    }
    let reads_only = match statement {
        Statement::Query(_) => prepared.tables().iter().all(|used| !used.write && !used.locked),
        Statement::Utility(utility) => matches!(**utility, Utility::Show(_)),
        _ => false,
    };
    match reads_only || routine.volatility == 'v' {
        true => Ok(()),
        false => refuse(format!("{} is not allowed in a non-volatile function", command_name(statement))),
    }
}

/// Receives the results of nested statements in place of the client.
#[derive(Default)]
pub(crate) struct Collector {
    /// The first `rows_max` rows of the last statement.
    pub(crate) rows: Vec<Vec<Datum>>,
    rows_max: usize,
    notices: Vec<(Severity, SqlError)>,
    changed_settings: Vec<&'static str>,
}

impl Collector {
    /// Runs a statement, and stores at most `rows_max` of its rows.
    pub(crate) async fn run(
        &mut self,
        backend: &mut Backend,
        prepared: Rc<Prepared>,
        params: &[Datum],
        rows_max: usize,
    ) -> Result<(), Failure> {
        self.rows.clear();
        self.rows_max = rows_max;
        let formats = Formats::default();
        let options = ResultOptions { formats: &formats, rows_max: None, describe: false, alone: false };
        backend.dispatcher.run_statement(backend, prepared, params, options, ClientRef::new(self)).await.map(drop)
    }

    /// Moves the notices and parameter changes to the session, which sends them later.
    pub(crate) fn defer_messages(&mut self, backend: &mut Backend) {
        statements::defer_notices(backend, &mut self.notices);
        self.changed_settings.drain(..).for_each(|name| assign::defer_parameter_status(backend, name));
    }
}

impl Client for Collector {
    fn row_description(&mut self, _: &[OutputColumn], _: &Formats) {}

    fn row(&mut self, _: &EvalContext<'_>, _: &[OutputColumn], _: &Formats, row: &RowView<'_>) -> Result<(), SqlError> {
        // Evaluate the values even if the row is discarded, because evaluation can fail.
        let values = row.to_datums()?;
        if self.rows.len() < self.rows_max {
            self.rows.push(values);
        }
        Ok(())
    }

    fn command_complete(&mut self, _: &Tag) {}

    fn empty_query(&mut self) {}

    fn portal_suspended(&mut self) {}

    fn notice(&mut self, severity: Severity, notice: &SqlError) {
        self.notices.push((severity, notice.clone()));
    }

    fn parameter_status(&mut self, name: &str, _: &str) {
        self.changed_settings.extend(definition(name).map(|definition| definition.name));
    }

    fn copy_in(&mut self, _: usize, _: Format) {}

    fn copy_out(&mut self, _: usize, _: Format) {}

    fn copy_out_data(&mut self, _: &[u8]) {}

    fn copy_out_done(&mut self) {}

    fn mark(&self) -> usize {
        self.rows.len()
    }

    fn rewind(&mut self, mark: usize) {
        self.rows.truncate(mark);
    }

    async fn relieve(&mut self) -> io::Result<()> {
        Ok(())
    }

    async fn copy_input(&mut self) -> io::Result<CopyInput> {
        Ok(CopyInput::Done)
    }
}
