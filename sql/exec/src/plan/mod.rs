//! From SQL text to a prepared statement: binding, the plan cache and revalidation after DDL.

pub mod backoff;
pub mod cache;
pub mod pool_bind;
pub mod portable;
pub mod prepare;
pub mod prepared;
pub mod revalidate;
mod sampler;
#[doc(hidden)]
pub mod script;
#[doc(hidden)]
pub mod source;
pub mod statistics;
#[doc(hidden)]
pub mod variants;
