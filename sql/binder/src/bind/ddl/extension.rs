//! CREATE EXTENSION and DROP EXTENSION. Only built-in extensions are available.

use cairn_sql_catalog::{Oid, extension};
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
            .detail(format!("Could not open extension control file \"{file}\": No such file or directory."))
            .hint("The extension must first be installed on the system where PostgreSQL is running."));
    }
    let schema = match schema {
        None => first_schema(binder)
            .ok_or_else(|| SqlError::new(SqlState::INVALID_SCHEMA_NAME, "no schema has been selected to create in"))?,
        Some(schema) => {
            let found = binder.catalog.schema(&schema.text).map(|schema| schema.oid);
            found.ok_or_else(|| {
                let message = format!("schema \"{}\" does not exist", schema.text);
                SqlError::new(SqlState::INVALID_SCHEMA_NAME, message)
            })?
        }
    };
    Ok(Ddl::CreateExtension { name: name.to_owned(), schema })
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
