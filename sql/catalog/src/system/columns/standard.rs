//! Columns of further `information_schema` views.

use super::*;

definitions! {
    INFO_INFORMATION_SCHEMA_CATALOG_NAME = 13227, INFORMATION_SCHEMA, "information_schema_catalog_name", true => [
        ("catalog_name", NAME),
    ];
    INFO_ENABLED_ROLES = 13325, INFORMATION_SCHEMA, "enabled_roles", true => [
        ("role_name", NAME),
    ];
    INFO_CHARACTER_SETS = 13250, INFORMATION_SCHEMA, "character_sets", true => [
        ("character_set_catalog", NAME), ("character_set_schema", NAME), ("character_set_name", NAME),
        ("character_repertoire", NAME), ("form_of_use", NAME), ("default_collate_catalog", NAME),
        ("default_collate_schema", NAME), ("default_collate_name", NAME),
    ];
    INFO_COLLATIONS = 13265, INFORMATION_SCHEMA, "collations", true => [
        ("collation_catalog", NAME), ("collation_schema", NAME), ("collation_name", NAME), ("pad_attribute", VARCHAR),
    ];
    INFO_COLLATION_CHARACTER_SET_APPLICABILITY = 13270, INFORMATION_SCHEMA, "collation_character_set_applicability", true => [
        ("collation_catalog", NAME), ("collation_schema", NAME), ("collation_name", NAME),
        ("character_set_catalog", NAME), ("character_set_schema", NAME), ("character_set_name", NAME),
    ];
    INFO_COLUMN_PRIVILEGES = 13285, INFORMATION_SCHEMA, "column_privileges", true => [
        ("grantor", NAME), ("grantee", NAME), ("table_catalog", NAME), ("table_schema", NAME), ("table_name", NAME),
        ("column_name", NAME), ("privilege_type", VARCHAR), ("is_grantable", VARCHAR),
    ];
    INFO_TABLE_PRIVILEGES = 13416, INFORMATION_SCHEMA, "table_privileges", true => [
        ("grantor", NAME), ("grantee", NAME), ("table_catalog", NAME), ("table_schema", NAME), ("table_name", NAME),
        ("privilege_type", VARCHAR), ("is_grantable", VARCHAR), ("with_hierarchy", VARCHAR),
    ];
    INFO_ROLE_TABLE_GRANTS = 13421, INFORMATION_SCHEMA, "role_table_grants", true => [
        ("grantor", NAME), ("grantee", NAME), ("table_catalog", NAME), ("table_schema", NAME), ("table_name", NAME),
        ("privilege_type", VARCHAR), ("is_grantable", VARCHAR), ("with_hierarchy", VARCHAR),
    ];
    INFO_ROLE_COLUMN_GRANTS = 13344, INFORMATION_SCHEMA, "role_column_grants", true => [
        ("grantor", NAME), ("grantee", NAME), ("table_catalog", NAME), ("table_schema", NAME), ("table_name", NAME),
        ("column_name", NAME), ("privilege_type", VARCHAR), ("is_grantable", VARCHAR),
    ];
    INFO_COLUMN_UDT_USAGE = 13290, INFORMATION_SCHEMA, "column_udt_usage", true => [
        ("udt_catalog", NAME), ("udt_schema", NAME), ("udt_name", NAME), ("table_catalog", NAME),
        ("table_schema", NAME), ("table_name", NAME), ("column_name", NAME),
    ];
    INFO_CONSTRAINT_TABLE_USAGE = 13305, INFORMATION_SCHEMA, "constraint_table_usage", true => [
        ("table_catalog", NAME), ("table_schema", NAME), ("table_name", NAME), ("constraint_catalog", NAME),
        ("constraint_schema", NAME), ("constraint_name", NAME),
    ];
    INFO_ELEMENT_TYPES = 13493, INFORMATION_SCHEMA, "element_types", true => [
        ("object_catalog", NAME), ("object_schema", NAME), ("object_name", NAME), ("object_type", VARCHAR),
        ("collection_type_identifier", NAME), ("data_type", VARCHAR), ("character_maximum_length", INT4),
        ("character_octet_length", INT4), ("character_set_catalog", NAME), ("character_set_schema", NAME),
        ("character_set_name", NAME), ("collation_catalog", NAME), ("collation_schema", NAME), ("collation_name", NAME),
        ("numeric_precision", INT4), ("numeric_precision_radix", INT4), ("numeric_scale", INT4),
        ("datetime_precision", INT4), ("interval_type", VARCHAR), ("interval_precision", INT4),
        ("domain_default", VARCHAR), ("udt_catalog", NAME), ("udt_schema", NAME), ("udt_name", NAME),
        ("scope_catalog", NAME), ("scope_schema", NAME), ("scope_name", NAME), ("maximum_cardinality", INT4),
        ("dtd_identifier", NAME),
    ];
    INFO_TRIGGERED_COLUMNS = 13435, INFORMATION_SCHEMA, "triggered_update_columns", true => [
        ("trigger_catalog", NAME), ("trigger_schema", NAME), ("trigger_name", NAME), ("event_object_catalog", NAME),
        ("event_object_schema", NAME), ("event_object_table", NAME), ("event_object_column", NAME),
    ];
    INFO_TRIGGERS = 13440, INFORMATION_SCHEMA, "triggers", true => [
        ("trigger_catalog", NAME), ("trigger_schema", NAME), ("trigger_name", NAME), ("event_manipulation", VARCHAR),
        ("event_object_catalog", NAME), ("event_object_schema", NAME), ("event_object_table", NAME),
        ("action_order", INT4), ("action_condition", VARCHAR), ("action_statement", VARCHAR),
        ("action_orientation", VARCHAR), ("action_timing", VARCHAR), ("action_reference_old_table", NAME),
        ("action_reference_new_table", NAME), ("action_reference_old_row", NAME), ("action_reference_new_row", NAME),
        ("created", TIMESTAMPTZ),
    ];
    INFO_ROUTINES = 13377, INFORMATION_SCHEMA, "routines", true => [
        ("specific_catalog", NAME), ("specific_schema", NAME), ("specific_name", NAME), ("routine_catalog", NAME),
        ("routine_schema", NAME), ("routine_name", NAME), ("routine_type", VARCHAR), ("module_catalog", NAME),
        ("module_schema", NAME), ("module_name", NAME), ("udt_catalog", NAME), ("udt_schema", NAME), ("udt_name", NAME),
        ("data_type", VARCHAR), ("character_maximum_length", INT4), ("character_octet_length", INT4),
        ("character_set_catalog", NAME), ("character_set_schema", NAME), ("character_set_name", NAME),
        ("collation_catalog", NAME), ("collation_schema", NAME), ("collation_name", NAME), ("numeric_precision", INT4),
        ("numeric_precision_radix", INT4), ("numeric_scale", INT4), ("datetime_precision", INT4),
        ("interval_type", VARCHAR), ("interval_precision", INT4), ("type_udt_catalog", NAME), ("type_udt_schema", NAME),
        ("type_udt_name", NAME), ("scope_catalog", NAME), ("scope_schema", NAME), ("scope_name", NAME),
        ("maximum_cardinality", INT4), ("dtd_identifier", NAME), ("routine_body", VARCHAR),
        ("routine_definition", VARCHAR), ("external_name", VARCHAR), ("external_language", VARCHAR),
        ("parameter_style", VARCHAR), ("is_deterministic", VARCHAR), ("sql_data_access", VARCHAR),
        ("is_null_call", VARCHAR), ("sql_path", VARCHAR), ("schema_level_routine", VARCHAR),
        ("max_dynamic_result_sets", INT4), ("is_user_defined_cast", VARCHAR), ("is_implicitly_invocable", VARCHAR),
        ("security_type", VARCHAR), ("to_sql_specific_catalog", NAME), ("to_sql_specific_schema", NAME),
        ("to_sql_specific_name", NAME), ("as_locator", VARCHAR), ("created", TIMESTAMPTZ),
        ("last_altered", TIMESTAMPTZ), ("new_savepoint_level", VARCHAR), ("is_udt_dependent", VARCHAR),
        ("result_cast_from_data_type", VARCHAR), ("result_cast_as_locator", VARCHAR),
        ("result_cast_char_max_length", INT4), ("result_cast_char_octet_length", INT4),
        ("result_cast_char_set_catalog", NAME), ("result_cast_char_set_schema", NAME),
        ("result_cast_char_set_name", NAME), ("result_cast_collation_catalog", NAME),
        ("result_cast_collation_schema", NAME), ("result_cast_collation_name", NAME),
        ("result_cast_numeric_precision", INT4), ("result_cast_numeric_precision_radix", INT4),
        ("result_cast_numeric_scale", INT4), ("result_cast_datetime_precision", INT4),
        ("result_cast_interval_type", VARCHAR), ("result_cast_interval_precision", INT4),
        ("result_cast_type_udt_catalog", NAME), ("result_cast_type_udt_schema", NAME),
        ("result_cast_type_udt_name", NAME), ("result_cast_scope_catalog", NAME), ("result_cast_scope_schema", NAME),
        ("result_cast_scope_name", NAME), ("result_cast_maximum_cardinality", INT4),
        ("result_cast_dtd_identifier", NAME),
    ];
    INFO_PARAMETERS = 13334, INFORMATION_SCHEMA, "parameters", true => [
        ("specific_catalog", NAME), ("specific_schema", NAME), ("specific_name", NAME), ("ordinal_position", INT4),
        ("parameter_mode", VARCHAR), ("is_result", VARCHAR), ("as_locator", VARCHAR), ("parameter_name", NAME),
        ("data_type", VARCHAR), ("character_maximum_length", INT4), ("character_octet_length", INT4),
        ("character_set_catalog", NAME), ("character_set_schema", NAME), ("character_set_name", NAME),
        ("collation_catalog", NAME), ("collation_schema", NAME), ("collation_name", NAME), ("numeric_precision", INT4),
        ("numeric_precision_radix", INT4), ("numeric_scale", INT4), ("datetime_precision", INT4),
        ("interval_type", VARCHAR), ("interval_precision", INT4), ("udt_catalog", NAME), ("udt_schema", NAME),
        ("udt_name", NAME), ("scope_catalog", NAME), ("scope_schema", NAME), ("scope_name", NAME),
        ("maximum_cardinality", INT4), ("dtd_identifier", NAME), ("parameter_default", VARCHAR),
    ];
    INFO_VIEW_TABLE_USAGE = 13478, INFORMATION_SCHEMA, "view_table_usage", true => [
        ("view_catalog", NAME), ("view_schema", NAME), ("view_name", NAME), ("table_catalog", NAME),
        ("table_schema", NAME), ("table_name", NAME),
    ];
    INFO_VIEW_COLUMN_USAGE = 13468, INFORMATION_SCHEMA, "view_column_usage", true => [
        ("view_catalog", NAME), ("view_schema", NAME), ("view_name", NAME), ("table_catalog", NAME),
        ("table_schema", NAME), ("table_name", NAME), ("column_name", NAME),
    ];
    INFO_ROUTINE_PRIVILEGES = 13353, INFORMATION_SCHEMA, "routine_privileges", true => [
        ("grantor", NAME), ("grantee", NAME), ("specific_catalog", NAME), ("specific_schema", NAME),
        ("specific_name", NAME), ("routine_catalog", NAME), ("routine_schema", NAME), ("routine_name", NAME),
        ("privilege_type", VARCHAR), ("is_grantable", VARCHAR),
    ];
    INFO_ROLE_ROUTINE_GRANTS = 13358, INFORMATION_SCHEMA, "role_routine_grants", true => [
        ("grantor", NAME), ("grantee", NAME), ("specific_catalog", NAME), ("specific_schema", NAME),
        ("specific_name", NAME), ("routine_catalog", NAME), ("routine_schema", NAME), ("routine_name", NAME),
        ("privilege_type", VARCHAR), ("is_grantable", VARCHAR),
    ];
}
