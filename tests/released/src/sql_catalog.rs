//! The released public items of `cairn-sql-catalog`.

items! {
    cairn_sql_catalog {
        Catalog CatalogError Edit Oid Temporary has_row_type
    }
    cairn_sql_catalog::access {
        AccessPolicy AccessRecord AccessRule FirstRolePassword InheritedRules Policies
    }
    cairn_sql_catalog::check_text {
        renamed uses
    }
    cairn_sql_catalog::collation {
        Collation DEFAULT
    }
    cairn_sql_catalog::comment {
        Subject
    }
    cairn_sql_catalog::comment::class {
        COLLATION CONSTRAINT DATABASE DEFAULT EXTENSION FUNCTION LARGE_OBJECT OPERATOR RELATION ROLE RULE SCHEMA
        STATISTICS TABLESPACE TRIGGER TYPE
    }
    cairn_sql_catalog::copied {
        Copied
    }
    cairn_sql_catalog::decided {
        all forget name note rename
    }
    cairn_sql_catalog::edit {
        Edit Moved fresh_spaces lock new_spaces
    }
    cairn_sql_catalog::error {
        CatalogError
    }
    cairn_sql_catalog::extension {
        AVAILABLE Available Extension available
    }
    cairn_sql_catalog::functions {
        FOR_SUPERUSERS Facts OWNER call constraint_by_name function_schema index_key_text reg_in reg_out
    }
    cairn_sql_catalog::functions::size {
        Size SizesThere tells_sizes
    }
    cairn_sql_catalog::functions::stored_text {
        extension_tag
    }
    cairn_sql_catalog::large_objects {
        new_number provide
    }
    cairn_sql_catalog::load {
        bootstrap load load_from
    }
    cairn_sql_catalog::name_list {
        names
    }
    cairn_sql_catalog::notes {
        ColumnNotes ReplicaIdentity Statistics
    }
    cairn_sql_catalog::operator_class {
        CLASSES OperatorClass all default_of family_name named
    }
    cairn_sql_catalog::outline {
        Changes FirstValue Outline
    }
    cairn_sql_catalog::prepared {
        AdvisoryLock PreparedTransaction place restore
    }
    cairn_sql_catalog::replica_sets {
        Applicant NamedTier Place Release ReplicaSet SetInstance place place_replacing put_tier read read_tiers
        read_tiers_without_rows release set_keeps_rows take_back write
    }
    cairn_sql_catalog::rights {
        Grant Kind OnNew PassedOn Privileges Rights acl_items
    }
    cairn_sql_catalog::role {
        CHECKPOINT DATABASE_OWNER Identity MONITOR Membership READ_ALL_DATA READ_ALL_STATS READ_SERVER_FILES Role
        SIGNAL_BACKEND WRITE_ALL_DATA WRITE_SERVER_FILES predefined
    }
    cairn_sql_catalog::routine {
        Language Parameter Routine
    }
    cairn_sql_catalog::schema {
        Check Column Deferral Distribution ForeignAction ForeignKey Identity Index IndexColumn IndexExpression IndexKey
        Materialized Method Oid OnCommit Relation Schema Sequence SystemRelation SystemRows Table TableKey TableKind
        View ViewRead ViewSource
    }
    cairn_sql_catalog::sequence {
        Exhausted Position Sequences
    }
    cairn_sql_catalog::shared {
        Copied Database Defaults FIRST_DATABASE Home Shared ctype_name
    }
    cairn_sql_catalog::spaces {
        COUNTERS DDL_LOCK_KEY FIRST_USER_SPACE OBJECTS SEQUENCES SYSTEM_ENGINE engine_options locked_table
        table_lock_key
    }
    cairn_sql_catalog::spread {
        BUCKETS LISTS Moving Shares Spread can_spread_by holds_apart is_apart
    }
    cairn_sql_catalog::system {
        DatabaseNow database_names is_unsupported relations visible_rows
    }
    cairn_sql_catalog::system::activity {
        ACTIVITY Activity CURSORS CursorNow GSS HIDDEN_QUERY HeldLock LOCKS Locked PROGRESS STATEMENTS TLS gss inet
        is_own_transaction_lock progress show_lock_wait shows_sessions statement tls
    }
    cairn_sql_catalog::system::cluster {
        ASKED ClusterNow Holdings INSTANCES InstanceNow MoveState PREPARED RAFT REPLICASETS REPLICATION Rebalancing
        SHARES TableMove rows_stored shares
    }
    cairn_sql_catalog::system::session {
        SETTINGS Setting TIME_ZONES time_zones
    }
    cairn_sql_catalog::temporary {
        Temporary draft_ahead remove sweep sweep_sequences
    }
    cairn_sql_catalog::trigger {
        Event Events Trigger
    }
}

methods! {
    cairn_sql_catalog::Catalog {
        add_temporary_schema collation collation_named collation_text comment extension extension_schema has_extension
        has_named_type has_rows_on held held_on_database holder_of holds internal_type_name keys_to_triggers may
        needs_relation only owned_sequences owner owner_of_statistics owns put_table relation relation_by_oid
        renew_version resolve rewritten_by_ddl_at rights routine schema schema_by_oid sequence settle_labels shown_text
        stamp_rewrites statistics_named table tables_using tables_with_types take_temporary trigger type_by_name
        type_name type_schema user_type view with_all_names with_relation with_schema with_system_relations
        with_temporary with_type with_type_names without_routines
    }
    cairn_sql_catalog::Edit {
        comment drop_space forget_defaults into_catalog mark_rebalanced mark_rewritten move_table new new_oid new_space
        put_collation put_extension put_rights put_routine put_schema put_sequence put_table put_type put_view remove
        remove_collation remove_extension remove_routine remove_schema remove_type
    }
    cairn_sql_catalog::Oid {
        FIRST_USER INFORMATION_SCHEMA PG_CATALOG PUBLIC is_temporary_schema temporary_schema
    }
    cairn_sql_catalog::access::AccessRule {
        update
    }
    cairn_sql_catalog::edit::Moved {
        apply new_space
    }
    cairn_sql_catalog::functions::Facts {
        role_name role_named
    }
    cairn_sql_catalog::notes::ColumnNotes {
        is_empty
    }
    cairn_sql_catalog::notes::ReplicaIdentity {
        is_default letter
    }
    cairn_sql_catalog::notes::Statistics {
        shown_columns uses with_column_renamed
    }
    cairn_sql_catalog::operator_class::OperatorClass {
        extension takes
    }
    cairn_sql_catalog::outline::Outline {
        changes_since completion create extensions_and_collations make_type name provide_schema type_name types_lacking
        types_new_since
    }
    cairn_sql_catalog::prepared::PreparedTransaction {
        to_bytes
    }
    cairn_sql_catalog::replica_sets::ReplicaSet {
        addresses is_awaited is_complete name
    }
    cairn_sql_catalog::rights::Privileges {
        CONNECT CREATE DELETE EXECUTE INSERT NONE REFERENCES SELECT TEMPORARY TRIGGER TRUNCATE UPDATE USAGE and is_empty
        named within without
    }
    cairn_sql_catalog::rights::Rights {
        all_grants grant hand_over names revoke subject
    }
    cairn_sql_catalog::role::Role {
        named oid
    }
    cairn_sql_catalog::routine::Language {
        name oid
    }
    cairn_sql_catalog::routine::Parameter {
        is_input is_output
    }
    cairn_sql_catalog::schema::Column {
        declared draws value
    }
    cairn_sql_catalog::schema::Deferral {
        is_deferrable
    }
    cairn_sql_catalog::schema::Index {
        column_names has_constants has_entries is_exclusion is_exclusive is_total key plain_columns uses
        with_column_renamed
    }
    cairn_sql_catalog::schema::IndexColumn {
        ascending column name operator_class own_collation ty
    }
    cairn_sql_catalog::schema::Method {
        ALL extension has_entries name named oid
    }
    cairn_sql_catalog::schema::Relation {
        identity
    }
    cairn_sql_catalog::schema::Sequence {
        rows_name
    }
    cairn_sql_catalog::schema::Table {
        calls_triggers column has_foreign_keys has_triggers index is_on is_temporary layout_of materialized primary_key
        row_type
    }
    cairn_sql_catalog::schema::View {
        default_of reads
    }
    cairn_sql_catalog::sequence::Sequences {
        copy counts flush forget has_unsaved load next position reserve_anew set take_back
    }
    cairn_sql_catalog::shared::Database {
        home named oid
    }
    cairn_sql_catalog::shared::Shared {
        create create_role database defaults_of identity is_superuser load name_of_first owner_of put_role remove
        remove_role role role_by_oid roles_of set_defaults
    }
    cairn_sql_catalog::spread::Shares {
        behind cluster new sizes toward without
    }
    cairn_sql_catalog::spread::Spread {
        at_rest cluster
    }
    cairn_sql_catalog::system::activity::Activity {
        restricted_row row
    }
    cairn_sql_catalog::system::activity::CursorNow {
        row
    }
    cairn_sql_catalog::system::activity::HeldLock {
        row
    }
    cairn_sql_catalog::system::cluster::ClusterNow {
        rows
    }
    cairn_sql_catalog::system::cluster::MoveState {
        name
    }
    cairn_sql_catalog::system::cluster::TableMove {
        percent state
    }
    cairn_sql_catalog::system::session::Setting {
        row
    }
    cairn_sql_catalog::trigger::Event {
        ALL word
    }
    cairn_sql_catalog::trigger::Events {
        has
    }
    cairn_sql_catalog::trigger::Trigger {
        bits fires level oid timing uses with_column_renamed
    }
}
