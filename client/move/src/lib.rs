//! # cairn-move: `cairn move` and `cairn copy`
//!
//! Both commands set up a [`Link`]: a publication and a slot on the source, and a subscription on the target. The
//! servers do the replication, and the commands are ordinary clients of both.
//!
//! ## Invariants
//!
//! - The commands keep no state of their own, so each phase can be repeated after a crash.
//! - The target's schema and its subscription are created in one transaction.
//! - At most one side accepts writes, except during a trial and after a forced switch.
//! - A switch takes effect when the target's subscription is dropped. Before that, a failure reopens the source.
//!
//! ## Reading order
//!
//! 1. `database` and `link`.
//! 2. `moving`, with `inventory`, `definitions` and `collation`; `copying` and `trial`. Both load a `script` and copy
//!    `roles`.
//!    The check also asks `privileges`, `capacity` and `search_path`; `unvalidated` delays NOT VALID constraints.
//! 3. `switch`, with `verify`, `fence`, `sequences`, `checksum`, `owner_query` and `apply_role`.
//! 4. `push` is the way back to a PostgreSQL on which the user is not a superuser.
//!
//! The items of this crate are public only for the command line.
#![doc(hidden)]

mod apply_role;
mod capacity;
mod checksum;
mod collation;
mod copying;
mod database;
mod definitions;
mod equality;
mod fence;
mod inventory;
mod link;
mod moving;
mod owner_query;
mod privileges;
mod push;
mod roles;
mod script;
mod search_path;
mod sequences;
mod switch;
mod trial;
mod unvalidated;
mod verify;

pub use cairn_subscriber::describe_error;
pub use database::Endpoint;
pub use link::{Kind, Link};
pub use switch::promote;

/// Draws the work done and its total, until it is dropped.
pub type ProgressBar = Box<dyn Fn(u64, u64) + Send + Sync>;

/// Where the commands report.
#[derive(Clone, Copy)]
pub struct Console {
    /// Prints a line.
    pub print: fn(&str),
    /// Starts a bar with a label.
    pub progress_bar: fn(&'static str) -> ProgressBar,
}

/// Returns the error for a phase that does not fit the state of the databases.
fn refused(message: impl Into<String>, hint: &str) -> cairn_client::Error {
    cairn_client::Error::new("55000", message).with_hint(hint)
}

fn digest(text: &str) -> String {
    hex::encode(<sha2::Sha256 as sha2::Digest>::digest(text))
}
