//! Fences a sink's earlier workers at the brokers.
//!
//! A request of a stopped worker can reach a broker after those of its successor, and would then replace a row's newest
//! message with an older one. All workers of a subscription therefore share a producer ID, and each commits the next
//! epoch before it sends anything.

use cairn_client::{Connection, Result};
use cairn_subscriber::{Progress, Worker, sql};

use crate::client::{Cluster, Identity};

const READ: &str = "SELECT value FROM pg_subscriber.baseline WHERE id = $1 AND kind = 'producer' AND name = $2";
const WRITE: &str = "INSERT INTO pg_subscriber.baseline VALUES ($1, 'producer', $2, $3)
    ON CONFLICT (id, kind, name) DO UPDATE SET value = excluded.value";

/// Returns the identity with which this worker writes to a cluster.
pub(super) fn claim(
    worker: &Worker,
    progress: &Progress,
    connection: &mut Connection,
    cluster: &mut Cluster<'_>,
) -> Result<Identity> {
    let subscription = worker.definition().oid.to_string();
    let identity = match successor(&sql::value(connection, READ, &[&subscription, &cluster.id])?) {
        // In another cluster, the stored ID could belong to another producer.
        Some(identity) if !cluster.id.is_empty() => identity,
        _ => Identity::obtain(cluster)?,
    };
    connection.execute("BEGIN")?;
    sql::column(connection, WRITE, &[&subscription, &cluster.id, &format!("{} {}", identity.id, identity.epoch)])?;
    progress.commit_in_place(connection).map(|()| identity)
}

/// Makes the next worker obtain a new ID, unless it has already taken over. If the brokers refuse the newest worker, the
/// stored epoch has gone back, as in a copy of the data directory.
pub(super) fn discard(worker: &Worker, progress: &Progress, connection: &mut Connection) -> Result<()> {
    connection.execute("BEGIN")?;
    let delete = "DELETE FROM pg_subscriber.baseline WHERE id = $1 AND kind = 'producer'";
    sql::column(connection, delete, &[&worker.definition().oid.to_string()])?;
    progress.commit_in_place(connection)
}

/// Returns `None` if nothing is stored, or if the epochs are exhausted.
fn successor(stored: &str) -> Option<Identity> {
    let (id, epoch) = stored.split_once(' ')?;
    Some(Identity { id: id.parse().ok()?, epoch: epoch.parse::<i16>().ok()?.checked_add(1)? })
}
