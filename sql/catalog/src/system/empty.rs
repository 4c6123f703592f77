//! System relations for features that Cairn does not have. They exist and are empty, because clients join them.
//! Those of subscriptions are empty until a database has its first one; see [`crate::subscriptions`].

use cairn_sql_types::TypeId;

use super::none;
use crate::schema::{Oid, SystemRelation, SystemRows};

const PG_CATALOG: Oid = Oid::PG_CATALOG;
const INFORMATION_SCHEMA: Oid = Oid::INFORMATION_SCHEMA;

macro_rules! type_names {
    ($($name:ident)*) => { $(const $name: TypeId = TypeId::$name;)* };
}
type_names! {
    BOOL CHAR NAME INT8 INT2 INT4 REGPROC TEXT OID FLOAT4 FLOAT8 VARCHAR TIMESTAMPTZ PG_LSN
}
const ACLITEM_ARRAY: TypeId = TypeId(1034);
const TEXT_ARRAY: TypeId = TypeId(1009);
const CHAR_ARRAY: TypeId = TypeId(1002);
const BOOL_ARRAY: TypeId = TypeId(1000);
const NAME_ARRAY: TypeId = TypeId(1003);
const FLOAT4_ARRAY: TypeId = TypeId(1021);
const FLOAT8_ARRAY: TypeId = TypeId(1022);

macro_rules! empty {
    ($($oid:literal, $schema:ident, $name:literal, $view:literal => [$($column:tt,)*];)*) => {
        /// The relations of this module.
        pub(super) static RELATIONS: &[SystemRelation] = &[$(SystemRelation {
            oid: Oid($oid),
            schema: $schema,
            name: $name,
            columns: &[$($column),*],
            view: $view,
            rows: SystemRows::Catalog(none),
        }),*];
    };
}

empty! {
    2607, PG_CATALOG, "pg_conversion", false => [
        ("oid", OID), ("conname", NAME), ("connamespace", OID), ("conowner", OID), ("conforencoding", INT4),
        ("contoencoding", INT4), ("conproc", REGPROC), ("condefault", BOOL),
    ];
    12114, PG_CATALOG, "pg_hba_file_rules", true => [
        ("line_number", INT4), ("type", TEXT), ("database", TEXT_ARRAY), ("user_name", TEXT_ARRAY), ("address", TEXT),
        ("netmask", TEXT), ("auth_method", TEXT), ("options", TEXT_ARRAY), ("error", TEXT),
    ];
    12118, PG_CATALOG, "pg_ident_file_mappings", true => [
        ("line_number", INT4), ("map_name", TEXT), ("sys_name", TEXT), ("pg_username", TEXT), ("error", TEXT),
    ];
    3394, PG_CATALOG, "pg_init_privs", false => [
        ("objoid", OID), ("classoid", OID), ("objsubid", INT4), ("privtype", CHAR), ("initprivs", ACLITEM_ARRAY),
    ];
    6243, PG_CATALOG, "pg_parameter_acl", false => [
        ("oid", OID), ("parname", TEXT), ("paracl", ACLITEM_ARRAY),
    ];
    6000, PG_CATALOG, "pg_replication_origin", false => [
        ("roident", OID), ("roname", TEXT),
    ];
    12332, PG_CATALOG, "pg_replication_origin_status", true => [
        ("local_id", OID), ("external_id", TEXT), ("remote_lsn", PG_LSN), ("local_lsn", PG_LSN),
    ];
    12023, PG_CATALOG, "pg_rules", true => [
        ("schemaname", NAME), ("tablename", NAME), ("rulename", NAME), ("definition", TEXT),
    ];
    12297, PG_CATALOG, "pg_stat_progress_analyze", true => [
        ("pid", INT4), ("datid", OID), ("datname", NAME), ("relid", OID), ("phase", TEXT), ("sample_blks_total", INT8),
        ("sample_blks_scanned", INT8), ("ext_stats_total", INT8), ("ext_stats_computed", INT8),
        ("child_tables_total", INT8), ("child_tables_done", INT8), ("current_child_table_relid", OID),
    ];
    12317, PG_CATALOG, "pg_stat_progress_basebackup", true => [
        ("pid", INT4), ("phase", TEXT), ("backup_total", INT8), ("backup_streamed", INT8), ("tablespaces_total", INT8),
        ("tablespaces_streamed", INT8),
    ];
    12307, PG_CATALOG, "pg_stat_progress_cluster", true => [
        ("pid", INT4), ("datid", OID), ("datname", NAME), ("relid", OID), ("command", TEXT), ("phase", TEXT),
        ("cluster_index_relid", OID), ("heap_tuples_scanned", INT8), ("heap_tuples_written", INT8),
        ("heap_blks_total", INT8), ("heap_blks_scanned", INT8), ("index_rebuild_count", INT8),
    ];
    12322, PG_CATALOG, "pg_stat_progress_copy", true => [
        ("pid", INT4), ("datid", OID), ("datname", NAME), ("relid", OID), ("command", TEXT), ("type", TEXT),
        ("bytes_processed", INT8), ("bytes_total", INT8), ("tuples_processed", INT8), ("tuples_excluded", INT8),
    ];
    12302, PG_CATALOG, "pg_stat_progress_vacuum", true => [
        ("pid", INT4), ("datid", OID), ("datname", NAME), ("relid", OID), ("phase", TEXT), ("heap_blks_total", INT8),
        ("heap_blks_scanned", INT8), ("heap_blks_vacuumed", INT8), ("index_vacuum_count", INT8),
        ("max_dead_tuples", INT8), ("num_dead_tuples", INT8),
    ];
    12240, PG_CATALOG, "pg_stat_recovery_prefetch", true => [
        ("stats_reset", TIMESTAMPTZ), ("prefetch", INT8), ("hit", INT8), ("skip_init", INT8), ("skip_new", INT8),
        ("skip_fpw", INT8), ("skip_rep", INT8), ("wal_distance", INT4), ("block_distance", INT4), ("io_depth", INT4),
    ];
    12244, PG_CATALOG, "pg_stat_subscription", true => [
        ("subid", OID), ("subname", NAME), ("pid", INT4), ("relid", OID), ("received_lsn", PG_LSN),
        ("last_msg_send_time", TIMESTAMPTZ), ("last_msg_receipt_time", TIMESTAMPTZ), ("latest_end_lsn", PG_LSN),
        ("latest_end_time", TIMESTAMPTZ),
    ];
    12336, PG_CATALOG, "pg_stat_subscription_stats", true => [
        ("subid", OID), ("subname", NAME), ("apply_error_count", INT8), ("sync_error_count", INT8),
        ("stats_reset", TIMESTAMPTZ),
    ];
    12275, PG_CATALOG, "pg_stat_user_functions", true => [
        ("funcid", OID), ("schemaname", NAME), ("funcname", NAME), ("calls", INT8), ("total_time", FLOAT8),
        ("self_time", FLOAT8),
    ];
    12236, PG_CATALOG, "pg_stat_wal_receiver", true => [
        ("pid", INT4), ("status", TEXT), ("receive_start_lsn", PG_LSN), ("receive_start_tli", INT4),
        ("written_lsn", PG_LSN), ("flushed_lsn", PG_LSN), ("received_tli", INT4), ("last_msg_send_time", TIMESTAMPTZ),
        ("last_msg_receipt_time", TIMESTAMPTZ), ("latest_end_lsn", PG_LSN), ("latest_end_time", TIMESTAMPTZ),
        ("slot_name", TEXT), ("sender_host", TEXT), ("sender_port", INT4), ("conninfo", TEXT),
    ];
    12280, PG_CATALOG, "pg_stat_xact_user_functions", true => [
        ("funcid", OID), ("schemaname", NAME), ("funcname", NAME), ("calls", INT8), ("total_time", FLOAT8),
        ("self_time", FLOAT8),
    ];
    2619, PG_CATALOG, "pg_statistic", false => [
        ("starelid", OID), ("staattnum", INT2), ("stainherit", BOOL), ("stanullfrac", FLOAT4), ("stawidth", INT4),
        ("stadistinct", FLOAT4), ("stakind1", INT2), ("stakind2", INT2), ("stakind3", INT2), ("stakind4", INT2),
        ("stakind5", INT2), ("staop1", OID), ("staop2", OID), ("staop3", OID), ("staop4", OID), ("staop5", OID),
        ("stacoll1", OID), ("stacoll2", OID), ("stacoll3", OID), ("stacoll4", OID), ("stacoll5", OID),
        ("stanumbers1", FLOAT4_ARRAY), ("stanumbers2", FLOAT4_ARRAY), ("stanumbers3", FLOAT4_ARRAY),
        ("stanumbers4", FLOAT4_ARRAY), ("stanumbers5", FLOAT4_ARRAY), ("stavalues1", TEXT), ("stavalues2", TEXT),
        ("stavalues3", TEXT), ("stavalues4", TEXT), ("stavalues5", TEXT),
    ];
    3429, PG_CATALOG, "pg_statistic_ext_data", false => [
        ("stxoid", OID), ("stxdinherit", BOOL), ("stxdndistinct", TEXT), ("stxddependencies", TEXT), ("stxdmcv", TEXT),
        ("stxdexpr", TEXT),
    ];
    12058, PG_CATALOG, "pg_stats_ext", true => [
        ("schemaname", NAME), ("tablename", NAME), ("statistics_schemaname", NAME), ("statistics_name", NAME),
        ("statistics_owner", NAME), ("attnames", NAME_ARRAY), ("exprs", TEXT_ARRAY), ("kinds", CHAR_ARRAY),
        ("inherited", BOOL), ("n_distinct", TEXT), ("dependencies", TEXT), ("most_common_vals", TEXT_ARRAY),
        ("most_common_val_nulls", BOOL_ARRAY), ("most_common_freqs", FLOAT8_ARRAY),
        ("most_common_base_freqs", FLOAT8_ARRAY),
    ];
    12063, PG_CATALOG, "pg_stats_ext_exprs", true => [
        ("schemaname", NAME), ("tablename", NAME), ("statistics_schemaname", NAME), ("statistics_name", NAME),
        ("statistics_owner", NAME), ("expr", TEXT), ("inherited", BOOL), ("null_frac", FLOAT4), ("avg_width", INT4),
        ("n_distinct", FLOAT4), ("most_common_vals", TEXT), ("most_common_freqs", FLOAT4_ARRAY),
        ("histogram_bounds", TEXT), ("correlation", FLOAT4), ("most_common_elems", TEXT),
        ("most_common_elem_freqs", FLOAT4_ARRAY), ("elem_count_histogram", FLOAT4_ARRAY),
    ];
    6100, PG_CATALOG, "pg_subscription", false => [
        ("oid", OID), ("subdbid", OID), ("subskiplsn", PG_LSN), ("subname", NAME), ("subowner", OID),
        ("subenabled", BOOL), ("subbinary", BOOL), ("substream", BOOL), ("subtwophasestate", CHAR),
        ("subdisableonerr", BOOL), ("subconninfo", TEXT), ("subslotname", NAME), ("subsynccommit", TEXT),
        ("subpublications", TEXT_ARRAY),
    ];
    6102, PG_CATALOG, "pg_subscription_rel", false => [
        ("srsubid", OID), ("srrelid", OID), ("srsubstate", CHAR), ("srsublsn", PG_LSN),
    ];
    16170, PG_CATALOG, "cairn_subscription", true => [
        ("name", TEXT), ("kind", TEXT), ("state", TEXT), ("position", TEXT), ("lag", INT8), ("applied", INT8),
        ("rejected", INT8), ("tables", INT8), ("tables_copied", INT8), ("rows_copied", INT8), ("errors", INT8),
        ("last_error", TEXT), ("last_message_at", TIMESTAMPTZ), ("options", TEXT),
    ];
    3576, PG_CATALOG, "pg_transform", false => [
        ("oid", OID), ("trftype", OID), ("trflang", OID), ("trffromsql", REGPROC), ("trftosql", REGPROC),
    ];
    1418, PG_CATALOG, "pg_user_mapping", false => [
        ("oid", OID), ("umuser", OID), ("umserver", OID), ("umoptions", TEXT_ARRAY),
    ];
    12327, PG_CATALOG, "pg_user_mappings", true => [
        ("umid", OID), ("srvid", OID), ("srvname", NAME), ("umuser", OID), ("usename", NAME), ("umoptions", TEXT_ARRAY),
    ];
    13503, INFORMATION_SCHEMA, "column_options", true => [
        ("table_catalog", NAME), ("table_schema", NAME), ("table_name", NAME), ("column_name", NAME),
        ("option_name", NAME), ("option_value", VARCHAR),
    ];
    13511, INFORMATION_SCHEMA, "foreign_data_wrapper_options", true => [
        ("foreign_data_wrapper_catalog", NAME), ("foreign_data_wrapper_name", NAME), ("option_name", NAME),
        ("option_value", VARCHAR),
    ];
    13515, INFORMATION_SCHEMA, "foreign_data_wrappers", true => [
        ("foreign_data_wrapper_catalog", NAME), ("foreign_data_wrapper_name", NAME), ("authorization_identifier", NAME),
        ("library_name", VARCHAR), ("foreign_data_wrapper_language", VARCHAR),
    ];
    13524, INFORMATION_SCHEMA, "foreign_server_options", true => [
        ("foreign_server_catalog", NAME), ("foreign_server_name", NAME), ("option_name", NAME),
        ("option_value", VARCHAR),
    ];
    13528, INFORMATION_SCHEMA, "foreign_servers", true => [
        ("foreign_server_catalog", NAME), ("foreign_server_name", NAME), ("foreign_data_wrapper_catalog", NAME),
        ("foreign_data_wrapper_name", NAME), ("foreign_server_type", VARCHAR), ("foreign_server_version", VARCHAR),
        ("authorization_identifier", NAME),
    ];
    13537, INFORMATION_SCHEMA, "foreign_table_options", true => [
        ("foreign_table_catalog", NAME), ("foreign_table_schema", NAME), ("foreign_table_name", NAME),
        ("option_name", NAME), ("option_value", VARCHAR),
    ];
    13541, INFORMATION_SCHEMA, "foreign_tables", true => [
        ("foreign_table_catalog", NAME), ("foreign_table_schema", NAME), ("foreign_table_name", NAME),
        ("foreign_server_catalog", NAME), ("foreign_server_name", NAME),
    ];
    13430, INFORMATION_SCHEMA, "transforms", true => [
        ("udt_catalog", NAME), ("udt_schema", NAME), ("udt_name", NAME), ("specific_catalog", NAME),
        ("specific_schema", NAME), ("specific_name", NAME), ("group_name", NAME), ("transform_type", VARCHAR),
    ];
    13550, INFORMATION_SCHEMA, "user_mapping_options", true => [
        ("authorization_identifier", NAME), ("foreign_server_catalog", NAME), ("foreign_server_name", NAME),
        ("option_name", NAME), ("option_value", VARCHAR),
    ];
    13555, INFORMATION_SCHEMA, "user_mappings", true => [
        ("authorization_identifier", NAME), ("foreign_server_catalog", NAME), ("foreign_server_name", NAME),
    ];
}
