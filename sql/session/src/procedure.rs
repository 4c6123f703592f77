//! The PL/pgSQL interpreter. It runs a block's statements in the transaction of the calling statement.

mod call;
mod inside;
mod query;
mod scope;

use std::time::Instant;

use cairn_sql_binder::procedure::{Block, Handler, Over, Raise, Step, Target};
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};

pub(crate) use self::call::Known;
pub(crate) use self::inside::Inside;
pub(crate) use self::scope::{Scope, Value, Variable};
use crate::block::State;
use crate::client::Client;
use crate::failure::Failure;
use crate::run::Completed;
use crate::session::Session;

/// The control flow after a list of statements.
#[derive(Clone, PartialEq, Eq)]
enum Flow {
    On,
    Returned,
    /// EXIT (`false`) or CONTINUE (`true`), targeting this label or else the innermost loop.
    Leaves(Option<String>, bool),
}

impl Session {
    /// Executes DO.
    pub(crate) async fn run_anonymous(
        &mut self,
        block: &Block,
        client: &mut impl Client,
    ) -> Result<Completed, Failure> {
        self.ensure_transaction(None)?;
        let mut inside = Inside::default();
        let deadline = self.deadline();
        let implicit = self.open_block();
        let done = Box::pin(self.run_whole(block, deadline, &mut inside)).await;
        self.close_block(implicit);
        inside.tell(client);
        done.map(|()| Completed::tag(block.tag.unwrap_or("DO")))
    }

    /// Temporarily turns an implicit transaction into a block, because savepoints require one. Returns whether the
    /// transaction was implicit.
    pub(crate) fn open_block(&mut self) -> bool {
        match std::mem::take(&mut self.state) {
            State::Implicit(active) => {
                self.state = State::Block(active);
                true
            }
            state => {
                self.state = state;
                false
            }
        }
    }

    /// Undoes [`Self::open_block`], given its result.
    pub(crate) fn close_block(&mut self, implicit: bool) {
        if implicit {
            self.state = match std::mem::take(&mut self.state) {
                State::Block(active) | State::Failed(Some(active)) => State::Implicit(active),
                state => state,
            };
        }
    }

    /// Runs the body of a function or DO statement. The return value is left in `inside`.
    pub(crate) async fn run_whole(
        &mut self,
        block: &Block,
        deadline: Option<Instant>,
        inside: &mut Inside,
    ) -> Result<(), Failure> {
        match Box::pin(self.run_block(block, deadline, inside)).await? {
            Flow::Leaves(None, again) => {
                let word = if again { "CONTINUE" } else { "EXIT" };
                let message = format!("{word} cannot be used outside a loop, unless it has a label");
                Err(SqlError::new(SqlState::SYNTAX_ERROR, message).into())
            }
            Flow::Leaves(Some(label), _) => Err(no_label(&label).into()),
            Flow::On | Flow::Returned => Ok(()),
        }
    }

    async fn run_block(
        &mut self,
        block: &Block,
        deadline: Option<Instant>,
        inside: &mut Inside,
    ) -> Result<Flow, Failure> {
        let mark = inside.scope.mark();
        for declaration in &block.variables {
            let variable = self.declared(declaration, inside).await?;
            inside.scope.declare(variable);
        }
        let flow = self.run_guarded(block, deadline, inside).await;
        inside.scope.leave(mark);
        Ok(match flow? {
            Flow::Leaves(Some(label), false) if block.label.as_ref() == Some(&label) => Flow::On,
            flow => flow,
        })
    }

    /// Runs a block's statements and, on an error, its EXCEPTION handlers.
    async fn run_guarded(
        &mut self,
        block: &Block,
        deadline: Option<Instant>,
        inside: &mut Inside,
    ) -> Result<Flow, Failure> {
        if block.handlers.is_empty() {
            return Box::pin(self.run_steps(&block.steps, deadline, inside)).await;
        }
        // The name must be unique: a called function leaves its savepoint behind when it does not catch an error.
        let level = self.state.active_ref().map_or(0, |active| active.savepoints.len());
        let savepoint = format!("\0block {level}");
        self.savepoint(savepoint.clone())?;
        let mark = inside.scope.mark();
        let error = match Box::pin(self.run_steps(&block.steps, deadline, inside)).await {
            Ok(flow) => {
                self.release(&savepoint)?;
                return Ok(flow);
            }
            Err(Failure::Sql(error)) => error,
            Err(failure) => return Err(failure),
        };
        let Some(handler) = block.handlers.iter().find(|handler| catches(handler, &error)) else {
            return Err(error.into());
        };
        self.statement_failed();
        self.rollback_to(&savepoint, inside)?;
        self.roll_back_participants().await?;
        self.release(&savepoint)?;
        inside.scope.leave(mark);
        let message = self.with_type_names(&error.fields().message).into_owned();
        inside.warn_of_caught_refusal(&error);
        let told = [("sqlstate", error.state().as_str().to_owned()), ("sqlerrm", message)];
        for (name, text) in told {
            inside.scope.declare(Variable::plain(name, TypeId::TEXT, Datum::text(text)));
        }
        inside.caught.push(error);
        let flow = Box::pin(self.run_steps(&handler.steps, deadline, inside)).await;
        inside.caught.pop();
        flow
    }

    async fn run_steps(
        &mut self,
        steps: &[Step],
        deadline: Option<Instant>,
        inside: &mut Inside,
    ) -> Result<Flow, Failure> {
        for step in steps {
            let flow = match step {
                Step::If(arms, otherwise) => {
                    let mut chosen = otherwise;
                    for (condition, steps) in arms {
                        if self.holds(condition, inside).await? {
                            chosen = steps;
                            break;
                        }
                    }
                    Box::pin(self.run_steps(chosen, deadline, inside)).await?
                }
                Step::Loop { label, over, steps } => {
                    Box::pin(self.run_loop(label.as_ref(), over, steps, deadline, inside)).await?
                }
                Step::Leave { label, when, again } => match when {
                    Some(when) if !self.holds(when, inside).await? => Flow::On,
                    _ => Flow::Leaves(label.clone(), *again),
                },
                Step::Return(None) => Flow::Returned,
                Step::Return(Some(value)) => {
                    inside.returned = Some(self.returned(value, inside).await?);
                    Flow::Returned
                }
                Step::Block(block) => Box::pin(self.run_block(block, deadline, inside)).await?,
                step => {
                    self.run_step(step, inside).await?;
                    Flow::On
                }
            };
            if flow != Flow::On {
                return Ok(flow);
            }
        }
        Ok(Flow::On)
    }

    async fn run_step(&mut self, step: &Step, inside: &mut Inside) -> Result<(), Failure> {
        match step {
            Step::Sql(text, into) => self.run_sql(text, into.as_ref(), inside).await,
            Step::Perform(text) => {
                self.query(text, 0, inside).await?;
                inside.scope.set_found(inside.answer.count > 0);
                Ok(())
            }
            Step::Execute(dynamic, into) => {
                self.run_dynamic(dynamic, if into.is_some() { 2 } else { 0 }, inside).await?;
                match into {
                    Some(into) => self.keep_row(into, inside).await,
                    None => Ok(()),
                }
            }
            Step::Assign(target, value) => {
                if let ([name], Some(row)) = (target.as_slice(), inside.scope.record(value)) {
                    return Ok(inside.scope.assign_record(name, row)?);
                }
                self.query(&format!("SELECT {value}"), 2, inside).await?;
                let (ty, value) = one_value(inside)?;
                self.assign(target, ty, value, inside).await
            }
            Step::AssignPart => Err(SqlError::unsupported("assignment to part of a variable").into()),
            Step::Raise(raise) => self.raise(raise, inside).await,
            Step::Assert(condition, message) => {
                if self.holds(condition, inside).await? {
                    return Ok(());
                }
                let message = match message {
                    Some(message) => self.texts(message, inside).await?.into_iter().next(),
                    None => None,
                };
                let message = message.unwrap_or_else(|| "assertion failed".to_owned());
                Err(SqlError::new(SqlState::of(b"P0004"), message).into())
            }
            Step::Diagnose(items) => {
                let count = inside.answer.count as i64;
                for (target, item) in items {
                    let (ty, value) = match item.as_str() {
                        "row_count" => (TypeId::INT8, Datum::Int8(count)),
                        "pg_context" => (TypeId::TEXT, Datum::text("PL/pgSQL function inline_code_block")),
                        item => (TypeId::TEXT, Datum::text(told_of_error(inside, item)?)),
                    };
                    self.assign(target, ty.into(), value, inside).await?;
                }
                Ok(())
            }
            _ => Err(SqlError::internal("unexpected control flow statement").into()),
        }
    }

    /// Evaluates the operand of RETURN. A record variable is returned as is.
    async fn returned(&mut self, value: &str, inside: &mut Inside) -> Result<Value, Failure> {
        if !inside.returns {
            let message = "RETURN cannot have a parameter in function returning void";
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message).into());
        }
        if let Some(row) = inside.scope.record(value) {
            return Ok(row);
        }
        self.query(&format!("SELECT {value}"), 2, inside).await?;
        let (ty, value) = one_value(inside)?;
        Ok(Value::Plain(ty, value))
    }

    pub(crate) async fn holds(&mut self, condition: &str, inside: &mut Inside) -> Result<bool, Failure> {
        self.query(&format!("SELECT {condition}"), 1, inside).await?;
        Ok(matches!(inside.answer.rows.first().and_then(|row| row.first()), Some(Datum::Bool(true))))
    }

    /// Returns the values of `SELECT list` as text.
    async fn texts(&mut self, list: &str, inside: &mut Inside) -> Result<Vec<String>, Failure> {
        self.query(&format!("SELECT {list}"), 1, inside).await?;
        Ok(std::mem::take(&mut inside.answer.texts))
    }

    async fn run_loop(
        &mut self,
        label: Option<&String>,
        over: &Over,
        steps: &[Step],
        deadline: Option<Instant>,
        inside: &mut Inside,
    ) -> Result<Flow, Failure> {
        let mark = inside.scope.mark();
        let mut rounds = self.rounds(over, inside).await?;
        let mut any = false;
        let flow = loop {
            if !self.next_round(over, &mut rounds, inside).await? {
                break Flow::On;
            }
            any = true;
            self.breathe(deadline).await?;
            match Box::pin(self.run_steps(steps, deadline, inside)).await? {
                Flow::On => {}
                Flow::Returned => break Flow::Returned,
                Flow::Leaves(wanted, again) if wanted.is_none() || wanted.as_ref() == label => {
                    if !again {
                        break Flow::On;
                    }
                }
                flow => break flow,
            }
        };
        inside.scope.leave(mark);
        if !matches!(over, Over::Nothing | Over::While(_)) {
            inside.scope.set_found(any);
        }
        Ok(flow)
    }

    /// Evaluates a loop's bounds or query before the first iteration.
    async fn rounds(&mut self, over: &Over, inside: &mut Inside) -> Result<Rounds, Failure> {
        Ok(match over {
            Over::Nothing | Over::While(_) => Rounds::Open,
            Over::Numbers { variable, from, to, by, reverse } => {
                let from = self.bound("lower bound", from, inside).await?;
                let to = self.bound("upper bound", to, inside).await?;
                let by = match by {
                    Some(by) => self.bound("BY value", by, inside).await?,
                    None => 1,
                };
                if by <= 0 {
                    let message = "BY value of FOR loop must be greater than zero";
                    return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message).into());
                }
                inside.scope.declare(Variable::plain(variable, TypeId::INT4, Datum::Null));
                Rounds::Numbers { next: from, last: to, by: if *reverse { -by } else { by } }
            }
            Over::Rows(_, query) => {
                self.query(query, usize::MAX, inside).await?;
                Rounds::Rows(std::mem::take(&mut inside.answer.rows).into_iter(), inside.answer.columns.clone())
            }
            Over::Dynamic(_, dynamic) => {
                self.run_dynamic(dynamic, usize::MAX, inside).await?;
                Rounds::Rows(std::mem::take(&mut inside.answer.rows).into_iter(), inside.answer.columns.clone())
            }
            Over::Elements(_, array) => {
                self.query(&format!("SELECT {array}"), 2, inside).await?;
                match one_value(inside)? {
                    (_, Datum::Array(array)) => {
                        let ty = array.element.into();
                        let rows: Vec<_> = array.elements.iter().map(|value| vec![value.clone()]).collect();
                        Rounds::Rows(rows.into_iter(), vec![(String::new(), ty)])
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

    async fn bound(&mut self, what: &str, text: &str, inside: &mut Inside) -> Result<i64, Failure> {
        self.query(&format!("SELECT ({text})::pg_catalog.int4"), 2, inside).await?;
        match one_value(inside)? {
            (_, Datum::Int4(number)) => Ok(number.into()),
            _ => {
                let message = format!("{what} of FOR loop cannot be null");
                Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message).into())
            }
        }
    }

    /// Sets the loop variables for the next iteration. Returns `false` if the loop has ended.
    async fn next_round(&mut self, over: &Over, rounds: &mut Rounds, inside: &mut Inside) -> Result<bool, Failure> {
        match (rounds, over) {
            (_, Over::While(condition)) => self.holds(condition, inside).await,
            (Rounds::Numbers { next, last, by }, Over::Numbers { variable, .. }) => {
                if if *by > 0 { *next > *last } else { *next < *last } {
                    return Ok(false);
                }
                // The body may assign to the variable, but that does not affect the next iteration.
                inside.scope.find(variable)?.value = Value::Plain(TypeId::INT4.into(), Datum::Int4(*next as i32));
                *next += *by;
                Ok(true)
            }
            (Rounds::Rows(rows, columns), over) => {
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
                self.assign_row(targets, columns, Some(row), inside).await?;
                Ok(true)
            }
            _ => Ok(true),
        }
    }

    async fn raise(&mut self, raise: &Raise, inside: &mut Inside) -> Result<(), Failure> {
        let bare = raise.format.is_none() && raise.state.is_none() && raise.options.is_empty();
        if bare {
            return Err(inside.handled()?.clone().into());
        }
        let mut state = raise.state;
        let mut message = match &raise.format {
            Some(format) => {
                let values = match &raise.args {
                    Some(list) => self.texts(list, inside).await?,
                    None => Vec::new(),
                };
                Some(filled(format, &values)?)
            }
            None => None,
        };
        let (mut detail, mut hint) = (None, None);
        for (name, value) in &raise.options {
            let value = self.texts(value, inside).await?.into_iter().next().unwrap_or_default();
            match name.as_str() {
                "message" => message = Some(value),
                "detail" => detail = Some(value),
                "hint" => hint = Some(value),
                "errcode" => {
                    let known = cairn_sql_binder::procedure::condition(&value);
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
                error.fields_mut().routine = Some(inside::RAISE_ROUTINE);
                Err(error.into())
            }
            Some(level) => {
                inside.raise(level, error);
                Ok(())
            }
        }
    }
}

/// The remaining iterations of a loop.
enum Rounds {
    Open,
    Numbers { next: i64, last: i64, by: i64 },
    Rows(std::vec::IntoIter<Vec<Datum>>, Vec<(String, cairn_sql_types::Type)>),
}

/// Returns the value of an expression, whose result must have one column and at most one row.
fn one_value(inside: &mut Inside) -> Result<(cairn_sql_types::Type, Datum), SqlError> {
    let answer = &mut inside.answer;
    if answer.columns.len() != 1 {
        let message = format!("query returned {} columns", answer.columns.len());
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
    }
    if answer.rows.len() > 1 {
        return Err(SqlError::new(SqlState::CARDINALITY_VIOLATION, "query returned more than one row"));
    }
    let value = answer.rows.pop().and_then(|mut row| row.pop()).unwrap_or(Datum::Null);
    Ok((answer.columns[0].1, value))
}

fn told_of_error(inside: &Inside, item: &str) -> Result<String, SqlError> {
    let fields = inside.handled()?.fields();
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
fn filled(format: &str, values: &[String]) -> Result<String, SqlError> {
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
