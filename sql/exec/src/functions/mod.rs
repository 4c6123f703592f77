//! Built-in functions that need the session: sequences, settings, advisory locks and catalog functions.

pub(crate) mod domains;
#[doc(hidden)]
pub mod event_triggers;
pub mod facts;
pub(crate) mod host;
mod locate;
#[doc(hidden)]
pub mod placement;
mod seeded_random;
pub(crate) mod sequences;
pub(crate) mod set_config;
pub mod side_effects;
pub mod transition_tables;
