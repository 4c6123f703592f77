//! Where clients come in: TCP and Unix sockets.

use std::cell::Cell;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use cairn_config::{AuthMethod, Config, TlsFiles};
use cairn_sql_session::{AccessPolicy, CancelFlag, Core};
use cairn_sql_wire::{
    Attention, Auth, Binding, Cancels, ConnectionError, Line, Reception, Standing, Stream, Verifier, send_away,
    serve_and_report, turn_away,
};
use tokio::net::{TcpListener, UnixListener};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::sign::SingleCertAndKey;

use crate::access::{self, AccessControl};
use crate::cluster::ForwardedClient;
use crate::{certificates, machine};

/// The way in: what receives connections, and how many there are.
pub(crate) struct Door {
    reception: Reception,
    /// Decides which clients are admitted. `None`: only coordinators connect, which have admitted their clients.
    access: Option<Rc<AccessControl>>,
    /// Connections now, those that have not said yet what they want included.
    open: Cell<usize>,
    /// Twice the sessions, as in PostgreSQL: a cancel request must come through when all sessions are taken, and
    /// connections that never speak must not take all memory. Less where the process may open few files.
    open_max: usize,
}

impl Door {
    pub(crate) fn new(reception: Reception, access: Option<Rc<AccessControl>>, sessions_max: usize) -> Self {
        Self { reception, access, open: Cell::new(0), open_max: (2 * sessions_max).min(machine::connections_max()) }
    }

    pub(crate) fn access(&self) -> Option<&Rc<AccessControl>> {
        self.access.as_ref()
    }

    /// Whom its visitors come to.
    pub(crate) fn core(&self) -> &Core {
        &self.reception.core
    }
}

/// A connection that counts.
struct Visitor(Rc<Door>);

impl Visitor {
    /// `None`: there is no room.
    fn enter(door: &Rc<Door>) -> Option<Self> {
        if door.open.get() >= door.open_max {
            return None;
        }
        door.open.set(door.open.get() + 1);
        Some(Self(door.clone()))
    }
}

impl Drop for Visitor {
    fn drop(&mut self) {
        self.0.open.set(self.0.open.get() - 1);
    }
}

/// How clients prove who they are.
fn auth(config: &Config) -> Auth {
    match (config.pg_auth, &config.pg_password) {
        (AuthMethod::Scram, Some(password)) => {
            let verifier = Verifier::new(password, rand::random());
            Auth::Scram([(config.pg_user.clone(), verifier)].into())
        }
        _ => Auth::Trust,
    }
}

/// The TLS side, from its files.
fn tls(files: &TlsFiles) -> Result<TlsAcceptor, String> {
    let certified = SingleCertAndKey::from(certificates::read(files)?);
    let server = ServerConfig::builder_with_provider(certificates::provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| format!("cannot use the TLS certificate: {error}"))?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(certified));
    Ok(TlsAcceptor::from(Arc::new(server)))
}

/// Checks the settings for clients at startup, and logs those that leave the server open. A follower would otherwise
/// find a bad certificate only when it is elected.
pub(crate) fn check(config: &Config) -> Result<(), String> {
    config.pg_tls.as_ref().map(tls).transpose()?;
    if config.pg_auth != AuthMethod::Trust {
        return Ok(());
    }
    let unless =
        if config.wants_cluster() { ", unless another instance of the cluster requires passwords" } else { "" };
    if config.pg_password.is_some() {
        tracing::warn!(
            "SECURITY: instance.pg.password is set but has no effect, because instance.pg.auth is trust: \
             clients log in without a password{unless}. Set instance.pg.auth to scram-sha-256"
        );
    }
    for address in [Some(config.pg_listen), config.pg_read_listen].into_iter().flatten() {
        if !address.ip().is_loopback() {
            tracing::warn!(
                "SECURITY: listening on {address} with instance.pg.auth=trust: any host that reaches this address \
                 can log in as a superuser without a password{unless}. \
                 Set instance.pg.auth to scram-sha-256 and set instance.pg.password"
            );
        }
    }
    Ok(())
}

/// What binds a client's proof to the encrypted channel.
fn binding(files: &TlsFiles) -> Option<Binding> {
    Binding::new(&std::fs::read(&files.certificate).ok()?)
}

/// What clients meet who come to this core, as the configuration says.
pub(crate) fn reception(
    config: &Config,
    core: Rc<Core>,
    cancels: Cancels,
    standing: Option<Rc<dyn Standing>>,
) -> Result<Reception, String> {
    let attention = Rc::new(Attention::counting(core.answers()));
    Ok(Reception {
        core,
        tls: config.pg_tls.as_ref().map(tls).transpose()?,
        auth: auth(config),
        binding: config.pg_tls.as_ref().and_then(binding),
        secret: rand::random(),
        authentication_timeout: config.pg_authentication_timeout,
        cancels,
        attention,
        standing,
        hosts: None,
        keeps_readers: false,
    })
}

/// What is done with a client that has connected.
pub(crate) type Way = Rc<dyn Fn(Stream)>;

/// Takes in TCP clients for ever.
pub(crate) async fn tcp(listener: TcpListener, way: Way) {
    loop {
        match listener.accept().await {
            Ok((stream, peer)) => {
                if let Err(error) = stream.set_nodelay(true) {
                    tracing::debug!(%peer, %error, "cannot set TCP_NODELAY");
                }
                // A client that lost its power must not keep its locks for ever.
                if let Err(error) = socket2::SockRef::from(&stream).set_keepalive(true) {
                    tracing::debug!(%peer, %error, "cannot set SO_KEEPALIVE");
                }
                way(Stream::Tcp(Line::Open(stream)));
            }
            Err(error) => overloaded(&error).await,
        }
    }
}

/// Takes in clients of a Unix socket for ever.
pub(crate) async fn unix(listener: UnixListener, way: Way) {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => way(Stream::Unix(stream)),
            Err(error) => overloaded(&error).await,
        }
    }
}

/// Out of file descriptors, most likely: let some connections end before trying again.
async fn overloaded(error: &std::io::Error) {
    tracing::warn!(%error, "cannot accept a connection");
    tokio::time::sleep(std::time::Duration::from_millis(100)).await;
}

/// Serves a client, in a task of its own.
pub(crate) fn welcome(stream: Stream, door: &Rc<Door>) {
    welcome_forwarded(stream, door, None, &[]);
}

/// Like [`welcome`]. If another instance forwards the client, the session ends when that instance stops responding.
/// `policies` are those of the instances that forward it.
pub(crate) fn welcome_forwarded(
    stream: Stream,
    door: &Rc<Door>,
    forwarded: Option<Rc<ForwardedClient>>,
    policies: &[AccessPolicy],
) {
    let policies = door.access().map(|access| access.policies(door.core(), policies)).transpose();
    let visitor = Visitor::enter(door);
    tokio::task::spawn_local(async move {
        let Some(Visitor(door)) = &visitor else { return turn_away(stream).await };
        let admission = match policies {
            Ok(policies) => policies.as_deref().map(access::admission),
            Err(error) => return send_away(stream, error).await,
        };
        let report = |flag: &CancelFlag| forwarded.iter().for_each(|client| client.set_session(flag));
        match serve_and_report(stream, &door.reception, admission.as_ref(), &report).await {
            Ok(()) => {}
            Err(ConnectionError::Io(error)) => tracing::debug!(%error, "connection lost"),
            Err(error) => tracing::warn!(%error, "connection ended"),
        }
    });
}

/// A Unix socket that psql finds; removed when dropped.
pub(crate) struct Socket {
    path: PathBuf,
}

impl Drop for Socket {
    fn drop(&mut self) {
        // Somebody else may have taken the place already.
        let _ = std::fs::remove_file(&self.path);
    }
}

/// Opens a socket in a directory under PostgreSQL's name for the port.
pub(crate) fn bind_unix(dir: &Path, port: u16) -> std::io::Result<(UnixListener, Socket)> {
    // Clients of all users must reach the socket, whatever the umask.
    for missing in dir.ancestors().take_while(|dir| !dir.exists()).collect::<Vec<_>>().into_iter().rev() {
        if std::fs::create_dir(missing).is_ok() {
            std::fs::set_permissions(missing, std::fs::Permissions::from_mode(0o755))?;
        }
    }
    let path = dir.join(format!(".s.PGSQL.{port}"));
    // Left over from a server that was killed? The TCP port is ours already, so nobody else serves here.
    match std::os::unix::net::UnixStream::connect(&path) {
        Ok(_) => return Err(std::io::ErrorKind::AddrInUse.into()),
        Err(error) if error.kind() == std::io::ErrorKind::ConnectionRefused => std::fs::remove_file(&path)?,
        Err(_) => {}
    }
    let listener = UnixListener::bind(&path)?;
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o777))?;
    Ok((listener, Socket { path }))
}
