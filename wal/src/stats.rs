//! Counters since the log was opened.

/// Counters since the log was opened. `syncs / records` measures the effectiveness of group commit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Stats {
    /// Records made durable.
    pub records: u64,
    /// Bytes of their payloads.
    pub payload_bytes: u64,
    /// Groups made durable: one write each.
    pub writes: u64,
    /// Bytes written: payloads, frames and segment headers. Excludes the zero padding of each write's last page.
    pub written_bytes: u64,
    /// Data syncs that made groups durable.
    pub syncs: u64,
    /// New segments started.
    pub rotations: u64,
    /// Rotations that had to wait because the next segment was not prepared yet.
    pub rotation_waits: u64,
    /// Truncated segments that could not be removed. Removal is retried when the log is next opened.
    pub retire_failures: u64,
}
