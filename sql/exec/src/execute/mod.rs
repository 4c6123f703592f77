//! Execution of one statement: queries, writes, their restarts and their waits.

#[doc(hidden)]
pub mod backpressure;
pub mod bulk_load;
pub mod driver;
#[doc(hidden)]
pub mod empty_write;
pub mod interrupts;
pub mod locality;
pub mod modify;
pub mod nested_calls;
pub mod offload;
#[doc(hidden)]
pub mod on_demand;
pub mod remote_routines;
pub mod remote_views;
pub mod routing;
#[doc(hidden)]
pub mod row_buffer;
pub mod select;
pub mod sinks;
pub mod stages;
pub mod statements;
mod step;
pub mod suspended;
#[doc(hidden)]
pub mod typed_rows;
#[doc(hidden)]
pub mod workers;

pub use crate::compat::{point_read, row_calls};
#[doc(hidden)]
pub mod output;
