//! Memory limits, for one instance and for all together.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use wasmtime::{Config, ResourceLimiterAsync, Result};

use crate::call::{Mailbox, suspend};

/// The size of an instance's fiber. Charging it to the budget bounds the number of instances.
pub(crate) const STACK_BYTES: usize = 1 << 20;
/// One instruction can fill a whole memory. Above this size that takes too long for a core that serves clients.
const LARGE_BYTES: usize = 16 << 20;

/// By default a memory reserves 4 GiB of address space, which saves bounds checks. Under `ulimit -v` it reserves little
/// more than its size instead, and moves when it grows.
pub(crate) fn fit_address_space(config: &mut Config) {
    let limits = std::fs::read_to_string("/proc/self/limits").unwrap_or_default();
    let soft_limit = limits.lines().find_map(|line| line.strip_prefix("Max address space")?.split_whitespace().next());
    if soft_limit != Some("unlimited") {
        config.memory_reservation(0).memory_reservation_for_growth(4 << 20).memory_guard_size(64 << 10);
    }
}

/// The memory of all instances.
#[derive(Debug)]
pub(crate) struct Budget {
    used: AtomicUsize,
    max: usize,
}

impl Budget {
    pub(crate) fn new(max: usize) -> Self {
        Self { used: AtomicUsize::new(0), max }
    }

    fn charge(&self, bytes: usize) -> Result<(), OutOfMemory> {
        let add = |used: usize| used.checked_add(bytes).filter(|total| *total <= self.max);
        self.used.fetch_update(Relaxed, Relaxed, add).map(drop).map_err(|_| OutOfMemory::Server(self.max))
    }
}

/// The limit that an instance would exceed.
#[derive(Debug)]
pub(crate) enum OutOfMemory {
    Call(usize),
    Server(usize),
}

impl std::fmt::Display for OutOfMemory {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Call(max) => write!(formatter, "out of memory: a call may use {} MiB", max >> 20),
            Self::Server(max) => write!(formatter, "out of memory: all calls together may use {} MiB", max >> 20),
        }
    }
}

impl std::error::Error for OutOfMemory {}

/// The memories and tables of one instance.
pub(crate) struct Account {
    budget: Arc<Budget>,
    /// Holds the current size, so that the caller can read it.
    pub(crate) mailbox: Arc<Mailbox>,
    pub(crate) max: usize,
    /// What the instance has written to standard output and to standard error since their last newlines.
    pub(crate) unfinished_lines: [Vec<u8>; 2],
}

impl Account {
    pub(crate) fn open(budget: Arc<Budget>, mailbox: Arc<Mailbox>, max: usize) -> Result<Self> {
        budget.charge(STACK_BYTES)?;
        Ok(Self { budget, mailbox, max, unfinished_lines: Default::default() })
    }

    /// Returns whether the instance is worth keeping. Idle instances use at most half of the budget.
    pub(crate) fn may_idle(&self) -> bool {
        self.used() <= LARGE_BYTES && self.budget.used.load(Relaxed) <= self.budget.max / 2
    }

    fn used(&self) -> usize {
        self.mailbox.memory_bytes.load(Relaxed)
    }

    async fn grow(&mut self, bytes: usize) -> Result<bool> {
        let total = self.used().saturating_add(bytes);
        if total > self.max {
            return Err(OutOfMemory::Call(self.max).into());
        }
        self.budget.charge(bytes)?;
        self.mailbox.memory_bytes.store(total, Relaxed);
        if total > LARGE_BYTES {
            suspend().await;
        }
        Ok(true)
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(self.used() + STACK_BYTES, Relaxed);
    }
}

#[async_trait::async_trait]
impl ResourceLimiterAsync for Account {
    async fn memory_growing(&mut self, current: usize, desired: usize, maximum: Option<usize>) -> Result<bool> {
        Ok(maximum.is_none_or(|maximum| desired <= maximum) && self.grow(desired - current).await?)
    }

    async fn table_growing(&mut self, current: usize, desired: usize, maximum: Option<usize>) -> Result<bool> {
        let bytes = (desired - current).saturating_mul(size_of::<usize>());
        Ok(maximum.is_none_or(|maximum| desired <= maximum) && self.grow(bytes).await?)
    }

    fn instances(&self) -> usize {
        32
    }

    fn tables(&self) -> usize {
        32
    }

    /// Each one may reserve 4 GiB of address space.
    fn memories(&self) -> usize {
        2
    }
}
