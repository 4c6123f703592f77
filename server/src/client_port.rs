//! The choice of the port for PostgreSQL clients, so that several instances on one machine need no `--pg-listen`.
//!
//! An instance that joins a cluster takes the first free port from the default one. It stores the port in its data
//! directory and uses it at every later start. Any other server uses the configured address or fails.

use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener, TcpStream, ToSocketAddrs};
use std::time::{Duration, Instant};

use cairn_config::Config;
use cairn_node::BoxError;

use crate::listener::bind_tcp;

/// The file in the data directory that holds the chosen port.
const FILE: &str = "PG_PORT";
/// How many ports are tried.
const PORTS: u16 = 1_000;
/// How long an instance waits for a peer on the same machine that was started at the same time.
const PEER_WAIT: Duration = Duration::from_secs(5);

/// Binds the address for clients. The second result says whether the port is newly chosen and must be [stored](store).
pub(crate) fn bind(config: &Config) -> Result<(TcpListener, bool), BoxError> {
    let at = |port| SocketAddr::new(config.pg_listen.ip(), port);
    let bind_only = |address| match bind_tcp(address) {
        Ok(listener) => Ok((listener, false)),
        Err(error) => Err(format!("{error}. Choose another address with --pg-listen").into()),
    };
    if config.has_chosen_pg_listen() || config.memory {
        return bind_only(config.pg_listen);
    }
    if let Some(port) = stored(config)? {
        return bind_only(at(port));
    }
    if config.founds_cluster() {
        return bind_only(config.pg_listen);
    }
    wait_for_local_peer(config);
    let first = config.pg_listen.port();
    let free = (first..first + PORTS).find_map(|port| bind_tcp(at(port)).ok());
    free.map_or_else(|| bind_only(config.pg_listen), |listener| Ok((listener, true)))
}

/// Stores the chosen port. The caller must hold the lock of the data directory.
pub(crate) fn store(config: &Config, port: u16) -> Result<(), BoxError> {
    let file = config.data_dir.join(FILE);
    let written = cairn_cluster::os::write_file(&file, format!("{port}\n").as_bytes());
    written.map_err(|error| format!("cannot write {}: {error}", file.display()).into())
}

fn stored(config: &Config) -> Result<Option<u16>, BoxError> {
    let file = config.data_dir.join(FILE);
    match std::fs::read_to_string(&file) {
        // The node reports a data directory that is not a directory.
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
        Err(error) => Err(format!("cannot read {}: {error}", file.display()).into()),
        Ok(text) => text.trim().parse().map(Some).map_err(|_| format!("{} must hold a port", file.display()).into()),
    }
}

/// Leaves the default port to a founder on this machine, which binds it before its peer address.
fn wait_for_local_peer(config: &Config) {
    let resolved = config.peers.first().and_then(|peer| peer.to_socket_addrs().ok());
    let local: Vec<SocketAddr> = resolved.into_iter().flatten().filter(|peer| peer.ip().is_loopback()).collect();
    let deadline = Instant::now() + PEER_WAIT;
    while !local.is_empty() && TcpStream::connect(&local[..]).is_err() && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(50));
    }
}
