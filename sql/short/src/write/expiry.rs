//! Replacement of expired rows that the background task has not deleted yet.

use cairn_sql_types::error_cause::Cause;
use cairn_sql_types::{Datum, SqlError, SqlState};
use cairn_txn::LockMode;

use super::rows::Writer;
use crate::api::Stop;
use crate::eval::Source;
use crate::scratch::WriteBuffers;
use crate::shape::IndexRef;

impl Writer<'_> {
    /// Locks a unique key, and deletes the row that has it if that row has expired. Returns whether it did.
    #[cold]
    pub(super) fn remove_if_expired(&mut self, table: usize, which: IndexRef, key: &[u8]) -> Result<bool, Stop> {
        let (shape, mut buffers) = (self.shape(table), WriteBuffers::default());
        let (Some(column), space) = (shape.expiry_column, shape.table.space) else { return Ok(false) };
        if matches!(which, IndexRef::Primary) {
            buffers.key.extend_from_slice(key);
        } else {
            self.lock_check(shape.space(which), key, LockMode::Update)?;
            if !self.shard.get_locked(self.txn, shape.space(which), key, &mut buffers.key)? {
                return Ok(false);
            }
        }
        self.lock_row(space, &buffers.key, LockMode::Update)?;
        if !self.shard.get(self.txn, space, &buffers.key, &mut buffers.old)? {
            return Ok(false);
        }
        let expires = Source::Row { layout: &shape.layout, key: &buffers.key, row: &buffers.old }.column(column)?;
        if !matches!(expires, Datum::Timestamptz(time) if time <= self.context.settings.transaction_start) {
            return Ok(false);
        }
        if shape.table.has_delete_actions() {
            let message = format!("an expired row of \"{}\" with this key is about to be deleted", shape.table.name);
            let error = SqlError::new(SqlState::SERIALIZATION_FAILURE, message)
                .detail("Its DELETE triggers and referential actions must run first.");
            return Err(error.hint("The transaction might succeed if retried.").with_cause(Cause::Conflict).into());
        }
        self.remove_row(table, &mut buffers).map(|()| true)
    }
}
