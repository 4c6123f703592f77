//! The integration tests, in one program so that they are linked once.

mod conformance;
mod crash;
mod damage;
mod filters;
mod fronts;
mod groups;
mod lazy;
mod options;
mod range_cache;
mod shrink;
