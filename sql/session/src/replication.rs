//! Logical replication for the crates above the session: replication connections, and the maintenance of slots.

pub use cairn_publisher::{CopyBoth, ReplicationConnection, Sender, is_replication_command};
pub use cairn_sql_catalog::replication_slot::invalidate_restored_slots;
pub use cairn_sql_catalog::system::replication_slots::SlotOverview;
use cairn_sql_exec::client::Client;
use cairn_sql_exec::client_ref::ClientRef;
use cairn_sql_exec::core::slots;
use cairn_sql_exec::failure::Failure;
use cairn_sql_types::SqlError;

use crate::{Core, Session};

/// Lets a session run replication commands, if its role may.
pub fn connect(session: &Session) -> Result<ReplicationConnection, SqlError> {
    ReplicationConnection::new(&session.backend)
}

/// Runs a replication command. START_REPLICATION returns the sender to pass to [`stream`].
pub async fn run_command(
    session: &mut Session,
    connection: &mut ReplicationConnection,
    text: &str,
    client: &mut impl Client,
) -> Result<Option<Sender>, Failure> {
    connection.run(&mut session.backend, text, ClientRef::new(client)).await
}

/// Streams changes until the consumer ends the copy.
pub async fn stream(session: &Session, sender: Sender, consumer: &mut dyn CopyBoth) -> Result<(), Failure> {
    sender.stream(&session.backend, consumer).await
}

/// Stores the slots and trims the change log, for about a second at most.
pub async fn maintain_slots(core: &Core) -> Result<(), SqlError> {
    cairn_publisher::maintain(&core.inner).await
}

/// Returns the state of all slots.
pub fn slot_overview(core: &Core) -> Vec<SlotOverview> {
    slots::overview(&core.inner)
}
