//! The validation rule that makes transactions serializable.

use std::fmt;

use cairn_base::{SpaceId, Timestamp, fault};

use crate::error::Conflict;
use crate::readset::Read;
use crate::window::{Change, Window};

/// Decides whether a read is still valid. Production uses only [`BackwardValidator`]; tests substitute broken
/// validators to prove that their checkers detect anomalies.
pub trait Validator: fmt::Debug {
    /// Checks that no commit after `since` wrote to what `read` covers.
    fn holds(&self, window: &Window, space: SpaceId, read: Read<'_>, since: Timestamp) -> Result<(), Conflict>;
}

/// Backward validation (Härder, "Observations on Optimistic Concurrency Control Schemes", 1984): a read is valid if no
/// transaction that committed since the snapshot wrote to its key or range.
#[derive(Clone, Copy, Debug, Default)]
pub struct BackwardValidator;

impl Validator for BackwardValidator {
    fn holds(&self, window: &Window, space: SpaceId, read: Read<'_>, since: Timestamp) -> Result<(), Conflict> {
        match window.change(space, read, since) {
            Change::Changed if fault!(SkipPointValidation) && matches!(read, Read::Point(_)) => Ok(()),
            Change::Changed if fault!(SkipRangeValidation) && matches!(read, Read::Range(_)) => Ok(()),
            Change::Unknown if fault!(ForgetTheWindow) => Ok(()),
            Change::None => Ok(()),
            Change::Changed => Err(Conflict::ReadWriteDependency),
            Change::Unknown => Err(Conflict::SnapshotTooOld),
        }
    }
}

/// Deliberately wrong: accepts every read. Used only to test the checkers.
#[derive(Clone, Copy, Debug, Default)]
pub struct BlindValidator;

impl Validator for BlindValidator {
    fn holds(&self, _: &Window, _: SpaceId, _: Read<'_>, _: Timestamp) -> Result<(), Conflict> {
        Ok(())
    }
}

/// Deliberately wrong: ignores range reads, so it allows phantoms. Used only to test the checkers.
#[derive(Clone, Copy, Debug, Default)]
pub struct RowsOnlyValidator;

impl Validator for RowsOnlyValidator {
    fn holds(&self, window: &Window, space: SpaceId, read: Read<'_>, since: Timestamp) -> Result<(), Conflict> {
        match read {
            Read::Point(_) => BackwardValidator.holds(window, space, read, since),
            Read::Range(_) => Ok(()),
        }
    }
}
