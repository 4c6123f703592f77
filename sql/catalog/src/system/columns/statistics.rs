//! Columns of the cumulative statistics views.

use super::*;

const JSONB: TypeId = TypeId::JSONB;

definitions! {
    CAIRN_METRIC = 16060, PG_CATALOG, "cairn_metric", true => [
        ("name", TEXT), ("labels", JSONB), ("value", FLOAT8),
    ];
    CAIRN_MEMORY = 16069, PG_CATALOG, "cairn_memory", true => [
        ("component", TEXT), ("bytes", INT8),
    ];
    CAIRN_STATEMENT = 16061, PG_CATALOG, "cairn_statement", true => [
        ("userid", OID), ("dbid", OID), ("toplevel", BOOL), ("queryid", INT8), ("query", TEXT), ("calls", INT8),
        ("total_exec_time", FLOAT8), ("min_exec_time", FLOAT8), ("max_exec_time", FLOAT8), ("mean_exec_time", FLOAT8),
        ("stddev_exec_time", FLOAT8), ("rows", INT8),
    ];
    CAIRN_STAT_SHARDS = 16064, PG_CATALOG, "cairn_stat_shards", true => [
        ("shard", TEXT), ("local_transactions", INT8), ("messages", INT8), ("prepares", INT8),
        ("connection_moves", INT8), ("handovers", INT8), ("wal_records", INT8),
    ];
    CAIRN_METRIC_HISTORY = 16065, PG_CATALOG, "cairn_metric_history", true => [
        ("instance", TEXT), ("time", TIMESTAMPTZ), ("seconds", INT8), ("statements", FLOAT8), ("commits", FLOAT8),
        ("aborts", FLOAT8), ("p50", FLOAT8), ("p95", FLOAT8), ("p99", FLOAT8), ("wal_bytes", FLOAT8),
        ("wal_p50", FLOAT8), ("wal_p99", FLOAT8), ("cpu", FLOAT8), ("resident_bytes", FLOAT8), ("memtx_bytes", FLOAT8),
        ("vinyl_bytes", FLOAT8), ("disk_bytes", FLOAT8), ("disk_free_bytes", FLOAT8), ("connections", FLOAT8),
        ("max_connections", FLOAT8), ("uptime", FLOAT8), ("serialization_failures", FLOAT8),
        ("wal_since_checkpoint_bytes", FLOAT8),
    ];
    CAIRN_EVENT = 16066, PG_CATALOG, "cairn_event", true => [
        ("instance", TEXT), ("time", TIMESTAMPTZ), ("kind", TEXT), ("message", TEXT),
    ];
    CAIRN_STAT_STATEMENTS = 16067, PG_CATALOG, "cairn_stat_statements", true => [
        ("instance", TEXT), ("userid", OID), ("dbid", OID), ("queryid", INT8), ("query", TEXT), ("calls", INT8),
        ("rows", INT8), ("total_exec_time", FLOAT8), ("max_exec_time", FLOAT8), ("p50_exec_time", FLOAT8),
        ("p95_exec_time", FLOAT8), ("p99_exec_time", FLOAT8), ("retried", INT8), ("other_shard", INT8),
        ("several_shards", INT8), ("moved_rows", INT8), ("two_phase", INT8),
    ];
    CAIRN_CONFLICTS = 16068, PG_CATALOG, "cairn_conflicts", true => [
        ("instance", TEXT), ("userid", OID), ("dbid", OID), ("relid", OID), ("schemaname", NAME), ("relname", NAME),
        ("queryid", INT8), ("query", TEXT), ("failures", INT8), ("replays", INT8), ("last_conflict", TIMESTAMPTZ),
    ];
    CAIRN_ENGINE_MOVE = 16075, PG_CATALOG, "cairn_engine_move", true => [
        ("relid", OID), ("schemaname", NAME), ("tablename", NAME), ("engine", TEXT), ("reason", TEXT), ("state", TEXT),
        ("entries_total", INT8), ("entries_done", INT8), ("started", TIMESTAMPTZ), ("ended", TIMESTAMPTZ),
        ("error", TEXT),
    ];
    CAIRN_MEMTX = 16076, PG_CATALOG, "cairn_memtx", true => [
        ("used_bytes", INT8), ("limit_bytes", INT8),
    ];
    PG_STAT_STATEMENTS_INFO = 16063, PG_CATALOG, "pg_stat_statements_info", true => [
        ("dealloc", INT8), ("stats_reset", TIMESTAMPTZ),
    ];
    PG_STAT_ALL_TABLES = 12142, PG_CATALOG, "pg_stat_all_tables", true => [
        ("relid", OID), ("schemaname", NAME), ("relname", NAME), ("seq_scan", INT8), ("seq_tup_read", INT8),
        ("idx_scan", INT8), ("idx_tup_fetch", INT8), ("n_tup_ins", INT8), ("n_tup_upd", INT8), ("n_tup_del", INT8),
        ("n_tup_hot_upd", INT8), ("n_live_tup", INT8), ("n_dead_tup", INT8), ("n_mod_since_analyze", INT8),
        ("n_ins_since_vacuum", INT8), ("last_vacuum", TIMESTAMPTZ), ("last_autovacuum", TIMESTAMPTZ),
        ("last_analyze", TIMESTAMPTZ), ("last_autoanalyze", TIMESTAMPTZ), ("vacuum_count", INT8),
        ("autovacuum_count", INT8), ("analyze_count", INT8), ("autoanalyze_count", INT8),
    ];
    PG_STAT_ALL_INDEXES = 12183, PG_CATALOG, "pg_stat_all_indexes", true => [
        ("relid", OID), ("indexrelid", OID), ("schemaname", NAME), ("relname", NAME), ("indexrelname", NAME),
        ("idx_scan", INT8), ("idx_tup_read", INT8), ("idx_tup_fetch", INT8),
    ];
    PG_STATIO_ALL_TABLES = 12170, PG_CATALOG, "pg_statio_all_tables", true => [
        ("relid", OID), ("schemaname", NAME), ("relname", NAME), ("heap_blks_read", INT8), ("heap_blks_hit", INT8),
        ("idx_blks_read", INT8), ("idx_blks_hit", INT8), ("toast_blks_read", INT8), ("toast_blks_hit", INT8),
        ("tidx_blks_read", INT8), ("tidx_blks_hit", INT8),
    ];
    PG_STATIO_ALL_INDEXES = 12196, PG_CATALOG, "pg_statio_all_indexes", true => [
        ("relid", OID), ("indexrelid", OID), ("schemaname", NAME), ("relname", NAME), ("indexrelname", NAME),
        ("idx_blks_read", INT8), ("idx_blks_hit", INT8),
    ];
    PG_STATIO_ALL_SEQUENCES = 12209, PG_CATALOG, "pg_statio_all_sequences", true => [
        ("relid", OID), ("schemaname", NAME), ("relname", NAME), ("blks_read", INT8), ("blks_hit", INT8),
    ];
    PG_STAT_XACT_ALL_TABLES = 12147, PG_CATALOG, "pg_stat_xact_all_tables", true => [
        ("relid", OID), ("schemaname", NAME), ("relname", NAME), ("seq_scan", INT8), ("seq_tup_read", INT8),
        ("idx_scan", INT8), ("idx_tup_fetch", INT8), ("n_tup_ins", INT8), ("n_tup_upd", INT8), ("n_tup_del", INT8),
        ("n_tup_hot_upd", INT8),
    ];
    PG_STAT_DATABASE = 12266, PG_CATALOG, "pg_stat_database", true => [
        ("datid", OID), ("datname", NAME), ("numbackends", INT4), ("xact_commit", INT8), ("xact_rollback", INT8),
        ("blks_read", INT8), ("blks_hit", INT8), ("tup_returned", INT8), ("tup_fetched", INT8), ("tup_inserted", INT8),
        ("tup_updated", INT8), ("tup_deleted", INT8), ("conflicts", INT8), ("temp_files", INT8), ("temp_bytes", INT8),
        ("deadlocks", INT8), ("checksum_failures", INT8), ("checksum_last_failure", TIMESTAMPTZ),
        ("blk_read_time", FLOAT8), ("blk_write_time", FLOAT8), ("session_time", FLOAT8), ("active_time", FLOAT8),
        ("idle_in_transaction_time", FLOAT8), ("sessions", INT8), ("sessions_abandoned", INT8),
        ("sessions_fatal", INT8), ("sessions_killed", INT8), ("stats_reset", TIMESTAMPTZ),
    ];
    PG_STAT_BGWRITER = 12289, PG_CATALOG, "pg_stat_bgwriter", true => [
        ("checkpoints_timed", INT8), ("checkpoints_req", INT8), ("checkpoint_write_time", FLOAT8),
        ("checkpoint_sync_time", FLOAT8), ("buffers_checkpoint", INT8), ("buffers_clean", INT8),
        ("maxwritten_clean", INT8), ("buffers_backend", INT8), ("buffers_backend_fsync", INT8), ("buffers_alloc", INT8),
        ("stats_reset", TIMESTAMPTZ),
    ];
    PG_STAT_ARCHIVER = 12285, PG_CATALOG, "pg_stat_archiver", true => [
        ("archived_count", INT8), ("last_archived_wal", TEXT), ("last_archived_time", TIMESTAMPTZ),
        ("failed_count", INT8), ("last_failed_wal", TEXT), ("last_failed_time", TIMESTAMPTZ),
        ("stats_reset", TIMESTAMPTZ),
    ];
    PG_STAT_WAL = 12293, PG_CATALOG, "pg_stat_wal", true => [
        ("wal_records", INT8), ("wal_fpi", INT8), ("wal_bytes", NUMERIC), ("wal_buffers_full", INT8),
        ("wal_write", INT8), ("wal_sync", INT8), ("wal_write_time", FLOAT8), ("wal_sync_time", FLOAT8),
        ("stats_reset", TIMESTAMPTZ),
    ];
}
