//! Metrics of the engines, the WAL, replication and the process.
//!
//! The maintenance task of each instance publishes a copy of what only its core can read. A scrape combines these
//! copies on its own thread, so it succeeds on a follower, and while a core is busy.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Instant;

use cairn_cluster::{MachineVitals, Survey, Vitals};
use cairn_engine_api::{Admit, Engine, EngineStats};
use cairn_sql_analytics::Analytics;
use cairn_sql_session::replication::SlotOverview;
use cairn_sql_session::{Histogram, HistogramSnapshot, Metric, ReplicaSetOverview, ShardCounter, ShardCounters};
use cairn_storage::{Log, Registered};

use crate::{machine, memory};

/// The instances of a node: the database, and the per-core shards.
#[derive(Clone, Default)]
pub(crate) struct NodeMetrics(Arc<Mutex<Vec<Arc<InstanceMetrics>>>>);

/// What one instance publishes.
pub(crate) struct InstanceMetrics {
    /// Weak, because a shutdown waits until nothing else uses the engines.
    engines: Vec<(&'static str, Weak<dyn Engine>)>,
    analytics: Weak<Analytics>,
    started: Instant,
    wal_writes: Histogram,
    published: Mutex<Published>,
    /// Set for a per-core shard.
    shard_counters: OnceLock<Arc<ShardCounters>>,
}

#[derive(Clone, Default)]
struct Published {
    wal_bytes: u64,
    wal_since_checkpoint_bytes: u64,
    history_bytes: u64,
    commit_wait_seconds: f64,
    checkpoints: u64,
    last_checkpoint: Option<Instant>,
    raft: Option<Raft>,
    slots: Vec<SlotOverview>,
    vitals: Option<Vitals>,
}

#[derive(Clone)]
struct Raft {
    is_leader: bool,
    /// On the leader, the name of each other member and the log entries that it lacks.
    lags: Vec<(String, u64)>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl InstanceMetrics {
    /// Publishes the state of the log and the shard. `cluster` is the member's view of its replica set.
    pub(crate) fn publish(&self, log: &Log, history_bytes: u64, cluster: Option<ReplicaSetOverview>, is_leader: bool) {
        let raft = cluster.map(|set| {
            let followers = set.instances.into_iter().filter(|member| is_leader && member.role != "leader");
            let lags = followers.filter_map(|member| Some((member.name, set.last.saturating_sub(member.matched?))));
            Raft { is_leader, lags: lags.collect() }
        });
        let mut published = lock(&self.published);
        published.wal_bytes = log.with(|wal| wal.stats().written_bytes);
        published.wal_since_checkpoint_bytes = log.since_checkpoint();
        (published.history_bytes, published.raft) = (history_bytes, raft);
    }

    /// Makes the log driver of a data shard publish its number of records.
    pub(crate) fn count_wal_records_in(&self, counters: Arc<ShardCounters>) {
        self.shard_counters.get_or_init(|| counters);
    }

    /// Publishes the state of the replication slots.
    pub(crate) fn publish_slots(&self, slots: Vec<SlotOverview>) {
        lock(&self.published).slots = slots;
    }

    /// Publishes the commit wait, which is zero on a follower.
    pub(crate) fn publish_commit_wait(&self, seconds: f64) {
        lock(&self.published).commit_wait_seconds = seconds;
    }

    /// Publishes the state of a cluster member's disk, clock, links and lease.
    pub(crate) fn publish_vitals(&self, vitals: Option<Vitals>) {
        lock(&self.published).vitals = vitals;
    }

    /// Records a completed checkpoint.
    pub(crate) fn count_checkpoint(&self) {
        let mut published = lock(&self.published);
        published.checkpoints += 1;
        published.last_checkpoint = Some(Instant::now());
    }
}

impl NodeMetrics {
    /// Adds an instance.
    pub(crate) fn register(&self, engines: &[Registered], analytics: &Arc<Analytics>) -> Arc<InstanceMetrics> {
        let instance = Arc::new(InstanceMetrics {
            engines: engines.iter().map(|registered| (registered.name, Arc::downgrade(&registered.engine))).collect(),
            analytics: Arc::downgrade(analytics),
            started: Instant::now(),
            wal_writes: Histogram::default(),
            published: Mutex::default(),
            shard_counters: OnceLock::new(),
        });
        lock(&self.0).push(instance.clone());
        instance
    }

    /// Returns the metrics of all instances together. It may read from the disk.
    pub(crate) fn collect(&self, sessions: usize, sessions_max: usize) -> Vec<Metric> {
        let instances = lock(&self.0).clone();
        let published: Vec<Published> = instances.iter().map(|instance| lock(&instance.published).clone()).collect();
        let sum = |value: fn(&Published) -> u64| published.iter().map(value).sum::<u64>();
        let mut wal_writes = HistogramSnapshot::default();
        instances.iter().for_each(|instance| wal_writes.add(&instance.wal_writes.snapshot()));
        let seconds_since = |oldest: Option<Instant>| oldest.map_or(0.0, |at| at.elapsed().as_secs_f64());
        let started = instances.iter().map(|instance| instance.started).min();
        // The database decides, because an idle shard writes no checkpoints.
        let checkpoint = published.first().and_then(|database| database.last_checkpoint).or(started);
        let mut metrics = vec![
            Metric::gauge("cairn_connections", "Client sessions that this instance executes.", sessions as f64),
            Metric::gauge("cairn_max_connections", "The limit on client sessions.", sessions_max as f64),
            Metric::histogram("cairn_wal_sync_seconds", "Duration of a WAL write with its sync.", &wal_writes),
            Metric::counter("cairn_wal_bytes_total", "Bytes written to the WAL.", sum(|own| own.wal_bytes)),
            Metric::gauge(
                "cairn_wal_since_checkpoint_bytes",
                "Bytes of the WAL that the last checkpoint does not cover.",
                sum(|own| own.wal_since_checkpoint_bytes) as f64,
            ),
            Metric::counter("cairn_checkpoints_total", "Checkpoints completed.", sum(|own| own.checkpoints)),
            Metric::gauge(
                "cairn_checkpoint_age_seconds",
                "Time since the last checkpoint, or since startup.",
                seconds_since(checkpoint),
            ),
            Metric::gauge(
                "cairn_history_bytes",
                "Memory retained for time travel.",
                sum(|own| own.history_bytes) as f64,
            ),
            Metric::gauge(
                "cairn_commit_wait_seconds",
                "Time for which commits wait out clock offsets.",
                published.iter().map(|own| own.commit_wait_seconds).fold(0.0, f64::max),
            ),
            Metric::gauge("cairn_uptime_seconds", "Time since recovery completed.", seconds_since(started)),
        ];
        let resident =
            |bytes: u64| Metric::gauge("cairn_resident_memory_bytes", "Memory of the process.", bytes as f64);
        metrics.extend(machine::resident_bytes().map(resident));
        metrics.push(memory::metric(memory_components(&instances)));
        metrics.extend(engine_metrics(&instances));
        metrics.extend(instances.first().and_then(|database| memtx_limit(database)));
        metrics.extend(published.iter().filter(|own| !own.slots.is_empty()).flat_map(|own| slot_metrics(&own.slots)));
        metrics.extend(vital_metrics(&Vec::from_iter(published.iter().filter_map(|own| own.vitals.clone()))));
        metrics.extend(published.into_iter().find_map(|own| own.raft).into_iter().flat_map(raft_metrics));
        metrics
    }
}

/// Returns the memory that the engines and column caches count themselves.
fn memory_components(instances: &[Arc<InstanceMetrics>]) -> Vec<(String, u64)> {
    let mut components: BTreeMap<String, u64> = BTreeMap::new();
    for (name, engine) in instances.iter().flat_map(|instance| &instance.engines) {
        for (part, bytes) in engine.upgrade().map(|engine| engine.memory_usage()).unwrap_or_default() {
            *components.entry(format!("{name} {part}")).or_default() += bytes;
        }
    }
    let pools = instances.iter().filter_map(|instance| instance.analytics.upgrade());
    components.insert("column cache".to_owned(), pools.map(|pool| pool.column_cache_bytes() as u64).sum());
    components.into_iter().collect()
}

fn engine_metrics(instances: &[Arc<InstanceMetrics>]) -> [Metric; 2] {
    let mut engines: BTreeMap<&str, Vec<EngineStats>> = BTreeMap::new();
    for (name, engine) in instances.iter().flat_map(|instance| &instance.engines) {
        engines.entry(name).or_default().extend(engine.upgrade().map(|engine| engine.stats(None)));
    }
    let gauge = |name, help, value: fn(&EngineStats) -> u64| {
        let values = engines.iter().map(|(engine, stats)| ((*engine).to_owned(), stats.iter().map(value).sum::<u64>()));
        Metric::labelled_gauge(name, help, "engine", values)
    };
    [
        gauge("cairn_engine_memory_bytes", "Memory of a storage engine.", |stats| stats.memory_bytes),
        gauge("cairn_engine_disk_bytes", "Disk space of a storage engine.", |stats| stats.disk_bytes),
    ]
}

fn memtx_limit(instance: &InstanceMetrics) -> Option<Metric> {
    let memtx = instance.engines.iter().find(|(name, _)| *name == "memtx")?.1.upgrade()?;
    // An engine names its limit when it refuses a write.
    let Admit::Full { limit, .. } = memtx.capabilities().admission?.admit(u64::MAX) else { return None };
    Some(Metric::gauge("cairn_memtx_limit_bytes", "The memory limit of memtx.", limit as f64))
}

fn slot_metrics(slots: &[SlotOverview]) -> [Metric; 3] {
    let gauge = |name, help, value: fn(&SlotOverview) -> u64| {
        Metric::labelled_gauge(name, help, "slot", slots.iter().map(|slot| (slot.data.name.clone(), value(slot))))
    };
    [
        gauge("cairn_slot_lag_bytes", "Changes that a slot's consumer has not confirmed.", |slot| slot.lag_bytes),
        gauge("cairn_slot_active", "1 if a session uses the slot.", |slot| slot.active.is_some().into()),
        gauge("cairn_slot_lost", "1 if the slot has been invalidated.", |slot| slot.data.invalidated.is_some().into()),
    ]
}

/// Describes a cluster member. `members` are the process's own, followed by its hosted shards.
fn vital_metrics(members: &[Vitals]) -> Vec<Metric> {
    let Some(own) = members.first() else { return Vec::new() };
    let disk_wait = members.iter().map(|member| member.disk_wait).max().unwrap_or_default().as_secs_f64();
    let has_lease = members.iter().filter_map(|member| member.has_catalog_lease).min();
    let lease =
        |has: bool| Metric::gauge("cairn_catalog_lease", "1 if the catalog lease is valid.", u8::from(has).into());
    let mut metrics = vec![
        Metric::gauge("cairn_disk_wait_seconds", "Time for which the pending WAL sync has waited.", disk_wait),
        Metric::gauge(
            "cairn_clock_step_seconds",
            "Lead of the system clock over the time that this instance uses.",
            own.clock_step as f64 / 1e6,
        ),
        Metric::gauge("cairn_broken_links", "Instances to which this one cannot connect.", own.broken_links as f64),
        Metric::gauge("cairn_cluster_version", "The cluster version.", own.cluster_version.into()),
    ];
    metrics.extend(has_lease.map(lease));
    metrics.extend((!own.survey.machines.is_empty()).then(|| survey_metrics(&own.survey)).into_iter().flatten());
    metrics
}

fn survey_metrics(Survey { machines, unavailable_sets }: &Survey) -> [Metric; 6] {
    let gauge = |name, help, value: fn(&MachineVitals) -> u64| {
        Metric::labelled_gauge(name, help, "machine", machines.iter().map(|it| (it.name.clone(), value(it))))
    };
    [
        gauge("cairn_machine_disk_stalled", "1 if a machine's disk has stalled.", |it| it.has_stalled_disk.into()),
        gauge("cairn_machine_clock_wrong", "1 if its clock differs from the others.", |it| it.has_wrong_clock.into()),
        gauge("cairn_machine_broken_links", "Running machines that it cannot reach.", |it| it.broken_links as u64),
        gauge("cairn_machine_lease_expired", "1 if its catalog lease has expired.", |it| it.lacks_lease.into()),
        gauge("cairn_machine_needed_by", "Replica sets that would stop without it.", |it| it.needed_by as u64),
        Metric::labelled_gauge(
            "cairn_replicaset_unavailable",
            "1 if a replica set has data that is not served.",
            "replicaset",
            unavailable_sets.iter().map(|(name, is_unavailable)| (name.clone(), u64::from(*is_unavailable))),
        ),
    ]
}

/// The label is not `instance`, which Prometheus sets to the scraped address.
fn raft_metrics(Raft { is_leader, lags }: Raft) -> [Metric; 2] {
    [
        Metric::gauge("cairn_raft_leader", "1 if this instance leads its replica set.", u8::from(is_leader).into()),
        Metric::labelled_gauge(
            "cairn_raft_lag_entries",
            "Log entries that a follower lacks.",
            "peer",
            lags.into_iter(),
        ),
    ]
}

/// Times the WAL's writes, of which one is in flight at most.
pub(crate) struct WriteTimer {
    metrics: Arc<InstanceMetrics>,
    /// The number of writes that had completed when the current one was submitted, and the time of that.
    in_flight: Option<(u64, u64)>,
}

impl WriteTimer {
    pub(crate) fn new(metrics: Arc<InstanceMetrics>) -> Self {
        Self { metrics, in_flight: None }
    }

    /// Checks whether a write has completed or begun. The log driver calls it after each turn. `now` returns the
    /// monotonic time in nanoseconds.
    #[inline]
    pub(crate) fn observe(&mut self, log: &Log, now: impl FnOnce() -> u64) {
        if let Some(counters) = self.metrics.shard_counters.get() {
            counters.set(ShardCounter::WalRecords, log.with(|wal| wal.stats().records));
        }
        let current = log.with(|wal| wal.is_in_flight().then(|| wal.stats().writes));
        if current == self.in_flight.map(|(writes, _)| writes) {
            return;
        }
        let now = now();
        if let Some((_, submitted)) = std::mem::replace(&mut self.in_flight, current.map(|writes| (writes, now))) {
            self.metrics.wal_writes.record(now.saturating_sub(submitted) / 1000);
        }
    }
}
