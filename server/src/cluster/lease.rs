//! A leader may have been replaced while it stood still. So nothing that it says leaves it unless its lease holds: no answer to a client,
//! and no word to another cluster, to which a former leader is then the same as one that has died.

use std::cell::OnceCell;
use std::io;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use cairn_sql_session::{Core, Line, LocalFuture};
use cairn_sql_wire::Standing;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::replica::Replica;

/// That of one core, for as long as it leads.
#[derive(Clone)]
pub(crate) struct Lease {
    replica: Rc<Replica>,
    /// The core's services have the lease before there is a core.
    core: Rc<OnceCell<Weak<Core>>>,
}

impl Lease {
    /// One that is nobody's yet.
    pub(super) fn new(replica: Rc<Replica>) -> Self {
        Self { replica, core: Rc::default() }
    }

    /// It is this core's.
    pub(super) fn give_to(&self, core: &Rc<Core>) {
        self.core.get_or_init(|| Rc::downgrade(core));
    }

    /// A connection on which something is said only while the lease holds.
    pub(crate) fn guard(self, line: Box<dyn Line>) -> Box<dyn Line> {
        Box::new(Guarded { line, lease: self, regains: None })
    }
}

impl std::fmt::Debug for Lease {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Lease").finish_non_exhaustive()
    }
}

impl Standing for Lease {
    fn holds(&self) -> bool {
        !self.is_over() && self.replica.has_lease()
    }

    fn regained(&self) -> LocalFuture<bool> {
        let lease = self.clone();
        Box::pin(async move {
            while !lease.is_over() {
                if lease.holds() {
                    return true;
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            false
        })
    }

    fn is_over(&self) -> bool {
        let both = self.replica.core().zip(self.core.get());
        both.is_none_or(|(leading, own)| Rc::as_ptr(&leading) != own.as_ptr())
    }
}

struct Guarded {
    line: Box<dyn Line>,
    lease: Lease,
    /// A write waits for this.
    regains: Option<LocalFuture<bool>>,
}

impl AsyncRead for Guarded {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.line).poll_read(context, into)
    }
}

impl AsyncWrite for Guarded {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let Self { line, lease, regains } = self.get_mut();
        while !lease.holds() {
            let is_back = ready!(regains.get_or_insert_with(|| lease.regained()).as_mut().poll(context));
            *regains = None;
            if !is_back {
                return Poll::Ready(Err(io::Error::other("another instance leads the database's own cluster now")));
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
