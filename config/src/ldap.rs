//! The keys under `instance.ldap`.

use std::path::PathBuf;
use std::time::Duration;

/// The directory that authenticates the roles that are `USING LDAP`.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Ldap {
    /// The server. `None` disables LDAP.
    pub server: Option<LdapServer>,
    /// The distinguished name of a user, with `$USER` in place of the role's name.
    pub dn_format: String,
    /// Whether to request TLS on an `ldap://` connection.
    pub start_tls: bool,
    /// The CA certificates that verify the server. `None` means those of the system.
    pub ca_file: Option<PathBuf>,
    /// The time limit for one login.
    pub timeout: Duration,
}

/// The parts of an LDAP URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LdapServer {
    /// The host name or IP address.
    pub host: String,
    /// The TCP port.
    pub port: u16,
    /// Whether the scheme is `ldaps`.
    pub is_tls: bool,
}

impl LdapServer {
    /// Parses `ldap://host[:port]` or `ldaps://host[:port]`. The scheme `ldap` is optional. Empty text means none.
    pub(crate) fn parse(url: &str) -> Result<Option<Self>, String> {
        if url.is_empty() {
            return Ok(None);
        }
        let invalid = || "must be ldap://host[:port] or ldaps://host[:port]".to_owned();
        let (is_tls, address) = match url.split_once("://") {
            None => (false, url),
            Some((scheme @ ("ldap" | "ldaps"), rest)) => (scheme == "ldaps", rest.strip_suffix('/').unwrap_or(rest)),
            Some(_) => return Err(invalid()),
        };
        let (host, port) = match address.rsplit_once(':').filter(|_| !address.ends_with(']')) {
            Some((host, port)) => (host, port.parse().map_err(|_| invalid())?),
            None => (address, if is_tls { 636 } else { 389 }),
        };
        let ipv6 = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        let is_valid = match ipv6 {
            Some(address) => address.parse::<std::net::Ipv6Addr>().is_ok(),
            None => !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_')),
        };
        if is_valid { Ok(Some(Self { host: ipv6.unwrap_or(host).to_owned(), port, is_tls })) } else { Err(invalid()) }
    }
}

impl Ldap {
    /// Returns the reason if the keys contradict each other.
    pub(crate) fn check(&self) -> Result<(), &'static str> {
        let Some(server) = &self.server else {
            let is_unset = self.dn_format.is_empty() && !self.start_tls && self.ca_file.is_none();
            return if is_unset { Ok(()) } else { Err("the keys under instance.ldap need instance.ldap.connect") };
        };
        match (server.is_tls, self.start_tls) {
            _ if !self.dn_format.contains("$USER") => {
                Err("instance.ldap.dn_format must contain $USER, as in uid=$USER,dc=example,dc=org")
            }
            (true, true) => Err("instance.ldap.start_tls cannot be combined with an ldaps:// URL"),
            (false, false) if self.ca_file.is_some() => {
                Err("instance.ldap.ca_file needs an ldaps:// URL or instance.ldap.start_tls")
            }
            _ => Ok(()),
        }
    }
}
