//! The released methods for copying an idle session to a reader core, and for moving one with at most one participant.

use std::convert::Infallible;
use std::rc::Rc;

use cairn_sql_exec::cancel::CancelFlag;
use cairn_sql_exec::transaction::handover::BackendImage;
use cairn_sql_types::SqlError;
use tokio::io::DuplexStream;

use crate::core::Core;
use crate::local::objects::ObjectImages;
use crate::local::{MovingSession, OpenParticipant, PIPE_BYTES, ShardCoordinator, reader, reader_policy};
use crate::session::Session;
use crate::state::SessionStateExt;

/// The state from which a reader core opens a copy of a session, for autocommit reads.
#[derive(Debug)]
pub struct SessionState {
    original: BackendImage,
    statements: ObjectImages,
}

impl ShardCoordinator {
    /// Returns the copy in which a session can continue on this core, reusing an `idle` one. Returns `None` if the
    /// session must go on to the catalog shard.
    #[deprecated(note = "use `cairn_sql_wire::serve_coordinator`")]
    pub fn open_copy(self: &Rc<Self>, moving: &MovingSession, idle: Option<Session>, _: i32) -> Option<Session> {
        let mut session = idle.or_else(|| self.new_copy(moving))?;
        self.update_copy(moving, &mut session).then_some(session)
    }

    /// Updates an idle copy in place. Returns whether the session can continue in it.
    #[deprecated(note = "use `cairn_sql_wire::serve_coordinator`")]
    pub fn reuse_copy(self: &Rc<Self>, moving: &MovingSession, session: &mut Session, _: i32) -> bool {
        self.update_copy(moving, session)
    }
}

impl Session {
    /// Exports the session state for a reader core. Returns `None` if the session cannot leave this core.
    pub fn export_state(&mut self) -> Option<SessionState> {
        let backend = &mut self.backend;
        backend.consecutive_reads = 0;
        (reader_policy::can_leave(backend) && backend.settings.decoded().idle_session_timeout_ms == 0).then(|| {
            SessionState {
                original: BackendImage::of(backend),
                statements: ObjectImages::of_statements(backend.session_state.get_mut()),
            }
        })
    }

    /// Resumes the session on the primary core. The reader core has already counted its reads.
    pub fn resume_on_primary(&mut self, _reads: u64) {
        self.backend.end_offload();
    }

    /// Creates the offloaded session on a reader core. On an error the session must stay on the primary core.
    pub fn import_state(core: &Rc<Core>, state: SessionState) -> Result<Self, SqlError> {
        let mut copy = reader::open_copy(core, &state.original)?;
        state.statements.restore(&mut copy.backend);
        Ok(copy)
    }

    /// Returns the departed transaction's participant on this thread's shard, which the caller must serve on the
    /// returned pipe. A transaction with any other participant fails on arrival.
    #[deprecated(note = "use `cairn_sql_wire::serve_coordinator`")]
    pub fn release_participant(
        &mut self,
        moving: &mut MovingSession,
        secret: [u8; 4],
        cancel: &CancelFlag,
    ) -> Option<(Self, DuplexStream)> {
        let OpenParticipant::Local(mut participant) = self.take_departed_participants().pop()? else { return None };
        let (own, other) = tokio::io::duplex(PIPE_BYTES);
        participant.replace_cancel_flag(cancel.clone());
        moving.add_participant(other, (participant.process(), secret));
        Some((*participant, own))
    }

    /// Returns `false`, because a Parse that fails on a coordinator is always handed over.
    #[deprecated(note = "nothing needs to wait")]
    pub async fn wait_to_parse(&mut self) -> bool {
        false
    }

    /// Never completes.
    #[deprecated(note = "a coordinator detects the deadlocks of its own sessions")]
    pub async fn detect_local_deadlocks(&self) -> Infallible {
        std::future::pending().await
    }
}
