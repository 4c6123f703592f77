//! Lua scripts and function libraries.
//!
//! A script starts on the core, as a coroutine that yields each command to the connection's task. There it has little
//! memory, and a short time slice between two commands. If it needs more, it starts again on a worker thread, where it
//! cannot hold the core. A script that exceeds a worker's limits is stopped, and its transaction is rolled back.

mod bit;
mod convert;
mod execution;
mod interpreter;
mod json;
mod json_reader;
mod msgpack;
mod packing;
mod pattern;
mod script;

use bytes::Bytes;
use sha1::{Digest, Sha1};

pub(crate) use self::execution::{Execution, Interpreters};
pub(crate) use self::script::{Flags, Script, ScriptCache};
use crate::error::Error;
use crate::reply::Reply;

/// The scripts and interpreters of an instance.
#[derive(Default)]
pub(crate) struct Scripts {
    pub(crate) cache: ScriptCache,
    pub(crate) libraries: ScriptCache,
    pub(crate) interpreters: Interpreters,
}

#[derive(Clone)]
pub(crate) enum Task {
    /// Checks the syntax.
    Compile,
    Evaluate,
    /// Runs a library, and returns the name, flags and description of each function that it registers.
    Register,
    /// Runs a library, and then this function of it.
    Call(String),
}

#[derive(Clone)]
pub(crate) struct Job {
    pub(crate) script: std::sync::Arc<Script>,
    pub(crate) task: Task,
    /// The keys and the other arguments.
    pub(crate) arguments: [Vec<Bytes>; 2],
}

/// What a running script does next.
pub(crate) enum Step {
    Call {
        /// `None` if an argument is neither a string nor a number.
        words: Option<Vec<Bytes>>,
        uses_resp3: bool,
    },
    Return(Reply),
    /// The script cannot continue on the core.
    NeedsWorker,
}

fn sha1_hex(bytes: &[u8]) -> String {
    hex::encode(Sha1::digest(bytes))
}

fn aborted(reason: &str) -> Error {
    Error::Aborted(format!("ERR the script {reason}, and its transaction was rolled back"))
}
