//! Execution of SQL routines that the binder has not inlined. The statements run in order, and the last one computes
//! the result. Each is prepared when it is first reached, because an earlier one may create its tables.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_binder::tree::Statement;
use cairn_sql_binder::utility::Utility;
use cairn_sql_binder::{missing_result_error, routine_statement_text};
use cairn_sql_catalog::routine::Routine;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::command_name::command_name;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::plan::{pool_bind, revalidate};
use cairn_sql_exec::transaction::control;
use cairn_sql_parser::parse;
use cairn_sql_parser::position::strip;
use cairn_sql_types::{Array, Datum, SqlError, TypeId};

use crate::cache::RoutineCacheExt;
use crate::frame::{Frame, defer_frame_messages};
use crate::sql::{Nested, run_nested};

/// The statements of a SQL routine.
pub(crate) struct SqlBody {
    routine: Arc<Routine>,
    /// Whether it was parsed with `standard_conforming_strings` off.
    plain_escapes: bool,
    /// Each statement's text for `prepare`, and its latest plan.
    statements: Vec<(String, RefCell<Option<Rc<Prepared>>>)>,
}

impl SqlBody {
    fn parse(routine: &Arc<Routine>, plain_escapes: bool) -> Result<Self, SqlError> {
        let parsed = parse(&cairn_sql_binder::plpgsql::body_text(routine, plain_escapes)?).map_err(strip)?;
        let has_result = routine.result != TypeId::VOID.0;
        if has_result && parsed.is_empty() {
            return Err(missing_result_error(routine));
        }
        let statements = parsed.iter().enumerate().map(|(at, statement)| {
            let is_result = has_result && at + 1 == parsed.len();
            (routine_statement_text(routine, statement.text(), is_result), RefCell::default())
        });
        Ok(Self { routine: routine.clone(), plain_escapes, statements: statements.collect() })
    }
}

/// Runs a SQL routine whose polymorphic types are resolved.
pub(crate) async fn run_sql_body(
    backend: &mut Backend,
    routine: &Arc<Routine>,
    args: &[Datum],
) -> Result<Datum, Failure> {
    let plain_escapes = backend.settings.decoded().plain_escapes;
    let bodies = &mut backend.routine_cache.calls().sql_bodies;
    let body = match bodies
        .get(&routine.oid)
        .filter(|known| Arc::ptr_eq(&known.routine, routine) && known.plain_escapes == plain_escapes)
    {
        Some(known) => known.clone(),
        None => {
            let body = Rc::new(SqlBody::parse(routine, plain_escapes)?);
            bodies.insert(routine.oid, body.clone());
            body
        }
    };
    let mut output = Frame::default();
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
    defer_frame_messages(backend, &mut output);
    done?;
    let result = TypeId(routine.result);
    let mut values = output.result.rows.into_iter().flatten();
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
    output: &mut Frame,
) -> Result<(), Failure> {
    let routine = &body.routine;
    for (at, (text, plan)) in body.statements.iter().enumerate() {
        let rows_max = match at + 1 == body.statements.len() && routine.result != TypeId::VOID.0 {
            true if routine.set => usize::MAX,
            is_result => usize::from(is_result),
        };
        let in_context =
            |error: SqlError, place: &str| strip(error).within(|| format!("SQL function \"{}\" {place}", routine.name));
        let prepared = prepare(backend, routine, text, plan).await;
        let prepared = prepared.map_err(|error| in_context(error, "during startup"))?;
        match run_nested(backend, Nested::new(&prepared, args, rows_max), output).await {
            Err(Failure::Sql(error)) => return Err(in_context(error, &format!("statement {}", at + 1)).into()),
            done => done?,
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
