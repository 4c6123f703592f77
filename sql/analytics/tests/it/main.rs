//! Integration tests that run SQL text on the analytics pool and expect PostgreSQL's results.

mod cached_plans;
mod joins;
mod limits;
mod psql;
mod queries;
mod recursion;
mod subqueries;
mod world;
