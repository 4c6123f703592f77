//! LDAP authentication by a simple bind (RFC 4511, section 4.2), on a new connection for each login.
//!
//! A login has a time limit. After one has exceeded it, only one login at a time tries the directory and the others
//! fail at once, so a directory that hangs cannot occupy the instance's connection slots.

use std::fmt::Write as _;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::BytesMut;
use cairn_sql_types::{SqlError, SqlState};
use lber::common::TagClass;
use lber::structure::{PL, StructureTag};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;

/// The BER tags of universal types.
const INTEGER: u64 = 2;
const OCTET_STRING: u64 = 4;
const ENUMERATED: u64 = 10;
const SEQUENCE: u64 = 16;
/// The application tags of requests. The tag of a response is one higher.
const BIND: u64 = 0;
const UNBIND: u64 = 2;
const EXTENDED: u64 = 23;

const VERSION: u8 = 3;
const START_TLS_OID: &[u8] = b"1.3.6.1.4.1.1466.20037";
/// The result codes that refuse the user: constraintViolation (a locked account), noSuchObject,
/// inappropriateAuthentication and invalidCredentials.
const REFUSALS: [u8; 4] = [19, 32, 48, 49];
/// The limit also bounds the recursion of the BER parser.
const RESPONSE_BYTES_MAX: usize = 4096;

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
    settings: LdapSettings,
    /// Whether the last login exceeded the time limit.
    is_unresponsive: AtomicBool,
    /// Held by the login that tries an unresponsive directory.
    probe: Semaphore,
}

impl Directory {
    /// Creates the client. It connects only for a login.
    pub fn new(settings: LdapSettings) -> Self {
        Self { settings, is_unresponsive: AtomicBool::new(false), probe: Semaphore::new(1) }
    }

    /// Returns whether the directory accepts the password, which must not be empty: that would be an anonymous bind.
    pub(crate) async fn accepts(&self, user: &str, password: &[u8]) -> Result<bool, SqlError> {
        let LdapSettings { host, port, dn_format, timeout, .. } = &self.settings;
        let silent =
            || unavailable(user, format!("The LDAP server did not respond within {} ms.", timeout.as_millis()));
        let _probe = match self.is_unresponsive.load(Ordering::Relaxed) {
            true => Some(self.probe.try_acquire().map_err(|_| silent())?),
            false => None,
        };
        let name = dn_format.replace("$USER", &escape(user));
        let result = tokio::time::timeout(*timeout, self.connect_and_bind(&name, password)).await;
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

    async fn connect_and_bind(&self, name: &str, password: &[u8]) -> io::Result<bool> {
        let LdapSettings { host, port, tls, start_tls, .. } = &self.settings;
        let mut tcp = TcpStream::connect((host.as_str(), *port)).await?;
        tcp.set_nodelay(true)?;
        let Some(tls) = tls else { return bind(tcp, name, password).await };
        if *start_tls {
            let code = request(&mut tcp, 1, EXTENDED, vec![primitive(TagClass::Context, 0, START_TLS_OID)]).await?;
            if code != 0 {
                return Err(io::Error::other(format!("StartTLS was refused with result code {code}")));
            }
        }
        let server = ServerName::try_from(host.clone()).map_err(io::Error::other)?;
        bind(tls.connect(server, tcp).await?, name, password).await
    }
}

/// Returns error 08006, for a login that the directory has neither accepted nor refused.
pub(crate) fn unavailable(user: &str, detail: String) -> SqlError {
    SqlError::new(SqlState::of(b"08006"), format!("LDAP authentication is unavailable for user \"{user}\""))
        .detail(detail)
}

/// Escapes an attribute value of a distinguished name (RFC 4514). Any character may be escaped, so all ASCII
/// punctuation is, except that of ordinary user names.
fn escape(value: &str) -> String {
    let mut escaped = String::with_capacity(value.len());
    for character in value.chars() {
        if character.is_ascii_alphanumeric() || !character.is_ascii() || matches!(character, '.' | '-' | '_') {
            escaped.push(character);
        } else {
            let _ = write!(escaped, "\\{:02x}", u32::from(character));
        }
    }
    escaped
}

async fn bind(mut stream: impl AsyncRead + AsyncWrite + Unpin, name: &str, password: &[u8]) -> io::Result<bool> {
    let fields = vec![
        primitive(TagClass::Universal, INTEGER, &[VERSION]),
        primitive(TagClass::Universal, OCTET_STRING, name.as_bytes()),
        primitive(TagClass::Context, 0, password),
    ];
    let code = request(&mut stream, 2, BIND, fields).await?;
    // The server may already have closed the connection.
    let _ = send(&mut stream, 3, primitive(TagClass::Application, UNBIND, &[])).await;
    match code {
        0 => Ok(true),
        _ if REFUSALS.contains(&code) => Ok(false),
        _ => Err(io::Error::other(format!("the bind was refused with result code {code}"))),
    }
}

/// Sends a request, and returns the result code of its response.
async fn request(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    id: u8,
    operation: u64,
    fields: Vec<StructureTag>,
) -> io::Result<u8> {
    send(stream, id, StructureTag { class: TagClass::Application, id: operation, payload: PL::C(fields) }).await?;
    let invalid = || io::Error::other("the response is not valid LDAP");
    let (mut buffer, mut length) = (vec![0; RESPONSE_BYTES_MAX], 0);
    while length < buffer.len() {
        match stream.read(&mut buffer[length..]).await? {
            0 => return Err(io::Error::other("the server closed the connection")),
            count => length += count,
        }
        match lber::parse::parse_tag(&buffer[..length]) {
            Ok((_, message)) => return result_code(message, id, operation + 1).ok_or_else(invalid),
            Err(error) if error.is_incomplete() => {}
            Err(_) => break,
        }
    }
    Err(invalid())
}

async fn send(stream: &mut (impl AsyncWrite + Unpin), id: u8, operation: StructureTag) -> io::Result<()> {
    let payload = PL::C(vec![primitive(TagClass::Universal, INTEGER, &[id]), operation]);
    let mut bytes = BytesMut::new();
    lber::write::encode_into(&mut bytes, StructureTag { class: TagClass::Universal, id: SEQUENCE, payload })?;
    stream.write_all(&bytes).await?;
    stream.flush().await
}

/// Returns the result code of a message if it is the expected response.
fn result_code(message: StructureTag, id: u8, operation: u64) -> Option<u8> {
    let mut fields = message.expect_constructed()?.into_iter();
    fields.next()?.expect_primitive().filter(|own| *own == [id])?;
    let response = fields.next()?.match_class(TagClass::Application)?.match_id(operation)?;
    let code = response.expect_constructed()?.into_iter().next()?.match_id(ENUMERATED)?.expect_primitive()?;
    <[u8; 1]>::try_from(code).ok().map(|[code]| code)
}

fn primitive(class: TagClass, id: u64, bytes: &[u8]) -> StructureTag {
    StructureTag { class, id, payload: PL::P(bytes.to_vec()) }
}
