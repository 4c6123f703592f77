//! The operations of a committed batch, and the batch's timestamp and log index.

use cairn_base::{LogIndex, SpaceId, Timestamp};

/// One change of a committed batch. Borrowed from the log record it was read from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op<'a> {
    /// Creates an empty space. Has no effect if the space exists.
    CreateSpace {
        /// The new space.
        space: SpaceId,
        /// Its settings, already validated.
        options: SpaceOptions,
    },
    /// Drops a space with all its rows. Open cursors on it continue to work.
    DropSpace {
        /// The space to drop.
        space: SpaceId,
    },
    /// Writes a new version of a key.
    Put {
        /// The space of the key.
        space: SpaceId,
        /// Memcomparable key bytes.
        key: &'a [u8],
        /// Row bytes, opaque to the engine; may be empty.
        value: &'a [u8],
    },
    /// Writes a tombstone for a key. Deleting a missing key is not an error.
    Delete {
        /// The space of the key.
        space: SpaceId,
        /// Memcomparable key bytes.
        key: &'a [u8],
    },
}

impl Op<'_> {
    /// Returns the space that this operation touches.
    pub fn space(&self) -> SpaceId {
        match self {
            Op::CreateSpace { space, .. } | Op::DropSpace { space } => *space,
            Op::Put { space, .. } | Op::Delete { space, .. } => *space,
        }
    }
}

/// The settings of a space, from `WITH (name = value, ...)`, in the order given, names in lower case.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct SpaceOptions {
    /// Name and value as written.
    pub settings: Vec<(String, String)>,
}

/// The timestamp and log index of a batch, and the current garbage collection watermark.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Stamp {
    /// Commit timestamp of every version in the batch.
    pub at: Timestamp,
    /// The batch's log index.
    pub index: LogIndex,
    /// No snapshot below this is open or will be opened: older versions of the keys touched may be trimmed.
    pub watermark: Timestamp,
}
