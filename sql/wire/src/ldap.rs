//! LDAP authentication by a simple bind (RFC 4511, section 4.2), on a new connection for each login.
//!
//! A login has a time limit. After one has exceeded it, only one login at a time tries the directory and the others
//! fail at once, so a directory that hangs cannot occupy the instance's connection slots.
//!
//! `ldap3` reads responses of any size and depth, and panics on malformed ones. It therefore runs in a task of its own,
//! and reaches the directory through a socket pair that limits the response.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cairn_sql_types::{SqlError, SqlState};
use ldap3::exop::Exop;
use ldap3::{Ldap, LdapConnAsync, LdapConnSettings, LdapError, StdStream};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::Semaphore;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;

const START_TLS_OID: &str = "1.3.6.1.4.1.1466.20037";
/// The result codes that refuse the user: constraintViolation (a locked account), noSuchObject,
/// inappropriateAuthentication, invalidCredentials, insufficientAccessRights and unwillingToPerform (a disabled account).
const REFUSALS: [u32; 6] = [19, 32, 48, 49, 50, 53];
/// The limit also bounds the recursion of the BER parser.
const RESPONSE_BYTES_MAX: u64 = 4096;

/// The address of a directory server, and the way to log in to it.
pub struct LdapSettings {
    /// The host name or IP address.
    pub host: String,
    /// The TCP port.
    pub port: u16,
    /// Verifies the server's certificate. `None` sends passwords unencrypted.
    pub tls: Option<TlsConnector>,
    /// Whether TLS begins after a StartTLS request, instead of with the first byte.
    pub start_tls: bool,
    /// The distinguished name of a user, with `$USER` in place of the role's name.
    pub dn_format: String,
    /// The time limit for one login.
    pub timeout: Duration,
}

/// The directory server of the roles that are `USING LDAP`.
pub struct Directory {
    settings: Arc<LdapSettings>,
    /// Whether the last login exceeded the time limit.
    is_unresponsive: AtomicBool,
    /// Held by the login that tries an unresponsive directory.
    probe: Semaphore,
}

impl Directory {
    /// Creates the client. It connects only for a login.
    pub fn new(settings: LdapSettings) -> Self {
        Self { settings: Arc::new(settings), is_unresponsive: AtomicBool::new(false), probe: Semaphore::new(1) }
    }

    /// Returns whether the directory accepts the password, which must not be empty: that would be an anonymous bind.
    pub(crate) async fn accepts(&self, user: &str, password: &[u8]) -> Result<bool, SqlError> {
        let LdapSettings { host, port, dn_format, timeout, .. } = &*self.settings;
        let Ok(password) = String::from_utf8(password.to_vec()) else { return Ok(false) };
        let silent =
            || unavailable(user, format!("The LDAP server did not respond within {} ms.", timeout.as_millis()));
        let _probe = match self.is_unresponsive.load(Ordering::Relaxed) {
            true => Some(self.probe.try_acquire().map_err(|_| silent())?),
            false => None,
        };
        // Active Directory also takes `user@domain` and `domain\user`, which are not DNs and have no escapes.
        let value = if dn_format.contains('=') { ldap3::dn_escape(user) } else { user.into() };
        let login = connect_and_bind(self.settings.clone(), dn_format.replace("$USER", &value), password);
        let result =
            tokio::spawn(tokio::time::timeout(*timeout, login)).await.unwrap_or_else(|_| Ok(Err(no_response())));
        self.is_unresponsive.store(result.is_err(), Ordering::Relaxed);
        let error = match result {
            Ok(Ok(accepted)) => return Ok(accepted),
            Ok(Err(error)) => unavailable(user, format!("The request to the LDAP server failed: {error}.")),
            Err(_) => silent(),
        };
        let reason = error.fields().detail.as_deref().unwrap_or_default();
        tracing::warn!(%host, port, reason, "LDAP authentication is unavailable");
        Err(error)
    }
}

/// Returns error 08006, for a login that the directory has neither accepted nor refused.
pub(crate) fn unavailable(user: &str, detail: String) -> SqlError {
    SqlError::new(SqlState::of(b"08006"), format!("LDAP authentication is unavailable for user \"{user}\""))
        .detail(detail)
}

fn no_response() -> io::Error {
    io::Error::other("the server sent no valid LDAP response")
}

async fn connect_and_bind(settings: Arc<LdapSettings>, name: String, password: String) -> io::Result<bool> {
    let LdapSettings { host, port, tls, start_tls, .. } = &*settings;
    let mut tcp = TcpStream::connect((host.as_str(), *port)).await?;
    tcp.set_nodelay(true)?;
    let Some(tls) = tls else { return bind(tcp, name, password).await };
    if *start_tls {
        let code = exchange(&mut tcp, Request::StartTls).await?;
        if code != 0 {
            return Err(io::Error::other(format!("StartTLS was refused with result code {code}")));
        }
    }
    let server = ServerName::try_from(host.clone()).map_err(io::Error::other)?;
    bind(tls.connect(server, tcp).await?, name, password).await
}

async fn bind(stream: impl AsyncRead + AsyncWrite, name: String, password: String) -> io::Result<bool> {
    match exchange(stream, Request::Bind { name, password }).await? {
        0 => Ok(true),
        code if REFUSALS.contains(&code) => Ok(false),
        code => Err(io::Error::other(format!("the bind was refused with result code {code}"))),
    }
}

enum Request {
    StartTls,
    Bind { name: String, password: String },
}

impl Request {
    async fn send(self, mut ldap: Ldap) -> Result<u32, LdapError> {
        match self {
            Self::StartTls => Ok(ldap.extended(Exop { name: Some(START_TLS_OID.to_owned()), val: None }).await?.1.rc),
            Self::Bind { name, password } => {
                let code = ldap.simple_bind(&name, &password).await?.rc;
                // The server may already have closed the connection.
                let _ = ldap.unbind().await;
                Ok(code)
            }
        }
    }
}

/// Sends a request, and returns the result code of its response.
async fn exchange(stream: impl AsyncRead + AsyncWrite, request: Request) -> io::Result<u32> {
    let (library, relay) = UnixStream::pair()?;
    let settings = LdapConnSettings::new().set_std_stream(StdStream::Unix(library.into_std()?));
    let (connection, ldap) = LdapConnAsync::with_settings(settings, "ldapi:///").await.map_err(io::Error::other)?;
    let ((from_server, mut to_server), (mut requests, mut responses)) = (tokio::io::split(stream), relay.into_split());
    let send = async {
        tokio::join!(request.send(ldap), connection.drive(), tokio::io::copy(&mut requests, &mut to_server)).0
    };
    let receive = async {
        // After an error or at the limit, the library sees the end of the stream and fails its request.
        let _ = tokio::io::copy(&mut from_server.take(RESPONSE_BYTES_MAX), &mut responses).await;
        let _ = responses.shutdown().await;
        std::future::pending::<io::Result<u32>>().await
    };
    tokio::select! {
        code = send => code.map_err(|_| no_response()),
        never = receive => never,
    }
}
