//! Overload resolution among user-defined routines and the built-in functions of the same name. PostgreSQL's
//! counterparts are `FuncnameGetCandidates` and `func_get_detail`.

use std::sync::Arc;

use cairn_sql_catalog::routine::{Parameter, Routine, parse_stored_qualifier, stored_qualifier};
use cairn_sql_catalog::schema::Oid;
use cairn_sql_types::functions::is_after_postgres_15;
use cairn_sql_types::kernel::CastContext;
use cairn_sql_types::resolve::{FunctionMatch, builtin_signatures, select_with_casts, substitute};
use cairn_sql_types::{SqlError, SqlState, Type, TypeId};

use super::result::cast_record;
use super::{array_of, find_routines};
use crate::bind::access::check_execute;
use crate::bind::expr::bind_expr;
use crate::bind::expr::call::{is_builtin_in_schema, is_plain_builtin_call, reject_aggregate_syntax};
use crate::bind::expr::coerce::{LocatedExpr, coerce_implicit, try_coerce};
use crate::bind::expr::extensions::{is_installed, resolve_function};
use crate::bind::expr::locale::overriding_collation;
use crate::bind::expr::user_types::add_domain_check;
use crate::bind::namespace::find_schema;
use crate::bind::types::base_type;
use crate::bind::{Binder, error_at, type_name};
use crate::tree::Expr;
use cairn_sql_parser::ast::{Call, ObjectName};
use cairn_sql_parser::lexer::token::Pos;

/// The meaning of a call whose name some user-defined routine has.
pub(crate) enum Resolution {
    /// A function or procedure.
    Routine(ResolvedRoutine),
    /// An aggregate. Its arguments must be bound again as those of an aggregate.
    Aggregate(Overload),
    /// A built-in function or aggregate, with the bound arguments.
    BuiltIn(Vec<LocatedExpr>),
}

/// A routine with the arguments of one call.
pub(crate) struct ResolvedRoutine {
    /// The routine, with its polymorphic types resolved.
    pub(crate) routine: Arc<Routine>,
    /// One coerced value per input parameter.
    pub(crate) args: Vec<Expr>,
    /// Whether an argument calls a volatile function, possibly in a subquery.
    pub(crate) has_volatile_args: bool,
    /// For each output parameter of a procedure, the position of its argument in the call.
    pub(crate) outputs: Vec<Option<usize>>,
}

/// A routine whose parameters match the number and names of a call's arguments.
#[derive(Clone)]
pub(crate) struct Overload {
    pub(crate) routine: Arc<Routine>,
    /// For each argument, the position of its parameter in `routine.parameters`.
    places: Vec<usize>,
    /// Whether the trailing arguments are collected into the VARIADIC array.
    gathers: bool,
}

/// A candidate for a call. `overload` is `None` for a built-in function.
struct Candidate {
    overload: Option<Overload>,
    /// The declared type of each argument.
    types: Vec<TypeId>,
    /// The position of its schema in the search path, and whether it is an expanded VARIADIC routine. Of two candidates
    /// with the same types, the lower rank wins.
    rank: (usize, bool),
}

/// Resolves a call in an expression or, if `is_procedure` is set, in CALL. Returns `None` if the call is in an
/// expression and can only be that of a built-in function.
pub(crate) fn resolve_routine(
    binder: &mut Binder<'_>,
    call: &Call,
    is_procedure: bool,
    pos: Pos,
) -> Result<Option<Resolution>, SqlError> {
    let routines = find_routines(binder, &call.name);
    if routines.is_empty() && !is_procedure && (call.star || !names_user_schema(binder, &call.name)) {
        return Ok(None);
    }
    let was_volatile = std::mem::take(&mut binder.flags.volatile);
    let outer_columns: Vec<usize> = binder.levels.iter().map(|level| level.outer.len()).collect();
    let given = bind_arguments(binder, call)?;
    let mut names: Vec<Option<&str>> = call.args.iter().map(|arg| arg.name.as_ref().map(|name| &*name.text)).collect();
    names.drain(..names.len() - given.len());
    let types: Vec<Type> = given.iter().map(|arg| arg.expr.ty()).collect();
    let overloads = routines.into_iter().filter_map(|own| match_parameters(own, &names, call.variadic, is_procedure));
    let chosen = select_overload(binder, &call.name, overloads.collect(), &names, &types, call.variadic);
    let kind = if is_procedure { "procedure" } else { "function" };
    let signature = || call_signature(&call.name, &names, &types);
    let wrong_kind = |message: &str, hint: &str| {
        Err(error_at(SqlState::WRONG_OBJECT_TYPE, format!("{} {message}", signature()), pos).hint(hint))
    };
    let resolution = match chosen.map_err(|error| describe_failure(error, kind, &signature()).at(pos + 1))? {
        Some(overload) if overload.routine.is_procedure() && !is_procedure => {
            return wrong_kind("is a procedure", "To call a procedure, use CALL.");
        }
        Some(overload) if overload.routine.is_procedure() == is_procedure => {
            check_callable(binder, call, &overload.routine, pos)?;
            match overload.routine.aggregate() {
                Some(_) => Resolution::Aggregate(overload),
                None => Resolution::Routine(arrange_arguments(binder, &overload, given)?),
            }
        }
        None if !is_procedure => Resolution::BuiltIn(given),
        _ => return wrong_kind("is not a procedure", "To call a function, use SELECT."),
    };
    binder.flags.volatile |= was_volatile;
    // The arguments will be bound again. Those of an aggregate may belong to an enclosing query.
    if matches!(resolution, Resolution::Aggregate(_))
        || matches!(resolution, Resolution::BuiltIn(_)) && !is_plain_builtin_call(call)
    {
        binder.levels.iter_mut().zip(outer_columns).for_each(|(level, known)| level.outer.truncate(known));
    }
    Ok(Some(resolution))
}

/// Returns whether a name is qualified with a schema that has no built-in function of that name.
fn names_user_schema(binder: &Binder<'_>, name: &ObjectName) -> bool {
    let [.., schema, _] = name.parts.as_slice() else { return false };
    binder.catalog.schema(&schema.text).is_some_and(|schema| !is_builtin_in_schema(binder, name.last(), schema.oid))
}

/// Binds a call's arguments, before their coercion.
pub(super) fn bind_arguments(binder: &mut Binder<'_>, call: &Call) -> Result<Vec<LocatedExpr>, SqlError> {
    let mut given = Vec::with_capacity(call.args.len());
    for (at, arg) in call.args.iter().enumerate() {
        let mut earlier = call.args[..at].iter().filter_map(|earlier| earlier.name.as_ref());
        match &arg.name {
            Some(name) if earlier.any(|earlier| earlier.text == name.text) => {
                let message = format!("argument name \"{}\" used more than once", name.text);
                return Err(error_at(SqlState::SYNTAX_ERROR, message, name.pos));
            }
            None if earlier.next().is_some() => {
                let message = "positional argument cannot follow named argument";
                return Err(error_at(SqlState::SYNTAX_ERROR, message, arg.value.pos));
            }
            _ => given.push(bind_expr(binder, &arg.value)?),
        }
    }
    // JDBC sends a parameter of type void for each result of `{? = call f(?)}`. It is not an argument.
    given.retain(|arg| !matches!(arg.expr, Expr::Param(_, ty) if ty.id == TypeId::VOID));
    Ok(given)
}

/// Assigns the arguments with these names to a routine's parameters. CALL also has arguments for OUT parameters.
fn match_parameters(
    routine: Arc<Routine>,
    names: &[Option<&str>],
    passes_array: bool,
    with_outputs: bool,
) -> Option<Overload> {
    let all = &routine.parameters;
    let positions: Vec<usize> =
        (0..all.len()).filter(|at| all[*at].is_input() || with_outputs && routine.is_procedure()).collect();
    let is_variadic = !passes_array && positions.last().is_some_and(|last| all[*last].variadic);
    if is_variadic && names.iter().any(Option::is_some) {
        return None;
    }
    let gathers = is_variadic && names.len() >= positions.len();
    let mut places = Vec::with_capacity(names.len());
    for (at, name) in names.iter().enumerate() {
        let place = match name {
            Some(name) => positions.iter().find(|place| all[**place].name == *name && !places.contains(*place)),
            None => positions.get(at).or(positions.last().filter(|_| gathers)),
        };
        places.push(*place?);
    }
    let is_complete = positions.iter().all(|place| places.contains(place) || all[*place].default.is_some());
    is_complete.then(|| Overload { routine: routine.clone(), places, gathers })
}

impl Overload {
    /// Returns the declared type of each argument.
    fn argument_types(&self) -> Vec<TypeId> {
        let declared = |own: &Parameter| own.variadic_element().filter(|_| self.gathers).unwrap_or(TypeId(own.ty));
        self.places.iter().map(|place| declared(&self.routine.parameters[*place])).collect()
    }
}

/// Selects among `overloads` and the built-in functions of this name. Returns `None` for a built-in function.
fn select_overload(
    binder: &Binder<'_>,
    name: &ObjectName,
    overloads: Vec<Overload>,
    names: &[Option<&str>],
    given: &[Type],
    passes_array: bool,
) -> Result<Option<Overload>, SqlError> {
    // A function of a later PostgreSQL version must not capture a call that PostgreSQL 15 resolves.
    select_among(binder, name, overloads.clone(), names, given, passes_array, false)
        .or_else(|_| select_among(binder, name, overloads, names, given, passes_array, true))
}

fn select_among(
    binder: &Binder<'_>,
    name: &ObjectName,
    overloads: Vec<Overload>,
    names: &[Option<&str>],
    given: &[Type],
    passes_array: bool,
    with_later_versions: bool,
) -> Result<Option<Overload>, SqlError> {
    let path = binder.search_path();
    let position = |schema: Oid| path.iter().position(|own| *own == schema).unwrap_or(0);
    let mut candidates = Vec::new();
    let has_builtins = match name.parts.as_slice() {
        [.., schema, _] => {
            find_schema(binder, &schema.text).is_some_and(|schema| is_builtin_in_schema(binder, name.last(), schema))
        }
        _ => true,
    };
    let has_names = names.iter().any(Option::is_some);
    if has_builtins && !has_names {
        let built_in = builtin_signatures(name.last(), given.len(), passes_array).into_iter();
        let built_in = built_in.filter(|(_, types)| with_later_versions || !is_after_postgres_15(name.last(), types));
        for (_, types) in built_in.filter(|(callable, _)| is_installed(binder, *callable)) {
            candidates.push(Candidate { overload: None, types, rank: (position(Oid::PG_CATALOG), false) });
        }
    }
    for overload in overloads {
        let (types, rank) = (overload.argument_types(), (position(Oid(overload.routine.schema)), overload.gathers));
        candidates.push(Candidate { overload: Some(overload), types, rank });
    }
    // A stable sort, so that a built-in function hides a user-defined one in the same schema.
    candidates.sort_by_key(|candidate| candidate.rank);
    let mut visible: Vec<Candidate> = Vec::with_capacity(candidates.len());
    for candidate in candidates {
        let hides = |other: &Candidate| other.rank < candidate.rank || other.overload.is_none();
        if !visible.iter().any(|other| other.types == candidate.types && hides(other)) {
            visible.push(candidate);
        }
    }
    let actual: Vec<TypeId> = given.iter().map(|ty| ty.id).collect();
    let with_domains: Vec<TypeId> = given.iter().map(|ty| ty.said.domain.unwrap_or(ty.id)).collect();
    if visible.iter().any(|candidate| candidate.types == with_domains) {
        visible.retain(|candidate| candidate.types == with_domains);
    }
    let comparable = |(declared, actual): (&TypeId, &TypeId)| match *actual == TypeId::RECORD && declared.is_record() {
        true => Ok(TypeId::RECORD),
        false => base_type(binder, Type::plain(*declared)).map(|(base, _)| base.id),
    };
    if let [only] = visible.as_slice()
        && only.types == with_domains
    {
        return Ok(only.overload.clone());
    }
    let signatures = visible.iter().map(|candidate| candidate.types.iter().zip(&actual).map(comparable).collect());
    let casts = crate::bind::expr::user_operator::implicit_casts(binder, &actual);
    match select_with_casts(name.last(), &actual, signatures.collect::<Result<_, SqlError>>()?, &casts) {
        Ok(at) => Ok(visible.swap_remove(at).overload),
        Err(error) if has_builtins && error.state() != SqlState::AMBIGUOUS_FUNCTION => {
            let is_cast = matches!(resolve_function(binder, name.last(), &actual, false), Ok(FunctionMatch::Cast(_)));
            let may_have_names = has_names && !cairn_sql_types::functions::by_name(name.last()).is_empty();
            if is_cast || may_have_names { Ok(None) } else { Err(error) }
        }
        Err(error) => Err(error),
    }
}

/// Resolves a support function of an aggregate for these types, which may be polymorphic. Returns `None` for a built-in
/// function.
pub(crate) fn find_support_function(
    binder: &Binder<'_>,
    name: &ObjectName,
    types: &[TypeId],
) -> Result<Option<Arc<Routine>>, SqlError> {
    let (names, given): (Vec<_>, Vec<_>) = types.iter().map(|ty| (None, Type::plain(*ty))).unzip();
    let routines = find_routines(binder, name).into_iter().filter(|own| own.inputs().count() == types.len());
    let overloads = routines.filter_map(|routine| match_parameters(routine, &names, true, false)).collect();
    let chosen = select_overload(binder, name, overloads, &names, &given, false).map_err(|error| {
        let message = describe_failure(error, "function", &call_signature(name, &names, &given));
        SqlError::new(message.state(), message.fields().message.clone())
    })?;
    Ok(chosen.map(|overload| overload.routine))
}

/// Formats a call for messages, such as `f(integer, b => text)`.
fn call_signature(name: &ObjectName, names: &[Option<&str>], types: &[Type]) -> String {
    let one = |(name, ty): (&Option<&str>, &Type)| {
        name.map(|name| format!("{name} => ")).unwrap_or_default() + &type_name(ty.said.domain.unwrap_or(ty.id))
    };
    format!("{}({})", name.display(), names.iter().zip(types).map(one).collect::<Vec<_>>().join(", "))
}

fn describe_failure(error: SqlError, kind: &str, signature: &str) -> SqlError {
    let casts = "You might need to add explicit type casts.";
    match error.state() {
        SqlState::AMBIGUOUS_FUNCTION => SqlError::new(error.state(), format!("{kind} {signature} is not unique"))
            .hint(format!("Could not choose a best candidate {kind}. {casts}")),
        SqlState::UNDEFINED_FUNCTION => SqlError::new(error.state(), format!("{kind} {signature} does not exist"))
            .hint(format!("No {kind} matches the given name and argument types. {casts}")),
        _ => error,
    }
}

/// Checks the call's syntax and privileges. In the text of a view, also replaces the name with its stored form.
fn check_callable(binder: &mut Binder<'_>, call: &Call, routine: &Routine, pos: Pos) -> Result<(), SqlError> {
    let name = call.name.last();
    if routine.aggregate().is_none() {
        if call.star {
            let message = format!("{name}(*) specified, but {name} is not an aggregate function");
            return Err(error_at(SqlState::WRONG_OBJECT_TYPE, message, pos));
        }
        reject_aggregate_syntax(call, name, pos)?;
        if call.over.is_some() {
            let message = format!("OVER specified, but {name} is not a window function nor an aggregate function");
            return Err(error_at(SqlState::WRONG_OBJECT_TYPE, message, pos));
        }
    }
    if matches!(TypeId(routine.result), TypeId::TRIGGER | TypeId::EVENT_TRIGGER) {
        return Err(SqlError::unsupported_message("trigger functions can only be called as triggers"));
    }
    let is_stored = call.name.parts.first().is_some_and(|first| parse_stored_qualifier(&first.text).is_some());
    let is_resolved = is_stored && binder.routines.in_stored_expression;
    check_execute(binder, routine, &routine.name, is_resolved)?;
    if let (Some(edits), Some(last)) = (&mut binder.view_edits, call.name.parts.last()) {
        edits.push((call.name.pos(), last.pos, stored_qualifier(routine.oid()) + "."));
    }
    Ok(())
}

/// Puts the arguments in parameter order, adds defaults, and coerces them to the resolved parameter types.
pub(super) fn arrange_arguments(
    binder: &mut Binder<'_>,
    overload: &Overload,
    mut given: Vec<LocatedExpr>,
) -> Result<ResolvedRoutine, SqlError> {
    let Overload { routine, gathers, .. } = overload;
    let (mut places, mut declared) = (overload.places.clone(), overload.argument_types());
    let last_given = places.iter().copied().max();
    for (place, parameter) in routine.parameters.iter().enumerate().filter(|(at, _)| !overload.places.contains(at)) {
        if let Some(default) = &parameter.default {
            given.push(bind_default_argument(binder, default)?);
            places.push(place);
            declared.push(TypeId(parameter.ty));
        }
    }
    let actual: Vec<TypeId> = given.iter().map(LocatedExpr::ty).collect();
    let (wanted, _) = substitute(&actual, &declared, TypeId::VOID)?;
    let mut values: Vec<Vec<Expr>> = vec![Vec::new(); routine.parameters.len()];
    for ((arg, ty), place) in given.into_iter().zip(wanted).zip(places) {
        // The argument of an OUT parameter is not evaluated. It is coerced only to infer the type of a `$n`.
        let ty = if routine.parameters[place].is_input() { ty } else { base_type(binder, Type::plain(ty))?.0.id };
        values[place].push(coerce_argument(binder, arg, ty)?);
    }
    let mut args = Vec::with_capacity(values.len());
    for (parameter, mut elements) in routine.parameters.iter().zip(values).filter(|(own, _)| own.is_input()) {
        let first = elements.first().ok_or_else(|| SqlError::internal("parameter has no argument"))?.ty();
        args.push(match parameter.variadic && *gathers {
            true => Expr::Array { elements, ty: array_of(first.id)?, nested: false },
            false => elements.swap_remove(0),
        });
    }
    let resolved = match routine.is_polymorphic() {
        true => Arc::new(routine.with_input_types(&args.iter().map(|arg| arg.ty().id).collect::<Vec<_>>())?),
        false => routine.clone(),
    };
    if !binder.folding {
        // A stored call omits trailing defaults, so that it follows later changes of them.
        args.truncate(
            routine.parameters.iter().take(last_given.map_or(0, |at| at + 1)).filter(|own| own.is_input()).count(),
        );
    }
    let outputs = routine.parameters.iter().enumerate().filter(|(_, parameter)| parameter.is_output());
    let outputs = outputs.map(|(at, _)| overload.places.iter().position(|place| *place == at)).collect();
    let routine = match overriding_collation(binder, &args) {
        None => resolved,
        input_collation => Arc::new(Routine { input_collation, ..Routine::clone(&resolved) }),
    };
    Ok(ResolvedRoutine { routine, args, has_volatile_args: binder.flags.volatile, outputs })
}

/// Builds the call of the function that implements an operator or a cast.
pub(crate) fn call_routine(
    binder: &mut Binder<'_>,
    routine: Arc<Routine>,
    args: Vec<LocatedExpr>,
) -> Result<Expr, SqlError> {
    check_execute(binder, &routine, &routine.name, true)?;
    let overload = match_parameters(routine, &vec![None; args.len()], true, false);
    let overload = overload.ok_or_else(|| SqlError::internal("function does not match its operator or cast"))?;
    // An inlined body could give these nodes another meaning.
    let is_local = args.iter().any(|arg| arg.expr.any(|part| matches!(part, Expr::Element(_) | Expr::SubColumn(..))));
    let resolved = arrange_arguments(binder, &overload, args)?;
    let outer = binder.routines.keeps_calls;
    binder.routines.keeps_calls |= is_local;
    let call = super::make_function_call(binder, resolved);
    binder.routines.keeps_calls = outer;
    call
}

/// Appends the defaults that a stored call omits.
pub(super) fn add_trailing_defaults(binder: &mut Binder<'_>, call: &mut ResolvedRoutine) -> Result<(), SqlError> {
    for parameter in call.routine.inputs().skip(call.args.len()) {
        let default = bind_default_argument(binder, parameter.default.as_deref().unwrap_or("NULL"))?;
        call.args.push(coerce_argument(binder, default, TypeId(parameter.ty))?);
    }
    Ok(())
}

fn coerce_argument(binder: &mut Binder<'_>, arg: LocatedExpr, ty: TypeId) -> Result<Expr, SqlError> {
    let (base, domain) = base_type(binder, Type::plain(ty))?;
    let value = match arg.ty() {
        // A row keeps its own type, which carries its field names.
        from if from.is_record() && base.id == TypeId::RECORD => arg.expr,
        TypeId::RECORD if base.id.is_record() => cast_record(binder, arg, base)?,
        // Only a default can need an assignment cast, because the other arguments have selected the overload.
        _ => match try_coerce(binder, arg.clone(), Type::plain(base.id), CastContext::Assignment)? {
            Some(value) => value,
            None => coerce_implicit(binder, arg, base.id)?,
        },
    };
    domain.map(|domain| binder.check_domain_calls(domain)).transpose()?;
    Ok(match domain {
        Some(domain) => add_domain_check(binder, value, domain),
        None => value,
    })
}

fn bind_default_argument(binder: &mut Binder<'_>, text: &str) -> Result<LocatedExpr, SqlError> {
    let syntax = cairn_sql_parser::grammar::parse_expression(text).map_err(cairn_sql_parser::position::strip)?;
    let bound = binder.in_stored_expression(|binder| binder.isolated(|binder| bind_expr(binder, &syntax)));
    bound.map_err(cairn_sql_parser::position::strip)
}
