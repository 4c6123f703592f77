//! Connection URLs: `kafka://user:password@host:port,host:port/topic?parameter=value`.
//!
//! Errors quote no part of a URL, because a mistyped password can end up in any of them.

use std::fmt;
use std::path::PathBuf;

use cairn_client::{Error, Result};
use percent_encoding::percent_decode_str;

use super::sasl::{Credentials, Mechanism};

const DEFAULT_PORT: u16 = 9092;
const TOPIC_BYTES_MAX: usize = 249;

/// Where a broker listens.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Endpoint {
    pub(super) host: String,
    pub(super) port: u16,
}

impl fmt::Display for Endpoint {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}:{}", self.host, self.port)
    }
}

/// A parsed connection URL.
pub(crate) struct Address {
    pub(super) bootstrap: Vec<Endpoint>,
    pub(super) credentials: Option<Credentials>,
    pub(super) uses_tls: bool,
    /// The trusted certificates, instead of the system's.
    pub(crate) root_cert: Option<PathBuf>,
    /// The topic to read, or the prefix of the topics to write.
    pub(crate) topic: String,
    /// The URL of a schema registry. It is not an option of the subscription, because it can contain a password.
    pub(crate) schema_registry: Option<String>,
}

impl Address {
    pub(crate) fn parse(url: &str) -> Result<Self> {
        let rest = url.strip_prefix("kafka://").ok_or_else(|| invalid("it does not start with kafka://"))?;
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (authority, topic) = rest.split_once('/').ok_or_else(|| invalid("it names no topic"))?;
        if !(1..=TOPIC_BYTES_MAX).contains(&topic.len()) || !topic.chars().all(is_topic_character) {
            return Err(invalid("a topic name has 1 to 249 letters, digits, dots, hyphens and underscores"));
        }
        let (login, hosts) =
            authority.rsplit_once('@').map_or((None, authority), |(login, hosts)| (Some(login), hosts));
        let mut address = Self {
            bootstrap: hosts.split(',').map(parse_endpoint).collect::<Result<_>>()?,
            credentials: login.map(parse_login).transpose()?,
            uses_tls: false,
            root_cert: None,
            topic: topic.to_owned(),
            schema_registry: None,
        };
        for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
            let (name, value) = parameter.split_once('=').ok_or_else(|| invalid("a parameter has no value"))?;
            address.set(name, value)?;
        }
        let registry_uses_tls = address.schema_registry.as_ref().is_some_and(|url| url.starts_with("https://"));
        if address.root_cert.is_some() && !address.uses_tls && !registry_uses_tls {
            return Err(invalid("sslrootcert needs sslmode=verify-full"));
        }
        Ok(address)
    }

    fn set(&mut self, name: &str, value: &str) -> Result<()> {
        match (name, value) {
            ("sslmode", "disable") => self.uses_tls = false,
            ("sslmode", "verify-full") => self.uses_tls = true,
            ("sslmode", _) => return Err(invalid("sslmode must be disable or verify-full")),
            ("sslrootcert", _) => self.root_cert = Some(decode(value)?.into()),
            ("sasl_mechanism", _) => {
                let credentials = self.credentials.as_mut().ok_or_else(|| invalid("sasl_mechanism needs a user"))?;
                credentials.mechanism = Mechanism::named(value)
                    .ok_or_else(|| invalid("sasl_mechanism must be plain, scram-sha-256 or scram-sha-512"))?;
            }
            ("schema_registry", _) => {
                // In a URL that is not encoded as a whole, the escapes belong to the registry's password.
                let url = if value.contains("://") { value.to_owned() } else { decode(value)? };
                if !url.starts_with("http://") && !url.starts_with("https://") {
                    return Err(invalid("schema_registry must start with http:// or https://"));
                }
                self.schema_registry = Some(url);
            }
            _ => {
                return Err(invalid(
                    "the only parameters are sslmode, sslrootcert, sasl_mechanism and schema_registry",
                ));
            }
        }
        Ok(())
    }
}

pub(crate) fn is_topic_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '.' | '_' | '-')
}

fn parse_login(login: &str) -> Result<Credentials> {
    let (user, password) = login.split_once(':').ok_or_else(|| invalid("the user has no password"))?;
    Ok(Credentials { mechanism: Mechanism::ScramSha256, user: decode(user)?, password: decode(password)? })
}

fn parse_endpoint(text: &str) -> Result<Endpoint> {
    let (host, port) = match text.rsplit_once(':').filter(|_| !text.ends_with(']')) {
        Some((host, port)) => (host, port.parse().map_err(|_| invalid("a port is not a number up to 65535"))?),
        None => (text, DEFAULT_PORT),
    };
    match host.trim_start_matches('[').trim_end_matches(']') {
        "" => Err(invalid("a host is empty")),
        host => Ok(Endpoint { host: host.to_owned(), port }),
    }
}

fn decode(text: &str) -> Result<String> {
    let decoded = percent_decode_str(text).decode_utf8().ok().filter(|text| !text.contains('\0'));
    decoded.map(String::from).ok_or_else(|| invalid("a percent-encoded part is not valid text"))
}

fn invalid(problem: &str) -> Error {
    Error::new("42601", format!("invalid Kafka connection URL: {problem}"))
        .with_hint("The form is kafka://[user:password@]host:port[,...]/topic[?parameter=value&...].")
}
