//! The PL/pgSQL interpreter. It runs a block's statements in the transaction of the calling statement.

use std::time::Instant;

use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::Client;
use cairn_sql_exec::execute::statements::Completed;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::transaction::{control, savepoint};
use cairn_sql_parser::plpgsql::{Block, Handler, Over, Raise, Step, Target};
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};

use crate::frame::{Frame, RAISE_ROUTINE};
use crate::scope::{Value, Variable};
use crate::sql;

/// The control flow after a list of statements.
#[derive(Clone, PartialEq, Eq)]
enum Flow {
    Next,
    Returned,
    /// EXIT (`false`) or CONTINUE (`true`), targeting this label or else the innermost loop.
    ExitOrContinue(Option<String>, bool),
}

/// Executes DO.
pub async fn run_do_block(
    backend: &mut Backend,
    block: &Block,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    backend.ensure_transaction(None)?;
    let mut frame = Frame::default();
    let deadline = backend.statement_deadline();
    let implicit = control::enter_implicit_block(backend);
    let done = Box::pin(run_body(backend, block, deadline, &mut frame)).await;
    control::leave_implicit_block(backend, implicit);
    frame.flush_messages(client);
    done.map(|()| Completed::tag(block.tag.unwrap_or("DO")))
}

/// Runs the body of a function or DO statement. The return value is left in `frame`.
pub(crate) async fn run_body(
    backend: &mut Backend,
    block: &Block,
    deadline: Option<Instant>,
    frame: &mut Frame,
) -> Result<(), Failure> {
    match Box::pin(run_block(backend, block, deadline, frame)).await? {
        Flow::ExitOrContinue(None, again) => {
            let word = if again { "CONTINUE" } else { "EXIT" };
            let message = format!("{word} cannot be used outside a loop, unless it has a label");
            Err(SqlError::new(SqlState::SYNTAX_ERROR, message).into())
        }
        Flow::ExitOrContinue(Some(label), _) => Err(no_label(&label).into()),
        Flow::Next | Flow::Returned => Ok(()),
    }
}

async fn run_block(
    backend: &mut Backend,
    block: &Block,
    deadline: Option<Instant>,
    frame: &mut Frame,
) -> Result<Flow, Failure> {
    let mark = frame.scope.mark();
    for declaration in &block.variables {
        let variable = sql::declare_variable(backend, declaration, frame).await?;
        frame.scope.declare(variable);
    }
    let flow = run_with_handlers(backend, block, deadline, frame).await;
    frame.scope.leave(mark);
    Ok(match flow? {
        Flow::ExitOrContinue(Some(label), false) if block.label.as_ref() == Some(&label) => Flow::Next,
        flow => flow,
    })
}

/// Runs a block's statements and, on an error, its EXCEPTION handlers.
async fn run_with_handlers(
    backend: &mut Backend,
    block: &Block,
    deadline: Option<Instant>,
    frame: &mut Frame,
) -> Result<Flow, Failure> {
    if block.handlers.is_empty() {
        return Box::pin(run_steps(backend, &block.steps, deadline, frame)).await;
    }
    // The name must be unique: a called function leaves its savepoint behind when it does not catch an error.
    let level = backend.state.active_ref().map_or(0, |active| active.savepoints.len());
    let savepoint = format!("\0block {level}");
    savepoint::define_savepoint(backend, savepoint.clone())?;
    let mark = frame.scope.mark();
    let error = match Box::pin(run_steps(backend, &block.steps, deadline, frame)).await {
        Ok(flow) => {
            savepoint::release_savepoint(backend, &savepoint)?;
            return Ok(flow);
        }
        Err(Failure::Sql(error)) => error,
        Err(failure) => return Err(failure),
    };
    let Some(handler) = block.handlers.iter().find(|handler| catches(handler, &error)) else {
        return Err(error.into());
    };
    backend.statement_failed();
    savepoint::rollback_to_savepoint(backend, &savepoint, frame)?;
    backend.remote.roll_back_participants(backend).await?;
    savepoint::release_savepoint(backend, &savepoint)?;
    frame.scope.leave(mark);
    let message = backend.with_type_names(&error.fields().message).into_owned();
    frame.warn_of_missing_feature(&error);
    let variables = [("sqlstate", error.state().as_str().to_owned()), ("sqlerrm", message)];
    for (name, text) in variables {
        frame.scope.declare(Variable::plain(name, TypeId::TEXT, Datum::text(text)));
    }
    frame.caught.push(error);
    let flow = Box::pin(run_steps(backend, &handler.steps, deadline, frame)).await;
    frame.caught.pop();
    flow
}

async fn run_steps(
    backend: &mut Backend,
    steps: &[Step],
    deadline: Option<Instant>,
    frame: &mut Frame,
) -> Result<Flow, Failure> {
    for step in steps {
        let flow = match step {
            Step::If(arms, otherwise) => {
                let mut chosen = otherwise;
                for (condition, steps) in arms {
                    if evaluate_condition(backend, condition, frame).await? {
                        chosen = steps;
                        break;
                    }
                }
                Box::pin(run_steps(backend, chosen, deadline, frame)).await?
            }
            Step::Loop { label, over, steps } => {
                Box::pin(run_loop(backend, label.as_ref(), over, steps, deadline, frame)).await?
            }
            Step::Leave { label, when, again } => match when {
                Some(when) if !evaluate_condition(backend, when, frame).await? => Flow::Next,
                _ => Flow::ExitOrContinue(label.clone(), *again),
            },
            Step::Return(None) => Flow::Returned,
            Step::Return(Some(value)) => {
                frame.returned = Some(evaluate_return(backend, value, frame).await?);
                Flow::Returned
            }
            Step::Block(block) => Box::pin(run_block(backend, block, deadline, frame)).await?,
            step => {
                run_step(backend, step, frame).await?;
                Flow::Next
            }
        };
        if flow != Flow::Next {
            return Ok(flow);
        }
    }
    Ok(Flow::Next)
}

async fn run_step(backend: &mut Backend, step: &Step, frame: &mut Frame) -> Result<(), Failure> {
    match step {
        Step::Sql(text, into) => sql::run_static_sql(backend, text, into.as_ref(), frame).await,
        Step::Perform(text) => {
            sql::run_with_variables(backend, text, 0, frame).await?;
            frame.scope.set_found(frame.result.count > 0);
            Ok(())
        }
        Step::Execute(dynamic, into) => {
            sql::run_dynamic_sql(backend, dynamic, if into.is_some() { 2 } else { 0 }, frame).await?;
            match into {
                Some(into) => sql::assign_into(backend, into, frame).await,
                None => Ok(()),
            }
        }
        Step::Assign(target, value) => {
            if let ([name], Some(row)) = (target.as_slice(), frame.scope.record(value)) {
                return Ok(frame.scope.assign_record(name, row)?);
            }
            sql::run_with_variables(backend, &format!("SELECT {value}"), 2, frame).await?;
            let (ty, value) = one_value(frame)?;
            sql::assign_variable(backend, target, ty, value, frame).await
        }
        Step::AssignPart => Err(SqlError::unsupported("assignment to part of a variable").into()),
        Step::Raise(raise) => run_raise(backend, raise, frame).await,
        Step::Assert(condition, message) => {
            if evaluate_condition(backend, condition, frame).await? {
                return Ok(());
            }
            let message = match message {
                Some(message) => evaluate_as_text(backend, message, frame).await?.into_iter().next(),
                None => None,
            };
            let message = message.unwrap_or_else(|| "assertion failed".to_owned());
            Err(SqlError::new(SqlState::of(b"P0004"), message).into())
        }
        Step::Diagnose(items) => {
            let count = frame.result.count as i64;
            for (target, item) in items {
                let (ty, value) = match item.as_str() {
                    "row_count" => (TypeId::INT8, Datum::Int8(count)),
                    "pg_context" => (TypeId::TEXT, Datum::text("PL/pgSQL function inline_code_block")),
                    item => (TypeId::TEXT, Datum::text(error_diagnostic(frame, item)?)),
                };
                sql::assign_variable(backend, target, ty.into(), value, frame).await?;
            }
            Ok(())
        }
        _ => Err(SqlError::internal("unexpected control flow statement").into()),
    }
}

/// Evaluates the operand of RETURN. A record variable is returned as is.
async fn evaluate_return(backend: &mut Backend, value: &str, frame: &mut Frame) -> Result<Value, Failure> {
    if !frame.returns {
        let message = "RETURN cannot have a parameter in function returning void";
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message).into());
    }
    if let Some(row) = frame.scope.record(value) {
        return Ok(row);
    }
    sql::run_with_variables(backend, &format!("SELECT {value}"), 2, frame).await?;
    let (ty, value) = one_value(frame)?;
    Ok(Value::Plain(ty, value))
}

pub(crate) async fn evaluate_condition(
    backend: &mut Backend,
    condition: &str,
    frame: &mut Frame,
) -> Result<bool, Failure> {
    sql::run_with_variables(backend, &format!("SELECT {condition}"), 1, frame).await?;
    Ok(matches!(frame.result.rows.first().and_then(|row| row.first()), Some(Datum::Bool(true))))
}

/// Returns the values of `SELECT list` as text.
async fn evaluate_as_text(backend: &mut Backend, list: &str, frame: &mut Frame) -> Result<Vec<String>, Failure> {
    sql::run_with_variables(backend, &format!("SELECT {list}"), 1, frame).await?;
    Ok(std::mem::take(&mut frame.result.texts))
}

async fn run_loop(
    backend: &mut Backend,
    label: Option<&String>,
    over: &Over,
    steps: &[Step],
    deadline: Option<Instant>,
    frame: &mut Frame,
) -> Result<Flow, Failure> {
    let mark = frame.scope.mark();
    let mut state = start_loop(backend, over, frame).await?;
    let mut any = false;
    let flow = loop {
        if !next_iteration(backend, over, &mut state, frame).await? {
            break Flow::Next;
        }
        any = true;
        backend.yield_and_check(deadline).await?;
        match Box::pin(run_steps(backend, steps, deadline, frame)).await? {
            Flow::Next => {}
            Flow::Returned => break Flow::Returned,
            Flow::ExitOrContinue(wanted, again) if wanted.is_none() || wanted.as_ref() == label => {
                if !again {
                    break Flow::Next;
                }
            }
            flow => break flow,
        }
    };
    frame.scope.leave(mark);
    if !matches!(over, Over::Nothing | Over::While(_)) {
        frame.scope.set_found(any);
    }
    Ok(flow)
}

/// Evaluates a loop's bounds or query before the first iteration.
async fn start_loop(backend: &mut Backend, over: &Over, frame: &mut Frame) -> Result<LoopState, Failure> {
    Ok(match over {
        Over::Nothing | Over::While(_) => LoopState::Open,
        Over::Numbers { variable, from, to, by, reverse } => {
            let from = evaluate_loop_bound(backend, "lower bound", from, frame).await?;
            let to = evaluate_loop_bound(backend, "upper bound", to, frame).await?;
            let by = match by {
                Some(by) => evaluate_loop_bound(backend, "BY value", by, frame).await?,
                None => 1,
            };
            if by <= 0 {
                let message = "BY value of FOR loop must be greater than zero";
                return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message).into());
            }
            frame.scope.declare(Variable::plain(variable, TypeId::INT4, Datum::Null));
            LoopState::Numbers { next: from, last: to, by: if *reverse { -by } else { by } }
        }
        Over::Rows(_, query) => {
            sql::run_with_variables(backend, query, usize::MAX, frame).await?;
            LoopState::Rows(std::mem::take(&mut frame.result.rows).into_iter(), frame.result.columns.clone())
        }
        Over::Dynamic(_, dynamic) => {
            sql::run_dynamic_sql(backend, dynamic, usize::MAX, frame).await?;
            LoopState::Rows(std::mem::take(&mut frame.result.rows).into_iter(), frame.result.columns.clone())
        }
        Over::Elements(_, array) => {
            sql::run_with_variables(backend, &format!("SELECT {array}"), 2, frame).await?;
            match one_value(frame)? {
                (_, Datum::Array(array)) => {
                    let ty = array.element.into();
                    let rows: Vec<_> = array.elements.iter().map(|value| vec![value.clone()]).collect();
                    LoopState::Rows(rows.into_iter(), vec![(String::new(), ty)])
                }
                (_, Datum::Null) => {
                    let message = "FOREACH expression must not be null";
                    return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message).into());
                }
                (ty, _) => {
                    let message = format!("FOREACH expression must yield an array, not type {}", ty.id.sql_name());
                    return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message).into());
                }
            }
        }
    })
}

async fn evaluate_loop_bound(backend: &mut Backend, what: &str, text: &str, frame: &mut Frame) -> Result<i64, Failure> {
    sql::run_with_variables(backend, &format!("SELECT ({text})::pg_catalog.int4"), 2, frame).await?;
    match one_value(frame)? {
        (_, Datum::Int4(number)) => Ok(number.into()),
        _ => {
            let message = format!("{what} of FOR loop cannot be null");
            Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message).into())
        }
    }
}

/// Sets the loop variables for the next iteration. Returns `false` if the loop has ended.
async fn next_iteration(
    backend: &mut Backend,
    over: &Over,
    state: &mut LoopState,
    frame: &mut Frame,
) -> Result<bool, Failure> {
    match (state, over) {
        (_, Over::While(condition)) => evaluate_condition(backend, condition, frame).await,
        (LoopState::Numbers { next, last, by }, Over::Numbers { variable, .. }) => {
            if if *by > 0 { *next > *last } else { *next < *last } {
                return Ok(false);
            }
            // The body may assign to the variable, but that does not affect the next iteration.
            frame.scope.find(variable)?.value = Value::Plain(TypeId::INT4.into(), Datum::Int4(*next as i32));
            *next += *by;
            Ok(true)
        }
        (LoopState::Rows(rows, columns), over) => {
            let Some(row) = rows.next() else { return Ok(false) };
            let single;
            let targets: &[Target] = match over {
                Over::Rows(targets, _) | Over::Dynamic(targets, _) => targets,
                Over::Elements(target, _) => {
                    single = [target.clone()];
                    &single
                }
                _ => &[],
            };
            sql::assign_row(backend, targets, columns, Some(row), frame).await?;
            Ok(true)
        }
        _ => Ok(true),
    }
}

async fn run_raise(backend: &mut Backend, raise: &Raise, frame: &mut Frame) -> Result<(), Failure> {
    let bare = raise.format.is_none() && raise.state.is_none() && raise.options.is_empty();
    if bare {
        return Err(frame.current_error()?.clone().into());
    }
    let mut state = raise.state;
    let mut message = match &raise.format {
        Some(format) => {
            let values = match &raise.args {
                Some(list) => evaluate_as_text(backend, list, frame).await?,
                None => Vec::new(),
            };
            Some(format_raise_message(format, &values)?)
        }
        None => None,
    };
    let (mut detail, mut hint) = (None, None);
    for (name, value) in &raise.options {
        let value = evaluate_as_text(backend, value, frame).await?.into_iter().next().unwrap_or_default();
        match name.as_str() {
            "message" => message = Some(value),
            "detail" => detail = Some(value),
            "hint" => hint = Some(value),
            "errcode" => {
                let known = cairn_sql_parser::plpgsql::condition(&value);
                let message = || format!("unrecognized exception condition \"{value}\"");
                state = Some(known.ok_or_else(|| SqlError::new(SqlState::UNDEFINED_OBJECT, message()))?);
            }
            name => return Err(SqlError::unsupported(format!("RAISE option \"{name}\"")).into()),
        }
    }
    let default = if raise.level.is_some() { b"00000" } else { b"P0001" };
    let state = SqlState(state.unwrap_or(*default));
    let mut error = SqlError::new(state, message.unwrap_or_else(|| state.as_str().to_owned()));
    (error.fields_mut().detail, error.fields_mut().hint) = (detail, hint);
    match raise.level {
        None => {
            error.fields_mut().routine = Some(RAISE_ROUTINE);
            Err(error.into())
        }
        Some(level) => {
            frame.raise(level, error);
            Ok(())
        }
    }
}

/// The remaining iterations of a loop.
enum LoopState {
    Open,
    Numbers { next: i64, last: i64, by: i64 },
    Rows(std::vec::IntoIter<Vec<Datum>>, Vec<(String, cairn_sql_types::Type)>),
}

/// Returns the value of an expression, whose result must have one column and at most one row.
pub(crate) fn one_value(frame: &mut Frame) -> Result<(cairn_sql_types::Type, Datum), SqlError> {
    let result = &mut frame.result;
    if result.columns.len() != 1 {
        let message = format!("query returned {} columns", result.columns.len());
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
    }
    if result.rows.len() > 1 {
        return Err(SqlError::new(SqlState::CARDINALITY_VIOLATION, "query returned more than one row"));
    }
    let value = result.rows.pop().and_then(|mut row| row.pop()).unwrap_or(Datum::Null);
    Ok((result.columns[0].1, value))
}

fn error_diagnostic(frame: &Frame, item: &str) -> Result<String, SqlError> {
    let fields = frame.current_error()?.fields();
    let text = |text: &Option<String>| text.clone().unwrap_or_default();
    Ok(match item {
        "returned_sqlstate" => fields.state.as_str().to_owned(),
        "message_text" => fields.message.clone(),
        "pg_exception_detail" => text(&fields.detail),
        "pg_exception_hint" => text(&fields.hint),
        "pg_exception_context" => text(&fields.context),
        item => return Err(SqlError::unsupported(format!("GET DIAGNOSTICS item \"{item}\""))),
    })
}

fn no_label(label: &str) -> SqlError {
    let message = format!("there is no label \"{label}\" attached to any block or loop enclosing this statement");
    SqlError::new(SqlState::SYNTAX_ERROR, message)
}

fn catches(handler: &Handler, error: &SqlError) -> bool {
    let state = error.state().0;
    let class = |known: &[u8; 5]| known[2..] == *b"000" && known[..2] == state[..2];
    match handler.states.is_empty() {
        true => !matches!(&state, b"57014" | b"P0004") && !error.fields().fatal,
        false => handler.states.iter().any(|known| *known == state || class(known)),
    }
}

/// Substitutes a value for each `%` of a RAISE format.
fn format_raise_message(format: &str, values: &[String]) -> Result<String, SqlError> {
    let mut values = values.iter();
    let wrong =
        |what: &str| SqlError::new(SqlState::SYNTAX_ERROR, format!("too {what} parameters specified for RAISE"));
    let mut out = String::with_capacity(format.len());
    let mut rest = format.chars().peekable();
    while let Some(c) = rest.next() {
        match c {
            '%' if rest.peek() == Some(&'%') => {
                rest.next();
                out.push('%');
            }
            '%' => out.push_str(values.next().ok_or_else(|| wrong("few"))?),
            c => out.push(c),
        }
    }
    match values.next() {
        None => Ok(out),
        Some(_) => Err(wrong("many")),
    }
}
