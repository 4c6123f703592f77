//! The services that logins use: the audit log, and the check of cleartext passwords against an Argon2 hash or LDAP.
//!
//! The server asks for a cleartext password only if no network carries it unencrypted.

use std::sync::Arc;

use cairn_sql_session::{Actor, AuditLog, CleartextMethod, Event, EventKind};
use cairn_sql_types::{SqlError, SqlState, password};
use tokio::sync::Semaphore;

use crate::auth::Admission;
use crate::client_address::ClientAddress;
use crate::handshake::StartupParameters;
use crate::ldap::{self, Directory};

/// Limits the Argon2 hashes that are computed at once, because each takes a processor and much memory.
static ARGON2_SLOTS: Semaphore = Semaphore::const_new(2);

/// The longest cleartext password.
const PASSWORD_BYTES_MAX: usize = 1024;

/// The audit log and the directory of an instance.
#[derive(Clone, Default)]
pub struct LoginServices {
    /// The audit log, if one is configured.
    pub audit: Option<AuditLog>,
    /// The LDAP server, if one is configured.
    pub directory: Option<Arc<Directory>>,
}

/// The conditions under which one connection logs in.
#[derive(Clone, Copy)]
pub struct Login<'a> {
    /// `None` for the sessions that a coordinator opens on a participant.
    pub admission: Option<&'a Admission>,
    /// The client's own connection.
    pub address: ClientAddress,
    /// The instance's services.
    pub services: &'a LoginServices,
    /// Whether the client has used the admin socket, on which no role needs a password.
    pub is_admin: bool,
    /// The number of sessions by which the client may exceed the session limit.
    pub reserve: usize,
}

impl Login<'_> {
    /// Fails unless the client may send a cleartext password, and `method` can check it.
    pub(crate) fn allow_cleartext(&self, method: &CleartextMethod, user: &str, is_tls: bool) -> Result<(), SqlError> {
        if !is_tls && !self.address.is_private {
            let message = format!("authentication of user \"{user}\" requires an encrypted connection");
            return Err(SqlError::new(SqlState::INVALID_AUTHORIZATION, message)
                .detail("The role's password would cross a network as cleartext.")
                .hint("Connect with TLS. A local or HTTP client of a follower needs TLS between the instances."));
        }
        match method {
            CleartextMethod::Ldap => self.directory(user).map(drop),
            CleartextMethod::Argon2(_) => Ok(()),
        }
    }

    /// Checks the body of a PasswordMessage.
    pub(crate) async fn check_cleartext(
        &self,
        method: CleartextMethod,
        user: &str,
        body: &[u8],
    ) -> Result<(), SqlError> {
        let is_plausible = |text: &&[u8]| (1..=PASSWORD_BYTES_MAX).contains(&text.len()) && !text.contains(&0);
        let name = if method == CleartextMethod::Ldap { "LDAP" } else { "password" };
        let is_accepted = match (body.strip_suffix(&[0]).filter(is_plausible), method) {
            (None, _) => false,
            (Some(text), CleartextMethod::Ldap) => self.directory(user)?.accepts(user, text).await?,
            (Some(text), CleartextMethod::Argon2(hash)) => {
                let (slot, text) = (ARGON2_SLOTS.acquire().await, text.to_vec());
                let verify = move || {
                    // The slot stays taken if the client leaves before the hash is complete.
                    let _slot = slot;
                    password::matches_argon2(&text, &hash)
                };
                tokio::task::spawn_blocking(verify).await.unwrap_or(false)
            }
        };
        let refused = || format!("{name} authentication failed for user \"{user}\"");
        if is_accepted { Ok(()) } else { Err(SqlError::new(SqlState::INVALID_PASSWORD, refused())) }
    }

    fn directory(&self, user: &str) -> Result<&Directory, SqlError> {
        let missing = || ldap::unavailable(user, "The instance has no instance.ldap.connect.".to_owned());
        self.services.directory.as_deref().ok_or_else(missing)
    }

    /// Records a refused login in the audit log.
    pub(crate) fn record_failure(&self, client: &StartupParameters, error: &SqlError) {
        let Some(log) = &self.services.audit else { return };
        let (user, database) = (client.user.clone(), client.database.clone().unwrap_or_else(|| client.user.clone()));
        let actor =
            Actor { user: Some(user), database: Some(database), client: self.address.client, ..Actor::default() };
        let mut event = Event::new(EventKind::LoginFailed, Some(Arc::new(actor)));
        event.state = error.state();
        log.record(event.with_detail(error.fields().message.clone()));
    }
}
