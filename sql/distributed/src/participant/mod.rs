//! Participants: connections to other replica sets, and the session state that the coordinator gives them.

pub(crate) mod connection;
pub(crate) mod cursor_rows;
pub(crate) mod databases;
#[doc(hidden)]
pub mod forwarded;
pub(crate) mod idle;
pub(crate) mod image;
pub(crate) mod local;
pub(crate) mod pool;
pub mod replica_sets;
mod replies;
pub mod savepoints;
pub(crate) mod session_context;
pub mod settings;
#[doc(hidden)]
pub mod setup;
pub(crate) mod sole;
