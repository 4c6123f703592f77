//! Large-object descriptors. A descriptor is closed at the end of its transaction, or by a rollback to an earlier
//! savepoint.

use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::TxnId;

use crate::backend::Backend;

/// The flag `INV_WRITE` of `lo_open`.
pub const WRITE: i32 = 0x2_0000;

/// The flag `INV_READ` of `lo_open`.
pub const READ: i32 = 0x4_0000;

/// An open large object.
#[derive(Clone, Copy, Debug)]
pub struct Descriptor {
    /// The large object's OID.
    pub object: u32,
    /// The offset of the next read or write, in bytes.
    pub position: i64,
    flags: i32,
    /// The number of savepoints when it was opened.
    depth: usize,
}

/// The open descriptors of the running transaction.
#[derive(Debug, Default)]
pub struct Descriptors {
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

    /// Returns an open descriptor, or fails with 42704.
    pub fn get(&mut self, number: i32) -> Result<&mut Descriptor, SqlError> {
        let open = usize::try_from(number).ok().and_then(|number| self.open.get_mut(number)?.as_mut());
        open.ok_or_else(|| {
            SqlError::new(SqlState::UNDEFINED_OBJECT, format!("invalid large-object descriptor: {number}"))
        })
    }

    /// Returns a descriptor for reading, or fails with 42704.
    pub fn readable(&mut self, number: i32) -> Result<Descriptor, SqlError> {
        // `INV_WRITE` implies read access.
        self.get(number).copied()
    }

    /// Returns a descriptor for writing. Fails with 55000 if it was opened only for reading.
    pub fn writable(&mut self, number: i32) -> Result<Descriptor, SqlError> {
        let open = *self.get(number)?;
        if open.flags & WRITE == 0 {
            let message = format!("large object descriptor {number} was not opened for writing");
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        Ok(open)
    }

    /// Closes a descriptor, or fails with 42704.
    pub fn close(&mut self, number: i32) -> Result<(), SqlError> {
        self.get(number)?;
        self.open[number as usize] = None;
        Ok(())
    }

    /// Closes all descriptors of an unlinked object.
    pub fn close_all_of(&mut self, object: u32) {
        self.open
            .iter_mut()
            .filter(|open| open.is_some_and(|open| open.object == object))
            .for_each(|open| *open = None);
    }
}

/// Returns the running transaction's descriptors.
pub fn large_object_descriptors(backend: &mut Backend) -> &mut Descriptors {
    let txn = backend.state.active_ref().map_or(TxnId::default(), |active| active.txn.id());
    if backend.transaction.large_objects.txn != txn {
        backend.transaction.large_objects = Descriptors { txn, open: Vec::new() };
    }
    &mut backend.transaction.large_objects
}

/// Opens a large object at its beginning.
pub fn open_large_object(backend: &mut Backend, object: u32, flags: i32) -> i32 {
    let depth = backend.state.active_ref().map_or(0, |active| active.savepoints.len());
    let open = &mut large_object_descriptors(backend).open;
    let free = open.iter().position(Option::is_none).unwrap_or_else(|| {
        open.push(None);
        open.len() - 1
    });
    open[free] = Some(Descriptor { object, position: 0, flags, depth });
    free as i32
}
