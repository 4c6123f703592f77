//! Visibility of extension objects. Their functions, operators and operator classes are compiled in, but resolve only
//! after CREATE EXTENSION.

use cairn_sql_catalog::operator_class::{self, OperatorClass};
use cairn_sql_catalog::schema::{Method, Oid};
use cairn_sql_types::resolve::{self, Callable, FunctionMatch, ResolvedOperator, call_signature};
use cairn_sql_types::{SqlError, SqlState, TypeId, aggregates, extension, functions, operators};

use super::user_operator::{builtin_operands, types_after_casts};
use crate::BindSettings;
use crate::bind::Binder;
use crate::bind::ddl::index::{no_default_class, no_such_class};
use cairn_sql_parser::ast::ObjectName;

const NO_FUNCTION: &str =
    "No function matches the given name and argument types. You might need to add explicit type casts.";

fn callable_oid(callable: Callable) -> u32 {
    match callable {
        Callable::Function(function) => function.oid,
        Callable::Aggregate(aggregate) => aggregate.oid,
    }
}

/// Returns whether a function is part of `pg_catalog` or of an installed extension.
pub(crate) fn is_installed(binder: &Binder<'_>, callable: Callable) -> bool {
    binder.catalog.has_extension(extension::of_number(callable_oid(callable)))
}

/// Calls [`resolve::function`], and raises 42883 if the match belongs to an extension that is not installed.
pub(crate) fn resolve_function(
    binder: &Binder<'_>,
    name: &str,
    types: &[TypeId],
    variadic: bool,
) -> Result<FunctionMatch, SqlError> {
    let signatures =
        || resolve::builtin_signatures(name, types.len(), variadic).into_iter().map(|(_, own)| own).collect();
    let found =
        resolve::function(name, types_after_casts(binder, types, signatures).as_deref().unwrap_or(types), variadic);
    let is_installed = |oid| binder.catalog.has_extension(extension::of_number(oid));
    let is_visible = match &found {
        Ok(FunctionMatch::Cast(ty)) => binder.catalog.has_extension(ty.extension()),
        Ok(FunctionMatch::Call(call)) => is_installed(callable_oid(call.callable)),
        Err(error) => error.state() != SqlState::AMBIGUOUS_FUNCTION || overloads(name).any(is_installed),
    };
    if is_visible {
        return found;
    }
    let message = format!("function {} does not exist", call_signature(name, types));
    Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, message).hint(NO_FUNCTION))
}

/// Resolves an operator among the built-in ones and those of installed extensions.
pub(super) fn resolve_operator(
    binder: &Binder<'_>,
    symbol: &str,
    left: Option<TypeId>,
    right: TypeId,
) -> Result<ResolvedOperator, SqlError> {
    resolve_operator_in(binder, None, symbol, left, right)
}

/// Like [`resolve_operator`], for an operator that may be qualified with a schema.
pub(super) fn resolve_operator_in(
    binder: &Binder<'_>,
    schema: Option<&str>,
    symbol: &str,
    left: Option<TypeId>,
    right: TypeId,
) -> Result<ResolvedOperator, SqlError> {
    let both = [left.unwrap_or(right), right];
    let actual = &both[usize::from(left.is_none())..];
    let (left, right) = match types_after_casts(binder, actual, || builtin_operands(binder, symbol, actual.len())) {
        Some(types) => (left.and(Some(types[0])), types[actual.len() - 1]),
        None => (left, right),
    };
    let is_hidden = |name: &str| {
        name == "intarray"
            && matches!(symbol, "@>" | "<@" | "&&")
            && (binder.settings.search_path.iter().any(|own| own == BindSettings::WITHOUT_INTARRAY)
                || schema == Some("pg_catalog") && binder.catalog.extension_schema(Some(name)) != Some(Oid::PG_CATALOG))
    };
    resolve::operator_among(symbol, left, right, &|name| binder.catalog.has_extension(Some(name)) && !is_hidden(name))
}

/// Returns the OIDs of the built-in functions and aggregates of this name.
fn overloads(name: &str) -> impl Iterator<Item = u32> {
    let functions = functions::by_name(name).iter().map(|function| function.oid);
    functions.chain(aggregates::by_name(name).iter().map(|aggregate| aggregate.oid))
}

/// Returns whether an extension installed in the schema has a function or aggregate of this name.
pub(super) fn has_function_in(binder: &Binder<'_>, name: &str, schema: Oid) -> bool {
    // `pgcrypto` keeps its own name for this function, which has moved to `pg_catalog`.
    let alias = (name == "gen_random_uuid").then_some("pgcrypto");
    let mut extensions = overloads(name).filter_map(extension::provider_of).chain(alias);
    extensions.any(|extension| binder.catalog.extension_schema(Some(extension)) == Some(schema))
}

/// Raises 42704 for an operator class whose extension is not installed. `written` is its name in the statement.
pub(crate) fn check_operator_class_installed(
    binder: &Binder<'_>,
    method: Method,
    ty: TypeId,
    class: Option<&'static OperatorClass>,
    written: Option<&ObjectName>,
) -> Result<(), SqlError> {
    let used = class.or_else(|| operator_class::default_of(method, ty));
    if binder.catalog.has_extension(used.and_then(OperatorClass::extension)) {
        return Ok(());
    }
    Err(match written {
        Some(name) => no_such_class(name, method),
        None => no_default_class(ty, method),
    })
}

/// Returns whether an extension installed in the schema has an operator of this name.
pub(super) fn has_operator_in(catalog: &cairn_sql_catalog::Catalog, symbol: &str, schema: Oid) -> bool {
    operators::by_name(symbol).iter().any(|operator| {
        let extension = extension::of_number(operator.oid);
        extension.is_some() && catalog.extension_schema(extension) == Some(schema)
    })
}
