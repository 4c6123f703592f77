//! CREATE COLLATION and ALTER COLLATION. Only collations that use byte order can be created.

use cairn_sql_catalog::collation::{Collation, DEFAULT};
use cairn_sql_catalog::comment::class;
use cairn_sql_catalog::schema::Oid;
use cairn_sql_types::{SqlError, SqlState};

use crate::Notice;
use crate::bind::collation::not_by_bytes;
use crate::bind::{Binder, at};
use crate::ddl::{CollationDdl, Ddl};
use crate::syntax::ast::{Name, ObjectName};
use crate::syntax::collation::{AlterCollation, CollationOption, CollationStatement};

const CREATE: &str = "CREATE COLLATION";
const ALTER: &str = "ALTER COLLATION";
/// SQLSTATE 42P17.
const INVALID: SqlState = SqlState::INVALID_OBJECT_DEFINITION;

/// The options as written. Each may appear once.
#[derive(Default)]
struct Given<'s> {
    from: Option<&'s CollationOption>,
    locale: Option<&'s CollationOption>,
    collate: Option<&'s CollationOption>,
    ctype: Option<&'s CollationOption>,
    provider: Option<&'s CollationOption>,
    deterministic: Option<&'s CollationOption>,
    version: Option<&'s CollationOption>,
}

impl Binder<'_> {
    pub(crate) fn collation_statement(&mut self, syntax: &CollationStatement) -> Result<Ddl, SqlError> {
        match syntax {
            CollationStatement::Create { name, if_not_exists, options } => {
                self.create_collation(name, *if_not_exists, options)
            }
            CollationStatement::Alter { name, action } => self.alter_collation(name, action),
        }
    }

    fn create_collation(
        &mut self,
        name: &ObjectName,
        if_not_exists: bool,
        options: &[CollationOption],
    ) -> Result<Ddl, SqlError> {
        let schema = self.creation_schema(name).map_err(crate::position::without)?;
        self.check_writable_schema(schema)?;
        if schema.is_temporary_schema() {
            return Err(SqlError::unsupported("a temporary collation"));
        }
        let found = self.collation_from(options)?;
        let collation = Collation { oid: 0, schema: schema.0, name: name.last().to_owned(), ..found };
        if self.catalog.collation_named(schema, &collation.name).is_some() {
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

    /// Builds a collation from its options. The caller sets the name and schema.
    fn collation_from(&mut self, options: &[CollationOption]) -> Result<Collation, SqlError> {
        let conflict = || SqlError::new(SqlState::SYNTAX_ERROR, "conflicting or redundant options");
        let mut given = Given::default();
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
                    return Err(at(SqlState::SYNTAX_ERROR, message, option.name.pos));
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
            return self.copied_collation(&from.value);
        }
        let text = |option: &CollationOption| option.value.last().to_owned();
        match given.provider.map(text).as_deref() {
            None | Some("libc") => {}
            Some("icu") => return Err(not_by_bytes("provider icu")),
            Some(other) => return Err(SqlError::new(INVALID, format!("unrecognized collation provider: {other}"))),
        }
        let locale = |own: Option<&CollationOption>, name: &str| {
            let found = own.or(given.locale).map(text);
            found.ok_or_else(|| SqlError::new(INVALID, format!("parameter \"{name}\" must be specified")))
        };
        let (collate, ctype) = (locale(given.collate, "lc_collate")?, locale(given.ctype, "lc_ctype")?);
        if given.deterministic.map(text).is_some_and(|word| matches!(&*word, "false" | "off" | "0")) {
            let message = "nondeterministic collations not supported with this provider";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        if let Some(other) = [&collate, &ctype].into_iter().find(|locale| !matches!(locale.as_str(), "C" | "POSIX")) {
            return Err(not_by_bytes(&format!("locale \"{other}\"")));
        }
        let version = given.version.map(text);
        Ok(Collation { oid: 0, schema: 0, name: String::new(), collate, ctype, utf8: true, version })
    }

    fn copied_collation(&mut self, from: &ObjectName) -> Result<Collation, SqlError> {
        let oid = self.collation_named(&from.parts).map_err(crate::position::without)?;
        if oid == DEFAULT {
            return Err(SqlError::new(INVALID, format!("collation \"{}\" cannot be copied", from.last())));
        }
        let found = self.catalog.collation(oid).ok_or_else(|| SqlError::internal("the collation was found"))?;
        Ok(Collation::clone(found))
    }

    fn alter_collation(&mut self, name: &ObjectName, action: &AlterCollation) -> Result<Ddl, SqlError> {
        let oid = self.collation_named(&name.parts).map_err(crate::position::without)?;
        let found = self.catalog.collation(oid).ok_or_else(|| SqlError::internal("the collation was found"))?;
        let mut collation = Collation::clone(found);
        match action {
            AlterCollation::Owner(owner) => return self.hand_over(class::COLLATION, Oid(oid), owner, ALTER),
            AlterCollation::RefreshVersion => {
                let notice = Notice::new(SqlState::SUCCESSFUL_COMPLETION, "version has not changed");
                return Ok(Ddl::Nothing { notice, tag: ALTER });
            }
            AlterCollation::Rename(to) => collation.name = to.text.to_string(),
            AlterCollation::Schema(to) => collation.schema = self.moved_to(to)?.0,
        }
        if Oid(oid) < Oid::FIRST_USER {
            return Err(SqlError::unsupported(format!("{ALTER} for one of PostgreSQL's own")));
        }
        let schema = Oid(collation.schema);
        if self.catalog.collation_named(schema, &collation.name).is_some_and(|other| other.oid != oid) {
            let schema = self.catalog.schema_by_oid(schema).map(|schema| schema.name.clone()).unwrap_or_default();
            let message = format!("collation \"{}\" already exists in schema \"{schema}\"", collation.name);
            return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
        }
        Ok(Ddl::Collation(CollationDdl::Put { collation, tag: ALTER }))
    }

    fn moved_to(&self, schema: &Name) -> Result<Oid, SqlError> {
        self.schema_named(&schema.text).ok_or_else(|| {
            let message = format!("schema \"{}\" does not exist", schema.text);
            SqlError::new(SqlState::INVALID_SCHEMA_NAME, message)
        })
    }
}
