//! Moving a read-only session to a reader core and back.
//!
//! The reader core opens a copy of the session from its settings and prepared statements. The original stays on the
//! primary core and repeats any statement that the copy cannot complete.

use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_catalog::Oid;
use cairn_sql_exec::audit::is_audited;
use cairn_sql_exec::backend::{Backend, ConnectInfo};
use cairn_sql_exec::cancel::CancelFlag;

use cairn_sql_exec::core::activity::Origin;
use cairn_sql_exec::core::reader::OffloadedActivity;
use cairn_sql_exec::plan::prepare;
use cairn_sql_exec::plan::prepared::Columns;
use cairn_sql_exec::plan::revalidate::same_columns;
use cairn_sql_exec::settings::Settings;
use cairn_sql_exec::transaction::state::TransactionState;
use cairn_sql_types::memory_quota::SessionMemory;
use cairn_sql_types::{SqlError, TypeId};

use crate::core::Core;
use crate::portal;
use crate::session::Session;
use crate::state::SessionStateExt;

/// A session with more prepared statements than this is not offloaded.
const STATEMENTS_MAX: usize = 256;

/// The session state that is transferred to a reader core.
#[derive(Debug)]
pub struct SessionState {
    user: String,
    role: Oid,
    pub(crate) database: String,
    process: i32,
    cancel: CancelFlag,
    origin: Origin,
    settings: Settings,
    memory: Arc<SessionMemory>,
    /// The name, text and types of each prepared statement. The text uses standard-conforming strings regardless of the
    /// current setting.
    statements: Vec<(String, String, StatementTypes)>,
    activity: Arc<OffloadedActivity>,
}

/// The parameters and result columns of a prepared statement, as the client knows them.
#[derive(Debug)]
struct StatementTypes {
    params: Vec<TypeId>,
    columns: Columns,
}

impl Session {
    /// Exports the session state for a reader core. Returns `None` if the session cannot leave this core.
    pub fn export_state(&mut self) -> Option<SessionState> {
        let backend = &mut self.backend;
        backend.consecutive_reads = 0;
        let decoded = backend.settings.decoded();
        let is_pinned = !matches!(backend.state, TransactionState::Idle)
            || backend.is_listening()
            || is_audited(backend)
            || !backend.session_state.get().cursors.is_empty()
            || backend.temporary_objects().is_some()
            || decoded.idle_session_timeout_ms > 0
            || backend.session_state.get().statements.with_names().count() > STATEMENTS_MAX;
        if is_pinned || backend.remote.is_fast_path_closed(backend) {
            return None;
        }
        // A statement that the reader core does not have makes the session return to the primary core.
        let statements = backend
            .session_state
            .get()
            .statements
            .with_names()
            .filter(|(_, it)| !it.prepared.borrow().depends_on_session());
        let statements = statements.map(|(name, it)| {
            let params = it.params.iter().map(|ty| ty.id).collect();
            (
                name.clone(),
                it.prepared.borrow().text.to_string(),
                StatementTypes { params, columns: it.columns.clone() },
            )
        });
        Some(SessionState {
            user: backend.activity.user.clone(),
            role: backend.activity.role.get(),
            database: backend.activity.database_name.clone(),
            process: backend.process,
            cancel: backend.cancel.clone(),
            origin: backend.activity.origin.clone(),
            settings: backend.settings.clone(),
            memory: backend.memory.clone(),
            statements: statements.collect(),
            activity: backend.begin_offload(),
        })
    }

    /// Resumes the session on the primary core. The reader core has already counted its reads.
    pub fn resume_on_primary(&mut self, _reads: u64) {
        self.backend.end_offload();
    }

    /// Creates the offloaded session on a reader core. On an error the session must stay on the primary core.
    pub fn import_state(core: &Rc<Core>, state: SessionState) -> Result<Self, SqlError> {
        let SessionState {
            user,
            role,
            database,
            process,
            cancel,
            origin,
            settings,
            memory,
            statements,
            activity: offloaded,
        } = state;
        let info = ConnectInfo { user, database: Some(database), settings: Vec::new(), origin, process, cancel };
        let mut backend = Backend::open(core.inner.clone(), info)?;
        backend.activity.role.set(role);
        backend.settings = settings;
        backend.memory = memory;
        backend.report_activity_to(offloaded);
        // A statement that reads files is retried on the primary core, which knows whether it may.
        backend.deny_files();
        for (name, text, types) in statements {
            // The primary core reports a statement that no longer binds, or whose result type has changed.
            if let Ok(prepared) = prepare::prepare_one(&mut backend, &text, &types.params)
                && same_columns(prepared.columns(), types.columns.as_deref())
            {
                portal::store_statement(&mut backend, &name, prepared)?;
            }
        }
        Ok(Self { backend })
    }
}
