//! Cluster views: instances, replica sets, replication lag, table placement and rebalancing. The server supplies the
//! data, and this module builds the rows.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use cairn_sql_types::{Datum, TypeId};
use cairn_txn::Engines;
use serde::{Deserialize, Serialize};

use super::activity::inet;
use super::columns::{
    CAIRN_INSTANCE, CAIRN_PREPARED, CAIRN_RAFT, CAIRN_REPLICASET, CAIRN_SHARE, CAIRN_TABLE, PG_STAT_REPLICATION,
};
use super::row::{Row, array};
use super::with_rows;
pub use crate::compat::cluster::*;
use crate::functions::OWNER;
use crate::functions::size::space_stats;
use crate::schema::{Distribution, Oid, SystemRelation, SystemRows, Table};
use crate::sharding::GLOBAL_INDEX_SCHEMA;
use crate::snapshot::Catalog;

/// The name of `cairn_instance`.
pub const INSTANCES: &str = CAIRN_INSTANCE.name;
/// The name of `cairn_replicaset`.
pub const REPLICASETS: &str = CAIRN_REPLICASET.name;
/// The name of `cairn_raft`.
pub const RAFT: &str = CAIRN_RAFT.name;
/// The name of `pg_stat_replication`.
pub const REPLICATION: &str = PG_STAT_REPLICATION.name;
/// The name of `cairn_prepared`, which lists the prepared transactions of all replica sets.
pub const PREPARED: &str = CAIRN_PREPARED.name;
/// The name of `cairn_share`, which shows buckets and rebalancing.
pub const SHARES: &str = CAIRN_SHARE.name;
/// The views whose rows require querying the other replica sets.
pub const ASKED: [&str; 4] = [INSTANCES, REPLICASETS, RAFT, PREPARED];

/// Returns whether the rows of a view require querying the other replica sets.
pub fn reads_other_sets(view: &str) -> bool {
    ASKED.contains(&view) || super::picodata::TOPOLOGY.contains(&view)
}

/// Returns the UUID of an instance, given its member id and the id of its Raft group. Number 0 stands for the replica
/// set itself. Returns `None` for a standalone server, which has no group id.
pub fn instance_uuid(group_id: &str, number: u64) -> Option<String> {
    // The group id is random. Multiplying by an odd constant makes the UUIDs of its members differ in most digits.
    let spread = u128::from(number).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
    let bits = u128::from_str_radix(group_id, 16).ok()? ^ spread;
    // Version 8 and the variant of RFC 9562.
    let bits = (bits & !((0xf << 76) | (0x3 << 62))) | (0x8 << 76) | (0x2 << 62);
    let hex = format!("{bits:032x}");
    Some([&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-"))
}

/// The relations of this module.
pub(super) static RELATIONS: &[SystemRelation] = &[
    with_rows(CAIRN_INSTANCE, SystemRows::Session),
    with_rows(CAIRN_REPLICASET, SystemRows::Session),
    with_rows(CAIRN_RAFT, SystemRows::Session),
    with_rows(CAIRN_PREPARED, SystemRows::Session),
    with_rows(PG_STAT_REPLICATION, SystemRows::Session),
    with_rows(CAIRN_TABLE, SystemRows::Catalog(tables)),
    with_rows(CAIRN_SHARE, SystemRows::Session),
    with_rows(super::columns::CAIRN_HEALTH, SystemRows::Session),
];

/// Builds the rows of `cairn_table`, which shows where each table is stored.
fn tables(catalog: &Catalog) -> Vec<Vec<Datum>> {
    let names = |names: &mut dyn Iterator<Item = &str>| array(TypeId::TEXT, 1, names.map(Datum::text).collect());
    let row = |table: &Arc<Table>| {
        let distributed_by = match &table.distribution {
            Distribution::Globally => Datum::Null,
            Distribution::By(columns) => names(&mut columns.iter().map(|column| &*table.columns[*column].name)),
        };
        let sets = names(&mut table.clusters.iter().map(|set| &**set));
        Row::of(&CAIRN_TABLE)
            .set("schemaname", catalog.schema_by_oid(table.schema).map_or("", |schema| &schema.name))
            .set("tablename", &*table.name)
            .set("engine", &*table.engine)
            .set("tier", table.tier.as_deref().map_or(Datum::Null, Datum::text))
            .set("clusters", sets.clone())
            .set("replicasets", sets)
            .set("distributed_by", distributed_by)
            .done()
    };
    catalog.tables().filter(|table| table.schema != Oid::PG_CATALOG).map(row).collect()
}

/// The state of a move, ordered by how much attention it needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MoveState {
    /// Rows are due to move.
    Pending,
    /// Rows are moving.
    Moving,
    /// The move waits for open transactions.
    Blocked,
    /// The last step failed. The rebalancer retries it.
    Failed,
}

impl MoveState {
    /// Returns the state's name in `cairn_share` and `cairn status --json`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Moving => "moving",
            Self::Blocked => "blocked",
            Self::Failed => "failed",
        }
    }
}

/// A table whose rows are moving or due to move.
#[derive(Clone, Debug, Default)]
pub struct TableMove {
    /// The rebalancer has begun.
    pub has_started: bool,
    /// It only remains to drop the table from replica sets that have no buckets.
    pub has_moved_all_rows: bool,
    /// The buckets of each replica set after the move, the table's own sets first. Empty if they stay the same.
    pub buckets_wanted: Vec<(Arc<str>, u16)>,
    /// The rows that the rebalancer has scanned, and an estimate of all rows.
    pub rows: Option<(u64, u64)>,
    /// The sessions that the move waits for.
    pub blocking_pids: Vec<i32>,
    /// Why the last step failed.
    pub error: Option<String>,
}

impl TableMove {
    /// Returns the state of the move.
    pub fn state(&self) -> MoveState {
        match self.has_started {
            _ if self.error.is_some() => MoveState::Failed,
            _ if !self.blocking_pids.is_empty() => MoveState::Blocked,
            true => MoveState::Moving,
            false => MoveState::Pending,
        }
    }

    /// Returns the progress in percent. It stays below 100 until the move has finished.
    pub fn percent(&self) -> u8 {
        match self.rows {
            _ if self.has_moved_all_rows => 99,
            Some((scanned, expected)) => (scanned.saturating_mul(100) / expected.max(1)).min(99) as u8,
            None => 0,
        }
    }
}

/// A tier whose rows are moving or due to move.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Rebalancing {
    /// The name of the tier.
    pub tier: String,
    /// The [name](MoveState::name) of the most urgent state among its tables.
    pub state: String,
    /// The tables that are not finished.
    pub tables: usize,
    /// The progress of the tables that are moving.
    pub percent: u8,
    /// The sessions that the move waits for.
    pub blocking_pids: Vec<i32>,
    /// Why the last step failed.
    pub error: Option<String>,
}

/// Builds the rows of `cairn_share`: the buckets of each table on each replica set, now and after the table's move.
pub fn shares(catalog: &Catalog, moves: &BTreeMap<Oid, TableMove>) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for table in catalog.tables() {
        let Some(spread) = &table.spread else { continue };
        let (now, moving) = (spread.shares.sizes(table.clusters.len()), moves.get(&table.oid));
        let wanted = match moving.filter(|moving| !moving.buckets_wanted.is_empty()) {
            Some(moving) => moving.buckets_wanted.clone(),
            None => table.clusters.iter().cloned().zip(now.iter().copied()).collect(),
        };
        let counts = moving.and_then(|moving| moving.rows);
        let blockers = moving.iter().flat_map(|moving| &moving.blocking_pids).map(|process| Datum::Int4(*process));
        let blockers = array(TypeId::INT4, 1, blockers.collect());
        for (at, (set, wanted)) in wanted.iter().enumerate() {
            let row = Row::of(&CAIRN_SHARE)
                .set("schemaname", catalog.schema_by_oid(table.schema).map_or("", |schema| &schema.name))
                .set("tablename", &*table.name)
                .set("cluster", &**set)
                .set("replicaset", &**set)
                .set("buckets", i32::from(now.get(at).copied().unwrap_or(0)))
                .set("buckets_wanted", i32::from(*wanted))
                .set("state", moving.map_or("balanced", |moving| moving.state().name()))
                .set("rows_scanned", counts.map_or(Datum::Null, |(scanned, _)| Datum::Int8(scanned as i64)))
                .set("rows_expected", counts.map_or(Datum::Null, |(_, expected)| Datum::Int8(expected as i64)))
                .set("percent", i32::from(moving.map_or(100, TableMove::percent)))
                .set("blocking_pids", blockers.clone());
            rows.push(row.done());
        }
    }
    rows
}

/// The lag, in log entries, above which a follower is shown as `catchup` instead of `streaming`.
const STREAMING_LAG_MAX: u64 = 1_000;

/// The status of a replica set, as its leader sees it.
#[derive(Clone, Debug, Default)]
pub struct ReplicaSetOverview {
    /// The name of the replica set, if it belongs to a remote tier.
    pub name: Option<String>,
    /// The id of its Raft group. Empty without replication, and if no instance has responded.
    pub group_id: String,
    /// The rebalancing weight.
    pub weight: Option<u32>,
    /// The row count and prepared transactions, if the replica set has responded.
    pub holdings: Option<ReplicaSetContents>,
    /// The leader's Raft term, or `None` without replication.
    pub term: Option<u64>,
    /// The replication factor.
    pub copies_wanted: usize,
    /// The index of the last log entry.
    pub last: u64,
    /// All instances.
    pub instances: Vec<InstanceOverview>,
}

/// The contents of a replica set.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ReplicaSetContents {
    /// The rows of all tables, according to engine statistics.
    pub rows: u64,
    /// The id and prepare time of each prepared transaction.
    pub prepared: Vec<(String, i64)>,
}

/// Returns the number of rows that this replica set stores for a database, not counting the entries of global unique
/// indexes.
pub fn rows_stored(catalog: &Catalog, engines: &Engines) -> u64 {
    let hidden = [
        Some(Oid::PG_CATALOG),
        catalog.schema(GLOBAL_INDEX_SCHEMA).map(|schema| schema.oid),
        crate::subscriptions::schema(catalog),
    ];
    let is_here = |table: &&Arc<Table>| !hidden.contains(&Some(table.schema)) && table.clusters.is_empty();
    catalog.tables().filter(is_here).map(|table| space_stats(engines, table.space).rows).sum()
}

/// The status of an instance.
#[derive(Clone, Debug, Default)]
pub struct InstanceOverview {
    /// The member id.
    pub number: u64,
    /// The name.
    pub name: String,
    /// leader, follower, spare, joining, arbiter or spare arbiter
    pub role: String,
    /// Whether it is a voter.
    pub votes: bool,
    /// Whether it is an arbiter, which stores no rows.
    pub arbiter: bool,
    /// Whether it responds.
    pub online: bool,
    /// The peer address.
    pub peer: String,
    /// The address for PostgreSQL clients.
    pub clients: String,
    /// The tier.
    pub tier: String,
    /// The failure domain, as `key=value,...`.
    pub failure_domain: String,
    /// The index up to which its log matches the leader's, if known.
    pub matched: Option<u64>,
}

impl ReplicaSetOverview {
    /// Builds the rows of each cluster view, for this replica set and the remote ones in `others`.
    pub fn rows(&self, others: &[Self]) -> [(&'static str, Vec<Vec<Datum>>); 5] {
        let all = || std::iter::once(self).chain(others);
        let each = |row: fn(&Self, &InstanceOverview) -> Vec<Datum>| {
            all().flat_map(|set| set.instances.iter().map(move |it| row(set, it))).collect()
        };
        let followers = self.instances.iter().filter(|instance| instance.role != "leader" && instance.online);
        [
            (INSTANCES, each(|set, instance| instance.row(set))),
            (
                REPLICASETS,
                all().filter(|set| set.name.is_some() || set.leader().is_some()).map(Self::replicaset).collect(),
            ),
            (RAFT, each(Self::raft)),
            (PREPARED, all().flat_map(Self::prepared).collect()),
            (REPLICATION, followers.map(|instance| self.replication(instance)).collect()),
        ]
    }

    /// Returns the name of the replica set, and the address at which its leader accepts clients.
    #[doc(hidden)]
    pub fn endpoint(&self) -> (String, Option<String>) {
        (self.name(), self.leader().map(|leader| leader.clients.clone()))
    }

    /// Returns the UUID of a member, or NULL if it has not joined the Raft group or no instance has responded.
    pub(super) fn uuid_of(&self, instance: &InstanceOverview) -> Datum {
        let uuid = instance_uuid(&self.group_id, instance.number).filter(|_| instance.number != 0);
        uuid.map_or(Datum::Null, Datum::text)
    }

    pub(super) fn leader(&self) -> Option<&InstanceOverview> {
        self.instances.iter().find(|instance| instance.role == "leader")
    }

    pub(super) fn tier(&self) -> &str {
        match &self.name {
            Some(name) => name.split_once('/').map_or(name, |(tier, _)| tier),
            None => self.leader().map_or("", |leader| &leader.tier),
        }
    }

    pub(super) fn name(&self) -> String {
        self.name.clone().unwrap_or_else(|| format!("{}_1", self.tier()))
    }

    fn replicaset(&self) -> Vec<Datum> {
        let (arbiters, replicas): (Vec<_>, Vec<_>) =
            self.instances.iter().filter(|instance| instance.votes && instance.online).partition(|one| one.arbiter);
        Row::of(&CAIRN_REPLICASET)
            .set("name", self.name())
            .set("tier", self.tier())
            .set("leader", self.leader().map_or(Datum::Null, |leader| Datum::text(leader.name.as_str())))
            .set("copies", replicas.len() as i32)
            .set("replicas", replicas.len() as i32)
            .set("copies_wanted", self.copies_wanted as i32)
            .set("replication_factor", self.copies_wanted as i32)
            .set("arbiters", arbiters.len() as i32)
            .set("weight", self.weight.map_or(Datum::Null, |weight| Datum::Int4(weight as i32)))
            .set("rows", self.holdings.as_ref().map_or(Datum::Null, |has| Datum::Int8(has.rows as i64)))
            .done()
    }

    fn prepared(&self) -> impl Iterator<Item = Vec<Datum>> {
        self.holdings.iter().flat_map(|has| &has.prepared).map(|(gid, since)| {
            let row = Row::of(&CAIRN_PREPARED).set("replicaset", self.name()).set("gid", gid.as_str());
            row.set("prepared", Datum::Timestamptz(*since)).done()
        })
    }

    fn raft(&self, instance: &InstanceOverview) -> Vec<Datum> {
        Row::of(&CAIRN_RAFT)
            .set("instance", instance.name.as_str())
            .set("term", self.term.map_or(Datum::Null, |term| Datum::Int8(term as i64)))
            .set("votes", instance.votes)
            .set("last_index", instance.matched.map_or(Datum::Null, |last| Datum::Int8(last as i64)))
            .set("behind", self.behind(instance).map_or(Datum::Null, |behind| Datum::Int8(behind as i64)))
            .done()
    }

    fn behind(&self, instance: &InstanceOverview) -> Option<u64> {
        instance.matched.map(|matched| self.last.saturating_sub(matched))
    }

    fn replication(&self, instance: &InstanceOverview) -> Vec<Datum> {
        let (host, port) = instance.peer.rsplit_once(':').unwrap_or((&instance.peer, ""));
        let address = host.trim_matches(['[', ']']).parse::<IpAddr>().ok();
        let place =
            || instance.matched.map_or(Datum::Null, |last| Datum::Packed(TypeId::PG_LSN, last.to_be_bytes().into()));
        let streams = self.behind(instance).is_some_and(|behind| behind <= STREAMING_LAG_MAX);
        Row::of(&PG_STAT_REPLICATION)
            .set("pid", instance.number as i32)
            .set("usesysid", OWNER)
            .set("usename", Datum::Null)
            .set("application_name", instance.name.as_str())
            .set("client_addr", address.map_or(Datum::Null, inet))
            .set("client_hostname", if address.is_none() { Datum::text(host) } else { Datum::Null })
            .set("client_port", port.parse::<i32>().unwrap_or(-1))
            .set("backend_xmin", Datum::Null)
            .set("state", if streams { "streaming" } else { "catchup" })
            .set("sent_lsn", place())
            .set("write_lsn", place())
            .set("flush_lsn", place())
            .set("replay_lsn", if instance.arbiter { Datum::Null } else { place() })
            .set("sync_priority", i32::from(instance.votes))
            .set("sync_state", if instance.votes { "quorum" } else { "async" })
            .done()
    }
}

impl InstanceOverview {
    fn row(&self, set: &ReplicaSetOverview) -> Vec<Datum> {
        // A hosted shard adds `/NUMBER` to the name and the address of its host.
        let host = self.name.rsplit_once('/').filter(|_| self.peer.contains('/')).map(|(host, _)| host);
        Row::of(&CAIRN_INSTANCE)
            .set("name", self.name.as_str())
            .set("number", self.number as i64)
            .set("role", self.role.as_str())
            .set("online", self.online)
            .set("instances_at", self.peer.as_str())
            .set("iproto_address", self.peer.as_str())
            .set("clients_at", self.clients.as_str())
            .set("pg_address", self.clients.as_str())
            .set("tier", self.tier.as_str())
            .set("failure_domain", self.failure_domain.as_str())
            .set("replicaset", set.name())
            .set("uuid", set.uuid_of(self))
            .set("machine", host.unwrap_or(&self.name))
            .set("hosted", host.is_some())
            .done()
    }
}
