//! Creation of the roles that `[[auth.users]]` lists. It runs SQL as the superuser, so the roles are ordinary ones.

use std::convert::Infallible;
use std::time::Duration;

use cairn_client::{Config, Connection, Error, Result, quote_identifier, quote_literal};
use cairn_config::User;
use cairn_node::BoxError;

/// The pause before a cluster member tries again, for example because no leader has been elected yet.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// Creates or updates the roles. `admin` has the settings of a superuser's connection.
pub(crate) async fn create(users: &[User], admin: &Config) -> Result<(), BoxError> {
    if users.is_empty() {
        return Ok(());
    }
    let (users, admin) = (users.to_vec(), admin.clone());
    Ok(tokio::task::spawn_blocking(move || apply(&users, &admin)).await??)
}

/// Like [`create`], for a cluster member, which may have to wait for a leader. Returns only if the roles are invalid.
pub(crate) async fn create_when_ready(users: &[User], admin: &Config) -> Result<Infallible, BoxError> {
    while let Err(error) = create(users, admin).await {
        // Invalid values and names. Any other error may be due to an election, or to another instance doing the same.
        let code = error.downcast_ref::<Error>().map_or("", Error::code);
        if code.starts_with("22") || matches!(code, "42939" | "0A000") {
            return Err(error);
        }
        // An instance of another tier forwards even its own connections as ordinary clients.
        if code.starts_with("28") {
            tracing::info!("leaving auth.users to the instances of the primary replica set");
            break;
        }
        tracing::debug!(%error, "cannot create the configured users yet");
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    std::future::pending().await
}

fn apply(users: &[User], admin: &Config) -> Result<()> {
    let mut connection = Connection::connect(admin)?;
    cairn_dump::lift_quotas(&mut connection)?;
    connection.execute("SET statement_timeout = 0; SET lock_timeout = 0; SET password_encryption = 'scram-sha-256'")?;
    connection.execute("SET search_path = pg_catalog")?;
    connection.execute("BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE")?;
    for user in users {
        apply_user(&mut connection, user).map_err(|error| {
            let message = error.message();
            Error::new(error.code(), format!("cannot create user \"{}\" of auth.users: {message}", user.name))
        })?;
    }
    connection.execute("COMMIT")?;
    // The next start creates the roles again, so an in-memory server does not report them as unsaved changes.
    connection.execute("SELECT pg_catalog.cairn_mark_dumped(pg_catalog.cairn_committed_bytes())").map(drop)
}

fn apply_user(connection: &mut Connection, user: &User) -> Result<()> {
    let (role, name) = (quote_identifier(&user.name), quote_literal(&user.name));
    let exists = connection.execute(&format!("SELECT FROM pg_catalog.pg_roles WHERE rolname = {name}"))? > 0;
    let password = user.password.as_deref().map(|text| format!(" PASSWORD {}", quote_literal(text)));
    let command = if exists { "ALTER" } else { "CREATE" };
    connection.execute(&format!("{command} ROLE {role} LOGIN{}", password.unwrap_or_default()))?;
    let has_public = connection.execute("SELECT FROM pg_catalog.pg_namespace WHERE nspname = 'public'")? > 0;
    let on_public = has_public.then_some(("CREATE ON SCHEMA public", user.writes));
    for (privilege, is_held) in
        [("pg_read_all_data", user.reads), ("pg_write_all_data", user.writes)].into_iter().chain(on_public)
    {
        if is_held {
            connection.execute(&format!("GRANT {privilege} TO {role}"))?;
        } else if exists {
            connection.execute(&format!("REVOKE {privilege} FROM {role}"))?;
        }
    }
    Ok(())
}
