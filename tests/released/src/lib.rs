//! # cairn-released: the public Rust items of all releases
//!
//! This crate names every public item that a released version offered, by the path that it had then. It has no
//! behavior: it compiles only while all of those paths resolve, so a rename without an alias fails `make test`.
//!
//! **What is listed**
//! - Types, traits, functions and constants, under each package and module that exported them.
//! - Inherent methods and associated constants, except generic methods, which cannot be named without their types.
//!
//! Signatures, fields and enum variants are not checked.
//!
//! **Maintenance**
//! - Each module covers one released package. Never remove an entry.
//! - When you rename a public item, add its old name to the crate's `compat` module, and list the old name here if it
//!   is missing.

#![allow(deprecated, unused_imports, reason = "the old names are only mentioned")]

/// Imports each name from the module before its braces.
macro_rules! items {
    ($($($module:ident)::+ { $($name:ident)* })*) => { $(const _: () = { use $($module)::+::{$($name),*}; };)* };
}

/// Refers to each method of the type before its braces.
macro_rules! methods {
    ($($owner:ty { $($name:ident)* })*) => { const _: fn() = || { $($(let _ = <$owner>::$name;)*)* }; };
}

mod base;
mod config;
mod core;
mod engine_api;
mod engine_testkit;
mod memtx;
mod redb;
mod replication;
mod server;
mod sql_analytics;
mod sql_binder;
mod sql_catalog;
mod sql_files;
mod sql_protocol;
mod sql_session;
mod sql_short;
mod sql_testkit;
mod sql_types;
mod sql_wire;
mod storage;
mod txn;
mod vinyl;
mod wal;
