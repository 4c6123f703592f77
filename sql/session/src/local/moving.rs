//! Packing and unpacking a session that moves between cores.

use std::convert::Infallible;
use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_catalog::cumulative::ShardCounter;
use cairn_sql_distributed::query::fast_path;
use cairn_sql_distributed::transaction::handover::{HandedOverParticipant, adopt_transaction, detect_local_deadlocks};
use cairn_sql_exec::cancel::CancelFlag;
use cairn_sql_exec::transaction::handover::{BackendImage, Mobility, TransactionImage};
use cairn_sql_types::SqlError;
use tokio::io::DuplexStream;

use crate::local::Movement;
use crate::local::coordinator::ShardCoordinator;
use crate::local::objects::ObjectImages;
use crate::local::participant::LocalParticipant;
use crate::local::statements::{Progress, SessionCopy};
use crate::session::Session;
use crate::state::SessionStateExt;

/// The buffer size of the pipe to a participant that was handed over, in each direction.
const PIPE_BYTES: usize = 256 << 10;

/// A session on its way to another core.
#[derive(Debug)]
pub struct MovingSession {
    original: Arc<BackendImage>,
    destination: Option<Arc<str>>,
    transaction: TransactionImage,
    objects: ObjectImages,
    statements_done: usize,
    progress: Progress,
    participant: Option<HandedOverParticipant>,
}

impl MovingSession {
    /// Returns the shard whose coordinator must continue the session, or `None` for the catalog shard.
    pub fn destination(&self) -> Option<&str> {
        self.destination.as_deref()
    }

    /// Returns the session's process ID.
    pub fn process(&self) -> i32 {
        self.original.process
    }
}

impl ShardCoordinator {
    /// Returns the copy in which a session can continue on this core, reusing an `idle` one. Its participant has the
    /// process ID `participant`. Returns `None` if the session must go on to the catalog shard.
    pub fn open_copy(
        self: &Rc<Self>,
        moving: &MovingSession,
        idle: Option<Session>,
        participant: i32,
    ) -> Option<Session> {
        let mut session = idle.or_else(|| self.new_copy(&moving.original))?;
        self.reuse_copy(moving, &mut session, participant).then_some(session)
    }

    /// Like [`Self::open_copy`], but updates the idle copy in place. Returns whether the session can continue in it.
    pub fn reuse_copy(self: &Rc<Self>, moving: &MovingSession, session: &mut Session, participant: i32) -> bool {
        self.counters.increment(ShardCounter::ConnectionMoves);
        let original = &moving.original;
        if !self.refresh_catalog() {
            return false;
        }
        if !original.has_copy(&session.backend) {
            let Some(copy) = self.new_copy(original) else { return false };
            *session = copy;
        }
        let mut copy = session.movement().copy.take().unwrap_or_else(|| {
            let (coordinator, original) = (self.clone(), original.clone());
            Box::new(SessionCopy {
                coordinator,
                original,
                participant: None,
                progress: moving.progress,
                forwarded: None,
                parse_needs_gate: false,
            })
        });
        let backend = &mut session.backend;
        if !Arc::ptr_eq(&copy.original, original) {
            copy.original = original.clone();
            original.update_copy(backend);
            copy.participant.iter_mut().for_each(|participant| participant.settings_version = None);
        }
        if copy.participant.is_none() {
            let Ok(opened) = LocalParticipant::open(self, backend, participant) else { return false };
            copy.participant = Some(opened);
        }
        copy.locks().set_participant(&self.name, participant);
        (copy.progress, copy.forwarded) = (moving.progress, None);
        // Other cores have reported statements since this copy's last one.
        backend.activity.query.borrow_mut().clear();
        session.movement().copy = Some(copy);
        true
    }

    fn new_copy(&self, original: &BackendImage) -> Option<Session> {
        let backend = self.refresh_catalog().then(|| original.open_copy(&self.core))?.ok()?;
        Some(Session { backend })
    }

    /// Counts a session that this coordinator has handed over to the catalog shard.
    pub fn count_handover(&self) {
        self.counters.increment(ShardCounter::Handovers);
    }
}

impl Session {
    fn movement(&mut self) -> &mut Movement {
        &mut self.backend.session_state.get_mut().movement
    }

    /// Lets the session's messages fail with [move requests](crate::is_move_request). Until it has used a shard,
    /// statements that any shard can run go to `default_shard`.
    pub fn enable_moves(&mut self, default_shard: Arc<str>) {
        self.backend.mobility = Mobility::OnCatalogShard;
        self.movement().policy.last_shard = Some(default_shard);
    }

    /// Returns whether this is a session's copy on a shard's coordinator.
    pub fn is_on_coordinator(&self) -> bool {
        self.backend.mobility == Mobility::OnCoordinator
    }

    /// Prepares a copy for its next message. Returns `false` if it must be handed over first.
    #[inline]
    pub fn can_stay_on_coordinator(&self) -> bool {
        let copy = self.backend.session_state.get().movement.copy.as_ref();
        copy.is_some_and(|copy| !copy.locks().is_transferred() && copy.coordinator.refresh_catalog())
    }

    /// Waits for the gate if it has made a copy's Parse fail. Returns whether to repeat that message on this core.
    pub async fn wait_to_parse(&mut self) -> bool {
        let Some(copy) = &mut self.movement().copy else { return false };
        std::mem::take(&mut copy.parse_needs_gate) && copy.coordinator.wait_for_gate().await
    }

    /// Packs the session for the destination of its move request, or else for the catalog shard. A copy must call
    /// [`Self::release_participant`] next.
    pub fn depart(&mut self) -> MovingSession {
        let movement = self.movement();
        let (destination, statements_done) =
            (movement.destination.take(), std::mem::take(&mut movement.statements_done));
        let (original, progress) = match &movement.copy {
            Some(copy) => (copy.original.clone(), copy.progress),
            None => (Arc::new(BackendImage::of(&self.backend)), Progress::default()),
        };
        fast_path::close_shard_connections(&mut self.backend);
        let (transaction, objects) = (TransactionImage::take(&mut self.backend), ObjectImages::take(&mut self.backend));
        MovingSession { original, destination, transaction, objects, statements_done, progress, participant: None }
    }

    /// If the departing transaction needs its participant, returns that as a session which the caller must serve on the
    /// returned pipe. A cancel request with `secret` must raise `cancel`.
    pub fn release_participant(
        &mut self,
        moving: &mut MovingSession,
        secret: [u8; 4],
        cancel: &CancelFlag,
    ) -> Option<(Self, DuplexStream)> {
        let copy = self.movement().copy.as_mut()?;
        let Some(participant) = copy.participant.take_if(|participant| participant.is_needed()) else {
            copy.participant.as_mut()?.abort();
            return None;
        };
        assert!(moving.destination.is_none(), "only the catalog shard continues a transaction of another core");
        let (own, other) = tokio::io::duplex(PIPE_BYTES);
        let (mut backend, handle) = participant.split(copy.coordinator.name.clone(), other, secret);
        backend.replace_cancel_flag(cancel.clone());
        moving.participant = Some(handle);
        Some((Self { backend }, own))
    }

    /// Continues a session in its copy or its original. An error must end the session.
    pub fn arrive(&mut self, moving: MovingSession) -> Result<(), SqlError> {
        let MovingSession { original, transaction, objects, statements_done, progress, participant, destination: _ } =
            moving;
        self.movement().statements_done = statements_done;
        objects.restore(&mut self.backend);
        if self.is_on_coordinator() {
            return transaction.restore(&mut self.backend);
        }
        let policy = &mut self.movement().policy;
        policy.record_handover(progress.has_committed);
        policy.last_shard = original.activity.locks.participant().map(|(shard, _)| shard).or(policy.last_shard.take());
        transaction.restore_on_catalog_shard(&mut self.backend)?;
        adopt_transaction(&mut self.backend, participant);
        Ok(())
    }

    /// Watches for deadlocks of the original session while its copy runs.
    pub async fn detect_local_deadlocks(&self) -> Infallible {
        detect_local_deadlocks(&self.backend).await
    }
}
