//! The signals that stop the server and the archiver.

use tokio::signal::unix::{SignalKind, signal};

/// Waits for SIGTERM or SIGINT, and returns the name of the signal.
pub(crate) async fn shutdown_requested() -> std::io::Result<&'static str> {
    handle_until_shutdown(|| (), || false).await
}

/// Like [`shutdown_requested`]. Each SIGHUP calls `reopen_audit_log`, which returns whether there is an audit log.
/// `announce` runs once the handlers are installed, so a signal that answers it cannot kill the process.
pub(crate) async fn handle_until_shutdown(
    announce: impl FnOnce(),
    reopen_audit_log: impl Fn() -> bool,
) -> std::io::Result<&'static str> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    // SIGHUP must not kill the server: a closing terminal sends it, and PostgreSQL users send it to reload the
    // configuration.
    let mut hangup = signal(SignalKind::hangup())?;
    announce();
    loop {
        tokio::select! {
            _ = terminate.recv() => return Ok("SIGTERM"),
            _ = interrupt.recv() => return Ok("SIGINT"),
            _ = hangup.recv() => match reopen_audit_log() {
                true => tracing::info!("SIGHUP reopens the audit log; the configuration is read only at startup"),
                false => tracing::info!("SIGHUP has no effect: the configuration is read only at startup"),
            },
        }
    }
}
