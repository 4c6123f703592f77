//! The reference model that engines are compared with. It is simple enough to verify by reading.
//!
//! [`Store`] is the data alone: a map of maps of version lists, no locks, no files. [`ModelEngine`] puts it behind a
//! lock and adds a checkpoint file, which makes it a complete but slow engine.

mod engine;
mod image;
mod store;

pub use engine::ModelEngine;
pub use store::{Store, Version};

#[cfg(test)]
mod tests;
