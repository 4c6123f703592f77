//! The released methods for moving a session that has at most one participant.

use std::convert::Infallible;
use std::rc::Rc;

use cairn_sql_exec::cancel::CancelFlag;
use tokio::io::DuplexStream;

use crate::local::{MovingSession, OpenParticipant, PIPE_BYTES, ShardCoordinator};
use crate::session::Session;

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
