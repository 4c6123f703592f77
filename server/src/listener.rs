//! Listening sockets for PostgreSQL clients. The accept loops run on the node's primary core.

use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use cairn_config::{AuthMethod, Config};
use cairn_node::{BoxError, Clients};
use tokio::net::{TcpListener, TcpStream, UnixListener};
use tokio::task::JoinSet;

use crate::StartProtocol;

/// The running accept loops. Dropping this stops them and removes the files of the Unix sockets.
pub(crate) struct Listeners {
    _tasks: JoinSet<()>,
    _sockets: Vec<Socket>,
}

impl Listeners {
    /// Accepts clients on `main`, on the Unix sockets, and on the read-only address of a cluster member. Also starts
    /// the further protocols.
    pub(crate) fn start(
        config: &Config,
        main: std::net::TcpListener,
        protocols: &[StartProtocol],
        clients: &Clients,
    ) -> Result<Self, BoxError> {
        let (mut tasks, mut sockets, port) = (JoinSet::new(), Vec::new(), main.local_addr()?.port());
        let accept = |listener, serve: fn(&Clients, TcpStream)| {
            let clients = clients.clone();
            accept_tcp(listener, move |stream| serve(&clients, stream))
        };
        tasks.spawn_local(accept(TcpListener::from_std(main)?, Clients::serve_tcp));
        if let Some(address) = config.pg_read_listen.filter(|_| clients.member().is_some()) {
            let listener = TcpListener::from_std(bind_tcp(address)?)?;
            tasks.spawn_local(accept(listener, Clients::serve_locally));
        }
        for dir in &config.pg_socket_dirs {
            match bind_unix(dir, port) {
                Ok((listener, socket)) => {
                    tasks.spawn_local(accept_unix(listener, clients.clone()));
                    sockets.push(socket);
                }
                Err(error) => tracing::warn!(dir = %dir.display(), %error, "cannot create a Unix socket"),
            }
        }
        for start in protocols {
            tasks.spawn_local(start(config, clients)?);
        }
        Ok(Self { _tasks: tasks, _sockets: sockets })
    }
}

/// Binds a non-blocking TCP listener. It needs no runtime, so it can precede the start of the node.
pub(crate) fn bind_tcp(address: SocketAddr) -> Result<std::net::TcpListener, BoxError> {
    let bound = std::net::TcpListener::bind(address).and_then(|tcp| tcp.set_nonblocking(true).map(|()| tcp));
    bound.map_err(|error| format!("cannot listen on {address}: {error}").into())
}

/// Logs the settings that let clients log in without a password.
pub(crate) fn warn_if_open(config: &Config) {
    if config.pg_auth != AuthMethod::Trust {
        return;
    }
    let unless =
        if config.wants_cluster() { ", unless another instance of the cluster requires passwords" } else { "" };
    if config.pg_password.is_some() {
        tracing::warn!(
            "SECURITY: instance.pg.password is set but has no effect, because instance.pg.auth is trust: \
             clients log in without a password{unless}. Set instance.pg.auth to scram-sha-256"
        );
    }
    if config.users.iter().any(|user| user.password.is_some()) {
        tracing::warn!(
            "SECURITY: the passwords of auth.users have no effect, because the authentication method is trust{unless}"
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
}

/// Accepts TCP clients until the task is aborted.
pub(crate) async fn accept_tcp(listener: TcpListener, serve: impl Fn(TcpStream)) {
    loop {
        match listener.accept().await {
            Ok((stream, peer)) => {
                if let Err(error) = stream.set_nodelay(true) {
                    tracing::debug!(%peer, %error, "cannot set TCP_NODELAY");
                }
                // Without keepalives, a client that loses power would hold its locks indefinitely.
                if let Err(error) = socket2::SockRef::from(&stream).set_keepalive(true) {
                    tracing::debug!(%peer, %error, "cannot set SO_KEEPALIVE");
                }
                serve(stream);
            }
            Err(error) => Clients::pause_after_failed_accept(&error).await,
        }
    }
}

/// Accepts clients on a Unix socket until the task is aborted.
async fn accept_unix(listener: UnixListener, clients: Clients) {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => clients.serve_unix(stream),
            Err(error) => Clients::pause_after_failed_accept(&error).await,
        }
    }
}

/// The file of a Unix socket. Dropping this removes it.
struct Socket {
    path: PathBuf,
}

impl Drop for Socket {
    fn drop(&mut self) {
        // The file may already have been removed.
        let _ = std::fs::remove_file(&self.path);
    }
}

/// Binds a Unix socket in `dir`, under the name that PostgreSQL clients expect for `port`.
fn bind_unix(dir: &Path, port: u16) -> std::io::Result<(UnixListener, Socket)> {
    // Clients of all users must reach the socket, whatever the umask.
    for missing in dir.ancestors().take_while(|dir| !dir.exists()).collect::<Vec<_>>().into_iter().rev() {
        if std::fs::create_dir(missing).is_ok() {
            std::fs::set_permissions(missing, std::fs::Permissions::from_mode(0o755))?;
        }
    }
    let path = dir.join(format!(".s.PGSQL.{port}"));
    // A socket that refuses connections was left by a killed server, and can be replaced.
    match std::os::unix::net::UnixStream::connect(&path) {
        Ok(_) => return Err(std::io::ErrorKind::AddrInUse.into()),
        Err(error) if error.kind() == std::io::ErrorKind::ConnectionRefused => std::fs::remove_file(&path)?,
        Err(_) => {}
    }
    let listener = UnixListener::bind(&path)?;
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o777))?;
    Ok((listener, Socket { path }))
}
