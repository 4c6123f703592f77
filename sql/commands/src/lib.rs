//! # cairn-sql-commands: DDL, roles, databases, COPY, EXPLAIN and large objects
//!
//! Each command is a function that takes a `Backend` and the command as the binder resolved it. It runs in the
//! backend's transaction, so every command except CREATE DATABASE and DROP DATABASE can roll back.
//!
//! **Invariants**
//! - A transaction locks the objects that it changes, edits a private copy of the catalog, and publishes its changes when
//!   it commits. On a sharded server it excludes all other DDL.
//! - Work on rows, such as building an index or rewriting a table, proceeds in steps. Between steps other sessions
//!   run, and cancel requests and `statement_timeout` take effect.
//! - [`authorize`] states the privileges of every command in exhaustive matches, so a new command does not compile
//!   until its requirements are listed.
//! - This crate knows neither the session nor the coordinator. It runs nested statements through the backend's
//!   `Dispatcher`, and propagates DDL to other replica sets through its `Remote`.
//!
//! **Reading order:** `ddl` and `ddl::apply` (the path of a DDL statement), `ddl::create`, `ddl::alter`,
//! `ddl::online` (moves that allow concurrent use), `copy`, `roles`, `databases`, `explain`, `large_object`.

#[cfg(target_family = "wasm")]
extern crate cairn_sql_inline as cairn_sql_analytics;
#[cfg(target_family = "wasm")]
extern crate cairn_sql_inline as cairn_sql_files;

pub mod authorize;
#[doc(hidden)]
pub mod capture;
pub mod changes;
pub mod copy;
mod database_locale;
pub mod databases;
pub mod ddl;
pub mod explain;
pub mod internal;
pub mod large_object;
pub mod roles;
mod shared_locks;
pub mod temp_tables;
