//! DDL for keyspaces and types, and the steps that all DDL shares.

use cairn_cql_protocol::ast::{Alteration, Ddl, Name, Options};
use cairn_cql_protocol::response::{Response, SchemaChange};
use cairn_sql_access::{Mode, Retry, Session, SqlError, SqlState, quote_identifier};

use super::{run_script, tables};
use crate::schema::definition::{TYPE_SUFFIX, TypeDefinition, to_comment};
use crate::schema::{Keyspace, Namespace, Origin, Schema, Table, cache, options};
use crate::sql::{comma_list, literal, qualified};
use crate::{Error, Result, Server, Type, invalid};

/// DDL rewrites a whole stored definition, so it commits only if its keyspace is still as it was. This lock joins that
/// test to the commit. Only superusers can take it, and it is never held while a client's statement waits for a table.
const LOCK: &str = "SELECT pg_catalog.pg_advisory_lock(pg_catalog.hashtext('cql'), 1)";
const NAME_BYTES_MAX: usize = 48;

/// The SQL of a DDL statement.
#[derive(Default)]
pub(super) struct Script {
    pub(super) statements: Vec<String>,
    pub(super) ineffective_options: Vec<String>,
    /// Whether new sharded tables use the default hash instead of tokens.
    pub(super) uses_default_hash: bool,
    pub(super) omits_token_index: bool,
    /// Whether a new table has no write timestamps by default.
    pub(super) omits_timestamps: bool,
}

pub(crate) async fn run(
    server: &Server,
    session: &mut Session,
    ddl: &Ddl,
    is_conditional: bool,
    current: &str,
) -> Result<Response> {
    let (mut refusals, mut retry) = (0, Retry::default());
    loop {
        let schema = cache::refresh(server, true).await?;
        let names = Namespace { schema: &schema, current };
        if is_conditional && is_done(ddl, names)? {
            return Ok(Response::void());
        }
        let mut script = Script {
            omits_timestamps: refusals > 0,
            uses_default_hash: refusals > 1,
            omits_token_index: refusals > 1,
            ..Script::default()
        };
        let change = script.translate(session, ddl, names).await?;
        session.begin(Mode::ReadWrite);
        let outcome = script.commit_if_current(server, session, &schema, &change.keyspace).await;
        session.rollback().await?;
        match outcome {
            Ok(()) => {
                cache::announce_change(server).await?;
                return Ok(script.response(&change));
            }
            // During a rolling upgrade, the leader refuses or lacks write timestamps. An earlier one does the same with
            // `distribution_hash` and the token index.
            Err(error)
                if refusals < 2
                    && matches!(ddl, Ddl::CreateTable(..))
                    && matches!(error.state(), "55000" | "22023" | "42883") =>
            {
                refusals += 1;
            }
            Err(Error::Sql(error)) if retry.after(&error).await => {}
            Err(error) => return Err(error),
        }
    }
}

/// Fails with 40001 if a keyspace differs from its state in `basis`.
async fn check_unchanged(server: &Server, basis: &Schema, keyspace: &str) -> Result<()> {
    let schema = cache::refresh(server, true).await?;
    if schema.version != basis.version && schema.changes_since(basis).iter().any(|own| own.keyspace == keyspace) {
        let message = format!("keyspace {keyspace} was changed concurrently");
        return Err(SqlError::new(SqlState::SERIALIZATION_FAILURE, message).into());
    }
    Ok(())
}

pub(crate) async fn truncate(session: &mut Session, table: &Table) -> Result<Response> {
    let statement = format!("TRUNCATE {}", comma_list(table.sql_tables()));
    run_script(session, &[statement]).await.map(|()| Response::void())
}

/// Returns whether the object to create exists, or the object to drop does not.
fn is_done(ddl: &Ddl, names: Namespace<'_>) -> Result<bool> {
    let keyspaces = &names.schema.keyspaces;
    let of = |name: &Name| names.keyspace_name(name.keyspace.as_deref()).map(|name| keyspaces.get(name));
    Ok(match ddl {
        Ddl::CreateKeyspace(name, _) => keyspaces.contains_key(name),
        Ddl::DropKeyspace(name) => !keyspaces.contains_key(name),
        Ddl::CreateTable(name, _) => names.table(name).is_ok(),
        Ddl::DropTable(name) => of(name)?.is_none_or(|own| own.table(&name.name).is_err()),
        Ddl::CreateType(name, _) => of(name)?.is_some_and(|own| own.user_type(&name.name).is_ok()),
        Ddl::DropType(name) => of(name)?.is_none_or(|own| own.user_type(&name.name).is_err()),
        Ddl::DropIndex(name) => of(name)?.is_none_or(|own| own.indexed_table(&name.name).is_none()),
        Ddl::CreateIndex { name, table, column, part } => {
            tables::new_index(names.keyspace_of(table)?, names.table(table)?, name.as_deref(), column, part.as_deref())?
                .is_none()
        }
        Ddl::AlterKeyspace(..) | Ddl::AlterTable(..) | Ddl::AlterType(..) => false,
    })
}

pub(super) fn check_name(name: &str) -> Result<()> {
    if name.len() > NAME_BYTES_MAX || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_') {
        invalid!("Invalid name \"{name}\": it must have at most {NAME_BYTES_MAX} letters, digits and underscores");
    }
    Ok(())
}

fn modifiable(keyspace: &Keyspace) -> Result<&Keyspace> {
    if keyspace.is_system {
        invalid!("{} keyspace is not user-modifiable", keyspace.name);
    }
    Ok(keyspace)
}

fn domain(keyspace: &Keyspace, ty: &str) -> String {
    qualified(&keyspace.name, &format!("{ty}{TYPE_SUFFIX}"))
}

impl Script {
    pub(super) fn add(&mut self, statement: String) {
        self.statements.push(statement);
    }

    /// Runs the statements in the open transaction, and commits it unless `basis` is outdated for their keyspace.
    async fn commit_if_current(
        &self,
        server: &Server,
        session: &mut Session,
        basis: &Schema,
        keyspace: &str,
    ) -> Result<()> {
        if let Err(error) = session.script(&self.statements.join(";\n")).await {
            session.rollback().await?;
            // A concurrent change may have caused the error, which `IF EXISTS` or `IF NOT EXISTS` must then avoid.
            return check_unchanged(server, basis, keyspace).await.and(Err(error.into()));
        }
        // Dropping this session releases the lock.
        let mut holder = server.log_in_as(&server.options.superuser).await?;
        holder.script(LOCK).await?;
        check_unchanged(server, basis, keyspace).await?;
        Ok(session.commit().await?)
    }

    fn response(&self, change: &SchemaChange) -> Response {
        let mut response = Response::schema_change(change);
        if self.omits_timestamps {
            response.warn(
                "The table has no write timestamps, because an instance runs an earlier release. \
                 After the upgrade, add them with ALTER TABLE ... WITH write_timestamps = true",
            );
        } else if !self.ineffective_options.is_empty() {
            let options = self.ineffective_options.join(", ");
            response.warn(&format!("These options are stored but have no effect: {options}"));
        }
        response
    }

    async fn translate(&mut self, session: &mut Session, ddl: &Ddl, names: Namespace<'_>) -> Result<SchemaChange> {
        let of = |name: &Name| names.keyspace_of(name).and_then(modifiable);
        let changed = |change: &'static str, target: &'static str, name: &Name| {
            of(name).map(|keyspace| SchemaChange::new(change, target, &keyspace.name, &name.name))
        };
        match ddl {
            Ddl::CreateKeyspace(name, _) if names.schema.keyspaces.contains_key(name) => {
                Err(Error::AlreadyExists { keyspace: name.clone(), table: String::new() })
            }
            Ddl::CreateKeyspace(name, options) => {
                check_name(name)?;
                self.add(format!("CREATE SCHEMA {}", quote_identifier(name)));
                self.store_keyspace("CREATED", name, options.clone())
            }
            Ddl::AlterKeyspace(name, options) => {
                let old = modifiable(names.schema.keyspace(name)?)?.options.clone();
                self.store_keyspace("UPDATED", name, old.into_iter().chain(options.clone()).collect())
            }
            Ddl::DropKeyspace(name) => {
                self.add(format!(
                    "DROP SCHEMA {} CASCADE",
                    quote_identifier(&modifiable(names.schema.keyspace(name)?)?.name)
                ));
                Ok(SchemaChange::new("DROPPED", "KEYSPACE", name, ""))
            }
            Ddl::CreateTable(name, table) => {
                self.create_table(session, of(name)?, &name.name, table).await.and(changed("CREATED", "TABLE", name))
            }
            Ddl::AlterTable(name, alteration) => self
                .alter_table(session, of(name)?, names.table(name)?, alteration)
                .await
                .and(changed("UPDATED", "TABLE", name)),
            Ddl::DropTable(name) => {
                self.add(format!("DROP TABLE {}", comma_list(names.table(name)?.sql_tables())));
                changed("DROPPED", "TABLE", name)
            }
            Ddl::CreateIndex { name, table, column, part } => {
                let index =
                    tables::new_index(of(table)?, names.table(table)?, name.as_deref(), column, part.as_deref())?;
                let Some(index) = index else { invalid!("An index with this name or target already exists") };
                self.create_index(names.table(table)?, index).and(changed("UPDATED", "TABLE", table))
            }
            Ddl::DropIndex(name) => self.drop_index(of(name)?, &name.name),
            Ddl::CreateType(name, fields) => {
                let (keyspace, mut definition) = (of(name)?, TypeDefinition::default());
                check_name(&name.name)?;
                if keyspace.user_type(&name.name).is_ok() || Type::native(&name.name).is_some() {
                    invalid!("A type with name '{}' already exists", name.name);
                }
                definition.add(keyspace, fields)?;
                self.add(format!("CREATE DOMAIN {} AS jsonb", domain(keyspace, &name.name)));
                self.store_type(keyspace, &name.name, definition).and(changed("CREATED", "TYPE", name))
            }
            Ddl::AlterType(name, alteration) => {
                self.alter_type(of(name)?, &name.name, alteration).and(changed("UPDATED", "TYPE", name))
            }
            Ddl::DropType(name) => {
                of(name)?.user_type(&name.name)?;
                if check_replacement(of(name)?, &name.name, None).is_err() {
                    invalid!("Cannot drop user type {} as it is still used by a table or another type", name.name);
                }
                self.add(format!("DROP DOMAIN {}", domain(of(name)?, &name.name)));
                changed("DROPPED", "TYPE", name)
            }
        }
    }

    fn store_keyspace(&mut self, change: &'static str, name: &str, mut own: Options) -> Result<SchemaChange> {
        options::check_keyspace(&mut own)?;
        self.ineffective_options.extend(own.keys().filter(|option| option.as_str() != "tier").cloned());
        self.add(format!("COMMENT ON SCHEMA {} IS {}", quote_identifier(name), literal(&to_comment(&own))));
        Ok(SchemaChange::new(change, "KEYSPACE", name, ""))
    }

    fn alter_type(&mut self, keyspace: &Keyspace, name: &str, alteration: &Alteration) -> Result<()> {
        let mut definition = keyspace.user_type(name)?.1.clone();
        match alteration {
            Alteration::Add(fields) => definition.add(keyspace, fields)?,
            Alteration::Rename(pairs) => {
                for (old, new) in pairs {
                    let Some(field) = definition.fields.iter_mut().find(|field| field.name == *old) else {
                        invalid!("Unknown field {old} in type {name}")
                    };
                    field.name.clone_from(new);
                }
            }
            _ => return Err(Error::Syntax("ALTER TYPE supports only ADD and RENAME".to_owned())),
        }
        self.store_type(keyspace, name, definition)
    }

    fn store_type(&mut self, keyspace: &Keyspace, name: &str, definition: TypeDefinition) -> Result<()> {
        self.add(format!("COMMENT ON DOMAIN {} IS {}", domain(keyspace, name), literal(&to_comment(&definition))));
        check_replacement(keyspace, name, Some(definition))
    }
}

/// Checks that all types and tables of a keyspace stay valid when a type is replaced or removed.
fn check_replacement(keyspace: &Keyspace, name: &str, definition: Option<TypeDefinition>) -> Result<()> {
    let others = keyspace.types.iter().filter(|own| own.0.name != name).map(|own| (own.0.name.clone(), own.1.clone()));
    let mut changed = Keyspace { name: keyspace.name.clone(), ..Keyspace::default() };
    changed.add_types(others.chain(definition.map(|own| (name.to_owned(), own))).collect())?;
    let mut tables = keyspace.tables.values().filter(|table| table.origin == Origin::Cql);
    tables.try_for_each(|table| Table::new(&changed, &table.name, Origin::Cql, table.definition.clone(), &[]).map(drop))
}
