//! By what instances of a cluster know each other: a secret, certificates, or both.

use cairn_config::Config;
use cairn_sql_session::AccessPolicy;

use super::secret::Secret;
use super::tls::Tls;

/// What this instance shows, and expects.
#[derive(Clone)]
pub(super) struct Credentials {
    pub(super) secret: Secret,
    pub(super) tls: Option<Tls>,
    /// Where it hears other instances; empty where the system chooses the port.
    pub(super) address: String,
    /// The restrictions that it declares for its clients.
    pub(super) access: AccessPolicy,
}

impl Credentials {
    /// Reads the files that the configuration names.
    pub(super) fn read(config: &Config) -> Result<Self, String> {
        let address = Some(config.peer_address()).filter(|address| !address.ends_with(":0")).unwrap_or_default();
        let access = crate::access::configured(config);
        Ok(Self { secret: Secret::read(config)?, tls: Tls::read(config)?, address: address.to_owned(), access })
    }

    /// Could anybody who reaches this instance be one of its cluster?
    pub(super) fn are_none(&self) -> bool {
        self.secret.0.is_empty() && self.tls.is_none()
    }
}
