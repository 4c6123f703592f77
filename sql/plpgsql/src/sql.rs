//! SQL statements in PL/pgSQL. Variables become parameters, and result rows are assigned to variables.

use std::rc::Rc;

use cairn_sql_binder::Binder;
use cairn_sql_binder::Variables;
use cairn_sql_binder::tree::Statement;
use cairn_sql_binder::utility::Utility;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::Formats;
use cairn_sql_exec::client_ref::ClientRef;
use cairn_sql_exec::execute::statements::{Completed, ResultOptions};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::pool_bind;
use cairn_sql_exec::plan::prepare::parameters;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::plan::revalidate::{self, params_of};
use cairn_sql_exec::transaction::in_doubt;
use cairn_sql_parser::parse;
use cairn_sql_parser::plpgsql::{Declaration, Dynamic, Into, Target, VariableType};
use cairn_sql_types::casts::coerce_length;
use cairn_sql_types::large::is_offloaded;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};

use crate::frame::{Frame, ResolvedText};
use crate::interpreter;
use crate::scope::{Value, Variable};

/// Runs SQL that may refer to variables, and stores at most `rows_max` rows.
pub(crate) async fn run_with_variables(
    backend: &mut Backend,
    text: &str,
    rows_max: usize,
    frame: &mut Frame,
) -> Result<(), Failure> {
    if !frame.scope.may_be_referenced(text) {
        return run_nested_sql(backend, text, &[], &[], rows_max, frame).await;
    }
    let variables = frame.scope.visible_variables();
    let version = backend.catalog_version();
    let known = frame
        .texts
        .get(text)
        .filter(|known| known.version == version && known.variables.has_same_declarations(&variables));
    let found = match known {
        Some(found) => found.clone(),
        None => {
            in_doubt::wait_for_in_doubt_ddl(backend, backend.statement_deadline()).await?;
            let found = Rc::new(resolve_variables(backend, text, variables, version)?);
            frame.texts.insert(text.to_owned(), found.clone());
            found
        }
    };
    let types = found.variables.types();
    let types: Vec<TypeId> = found.used.iter().map(|at| types[*at]).collect();
    let values = frame.scope.values(&found.used);
    run_nested_sql(backend, &found.text, &types, &values, rows_max, frame).await
}

/// Resolves which names in a text refer to variables.
fn resolve_variables(
    backend: &Backend,
    text: &str,
    variables: Variables,
    version: u64,
) -> Result<ResolvedText, SqlError> {
    let types = variables.types();
    for statement in &parse(text).map_err(without_position)? {
        let (catalog, settings) = (backend.catalog(), backend.bind_settings());
        let params = parameters(&types);
        let bound = backend.with_fold_context(|context| {
            Binder::new(&catalog, &settings, context, params).closed().with_variables(&variables).bind(statement)
        });
        bound.map_err(|error| match is_offloaded(&error) {
            true => SqlError::unsupported("reading files in a PL/pgSQL statement that uses variables"),
            false => without_position(error),
        })?;
    }
    let (text, used) = variables.as_parameters(text);
    Ok(ResolvedText { variables, version, text, used })
}

/// Runs statements with these parameters.
pub(crate) async fn run_nested_sql(
    backend: &mut Backend,
    text: &str,
    types: &[TypeId],
    values: &[Datum],
    rows_max: usize,
    frame: &mut Frame,
) -> Result<(), Failure> {
    if !types.is_empty() {
        let prepared = pool_bind::prepare_async(backend, text, types).await.map_err(without_position)?;
        return run_nested_statement(backend, prepared, values, rows_max, frame).await;
    }
    for statement in &parse(text).map_err(without_position)? {
        let prepared = pool_bind::bind_simple_async(backend, statement).await.map_err(without_position)?;
        run_nested_statement(backend, prepared, &[], rows_max, frame).await?;
    }
    Ok(())
}

async fn run_nested_statement(
    backend: &mut Backend,
    mut prepared: Rc<Prepared>,
    values: &[Datum],
    rows_max: usize,
    frame: &mut Frame,
) -> Result<(), Failure> {
    if let Some(Statement::Utility(utility)) = prepared.statement() {
        check_utility(utility)?;
    }
    let formats = Formats::default();
    let options = ResultOptions { formats: &formats, rows_max: None, describe: false, alone: false };
    let done = loop {
        frame.begin(prepared.columns().unwrap_or_default(), rows_max);
        match backend.dispatcher.run_statement(backend, prepared.clone(), values, options, ClientRef::new(frame)).await
        {
            Ok(done) => break done,
            Err(failure) if revalidate::is_invalidated_by_ddl(backend, &prepared, &failure).await => {
                prepared = pool_bind::prepare_async(backend, &prepared.text, &params_of(&prepared))
                    .await
                    .map_err(without_position)?;
            }
            Err(Failure::Sql(error)) => return Err(without_position(error).into()),
            Err(failure) => return Err(failure),
        }
    };
    if let Completed::Tag(tag) = done
        && let (_, Some(rows)) = tag.parts()
    {
        frame.result.count = rows as usize;
    }
    Ok(())
}

/// Runs a static SQL statement of the block.
pub(crate) async fn run_static_sql(
    backend: &mut Backend,
    text: &str,
    into: Option<&Into>,
    frame: &mut Frame,
) -> Result<(), Failure> {
    run_with_variables(backend, text, if into.is_some() { 2 } else { 0 }, frame).await?;
    if let Some(into) = into {
        return assign_into(backend, into, frame).await;
    }
    if !frame.result.columns.is_empty() {
        let message = "query has no destination for result data";
        let hint = "If you want to discard the results of a SELECT, use PERFORM instead.";
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).hint(hint).into());
    }
    frame.scope.set_found(frame.result.count > 0);
    Ok(())
}

/// Runs EXECUTE.
pub(crate) async fn run_dynamic_sql(
    backend: &mut Backend,
    dynamic: &Dynamic,
    rows_max: usize,
    frame: &mut Frame,
) -> Result<(), Failure> {
    let (types, values) = match &dynamic.using {
        None => (Vec::new(), Vec::new()),
        Some(list) => {
            run_with_variables(backend, &format!("SELECT {list}"), 1, frame).await?;
            let types = frame.result.columns.iter().map(|(_, ty)| ty.id).collect();
            (types, frame.result.rows.pop().unwrap_or_default())
        }
    };
    run_with_variables(backend, &format!("SELECT {}", dynamic.text), 1, frame).await?;
    let Some([Datum::Text(text), ..]) = frame.result.rows.first().map(Vec::as_slice) else {
        let message = "query string argument of EXECUTE is null";
        return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message).into());
    };
    let text = text.clone();
    run_nested_sql(backend, &text, &types, &values, rows_max, frame).await
}

/// Assigns the first result row to the targets of INTO.
pub(crate) async fn assign_into(backend: &mut Backend, into: &Into, frame: &mut Frame) -> Result<(), Failure> {
    let mut rows = std::mem::take(&mut frame.result.rows).into_iter();
    let (row, more) = (rows.next(), rows.next().is_some());
    if into.strict && row.is_none() {
        return Err(SqlError::new(SqlState::of(b"P0002"), "query returned no rows").into());
    }
    if into.strict && more {
        let hint = "Make sure the query returns a single row, or use LIMIT 1.";
        return Err(SqlError::new(SqlState::of(b"P0003"), "query returned more than one row").hint(hint).into());
    }
    frame.scope.set_found(row.is_some());
    let (columns, count) = (frame.result.columns.clone(), frame.result.count);
    assign_row(backend, &into.targets, &columns, row, frame).await?;
    frame.result.count = count.min(1);
    Ok(())
}

/// Assigns a row's columns to variables, or the whole row to a record. Assigns NULLs if there is no row.
pub(crate) async fn assign_row(
    backend: &mut Backend,
    targets: &[Target],
    columns: &[(String, Type)],
    row: Option<Vec<Datum>>,
    frame: &mut Frame,
) -> Result<(), Failure> {
    let mut values = row.unwrap_or_default().into_iter();
    if let [target] = targets
        && let [name] = target.as_slice()
        && let Value::Row(record) = &mut frame.scope.find(name)?.value
    {
        let field = |(name, ty): &(String, Type)| (name.clone(), *ty, values.next().unwrap_or(Datum::Null));
        record.set_fields(columns.iter().map(field).collect());
        return Ok(());
    }
    for (at, target) in targets.iter().enumerate() {
        let ty = columns.get(at).map_or(Type::plain(TypeId::TEXT), |(_, ty)| *ty);
        let value = values.next().unwrap_or(Datum::Null);
        assign_variable(backend, target, ty, value, frame).await?;
    }
    Ok(())
}

/// Runs `target := value`.
pub(crate) async fn assign_variable(
    backend: &mut Backend,
    target: &Target,
    from: Type,
    value: Datum,
    frame: &mut Frame,
) -> Result<(), Failure> {
    let variable = frame.scope.find(&target[0])?;
    if variable.constant {
        let message = format!("variable \"{}\" is declared CONSTANT", variable.name);
        return Err(SqlError::new(SqlState::of(b"22005"), message).into());
    }
    if variable.not_null && value.is_null() {
        let message = format!("null value cannot be assigned to variable \"{}\" declared NOT NULL", variable.name);
        return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message).into());
    }
    if let ([_], Value::Row(record)) = (target.as_slice(), &mut variable.value)
        && record.set_value(from.id, &value)
    {
        return Ok(());
    }
    let domain = variable.domain.clone();
    let (ty, _) = frame.scope.target_slot(target)?;
    let value = cast_for_assignment(backend, value, from, ty, domain.as_deref(), frame).await?;
    *frame.scope.target_slot(target)?.1 = value;
    Ok(())
}

/// Casts a value to a variable's type.
pub(crate) async fn cast_for_assignment(
    backend: &mut Backend,
    value: Datum,
    from: Type,
    to: Type,
    domain: Option<&str>,
    frame: &mut Frame,
) -> Result<Datum, Failure> {
    let mut value = value;
    if domain.is_some() || (from.id != to.id && !value.is_null()) {
        let name = match domain {
            Some(domain) => domain.to_owned(),
            None => backend.with_eval_context(|context| {
                let name = context.host.reg_out(TypeId::REGTYPE, to.id.0);
                name.ok_or_else(|| SqlError::internal("type of a variable has no name"))
            })?,
        };
        // Preserve the last statement's result, which the caller still needs.
        let result = std::mem::take(&mut frame.result);
        let text = format!("SELECT $1::{name}");
        let done = run_nested_sql(backend, &text, &[from.id], &[value], 1, frame).await;
        let result = std::mem::replace(&mut frame.result, result);
        done?;
        value = result.rows.into_iter().flatten().next().unwrap_or(Datum::Null);
    }
    Ok(coerce_length(value, to, false)?)
}

/// Creates a variable with its initial value.
pub(crate) async fn declare_variable(
    backend: &mut Backend,
    new: &Declaration,
    frame: &mut Frame,
) -> Result<Variable, Failure> {
    let mut variable = match &new.ty {
        VariableType::Record => Variable::new(&new.name, Value::null_row(TypeId::RECORD, [])),
        VariableType::RowOf(table) => {
            run_with_variables(backend, &format!("SELECT * FROM {table} WHERE false"), 0, frame).await?;
            let oid = backend.with_eval_context(|context| context.host.reg_in(TypeId::REGTYPE, table));
            let whole = oid.map_or(TypeId::RECORD, TypeId);
            Variable::new(&new.name, Value::null_row(whole, frame.result.columns.clone()))
        }
        VariableType::Like(name) => {
            let column = name.rsplit_once('.').filter(|_| !frame.scope.may_be_referenced(name));
            let text = match column {
                Some((table, column)) => format!("SELECT {column} FROM {table} WHERE false"),
                None => format!("SELECT {name}"),
            };
            run_with_variables(backend, &text, 0, frame).await?;
            let ty = frame.result.columns.first().map_or(Type::plain(TypeId::TEXT), |(_, ty)| *ty);
            Variable::new(&new.name, Value::Plain(ty, Datum::Null))
        }
        VariableType::Named(text) => {
            run_nested_sql(backend, &format!("SELECT NULL::{text}"), &[], &[], 0, frame).await?;
            let ty = frame.result.columns.first().map_or(Type::plain(TypeId::TEXT), |(_, ty)| *ty);
            if ty.id.is_user_defined() && ty.id.is_record() {
                run_nested_sql(backend, &format!("SELECT (NULL::{text}).*"), &[], &[], 0, frame).await?;
                Variable::new(&new.name, Value::null_row(ty.id, frame.result.columns.clone()))
            } else {
                let mut variable = Variable::new(&new.name, Value::Plain(ty, Datum::Null));
                let oid = backend.with_eval_context(|context| context.host.reg_in(TypeId::REGTYPE, text));
                variable.domain = oid.is_ok_and(|oid| TypeId(oid).is_domain()).then(|| text.clone());
                variable
            }
        }
    };
    if let Some(value) = &new.value {
        run_with_variables(backend, &format!("SELECT {value}"), 2, frame).await?;
        let (from, value) = interpreter::one_value(frame)?;
        let Value::Plain(ty, _) = variable.value else {
            return Err(SqlError::unsupported("an initial value for a record variable").into());
        };
        if new.not_null && value.is_null() {
            let message = format!("null value cannot be assigned to variable \"{}\" declared NOT NULL", new.name);
            return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message).into());
        }
        let value = cast_for_assignment(backend, value, from, ty, variable.domain.as_deref(), frame).await?;
        variable.value = Value::Plain(ty, value);
    }
    (variable.constant, variable.not_null) = (new.constant, new.not_null);
    Ok(variable)
}

/// Rejects transaction control and COPY inside a block.
fn check_utility(utility: &Utility) -> Result<(), SqlError> {
    match utility {
        Utility::Begin { .. }
        | Utility::Commit { .. }
        | Utility::Rollback { .. }
        | Utility::Savepoint(_)
        | Utility::RollbackTo(_)
        | Utility::Release(_) => Err(SqlError::unsupported("transaction control in PL/pgSQL")),
        Utility::Copy(_) => Err(SqlError::unsupported("COPY in PL/pgSQL")),
        _ => Ok(()),
    }
}

/// Clears the error position, which refers to the nested statement and not to the client's text.
fn without_position(mut error: SqlError) -> SqlError {
    error.fields_mut().position = None;
    error
}
