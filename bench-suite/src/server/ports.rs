//! Allocation of free ports, and waiting for a server to listen.

use std::net::{TcpListener, TcpStream};
use std::time::{Duration, Instant};

use crate::error::BenchError;

/// Polling interval during startup. It is short because the recovery workload measures startup time.
pub(super) const PAUSE: Duration = Duration::from_millis(2);

/// Returns a port that is currently free.
pub(super) fn free_port() -> Result<u16, BenchError> {
    let listener = TcpListener::bind("127.0.0.1:0")
        .map_err(|source| BenchError::Io { context: "find a free port".to_owned(), source })?;
    let address = listener
        .local_addr()
        .map_err(|source| BenchError::Io { context: "read a socket's address".to_owned(), source })?;
    Ok(address.port())
}

/// Returns a loopback address whose port is currently free.
///
/// # Errors
/// If no port is free.
pub fn free_address() -> Result<String, BenchError> {
    Ok(format!("127.0.0.1:{}", free_port()?))
}

/// Waits until `port` accepts a connection. Returns `false` on timeout or when `lives` returns `false`.
pub(super) fn wait_for(port: u16, time: Duration, mut lives: impl FnMut() -> bool) -> bool {
    let deadline = Instant::now() + time;
    while Instant::now() < deadline && lives() {
        if TcpStream::connect(("127.0.0.1", port)).is_ok() {
            return true;
        }
        std::thread::sleep(PAUSE);
    }
    false
}
