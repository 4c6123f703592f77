//! Calls of user-defined functions, procedures and aggregates.
//!
//! [`resolve`] selects the overload. A call of a SQL function is replaced with the function's body where that gives
//! the same result ([`inline`]). Any other call becomes a `procedure::CALL` node, which the session executes. The
//! statements of a SQL function that is executed in this way are bound by [`body`].

pub(super) mod aggregate;
pub(super) mod body;
pub(super) mod inline;
pub(crate) mod pure_query;
pub(super) mod query_arguments;
pub(super) mod resolve;
pub(super) mod result;

use std::sync::Arc;

use cairn_sql_catalog::routine::{Language, Routine, parse_stored_qualifier};
use cairn_sql_catalog::schema::Oid;
use cairn_sql_types::functions::procedure;
use cairn_sql_types::user::Attribute;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId, aggregates, functions};

use self::resolve::{Resolution, ResolvedRoutine, resolve_routine};
use self::result::{result_type, returns_row};
use super::expr::call::{bind_builtin_call, bind_plain_call, check_set_returning_allowed, is_plain_builtin_call};
use super::expr::immutable::{is_immutable, is_mutable_node};
use super::namespace::find_schema;
use super::plpgsql::pure::bind_pure_call;
use super::{BindSettings, Binder, Clause, bind_statement, error_at};
use crate::tree::{Expr, OutputColumn, RelId, Statement};
use crate::utility::ProcedureCall;
use cairn_sql_parser::ParsedStatement;
use cairn_sql_parser::ast::walk::queries;
use cairn_sql_parser::ast::{Call, ObjectName};
use cairn_sql_parser::lexer::token::Pos;

/// The binder's state for user-defined routines.
#[derive(Default)]
pub(super) struct RoutineState {
    /// The SQL routine whose statement is being bound. Its input parameters are the statement's parameters.
    body_of: Option<Arc<Routine>>,
    /// The functions that are being inlined, to detect recursion.
    inlining: Vec<u32>,
    /// The number of calls that have been inlined within the outermost of those functions.
    nested_calls: usize,
    /// Whether a function has been inlined.
    has_inlined: bool,
    /// Whether a query matches expressions with each other, for grouping or DISTINCT.
    pub(super) matches_expressions: bool,
    /// Whether calls stay as they are written, except in stored expressions.
    keeps_calls: bool,
    /// Whether a past query is being bound, in which even a VOLATILE function sees no changes.
    pub(super) reads_past: bool,
    /// Whether a stored expression is being bound.
    in_stored_expression: bool,
    /// The columns of the `record` types that only this statement knows.
    row_types: Vec<Vec<Attribute>>,
}

impl Binder<'_> {
    /// Runs `bind` for the stored text of a default, a check or another expression. Such text refers to user-defined
    /// functions by OID, so any other name is that of a built-in function.
    pub(super) fn in_stored_expression<T>(&mut self, bind: impl FnOnce(&mut Self) -> T) -> T {
        let outer = std::mem::replace(&mut self.routines.in_stored_expression, true);
        let enclosing = (self.view_edits.take(), self.variables.take());
        let result = bind(self);
        (self.view_edits, self.variables) = enclosing;
        self.routines.in_stored_expression = outer;
        result
    }

    /// Returns whether the names in the text being bound were resolved when it was stored. An unqualified name of a
    /// built-in object then means that object, whatever the search path has.
    pub(super) fn is_stored_text(&self) -> bool {
        let routine = match self.parameter_level {
            Some(_) => self.routines.inlining.last().and_then(|oid| self.catalog.routine(Oid(*oid))),
            None if self.routines.in_stored_expression || self.view_bindings.is_some() => return true,
            None => self.routines.body_of.as_ref(),
        };
        routine.is_some_and(|routine| routine.standard_body.is_some())
    }

    /// Returns whether a stored expression is being bound, or the body of a routine that one calls.
    fn is_in_definition(&self) -> bool {
        self.routines.in_stored_expression || self.pure_nesting.is_for_definition()
    }

    /// Returns the schemas of the functions that are being inlined into a definition. They end the search path.
    pub(super) fn inlined_schemas(&self) -> impl Iterator<Item = Oid> {
        let inlined = self.routines.inlining.iter().rev().filter(|_| self.is_in_definition());
        inlined.filter_map(|oid| Some(Oid(self.catalog.routine(Oid(*oid))?.schema)))
    }

    /// Returns whether the text being bound is only checked or stored, so that its calls are never executed.
    pub(super) fn is_validating(&self) -> bool {
        !self.folding || self.view_edits.is_some() || self.is_unchecked()
    }
}

/// Binds a whole statement.
///
/// The rules for grouping and DISTINCT apply to calls as they are written, not to inlined bodies. A statement that has
/// both is therefore bound again without inlining, and that decides whether it is valid.
pub(super) fn bind_top_statement(binder: &mut Binder<'_>, statement: &ParsedStatement) -> Result<Statement, SqlError> {
    let is_result = body::enter_body(binder, &statement.source)?;
    let (flags, notices) = (binder.flags, binder.notices.len());
    let is_mismatch =
        |error: &SqlError| [SqlState::GROUPING_ERROR, SqlState::INVALID_COLUMN_REFERENCE].contains(&error.state());
    let mut tree = bind_statement(binder, &statement.tree);
    // An inlined body would keep the role, the search path and the subquery results from before a `set_config` call.
    let changes_settings =
        binder.flags.acts && binder.routines.has_inlined && tree.as_mut().is_ok_and(|tree| tree.changes_settings());
    let needs_check = match &tree {
        Ok(tree) => binder.routines.matches_expressions && !matches!(tree, Statement::Ddl(_)),
        Err(error) => is_mismatch(error),
    };
    if (needs_check || changes_settings) && binder.routines.has_inlined {
        let inlined = (std::mem::replace(&mut binder.flags, flags), std::mem::take(&mut binder.tables));
        binder.notices.truncate(notices);
        binder.routines.keeps_calls = true;
        let written = bind_statement(binder, &statement.tree);
        binder.routines.keeps_calls = false;
        if changes_settings || tree.is_err() || written.as_ref().is_err_and(is_mismatch) {
            tree = written;
        } else {
            (binder.flags, binder.tables) = inlined;
        }
    }
    if is_result { body::return_result(binder, tree?) } else { tree }
}

/// Returns whether a call of this name can be that of a built-in function, or a cast in functional notation.
pub(super) fn is_builtin_name(name: &str) -> bool {
    let json = name.strip_prefix("json_").or_else(|| name.strip_prefix("jsonb_"));
    !functions::by_name(name).is_empty()
        || !aggregates::by_name(name).is_empty()
        || TypeId::by_internal_name(name).is_some()
        || matches!(json, Some("to_record" | "to_recordset" | "populate_recordset"))
        || name == "pg_collation_for"
}

/// Returns whether only an extension that was not created has functions of this name.
fn lacks_extension(binder: &Binder<'_>, name: &str) -> bool {
    let overloads = functions::by_name(name);
    !overloads.is_empty()
        && overloads.iter().all(|own| !binder.catalog.has_extension(cairn_sql_types::extension::of_number(own.oid)))
}

/// Returns the user-defined routines of this name in the named schema, or in all schemas of the search path.
pub(super) fn find_routines(binder: &Binder<'_>, name: &ObjectName) -> Vec<Arc<Routine>> {
    if binder.catalog.routines().next().is_none()
        && cairn_sql_catalog::sql_defined::routines_named(name.last()).is_empty()
    {
        return Vec::new();
    }
    // A function that is created later must not capture a stored call of a built-in one.
    let is_stored_text = binder.is_stored_text();
    let path: Vec<Oid> = match name.parts.as_slice() {
        [qualifier, _] if let Some(oid) = parse_stored_qualifier(&qualifier.text) => {
            return binder.catalog.routine(oid).into_iter().cloned().collect();
        }
        [.., schema, _] => find_schema(binder, &schema.text)
            .filter(|schema| !is_stored_text || !super::expr::call::is_builtin_in_schema(binder, name.last(), *schema))
            .into_iter()
            .collect(),
        _ if is_stored_text && is_builtin_name(name.last()) && !lacks_extension(binder, name.last()) => Vec::new(),
        _ => binder.search_path().into_iter().filter(|schema| !schema.is_temporary_schema()).collect(),
    };
    let distinct = path.iter().enumerate().filter(|(at, schema)| !path[..*at].contains(*schema));
    distinct.flat_map(|(_, schema)| binder.catalog.routines_named(*schema, name.last()).cloned()).collect()
}

/// Binds a call in an expression. Returns `None` if no user-defined routine has this name.
pub(super) fn bind_routine_call(binder: &mut Binder<'_>, call: &Call, pos: Pos) -> Result<Option<Expr>, SqlError> {
    let Some(resolution) = resolve_routine(binder, call, false, pos)? else { return Ok(None) };
    let value = match resolution {
        Resolution::BuiltIn(args) if is_plain_builtin_call(call) => {
            bind_plain_call(binder, call, call.name.last(), args, pos)?
        }
        Resolution::BuiltIn(_) => bind_builtin_call(binder, call, pos)?,
        Resolution::Aggregate(overload) => aggregate::bind_user_aggregate(binder, call, &overload, pos)?,
        Resolution::Routine(resolved) => {
            if resolved.routine.set {
                check_set_returning_allowed(binder, pos)?;
            }
            let has_columns = resolved.routine.outputs().len() > 1 && binder.folding;
            let value = make_function_call(binder, resolved)?;
            if has_columns { super::expr::field_names::with_field_names(binder, value)? } else { value }
        }
    };
    Ok(Some(value))
}

/// Builds the expression for a resolved call of a function.
pub(super) fn make_function_call(binder: &mut Binder<'_>, resolved: ResolvedRoutine) -> Result<Expr, SqlError> {
    // As in PostgreSQL, the other arguments are then not evaluated either.
    let has_null = resolved.args.iter().any(|arg| matches!(arg, Expr::Const(Datum::Null, _)));
    if has_null && resolved.routine.strict && !resolved.routine.set && !binder.is_validating() {
        return Ok(Expr::Const(Datum::Null, result_type(binder, &resolved.routine)?));
    }
    if binder.access.is_action {
        return make_call(binder, &resolved.routine, resolved.args);
    }
    let inlined = inline::inline_scalar(binder, &resolved)?;
    let needs_query = inlined.as_ref().is_none_or(|value| value.any(Expr::is_subquery));
    let direct = needs_query.then(|| pure_query::bind_query_call(binder, &resolved.routine, &resolved.args)).flatten();
    if let Some(value) = direct.or(inlined) {
        return Ok(value);
    }
    match resolved.routine.language {
        Language::Sql | Language::Wasm | Language::Plugin => make_call(binder, &resolved.routine, resolved.args),
        Language::Plpgsql => make_plpgsql_call(binder, &resolved.routine, resolved.args),
    }
}

/// Builds a call of a PL/pgSQL function. The executors call a pure function directly.
fn make_plpgsql_call(binder: &mut Binder<'_>, routine: &Routine, args: Vec<Expr>) -> Result<Expr, SqlError> {
    if !binder.is_validating() {
        let ty = result_type(binder, routine)?;
        let value_type = if routine.set { array_of(TypeId::RECORD)? } else { ty };
        if let Some(call) = bind_pure_call(binder, routine, &args, value_type) {
            return Ok(if routine.set { unnest_result(routine, call, ty) } else { call });
        }
    }
    make_call(binder, routine, args)
}

/// Builds a call that the session executes. The polymorphic types of `routine` are resolved.
fn make_call(binder: &mut Binder<'_>, routine: &Routine, args: Vec<Expr>) -> Result<Expr, SqlError> {
    let function = match routine.volatility {
        'i' => &procedure::CALL_IMMUTABLE,
        's' => &procedure::CALL_STABLE,
        _ => &procedure::CALL,
    };
    binder.record_volatility(function.volatility);
    let oid = Expr::Const(Datum::Oid(routine.oid), Type::plain(TypeId::OID));
    let mut args: Vec<Expr> = std::iter::once(oid).chain(args).collect();
    if !binder.is_validating() {
        (binder.flags.on_core, binder.flags.procedures, binder.flags.read_only) = (true, true, false);
        if binder.catalog.routine(routine.oid()).is_some_and(|declared| declared.is_polymorphic()) {
            args.push(types_constant(routine.signature())?);
        }
        args.extend(routine.input_collation.map(|oid| Expr::Const(Datum::Oid(oid), Type::plain(TypeId::OID))));
    }
    let ty = result_type(binder, routine)?;
    let role = binder.definer();
    if !routine.set {
        return Ok(crate::run_as::call(function, args, ty, role));
    }
    Ok(unnest_result(routine, crate::run_as::call(function, args, array_of(TypeId::RECORD)?, role), ty))
}

/// Turns the array that a set-returning routine returns into a set of type `ty`.
fn unnest_result(routine: &Routine, rows: Expr, ty: Type) -> Expr {
    // PL/pgSQL also returns the values of a domain over a composite type as rows.
    let has_rows = returns_row(routine) || routine.language == Language::Plpgsql && ty.id.is_record();
    let function = if has_rows { &procedure::RESULT_ROWS } else { &procedure::RESULT_VALUES };
    Expr::SetCall { function, args: vec![rows], ty }
}

fn array_of(element: TypeId) -> Result<Type, SqlError> {
    element.array().map(Type::plain).ok_or_else(|| {
        let message = format!("could not find array type for data type {}", element.sql_name());
        SqlError::new(SqlState::UNDEFINED_OBJECT, message)
    })
}

fn types_constant(types: impl IntoIterator<Item = TypeId>) -> Result<Expr, SqlError> {
    Ok(Expr::Const(procedure::encode_types(types), array_of(TypeId::OID)?))
}

/// Binds CALL.
pub(super) fn bind_procedure_call(binder: &mut Binder<'_>, call: &Call) -> Result<ProcedureCall, SqlError> {
    let pos = call.name.pos();
    let resolution = binder.in_clause(Clause::Call, |binder| resolve_routine(binder, call, true, pos))?;
    let Some(Resolution::Routine(ResolvedRoutine { routine, args, outputs, .. })) = resolution else {
        return Err(SqlError::internal("CALL did not resolve to a procedure"));
    };
    if args.iter().any(|arg| arg.any(Expr::is_subquery)) {
        let mut first = None;
        call.args.iter().for_each(|arg| queries(&arg.value, &mut |query| first = first.or(Some(query.pos))));
        // Point at the opening parenthesis.
        let pos = first.map_or(pos, |first| first.saturating_sub(1));
        return Err(error_at(SqlState::FEATURE_NOT_SUPPORTED, "cannot use subquery in CALL argument", pos));
    }
    binder.flags.read_only = false;
    let column = |field: Attribute| OutputColumn { name: field.name, ty: field.ty, source: None };
    let columns = result::output_fields(binder, &routine)?.into_iter().map(column).collect();
    Ok(ProcedureCall { routine, args, columns, outputs })
}

/// Raises 0A000 if a definition calls a function that cannot be evaluated without running statements. Index keys,
/// generated columns and domain checks are evaluated where a statement cannot be suspended.
pub(super) fn check_synchronous(binder: &Binder<'_>, definition: &Expr, what: &str) -> Result<(), SqlError> {
    let mut calls = Vec::new();
    definition.walk(&mut |part| calls.extend(called_routine(part)));
    for (oid, types) in calls {
        let Some(declared) = binder.catalog.routine(oid) else { continue };
        if bind_as_writer(binder, declared, &types)?.any(Expr::needs_query) {
            return Err(SqlError::unsupported(format!("calling function {} in {what}", declared.name))
                .detail("The function runs SQL statements.")
                .hint("Use a function that computes its result from its arguments alone."));
        }
    }
    Ok(())
}

/// Returns whether a definition is immutable. As in PostgreSQL, a SQL function that is inlined counts as its body,
/// even if it is not declared IMMUTABLE.
pub(super) fn is_immutable_definition(binder: &Binder<'_>, definition: &Expr) -> bool {
    let has_immutable_body = |(oid, types): (Oid, Vec<Type>)| {
        let declared = binder.catalog.routine(oid).filter(|own| own.language == Language::Sql && !own.definer);
        let body = declared.and_then(|own| bind_as_writer(binder, own, &types).ok());
        body.is_some_and(|body| is_immutable(&body) && !body.any(|part| part.needs_query() || part.returns_set()))
    };
    !definition.any(|part| is_mutable_node(part) && !called_routine(part).is_some_and(has_immutable_body))
}

/// Returns the routine and the argument types of a call in a definition.
fn called_routine(node: &Expr) -> Option<(Oid, Vec<Type>)> {
    let Expr::Call { function, args, .. } = node else { return None };
    let [Expr::Const(Datum::Oid(oid), _), args @ ..] = args.as_slice() else { return None };
    procedure::is_call(function.name).then(|| (Oid(*oid), args.iter().map(Expr::ty).collect()))
}

/// Binds a call in a definition as its writers do: with the default settings, whatever their own search path.
fn bind_as_writer(binder: &Binder<'_>, declared: &Routine, types: &[Type]) -> Result<Expr, SqlError> {
    let settings = BindSettings::default();
    let binder = &mut Binder::new(binder.catalog, &settings, binder.context, Vec::new());
    let args = types.iter().enumerate().map(|(at, ty)| Expr::Column(RelId(0), at, *ty)).collect();
    let mut actual = declared.signature();
    actual.iter_mut().zip(types).for_each(|(actual, given)| *actual = given.id);
    let routine = Arc::new(declared.with_input_types(&actual)?);
    let mut resolved = ResolvedRoutine { routine, args, has_volatile_args: false, outputs: Vec::new() };
    resolve::add_trailing_defaults(binder, &mut resolved)?;
    binder.in_stored_expression(|binder| make_function_call(binder, resolved))
}
