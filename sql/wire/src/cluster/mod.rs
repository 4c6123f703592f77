//! Sessions that an instance other than the catalog leader has accepted.
//!
//! ```text
//!   accepting instance                                        catalog leader
//!   CatalogLink  <------ heartbeats, signals, session lists ------>  SessionDirectory
//!   session      <------ state, then the client's messages ------->  delegate
//!   participant  <------ one connection for each ----------------->  remote session of the delegate
//! ```
//!
//! The accepting instance owns the session, and opens all these connections. Exactly one of the session and its
//! delegate has the session's state at any time.
//!
//! `control` defines the messages, `link` and `directory` are the two ends of the first connection, and
//! `connection::{accepted, delegate}` those of the second. `relay` passes the client's messages through.

pub(crate) mod control;
pub(crate) mod directory;
pub(crate) mod link;
pub(crate) mod relay;

use std::io;
use std::time::Duration;

use cairn_sql_session::Core;

/// The interval of heartbeats. Both sides count intervals and not time, so that a pause of their own ends no session.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

/// Awaits `work` with a time limit by the core's clock.
async fn timeout<T>(core: &Core, limit: Duration, work: impl Future<Output = T>) -> io::Result<T> {
    tokio::select! {
        biased;
        done = work => Ok(done),
        () = async { core.sleep(limit).await } => Err(io::ErrorKind::TimedOut.into()),
    }
}
