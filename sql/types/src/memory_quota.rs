//! Memory accounting per session and per role. Any thread can charge memory.
//!
//! Memory is counted only while a [`MemoryCharge`] exists, so the counters return to zero however a statement ends. A
//! role's counter is the sum of its sessions' counters, each rounded down to a multiple of [`STEP_BYTES`].

use std::sync::Arc;
use std::sync::atomic::{AtomicIsize, AtomicUsize, Ordering};

use crate::{SqlError, SqlState, large};

/// The granularity of the accounting. A statement that needs less memory touches no counter.
pub const STEP_BYTES: usize = 64 << 10;

/// The working memory of a call that is not counted: enough for an ordinary batch of the analytics executor.
const FREE_CALL_BYTES: usize = 4 << 20;

/// The working memory that a role's calls may use under the smallest quota.
const CALL_LIMIT_MIN: usize = 16 << 20;

#[inline]
fn whole_steps(bytes: usize) -> usize {
    bytes & !(STEP_BYTES - 1)
}

/// The memory of all sessions of a role. It is signed, because one thread may release a step before another has
/// finished adding it.
#[derive(Debug, Default)]
pub struct RoleMemory {
    held: AtomicIsize,
    /// The working memory of running function calls. It has a limit of its own, because an operator that can spill
    /// may hold the whole quota while its input is computed.
    in_calls: AtomicUsize,
}

/// The memory of one session.
#[derive(Debug)]
pub struct SessionMemory {
    used: AtomicUsize,
    role: Arc<RoleMemory>,
    /// The user name, for errors.
    user: String,
}

impl SessionMemory {
    /// Creates the counter of a new session of `role`.
    pub fn new(role: Arc<RoleMemory>, user: String) -> Arc<Self> {
        Arc::new(Self { used: AtomicUsize::new(0), role, user })
    }

    /// Returns the bytes that count towards the role's limit.
    pub fn bytes(&self) -> usize {
        whole_steps(self.used.load(Ordering::Relaxed))
    }

    fn role_bytes(&self) -> usize {
        self.role.held.load(Ordering::Relaxed).max(0).cast_unsigned()
    }

    /// Adds bytes, and returns whether that raised the role's counter.
    fn add(&self, bytes: usize) -> bool {
        let before = self.used.fetch_add(bytes, Ordering::Relaxed);
        let steps = whole_steps(before + bytes) - whole_steps(before);
        self.role.held.fetch_add(steps.cast_signed(), Ordering::Relaxed);
        steps > 0
    }

    fn release(&self, bytes: usize) {
        let before = self.used.fetch_sub(bytes, Ordering::Relaxed);
        let steps = whole_steps(before) - whole_steps(before - bytes);
        self.role.held.fetch_sub(steps.cast_signed(), Ordering::Relaxed);
    }
}

/// A session's counter with the limit that applies to its role.
#[derive(Clone, Debug)]
pub struct MemoryQuota {
    session: Arc<SessionMemory>,
    limit: usize,
}

impl MemoryQuota {
    /// Creates a quota of `limit` bytes. 0 means no limit.
    pub fn new(session: Arc<SessionMemory>, limit: usize) -> Self {
        Self { session, limit: if limit == 0 { usize::MAX } else { limit } }
    }

    /// Returns the limit in bytes.
    #[doc(hidden)]
    pub fn limit(&self) -> usize {
        self.limit
    }

    /// Returns the quota unless it is unlimited.
    #[doc(hidden)]
    pub fn if_limited(self) -> Option<Self> {
        (self.limit < usize::MAX).then_some(self)
    }

    /// Returns the bytes that the session can still use, which are at least one step.
    pub fn available(&self) -> usize {
        self.limit.saturating_sub(self.session.role_bytes()).max(STEP_BYTES)
    }

    /// Fails with 53200 if a short-lived value of this size does not fit.
    pub fn check(&self, bytes: usize) -> Result<(), SqlError> {
        if bytes <= self.available() { Ok(()) } else { Err(self.exceeded()) }
    }

    /// Replaces the error of an executor that ran out of memory, if the role's limit is the cause. `own_limit` is the
    /// limit that the executor has without a quota.
    pub fn explain(&self, error: SqlError, own_limit: usize) -> SqlError {
        // An error with a context comes from a routine, not from the executor.
        let is_exhausted = error.state() == SqlState::OUT_OF_MEMORY && error.fields().context.is_none();
        match is_exhausted && self.available() < own_limit && large::check_low_memory().is_ok() {
            true => self.exceeded(),
            false => error,
        }
    }

    fn exceeded(&self) -> SqlError {
        SqlError::new(SqlState::OUT_OF_MEMORY, format!("memory limit exceeded for user \"{}\"", self.session.user))
            .detail(format!("The sessions of this user may use {} kB in total.", self.limit >> 10))
            .hint("Use smaller transactions, or ask an administrator to raise cairn.role_memory_limit.")
    }
}

/// Memory that one object has charged to its session. Dropping the charge releases it.
#[derive(Debug, Default)]
pub struct MemoryCharge {
    bytes: usize,
    session: Option<Arc<SessionMemory>>,
}

impl MemoryCharge {
    /// Returns whether [`Self::resize`] to this size would change nothing.
    #[inline]
    pub fn matches(&self, bytes: usize) -> bool {
        whole_steps(bytes) == self.bytes
    }

    /// Sets the charge to `bytes`, rounded down to whole steps. Only an increase can fail, with 53200.
    pub fn resize(&mut self, quota: &MemoryQuota, bytes: usize) -> Result<(), SqlError> {
        let bytes = whole_steps(bytes);
        if bytes > self.bytes {
            return self.add(quota, bytes - self.bytes);
        }
        if let Some(session) = self.session.as_ref().filter(|_| bytes < self.bytes) {
            session.release(self.bytes - bytes);
            self.bytes = bytes;
        }
        Ok(())
    }

    /// Charges exactly `bytes` more, for small objects that can accumulate. Fails with 53200 above the limit.
    pub fn add(&mut self, quota: &MemoryQuota, bytes: usize) -> Result<(), SqlError> {
        let session = self.session.get_or_insert_with(|| quota.session.clone());
        if session.add(bytes) && session.role_bytes() > quota.limit {
            session.release(bytes);
            return Err(quota.exceeded());
        }
        self.bytes += bytes;
        Ok(())
    }
}

impl Drop for MemoryCharge {
    #[inline]
    fn drop(&mut self) {
        if let Some(session) = &self.session {
            session.release(self.bytes);
        }
    }
}

/// The working memory that a running call has charged to its role. Dropping the charge releases it.
#[derive(Debug, Default)]
pub(crate) struct CallCharge {
    bytes: usize,
    role: Option<Arc<RoleMemory>>,
}

impl CallCharge {
    /// Sets the charge for a call that uses `bytes`. Only an increase can fail, with 53200.
    pub(crate) fn resize(&mut self, quota: &MemoryQuota, bytes: usize) -> Result<(), SqlError> {
        let bytes = whole_steps(bytes.saturating_sub(FREE_CALL_BYTES));
        if bytes == self.bytes {
            return Ok(());
        }
        let (before, limit) = (self.bytes, quota.limit.max(CALL_LIMIT_MIN));
        let resized = |all: usize| (all - before).checked_add(bytes).filter(|all| bytes < before || *all <= limit);
        let role = self.role.get_or_insert_with(|| quota.session.role.clone());
        role.in_calls.fetch_update(Ordering::Relaxed, Ordering::Relaxed, resized).map_err(|_| quota.exceeded())?;
        self.bytes = bytes;
        Ok(())
    }
}

impl Drop for CallCharge {
    fn drop(&mut self) {
        if let Some(role) = &self.role {
            role.in_calls.fetch_sub(self.bytes, Ordering::Relaxed);
        }
    }
}
