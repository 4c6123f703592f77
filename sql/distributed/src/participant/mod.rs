//! Participants: connections to other replica sets, and the session state that the coordinator gives them.

pub(crate) mod connection;
pub(crate) mod databases;
pub(crate) mod fencing;
pub(crate) mod pool;
pub mod replica_sets;
pub mod savepoints;
pub(crate) mod session_context;
pub mod settings;
