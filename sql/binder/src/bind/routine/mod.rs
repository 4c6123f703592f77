//! Calls of user-defined functions. A SQL function is inlined; a PL/pgSQL function becomes a call that the session
//! executes.
//!
//! ```text
//!   CREATE FUNCTION net(gross numeric) ... 'SELECT gross / 1.19'
//!   SELECT net(price) FROM item          ->   SELECT price / 1.19 FROM item
//!
//!   CREATE FUNCTION items(o int) RETURNS SETOF item ... 'SELECT * FROM item WHERE order_no = o'
//!   SELECT * FROM t, items(t.id) i       ->   SELECT * FROM t, LATERAL (SELECT * FROM item WHERE order_no = t.id) i
//! ```
//! An inlined body sees its parameters as columns of a relation named after the function. It cannot see the calling
//! query.

pub(super) mod effects;
mod strict;

use std::sync::Arc;

use cairn_sql_catalog::comment::class;
use cairn_sql_catalog::routine::{Language, Routine};
use cairn_sql_catalog::schema::Oid;
use cairn_sql_types::functions::{procedure, quote_ident};
use cairn_sql_types::kernel::{CastContext, Volatility};
use cairn_sql_types::resolve::{call_signature, coercion, consistent, is_polymorphic, substitute};
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};

use self::strict::{add_null_guard, with_effect_once};
use super::access::check_execute;
use super::expr::bind_expr;
use super::expr::call::reject_aggregate_syntax;
use super::expr::coerce::{LocatedExpr, coerce_implicit, try_coerce};
use super::expr::user_types::add_domain_check;
use super::from::{make_scope_item, with_siblings};
use super::namespace::find_schema;
use super::query::{QueryMode, bind_subquery};
use super::scope::{FoundColumn, Level, ScopeColumn, ScopeItem, record_column_use};
use super::types::{base_type, get_user_type, resolve_type};
use super::{Binder, Clause, error_at, type_name};
use crate::tree::{Expr, FromItem, OutputColumn, Query as Bound, Subquery, Target};
use cairn_sql_parser::ast::{
    self, Body, Call, Distinct, ExprKind, FunctionRef, ObjectName, Query, Statement, TableRef,
};
use cairn_sql_parser::grammar::parse_statements;
use cairn_sql_parser::lexer::token::Pos;

/// A result column of a function: its name, if any, and its type.
pub(crate) type ResultColumn = (Option<Arc<str>>, Type);

/// The parsed body of a SQL function.
pub(crate) struct FunctionBody {
    pub(crate) query: Query,
    pub(crate) text: Arc<str>,
}

/// Parses a body, which must be a single query. `wrap` may embed its text in another query first.
pub(super) fn parse_body(text: &str, wrap: impl Fn(&str) -> String) -> Result<FunctionBody, SqlError> {
    let whole = cairn_sql_parser::parse(text)?;
    let [only] = whole.as_slice() else {
        let what = if whole.is_empty() {
            "a SQL function with an empty body"
        } else {
            "a SQL function with multiple statements"
        };
        return Err(SqlError::unsupported(what));
    };
    let text: Arc<str> = wrap(only.text().trim().trim_end_matches(';')).into();
    let mut parsed = parse_statements(&text)?;
    match parsed.pop().map(|located| located.statement) {
        Some(Statement::Query(query)) => Ok(FunctionBody { query: *query, text }),
        _ => Err(SqlError::unsupported("a SQL function whose body is not a query")),
    }
}

/// Returns the user-defined functions of this name in the named schema, or in all schemas of the search path.
pub(super) fn find_routines(binder: &Binder<'_>, name: &ObjectName) -> Vec<Arc<Routine>> {
    if binder.catalog.routines().next().is_none() {
        return Vec::new();
    }
    let path = match name.parts.as_slice() {
        [.., schema, _] => find_schema(binder, &schema.text).into_iter().collect(),
        _ => binder.search_path(),
    };
    path.into_iter().flat_map(|schema| binder.catalog.routines_named(schema, name.last()).cloned()).collect()
}

/// Binds a call in an expression. Returns `None` if no user-defined function has this name.
pub(super) fn bind_routine_call(binder: &mut Binder<'_>, call: &Call, pos: Pos) -> Result<Option<Expr>, SqlError> {
    let candidates = find_routines(binder, &call.name);
    if candidates.is_empty() {
        return Ok(None);
    }
    let (routine, args) = resolve_routine(binder, call, &candidates, pos)?;
    if routine.set {
        let error = SqlError::unsupported("a user-defined set-returning function outside FROM");
        return Err(error.at(pos + 1));
    }
    if routine.outputs().len() > 1 || TypeId(routine.result).is_record() {
        let error = SqlError::unsupported("a user-defined row-returning function outside FROM");
        return Err(error.at(pos + 1));
    }
    match routine.language {
        Language::Sql => inline_call(binder, &routine, args).map(Some),
        Language::Plpgsql => make_plpgsql_call(binder, &routine, args).map(Some),
    }
}

/// Builds a call of a PL/pgSQL function, which the session executes.
fn make_plpgsql_call(binder: &mut Binder<'_>, routine: &Routine, args: Vec<Expr>) -> Result<Expr, SqlError> {
    if routine.set || !routine.outputs().is_empty() || TypeId(routine.result).is_record() {
        return Err(SqlError::unsupported("a PL/pgSQL function that returns rows"));
    }
    let (ty, _) = base_type(binder, Type::plain(TypeId(routine.result)))?;
    (binder.flags.on_core, binder.flags.procedures, binder.flags.read_only) = (true, true, false);
    binder.record_volatility(Volatility::Volatile);
    let number = Expr::Const(Datum::Oid(routine.oid), Type::plain(TypeId::OID));
    let args = std::iter::once(number).chain(args).collect();
    Ok(crate::run_as::call(&procedure::CALL, args, ty, binder.definer()))
}

fn inline_call(binder: &mut Binder<'_>, routine: &Routine, args: Vec<Expr>) -> Result<Expr, SqlError> {
    if routine.strict
        && let Some(once) = with_effect_once(binder, &args, |binder, args| inline_body(binder, routine, args))?
    {
        return Ok(once);
    }
    inline_body(binder, routine, args)
}

/// Binds a function's body as an expression, with the arguments substituted for its parameters.
fn inline_body(binder: &mut Binder<'_>, routine: &Routine, args: Vec<Expr>) -> Result<Expr, SqlError> {
    let ty = Type::plain(TypeId(routine.result));
    let (ty, domain) = base_type(binder, ty)?;
    let body = parse_body(&routine.body, str::to_owned)?;
    let null_tests: Vec<Expr> = if routine.strict { args.clone() } else { Vec::new() };
    let value = in_body(binder, routine, args, &body, |binder| {
        let plain = plain_target(&body.query).map(|target| bind_expr(binder, target)).transpose()?;
        let level = binder.level();
        // Aggregates and window functions belong to the body's own query, so it must remain a subquery.
        let alone = level.aggregates.is_empty() && level.windows.is_empty() && level.groupings.is_empty();
        let placed = match plain.filter(|_| alone) {
            Some(placed) => placed,
            None => {
                (level.aggregates, level.windows, level.groupings) = Default::default();
                let first = parse_body(&body.text, |text| format!("SELECT * FROM ({text}) body LIMIT 1"))?;
                let query = if gives_one_row(&body.query) { &body.query } else { &first.query };
                let kind = ExprKind::Scalar(Box::new(query.clone()));
                bind_expr(binder, &ast::Expr { kind, pos: 0 })?
            }
        };
        let from = placed.ty();
        let value = try_coerce(binder, placed, ty, CastContext::Assignment)?;
        value.ok_or_else(|| return_type_mismatch(ty.id, &format!("Actual return type is {}.", type_name(from))))
    })?;
    let value = domain.map_or(value.clone(), |domain| add_domain_check(binder, value, domain));
    add_null_guard(binder, null_tests, value)
}

/// Binds a call in FROM. Returns `None` if no user-defined function has this name.
pub(super) fn bind_routine_item(
    binder: &mut Binder<'_>,
    functions: &[FunctionRef],
    ordinality: bool,
    table: &TableRef,
    visible: &[ScopeItem],
) -> Result<Option<(FromItem, ScopeItem)>, SqlError> {
    let called = |function: &FunctionRef| match &function.call.kind {
        ExprKind::Call(call) => !find_routines(binder, &call.name).is_empty(),
        _ => false,
    };
    if !functions.iter().any(called) {
        return Ok(None);
    }
    let [FunctionRef { call: ast::Expr { kind: ExprKind::Call(call), pos }, columns }] = functions else {
        return Err(SqlError::unsupported("a user-defined function in ROWS FROM with other functions"));
    };
    if ordinality {
        return Err(SqlError::unsupported("WITH ORDINALITY on a user-defined function").at(pos + 1));
    }
    let candidates = find_routines(binder, &call.name);
    let (routine, query) = with_siblings(binder, visible, true, |binder| {
        let (routine, args) =
            binder.in_clause(Clause::FromFunction, |binder| resolve_routine(binder, call, &candidates, *pos))?;
        if routine.language == Language::Plpgsql {
            let call = make_plpgsql_call(binder, &routine, args)?;
            let column = OutputColumn { name: routine.name.as_str().into(), ty: call.ty(), source: None };
            let outer = call.columns();
            let targets = vec![Target { expr: call, hidden: false }];
            return Ok((routine, Subquery { query: Bound::select(Vec::new(), None, targets, vec![column]), outer }));
        }
        let body = parse_body(&routine.body, |text| from_item_text(&routine, text))?;
        let query =
            in_body(binder, &routine, args, &body, |binder| bind_subquery(binder, &body.query, QueryMode::default()))?;
        Ok((routine, query))
    })?;
    let declared = match columns {
        Some(_) if routine.result != TypeId::RECORD.0 || !routine.outputs().is_empty() => {
            let message = "a column definition list is only allowed for functions returning \"record\"";
            return Err(error_at(SqlState::SYNTAX_ERROR, message, *pos));
        }
        Some(columns) => {
            let one = |column: &ast::ColumnDefinition| {
                Ok((Some(Arc::from(&*column.name.text)), resolve_type(binder, &column.ty)?))
            };
            columns.iter().map(one).collect::<Result<Vec<_>, SqlError>>()?
        }
        None => declared_result_columns(binder, &routine)?,
    };
    if declared.is_empty() {
        let message = "a column definition list is required for functions returning \"record\"";
        return Err(error_at(SqlState::SYNTAX_ERROR, message, *pos));
    }
    let name: Arc<str> = routine.name.as_str().into();
    let rel = binder.new_rel();
    let scalar = declared.len() == 1 && declared[0].0.is_none();
    let columns =
        coerce_result_columns(binder, &query.query.columns, &declared, |index, ty| Expr::Column(rel, index, ty))?;
    let columns = columns.into_iter().zip(declared).map(|(expr, (own, _))| ScopeColumn {
        name: own
            .unwrap_or_else(|| table.alias.as_ref().map_or_else(|| name.clone(), |alias| Arc::from(&*alias.name.text))),
        expr,
        source: None,
    });
    let mut scope = make_scope_item(binder, rel, &name, None, columns.collect(), table.alias.as_ref())?;
    scope.scalar_function = scalar;
    let alias = scope.name.clone().unwrap_or(name);
    let lateral = !query.outer.is_empty();
    Ok(Some((FromItem::Subquery { rel, subquery: Box::new(query), lateral, alias }, scope)))
}

/// Returns a function's result columns. A scalar result has no name, and `record` has no columns.
pub(super) fn declared_result_columns(binder: &Binder<'_>, routine: &Routine) -> Result<Vec<ResultColumn>, SqlError> {
    let outputs = routine.outputs();
    let result = TypeId(routine.result);
    if !outputs.is_empty() {
        let one = |own: &&cairn_sql_catalog::routine::Parameter| {
            let name = (!own.name.is_empty()).then(|| Arc::from(own.name.as_str()));
            (name, Type::plain(TypeId(own.ty)))
        };
        let columns = outputs.iter().map(one).enumerate();
        return Ok(columns
            .map(|(at, (name, ty))| (name.or_else(|| Some(format!("column{}", at + 1).into())), ty))
            .collect());
    }
    if result == TypeId::RECORD {
        return Ok(Vec::new());
    }
    if result.is_record() {
        let row = get_user_type(binder, result)?;
        return Ok(row.attributes().unwrap_or_default().iter().map(|own| (Some(own.name.clone()), own.ty)).collect());
    }
    Ok(vec![(None, Type::plain(result))])
}

/// Coerces the body's output columns to the declared ones. Raises 42P13 if they do not match.
pub(super) fn coerce_result_columns(
    binder: &mut Binder<'_>,
    given: &[OutputColumn],
    declared: &[ResultColumn],
    column: impl Fn(usize, Type) -> Expr,
) -> Result<Vec<Expr>, SqlError> {
    let all = if declared.len() == 1 { declared[0].1.id } else { TypeId::RECORD };
    let plain = matches!(declared, [(None, _)]);
    if given.len() != declared.len() && plain {
        return Err(return_type_mismatch(all, "Final statement must return exactly one column."));
    }
    if given.len() != declared.len() {
        let few = if given.len() < declared.len() { "few" } else { "many" };
        return Err(return_type_mismatch(all, &format!("Final statement returns too {few} columns.")));
    }
    let mut columns = Vec::with_capacity(given.len());
    for (at, (own, (_, ty))) in given.iter().zip(declared).enumerate() {
        let (base, domain) = base_type(binder, *ty)?;
        let placed = LocatedExpr { expr: column(at, own.ty), pos: 0 };
        let value = try_coerce(binder, placed, base, CastContext::Assignment)?.ok_or_else(|| {
            let (from, to) = (type_name(own.ty.id), type_name(ty.id));
            if plain {
                return return_type_mismatch(all, &format!("Actual return type is {from}."));
            }
            return_type_mismatch(all, &format!("Final statement returns {from} instead of {to} at column {}.", at + 1))
        })?;
        columns.push(domain.map_or(value.clone(), |domain| add_domain_check(binder, value, domain)));
    }
    Ok(columns)
}

/// Selects the overload for a call. Returns it with its coerced arguments, including defaults.
fn resolve_routine(
    binder: &mut Binder<'_>,
    call: &Call,
    candidates: &[Arc<Routine>],
    pos: Pos,
) -> Result<(Arc<Routine>, Vec<Expr>), SqlError> {
    let name = call.name.last();
    reject_aggregate_syntax(call, name, pos)?;
    if call.over.is_some() {
        let message = format!("OVER specified, but {name} is not a window function nor an aggregate function");
        return Err(error_at(SqlState::WRONG_OBJECT_TYPE, message, pos));
    }
    if !binder.folding && binder.view_edits.is_none() {
        return Err(SqlError::unsupported("a user-defined function in a definition other than a view").at(pos + 1));
    }
    let given = call.args.iter().map(|arg| bind_expr(binder, &arg.value)).collect::<Result<Vec<_>, _>>()?;
    let types: Vec<TypeId> = given.iter().map(LocatedExpr::ty).collect();
    let mut best: Vec<_> = candidates
        .iter()
        .filter_map(|routine| match_arguments(call, &types, routine).map(|(exact, places)| (exact, routine, places)))
        .collect();
    let most = best.iter().map(|(exact, ..)| *exact).max();
    best.retain(|(exact, ..)| Some(*exact) == most);
    let (_, routine, places) = match best.len() {
        1 => best.remove(0),
        0 => {
            let message = format!("function {} does not exist", call_signature(&call.name.display(), &types));
            return Err(error_at(SqlState::UNDEFINED_FUNCTION, message, pos).hint(
                "No function matches the given name and argument types. You might need to add explicit type casts.",
            ));
        }
        _ => {
            let message = format!("function {} is not unique", call_signature(&call.name.display(), &types));
            return Err(error_at(SqlState::AMBIGUOUS_FUNCTION, message, pos)
                .hint("Could not choose a best candidate function. You might need to add explicit type casts."));
        }
    };
    if TypeId(routine.result) == TypeId::TRIGGER {
        let message = "trigger functions can only be called as triggers";
        return Err(SqlError::unsupported_message(message));
    }
    check_execute(binder, routine, name)?;
    let schema = binder.catalog.schema_by_oid(Oid(routine.schema)).map(|schema| schema.name.clone());
    if let (Some(rewrites), [only], Some(schema)) = (&mut binder.view_edits, call.name.parts.as_slice(), schema) {
        rewrites.push((only.pos, only.pos, format!("{}.", quote_ident(&schema))));
    }
    let mut given: Vec<Option<LocatedExpr>> = given.into_iter().map(Some).collect();
    let mut placed = Vec::with_capacity(places.len());
    for (place, own) in places.into_iter().zip(routine.inputs()) {
        placed.push(match place {
            Some(at) => {
                given[at].take().ok_or_else(|| SqlError::internal("argument is matched to more than one parameter"))?
            }
            None => bind_default_argument(binder, own.default.as_deref().unwrap_or("NULL"))?,
        });
    }
    let routine = resolve_polymorphic_types(routine, &placed)?;
    let mut args = Vec::with_capacity(placed.len());
    for (arg, own) in placed.into_iter().zip(routine.inputs()) {
        let (base, domain) = base_type(binder, Type::plain(TypeId(own.ty)))?;
        let value = coerce_implicit(binder, arg, base.id)?;
        args.push(domain.map_or(value.clone(), |domain| add_domain_check(binder, value, domain)));
    }
    Ok((routine, args))
}

fn bind_default_argument(binder: &mut Binder<'_>, text: &str) -> Result<LocatedExpr, SqlError> {
    let body = parse_body(&format!("SELECT {text}"), str::to_owned)?;
    let target =
        plain_target(&body.query).ok_or_else(|| SqlError::internal("parameter default is not a single expression"))?;
    binder.isolated(|binder| bind_expr(binder, target))
}

/// Runs `bind` for a function's body, with its parameters in scope and the calling query hidden.
fn in_body<T>(
    binder: &mut Binder<'_>,
    routine: &Routine,
    args: Vec<Expr>,
    body: &FunctionBody,
    bind: impl FnOnce(&mut Binder<'_>) -> Result<T, SqlError>,
) -> Result<T, SqlError> {
    binder.stack.check()?;
    let is_volatile = |part: &Expr| match part {
        Expr::Call { function, .. } => function.volatility == Volatility::Volatile,
        _ => part.is_subquery(),
    };
    let columns = routine.inputs().zip(args).enumerate();
    let columns: Vec<ScopeColumn> = columns
        .map(|(at, (own, expr))| {
            if expr.any(is_volatile) && max_parameter_uses(&body.text, &own.name, at + 1) > 1 {
                return Err(SqlError::unsupported("a volatile argument that a function uses more than once"));
            }
            Ok(ScopeColumn { name: own.name.as_str().into(), expr, source: None })
        })
        .collect::<Result<_, _>>()?;
    let rel = binder.new_rel();
    let item = make_scope_item(binder, rel, &routine.name.as_str().into(), None, columns, None)?;
    binder.levels.push(Level { items: vec![item], ..Level::default() });
    let parameters = binder.parameter_level.replace(binder.levels.len() - 1);
    let source = std::mem::replace(&mut binder.source, body.text.clone());
    let definer = routine.definer.then(|| binder.catalog.owner(class::FUNCTION, routine.oid()));
    let result = binder.in_function(definer, |binder| {
        let outer = (binder.view_bindings.take(), binder.view_edits.take(), binder.variables.take());
        let result = bind(binder);
        (binder.view_bindings, binder.view_edits, binder.variables) = outer;
        result
    });
    binder.source = source;
    binder.parameter_level = parameters;
    binder.levels.pop();
    result.map_err(|error| {
        let mut error = cairn_sql_parser::position::strip(error);
        error.fields_mut().context.get_or_insert_with(|| format!("SQL function \"{}\" during inlining", routine.name));
        error
    })
}

/// Returns the output columns of a function's body for these arguments.
pub(super) fn body_columns(
    binder: &mut Binder<'_>,
    routine: &Routine,
    args: Vec<Expr>,
) -> Result<Vec<OutputColumn>, SqlError> {
    let body = parse_body(&routine.body, str::to_owned)?;
    let query =
        in_body(binder, routine, args, &body, |binder| bind_subquery(binder, &body.query, QueryMode::default()))?;
    Ok(query.query.columns)
}

/// Resolves `$n` in a SQL function's body. Returns `None` outside a body.
pub(super) fn bind_numbered_argument(binder: &mut Binder<'_>, number: u32, pos: Pos) -> Option<Result<Expr, SqlError>> {
    let level = binder.parameter_level?;
    let column = binder.levels.get(level).and_then(|level| level.items.first()?.columns.get(number as usize - 1));
    let Some(column) = column.cloned() else {
        return Some(Err(error_at(SqlState::of(b"42P02"), format!("there is no parameter ${number}"), pos)));
    };
    record_column_use(binder, &FoundColumn { level, column: column.clone() }, pos);
    Some(Ok(column.expr))
}

/// Returns the function with its polymorphic types resolved for these arguments.
fn resolve_polymorphic_types(routine: &Arc<Routine>, given: &[LocatedExpr]) -> Result<Arc<Routine>, SqlError> {
    let declared = routine.signature();
    if !declared.iter().any(|ty| is_polymorphic(*ty)) {
        return Ok(routine.clone());
    }
    let actual: Vec<TypeId> = given.iter().map(LocatedExpr::ty).collect();
    let resolved = |ty: u32| substitute(&actual, &declared, TypeId(ty)).map(|(_, ty)| ty.0);
    let mut own = (**routine).clone();
    own.result = resolved(own.result)?;
    own.parameters.iter_mut().try_for_each(|own| resolved(own.ty).map(|ty| own.ty = ty))?;
    Ok(Arc::new(own))
}

/// Matches a call's arguments to a function's parameters. Returns the number of exact type matches and each parameter's
/// argument position, or `None` if the function is not a candidate.
fn match_arguments(call: &Call, types: &[TypeId], routine: &Routine) -> Option<(usize, Vec<Option<usize>>)> {
    let inputs: Vec<_> = routine.inputs().collect();
    let mut places = vec![None; inputs.len()];
    let mut exact = 0;
    for (at, (arg, ty)) in call.args.iter().zip(types).enumerate() {
        let place = match &arg.name {
            None => at,
            Some(name) => inputs.iter().position(|own| own.name == *name.text)?,
        };
        let own = inputs.get(place)?;
        if places[place].replace(at).is_some() {
            return None;
        }
        let wanted = TypeId(own.ty);
        exact += usize::from(*ty == wanted);
        if *ty != wanted
            && *ty != TypeId::UNKNOWN
            && !wanted.is_domain()
            && !is_polymorphic(wanted)
            && coercion(*ty, wanted, CastContext::Implicit).is_none()
        {
            return None;
        }
    }
    let declared: Vec<TypeId> = inputs.iter().map(|own| TypeId(own.ty)).collect();
    let of_places: Vec<TypeId> = places.iter().map(|place| place.map_or(TypeId::UNKNOWN, |at| types[at])).collect();
    if !consistent(&of_places, &declared) {
        return None;
    }
    let whole = places.iter().zip(&inputs).all(|(place, own)| place.is_some() || own.default.is_some());
    whole.then_some((exact, places))
}

/// Returns 42P13 `return type mismatch in function declared to return integer`.
fn return_type_mismatch(ty: TypeId, detail: &str) -> SqlError {
    let message = format!("return type mismatch in function declared to return {}", type_name(ty));
    SqlError::new(SqlState::of(b"42P13"), message).detail(detail)
}

/// Returns the expression of a query that is only `SELECT expression`.
fn plain_target(query: &Query) -> Option<&ast::Expr> {
    let Body::Select(select) = &query.body else { return None };
    let bare = query.with.is_none() && query.order_by.is_empty() && query.limit.is_none() && query.offset.is_none();
    let alone =
        select.from.is_empty() && select.filter.is_none() && select.group_by.is_empty() && select.having.is_none();
    match select.targets.as_slice() {
        [only]
            if bare
                && alone
                && matches!(select.distinct, Distinct::No)
                && !matches!(only.expr.kind, ExprKind::Star(_)) =>
        {
            Some(&only.expr)
        }
        _ => None,
    }
}

/// Returns whether a query aggregates to exactly one row, so that it needs no `LIMIT 1`.
fn gives_one_row(query: &Query) -> bool {
    let Body::Select(select) = &query.body else { return false };
    let is_sum = |target: &ast::Target| match &target.expr.kind {
        ExprKind::Call(call) => {
            call.over.is_none() && !cairn_sql_types::aggregates::by_name(call.name.last()).is_empty()
        }
        _ => false,
    };
    select.group_by.is_empty() && select.having.is_none() && select.targets.iter().any(is_sum)
}

/// Wraps a body for use in FROM. A STRICT function produces no rows for a NULL argument. A function that does not
/// return a set yields exactly one row, which is all NULLs if the body produces none.
fn from_item_text(routine: &Routine, text: &str) -> String {
    let text = match routine.strict {
        false => text.to_owned(),
        true => {
            let null_tests = (1..=routine.inputs().count()).map(|at| format!("${at} IS NOT NULL")).collect::<Vec<_>>();
            let null_tests = if null_tests.is_empty() { "true".to_owned() } else { null_tests.join(" AND ") };
            format!("SELECT * FROM ({text}) body WHERE {null_tests}")
        }
    };
    match routine.set {
        true => text,
        false => format!(
            "SELECT body.* FROM (SELECT 1) one LEFT JOIN LATERAL (SELECT * FROM ({text}) rows LIMIT 1) body ON true"
        ),
    }
}

/// Returns an upper bound on the number of references to a parameter in a body.
fn max_parameter_uses(text: &str, name: &str, number: usize) -> usize {
    let numbered = text.matches(&format!("${number}")).count();
    if name.is_empty() { numbered } else { numbered + text.to_lowercase().matches(&name.to_lowercase()).count() }
}
