//! Columns of the activity and cluster views.
//!
//! Cairn's own views are a released interface: new columns are appended, and a renamed column keeps its old name as
//! well.

use super::*;

const INET: TypeId = TypeId::INET;
const PG_LSN: TypeId = TypeId::PG_LSN;
const REGTYPE_ARRAY: TypeId = TypeId(2211);

definitions! {
    PG_STAT_ACTIVITY = 12222, PG_CATALOG, "pg_stat_activity", true => [
        ("datid", OID), ("datname", NAME), ("pid", INT4), ("leader_pid", INT4), ("usesysid", OID), ("usename", NAME),
        ("application_name", TEXT), ("client_addr", INET), ("client_hostname", TEXT), ("client_port", INT4),
        ("backend_start", TIMESTAMPTZ), ("xact_start", TIMESTAMPTZ), ("query_start", TIMESTAMPTZ),
        ("state_change", TIMESTAMPTZ), ("wait_event_type", TEXT), ("wait_event", TEXT), ("state", TEXT),
        ("backend_xid", XID), ("backend_xmin", XID), ("query_id", INT8), ("query", TEXT), ("backend_type", TEXT),
    ];
    PG_STAT_SSL = 12249, PG_CATALOG, "pg_stat_ssl", true => [
        ("pid", INT4), ("ssl", BOOL), ("version", TEXT), ("cipher", TEXT), ("bits", INT4), ("client_dn", TEXT),
        ("client_serial", NUMERIC), ("issuer_dn", TEXT),
    ];
    PG_STAT_GSSAPI = 12253, PG_CATALOG, "pg_stat_gssapi", true => [
        ("pid", INT4), ("gss_authenticated", BOOL), ("principal", TEXT), ("encrypted", BOOL),
    ];
    PG_STAT_PROGRESS_CREATE_INDEX = 12312, PG_CATALOG, "pg_stat_progress_create_index", true => [
        ("pid", INT4), ("datid", OID), ("datname", NAME), ("relid", OID), ("index_relid", OID), ("command", TEXT),
        ("phase", TEXT), ("lockers_total", INT8), ("lockers_done", INT8), ("current_locker_pid", INT8),
        ("blocks_total", INT8), ("blocks_done", INT8), ("tuples_total", INT8), ("tuples_done", INT8),
        ("partitions_total", INT8), ("partitions_done", INT8),
    ];
    PG_LOCKS = 12073, PG_CATALOG, "pg_locks", true => [
        ("locktype", TEXT), ("database", OID), ("relation", OID), ("page", INT4), ("tuple", INT2), ("virtualxid", TEXT),
        ("transactionid", XID), ("classid", OID), ("objid", OID), ("objsubid", INT2), ("virtualtransaction", TEXT),
        ("pid", INT4), ("mode", TEXT), ("granted", BOOL), ("fastpath", BOOL), ("waitstart", TIMESTAMPTZ),
    ];
    PG_CURSORS = 12077, PG_CATALOG, "pg_cursors", true => [
        ("name", TEXT), ("statement", TEXT), ("is_holdable", BOOL), ("is_binary", BOOL), ("is_scrollable", BOOL),
        ("creation_time", TIMESTAMPTZ),
    ];
    PG_PREPARED_STATEMENTS = 12095, PG_CATALOG, "pg_prepared_statements", true => [
        ("name", TEXT), ("statement", TEXT), ("prepare_time", TIMESTAMPTZ), ("parameter_types", REGTYPE_ARRAY),
        ("from_sql", BOOL), ("generic_plans", INT8), ("custom_plans", INT8),
    ];
    CAIRN_PUBLICATION = 16179, PG_CATALOG, "cairn_publication", true => [
        ("name", NAME), ("ddl", BOOL),
    ];
    PG_PUBLICATION_TABLES = 12068, PG_CATALOG, "pg_publication_tables", true => [
        ("pubname", NAME), ("schemaname", NAME), ("tablename", NAME), ("attnames", NAME_ARRAY), ("rowfilter", TEXT),
    ];
    PG_REPLICATION_SLOTS = 12257, PG_CATALOG, "pg_replication_slots", true => [
        ("slot_name", NAME), ("plugin", NAME), ("slot_type", TEXT), ("datoid", OID), ("database", NAME),
        ("temporary", BOOL), ("active", BOOL), ("active_pid", INT4), ("xmin", XID), ("catalog_xmin", XID),
        ("restart_lsn", PG_LSN), ("confirmed_flush_lsn", PG_LSN), ("wal_status", TEXT), ("safe_wal_size", INT8),
        ("two_phase", BOOL),
    ];
    PG_STAT_REPLICATION_SLOTS = 12262, PG_CATALOG, "pg_stat_replication_slots", true => [
        ("slot_name", TEXT), ("spill_txns", INT8), ("spill_count", INT8), ("spill_bytes", INT8), ("stream_txns", INT8),
        ("stream_count", INT8), ("stream_bytes", INT8), ("total_txns", INT8), ("total_bytes", INT8),
        ("stats_reset", TIMESTAMPTZ),
    ];
    PG_STAT_REPLICATION = 12227, PG_CATALOG, "pg_stat_replication", true => [
        ("pid", INT4), ("usesysid", OID), ("usename", NAME), ("application_name", TEXT), ("client_addr", INET),
        ("client_hostname", TEXT), ("client_port", INT4), ("backend_start", TIMESTAMPTZ), ("backend_xmin", XID),
        ("state", TEXT), ("sent_lsn", PG_LSN), ("write_lsn", PG_LSN), ("flush_lsn", PG_LSN), ("replay_lsn", PG_LSN),
        ("write_lag", INTERVAL), ("flush_lag", INTERVAL), ("replay_lag", INTERVAL), ("sync_priority", INT4),
        ("sync_state", TEXT), ("reply_time", TIMESTAMPTZ),
    ];
    CAIRN_INSTANCE = 16000, PG_CATALOG, "cairn_instance", true => [
        ("name", TEXT), ("number", INT8), ("role", TEXT), ("online", BOOL), ("instances_at", TEXT),
        ("clients_at", TEXT), ("tier", TEXT), ("failure_domain", TEXT), ("replicaset", TEXT),
        ("iproto_address", TEXT), ("pg_address", TEXT), ("uuid", TEXT), ("machine", TEXT), ("hosted", BOOL),
    ];
    CAIRN_REPLICASET = 16001, PG_CATALOG, "cairn_replicaset", true => [
        ("name", TEXT), ("tier", TEXT), ("leader", TEXT), ("copies", INT4), ("copies_wanted", INT4),
        ("arbiters", INT4), ("weight", INT4), ("rows", INT8), ("replicas", INT4), ("replication_factor", INT4),
    ];
    CAIRN_HEALTH = 16070, PG_CATALOG, "cairn_health", true => [
        ("state", TEXT), ("code", TEXT), ("replicaset", TEXT), ("message", TEXT),
    ];
    CAIRN_PREPARED = 16006, PG_CATALOG, "cairn_prepared", true => [
        ("replicaset", TEXT), ("gid", TEXT), ("prepared", TIMESTAMPTZ),
    ];
    CAIRN_RAFT = 16002, PG_CATALOG, "cairn_raft", true => [
        ("instance", TEXT), ("term", INT8), ("votes", BOOL), ("last_index", INT8), ("behind", INT8),
    ];
    CAIRN_TABLE = 16003, PG_CATALOG, "cairn_table", true => [
        ("schemaname", NAME), ("tablename", NAME), ("engine", NAME), ("tier", TEXT), ("clusters", TEXT_ARRAY),
        ("distributed_by", TEXT_ARRAY), ("replicasets", TEXT_ARRAY),
    ];
    CAIRN_UNBUILT_INDEX = 16020, PG_CATALOG, "cairn_unbuilt_index", true => [
        ("schemaname", NAME), ("tablename", NAME), ("indexname", NAME), ("command", TEXT),
    ];
    CAIRN_HISTORY = 16030, PG_CATALOG, "cairn_history", true => [
        ("retention", INTERVAL), ("oldest", TIMESTAMPTZ), ("oldest_tx", INT8), ("bytes", INT8), ("bytes_max", INT8),
    ];
    CAIRN_SHARE = 16005, PG_CATALOG, "cairn_share", true => [
        ("schemaname", NAME), ("tablename", NAME), ("cluster", TEXT), ("buckets", INT4), ("buckets_wanted", INT4),
        ("state", TEXT), ("rows_scanned", INT8), ("rows_expected", INT8), ("percent", INT4),
        ("blocking_pids", INT4_ARRAY), ("replicaset", TEXT),
    ];
    CAIRN_PROGRESS = 16004, PG_CATALOG, "cairn_progress", true => [
        ("pid", INT4), ("rows_read", INT8), ("rows_expected", INT8), ("percent", INT4), ("query", TEXT),
    ];
    PG_DB_ROLE_SETTING = 2964, PG_CATALOG, "pg_db_role_setting", false => [
        ("setdatabase", OID), ("setrole", OID), ("setconfig", TEXT_ARRAY),
    ];
    PG_FILE_SETTINGS = 12110, PG_CATALOG, "pg_file_settings", true => [
        ("sourcefile", TEXT), ("sourceline", INT4), ("seqno", INT4), ("name", TEXT), ("setting", TEXT),
        ("applied", BOOL), ("error", TEXT),
    ];
}
