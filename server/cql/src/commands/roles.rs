//! Roles and permissions, which are SQL's.

use cairn_cql_protocol::ast::{Resource, RoleCommand, RoleOptions};
use cairn_cql_protocol::response::{Metadata, Response};
use cairn_sql_access::{Session, quote_identifier};

use super::run_script;
use crate::schema::Namespace;
use crate::sql::{comma_list, literal, query};
use crate::storage::convert::to_value;
use crate::{Error, Result, Type};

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
            // In Cassandra, a role's permissions go with it and its tables stay.
            let role = quote_identifier(name);
            vec![format!("REASSIGN OWNED BY {role} TO CURRENT_USER; DROP OWNED BY {role}; DROP ROLE {role}")]
        }
        RoleCommand::Membership { is_grant, role, member } => vec![grant(*is_grant, &quote_identifier(role), member)],
        RoleCommand::Privilege { is_grant, permission, resource, role } => {
            privileges(*is_grant, permission, resource, role, names)?
        }
        RoleCommand::List { of, only_users } => return list(session, of.as_deref(), *only_users).await,
    };
    match run_script(session, &statements).await {
        Err(error) if is_conditional && matches!(error.state(), "42710" | "42704") => Ok(Response::void()),
        outcome => outcome.map(|()| Response::void()),
    }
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

fn privileges(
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
            statements.push(change(format!("{on_tables} ON {}", comma_list(table.stores().map(|store| &store.name)))));
            &table.keyspace
        }
        Resource::Keyspace(name) => {
            let schema = quote_identifier(name);
            if !on_tables.is_empty() {
                statements.push(change(format!("{on_tables} ON ALL TABLES IN SCHEMA {schema}")));
                statements.push(format!(
                    "ALTER DEFAULT PRIVILEGES IN SCHEMA {schema} {}",
                    change(format!("{on_tables} ON TABLES"))
                ));
            }
            statements
                .extend(matches!(permission, "ALL" | "CREATE").then(|| change(format!("CREATE ON SCHEMA {schema}"))));
            name
        }
    };
    statements.extend(is_grant.then(|| change(format!("USAGE ON SCHEMA {}", quote_identifier(keyspace)))));
    Ok(statements)
}

async fn list(session: &mut Session, of: Option<&str>, only_users: bool) -> Result<Response> {
    let sql = format!(
        "SELECT rolname::text, rolsuper, rolcanlogin FROM pg_catalog.pg_roles WHERE left(rolname, 3) <> 'pg_'{}{} ORDER BY 1",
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
