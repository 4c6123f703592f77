//! Large-object descriptors. A descriptor is closed at the end of its transaction, or by a rollback to an earlier
//! savepoint.

use std::time::Instant;

use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::TxnId;

use super::invalid;
use super::pages::{BYTES_MAX, check_place};
use crate::failure::Failure;
use crate::session::Session;

/// `INV_WRITE` and `INV_READ` of `lo_open`.
pub(super) const WRITE: i32 = 0x2_0000;
pub(super) const READ: i32 = 0x4_0000;

/// An open large object.
#[derive(Clone, Copy, Debug)]
pub(super) struct Descriptor {
    pub(super) object: u32,
    pub(super) position: i64,
    flags: i32,
    /// The number of savepoints when it was opened.
    depth: usize,
}

/// The open descriptors of the running transaction.
#[derive(Debug, Default)]
pub(crate) struct Descriptors {
    txn: TxnId,
    open: Vec<Option<Descriptor>>,
}

impl Descriptors {
    /// Closes the descriptors opened since the savepoint, for ROLLBACK TO.
    pub(crate) fn roll_back(&mut self, savepoint: usize) {
        self.open
            .iter_mut()
            .filter(|open| open.is_some_and(|open| open.depth > savepoint))
            .for_each(|open| *open = None);
    }

    /// Assigns the descriptors opened since the savepoint to the enclosing level, for RELEASE.
    pub(crate) fn release(&mut self, savepoint: usize) {
        self.open.iter_mut().flatten().for_each(|open| open.depth = open.depth.min(savepoint));
    }

    pub(super) fn get(&mut self, number: i32) -> Result<&mut Descriptor, SqlError> {
        let open = usize::try_from(number).ok().and_then(|number| self.open.get_mut(number)?.as_mut());
        open.ok_or_else(|| {
            SqlError::new(SqlState::UNDEFINED_OBJECT, format!("invalid large-object descriptor: {number}"))
        })
    }

    pub(super) fn readable(&mut self, number: i32) -> Result<Descriptor, SqlError> {
        // `INV_WRITE` implies read access.
        self.get(number).copied()
    }

    pub(super) fn writable(&mut self, number: i32) -> Result<Descriptor, SqlError> {
        let open = *self.get(number)?;
        if open.flags & WRITE == 0 {
            let message = format!("large object descriptor {number} was not opened for writing");
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        Ok(open)
    }

    pub(super) fn close(&mut self, number: i32) -> Result<(), SqlError> {
        self.get(number)?;
        self.open[number as usize] = None;
        Ok(())
    }

    /// Closes all descriptors of an unlinked object.
    pub(super) fn close_all_of(&mut self, object: u32) {
        self.open
            .iter_mut()
            .filter(|open| open.is_some_and(|open| open.object == object))
            .for_each(|open| *open = None);
    }
}

impl Session {
    /// Returns the running transaction's descriptors.
    pub(super) fn descriptors(&mut self) -> &mut Descriptors {
        let txn = self.state.active_ref().map_or(TxnId::default(), |active| active.txn.id());
        if self.large_objects.txn != txn {
            self.large_objects = Descriptors { txn, open: Vec::new() };
        }
        &mut self.large_objects
    }

    /// Opens a large object at its beginning.
    pub(super) fn open_object(&mut self, object: u32, flags: i32) -> i32 {
        let depth = self.state.active_ref().map_or(0, |active| active.savepoints.len());
        let open = &mut self.descriptors().open;
        let free = open.iter().position(Option::is_none).unwrap_or_else(|| {
            open.push(None);
            open.len() - 1
        });
        open[free] = Some(Descriptor { object, position: 0, flags, depth });
        free as i32
    }

    /// Sets a descriptor's position. `whence` is `SEEK_SET`, `SEEK_CUR` or `SEEK_END`.
    pub(super) async fn seek(
        &mut self,
        descriptor: i32,
        offset: i64,
        whence: i32,
        deadline: Option<Instant>,
    ) -> Result<i64, Failure> {
        let open = *self.descriptors().get(descriptor)?;
        let from = match whence {
            0 => 0,
            1 => open.position,
            2 => self.object_length(open.object, deadline).await?,
            _ => return Err(invalid(format!("invalid whence setting: {whence}")).into()),
        };
        let to = check_place(from.saturating_add(offset).min(BYTES_MAX + 1))?;
        self.descriptors().get(descriptor)?.position = to;
        Ok(to)
    }
}
