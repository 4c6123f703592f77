//! Integration tests of the short executor on a shard with the model engine.

#![expect(unreachable_pub, reason = "the modules of one test share their helpers")]

mod cold;
mod ddl;
mod panics;
mod property;
mod queries;
mod read_set;
mod sql;
mod trees;
mod work;
mod writes;
