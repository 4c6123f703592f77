//! Connection settings and connection URLs.

use std::net::SocketAddr;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use percent_encoding::percent_decode_str;

use crate::{Error, Result};

/// The port on which a Cairn server listens by default.
const DEFAULT_PORT: u16 = 4327;

/// Supplies streams to a server that has no address, such as one in this process.
pub trait Connector: Send + Sync {
    /// Returns a new stream on which the server expects a startup packet or a cancel request.
    fn open(&self) -> Result<UnixStream>;

    /// Returns a connector whose streams the server attributes to `client`, or `None` if it cannot.
    fn on_behalf_of(&self, _client: RemoteClient) -> Option<Arc<dyn Connector>> {
        None
    }

    /// Returns the error to report when one of these streams breaks.
    fn connection_lost(&self, cause: io::Error) -> Error {
        connection_lost(cause)
    }
}

/// The connection of a client for which a front end, such as the HTTP listener, opens sessions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RemoteClient {
    /// The client's address.
    pub address: SocketAddr,
    /// The address that it connected to.
    pub server: SocketAddr,
    /// Whether the connection uses TLS.
    pub is_tls: bool,
}

/// Receives each statement before it is sent. It refuses the statement by returning the reason.
pub type Policy = Arc<dyn Fn(&str) -> Result<(), String> + Send + Sync>;

/// Where the server is.
#[derive(Clone)]
pub enum Host {
    /// A host name or an IP address.
    Tcp(String),
    /// A directory with the socket `.s.PGSQL.<port>`.
    SocketDirectory(PathBuf),
    /// The path of a Unix socket, such as `admin.sock`.
    Socket(PathBuf),
    /// A source of streams.
    Connector(Arc<dyn Connector>),
}

/// Whether a TCP connection uses TLS, as in libpq.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SslMode {
    /// Never.
    Disable,
    /// If the server offers it.
    Prefer,
    /// Always. The certificate chain is verified only if the root certificate file exists.
    Require,
    /// Always, with a verified certificate chain.
    VerifyCa,
    /// Always, with a verified certificate chain and host name.
    VerifyFull,
}

/// Whether a SCRAM login is bound to the server's certificate.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ChannelBindingMode {
    Disable,
    Prefer,
    Require,
}

/// How to connect and log in.
#[derive(Clone)]
#[non_exhaustive]
pub struct Config {
    /// The server.
    pub host: Host,
    /// The TCP port, or the number in the name of a Unix socket.
    pub port: u16,
    /// The role.
    pub user: String,
    /// The password, if the server asks for one.
    pub password: Option<String>,
    /// The database. Without one, the server uses the name of the role.
    pub database: Option<String>,
    /// Whether to use TLS.
    pub ssl_mode: SslMode,
    /// A PEM file with the trusted certificates. The default is `~/.postgresql/root.crt`. If that is missing,
    /// [`SslMode::VerifyFull`] uses those of the system.
    pub ssl_root_cert: Option<PathBuf>,
    /// The limit for establishing a TCP connection, and for each reply during login.
    pub connect_timeout: Option<Duration>,
    /// Further startup parameters, such as `application_name`.
    pub parameters: Vec<(String, String)>,
    /// A check of each statement.
    pub policy: Option<Policy>,
    pub(crate) channel_binding: ChannelBindingMode,
    /// A PEM file with certificate revocation lists.
    pub(crate) ssl_crl: Option<PathBuf>,
    pub(crate) requires_tls13: bool,
}

impl Default for Config {
    /// Returns the settings for a local server with the default configuration.
    fn default() -> Self {
        Self::new(Host::Tcp("127.0.0.1".to_owned()))
    }
}

impl Config {
    /// Returns the default settings for `host`.
    pub fn new(host: Host) -> Self {
        Self {
            host,
            port: DEFAULT_PORT,
            user: "postgres".to_owned(),
            password: None,
            database: None,
            ssl_mode: SslMode::Prefer,
            ssl_root_cert: None,
            connect_timeout: None,
            parameters: Vec::new(),
            policy: None,
            channel_binding: ChannelBindingMode::Prefer,
            ssl_crl: None,
            requires_tls13: false,
        }
    }

    /// Returns whether `text` starts like a connection URL.
    pub fn is_url(text: &str) -> bool {
        strip_scheme(text).is_some()
    }

    /// Parses `postgres://[user[:password]@][host][:port][/database][?key=value&...]`, with the keys of [`Self::set`].
    pub fn from_url(url: &str) -> Result<Self> {
        let mut config = Self::default();
        config.apply_url(url)?;
        Ok(config)
    }

    /// Overrides the settings that `url` contains. Errors do not quote the URL, which may contain a password.
    pub fn apply_url(&mut self, url: &str) -> Result<()> {
        parse_url(url)?.iter().try_for_each(|(key, value)| self.set(key, value))
    }

    /// Sets a libpq option: `host`, `port`, `user`, `password`, `dbname`, `sslmode`, `sslrootcert`, `connect_timeout`,
    /// `sslcrl`, `channel_binding`, `ssl_min_protocol_version`, `application_name` or `options`.
    pub fn set(&mut self, key: &str, value: &str) -> Result<()> {
        let bad_value = || invalid(format!("invalid value for connection option \"{key}\""));
        match key {
            "host" if value.starts_with('/') => self.host = Host::SocketDirectory(value.into()),
            "host" if value.contains(',') => return Err(Error::new("0A000", "multiple hosts are not supported")),
            "host" => self.host = Host::Tcp(value.to_owned()),
            "port" => self.port = value.parse().map_err(|_| bad_value())?,
            "user" => self.user = value.to_owned(),
            "password" => self.password = Some(value.to_owned()),
            "dbname" => self.database = Some(value.to_owned()),
            "sslmode" => {
                self.ssl_mode = match value {
                    "disable" => SslMode::Disable,
                    "allow" | "prefer" => SslMode::Prefer,
                    "require" => SslMode::Require,
                    "verify-ca" => SslMode::VerifyCa,
                    "verify-full" => SslMode::VerifyFull,
                    _ => return Err(bad_value()),
                }
            }
            "sslrootcert" => {
                self.ssl_root_cert = Some(value.into());
                if value == "system" && self.ssl_mode == SslMode::Prefer {
                    self.ssl_mode = SslMode::VerifyFull;
                }
            }
            "sslcrl" => self.ssl_crl = Some(value.into()),
            "channel_binding" => {
                self.channel_binding = match value {
                    "disable" => ChannelBindingMode::Disable,
                    "prefer" => ChannelBindingMode::Prefer,
                    "require" => ChannelBindingMode::Require,
                    _ => return Err(bad_value()),
                }
            }
            "ssl_min_protocol_version" => {
                self.requires_tls13 = match value.to_ascii_lowercase().as_str() {
                    "tlsv1" | "tlsv1.1" | "tlsv1.2" => false,
                    "tlsv1.3" => true,
                    _ => return Err(bad_value()),
                }
            }
            // Both values allow a connection without GSSAPI.
            "gssencmode" if matches!(value, "disable" | "prefer") => {}
            "connect_timeout" => {
                let seconds: u32 = value.parse().map_err(|_| bad_value())?;
                self.connect_timeout = (seconds > 0).then(|| Duration::from_secs(seconds.into()));
            }
            "application_name" | "options" => {
                self.parameters.retain(|(name, _)| name != key);
                self.parameters.push((key.to_owned(), value.to_owned()));
            }
            _ => return Err(Error::new("0A000", format!("connection option \"{key}\" is not supported"))),
        }
        Ok(())
    }

    /// Returns the server's address, for messages.
    pub fn address(&self) -> String {
        match &self.host {
            Host::Tcp(host) if host.contains(':') => format!("[{host}]:{}", self.port),
            Host::Tcp(host) => format!("{host}:{}", self.port),
            Host::SocketDirectory(directory) => format!("{}/.s.PGSQL.{}", directory.display(), self.port),
            Host::Socket(path) => path.display().to_string(),
            Host::Connector(_) => "the embedded database".to_owned(),
        }
    }

    pub(crate) fn connection_lost(&self, cause: io::Error) -> Error {
        match &self.host {
            Host::Connector(connector) => connector.connection_lost(cause),
            _ => connection_lost(cause),
        }
    }
}

impl fmt::Debug for Config {
    /// Omits the password.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = formatter.debug_struct("Config");
        fields.field("address", &self.address()).field("user", &self.user).field("database", &self.database);
        fields.finish_non_exhaustive()
    }
}

fn connection_lost(cause: io::Error) -> Error {
    Error::io("08006", "the connection to the server was lost", cause)
}

/// Returns the options that a URL contains.
pub(crate) fn parse_url(url: &str) -> Result<Vec<(String, String)>> {
    let rest = strip_scheme(url).ok_or_else(|| invalid("a connection URL must start with postgres://"))?;
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (authority, database) = rest.split_once('/').unwrap_or((rest, ""));
    let (login, address) = authority.rsplit_once('@').unwrap_or(("", authority));
    let (user, password) = login.split_once(':').unwrap_or((login, ""));
    let (host, port) = match address.strip_prefix('[').and_then(|address| address.split_once(']')) {
        Some((host, port)) => (host, port.strip_prefix(':').unwrap_or(port)),
        None => address.split_once(':').unwrap_or((address, "")),
    };
    let parts = [("user", user), ("password", password), ("host", host), ("port", port), ("dbname", database)];
    let mut options = Vec::new();
    for (key, value) in parts.into_iter().filter(|(_, value)| !value.is_empty()) {
        options.push((key.to_owned(), decode(value)?));
    }
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let (key, value) = pair.split_once('=').ok_or_else(|| invalid("a URL parameter has no value"))?;
        options.push((decode(key)?, decode(value)?));
    }
    Ok(options)
}

fn strip_scheme(text: &str) -> Option<&str> {
    ["postgres://", "postgresql://"].into_iter().find_map(|scheme| text.strip_prefix(scheme))
}

fn decode(text: &str) -> Result<String> {
    let decoded = percent_decode_str(text).decode_utf8();
    Ok(decoded.map_err(|_| invalid("a connection URL must be UTF-8"))?.into_owned())
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new("22023", message)
}
