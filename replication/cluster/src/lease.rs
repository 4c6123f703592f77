//! Leader lease. A leader may have been replaced while it was stalled, so it sends nothing to a client or to another
//! replica set unless its lease holds. To them, a deposed leader looks like one that has crashed.

use std::cell::OnceCell;
use std::io;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use cairn_base::seam::{Clock, SystemClock};
use cairn_sql_session::{Core, LocalFuture, PeerConnection};
use cairn_sql_wire::LeaderLease;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::roles::Roles;

/// The interval at which a blocked response checks a lease.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The lease of one core. It ends permanently when that core stops leading.
#[derive(Clone)]
pub struct Lease {
    roles: Weak<Roles>,
    /// Set later, because the core's services need the lease before the core exists.
    core: Rc<OnceCell<Weak<Core>>>,
}

impl Lease {
    /// Creates a lease that does not hold until [`Self::bind_to`] is called.
    pub(crate) fn new(roles: &Rc<Roles>) -> Self {
        Self { roles: Rc::downgrade(roles), core: Rc::default() }
    }

    /// Assigns the lease to `core`.
    pub(crate) fn bind_to(&self, core: &Rc<Core>) {
        self.core.get_or_init(|| Rc::downgrade(core));
    }

    /// Wraps a connection in a [`Guarded`].
    pub fn guard(self, line: Box<dyn PeerConnection>) -> Box<dyn PeerConnection> {
        Box::new(Guarded::new(line, self))
    }
}

impl std::fmt::Debug for Lease {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Lease").finish_non_exhaustive()
    }
}

impl LeaderLease for Lease {
    fn holds(&self) -> bool {
        !self.is_over() && self.roles.upgrade().is_some_and(|roles| roles.has_lease())
    }

    fn regained(&self) -> LocalFuture<bool> {
        let lease = self.clone();
        Box::pin(async move {
            while !lease.is_over() {
                if lease.holds() {
                    return true;
                }
                let Some(pause) = lease.roles.upgrade().map(|roles| roles.sleep(POLL_INTERVAL)) else { break };
                pause.await;
            }
            false
        })
    }

    fn is_over(&self) -> bool {
        let both = self.roles.upgrade().and_then(|roles| roles.core()).zip(self.core.get());
        both.is_none_or(|(leading, own)| Rc::as_ptr(&leading) != own.as_ptr())
    }
}

/// The end of the leader's lease, in nanoseconds of the monotonic clock, published for the reader cores. The default
/// value has expired.
#[derive(Debug, Default)]
pub struct SharedLease(AtomicU64);

impl SharedLease {
    /// Returns a lease that never expires, for a standalone server.
    pub fn unlimited() -> Self {
        Self(AtomicU64::new(u64::MAX))
    }

    /// Sets the end of the lease. `None` revokes it.
    pub(crate) fn set(&self, until: Option<u64>) {
        self.0.store(until.unwrap_or(0), Ordering::SeqCst);
    }

    /// Returns whether a reader core may answer now.
    #[inline]
    pub fn holds(&self) -> bool {
        SystemClock::new().monotonic_nanos() < self.0.load(Ordering::SeqCst)
    }
}

/// A connection whose writes wait while the lease has lapsed, and fail once it has ended.
pub struct Guarded<L> {
    line: Box<dyn PeerConnection>,
    lease: L,
    /// The wait of a blocked write for the lease.
    regains: Option<LocalFuture<bool>>,
}

impl<L> Guarded<L> {
    /// Wraps a connection.
    pub fn new(line: Box<dyn PeerConnection>, lease: L) -> Self {
        Self { line, lease, regains: None }
    }
}

impl<L: Unpin> AsyncRead for Guarded<L> {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.line).poll_read(context, into)
    }
}

impl<L: LeaderLease + Unpin> AsyncWrite for Guarded<L> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let Self { line, lease, regains } = self.get_mut();
        while !lease.holds() {
            let is_back = ready!(regains.get_or_insert_with(|| lease.regained()).as_mut().poll(context));
            *regains = None;
            if !is_back {
                return Poll::Ready(Err(io::Error::other(
                    "this instance is no longer the leader of the primary replica set",
                )));
            }
        }
        *regains = None;
        Pin::new(line).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.line).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.line).poll_shutdown(context)
    }
}
