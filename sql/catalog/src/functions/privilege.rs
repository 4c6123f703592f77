//! The `has_..._privilege` functions and `pg_has_role`.

use cairn_sql_types::{Datum, SqlError, SqlState, aggregates, functions};

use super::{Call, Facts, names};
use crate::acl::{Kind, Privileges};
use crate::role::Identity;
use crate::schema::{Oid, Relation};
use crate::shared::FIRST_DATABASE;
use crate::snapshot::Catalog;
use crate::system::database_names;

/// The privileges that PostgreSQL grants to PUBLIC by default. They apply to object kinds whose grants Cairn does not
/// store.
const GRANTED_TO_PUBLIC: [&str; 3] = ["execute", "connect", "temporary"];

/// Functions that PostgreSQL restricts to superusers by default.
pub const FOR_SUPERUSERS: [&str; 4] = ["pg_reload_conf", "pg_stat_reset", "pg_stat_statements_reset", "pg_switch_wal"];

impl Call<'_> {
    /// Returns whether a role has any of the listed privileges. The arguments are `[role,] object, [column,]
    /// privileges`.
    pub(super) fn privilege(&self, function: &str) -> Result<Datum, SqlError> {
        if function == "pg_has_role" {
            return self.has_role();
        }
        let least = if function == "has_column_privilege" { 3 } else { 2 };
        let named = usize::from(self.args.len() > least);
        let who = self.role_to_check(named == 1)?;
        let (object, wanted) = (self.args.get(named), self.text(self.args.len() - 1));
        let wanted = parse_privileges(wanted)?;
        let kind = match function {
            "has_table_privilege" | "has_column_privilege" | "has_any_column_privilege" => Kind::Relation,
            "has_sequence_privilege" => Kind::Sequence,
            "has_schema_privilege" => Kind::Schema,
            "has_type_privilege" => Kind::Type,
            "has_database_privilege" => Kind::Database,
            "has_function_privilege" => Kind::Function,
            // No such object can be created.
            "has_server_privilege" | "has_foreign_data_wrapper_privilege" => {
                let Some(Datum::Text(name)) = object else { return Ok(Datum::Null) };
                let kind = if function == "has_server_privilege" { "server" } else { "foreign-data wrapper" };
                return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, format!("{kind} \"{name}\" does not exist")));
            }
            _ => {
                let is_public =
                    |(own, _): &(Privileges, bool)| own.names().any(|name| GRANTED_TO_PUBLIC.contains(&name));
                let language = function == "has_language_privilege";
                return Ok(Datum::Bool(who.superuser || language || wanted.iter().any(is_public)));
            }
        };
        let is_of_columns = function.ends_with("column_privilege");
        let valid = if is_of_columns { Privileges::ON_COLUMNS } else { kind.all() };
        if let Some((wrong, _)) = wanted.iter().find(|(own, _)| own.within(valid).is_empty()) {
            return Err(unrecognized(&wrong.names().collect::<String>().to_uppercase()));
        }
        if kind == Kind::Database {
            let Some(catalog) = self.database(object)? else { return Ok(Datum::Null) };
            let holds = |(privilege, option): &(Privileges, bool)| {
                let (held, grantable) = catalog.held_on_database(&self.facts.shared, &who, *privilege);
                !held.is_empty() && (!option || !grantable.is_empty())
            };
            return Ok(Datum::Bool(wanted.iter().any(holds)));
        }
        let Some(object) = self.object(kind, object)? else { return Ok(Datum::Null) };
        if kind == Kind::Function && self.catalog.routine(object).is_none() {
            return Ok(self.may_call_built_in(&who, object));
        }
        if function == "has_column_privilege" && !self.has_column(object, self.args.get(named + 1))? {
            return Ok(Datum::Null);
        }
        // A system column has only the privileges of its table.
        let column = (function == "has_column_privilege").then(|| match self.args.get(named + 1) {
            Some(Datum::Int2(number)) => usize::try_from(*number - 1).unwrap_or(usize::MAX),
            _ => {
                let relation = self.catalog.relation_by_oid(object);
                relation.and_then(|own| own.column_position(self.text(named + 1))).unwrap_or(usize::MAX)
            }
        });
        let holds = |(privilege, option): &(Privileges, bool)| {
            let (held, grantable) = match is_of_columns {
                true => self.catalog.held_on_column(&who, object, column, *privilege),
                false => self.catalog.held(&who, kind, object, *privilege),
            };
            !held.is_empty() && (!option || !grantable.is_empty())
        };
        Ok(Datum::Bool(wanted.iter().any(holds)))
    }

    /// Implements `row_security_active(table)`.
    pub(super) fn row_security_active(&self) -> Result<Datum, SqlError> {
        let Facts { shared, identity, .. } = self.facts;
        let table = self.object(Kind::Relation, self.args.first())?;
        Ok(Datum::Bool(table.is_some_and(|table| self.catalog.active_row_security(shared, identity, table).is_some())))
    }

    /// Returns whether a role may call a built-in function, or NULL if there is no such function.
    fn may_call_built_in(&self, who: &Identity, function: Oid) -> Datum {
        let scalar = functions::all().find(|own| own.oid == function.0).map(|own| own.name);
        match scalar.or_else(|| aggregates::all().find(|own| own.oid == function.0).map(|own| own.name)) {
            Some(name) => Datum::Bool(who.superuser || !FOR_SUPERUSERS.contains(&name)),
            None => Datum::Null,
        }
    }

    /// Returns whether a column exists. An unknown name fails with 42703, while an unknown or dropped column number
    /// returns false.
    fn has_column(&self, relation: Oid, column: Option<&Datum>) -> Result<bool, SqlError> {
        let Some(found) = self.catalog.relation_by_oid(relation) else { return Ok(false) };
        let names: Vec<Option<String>> = match found {
            Relation::Table(table) => {
                table.columns.iter().map(|own| (!own.dropped).then(|| own.name.to_string())).collect()
            }
            Relation::View(view) => view.columns.iter().map(|(name, _)| Some(name.to_string())).collect(),
            Relation::System(system) => system.columns.iter().map(|(name, _)| Some((*name).to_owned())).collect(),
            _ => return Ok(true),
        };
        match column {
            Some(Datum::Text(name)) if names.iter().flatten().any(|own| **own == **name) => Ok(true),
            Some(Datum::Text(name)) if name.starts_with("........pg.dropped.") => Ok(false),
            Some(Datum::Text(name)) => {
                let relation = found.identity().1;
                let message = format!("column \"{name}\" of relation \"{relation}\" does not exist");
                Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message))
            }
            Some(Datum::Int2(number)) => {
                let place = usize::try_from(*number - 1).ok();
                Ok(*number < 0 || place.and_then(|at| names.get(at)).is_some_and(Option::is_some))
            }
            _ => Ok(false),
        }
    }

    /// Returns the catalog of a database given by name or OID, or `None` for an unknown OID.
    fn database(&self, database: Option<&Datum>) -> Result<Option<&Catalog>, SqlError> {
        let oid = match database {
            Some(Datum::Oid(oid)) => Oid(*oid),
            Some(Datum::Text(name)) => {
                let found = database_names(self.catalog, self.facts).find(|(_, known)| **known == **name);
                // The first database has other names too, and the templates have no catalog of their own.
                let is_alias = matches!(&**name, "postgres" | "cairn" | "template0" | "template1");
                found.map(|(oid, _)| oid).or(is_alias.then_some(FIRST_DATABASE)).ok_or_else(|| {
                    SqlError::new(SqlState::INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist"))
                })?
            }
            _ => return Ok(None),
        };
        let others = self.facts.databases.iter().map(|now| &*now.catalog);
        Ok(std::iter::once(self.catalog).chain(others).find(|catalog| catalog.home.database == oid))
    }

    /// Returns the role to check: the first argument if `named` is set, and otherwise the current role.
    fn role_to_check(&self, named: bool) -> Result<Identity, SqlError> {
        let role = match self.args.first().filter(|_| named) {
            None => return Ok(self.facts.identity.clone()),
            Some(Datum::Text(name)) if **name == *"public" => return Ok(self.facts.shared.identity(Oid(0), Oid(0))),
            Some(Datum::Text(name)) => self.role(name)?,
            Some(_) => self.oid(0),
        };
        Ok(self.facts.shared.identity(role, self.catalog.home.database))
    }

    fn role(&self, name: &str) -> Result<Oid, SqlError> {
        self.facts
            .role_named(name)
            .ok_or_else(|| SqlError::new(SqlState::UNDEFINED_OBJECT, format!("role \"{name}\" does not exist")))
    }

    /// Resolves an object given by name or OID. Returns `None` for an unknown OID.
    fn object(&self, kind: Kind, object: Option<&Datum>) -> Result<Option<Oid>, SqlError> {
        let found = match object {
            Some(Datum::Text(name)) => match kind {
                Kind::Schema => {
                    let found = self.catalog.schema(name).map(|schema| schema.oid);
                    let message = format!("schema \"{name}\" does not exist");
                    found.ok_or_else(|| SqlError::new(SqlState::INVALID_SCHEMA_NAME, message))?
                }
                Kind::Database => self.catalog.home.database,
                Kind::Function => {
                    Oid(super::reg_in(self.catalog, self.facts, cairn_sql_types::TypeId::REGPROCEDURE, name)?)
                }
                Kind::Type => Oid(super::reg_in(self.catalog, self.facts, cairn_sql_types::TypeId::REGTYPE, name)?),
                Kind::Relation | Kind::Sequence => {
                    let parts = names::split_name(name)?;
                    names::find_relation(self.catalog, self.facts, &parts).ok_or_else(|| {
                        SqlError::new(SqlState::UNDEFINED_TABLE, format!("relation \"{name}\" does not exist"))
                    })?
                }
            },
            Some(Datum::Oid(oid)) => Oid(*oid),
            _ => return Ok(None),
        };
        let exists = match kind {
            Kind::Schema => self.catalog.schema_by_oid(found).is_some(),
            Kind::Type | Kind::Database | Kind::Function => true,
            Kind::Relation | Kind::Sequence => self.catalog.relation_by_oid(found).is_some(),
        };
        if kind == Kind::Sequence && !matches!(self.catalog.relation_by_oid(found), Some(Relation::Sequence(_)) | None)
        {
            let name = self.catalog.relation_by_oid(found).map(|relation| relation.identity().1).unwrap_or_default();
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{name}\" is not a sequence")));
        }
        Ok(exists.then_some(found))
    }

    /// Implements `pg_has_role([role,] of, 'USAGE' | 'MEMBER')`.
    fn has_role(&self) -> Result<Datum, SqlError> {
        let named = usize::from(self.args.len() > 2);
        let who = self.role_to_check(named == 1)?;
        let of = match self.args.get(named) {
            Some(Datum::Text(name)) => self.role(name)?,
            Some(_) => self.oid(named),
            None => return Ok(Datum::Null),
        };
        let shared = &self.facts.shared;
        let group = if of == crate::role::DATABASE_OWNER { shared.owner_of(self.catalog.home.database) } else { of };
        let member = || who.role == of || shared.roles_of(who.role, false).contains(&group);
        let mut any = false;
        for wanted in self.text(named + 1).split(',') {
            any |= match wanted.trim().to_lowercase().as_str() {
                "usage" => who.has(of),
                "member" => who.superuser || member(),
                "usage with grant option"
                | "usage with admin option"
                | "member with grant option"
                | "member with admin option" => who.superuser || self.administers(&who, of),
                _ => return Err(unrecognized(wanted)),
            };
        }
        Ok(Datum::Bool(any))
    }

    fn administers(&self, who: &Identity, of: Oid) -> bool {
        let roles = who.roles.iter().filter_map(|role| self.facts.shared.role_by_oid(*role));
        { roles }.any(|role| role.member_of.iter().any(|membership| membership.admin && membership.role == of.0))
    }
}

fn unrecognized(name: &str) -> SqlError {
    let message = format!("unrecognized privilege type: \"{}\"", name.trim());
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// Parses a list such as `SELECT, INSERT WITH GRANT OPTION`.
fn parse_privileges(text: &str) -> Result<Vec<(Privileges, bool)>, SqlError> {
    let one = |name: &str| {
        let lower = name.trim().to_lowercase();
        let plain = lower.strip_suffix(" with grant option");
        let found = Privileges::named(plain.unwrap_or(&lower)).ok_or_else(|| unrecognized(name))?;
        Ok((found, plain.is_some()))
    };
    text.split(',').map(one).collect()
}
