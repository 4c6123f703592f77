//! Roles and permissions, which are SQL's.

use cairn_cql_protocol::ast::{Resource, RoleCommand, RoleOptions};
use cairn_cql_protocol::response::{Metadata, Response};
use cairn_sql_access::{Mode, Session, quote_identifier};
use cairn_sql_types::{SqlError, SqlState};

use super::run_script;
use crate::schema::Namespace;
use crate::sql::{comma_list, literal, query, text, transact};
use crate::storage::convert::to_value;
use crate::{Error, Result, Type};

/// The keyspaces, types and tables of a role, as ALTER names them, and their OIDs.
const CQL_OBJECTS: &str = "WITH r AS (SELECT oid FROM pg_roles WHERE rolname::text = $1)
    SELECT format('SCHEMA %I', nspname), n.oid::text FROM pg_namespace n JOIN r ON r.oid = nspowner
        WHERE obj_description(n.oid, 'pg_namespace') LIKE 'CQL 1 %'
    UNION ALL SELECT format('DOMAIN %s.%I', typnamespace::regnamespace, typname), t.oid::text
        FROM pg_type t JOIN r ON r.oid = typowner
        WHERE typtype = 'd' AND typbasetype = 'jsonb'::regtype AND obj_description(t.oid, 'pg_type') LIKE 'CQL 1 %'
    UNION ALL SELECT format('TABLE %s.%I', c.relnamespace::regnamespace, c.relname), c.oid::text
        FROM pg_class c JOIN r ON r.oid = c.relowner
        JOIN pg_class m ON m.relnamespace = c.relnamespace AND m.relname::text =
            replace(replace(c.relname::text, '$static', ''), '$tombstones', '')
        WHERE c.relkind = 'r' AND obj_description(m.oid, 'pg_class') LIKE 'CQL 1 %'";

/// Returns a row if SQL has given a table or domain something that can run code.
const SQL_CODE: &str = "SELECT FROM pg_constraint WHERE $1::oid IN (conrelid, contypid) AND contype NOT IN ('p', 'u')
    UNION ALL SELECT FROM pg_type WHERE oid = $1::oid AND typdefault IS NOT NULL
    UNION ALL SELECT FROM pg_trigger WHERE tgrelid = $1::oid AND NOT tgisinternal
    UNION ALL SELECT FROM pg_attribute WHERE attrelid = $1::oid AND NOT attisdropped AND (atthasdef OR atttypid >= 16384)
    UNION ALL SELECT FROM pg_inherits WHERE $1::oid IN (inhrelid, inhparent)
    UNION ALL SELECT FROM pg_index JOIN pg_depend ON classid = 'pg_class'::regclass AND objid = indexrelid
        WHERE indrelid = $1::oid AND refobjid >= 16384
            AND refclassid IN ('pg_proc'::regclass, 'pg_type'::regclass, 'pg_operator'::regclass)";

const OWNED_OBJECTS: &str = "WITH r AS (SELECT oid FROM pg_roles WHERE rolname::text = $1)
    SELECT pg_describe_object(classid, objid, 0) FROM pg_shdepend JOIN r ON r.oid = refobjid
        WHERE deptype = 'o' AND classid <> 'pg_default_acl'::regclass
    UNION ALL SELECT 'large object ' || l.oid FROM pg_largeobject_metadata l JOIN r ON r.oid = lomowner";

const TABLES_OF_SCHEMA: &str = "SELECT pg_catalog.format('%I.%I', nspname, relname)
    FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace WHERE nspname::text = $1 AND relkind IN ('r', 'p')";

pub(crate) async fn run(
    session: &mut Session,
    command: &RoleCommand,
    is_conditional: bool,
    names: Namespace<'_>,
) -> Result<Response> {
    let statements = match command {
        RoleCommand::Create(name, options) => vec![define("CREATE", name, options)],
        RoleCommand::Alter(name, options) => vec![define("ALTER", name, options)],
        RoleCommand::Drop(name) => {
            let work = async |session: &mut Session| drop_role(session, name).await;
            return respond(transact(session, Mode::ReadWrite, work).await, is_conditional);
        }
        RoleCommand::Membership { is_grant, role, member } => vec![grant(*is_grant, &quote_identifier(role), member)],
        RoleCommand::Privilege { is_grant, permission, resource, role } => {
            privileges(session, *is_grant, permission, resource, role, names).await?
        }
        RoleCommand::List { of, only_users } => return list(session, of.as_deref(), *only_users).await,
    };
    respond(run_script(session, &statements).await, is_conditional)
}

fn respond(outcome: Result<()>, is_conditional: bool) -> Result<Response> {
    match outcome {
        Err(error) if is_conditional && matches!(error.state(), "42710" | "42704") => Ok(Response::void()),
        outcome => outcome.map(|()| Response::void()),
    }
}

/// As in Cassandra, a role's permissions go with it, and its keyspaces, tables and types stay. They pass to the current
/// user, so they must hold no SQL code, which would then run with that user's privileges.
async fn drop_role(session: &mut Session, name: &str) -> Result<()> {
    let role = quote_identifier(name);
    let refuse = |object: &str| {
        let message = format!("role \"{name}\" cannot be dropped because some objects depend on it: {object}");
        Err(Error::Sql(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)))
    };
    // Other roles can define functions in the schemas of the client's path.
    session.script("SET LOCAL search_path = pg_catalog, pg_temp").await?;
    for row in query(session, CQL_OBJECTS, &[name]).await?.iter() {
        // The check follows the change, whose lock keeps the definition as it is.
        session.script(&format!("ALTER {} OWNER TO CURRENT_USER", text(&row[0]))).await?;
        if query(session, SQL_CODE, &[text(&row[1])]).await?.iter().next().is_some() {
            return refuse(&format!("{} has SQL expressions, constraints or triggers", text(&row[0])));
        }
    }
    if let Some(row) = query(session, OWNED_OBJECTS, &[name]).await?.iter().next() {
        return refuse(&format!("it owns {}", text(&row[0])));
    }
    Ok(session.script(&format!("DROP OWNED BY {role}; DROP ROLE {role}")).await?)
}

fn define(verb: &str, name: &str, options: &RoleOptions) -> String {
    let mut statement = format!("{verb} ROLE {}", quote_identifier(name));
    for (option, keyword) in [(options.can_log_in, "LOGIN"), (options.is_superuser, "SUPERUSER")] {
        statement.extend(option.map(|is_set| format!(" {}{keyword}", if is_set { "" } else { "NO" })));
    }
    statement.extend(options.password.as_ref().map(|password| format!(" PASSWORD {}", literal(password))));
    statement
}

fn grant(is_grant: bool, what: &str, role: &str) -> String {
    let role = quote_identifier(role);
    if is_grant { format!("GRANT {what} TO {role}") } else { format!("REVOKE {what} FROM {role}") }
}

/// Fails unless the current user may grant these privileges. SQL would only send a warning.
async fn require_grant_option(session: &mut Session, kind: &str, name: &str, privileges: &str) -> Result<()> {
    let sql = format!("SELECT WHERE pg_catalog.has_{kind}_privilege($1, $2)");
    for privilege in privileges.split(", ") {
        if query(session, &sql, &[name, &format!("{privilege} WITH GRANT OPTION")]).await?.iter().next().is_none() {
            let message = format!("permission denied to grant or revoke {privilege} on {kind} {name}");
            return Err(Error::Sql(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)));
        }
    }
    Ok(())
}

async fn privileges(
    session: &mut Session,
    is_grant: bool,
    permission: &str,
    resource: &Resource,
    role: &str,
    names: Namespace<'_>,
) -> Result<Vec<String>> {
    let change = |what: String| grant(is_grant, &what, role);
    let (on_tables, predefined_roles) = match (permission, resource) {
        ("SELECT", _) => ("SELECT", "pg_read_all_data"),
        ("MODIFY", _) => ("INSERT, UPDATE, DELETE, TRUNCATE", "pg_write_all_data"),
        ("ALL", _) => ("SELECT, INSERT, UPDATE, DELETE, TRUNCATE", "pg_read_all_data, pg_write_all_data"),
        ("CREATE", Resource::Keyspace(_)) => ("", ""),
        _ => return Err(Error::unsupported(format!("the permission {permission} on this resource"))),
    };
    let mut statements = Vec::new();
    let keyspace = match resource {
        Resource::AllKeyspaces => return Ok(vec![change(predefined_roles.to_owned())]),
        Resource::Table(name) => {
            let table = names.table(name)?;
            for name in table.sql_tables() {
                require_grant_option(session, "table", name, on_tables).await?;
            }
            statements.push(change(format!("{on_tables} ON {}", comma_list(table.sql_tables()))));
            &table.keyspace
        }
        Resource::Keyspace(name) => {
            let schema = quote_identifier(name);
            let creates = matches!(permission, "ALL" | "CREATE");
            require_grant_option(session, "schema", name, if creates { "CREATE" } else { "USAGE" }).await?;
            if !on_tables.is_empty() {
                for row in query(session, TABLES_OF_SCHEMA, &[name.as_str()]).await?.iter() {
                    require_grant_option(session, "table", text(&row[0]), on_tables).await?;
                }
                statements.push(change(format!("{on_tables} ON ALL TABLES IN SCHEMA {schema}")));
                statements.push(format!(
                    "ALTER DEFAULT PRIVILEGES IN SCHEMA {schema} {}",
                    change(format!("{on_tables} ON TABLES"))
                ));
            }
            statements.extend(creates.then(|| change(format!("CREATE ON SCHEMA {schema}"))));
            name
        }
    };
    statements.extend(is_grant.then(|| change(format!("USAGE ON SCHEMA {}", quote_identifier(keyspace)))));
    Ok(statements)
}

async fn list(session: &mut Session, of: Option<&str>, only_users: bool) -> Result<Response> {
    let sql = format!(
        "SELECT rolname::text, rolsuper, rolcanlogin FROM pg_catalog.pg_roles WHERE pg_catalog.left(rolname, 3) <> 'pg_'{}{} \
         ORDER BY 1",
        if only_users { " AND rolcanlogin" } else { "" },
        if of.is_some() { " AND pg_catalog.pg_has_role($1::name, oid, 'MEMBER')" } else { "" },
    );
    let names: &[&str] = if only_users { &["name", "super"] } else { &["role", "super", "login"] };
    let columns: Vec<_> =
        names.iter().map(|name| name.to_string()).zip([Type::Text, Type::Boolean, Type::Boolean]).collect();
    let mut rows = Vec::new();
    for row in query(session, &sql, of.as_slice()).await?.iter() {
        rows.push(
            row.iter().zip(&columns).map(|(datum, column)| to_value(datum, &column.1)).collect::<Result<Vec<_>>>()?,
        );
    }
    Ok(Response::rows(&Metadata { keyspace: "system_auth".to_owned(), table: "roles".to_owned(), columns }, &rows))
}
