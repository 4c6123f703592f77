//! Input and output of the OID alias types (`regclass`, `regtype` and others).

use cairn_sql_types::extension::UNACCENT;
use cairn_sql_types::functions::{self, quote_ident};
use cairn_sql_types::user::UserKind;
use cairn_sql_types::{SqlError, SqlState, TypeId, aggregates, guard, io, type_name};

use super::{Facts, signatures};
use crate::acl::{Kind, Privileges};
use crate::object::estimators;
use crate::schema::{Oid, Relation};
use crate::snapshot::Catalog;
use crate::text_search;

/// Returns the text of a `reg*` value, or `None` if the OID should be printed as a number.
pub fn reg_out(catalog: &Catalog, facts: &Facts, ty: TypeId, oid: u32) -> Option<String> {
    match ty {
        TypeId::REGCLASS => relation_name(catalog, facts, Oid(oid)),
        TypeId::REGTYPE if TypeId(oid).is_user_defined() || TypeId(oid).extension().is_some() => {
            catalog.type_name(TypeId(oid), &facts.search_path)
        }
        TypeId::REGTYPE => (TypeId(oid).internal_name()).map(|_| type_name::format_type(TypeId(oid), None)),
        TypeId::REGNAMESPACE => catalog.schema_by_oid(Oid(oid)).map(|schema| quote_ident(&schema.name)),
        TypeId::REGROLE => facts.role_name(Oid(oid)).map(|name| quote_ident(&name)),
        TypeId::REGPROC | TypeId::REGPROCEDURE if let Some(own) = catalog.routine(Oid(oid)) => {
            let name = catalog.routine_name_on(own, &facts.search_path);
            let shown = |ty: TypeId| catalog.type_name(ty, &facts.search_path).unwrap_or_else(|| ty.sql_name());
            let types: Vec<String> = own.signature().into_iter().map(shown).collect();
            Some(if ty == TypeId::REGPROC { name } else { format!("{name}({})", types.join(",")) })
        }
        TypeId::REGPROC | TypeId::REGPROCEDURE
            if let Some((name, args, _)) = estimators(false).chain(estimators(true)).find(|(.., own)| own.0 == oid) =>
        {
            Some(if ty == TypeId::REGPROC { name } else { format!("{name}({args})") })
        }
        TypeId::REGOPER if let Some(own) = catalog.objects.get(Oid(oid)) => {
            Some(own.name_on(catalog, &facts.search_path))
        }
        TypeId::REGOPERATOR if let Some(own) = catalog.objects.get(Oid(oid)) => {
            Some(own.identity(catalog, &facts.search_path))
        }
        TypeId::REGPROC => functions::by_oid(oid)
            .map(|function| function.name)
            .or_else(|| aggregates::by_oid(oid).map(|aggregate| aggregate.name))
            .or_else(|| io::functions::by_oid(oid).map(|function| function.name))
            .map(quote_ident),
        TypeId::REGCONFIG | TypeId::REGDICTIONARY => text_search::name_on(catalog, &facts.search_path, oid),
        TypeId::REGCOLLATION => catalog.collation_text(oid, &facts.search_path),
        _ => signatures::show(ty, oid),
    }
}

/// Returns a relation's name, schema-qualified if it is not visible on the session's search path.
pub(super) fn relation_name(catalog: &Catalog, facts: &Facts, oid: Oid) -> Option<String> {
    relation_name_on(catalog, &facts.search_path, oid)
}

/// Returns a relation's name, schema-qualified if it is not visible on `path`.
pub(super) fn relation_name_on(catalog: &Catalog, path: &[Oid], oid: Oid) -> Option<String> {
    let Some(relation) = catalog.relation_by_oid(oid) else {
        // Composite types are relations, too.
        return catalog.type_name(TypeId::user(UserKind::Composite, oid.0)?, path);
    };
    let (schema, name, _) = relation.identity();
    let found = catalog.resolve(path, &name).map(Relation::identity);
    let quoted = quote_ident(&name);
    if found.is_some_and(|(_, _, found)| found == oid) {
        return Some(quoted);
    }
    let schema = catalog.schema_by_oid(schema)?;
    Some(format!("{}.{quoted}", quote_ident(&schema.name)))
}

/// Parses a value of a `reg*` type.
pub fn reg_in(catalog: &Catalog, facts: &Facts, ty: TypeId, name: &str) -> Result<u32, SqlError> {
    if let Ok(oid) = name.trim().parse::<u32>() {
        return Ok(oid);
    }
    if name.trim() == "-" {
        return Ok(0);
    }
    if !facts.identity.superuser && !matches!(ty, TypeId::REGNAMESPACE | TypeId::REGROLE) {
        check_usage(catalog, facts, name)?;
    }
    if !matches!(ty, TypeId::REGCLASS | TypeId::REGNAMESPACE | TypeId::REGROLE) {
        check_schema(catalog, name)?;
    }
    if matches!(ty, TypeId::REGPROC | TypeId::REGPROCEDURE)
        && let Some(own) = find_routine(catalog, facts, name)?
    {
        return Ok(own);
    }
    if matches!(ty, TypeId::REGPROC | TypeId::REGPROCEDURE) && !may_hold_functions(catalog, name) {
        return Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, format!("function \"{name}\" does not exist")));
    }
    if matches!(ty, TypeId::REGPROCEDURE | TypeId::REGOPER | TypeId::REGOPERATOR) {
        return signatures::find(catalog, facts, ty, name);
    }
    // A quoted type name can be followed by a modifier or by brackets.
    if ty == TypeId::REGTYPE
        && let Ok(found) = type_named(catalog, facts, name)
    {
        return Ok(found.0);
    }
    let parts = split_name(name)?;
    let missing = |state, what: &str| SqlError::new(state, format!("{what} \"{name}\" does not exist"));
    if let (TypeId::REGNAMESPACE | TypeId::REGROLE, [_, _, ..]) = (ty, parts.as_slice()) {
        return Err(SqlError::new(SqlState::INVALID_NAME, "invalid name syntax"));
    }
    let plain = |state, what: &str| SqlError::new(state, format!("{what} \"{}\" does not exist", parts.join(".")));
    if let (TypeId::REGCLASS, [schema, _]) = (ty, parts.as_slice())
        && schema != "pg_temp"
        && catalog.schema(schema).is_none()
    {
        return Err(SqlError::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{schema}\" does not exist")));
    }
    match ty {
        TypeId::REGCLASS => find_relation(catalog, facts, &parts)
            .map(|oid| oid.0)
            .ok_or_else(|| missing(SqlState::UNDEFINED_TABLE, "relation")),
        TypeId::REGTYPE => type_named(catalog, facts, name).map(|ty| ty.0),
        TypeId::REGNAMESPACE => match parts.as_slice() {
            [schema] => catalog.schema(schema).map(|schema| schema.oid.0),
            _ => None,
        }
        .ok_or_else(|| plain(SqlState::INVALID_SCHEMA_NAME, "schema")),
        TypeId::REGROLE => match parts.as_slice() {
            [role] => facts.role_named(role).map(|role| role.0),
            _ => None,
        }
        .ok_or_else(|| plain(SqlState::UNDEFINED_OBJECT, "role")),
        TypeId::REGCONFIG | TypeId::REGDICTIONARY
            if let Some(oid) = text_search::find(catalog, &facts.search_path, ty, &parts) =>
        {
            Ok(oid)
        }
        TypeId::REGDICTIONARY
            if parts.last().is_some_and(|name| name == "unaccent") && catalog.has_extension(Some("unaccent")) =>
        {
            Ok(UNACCENT)
        }
        TypeId::REGCOLLATION => find_collation(catalog, facts, &parts).ok_or_else(|| {
            let message = format!("collation \"{}\" for encoding \"UTF8\" does not exist", parts.join("."));
            SqlError::new(SqlState::UNDEFINED_OBJECT, message)
        }),
        TypeId::REGPROC => find_function(parts.last().map_or("", String::as_str), name),
        _ => signatures::find(catalog, facts, ty, name),
    }
}

/// Requires USAGE on the schemas that qualify a name and the types of its arguments.
fn check_usage(catalog: &Catalog, facts: &Facts, text: &str) -> Result<(), SqlError> {
    // The stored triggers of every Redis keyspace look for this table, whichever keyspaces their user may use.
    if text == "redis.settings" {
        return Ok(());
    }
    let (mut is_quoted, mut start) = (false, 0);
    for (at, character) in text.char_indices() {
        is_quoted ^= character == '"';
        if is_quoted || !matches!(character, '.' | '(' | ',') {
            continue;
        }
        if character == '.'
            && let Ok([name]) = split_name(&text[start..at]).as_deref()
            && let Some(schema) = catalog.schema(name)
            && !catalog.may(&facts.identity, Kind::Schema, schema.oid, Privileges::USAGE)
        {
            let message = format!("permission denied for schema {name}");
            return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        }
        start = at + 1;
    }
    Ok(())
}

/// Looks up a user-defined function by its name or its signature.
fn find_routine(catalog: &Catalog, facts: &Facts, text: &str) -> Result<Option<u32>, SqlError> {
    let (name, wanted) = match text.contains('(') {
        true => signatures::split(catalog, facts, text).map(|(name, types)| (name, Some(types)))?,
        false => (text, None),
    };
    let parts = split_name(name)?;
    let path = match parts.as_slice() {
        [schema, _] => catalog.schema(schema).map(|schema| schema.oid).into_iter().collect(),
        _ => facts.search_path.iter().copied().filter(|schema| !schema.is_temporary_schema()).collect::<Vec<_>>(),
    };
    let name = parts.last().map_or("", String::as_str);
    let fits = |own: &&std::sync::Arc<crate::routine::Routine>| {
        wanted.as_ref().is_none_or(|wanted| own.signature().into_iter().map(Some).eq(wanted.iter().copied()))
    };
    let found = path.into_iter().find_map(|schema| catalog.routines_named(schema, name).find(fits).map(|own| own.oid));
    Ok(found)
}

fn find_collation(catalog: &Catalog, facts: &Facts, parts: &[String]) -> Option<u32> {
    let found = match parts {
        [name] => facts.search_path.iter().find_map(|schema| catalog.collation_named(*schema, name)),
        [schema, name] => catalog.collation_named(catalog.schema(schema)?.oid, name),
        _ => None,
    };
    found.map(|collation| collation.oid)
}

/// Fails with 3F000 if `schema.name` or `schema.name(types)` names a schema that does not exist.
fn check_schema(catalog: &Catalog, name: &str) -> Result<(), SqlError> {
    let called = name.split('(').next().unwrap_or(name);
    let Some((schema, _)) = called.split_once('.') else { return Ok(()) };
    match split_name(schema)?.as_slice() {
        [schema] if catalog.schema(schema).is_none() => {
            let message = format!("schema \"{schema}\" does not exist");
            Err(SqlError::new(SqlState::INVALID_SCHEMA_NAME, message))
        }
        _ => Ok(()),
    }
}

/// Returns whether the schema in `schema.name` can contain built-in or extension functions.
fn may_hold_functions(catalog: &Catalog, name: &str) -> bool {
    let called = name.split('(').next().unwrap_or(name);
    match split_name(called).as_deref() {
        Ok([schema, _]) => catalog.schema(schema).is_some_and(|schema| {
            matches!(schema.oid, Oid::PG_CATALOG | Oid::INFORMATION_SCHEMA)
                || catalog.extensions().any(|extension| extension.schema == schema.oid)
        }),
        _ => true,
    }
}

/// Looks up a built-in or user-defined type by name.
pub(super) fn type_named(catalog: &Catalog, facts: &Facts, name: &str) -> Result<TypeId, SqlError> {
    type_name::parse_type_name(name).map(|ty| ty.id).or_else(|error| find_type(catalog, facts, name).ok_or(error))
}

/// Looks up a user-defined type by name. An array type can be written as `mood[]` or `_mood`, and a modifier as
/// in `vector(3)`.
fn find_type(catalog: &Catalog, facts: &Facts, name: &str) -> Option<TypeId> {
    let element = name.trim_end().strip_suffix("[]");
    let written = element.unwrap_or(name);
    let (plain, modifier) = match written.trim_end().strip_suffix(')').and_then(|rest| rest.rsplit_once('(')) {
        Some((plain, number)) => (plain.trim_end(), Some(number.trim().parse().ok()?)),
        None => (written, None),
    };
    let parts = split_name(plain).ok()?;
    let found = match parts.as_slice() {
        [name] => facts.search_path.iter().find_map(|schema| catalog.type_by_name(*schema, name)),
        [schema, name] => catalog.type_by_name(catalog.schema(schema)?.oid, name),
        _ => None,
    }?;
    type_name::type_modifier(found, Option::as_slice(&modifier)).ok()?;
    if element.is_some() { found.array() } else { Some(found) }
}

fn find_function(function: &str, name: &str) -> Result<u32, SqlError> {
    let scalars = functions::by_name(function).iter().map(|function| function.oid);
    let aggregates = aggregates::by_name(function).iter().map(|aggregate| aggregate.oid);
    let io = io::functions::by_name(function).map(|function| function.oid);
    let oids: Vec<u32> = scalars.chain(aggregates).chain(io).collect();
    match oids.as_slice() {
        [one] => Ok(*one),
        [] => Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, format!("function \"{name}\" does not exist"))),
        _ => Err(SqlError::new(SqlState::AMBIGUOUS_FUNCTION, format!("more than one function named \"{name}\""))),
    }
}

/// Looks up a relation by the parts of its name: `relation`, `schema.relation` or `database.schema.relation`.
pub(super) fn find_relation(catalog: &Catalog, facts: &Facts, parts: &[String]) -> Option<Oid> {
    let relation = match parts {
        [name] => catalog.resolve(&facts.search_path, name),
        // The session's temporary schema is on its effective search path.
        [schema, name] if schema == "pg_temp" => {
            let own = facts.search_path.iter().find(|schema| schema.is_temporary_schema())?;
            catalog.relation(*own, name)
        }
        [schema, name] => catalog.relation(catalog.schema(schema)?.oid, name),
        [database, schema, name] if *database == facts.database => catalog.relation(catalog.schema(schema)?.oid, name),
        _ => None,
    };
    relation.map(|relation| relation.identity().2).or_else(|| composite_type(catalog, facts, parts))
}

/// Returns the OID of a composite type's entry in `pg_class`.
fn composite_type(catalog: &Catalog, facts: &Facts, parts: &[String]) -> Option<Oid> {
    let found = match parts {
        [name] => facts.search_path.iter().find_map(|schema| catalog.type_by_name(*schema, name)),
        [schema, name] => catalog.type_by_name(catalog.schema(schema)?.oid, name),
        _ => None,
    };
    found.filter(|ty| ty.user_kind() == Some(UserKind::Composite)).and_then(|ty| ty.object().map(Oid))
}

/// Splits `a."B c".d` into its parts, and folds unquoted ones to lower case.
pub(super) fn split_name(text: &str) -> Result<Vec<String>, SqlError> {
    let invalid = || SqlError::new(SqlState::INVALID_NAME, "invalid name syntax");
    let mut parts = Vec::new();
    let mut rest = text.trim();
    loop {
        guard::work(50);
        let (part, after) = match rest.strip_prefix('"') {
            Some(quoted) => quoted_part(quoted).ok_or_else(invalid)?,
            None => {
                let end = rest.find('.').unwrap_or(rest.len());
                (rest[..end].trim().to_lowercase(), &rest[end..])
            }
        };
        if part.is_empty() {
            return Err(invalid());
        }
        parts.push(part);
        rest = match after.trim_start().strip_prefix('.') {
            Some(more) => more.trim_start(),
            None if after.trim().is_empty() => return Ok(parts),
            None => return Err(invalid()),
        };
    }
}

/// Parses a quoted identifier after its opening quote. Returns it and the text after its closing quote.
fn quoted_part(text: &str) -> Option<(String, &str)> {
    let mut part = String::new();
    let mut rest = text;
    loop {
        let end = rest.find('"')?;
        part.push_str(&rest[..end]);
        rest = &rest[end + 1..];
        match rest.strip_prefix('"') {
            Some(more) => {
                part.push('"');
                rest = more;
            }
            None => return Some((part, rest)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_quoted_where_they_must_be() {
        assert_eq!(quote_ident("abc_1"), "abc_1");
        assert_eq!(quote_ident("Abc"), "\"Abc\"");
        assert_eq!(quote_ident("a\"b"), "\"a\"\"b\"");
        assert_eq!(quote_ident("select"), "\"select\"");
    }

    #[test]
    fn names_are_split_and_folded() {
        assert_eq!(split_name("Public.\"T x\".C").unwrap(), ["public", "T x", "c"]);
        assert_eq!(split_name("\"a\"\"b\"").unwrap(), ["a\"b"]);
        for bad in ["", ".", "a.", "\"a", "\"a\"b"] {
            assert!(split_name(bad).is_err(), "{bad:?}");
        }
    }
}
