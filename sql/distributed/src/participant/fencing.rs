//! Coordinator fencing. A coordinator that loses power closes no connections, so its remote sessions would hold their
//! locks forever.
//!
//! Each remote session therefore holds an advisory lock that identifies its cluster and its coordinator. A new
//! coordinator terminates the sessions of all its predecessors.

use cairn_sql_exec::core::Core;
use cairn_sql_types::SqlError;

use crate::participant::connection::RemoteSession;
use crate::state::CoreStateExt;
use crate::transaction::recovery;

/// Returns the two keys of the advisory lock: a hash of the cluster id, and this coordinator's random number.
async fn fencing_lock_keys(core: &Core) -> Result<(u32, u32), SqlError> {
    let database = crc32c::crc32c(recovery::cluster_id(core).await?.as_bytes());
    let core = *core.remote_state.get().fencing_token.get_or_init(|| core.next_random() as u32);
    Ok((database >> 1, core >> 1))
}

/// Makes a new remote session take the advisory lock. A follower's sessions do not, because they only read and
/// survive a leader change.
pub(crate) async fn take_fencing_lock(core: &Core, remote: &mut RemoteSession) -> Result<(), SqlError> {
    if !core.is_read_only {
        let (database, core) = fencing_lock_keys(core).await?;
        remote.command(&format!("SELECT pg_advisory_lock_shared({database}, {core})")).await?;
    }
    Ok(())
}

/// Terminates the remote sessions that earlier coordinators have left on a replica set.
pub(crate) async fn terminate_stale_sessions(core: &Core, session: &mut RemoteSession) -> Result<(), SqlError> {
    let (database, core) = fencing_lock_keys(core).await?;
    let old = format!("locktype = 'advisory' AND classid = {database} AND objid <> {core} AND objsubid = 2");
    for process in session.command(&format!("SELECT pid FROM pg_locks WHERE {old}")).await?.concat() {
        if let Some(process) = process.and_then(|process| process.parse::<i32>().ok()) {
            session.command(&format!("SELECT pg_terminate_backend({process})")).await?;
        }
    }
    Ok(())
}
