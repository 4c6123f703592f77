//! Former names of public items.

pub use crate::outcome::CommitOutcome as Fate;

/// The former name of [`crate::outcome`].
pub mod fate {
    pub use crate::outcome::CommitOutcome as Fate;
}
