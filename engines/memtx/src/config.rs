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
    /// The smallest allowed `memory_bytes_max`: 1 MiB.
    pub const MEMORY_BYTES_MIN: u64 = 1 << 20;
    /// The fraction of the limit that is reserved for writes that are admitted but not yet applied: one sixteenth.
    const MARGIN_PART: u64 = 16;
    /// The maximum size of that margin: 64 MiB.
    const MARGIN_BYTES_MAX: u64 = 64 << 20;

    /// Returns the memory usage above which writes are rejected: the limit minus the margin for writes in flight.
    /// Returns `None` if there is no limit.
    pub(crate) fn refuse_above(&self) -> Option<u64> {
        self.memory_bytes_max.map(|limit| limit - (limit / Self::MARGIN_PART).min(Self::MARGIN_BYTES_MAX))
    }
}
