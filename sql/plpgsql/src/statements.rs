//! The SQL statements of a body: their cached plans, their parameters, and the destinations of their rows.

use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_binder::plpgsql::{BoundSql, Command, Destination, Op, Query, Shape, VariableId};
use cairn_sql_binder::tree::Statement;
use cairn_sql_binder::utility::{ProcedureCall, Utility};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::command_name::command_name;
use cairn_sql_exec::execute::on_demand::Demand;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::plan::{pool_bind, prepare};
use cairn_sql_exec::transaction::{control, in_doubt};
use cairn_sql_parser::parse;
use cairn_sql_parser::position::strip;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::large::is_offloaded;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};

use crate::cache::{self, Caller};
use crate::interpreter::Driver;
use crate::sql::{self, Nested};

/// EXECUTE parses and binds a longer text on the worker pool, under the role's limits.
const INLINE_TEXT_BYTES_MAX: usize = 128 << 10;

/// A static statement with its plan.
pub(crate) struct CachedStatement {
    sql: BoundSql,
    prepared: Rc<Prepared>,
    /// The shape of its rows.
    shape: Arc<Shape>,
    /// The cursor that WHERE CURRENT OF names.
    cursor: Option<Arc<str>>,
    /// False for DDL and for a statement that reads files, which are bound for one execution.
    is_reusable: bool,
}

/// A statement that is ready to run.
pub(crate) struct Ready {
    pub(crate) prepared: Rc<Prepared>,
    pub(crate) params: Vec<Datum>,
    /// The text of EXECUTE.
    pub(crate) dynamic_text: Option<Arc<str>>,
    /// The shape of the rows of `prepared`, if it is known.
    pub(crate) shape: Option<Arc<Shape>>,
}

impl CachedStatement {
    pub(crate) async fn prepare(
        backend: &mut Backend,
        sql: BoundSql,
        cursor: Option<Arc<str>>,
    ) -> Result<Rc<Self>, SqlError> {
        let (prepared, reads_files) = match prepare::prepare_one(backend, &sql.text, &sql.types) {
            Err(error) if is_offloaded(&error) => {
                (pool_bind::prepare_on_pool(backend, &sql.text, &sql.types).await, true)
            }
            prepared => (prepared, false),
        };
        let prepared = prepared.map_err(strip)?;
        check_parameter_count(&prepared, sql.types.len())?;
        let is_reusable = !reads_files && !matches!(prepared.statement(), Some(Statement::Ddl(_)));
        let shape = Shape::of_columns(prepared.columns().unwrap_or_default());
        Ok(Rc::new(Self { sql, prepared, shape, cursor, is_reusable }))
    }
}

fn check_parameter_count(prepared: &Prepared, given: usize) -> Result<(), SqlError> {
    match prepared.params().len() {
        wanted if wanted > given => {
            Err(SqlError::new(SqlState::UNDEFINED_PARAMETER, format!("there is no parameter ${wanted}")))
        }
        _ => Ok(()),
    }
}

impl Caller {
    /// Returns the CONTEXT line that quotes the statement. An expression has none.
    pub(crate) fn statement_line(&self) -> Option<String> {
        let program = &self.body.program;
        let text = match &program.instructions[self.instruction].op {
            _ if program.signature.shown_name.is_empty() => return None,
            Op::Command(Command::Run(Query::Static(number), _)) => &program.statements[*number].text,
            _ => self.dynamic_text.as_deref()?,
        };
        Some(format!("SQL statement \"{text}\""))
    }
}

impl Driver<'_> {
    #[inline]
    fn ready(&mut self, statement: &CachedStatement) -> Ready {
        let mut params = std::mem::take(&mut self.spare_params);
        params.extend(statement.sql.inputs.iter().map(|input| self.machine.read(*input)));
        Ready { prepared: statement.prepared.clone(), params, dynamic_text: None, shape: Some(statement.shape.clone()) }
    }

    /// Returns the cursor that a static statement names in WHERE CURRENT OF.
    #[inline]
    fn current_cursor(&self, number: usize) -> Result<Option<Arc<str>>, SqlError> {
        let current_of = self.body.program.statements[number].current_of.as_ref();
        current_of.map(|(variable, _)| self.cursor_name(*variable)).transpose()
    }

    /// Returns a static statement, unless it must be bound.
    #[inline]
    fn bound_statement(&self, backend: &Backend, number: usize) -> Result<Option<Rc<CachedStatement>>, SqlError> {
        let (cursor, known) =
            (self.current_cursor(number)?, self.body.just_checked(backend).statements[number].clone());
        Ok(known.filter(|known| self.machine.shapes.satisfy(&known.sql.dependencies) && known.cursor == cursor))
    }

    async fn bind_statement(&self, backend: &mut Backend, number: usize) -> Result<Rc<CachedStatement>, SqlError> {
        let (program, shapes, cursor) = (&self.body.program, &self.machine.shapes, self.current_cursor(number)?);
        let source = &program.statements[number];
        in_doubt::wait_for_in_doubt_ddl(backend, self.deadline).await?;
        let mut text = source.text.clone();
        if let (Some((_, range)), Some(name)) = (&source.current_of, &cursor) {
            text.replace_range(range.clone(), &quote_ident(name));
        }
        let sql = cache::with_binder(backend, program, |binder| binder.statement(&text, source.scope, shapes))?;
        let statement = CachedStatement::prepare(backend, sql, cursor).await?;
        if statement.is_reusable {
            self.body.bound(backend).statements[number] = Some(statement.clone());
        }
        Ok(statement)
    }

    /// Returns the last statement of EXECUTE, after running any earlier ones.
    async fn dynamic_statement(
        &mut self,
        backend: &mut Backend,
        text: VariableId,
        using: &[VariableId],
    ) -> Result<Ready, Failure> {
        let Datum::Text(text) = self.machine.values[text].clone() else {
            let message = "query string argument of EXECUTE is null";
            return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message).into());
        };
        let types: Vec<TypeId> = using.iter().map(|arg| self.machine.shapes.get(*arg).ty.id).collect();
        let params: Vec<Datum> = using.iter().map(|arg| self.machine.values[*arg].clone()).collect();
        let mut last = None;
        let source = prepare::normalize_escapes(backend, &text).map_err(strip)?;
        let statements = match text.len() > INLINE_TEXT_BYTES_MAX {
            true => Box::pin(pool_bind::parse_on_pool(backend, &source)).await,
            false => parse(&source),
        };
        for statement in &statements.map_err(strip)? {
            if let Some(earlier) = last.take() {
                self.execute(backend, earlier, 0, None).await?;
                backend.yield_and_check(self.deadline).await?;
            }
            let prepared = match types.is_empty() {
                _ if statement.text().len() > INLINE_TEXT_BYTES_MAX => {
                    pool_bind::prepare_on_pool(backend, statement.text(), &types).await
                }
                true => pool_bind::bind_simple_async(backend, statement).await,
                false => pool_bind::prepare_async(backend, statement.text(), &types).await,
            };
            let prepared = prepared.map_err(strip)?;
            check_parameter_count(&prepared, types.len())?;
            last = Some(Ready { prepared, params: params.clone(), dynamic_text: Some(text.clone()), shape: None });
        }
        let empty = || Rc::new(Prepared::new("".into(), None, 0));
        Ok(last.unwrap_or_else(|| Ready { prepared: empty(), params, dynamic_text: Some(text), shape: None }))
    }

    /// Runs a statement and stores at most `rows_max` of its rows in the frame. Returns their shape, or `None` if the
    /// statement does not return rows.
    #[inline]
    pub(crate) async fn execute(
        &mut self,
        backend: &mut Backend,
        ready: Ready,
        rows_max: usize,
        demand: Option<Demand>,
    ) -> Result<Option<Arc<Shape>>, Failure> {
        let Ready { prepared, mut params, dynamic_text, shape } = ready;
        let is_dynamic = dynamic_text.is_some();
        let caller = Caller { body: self.body.clone(), instruction: self.machine.position(), dynamic_text };
        // A nested CALL or DO may commit if this body may, so it must not see a transaction block.
        let alone = self.may_commit
            && self.machine.handler_depth() == 0
            && !is_dynamic
            && matches!(prepared.statement(), Some(Statement::Utility(utility)) if runs_body(utility));
        if alone {
            Box::pin(self.complete_loops(backend)).await?;
        }
        let checked = self.check_allowed(&prepared, is_dynamic);
        self.routines.callers.borrow_mut().push(caller);
        control::leave_implicit_block(backend, alone);
        let done = match checked {
            Ok(()) => {
                sql::run_nested(
                    backend,
                    Nested { prepared: &prepared, params: &params, rows_max, counts_all: is_dynamic, demand, alone },
                    self.frame,
                )
                .await
            }
            Err(error) => Err(error.into()),
        };
        if alone {
            control::enter_implicit_block(backend);
        }
        params.clear();
        self.spare_params = params;
        self.routines.until_check.set(0);
        let caller = self.routines.callers.borrow_mut().pop();
        match done {
            Ok(()) => {}
            Err(Failure::Sql(error)) => {
                let line = caller.and_then(|caller| caller.statement_line());
                return Err(line.into_iter().fold(error, |error, line| error.within(|| line)).into());
            }
            Err(failure) => return Err(failure),
        }
        Ok(match (&self.frame.result.columns, prepared.columns()) {
            (Some(described), _) => Some(Shape::of_columns(described)),
            (None, Some(columns)) => Some(shape.unwrap_or_else(|| Shape::of_columns(columns))),
            (None, None) => None,
        })
    }

    /// Rejects transaction control and COPY, and changes in a STABLE or IMMUTABLE function.
    fn check_allowed(&self, prepared: &Prepared, is_dynamic: bool) -> Result<(), SqlError> {
        let refuse = |message: &str| Err(SqlError::unsupported_message(message));
        let Some(statement) = prepared.statement() else { return Ok(()) };
        let Statement::Utility(utility) = statement else {
            let changes = !matches!(statement, Statement::Query(_)) || prepared.locks();
            return match self.body.read_only && changes {
                true => refuse(&format!("{} is not allowed in a non-volatile function", command_name(statement))),
                false => Ok(()),
            };
        };
        match &**utility {
            Utility::Begin { .. }
            | Utility::Commit { .. }
            | Utility::Rollback { .. }
            | Utility::PrepareTransaction(_)
            | Utility::Savepoint(_)
            | Utility::RollbackTo(_)
            | Utility::Release(_) => refuse(match is_dynamic {
                true => "EXECUTE of transaction commands is not implemented",
                false => "unsupported transaction command in PL/pgSQL",
            }),
            Utility::Copy(_) => Err(SqlError::unsupported("COPY in PL/pgSQL")),
            Utility::TimeTravel(_) => Err(SqlError::unsupported("time travel in PL/pgSQL")),
            _ => Ok(()),
        }
    }

    /// Evaluates an expression that is not simple.
    pub(crate) async fn evaluate_query(&mut self, backend: &mut Backend, number: usize) -> Result<(), Failure> {
        let (assignment, query) = (self.assignment(backend, number)?, self.body.bound(backend).queries[number].clone());
        let query = query.ok_or_else(|| SqlError::internal("expression has no query"))?;
        self.define_savepoints(backend)?;
        let ready = self.ready(&query);
        let shape = self.execute(backend, ready, 2, None).await?;
        // Concurrent DDL has changed the result type, which the assignment's cast does not expect.
        if shape.is_none_or(|shape| shape.field_types != query.shape.field_types) {
            let message = "could not serialize access due to a concurrent schema change";
            return Err(SqlError::new(SqlState::SERIALIZATION_FAILURE, message).into());
        }
        let rows = &mut self.frame.result.rows;
        if rows.len() > 1 {
            return Err(SqlError::new(SqlState::CARDINALITY_VIOLATION, "query returned more than one row").into());
        }
        let value = rows.pop().and_then(|mut row| row.pop()).unwrap_or(Datum::Null);
        Ok(backend.with_eval_context(|context| self.machine.answer(&assignment, value, context))?)
    }

    /// Runs a statement and passes its rows to their destination.
    pub(crate) async fn run_query(
        &mut self,
        backend: &mut Backend,
        query: &Query,
        destination: &Destination,
    ) -> Result<(), Failure> {
        self.define_savepoints(backend)?;
        let ready = match query {
            Query::Static(number) => {
                let statement = match self.bound_statement(backend, *number)? {
                    Some(statement) => statement,
                    None => Box::pin(self.bind_statement(backend, *number)).await?,
                };
                self.ready(&statement)
            }
            Query::Dynamic(text, using) => Box::pin(self.dynamic_statement(backend, *text, using)).await?,
        };
        let rows_max = match destination {
            Destination::Cursor { variable, scroll, hold } => {
                return Box::pin(self.open_cursor(backend, *variable, ready, *scroll, *hold)).await;
            }
            Destination::Arguments(variable, is_variable) => {
                let prepared = ready.prepared.clone();
                let call = check_call(&prepared, is_variable)?;
                Box::pin(self.execute(backend, ready, 1, None)).await?;
                let row = self.frame.result.rows.pop().unwrap_or_default();
                self.store_arguments(*variable, call, is_variable.len(), row);
                return Ok(());
            }
            Destination::Nothing | Destination::Discard => 0,
            Destination::Row(..) => 2,
            Destination::Rows(_) | Destination::Result => usize::MAX,
        };
        let (prepared, is_static) = (ready.prepared.clone(), matches!(query, Query::Static(_)));
        let is_write =
            matches!(prepared.statement(), Some(Statement::Insert(_) | Statement::Update(_) | Statement::Delete(_)));
        let is_dml = !matches!(prepared.statement(), None | Some(Statement::Ddl(_) | Statement::Utility(_)));
        let demand = match destination {
            // As in PostgreSQL, EXECUTE ... INTO runs its query to the end.
            Destination::Row(_, strict) if is_static => Some(Demand::AtMost(1 + usize::from(*strict))),
            Destination::Rows(_) => Some(Demand::Batch(self.batch_rows(true))),
            _ => None,
        };
        let shape = self.execute(backend, ready, rows_max, demand).await?;
        let (rows, mut count) = (&mut self.frame.result.rows, self.frame.result.count);
        if is_static && is_dml && !matches!(destination, Destination::Rows(_))
            || matches!(destination, Destination::Result)
        {
            self.machine.values[self.body.program.found] = Datum::Bool(count > 0);
        }
        match (destination, shape) {
            (Destination::Nothing, Some(_)) => {
                let error = SqlError::new(SqlState::SYNTAX_ERROR, "query has no destination for result data");
                let hint = "If you want to discard the results of a SELECT, use PERFORM instead.";
                return Err(if prepared.query().is_some() { error.hint(hint) } else { error }.into());
            }
            (
                Destination::Nothing | Destination::Discard | Destination::Cursor { .. } | Destination::Arguments(..),
                _,
            ) => {}
            (Destination::Row(..), None) => {
                return Err(
                    SqlError::new(SqlState::SYNTAX_ERROR, "INTO used with a command that cannot return data").into()
                );
            }
            (Destination::Row(row, strict), Some(shape)) => {
                check_row_count(rows.len(), *strict, is_static, is_write)?;
                count = if is_static { count.min(1) } else { count };
                let first = rows.drain(..).next();
                self.store_row(*row, first, &shape);
            }
            (Destination::Rows(_) | Destination::Result, None) => return Err(no_rows_error(&prepared).into()),
            (Destination::Rows(array), Some(shape)) => {
                let rows = std::mem::take(rows);
                self.open_loop(*array, rows, shape);
                return Ok(());
            }
            (Destination::Result, Some(shape)) => {
                let rows = std::mem::take(rows);
                check_result_structure(&shape, &self.body.shapes[self.body.program.result], self.output_types())?;
                self.machine.rows.extend(rows.into_iter().map(|row| Datum::record(shape.field_types.clone(), row)));
            }
        }
        self.machine.values[self.body.program.row_count] = Datum::Int8(count as i64);
        Ok(())
    }

    /// Stores a result row, or a row of NULLs if there is none.
    pub(crate) fn store_row(&mut self, variable: VariableId, row: Option<Vec<Datum>>, shape: &Arc<Shape>) {
        let mut fields = row.unwrap_or_else(|| vec![Datum::Null; shape.fields.len()]);
        self.machine.store_row(variable, &mut fields, shape);
        self.frame.spare_row = fields;
    }

    fn output_types(&self) -> Vec<TypeId> {
        self.body.program.signature.outputs.iter().map(|output| self.body.shapes[*output].ty.id).collect()
    }

    /// Spreads the result of CALL over the positions of its output arguments.
    fn store_arguments(&mut self, variable: VariableId, call: &ProcedureCall, count: usize, row: Vec<Datum>) {
        let (mut types, mut values) = (vec![Type::plain(TypeId::VOID); count], vec![Datum::Null; count]);
        for ((position, column), value) in call.outputs.iter().zip(&call.columns).zip(row) {
            if let Some(at) = position.filter(|at| *at < count) {
                (types[at], values[at]) = (column.ty, value);
            }
        }
        self.store_row(variable, Some(values), &Shape::of_types(types.into_iter()));
    }
}

/// Returns whether the statement is DO or CALL.
fn runs_body(utility: &Utility) -> bool {
    matches!(utility, Utility::Call(_)) || matches!(utility, Utility::Do(block) if block.tag.is_none())
}

/// Returns the bound CALL, after checking that each output argument is a variable.
fn check_call<'p>(prepared: &'p Prepared, is_variable: &[bool]) -> Result<&'p ProcedureCall, SqlError> {
    let call = match prepared.statement() {
        Some(Statement::Utility(utility)) if let Utility::Call(call) = &**utility => call,
        _ => return Err(SqlError::internal("statement is not a CALL")),
    };
    let is_writable = |position: &Option<usize>| position.is_some_and(|at| is_variable.get(at) == Some(&true));
    let parameters = call.routine.parameters.iter().enumerate().filter(|(_, parameter)| parameter.is_output());
    let Some(((at, parameter), _)) = parameters.zip(&call.outputs).find(|(_, position)| !is_writable(position)) else {
        return Ok(call);
    };
    let name = if parameter.name.is_empty() { (at + 1).to_string() } else { format!("\"{}\"", parameter.name) };
    let message =
        format!("procedure parameter {name} is an output parameter but corresponding argument is not writable");
    Err(SqlError::new(SqlState::SYNTAX_ERROR, message))
}

/// Returns the error for a statement without a result that is used as a cursor.
pub(crate) fn no_rows_error(prepared: &Prepared) -> SqlError {
    let command = prepared.text.split_whitespace().next().unwrap_or("empty").to_uppercase();
    SqlError::new(SqlState::of(b"42P11"), format!("cannot open {command} query as cursor"))
}

/// Checks the number of rows for INTO. A static write must not return several rows even without STRICT.
fn check_row_count(rows: usize, strict: bool, is_static: bool, is_write: bool) -> Result<(), SqlError> {
    match rows {
        0 if strict => Err(SqlError::new(SqlState::of(b"P0002"), "query returned no rows")),
        2.. if strict || is_static && is_write => {
            let error = SqlError::new(SqlState::of(b"P0003"), "query returned more than one row");
            Err(if is_static { error.hint("Make sure the query returns a single row, or use LIMIT 1.") } else { error })
        }
        _ => Ok(()),
    }
}

/// Fails with 42804 unless the columns of RETURN QUERY have exactly the types of the function's result. The caller
/// checks the rows of a function that returns `SETOF record`.
fn check_result_structure(given: &Shape, result: &Shape, outputs: Vec<TypeId>) -> Result<(), SqlError> {
    let wanted = match result.ty.id {
        TypeId::RECORD if outputs.is_empty() => return Ok(()),
        TypeId::RECORD => outputs,
        row if row.is_record() => result.field_types.to_vec(),
        scalar => vec![scalar],
    };
    let given = &given.field_types;
    let detail = match given.iter().zip(&wanted).position(|(given, wanted)| given != wanted) {
        Some(at) => {
            let (given, wanted) = (given[at].sql_name(), wanted[at].sql_name());
            format!("Returned type {given} does not match expected type {wanted} in column {}.", at + 1)
        }
        None if given.len() == wanted.len() => return Ok(()),
        None => {
            let (given, wanted) = (given.len(), wanted.len());
            format!("Number of returned columns ({given}) does not match expected column count ({wanted}).")
        }
    };
    Err(SqlError::new(SqlState::DATATYPE_MISMATCH, "structure of query does not match function result type")
        .detail(detail))
}
