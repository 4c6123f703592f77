//! Inlining of SQL functions whose body is one query.
//!
//! ```text
//!   CREATE FUNCTION net(gross numeric) ... 'SELECT gross / 1.19'
//!   SELECT net(price) FROM item          ->   SELECT price / 1.19 FROM item
//!
//!   CREATE FUNCTION items(o int) RETURNS SETOF item ... 'SELECT * FROM item WHERE order_no = o'
//!   SELECT * FROM t, items(t.id) i       ->   SELECT * FROM t, LATERAL (SELECT * FROM item WHERE order_no = t.id) i
//! ```
//! An inlined body sees its parameters as columns of a relation named after the function. It cannot see the calling
//! query. A function is not inlined if that could change how often a volatile argument or body is evaluated.
//! Neither is a VOLATILE function that reads tables, because each call takes a new snapshot.

use std::sync::Arc;

use cairn_sql_catalog::collation::{DEFAULT, overrides_default};
use cairn_sql_catalog::comment::class;
use cairn_sql_catalog::routine::{Language, Parameter, Routine};
use cairn_sql_types::functions::domain;
use cairn_sql_types::kernel::Volatility;
use cairn_sql_types::ty::Collated;
use cairn_sql_types::user::Attribute;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};

use super::resolve::ResolvedRoutine;
use super::result::{coerce_fields, is_whole_row, result_value, returns_row};
use crate::bind::expr::bind_expr;
use crate::bind::expr::collation::{CollationState, common_collation, expr_collation, is_collatable, with_collation};
use crate::bind::expr::immutable::mark_mislabelled;
use crate::bind::from::make_scope_item;
use crate::bind::query::{QueryMode, bind_subquery};
use crate::bind::scope::{Level, ScopeColumn};
use crate::bind::{Binder, Clause};
use crate::tree::{Expr, RelId, Subquery};
use cairn_sql_parser::ast::{self, Body, Distinct, ExprKind, Query, Statement};
use cairn_sql_parser::grammar::parse_statements;
use cairn_sql_parser::lexer::token::TokenKind;
use cairn_sql_parser::lexer::tokenize;

/// Bounds the work for one call, which cannot be interrupted. Bodies that fold to constants reach no memory limit.
const NESTED_CALLS_MAX: usize = 16_384;

/// A parsed query and its text.
struct FunctionBody {
    query: Query,
    text: Arc<str>,
}

/// Parses a text if it is a single query without SELECT INTO.
fn parse_query(text: &str) -> Option<FunctionBody> {
    let mut parsed = parse_statements(text).ok().filter(|parsed| parsed.len() == 1)?;
    let only = parsed.pop()?;
    let Statement::Query(query) = only.statement else { return None };
    let creates_table = matches!(&query.body, Body::Select(select) if select.into.is_some());
    (!creates_table).then(|| FunctionBody { query: *query, text: text[..only.end as usize].into() })
}

/// Returns the body of a function that may be inlined for this call.
fn inlinable_body(binder: &Binder<'_>, call: &ResolvedRoutine) -> Option<FunctionBody> {
    let routine = &call.routine;
    let is_candidate = routine.language == Language::Sql
        && routine.config.is_empty()
        && routine.result != TypeId::VOID.0
        && !binder.is_validating()
        && (!binder.routines.keeps_calls || binder.routines.in_stored_expression)
        && !binder.routines.inlining.contains(&routine.oid)
        && !call.args.iter().any(Expr::returns_set);
    let body = is_candidate.then(|| parse_query(&super::body::text_to_bind(binder, routine).ok()?))??;
    let is_repeated = |(at, (parameter, arg)): (usize, (&Parameter, &Expr))| {
        arg.any(|part| part.needs_query() || is_volatile(part)) && count_uses(&body.text, &parameter.name, at + 1) > 1
    };
    (!routine.inputs().zip(&call.args).enumerate().any(is_repeated)).then_some(body)
}

fn is_volatile(expr: &Expr) -> bool {
    matches!(expr, Expr::Call { function, .. } if function.volatility == Volatility::Volatile)
}

/// Returns an upper bound on the number of references to a parameter in a body.
fn count_uses(text: &str, name: &str, number: usize) -> usize {
    let is_use = |kind: &TokenKind| match kind {
        TokenKind::Word(word) | TokenKind::Quoted(word) => **word == *name,
        TokenKind::Param(found) => *found as usize == number,
        _ => false,
    };
    tokenize(text).map_or(usize::MAX, |tokens| tokens.iter().filter(|token| is_use(&token.kind)).count())
}

/// Binds a function's body as an expression. Returns `None` if the function must be called instead.
pub(super) fn inline_scalar(binder: &mut Binder<'_>, call: &ResolvedRoutine) -> Result<Option<Expr>, SqlError> {
    let ResolvedRoutine { routine, args, has_volatile_args, .. } = call;
    // The null test of STRICT evaluates an argument a second time, and arguments run with the caller's privileges.
    if routine.set || *has_volatile_args && (routine.strict || routine.definer) {
        return Ok(None);
    }
    let Some(body) = inlinable_body(binder, call) else { return Ok(None) };
    // These nodes have no meaning inside a subquery.
    let is_local = |part: &Expr| {
        matches!(
            part,
            Expr::Aggregate(..) | Expr::Window(..) | Expr::GroupingId(_) | Expr::Element(_) | Expr::Operand(_)
        )
    };
    let is_definition = binder.routines.in_stored_expression
        || matches!(binder.clause, Clause::Default | Clause::Call | Clause::Execute);
    let has_calls = args.iter().any(|arg| arg.any(|part| part.routine_call().is_some()));
    let may_be_subquery =
        !(is_definition || has_calls || *has_volatile_args || args.iter().any(|arg| arg.any(is_local)));
    let value = in_body(binder, call, &body, |binder| {
        let plain = plain_target(&body.query).map(|target| bind_expr(binder, target)).transpose()?;
        let level = binder.level();
        // Aggregates and window functions belong to the body's own query, so it must remain a subquery.
        let alone = level.aggregates.is_empty() && level.windows.is_empty() && level.groupings.is_empty();
        let value = match plain.filter(|plain| alone && !plain.expr.returns_set()) {
            Some(plain) => plain.expr,
            None if returns_row(routine) || !may_be_subquery => return Ok(None),
            None => {
                (level.aggregates, level.windows, level.groupings) = Default::default();
                let first_row = || parse_query(&format!("SELECT * FROM ({}) body LIMIT 1", body.text));
                let query = if gives_one_row(&body.query) { None } else { first_row() };
                let kind = ExprKind::Scalar(Box::new(query.map_or_else(|| body.query.clone(), |first| first.query)));
                bind_expr(binder, &ast::Expr { kind, pos: 0 })?.expr
            }
        };
        // An uncorrelated subquery is evaluated only once per statement.
        if value.any(Expr::is_subquery) && (binder.flags.volatile || !may_be_subquery)
            || routine.result == TypeId::RECORD.0
        {
            return Ok(None);
        }
        result_value(binder, routine, vec![value]).map(Some)
    })?;
    let value = value.map(|value| if routine.volatility == 'i' { mark_mislabelled(value, args) } else { value });
    let value = value.map(|value| with_result_collation(binder, value, common_collation(args)));
    Ok(value.map(|value| if routine.strict { add_null_guard(args, value) } else { after_arguments(args, value) }))
}

/// Evaluates the arguments that can fail before a body with a subquery, which may never read them. PostgreSQL calls
/// such a function.
fn after_arguments(args: &[Expr], body: Expr) -> Expr {
    if !body.any(Expr::is_subquery) {
        return body;
    }
    let can_fail = |arg: &&Expr| !arg.is_subquery() && arg.can_fail() || arg.any(is_domain_check);
    let before =
        |body: Expr, arg: &Expr| Expr::Once { ty: body.ty(), value: Box::new(arg.clone()), body: Box::new(body) };
    args.iter().rev().filter(can_fail).fold(body, before)
}

fn is_domain_check(expr: &Expr) -> bool {
    matches!(expr, Expr::Call { function, .. } if function.name == domain::CHECKED.name)
}

/// Gives the result of an inlined body the collation that the result of a call would have, unless its domain has one.
fn with_result_collation(binder: &Binder<'_>, value: Expr, collation: CollationState) -> Expr {
    let ty = value.ty();
    let matters = |state: CollationState| state.oid().is_some_and(|oid| overrides_default(binder.catalog, oid));
    match is_collatable(ty.id) && ty.said.domain.is_none() && (matters(collation) || matters(expr_collation(&value))) {
        true => with_collation(value, collation.note(ty).said.collation),
        false => value,
    }
}

/// Wraps an inlined body so that it yields NULL if one of `args` is NULL.
fn add_null_guard(args: &[Expr], body: Expr) -> Expr {
    let null = Expr::Const(Datum::Null, body.ty());
    // IS NULL is also true for a row whose fields are all NULL, so a row is tested through its text.
    let is_null = |arg: &Expr| match arg.ty().id.is_record() {
        true => Expr::IsNull {
            arg: Box::new(Expr::ViaText(Box::new(arg.clone()), Type::plain(TypeId::TEXT))),
            negated: false,
        },
        false => Expr::IsNull { arg: Box::new(arg.clone()), negated: false },
    };
    let mut tests: Vec<Expr> =
        args.iter().filter(|arg| !matches!(arg, Expr::Const(..) | Expr::Row(..))).map(is_null).collect();
    let any = match tests.len() {
        0 => return body,
        1 => tests.remove(0),
        _ => Expr::Or(tests),
    };
    Expr::Case { ty: body.ty(), branches: vec![(any, null)], otherwise: Box::new(body) }
}

/// Binds a function's body as a subquery in FROM, whose relation is `rel`. Also returns the value of each of `fields`,
/// or of the scalar result. Returns `None` if the function must be called instead.
pub(crate) fn inline_query(
    binder: &mut Binder<'_>,
    call: &ResolvedRoutine,
    fields: Option<&[Attribute]>,
    rel: RelId,
) -> Result<Option<(Subquery, Vec<Expr>)>, SqlError> {
    let routine = &call.routine;
    let tests_row = routine.strict && call.args.iter().any(|arg| arg.ty().id.is_record());
    // The body may never read an argument. PostgreSQL accepts that only for a set-returning function.
    let checks_argument = !routine.set && call.args.iter().any(|arg| arg.any(is_domain_check));
    let body = inlinable_body(binder, call).filter(|_| !call.has_volatile_args && !tests_row && !checks_argument);
    let Some(body) = body.and_then(|body| parse_query(&from_item_text(routine, &body.text))) else { return Ok(None) };
    in_body(binder, call, &body, |binder| {
        let subquery = bind_subquery(binder, &body.query, QueryMode::default())?;
        let columns = subquery.query.columns.iter().enumerate();
        let columns: Vec<Expr> = columns.map(|(at, column)| Expr::Column(rel, at, column.ty)).collect();
        if binder.flags.volatile || is_whole_row(routine, fields, &columns) {
            return Ok(None);
        }
        let values = match fields {
            Some(fields) => coerce_fields(binder, routine, fields, columns)?,
            None => vec![result_value(binder, routine, columns)?],
        };
        let collation = |at: usize| match fields {
            Some(fields) => expr_collation(&Expr::Element(fields[at].ty)),
            None => CollationState::Implicit(routine.input_collation.unwrap_or(DEFAULT), None),
        };
        let values =
            values.into_iter().enumerate().map(|(at, value)| with_result_collation(binder, value, collation(at)));
        Ok(Some((subquery, values.collect())))
    })
}

/// Runs `bind` for a function's body, with its parameters in scope and the calling query hidden. Within `bind`,
/// `binder.flags.volatile` describes the body alone. If the result is `None`, the attempt leaves no trace.
fn in_body<T>(
    binder: &mut Binder<'_>,
    call: &ResolvedRoutine,
    body: &FunctionBody,
    bind: impl FnOnce(&mut Binder<'_>) -> Result<Option<T>, SqlError>,
) -> Result<Option<T>, SqlError> {
    binder.stack.check()?;
    let state = &mut binder.routines;
    state.nested_calls = if state.inlining.is_empty() { 0 } else { state.nested_calls + 1 };
    if state.nested_calls > NESTED_CALLS_MAX {
        return Err(cairn_sql_parser::stack::too_complex());
    }
    let routine = &call.routine;
    let columns = routine.inputs().zip(&call.args);
    let value = |arg: &Expr| match routine.input_collation.filter(|_| is_collatable(arg.ty().id)) {
        Some(collation) => with_collation(arg.clone(), Collated::Implicit(collation)),
        None => arg.clone(),
    };
    let columns =
        columns.map(|(own, arg)| ScopeColumn { name: own.name.as_str().into(), expr: value(arg), source: None });
    let rel = binder.new_rel();
    let item = make_scope_item(binder, rel, &routine.name.as_str().into(), None, columns.collect(), None)?;
    binder.levels.push(Level { items: vec![item], ..Level::default() });
    binder.routines.inlining.push(routine.oid);
    let (flags, tables) = (binder.flags, std::mem::take(&mut binder.tables));
    (binder.flags.volatile, binder.flags.locking) = (false, false);
    let parameters = binder.parameter_level.replace(binder.levels.len() - 1);
    let source = std::mem::replace(&mut binder.source, body.text.clone());
    let definer = routine.definer.then(|| binder.catalog.owner(class::FUNCTION, routine.oid()));
    let outer = (binder.view_bindings.take(), binder.variables.take());
    let result = binder.in_function(definer, |binder| binder.in_clause(Clause::Targets, bind));
    (binder.view_bindings, binder.variables) = outer;
    (binder.source, binder.parameter_level) = (source, parameters);
    binder.routines.inlining.pop();
    binder.levels.pop();
    let reads = std::mem::replace(&mut binder.tables, tables);
    let is_volatile_reader = routine.volatility == 'v' && !reads.is_empty();
    let must_call = binder.flags.locking || is_volatile_reader && !binder.routines.reads_past;
    match result {
        Ok(Some(value)) if !must_call => {
            binder.flags.volatile |= flags.volatile;
            binder.flags.locking = flags.locking;
            for read in reads {
                binder.record_table_use(read.table, read.write);
            }
            binder.routines.has_inlined = true;
            Ok(Some(value))
        }
        // A body may be valid only as a statement of its own, such as one with a data-modifying WITH item.
        Err(error) if error.state() != SqlState::FEATURE_NOT_SUPPORTED => {
            let context = || format!("SQL function \"{}\" during inlining", routine.name);
            Err(cairn_sql_parser::position::strip(error).context(context))
        }
        _ => {
            binder.flags = flags;
            Ok(None)
        }
    }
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
                && !matches!(only.expr.kind, ExprKind::Star(_) | ExprKind::Field(_, None)) =>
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
