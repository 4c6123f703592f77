//! Queries as text, through the binder, on the pool; answers as PostgreSQL gives them.

mod cached_plans;
mod joins;
mod limits;
mod psql;
mod queries;
mod recursion;
mod subqueries;
mod world;
