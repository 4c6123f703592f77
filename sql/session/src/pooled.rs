//! Reports of a pooled session's state, as ParameterStatus messages before each ReadyForQuery outside a block.
//!
//! Each report is complete, so it does not matter which core has sent the previous one.

use cairn_sql_exec::backend::Backend;

use crate::session::Session;
use crate::state::SessionStateExt;

impl Session {
    /// Passes the name and value of each message to `send`, if the client has asked for them.
    #[doc(hidden)]
    #[inline]
    pub fn report_pooled_state(&self, mut send: impl FnMut(&str, &str)) {
        if self.backend.is_pooled() && !self.in_block() {
            report(&self.backend, &mut send);
        }
        if let Some(status) = self.backend.core.shard_map_status(&self.backend.settings, &self.backend.database)
            && !self.in_block()
        {
            send("cairn.shard_map", &status);
        }
    }
}

fn report(backend: &Backend, send: &mut dyn FnMut(&str, &str)) {
    for (name, value) in backend.session_settings() {
        send(&format!("cairn_client.set.{name}"), value);
    }
    if has_objects(backend) {
        send("cairn_client.objects", "on");
    }
}

/// Returns whether a session has state that a pool cannot copy to its other sessions.
pub(crate) fn has_objects(backend: &Backend) -> bool {
    let named = backend.session_state.get();
    backend.has_private_objects()
        || !named.cursors.is_empty()
        || named.statements.with_names().any(|(_, statement)| statement.from_sql.is_some())
}
