//! pg_replication_slots, pg_stat_replication_slots, and the senders in pg_stat_replication.

use cairn_sql_types::{Datum, TypeId};

use super::activity::{Activity, inet};
use super::columns as c;
use super::row::Row;
use crate::Oid;
use crate::replication_slot::SlotData;

/// The name of `pg_replication_slots`.
pub const SLOTS: &str = c::PG_REPLICATION_SLOTS.name;
/// The name of `pg_stat_replication_slots`.
pub const STATISTICS: &str = c::PG_STAT_REPLICATION_SLOTS.name;

/// The state of a slot, for views and metrics.
#[derive(Clone, Debug)]
pub struct SlotOverview {
    /// The stored state.
    pub data: SlotData,
    /// The name of the database.
    pub database: String,
    /// Whether the slot ends with its session.
    pub is_temporary: bool,
    /// The process that uses it.
    pub active: Option<i32>,
    /// The bytes of the change log that its consumer has not confirmed.
    pub lag_bytes: u64,
    /// The bytes by which the log can grow before the slot is invalidated.
    pub safe_bytes: Option<i64>,
    /// The transactions and bytes that this leader has decoded for it.
    pub decoded: (u64, u64),
    /// Present while a replication connection streams it.
    pub sender: Option<SenderStatus>,
}

/// The progress of a replication connection.
#[derive(Clone, Copy, Debug, Default)]
pub struct SenderStatus {
    /// Whether it has reached the end of the log.
    pub has_caught_up: bool,
    /// The position up to which it has sent changes.
    pub sent: u64,
    /// The positions that the consumer has written, flushed and applied.
    pub reported: [u64; 3],
    /// The time at which that report arrived.
    pub reply_time: Option<i64>,
}

/// Converts a position to a `pg_lsn`. Zero is no position.
pub fn lsn(position: u64) -> Datum {
    if position == 0 { Datum::Null } else { Datum::Packed(TypeId::PG_LSN, position.to_be_bytes().into()) }
}

/// Converts the Raft indexes in a follower's row of `pg_stat_replication` to positions.
pub fn convert_indexes(row: &mut [Datum], position: impl Fn(u64) -> u64) {
    for value in row {
        if let Datum::Packed(TypeId::PG_LSN, bytes) = value
            && let Some(index) = bytes.first_chunk()
        {
            *bytes = position(u64::from_be_bytes(*index)).to_be_bytes().into();
        }
    }
}

impl SlotOverview {
    /// Returns the row of `pg_replication_slots`.
    pub fn row(&self) -> Vec<Datum> {
        let is_lost = self.data.invalidated.is_some();
        Row::of_nulls(&c::PG_REPLICATION_SLOTS)
            .set("slot_name", self.data.name.as_str())
            .set("plugin", self.data.plugin.name())
            .set("slot_type", "logical")
            .set("datoid", Oid(self.data.database))
            .set("database", self.database.as_str())
            .set("temporary", self.is_temporary)
            .set("active", self.active.is_some())
            .set("active_pid", self.active.map_or(Datum::Null, Datum::Int4))
            .set("restart_lsn", if is_lost { Datum::Null } else { lsn(self.data.restart.lsn) })
            .set("confirmed_flush_lsn", lsn(self.data.confirmed))
            .set("wal_status", if is_lost { "lost" } else { "reserved" })
            .set("safe_wal_size", self.safe_bytes.map_or(Datum::Null, Datum::Int8))
            .set("two_phase", false)
            .done()
    }

    /// Returns the row of `pg_stat_replication_slots`.
    pub fn statistics_row(&self) -> Vec<Datum> {
        Row::of(&c::PG_STAT_REPLICATION_SLOTS)
            .set("slot_name", self.data.name.as_str())
            .set("total_txns", self.decoded.0 as i64)
            .set("total_bytes", self.decoded.1 as i64)
            .done()
    }
}

impl SenderStatus {
    /// Returns the row of `pg_stat_replication`. It only identifies a session whose details are not visible.
    pub fn row(&self, session: &Activity, is_visible: bool) -> Vec<Datum> {
        let row = Row::of_nulls(&c::PG_STAT_REPLICATION)
            .set("pid", session.process)
            .set("usesysid", session.role)
            .set("usename", session.user.as_str())
            .set("application_name", session.application.as_str());
        if !is_visible {
            return row.done();
        }
        row.set("client_addr", session.address.map_or(Datum::Null, inet))
            .set("client_port", session.port)
            .set("backend_start", Datum::Timestamptz(session.began))
            .set("state", if self.has_caught_up { "streaming" } else { "catchup" })
            .set("sent_lsn", lsn(self.sent))
            .set("write_lsn", lsn(self.reported[0]))
            .set("flush_lsn", lsn(self.reported[1]))
            .set("replay_lsn", lsn(self.reported[2]))
            .set("sync_priority", 0_i32)
            .set("sync_state", "async")
            .set("reply_time", self.reply_time.map_or(Datum::Null, Datum::Timestamptz))
            .done()
    }
}
