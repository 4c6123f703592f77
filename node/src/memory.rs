//! The memory of the process: its division into components, and the return of freed memory to the operating system.

use std::sync::OnceLock;

use cairn_sql_session::Metric;

static RELEASE: OnceLock<fn()> = OnceLock::new();

/// Registers the function that makes the global allocator return its unused pages. mimalloc does that by itself only
/// while it is being called, so an idle server would stay at its peak. Only the first registration counts.
#[doc(hidden)]
pub fn set_memory_release(release: fn()) {
    RELEASE.get_or_init(|| release);
}

/// Frees this thread's empty pages, and returns the process's unused ones to the operating system. The latter can take
/// milliseconds, so a core calls this only just after the ticker has.
pub(crate) fn release() {
    if let Some(release) = RELEASE.get() {
        release();
    }
}

/// Returns the metric behind the view `cairn_memory`: the counted components, and the rest of the resident memory.
pub(crate) fn metric(mut components: Vec<(String, u64)>) -> Metric {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let field = |name| status_bytes(&status, name).unwrap_or(0);
    // The locked pages are rows in checkpoint files, which memtx counts.
    let files = (field("RssFile:") + field("RssShmem:")).saturating_sub(field("VmLck:"));
    components.push(("program and mapped files".to_owned(), files));
    let counted = components.iter().map(|(_, bytes)| bytes).sum();
    components.push(("other".to_owned(), field("VmRSS:").saturating_sub(counted)));
    Metric::labelled_gauge("cairn_memory_bytes", "Memory of the process by use.", "component", components.into_iter())
}

/// Parses a size in `/proc/self/status`.
fn status_bytes(status: &str, name: &str) -> Option<u64> {
    let value = status.lines().find_map(|line| line.strip_prefix(name))?;
    Some(value.split_whitespace().next()?.parse::<u64>().ok()? << 10)
}
