//! The current user, and the privilege checks that do not belong to one command.

pub mod current_role;
pub mod parameters;
pub mod redact;
#[doc(hidden)]
pub mod reserved;
pub mod role_switch;
#[doc(hidden)]
pub mod table_owner;
