//! Moving a read-only session to a reader core and back.
//!
//! The reader core opens a copy of the session, as a coordinator does. The original keeps its state on the primary core,
//! and repeats any statement that the copy cannot complete.

use std::rc::Rc;

use cairn_sql_exec::audit::is_audited;
use cairn_sql_exec::transaction::handover::{BackendImage, Mobility};
use cairn_sql_exec::transaction::state::TransactionState;
use cairn_sql_types::SqlError;

use crate::core::Core;
use crate::local::objects::{self, ObjectImages};
use crate::session::Session;

/// The session state that is transferred to a reader core.
#[derive(Debug)]
pub struct SessionState {
    original: BackendImage,
    statements: ObjectImages,
}

impl Session {
    /// Exports the session state for a reader core. Returns `None` if the session cannot leave this core.
    pub fn export_state(&mut self) -> Option<SessionState> {
        let backend = &mut self.backend;
        backend.consecutive_reads = 0;
        let is_pinned = !matches!(backend.state, TransactionState::Idle)
            || backend.is_listening()
            || is_audited(backend)
            || backend.is_pooled() && crate::pooled::has_objects(backend)
            || backend.temporary_objects().is_some()
            || backend.settings.decoded().idle_session_timeout_ms > 0
            || !objects::can_move(backend);
        (!is_pinned).then(|| SessionState {
            original: BackendImage::of(backend),
            statements: ObjectImages::of_statements(backend),
        })
    }

    /// Resumes the session on the primary core. The reader core has already counted its reads.
    pub fn resume_on_primary(&mut self, _reads: u64) {
        self.backend.end_offload();
    }

    /// Creates the offloaded session on a reader core. On an error the session must stay on the primary core.
    pub fn import_state(core: &Rc<Core>, state: SessionState) -> Result<Self, SqlError> {
        let mut backend = state.original.open_copy(&core.inner)?;
        state.statements.restore(&mut backend);
        backend.mobility = Mobility::Fixed;
        Ok(Self { backend })
    }
}
