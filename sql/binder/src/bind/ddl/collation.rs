//! CREATE COLLATION and ALTER COLLATION.

use cairn_sql_catalog::collation::{Collation, DEFAULT, check_default_definable};
use cairn_sql_catalog::comment::class;
use cairn_sql_catalog::schema::Oid;
use cairn_sql_types::collation::{from_icu_name, from_libc_name, is_byte_order};
use cairn_sql_types::{SqlError, SqlState};

use super::create_table::check_writable_schema;
use super::grant::alter_owner;
use crate::bind::expr::collation::resolve_collation;
use crate::bind::namespace::{creation_schema, find_schema};
use crate::bind::{Binder, error_at};
use crate::ddl::{CollationDdl, Ddl};
use cairn_sql_parser::Notice;
use cairn_sql_parser::ast::collation::{AlterCollation, CollationOption, CollationStatement};
use cairn_sql_parser::ast::{Name, ObjectName};

const CREATE: &str = "CREATE COLLATION";

const ALTER: &str = "ALTER COLLATION";

/// SQLSTATE 42P17.
const INVALID: SqlState = SqlState::INVALID_OBJECT_DEFINITION;

/// The options as written. Each may appear once.
#[derive(Default)]
struct CollationOptions<'s> {
    from: Option<&'s CollationOption>,
    locale: Option<&'s CollationOption>,
    collate: Option<&'s CollationOption>,
    ctype: Option<&'s CollationOption>,
    provider: Option<&'s CollationOption>,
    deterministic: Option<&'s CollationOption>,
    version: Option<&'s CollationOption>,
}

pub(super) fn bind_collation_statement(binder: &mut Binder<'_>, syntax: &CollationStatement) -> Result<Ddl, SqlError> {
    match syntax {
        CollationStatement::Create { name, if_not_exists, options } if names_default_collation(name) => {
            define_default_collation(binder, *if_not_exists, options)
        }
        CollationStatement::Create { name, if_not_exists, options } => {
            create_collation(binder, name, *if_not_exists, options)
        }
        CollationStatement::Alter { name, action } => alter_collation(binder, name, action),
    }
}

fn create_collation(
    binder: &mut Binder<'_>,
    name: &ObjectName,
    if_not_exists: bool,
    options: &[CollationOption],
) -> Result<Ddl, SqlError> {
    let schema = creation_schema(binder, name).map_err(cairn_sql_parser::position::strip)?;
    check_writable_schema(schema)?;
    if schema.is_temporary_schema() {
        return Err(SqlError::unsupported("a temporary collation"));
    }
    let found = collation_from_options(binder, options)?;
    let collation = Collation { oid: 0, schema: schema.0, name: name.last().to_owned(), ..found };
    if binder.catalog.collation_named(schema, &collation.name).is_some() {
        let message = format!("collation \"{}\" already exists", collation.name);
        return match if_not_exists {
            true => {
                let notice = Notice::new(SqlState::DUPLICATE_OBJECT, format!("{message}, skipping"));
                Ok(Ddl::Nothing { notice, tag: CREATE })
            }
            false => Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message)),
        };
    }
    Ok(Ddl::Collation(CollationDdl::Put { collation, tag: CREATE }))
}

/// Returns whether a name is `pg_catalog."default"`.
pub(crate) fn names_default_collation(name: &ObjectName) -> bool {
    name.parts.iter().map(|part| &*part.text).eq(["pg_catalog", "default"])
}

fn define_default_collation(
    binder: &mut Binder<'_>,
    if_not_exists: bool,
    options: &[CollationOption],
) -> Result<Ddl, SqlError> {
    let collation = collation_from_options(binder, options)?.into_default();
    if collation.nondeterministic {
        return Err(SqlError::new(INVALID, "the default collation must be deterministic"));
    }
    let skip = |state: SqlState, message: &str| {
        Ok(Ddl::Nothing { notice: Notice::new(state, format!("{message}, skipping")), tag: CREATE })
    };
    if binder.catalog.collation(DEFAULT).is_some_and(|own| own.has_same_locale(&collation)) {
        return skip(SqlState::DUPLICATE_OBJECT, "the default collation already has this locale");
    }
    match check_default_definable(binder.catalog) {
        Ok(()) => Ok(Ddl::Collation(CollationDdl::Put { collation, tag: CREATE })),
        Err(error) if if_not_exists => skip(error.state(), &error.fields().message),
        Err(error) => Err(error),
    }
}

/// Builds a collation from its options. The caller sets the name and schema.
fn collation_from_options(binder: &mut Binder<'_>, options: &[CollationOption]) -> Result<Collation, SqlError> {
    let conflict = || SqlError::new(SqlState::SYNTAX_ERROR, "conflicting or redundant options");
    let mut given = CollationOptions::default();
    for option in options {
        let place = match &*option.name.text {
            "from" => &mut given.from,
            "locale" => &mut given.locale,
            "lc_collate" => &mut given.collate,
            "lc_ctype" => &mut given.ctype,
            "provider" => &mut given.provider,
            "deterministic" => &mut given.deterministic,
            "version" => &mut given.version,
            other => {
                let message = format!("collation attribute \"{other}\" not recognized");
                return Err(error_at(SqlState::SYNTAX_ERROR, message, option.name.pos));
            }
        };
        if place.replace(option).is_some() {
            return Err(conflict().at(option.name.pos + 1));
        }
    }
    if given.locale.is_some() && (given.collate.is_some() || given.ctype.is_some()) {
        return Err(conflict().detail("LOCALE cannot be specified together with LC_COLLATE or LC_CTYPE."));
    }
    if let Some(from) = given.from {
        if options.len() > 1 {
            return Err(conflict().detail("FROM cannot be specified together with any other options."));
        }
        return copied_collation(binder, &from.value);
    }
    let text = |option: &CollationOption| option.value.last().to_owned();
    let is_icu = match given.provider.map(text).as_deref() {
        None => false,
        Some(name) if name.eq_ignore_ascii_case("libc") => false,
        Some(name) if name.eq_ignore_ascii_case("icu") => true,
        Some(other) => return Err(SqlError::new(INVALID, format!("unrecognized collation provider: {other}"))),
    };
    let is_deterministic = match given.deterministic.map(|option| text(option).to_ascii_lowercase()).as_deref() {
        None | Some("true" | "on" | "1") => true,
        Some("false" | "off" | "0") => false,
        Some(_) => return Err(SqlError::new(SqlState::SYNTAX_ERROR, "deterministic requires a Boolean value")),
    };
    let version = given.version.map(text);
    let locale = |own: Option<&CollationOption>, name: &str| {
        let found = own.or(given.locale).map(text);
        found.ok_or_else(|| SqlError::new(INVALID, format!("parameter \"{name}\" must be specified")))
    };
    if is_icu {
        let name = locale(None, "locale")?;
        from_icu_name(&name)?;
        return Ok(Collation {
            icu_locale: Some(name),
            nondeterministic: !is_deterministic,
            version,
            ..Collation::default()
        });
    }
    let (collate, ctype) = (locale(given.collate, "lc_collate")?, locale(given.ctype, "lc_ctype")?);
    if !is_deterministic {
        let message = "nondeterministic collations not supported with this provider";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    let exists = |name: &str| {
        let base = name.split('.').next().unwrap_or_default();
        is_byte_order(name)
            || from_libc_name(name).is_some() && binder.catalog.collation_named(Oid::PG_CATALOG, base).is_some()
    };
    if let Some(name) = [&collate, &ctype].into_iter().find(|name| !exists(name)) {
        let message = format!("could not create locale \"{name}\": No such file or directory");
        let detail = format!("The operating system could not find any locale data for the locale name \"{name}\".");
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message).detail(detail));
    }
    Ok(Collation { collate, ctype, utf8: true, version, ..Collation::default() })
}

fn copied_collation(binder: &mut Binder<'_>, from: &ObjectName) -> Result<Collation, SqlError> {
    let oid = resolve_collation(binder, &from.parts).map_err(cairn_sql_parser::position::strip)?;
    if oid == DEFAULT {
        return Err(SqlError::new(INVALID, format!("collation \"{}\" cannot be copied", from.last())));
    }
    let found = binder.catalog.collation(oid).ok_or_else(|| SqlError::internal("cache lookup failed for collation"))?;
    // Indexes record the version of their own sort keys.
    Ok(Collation { version: None, ..Collation::clone(found) })
}

fn alter_collation(binder: &mut Binder<'_>, name: &ObjectName, action: &AlterCollation) -> Result<Ddl, SqlError> {
    let oid = resolve_collation(binder, &name.parts).map_err(cairn_sql_parser::position::strip)?;
    let found = binder.catalog.collation(oid).ok_or_else(|| SqlError::internal("cache lookup failed for collation"))?;
    let mut collation = Collation::clone(found);
    match action {
        AlterCollation::Owner(owner) => return alter_owner(binder, class::COLLATION, Oid(oid), owner, ALTER),
        AlterCollation::RefreshVersion => {
            let notice = Notice::new(SqlState::SUCCESSFUL_COMPLETION, "version has not changed");
            return Ok(Ddl::Nothing { notice, tag: ALTER });
        }
        AlterCollation::Rename(to) => collation.name = to.text.to_string(),
        AlterCollation::Schema(to) => collation.schema = target_schema(binder, to)?.0,
    }
    if Oid(oid) < Oid::FIRST_USER {
        return Err(SqlError::unsupported(format!("{ALTER} on a built-in collation")));
    }
    let schema = Oid(collation.schema);
    if binder.catalog.collation_named(schema, &collation.name).is_some_and(|other| other.oid != oid) {
        let schema = binder.catalog.schema_by_oid(schema).map(|schema| schema.name.clone()).unwrap_or_default();
        let message = format!("collation \"{}\" already exists in schema \"{schema}\"", collation.name);
        return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
    }
    Ok(Ddl::Collation(CollationDdl::Put { collation, tag: ALTER }))
}

fn target_schema(binder: &Binder<'_>, schema: &Name) -> Result<Oid, SqlError> {
    find_schema(binder, &schema.text).ok_or_else(|| {
        let message = format!("schema \"{}\" does not exist", schema.text);
        SqlError::new(SqlState::INVALID_SCHEMA_NAME, message)
    })
}
