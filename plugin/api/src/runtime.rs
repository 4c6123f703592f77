//! How the server runs a handler. Plugins do not use this module.

use std::cell::Cell;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};

use crate::messages::{Event, Reply, Request};
use crate::{Error, Host, Result};

/// The interface of a component, in WIT.
pub const WIT: &str = include_str!("../wit/plugin.wit");

/// The statement that begins a subtransaction.
pub const BEGIN_SUBTRANSACTION: &str = "BEGIN SUBTRANSACTION";
/// The statement that ends the innermost subtransaction and keeps its writes.
pub const COMMIT_SUBTRANSACTION: &str = "COMMIT SUBTRANSACTION";
/// The statement that ends the innermost subtransaction and undoes its writes and its failure.
pub const ROLLBACK_SUBTRANSACTION: &str = "ROLLBACK SUBTRANSACTION";

pub(crate) type HandlerFuture = Pin<Box<dyn Future<Output = Result<Reply>>>>;

/// Why a handler has stopped.
#[derive(Debug)]
pub enum Step {
    /// It needs the reply to this request.
    Request(Request),
    /// Its time slice has ended.
    Pause,
    /// It has returned.
    Done(Result<Reply>),
    /// It has crashed or exceeded a limit, with this backtrace.
    Trap(Error, String),
}

#[derive(Default)]
pub(crate) struct Mailbox {
    pub(crate) request: Cell<Option<Request>>,
    pub(crate) reply: Cell<Option<Result<Reply>>>,
}

/// A running handler in the caller's own address space.
pub struct Call {
    handler: HandlerFuture,
    mailbox: Rc<Mailbox>,
}

impl Call {
    pub(crate) fn new(start: impl FnOnce(Host) -> HandlerFuture) -> Self {
        let mailbox = Rc::<Mailbox>::default();
        Self { handler: start(Host(mailbox.clone())), mailbox }
    }

    /// Continues with the reply to the last request. `Pending` means that the handler awaits something else.
    pub fn resume(&mut self, reply: Option<Result<Reply>>, context: &mut Context<'_>) -> Poll<Step> {
        if reply.is_some() {
            self.mailbox.reply.set(reply);
        }
        match self.handler.as_mut().poll(context) {
            Poll::Ready(result) => Poll::Ready(Step::Done(result)),
            Poll::Pending => self.mailbox.request.take().map(Step::Request).map_or(Poll::Pending, Poll::Ready),
        }
    }
}

/// A WebAssembly compiler. Its methods may take seconds.
pub trait Sandbox: Send + Sync + std::fmt::Debug {
    /// Compiles a plugin: a component, or a core module with a component's imports and exports.
    fn compile_plugin(&self, bytes: &[u8]) -> Result<Arc<dyn Code>>;

    /// Compiles a core module without imports, whose function `export` must have this signature, such as
    /// `(i32, f64) -> (i64)`. The result handles [`Event::Call`].
    fn compile_function(&self, bytes: &[u8], export: &str, signature: &str) -> Result<Arc<dyn Code>>;
}

/// Compiled WebAssembly.
pub trait Code: Send + Sync {
    /// Prepares a call. No code runs until it is resumed.
    fn call(self: Arc<Self>, name: &str, event: Event, memory_max: usize) -> Box<dyn SandboxedCall>;
}

/// A running handler in a sandbox. Dropping it discards its instance.
pub trait SandboxedCall: Send {
    /// Continues with the reply to the last request, for about two milliseconds at most.
    fn resume(&mut self, reply: Option<Result<Reply>>) -> Step;

    /// Returns the size of its instance's memory.
    fn memory_bytes(&self) -> usize;
}
