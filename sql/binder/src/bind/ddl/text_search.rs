//! CREATE and ALTER of text search configurations and dictionaries.

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::object::{Definition, Object};
use cairn_sql_catalog::text_search::{CONFIGURATION, DICTIONARY, REPLICA_OPTION, parse_replica_option};
use cairn_sql_parser::ast::text_search::{MappingChange, TextSearchAction, TextSearchOption, TextSearchStatement};
use cairn_sql_parser::ast::{Name, ObjectName};
use cairn_sql_parser::position::strip;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::text_search::definition::{
    Dictionary, FIRST_OID, ISPELL_TEMPLATE, Mappings, SIMPLE_TEMPLATE, SNOWBALL_TEMPLATE, SYNONYM_TEMPLATE, TextSearch,
    UNACCENT_TEMPLATE,
};
use cairn_sql_types::text_search::dictionary::Language;
use cairn_sql_types::text_search::parser::TOKEN_TYPES;
use cairn_sql_types::text_search::word_list::Files;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId, io};

use super::create_table::check_writable_schema;
use crate::bind::Binder;
use crate::bind::namespace::creation_schema;
use crate::ddl::Ddl;
use crate::object::ObjectDdl;

pub(super) fn bind_text_search(binder: &mut Binder<'_>, syntax: &TextSearchStatement) -> Result<Ddl, SqlError> {
    let TextSearchStatement { kind, name, action, tag } = syntax;
    if let TextSearchAction::Create(options) = action {
        let object = create(binder, kind, name, options)?;
        // A coordinator sends all its objects with each change, and those that a shard already has must lock nothing.
        let is_known = binder.catalog.objects.get(object.oid).is_some_and(|own| {
            (own.schema, &own.name, own.text_search()) == (object.schema, &object.name, object.text_search())
        });
        return Ok(if is_known { Ddl::Accepted { tag } } else { Ddl::Object(ObjectDdl::Put { object, tag }) });
    }
    let found = binder.catalog.objects.get(Oid(resolve(binder, kind, name)?));
    let mut object = Object::clone(found.ok_or_else(|| SqlError::unsupported(format!("changing a built-in {kind}")))?);
    match (action, &mut object.definition) {
        (TextSearchAction::Mapping(tokens, change), Definition::TextSearch(TextSearch::Configuration(mappings))) => {
            change_mappings(binder, mappings, tokens, change)?;
        }
        (
            TextSearchAction::Options(changes),
            Definition::TextSearch(TextSearch::Dictionary { template, options, files }),
        ) => {
            *files = change_options(*template, options, changes.iter())?;
        }
        _ => return Err(undefined(kind, name)),
    }
    Ok(Ddl::Object(ObjectDdl::Put { object, tag }))
}

fn undefined(kind: &str, name: &ObjectName) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("{kind} \"{}\" does not exist", name.display()))
}

fn resolve(binder: &Binder<'_>, kind: &str, name: &ObjectName) -> Result<u32, SqlError> {
    let ty = if kind == CONFIGURATION { TypeId::REGCONFIG } else { TypeId::REGDICTIONARY };
    let text = Vec::from_iter(name.parts.iter().map(|part| quote_ident(&part.text))).join(".");
    binder.check_named_schema(&text)?;
    if let Datum::Oid(oid) = io::input(binder.context, Type::plain(ty), &text)? {
        Ok(oid)
    } else {
        Err(undefined(kind, name))
    }
}

fn value_of<'o>(options: &'o [TextSearchOption], name: &str) -> Option<&'o ObjectName> {
    options.iter().rfind(|(own, _)| *own.text == *name)?.1.as_ref()
}

fn create(
    binder: &mut Binder<'_>,
    kind: &str,
    name: &ObjectName,
    options: &[TextSearchOption],
) -> Result<Object, SqlError> {
    let (schema, name) = (creation_schema(binder, name).map_err(strip)?, name.last().to_owned());
    check_writable_schema(schema)?;
    let replica = value_of(options, REPLICA_OPTION).filter(|_| binder.current_user().superuser);
    let (oid, definition) = match replica.and_then(|text| parse_replica_option(text.last())) {
        _ if schema.is_temporary_schema() => return Err(SqlError::unsupported(format!("a temporary {kind}"))),
        Some((oid, definition)) if oid.0 >= FIRST_OID => (oid, definition),
        // Migrations catch `unique_violation`, which PostgreSQL raises from its catalog index.
        _ if binder.catalog.objects.named(kind, schema, &name).is_some() => {
            return Err(SqlError::new(SqlState::UNIQUE_VIOLATION, format!("{kind} \"{name}\" already exists")));
        }
        _ if kind == CONFIGURATION => (Oid(0), new_configuration(binder, options)?),
        _ => (Oid(0), new_dictionary(binder, options)?),
    };
    Ok(Object { oid, schema, name, definition: Definition::TextSearch(definition) })
}

fn new_configuration(binder: &Binder<'_>, options: &[TextSearchOption]) -> Result<TextSearch, SqlError> {
    if let Some((name, _)) = options.iter().find(|(name, _)| !matches!(&*name.text, "parser" | "copy")) {
        let message = format!("text search configuration parameter \"{}\" not recognized", name.text);
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
    }
    match (value_of(options, "parser"), value_of(options, "copy")) {
        (Some(_), Some(_)) => Err(SqlError::new(SqlState::SYNTAX_ERROR, "cannot specify both PARSER and COPY options")),
        (None, None) => Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, "text search parser is required")),
        (Some(parser), None) if parser.last() == "default" => Ok(TextSearch::Configuration(Mappings::new())),
        (Some(parser), None) => Err(undefined("text search parser", parser)),
        (None, Some(source)) => {
            let oid = resolve(binder, CONFIGURATION, source)?;
            match binder.catalog.objects.text_search(oid) {
                Some(defined) => Ok(defined.clone()),
                None => Ok(TextSearch::Configuration(Language::of_config(oid)?.mappings())),
            }
        }
    }
}

fn new_dictionary(binder: &Binder<'_>, given: &[TextSearchOption]) -> Result<TextSearch, SqlError> {
    let missing = || SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, "text search template is required");
    let name = value_of(given, "template").ok_or_else(missing)?;
    let template = match name.last() {
        "simple" => SIMPLE_TEMPLATE,
        "snowball" => SNOWBALL_TEMPLATE,
        "unaccent" if binder.catalog.has_extension(Some("unaccent")) => UNACCENT_TEMPLATE,
        "ispell" => ISPELL_TEMPLATE,
        "synonym" => SYNONYM_TEMPLATE,
        "thesaurus" => return Err(SqlError::unsupported("text search template \"thesaurus\"")),
        _ => return Err(undefined("text search template", name)),
    };
    let mut options = Vec::new();
    let files = change_options(template, &mut options, given.iter().filter(|(name, _)| &*name.text != "template"))?;
    Ok(TextSearch::Dictionary { template, options, files })
}

fn change_options<'o>(
    template: u32,
    options: &mut Vec<(String, String)>,
    changes: impl Iterator<Item = &'o TextSearchOption>,
) -> Result<Files, SqlError> {
    for (name, value) in changes {
        options.retain(|(own, _)| **own != *name.text);
        options.extend(value.as_ref().map(|value| (name.text.to_string(), value.last().to_owned())));
    }
    let files = Files::read(template, options)?;
    Dictionary::new(template, options, &files)?;
    Ok(files)
}

fn change_mappings(
    binder: &mut Binder<'_>,
    mappings: &mut Mappings,
    tokens: &[Name],
    change: &MappingChange,
) -> Result<(), SqlError> {
    if let Some(unknown) = tokens.iter().find(|own| TOKEN_TYPES.iter().all(|(_, alias, _)| *own.text != **alias)) {
        return Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("token type \"{}\" does not exist", unknown.text),
        ));
    }
    let is_chosen = |alias: &str| tokens.is_empty() || tokens.iter().any(|own| *own.text == *alias);
    for (ty, alias, _) in TOKEN_TYPES.iter().filter(|(_, alias, _)| is_chosen(alias)) {
        let (ty, mapping) = (*ty as u8, format!("mapping for token type \"{alias}\""));
        match change {
            MappingChange::Add(_) if mappings.contains_key(&ty) => {
                return Err(SqlError::new(SqlState::UNIQUE_VIOLATION, format!("{mapping} already exists")));
            }
            MappingChange::Add(names) | MappingChange::Set(names) => {
                mappings
                    .insert(ty, names.iter().map(|name| resolve(binder, DICTIONARY, name)).collect::<Result<_, _>>()?);
            }
            MappingChange::Replace(old, new) => {
                let (old, new) = (resolve(binder, DICTIONARY, old)?, resolve(binder, DICTIONARY, new)?);
                mappings.get_mut(&ty).into_iter().flatten().filter(|own| **own == old).for_each(|own| *own = new);
            }
            MappingChange::Drop(if_exists) => match mappings.remove(&ty) {
                Some(_) => {}
                None if *if_exists => binder.notice(format!("{mapping} does not exist, skipping")),
                None => return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, format!("{mapping} does not exist"))),
            },
        }
    }
    Ok(())
}
