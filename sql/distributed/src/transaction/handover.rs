//! The hand-over of a distributed transaction. Its participants stay open: the old coordinator passes their connections
//! on, so a shard does not notice the change.

mod compat;

use std::rc::Rc;
use std::sync::Arc;

use cairn_base::fault;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::core::replica_sets::PeerConnection;
use cairn_sql_exec::failure::serialization_failure;
use cairn_sql_exec::transaction::moving::MovingTransaction;
use cairn_sql_types::SqlError;
use serde::{Deserialize, Serialize};

pub use self::compat::*;
#[doc(hidden)]
pub use crate::participant::connection::DetachedSession;
use crate::participant::connection::RemoteSession;
use crate::participant::image::{DistributedImage, ParticipantImage, restore_image, take_image};
use crate::participant::replica_sets;
use crate::state::RemoteStateExt;
use crate::transaction::snapshot::{SnapshotImage, export_snapshot, restore_snapshot};

/// The process ID and the secret that a cancel request must contain.
#[doc(hidden)]
pub type CancelKey = (i32, [u8; 4]);

/// The connections to the participants of an arriving transaction, in the order in which they were taken.
#[doc(hidden)]
pub type ParticipantConnections = Vec<(Box<dyn PeerConnection>, CancelKey)>;

/// A transaction on its way to another coordinator, without its connections and table locks.
#[doc(hidden)]
#[derive(Debug, Serialize, Deserialize)]
pub struct DetachedTransaction {
    local: MovingTransaction,
    snapshot: SnapshotImage,
    distributed: DistributedImage,
    participants: Vec<ParticipantImage>,
}

/// Returns the number of connections that [`DetachedTransaction::take`] would return.
#[doc(hidden)]
pub fn count_participants(backend: &Backend) -> usize {
    backend.remote_state.get().participants.iter().filter(|participant| participant.is_enlisted).count()
}

impl DetachedTransaction {
    /// Takes the transaction and its participants out of a backend, which becomes idle.
    pub fn take(backend: &mut Backend) -> (Self, Vec<DetachedSession>) {
        // The snapshot is exported first, because taking the participants ends the state that holds it.
        let (snapshot, expected) = (export_snapshot(backend), count_participants(backend));
        let (distributed, participants) = take_image(&backend.core, &backend.state, backend.remote_state.get_mut());
        assert_eq!(participants.len(), expected, "the receiver expects one connection for each participant");
        assert_eq!(count_participants(backend), 0, "two coordinators could decide the same transaction");
        let (participants, sessions) = participants.into_iter().map(|(image, remote)| (image, remote.detach())).unzip();
        (Self { local: MovingTransaction::take(backend), snapshot, distributed, participants }, sessions)
    }

    /// Continues the transaction in an idle backend. After an error the caller must fail it.
    pub fn restore(
        self,
        backend: &mut Backend,
        connections: ParticipantConnections,
        restore_locks: impl FnOnce(&mut Backend) -> Result<(), SqlError>,
    ) -> Result<(), SqlError> {
        let Self { local, snapshot, distributed, participants } = self;
        debug_assert_eq!(count_participants(backend), 0, "the arriving transaction would adopt those of another");
        local.restore(backend, |backend| {
            restore_locks(backend)?;
            restore_snapshot(backend, snapshot);
            match connections.len() == participants.len() {
                true => Ok(()),
                false => Err(serialization_failure("a participant was lost while the transaction was handed over")),
            }
        })?;
        let mut resumed = Vec::new();
        for (image, (connection, key)) in participants.into_iter().zip(connections).filter(|_| !fault!(DropParticipant))
        {
            let remote = resume(&backend.core, &image.shard, connection, key);
            resumed.push((image, remote));
        }
        restore_image(&backend.core, &backend.state, backend.remote_state.get_mut(), distributed, resumed);
        Ok(())
    }
}

fn resume(core: &Rc<Core>, shard: &Arc<str>, connection: Box<dyn PeerConnection>, key: CancelKey) -> RemoteSession {
    let mut remote = RemoteSession::resume_block(connection, key, replica_sets::out_of_band_sender(core, shard));
    remote.count_for(core, shard);
    remote
}
