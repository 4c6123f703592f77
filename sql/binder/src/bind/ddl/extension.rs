//! CREATE, ALTER and DROP EXTENSION. Only built-in extensions are available.

use cairn_sql_catalog::{Oid, extension};
use cairn_sql_types::error_cause::Cause;
use cairn_sql_types::{SqlError, SqlState};

use crate::bind::Binder;
use crate::bind::namespace::first_schema;
use crate::ddl::Ddl;
use cairn_sql_parser::Notice;
use cairn_sql_parser::ast::Name;

pub(super) fn create_extension(
    binder: &mut Binder<'_>,
    name: &Name,
    if_not_exists: bool,
    schema: Option<&Name>,
) -> Result<Ddl, SqlError> {
    let name = &*name.text;
    if binder.catalog.extensions().any(|extension| &*extension.name == name) {
        let message = format!("extension \"{name}\" already exists");
        return match if_not_exists {
            true => {
                let notice = Notice::new(SqlState::DUPLICATE_OBJECT, format!("{message}, skipping"));
                Ok(Ddl::Nothing { notice, tag: "CREATE EXTENSION" })
            }
            false => Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message)),
        };
    }
    if extension::available(name).is_none() {
        let file = format!("/usr/share/postgresql/15/extension/{name}.control");
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, format!("extension \"{name}\" is not available"))
            .with_cause(Cause::MissingFeature)
            .detail(format!("Could not open extension control file \"{file}\": No such file or directory."))
            .hint("The extension must first be installed on the system where PostgreSQL is running."));
    }
    let schema = match schema {
        None => first_schema(binder)
            .ok_or_else(|| SqlError::new(SqlState::INVALID_SCHEMA_NAME, "no schema has been selected to create in"))?,
        Some(schema) => existing_schema(binder, schema)?,
    };
    Ok(Ddl::CreateExtension { name: name.to_owned(), schema })
}

fn existing_schema(binder: &Binder<'_>, name: &Name) -> Result<Oid, SqlError> {
    let missing = || SqlError::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{}\" does not exist", name.text));
    binder.catalog.schema(&name.text).map(|schema| schema.oid).ok_or_else(missing)
}

pub(super) fn set_extension_schema(binder: &Binder<'_>, name: &Name, schema: &Name) -> Result<Ddl, SqlError> {
    let name = &*name.text;
    let Some(found) = binder.catalog.extensions().find(|extension| &*extension.name == name) else {
        return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, format!("extension \"{name}\" does not exist")));
    };
    let schema = existing_schema(binder, schema)?;
    if name == "plpgsql" {
        let message = format!("extension \"{name}\" does not support SET SCHEMA");
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    if schema.is_temporary_schema() {
        return Err(SqlError::unsupported("moving an extension to a temporary schema"));
    }
    Ok(Ddl::SetExtensionSchema(extension::Extension { oid: found.oid, name: found.name.clone(), schema }))
}

pub(super) fn drop_extensions(
    binder: &mut Binder<'_>,
    names: &[Name],
    if_exists: bool,
    cascade: bool,
) -> Result<Ddl, SqlError> {
    let mut extensions = Vec::with_capacity(names.len());
    for name in names {
        let message = format!("extension \"{}\" does not exist", name.text);
        match binder.catalog.extensions().find(|extension| *extension.name == *name.text) {
            Some(extension) if extension.schema == Oid::PG_CATALOG => {
                return Err(SqlError::unsupported(format!("DROP EXTENSION {}", name.text)));
            }
            Some(extension) => extensions.push(extension.oid),
            None if if_exists => binder.notice(format!("{message}, skipping")),
            None => return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message)),
        }
    }
    Ok(Ddl::DropExtensions { extensions, cascade })
}
