//! The libraries beneath Cairn's engines, used directly. The difference to the engine is the engine's overhead.

mod redb;
mod rocksdb;

pub(super) use redb::BareRedb;
pub(super) use rocksdb::BareRocksDb;
