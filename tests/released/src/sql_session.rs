//! The released public items of `cairn-sql-session`.

items! {
    cairn_sql_session {
        AccessPolicy AccessRule Applicant CancelFlag CatalogError Cell Client ClusterNow Columns ConnectInfo Copied
        CopyInput Core CoreConfig EngineEntry Failure FarTier Fared FirstRolePassword Format Formats Holdings
        InheritedRules InstanceNow LONG_BYTES Line LocalFuture Look Luggage Mark Marker NoReaders Notification Origin
        Outlook Place Policies Proof Rebalancing Release ReplicaSet RowView Services Session SetInstance Severity Tag
        Termination from_postgres_micros to_postgres_micros
    }
    cairn_sql_session::settings {
        Decoded Definition Executor Kind Settings SettingsMark definition definitions parse_duration_ms
    }
}

methods! {
    cairn_sql_session::CancelFlag {
        end_session error is_raised raise raised terminate
    }
    cairn_sql_session::Core {
        answers balance_tiers began_errand can_do_without check_trusted_user copies_of_tier describe_tier give_up
        has_failed has_far_tiers holdings is_used keeps_for monotonic_nanos name_for_others notes_on_tiers open
        open_copy open_host place_instance place_instance_replacing rebalancing refresh release_instance replica_sets
        settle settle_tiers share stand_at take_back_instance tell_later tier_names verifier weigh_set
    }
    cairn_sql_session::Formats {
        count of
    }
    cairn_sql_session::Marker {
        mark new
    }
    cairn_sql_session::Session {
        bind_long close close_portal close_statement deny_files describe_portal describe_statement encoding fared
        has_word idle in_block is_failed keepalive mail_comes min_messages named_error open pack parse parse_at_once
        parse_long proof reads_in_a_row reported_settings return_home show_newest statement_failed take_mail take_news
        unpack
    }
    cairn_sql_session::Severity {
        as_str
    }
    cairn_sql_session::Tag {
        parts rows with_rows words
    }
    cairn_sql_session::Termination {
        error
    }
    cairn_sql_session::settings::Definition {
        check writable
    }
    cairn_sql_session::settings::Settings {
        all decoded end_transaction eval_mut get mark new reset_all rollback_to set set_default
    }
}
