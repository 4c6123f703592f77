//! Settings of the engine.

/// Settings of [`crate::Memtx`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct MemtxConfig {
    /// Maximum bytes of RAM for rows and indexes. The default, `None`, is no limit. Above it,
    /// [`cairn_engine_api::Admission`] rejects new writes; reads, deletes and committed batches still work. Minimum:
    /// [`MemtxConfig::MEMORY_BYTES_MIN`].
    pub memory_bytes_max: Option<u64>,
}

impl MemtxConfig {
    /// Smallest sensible `memory_bytes_max`: 1 MiB.
    pub const MEMORY_BYTES_MIN: u64 = 1 << 20;
    /// The part of the limit kept free for writes that were admitted before but not applied yet: one sixteenth.
    const MARGIN_PART: u64 = 16;
    /// The margin's upper end: 64 MiB.
    const MARGIN_BYTES_MAX: u64 = 64 << 20;

    /// Bytes at which writes are refused: the limit less a margin for what is already on its way. `None`: never.
    pub(crate) fn refuse_above(&self) -> Option<u64> {
        self.memory_bytes_max.map(|limit| limit - (limit / Self::MARGIN_PART).min(Self::MARGIN_BYTES_MAX))
    }
}
