//! What a transaction writes to tables and indexes that it has made itself goes to their engines at once: it may be more than memory holds.

use std::time::Instant;

use cairn_sql_catalog::temporary;
use cairn_sql_types::SqlError;

use crate::failure::{catalog_error, txn_error};
use crate::session::Session;

/// Rows go when they are this part of what a transaction may hold. Others have the log and the core in between.
const PART: usize = 128;

impl Session {
    /// Other clusters ask for all that was written.
    pub(crate) fn sends_ahead(&self) -> bool {
        !self.core.has_far_tiers() && self.settings.decoded().witness.is_none()
    }

    /// To be called where nothing that the statement has done so far will be done again.
    pub(crate) async fn send_ahead(&mut self, deadline: Option<Instant>) -> Result<(), SqlError> {
        if self.sends_ahead() { self.send_rows_ahead(deadline).await } else { Ok(()) }
    }

    /// The same for a transaction that no other cluster will ask about.
    pub(crate) async fn send_rows_ahead(&mut self, deadline: Option<Instant>) -> Result<(), SqlError> {
        let core = self.core.clone();
        let active = self.state.active().expect("a transaction is running");
        let draft = core.with_shard(|shard| {
            let bytes_min = shard.batch_bytes_max() / PART;
            temporary::draft_ahead(shard, &mut active.txn, bytes_min)
        });
        let Some(draft) = draft.map_err(catalog_error)? else { return Ok(()) };
        let encoded = tokio::task::spawn_blocking(move || draft.encode()).await;
        let (encoded, going) = encoded.map_err(|error| SqlError::internal(format!("encoding rows failed: {error}")))?;
        let encoded = core.services.lay_by(encoded).await.map_err(SqlError::internal)?;
        // Engines work at one part while the next one is being written.
        let (before, spaces) = (active.txn.ahead_index(), active.txn.ahead().to_vec());
        if !core.with_shard(|shard| shard.is_applied(before)) {
            self.wait_applied(before, &spaces, deadline).await?;
        }
        let active = self.state.active().expect("a transaction is running");
        core.with_shard(|shard| shard.go_ahead(&mut active.txn, encoded, going)).map_err(txn_error)?;
        Ok(())
    }
}
