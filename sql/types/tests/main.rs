//! The integration tests, in one program so that they are linked once.

mod aggregates;
mod errors;
mod expressions;
mod golden;
mod host;
mod no_panics;
mod properties;
