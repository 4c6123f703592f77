//! Translation of the configuration into the settings of the transaction, analytics and SQL layers.

use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use cairn_base::seam::Clock;
use cairn_cluster::os::lower_thread_priority;
use cairn_config::{self as config, Config};
use cairn_sql_analytics::{Analytics, AnalyticsConfig, ColumnCacheLimits, Threads};
use cairn_sql_session::settings::instance::shown_setting;
use cairn_sql_session::{CoreConfig, EngineEntry};
use cairn_storage::Registered;
use cairn_txn::{History, Retention, ShardConfig};

use crate::engines::{LARGE_OBJECTS, memtx_limit};
use crate::validation::validator;
use crate::{Error, machine, tiers};

/// The largest commit, in operations, that the core applies itself. It takes a few milliseconds.
const APPLY_OPS_MAX: usize = 2_048;
/// The default number of analytical queries that run at once.
const QUERIES_MAX: usize = 100;

/// Returns the settings of the transaction layer.
pub(crate) fn shard_config(config: &Config) -> ShardConfig {
    ShardConfig {
        validator: validator(config.validation),
        apply_ops_max: APPLY_OPS_MAX,
        batch_bytes_max: usize::try_from(config.transaction_memory).unwrap_or(usize::MAX),
        ..ShardConfig::default()
    }
}

/// Creates the history of an instance's engines.
pub(crate) fn history(config: &Config) -> Rc<History> {
    History::new(retention(config), cairn_sql_session::HISTORY_SETTINGS)
}

fn retention(config: &Config) -> Retention {
    let bytes = match config.history_memory {
        0 => memtx_limit(config).map_or(1 << 30, |limit| limit / 10),
        bytes => bytes,
    };
    Retention { micros: config.history_seconds * 1_000_000, bytes }
}

/// Starts the analytics pool, with an empty spill directory inside `directory`.
pub(crate) fn analytics(config: &Config, directory: &Path) -> Result<Arc<Analytics>, Error> {
    let spill_dir = directory.join("spill");
    // A server that was killed may have left spill files.
    let emptied = match std::fs::remove_dir_all(&spill_dir) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error),
        _ => std::fs::create_dir(&spill_dir),
    };
    emptied.map_err(|error| Error::io(format!("cannot empty {}", spill_dir.display()), error))?;
    let settings = AnalyticsConfig {
        query_memory_bytes_max: config.analytics_memory as usize,
        copies: ColumnCacheLimits::of_memory(config.analytics_copies as usize),
        threads: Threads::of_machine(),
        queries_max: if config.analytics_threads == 0 { QUERIES_MAX } else { config.analytics_threads },
        spill_dir: Some(spill_dir),
        thread_start: match config.analytics_priority {
            config::Priority::Idle => machine::use_idle_priority,
            config::Priority::Low => lower_thread_priority,
        },
    };
    let analytics = Analytics::new(settings).map_err(|error| Error::io("cannot start analytics", error))?;
    Ok(Arc::new(analytics.with_budget(analytics_budget(config) as usize).with_share(config.analytics_share)))
}

/// Returns the memory limit of all analytical queries together.
pub(crate) fn analytics_budget(config: &Config) -> u64 {
    match config.analytics_budget {
        0 => (machine::memory_bytes().unwrap_or(0) / 4).max(config.analytics_memory.saturating_mul(2)),
        bytes => bytes,
    }
}

/// Returns the values of PostgreSQL's settings that have an equivalent in the configuration.
fn shown_settings(config: &Config) -> Vec<(String, String)> {
    let directory = std::path::absolute(&config.data_dir).ok().filter(|_| !config.memory).unwrap_or_default();
    let sockets: Vec<_> = config.pg_socket_dirs.iter().map(|own| own.to_string_lossy()).collect();
    vec![
        shown_setting("checkpoint_timeout", config.checkpoint_seconds),
        shown_setting("cluster_name", &config.cluster_name),
        shown_setting("data_directory", directory.display()),
        shown_setting("listen_addresses", config.pg_listen.ip()),
        shown_setting("max_wal_size", config.checkpoint_log_bytes >> 20),
        shown_setting("port", config.pg_listen.port()),
        shown_setting("unix_socket_directories", sockets.join(", ")),
        shown_setting("wal_segment_size", config.log_segment_bytes),
    ]
}

pub(crate) fn core_config(config: &Config, engines: &[Registered], clock: &dyn Clock) -> CoreConfig {
    let entry = |registered: &Registered| EngineEntry { name: registered.name.into(), code: registered.code };
    CoreConfig {
        engines: engines.iter().map(entry).collect(),
        large_objects: EngineEntry { name: LARGE_OBJECTS.0.into(), code: LARGE_OBJECTS.1 },
        tier: config.tier.clone(),
        far_tiers: tiers::of(config),
        weights: config.weights.clone(),
        rows_moved: tiers::ROWS_MOVED,
        settings: [
            config.settings.clone(),
            cairn_sql_session::history_settings(retention(config)),
            vec![("cairn.instance_name".to_owned(), config.instance_name.clone())],
            shown_settings(config),
        ]
        .concat(),
        files: config.opens_files(),
        connections_max: config.pg_connections_max,
        authentication_timeout: config.pg_authentication_timeout,
        tls: config.pg_tls.is_some(),
        fsync: !config.memory && config.durability == config::Durability::Sync,
        database: "cairn".to_owned(),
        owner: config.pg_user.clone(),
        started_at: cairn_sql_session::to_postgres_micros(clock.wall_micros()),
    }
}
