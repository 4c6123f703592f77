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
    /// Returns whether the row in `buffers.old` has expired.
    pub(super) fn has_expired(&self, table: usize, buffers: &WriteBuffers) -> Result<bool, SqlError> {
        let shape = self.shape(table);
        let row = Source::Row { layout: &shape.layout, key: &buffers.key, row: &buffers.old };
        let expires = shape.expiry_column.map(|column| row.column(column)).transpose()?;
        Ok(matches!(expires, Some(Datum::Timestamptz(time)) if time <= self.context.settings.transaction_start))
    }

    /// Locks a unique key, and deletes the row that has it if that row has expired. Returns whether it did.
    #[cold]
    pub(super) fn remove_if_expired(&mut self, table: usize, which: IndexRef, key: &[u8]) -> Result<bool, Stop> {
        let (shape, mut buffers) = (self.shape(table), WriteBuffers::default());
        let (Some(_), space) = (shape.expiry_column, shape.table.space) else { return Ok(false) };
        if matches!(which, IndexRef::Primary) {
            buffers.key.extend_from_slice(key);
        } else {
            self.lock_check(shape.space(which), key, LockMode::Update)?;
            if !self.shard.get_locked(self.txn, shape.space(which), key, &mut buffers.key)? {
                return Ok(false);
            }
            shape.keep_primary(which, &mut buffers.key)?;
        }
        self.lock_row(space, &buffers.key, LockMode::Update)?;
        if !self.shard.get(self.txn, space, &buffers.key, &mut buffers.old)? {
            return Ok(false);
        }
        if !self.has_expired(table, &buffers)? {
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
