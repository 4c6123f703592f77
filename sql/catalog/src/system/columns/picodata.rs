//! The columns of Picodata's system tables.

use super::*;

definitions! {
    PICO_INSTANCE = 16100, PG_CATALOG, "_pico_instance", true => [
        ("name", TEXT), ("uuid", TEXT), ("raft_id", INT8), ("replicaset_name", TEXT), ("replicaset_uuid", TEXT),
        ("current_state", JSON), ("target_state", JSON), ("failure_domain", JSON), ("tier", TEXT),
        ("picodata_version", TEXT), ("sync_incarnation", INT8), ("target_state_reason", TEXT),
        ("target_state_change_time", TIMESTAMPTZ),
    ];
    PICO_REPLICASET = 16101, PG_CATALOG, "_pico_replicaset", true => [
        ("name", TEXT), ("uuid", TEXT), ("current_master_name", TEXT), ("target_master_name", TEXT), ("tier", TEXT),
        ("weight", FLOAT8), ("weight_origin", TEXT), ("state", TEXT), ("current_config_version", INT8),
        ("target_config_version", INT8), ("promotion_vclock", JSON), ("master_change_counter", INT8),
        ("current_bucket_state_version", INT8), ("target_bucket_state_version", INT8),
    ];
    PICO_TIER = 16102, PG_CATALOG, "_pico_tier", true => [
        ("name", TEXT), ("replication_factor", INT8), ("can_vote", BOOL), ("current_vshard_config_version", INT8),
        ("target_vshard_config_version", INT8), ("vshard_bootstrapped", BOOL), ("bucket_count", INT8),
        ("is_default", BOOL), ("current_bucket_state_version", INT8), ("target_bucket_state_version", INT8),
    ];
    PICO_TABLE = 16103, PG_CATALOG, "_pico_table", true => [
        ("id", INT8), ("name", TEXT), ("distribution", JSON), ("format", JSON), ("schema_version", INT8),
        ("operable", BOOL), ("engine", TEXT), ("owner", INT8), ("description", TEXT), ("opts", JSON),
    ];
    PICO_INDEX = 16104, PG_CATALOG, "_pico_index", true => [
        ("table_id", INT8), ("id", INT8), ("name", TEXT), ("type", TEXT), ("opts", JSON), ("parts", JSON),
        ("operable", BOOL), ("schema_version", INT8),
    ];
    PICO_USER = 16105, PG_CATALOG, "_pico_user", true => [
        ("id", INT8), ("name", TEXT), ("schema_version", INT8), ("auth", JSON), ("owner", INT8), ("type", TEXT),
    ];
    PICO_DB_CONFIG = 16106, PG_CATALOG, "_pico_db_config", true => [
        ("key", TEXT), ("scope", TEXT), ("value", JSON),
    ];
    PICO_PLUGIN = 16107, PG_CATALOG, "_pico_plugin", true => [
        ("name", TEXT), ("enabled", BOOL), ("services", JSON), ("version", TEXT), ("description", TEXT),
        ("migration_list", JSON),
    ];
    PICO_SERVICE = 16108, PG_CATALOG, "_pico_service", true => [
        ("plugin_name", TEXT), ("name", TEXT), ("version", TEXT), ("tiers", JSON), ("description", TEXT),
    ];
    PICO_SERVICE_ROUTE = 16109, PG_CATALOG, "_pico_service_route", true => [
        ("plugin_name", TEXT), ("plugin_version", TEXT), ("service_name", TEXT), ("instance_name", TEXT),
        ("poison", BOOL),
    ];
    PICO_PLUGIN_MIGRATION = 16110, PG_CATALOG, "_pico_plugin_migration", true => [
        ("plugin_name", TEXT), ("migration_file", TEXT), ("hash", TEXT),
    ];
    PICO_PLUGIN_CONFIG = 16111, PG_CATALOG, "_pico_plugin_config", true => [
        ("plugin", TEXT), ("version", TEXT), ("entity", TEXT), ("key", TEXT), ("value", JSON),
    ];
    PICO_BUCKET = 16112, PG_CATALOG, "_pico_bucket", true => [
        ("table_name", TEXT), ("bucket_id", INT8), ("replicaset_name", TEXT),
    ];
}
