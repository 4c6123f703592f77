//! The source of a script with its shebang line, and the cache of sources.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use crate::args::text;
use crate::error::{Result, ensure, fail, unsupported};

const SCRIPT_BYTES_MAX: usize = 1 << 20;
/// Compiling a longer script would hold the core.
const CORE_SCRIPT_BYTES_MAX: usize = 64 << 10;
/// How many runs go directly to a worker after one that could not finish on the core.
const WORKER_RUNS: u8 = 16;
/// A cache that exceeds this size is emptied. Clients load their scripts again after `NOSCRIPT`.
const CACHE_BYTES_MAX: usize = 64 << 20;

/// What a shebang line or a function declares.
#[derive(Clone, Copy, Default)]
pub(crate) struct Flags {
    pub(crate) is_read_only: bool,
    pub(crate) ignores_memory_limit: bool,
}

impl Flags {
    /// Parses names that are separated by commas, or returns the first unknown one.
    pub(crate) fn parse(names: &str) -> std::result::Result<Self, &str> {
        let mut flags = Self::default();
        for name in names.split_terminator(',') {
            match name {
                "no-writes" => flags.is_read_only = true,
                "allow-oom" => flags.ignores_memory_limit = true,
                // No instance is a stale replica or has hash slots, so these conditions never arise.
                "allow-stale" | "no-cluster" | "allow-cross-slot-keys" => {}
                _ => return Err(name),
            }
        }
        Ok(flags)
    }
}

pub(crate) struct Script {
    pub(crate) sha: String,
    /// `None` without a shebang line.
    pub(crate) flags: Option<Flags>,
    /// Empty unless the script is a function library.
    pub(crate) library: String,
    /// The source without its shebang line.
    pub(super) body: Vec<u8>,
    worker_runs: AtomicU8,
}

impl Script {
    pub(crate) fn new(source: &[u8], is_library: bool) -> Result<Arc<Self>> {
        ensure(source.len() <= SCRIPT_BYTES_MAX, "the script is longer than 1 MiB")?;
        let (line, body) = match source {
            [b'#', b'!', ..] => source.split_at(memchr::memchr(b'\n', source).unwrap_or(source.len())),
            _ if is_library => return fail("Missing library metadata"),
            [0x1B, ..] => return unsupported("Lua bytecode"),
            _ => source.split_at(0),
        };
        let (mut flags, mut library) = (None, String::new());
        for (index, word) in String::from_utf8_lossy(line).split_ascii_whitespace().enumerate() {
            match (index, word.split_once('='), is_library) {
                (0, ..) if word.eq_ignore_ascii_case("#!lua") => flags = Some(Flags::default()),
                (0, _, true) => return fail(format!("Engine '{}' not found", &word[2..])),
                (0, _, false) => return fail(format!("Unexpected engine in script shebang: {word}")),
                (_, Some(("name", name)), true) if library.is_empty() => library = name.trim_matches('"').to_owned(),
                (_, Some(("flags", names)), false) => {
                    flags = Some(
                        Flags::parse(names)
                            .or_else(|name| fail(format!("Unexpected flag in script shebang: {name}")))?,
                    );
                }
                (.., true) => return fail(format!("Invalid metadata value given: {word}")),
                (.., false) => return fail(format!("Unknown lua shebang option: {word}")),
            }
        }
        ensure(!is_library || !library.is_empty(), "Library name was not given")?;
        Ok(Arc::new(Self {
            sha: super::sha1_hex(source),
            flags,
            library,
            body: body.to_vec(),
            worker_runs: AtomicU8::new(0),
        }))
    }

    /// Decides whether the next run starts on the core.
    pub(crate) fn tries_core(&self) -> bool {
        let remaining = self.worker_runs.load(Ordering::Relaxed);
        self.worker_runs.store(remaining.saturating_sub(1), Ordering::Relaxed);
        remaining == 0 && self.body.len() <= CORE_SCRIPT_BYTES_MAX
    }

    pub(crate) fn avoid_core(&self) {
        self.worker_runs.store(WORKER_RUNS, Ordering::Relaxed);
    }
}

/// Scripts by their SHA-1 digests.
#[derive(Default)]
pub(crate) struct ScriptCache {
    scripts: RefCell<HashMap<String, Arc<Script>>>,
    pub(crate) bytes: Cell<usize>,
}

impl ScriptCache {
    pub(crate) fn find(&self, sha: &[u8]) -> Option<Arc<Script>> {
        self.scripts.borrow().get(&text(sha).to_ascii_lowercase()).cloned()
    }

    pub(crate) fn add(&self, script: Arc<Script>) {
        if self.bytes.get() > CACHE_BYTES_MAX {
            self.clear();
        }
        self.bytes.update(|bytes| bytes + script.body.len() + 4 * script.sha.len());
        self.scripts.borrow_mut().insert(script.sha.clone(), script);
    }

    pub(crate) fn count(&self) -> usize {
        self.scripts.borrow().len()
    }

    pub(crate) fn clear(&self) {
        self.scripts.take();
        self.bytes.set(0);
    }
}
