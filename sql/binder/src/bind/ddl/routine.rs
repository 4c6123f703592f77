//! CREATE FUNCTION and ALTER FUNCTION.

use std::sync::Arc;

use cairn_sql_catalog::comment::class;
use cairn_sql_catalog::routine::{Language, Parameter, Routine};
use cairn_sql_catalog::schema::Oid;
use cairn_sql_types::resolve::is_polymorphic;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId, aggregates, functions};

use super::columns::bind_default_definition;
use super::grant::alter_owner;
use super::object_address::find_routine;
use crate::bind::namespace::{creation_schema, find_schema};
use crate::bind::routine::{body_columns, coerce_result_columns, declared_result_columns, parse_body};
use crate::bind::types::{base_type, resolve_argument_type};
use crate::bind::{Binder, type_name};
use crate::ddl::{Ddl, RoutineDdl};
use crate::tree::{Expr, RelId};
use cairn_sql_parser::ast::routine::{AlterRoutine, CreateRoutine, Mode, RoutineOptions};
use cairn_sql_parser::ast::{ObjectName, TypeName};
use cairn_sql_parser::plpgsql::parse_block;

const INVALID: SqlState = SqlState::of(b"42P13");

pub(super) fn create_function(binder: &mut Binder<'_>, syntax: &CreateRoutine) -> Result<Ddl, SqlError> {
    let language = language_of(syntax)?;
    let name = syntax.name.last();
    if !functions::by_name(name).is_empty() || !aggregates::by_name(name).is_empty() {
        return Err(SqlError::unsupported(format!("reusing the name of built-in function \"{name}\"")));
    }
    let schema = creation_schema(binder, &syntax.name)?;
    if schema.is_temporary_schema() || schema == Oid::PG_CATALOG {
        return Err(SqlError::unsupported("creating a function in pg_catalog or in a temporary schema"));
    }
    let mut routine = Routine {
        oid: 0,
        schema: schema.0,
        name: name.to_owned(),
        parameters: bind_parameters(binder, syntax, language)?,
        result: 0,
        set: syntax.set,
        body: syntax.body.as_deref().unwrap_or_default().to_owned(),
        language,
        volatility: 'v',
        strict: false,
        definer: false,
        leakproof: false,
        parallel: 'u',
        cost: None,
        rows: None,
    };
    routine.result = bind_result_type(binder, syntax, &routine)?.0;
    check_polymorphic_result(&routine)?;
    apply_options(&mut routine, &syntax.options)?;
    let same = binder.catalog.routines_named(schema, name).find(|own| own.signature() == routine.signature()).cloned();
    if let Some(known) = same {
        if !syntax.or_replace {
            let message = format!("function \"{name}\" already exists with same argument types");
            return Err(SqlError::new(SqlState::of(b"42723"), message));
        }
        check_replacement(&known, &routine)?;
        routine.oid = known.oid;
    }
    if binder.settings.check_bodies {
        check_routine(binder, &routine)?;
    }
    Ok(Ddl::Routine(RoutineDdl::Put { routine: Arc::new(routine), tag: "CREATE FUNCTION" }))
}

/// Returns a parameter's default in stored form if it refers to user-defined types. Those types may be renamed, and
/// the search path of a caller or of a restore may not include them.
fn stored_default(binder: &mut Binder<'_>, text: &str, ty: TypeId) -> Option<String> {
    let syntax = cairn_sql_parser::grammar::parse_expression(text).ok().filter(|_| !is_polymorphic(ty))?;
    let (base, _) = base_type(binder, Type::plain(ty)).ok()?;
    let flags = binder.flags;
    let stored = bind_default_definition(binder, &syntax, base, "");
    binder.flags = flags;
    stored.ok()?.0.filter(|stored| stored.contains(cairn_sql_types::user::MARK))
}

fn bind_parameters(
    binder: &mut Binder<'_>,
    syntax: &CreateRoutine,
    language: Language,
) -> Result<Vec<Parameter>, SqlError> {
    let mut parameters: Vec<Parameter> = Vec::with_capacity(syntax.parameters.len());
    for own in &syntax.parameters {
        let ty = resolve_argument_type(binder, &own.ty)?.id;
        check_supported_type(ty, language)?;
        let name = own.name.as_ref().map(|name| name.text.to_string()).unwrap_or_default();
        let clash = |other: &Parameter| {
            let table = own.mode == Mode::Table;
            let both =
                (own.mode != Mode::Out || other.mode != 'i') && (table || other.mode != 'o' || own.mode != Mode::In);
            !name.is_empty() && other.name == name && both
        };
        if parameters.iter().any(clash) {
            let message = format!("parameter name \"{name}\" used more than once");
            return Err(SqlError::new(INVALID, message));
        }
        let default = match own.default {
            Some((from, to)) => {
                let text = binder.source[from as usize..to as usize].to_owned();
                let body = parse_body(&format!("SELECT {text}"), str::to_owned)?;
                drop(body);
                Some(stored_default(binder, &text, ty).unwrap_or(text))
            }
            None => None,
        };
        let later = parameters.iter().any(|other| other.is_input() && other.default.is_some());
        if matches!(own.mode, Mode::In | Mode::InOut) && default.is_none() && later {
            let message = "input parameters after one with a default value must also have defaults";
            return Err(SqlError::new(INVALID, message));
        }
        if !matches!(own.mode, Mode::In | Mode::InOut) && default.is_some() {
            return Err(SqlError::new(INVALID, "only input parameters can have default values"));
        }
        parameters.push(Parameter { name, ty: ty.0, mode: own.mode.letter(), default });
    }
    Ok(parameters)
}

/// Determines the result type from RETURNS or from the output parameters.
fn bind_result_type(binder: &mut Binder<'_>, syntax: &CreateRoutine, routine: &Routine) -> Result<TypeId, SqlError> {
    let outputs = routine.outputs();
    let of_outputs = match outputs.as_slice() {
        [] => None,
        [only] => Some(TypeId(only.ty)),
        _ => Some(TypeId::RECORD),
    };
    let table = routine.parameters.iter().any(|own| own.mode == 't');
    let Some(returns) = &syntax.returns else {
        return of_outputs.ok_or_else(|| SqlError::new(INVALID, "function result type must be specified"));
    };
    let ty = match (returns.name.last(), routine.language) {
        ("trigger", Language::Plpgsql) if routine.parameters.is_empty() => return Ok(TypeId::TRIGGER),
        ("trigger", Language::Plpgsql) => {
            let message = "trigger functions cannot have declared arguments";
            let hint = "The arguments of the trigger can be accessed through TG_NARGS and TG_ARGV instead.";
            return Err(SqlError::new(INVALID, message).hint(hint));
        }
        ("event_trigger", Language::Plpgsql) => return Err(SqlError::unsupported("an event trigger function")),
        ("void", Language::Plpgsql) => TypeId::VOID,
        (name @ ("trigger" | "event_trigger"), Language::Sql) => {
            return Err(SqlError::new(INVALID, format!("SQL functions cannot return type {name}")));
        }
        _ => resolve_argument_type(binder, returns)?.id,
    };
    check_supported_type(ty, routine.language)?;
    match of_outputs.filter(|_| !table) {
        Some(wanted) if wanted != ty => {
            let message = format!("function result type must be {} because of OUT parameters", type_name(wanted));
            Err(SqlError::new(INVALID, message))
        }
        _ => Ok(ty),
    }
}

/// Validates a function's body. A SQL body is bound with NULL arguments; a PL/pgSQL body is only parsed.
fn check_routine(binder: &mut Binder<'_>, routine: &Routine) -> Result<(), SqlError> {
    if routine.language == Language::Plpgsql {
        return parse_block(&routine.body).map(drop);
    }
    if routine.signature().into_iter().any(is_polymorphic) {
        // The types depend on the call, so only the syntax can be checked.
        return parse_body(&routine.body, str::to_owned).map(drop);
    }
    let nothing = |ty: TypeId| Expr::Const(Datum::Null, Type::plain(ty));
    let mut args = Vec::new();
    for ty in routine.signature() {
        args.push(nothing(base_type(binder, Type::plain(ty))?.0.id));
    }
    let tables = binder.tables.len();
    let flags = binder.flags;
    let given = binder.unchecked(|binder| body_columns(binder, routine, args))?;
    let declared = declared_result_columns(binder, routine)?;
    if !declared.is_empty() {
        coerce_result_columns(binder, &given, &declared, |at, ty| Expr::Column(RelId(0), at, ty))?;
    }
    // CREATE FUNCTION itself does not read the body's tables.
    binder.tables.truncate(tables);
    binder.flags = flags;
    Ok(())
}

pub(super) fn alter_function(
    binder: &mut Binder<'_>,
    kind: &'static str,
    name: &ObjectName,
    args: Option<&[TypeName]>,
    action: &AlterRoutine,
) -> Result<Ddl, SqlError> {
    let tag = if kind == "routine" { "ALTER ROUTINE" } else { "ALTER FUNCTION" };
    let found = find_routine(binder, kind, name, args)?.map_err(|missing| missing.error)?.1;
    let Some(routine) = binder.catalog.routine(found).cloned() else {
        return Err(SqlError::unsupported(format!("{tag} on a built-in function")));
    };
    let mut changed = (*routine).clone();
    match action {
        AlterRoutine::Owner(owner) => return alter_owner(binder, class::FUNCTION, found, owner, tag),
        AlterRoutine::Rename(to) => changed.name = to.text.to_string(),
        AlterRoutine::Schema(to) => {
            let schema = find_schema(binder, &to.text).ok_or_else(|| {
                SqlError::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{}\" does not exist", to.text))
            })?;
            changed.schema = schema.0;
        }
        AlterRoutine::Options(options) => apply_options(&mut changed, options)?,
    }
    let is_other = |own: &Arc<Routine>| own.oid != changed.oid && own.signature() == changed.signature();
    if binder.catalog.routines_named(Oid(changed.schema), &changed.name).any(is_other) {
        let schema = binder.catalog.schema_by_oid(Oid(changed.schema)).map(|schema| schema.name.clone());
        let types: Vec<String> = changed.signature().into_iter().map(type_name).collect();
        let message = format!(
            "function {}({}) already exists in schema \"{}\"",
            changed.name,
            types.join(", "),
            schema.unwrap_or_default()
        );
        return Err(SqlError::new(SqlState::of(b"42723"), message));
    }
    Ok(Ddl::Routine(RoutineDdl::Put { routine: Arc::new(changed), tag }))
}

fn language_of(syntax: &CreateRoutine) -> Result<Language, SqlError> {
    let Some(language) = syntax.language.as_deref().map(str::to_lowercase) else {
        return Err(SqlError::new(INVALID, "no language specified"));
    };
    match language.as_str() {
        "sql" | "plpgsql" if syntax.body.is_none() => Err(SqlError::new(INVALID, "no function body specified")),
        "sql" => Ok(Language::Sql),
        "plpgsql" => Ok(Language::Plpgsql),
        "c" | "internal" => Err(SqlError::unsupported(format!("CREATE FUNCTION in language {language}"))),
        _ => Err(SqlError::new(SqlState::UNDEFINED_OBJECT, format!("language \"{language}\" does not exist"))),
    }
}

fn apply_options(routine: &mut Routine, options: &RoutineOptions) -> Result<(), SqlError> {
    routine.volatility = options.volatility.unwrap_or(routine.volatility);
    routine.strict = options.strict.unwrap_or(routine.strict);
    routine.leakproof = options.leakproof.unwrap_or(routine.leakproof);
    routine.definer = options.definer.unwrap_or(routine.definer);
    if options.definer == Some(true) && routine.language == Language::Plpgsql {
        return Err(SqlError::unsupported("SECURITY DEFINER for a PL/pgSQL function"));
    }
    routine.parallel = options.parallel.unwrap_or(routine.parallel);
    let positive = |text: &str| text.parse::<f64>().is_ok_and(|number| number > 0.0);
    if let Some(cost) = &options.cost {
        if !positive(cost) {
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "COST must be positive"));
        }
        routine.cost = Some(cost.to_string());
    }
    if let Some(rows) = &options.rows {
        if !positive(rows) {
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "ROWS must be positive"));
        }
        if !routine.set {
            let message = "ROWS is not applicable when function does not return a set";
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        routine.rows = Some(rows.to_string());
    }
    Ok(())
}

fn check_supported_type(ty: TypeId, language: Language) -> Result<(), SqlError> {
    let name = ty.internal_name().unwrap_or_default();
    match &*name {
        _ if name.starts_with("any") && !is_polymorphic(ty) => {
            Err(SqlError::unsupported(format!("{name} in CREATE FUNCTION")))
        }
        "void" if language == Language::Plpgsql => Ok(()),
        "void" => Err(SqlError::unsupported("a SQL function that returns void")),
        "cstring" | "internal" | "unknown" => {
            Err(SqlError::new(INVALID, format!("SQL functions cannot have arguments of type {name}")))
        }
        _ => Ok(()),
    }
}

/// Raises 42P13 for a polymorphic result type that no argument determines.
fn check_polymorphic_result(routine: &Routine) -> Result<(), SqlError> {
    let given = routine.signature();
    let outputs = routine.outputs().into_iter().map(|own| TypeId(own.ty));
    for ty in outputs.chain([TypeId(routine.result)]).filter(|ty| is_polymorphic(*ty)) {
        let by = match ty {
            TypeId::ANYRANGE | TypeId::ANYMULTIRANGE => "anyrange or anymultirange",
            TypeId::ANYCOMPATIBLE | TypeId::ANYCOMPATIBLEARRAY => {
                "anycompatible, anycompatiblearray, anycompatiblenonarray, anycompatiblerange, \
                 or anycompatiblemultirange"
            }
            _ => "anyelement, anyarray, anynonarray, anyenum, anyrange, or anymultirange",
        };
        let names: Vec<&str> = by.split([',', ' ']).collect();
        if !given.iter().any(|own| own.internal_name().is_some_and(|own| names.contains(&&*own))) {
            let detail = format!("A result of type {} requires at least one input of type {by}.", ty.sql_name());
            return Err(SqlError::new(INVALID, "cannot determine result data type").detail(detail));
        }
    }
    Ok(())
}

/// Raises 42P13 if OR REPLACE changes the result type or a parameter name, or removes a default.
fn check_replacement(before: &Routine, after: &Routine) -> Result<(), SqlError> {
    let columns = |own: &Routine| own.outputs().iter().map(|own| (own.name.clone(), own.ty)).collect::<Vec<_>>();
    if (before.result, before.set) != (after.result, after.set) || columns(before) != columns(after) {
        let types: Vec<String> = before.signature().into_iter().map(type_name).collect();
        let hint = format!("Use DROP FUNCTION {}({}) first.", before.name, types.join(","));
        return Err(SqlError::new(INVALID, "cannot change return type of existing function").hint(hint));
    }
    for (old, new) in before.inputs().zip(after.inputs()) {
        if !old.name.is_empty() && old.name != new.name {
            return Err(SqlError::new(INVALID, format!("cannot change name of input parameter \"{}\"", old.name)));
        }
        if old.default.is_some() && new.default.is_none() {
            return Err(SqlError::new(INVALID, "cannot remove parameter defaults from existing function"));
        }
    }
    Ok(())
}
