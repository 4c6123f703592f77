//! The released public items of `cairn-txn`.

items! {
    cairn_txn {
        Access AheadDraft Applier BackwardValidator BlindValidator Blocks Change Commit CommitLog CommitLogError
        Conflict Decision Direction Draft Encoded Engine EngineCode EngineError EngineStats Engines Entry Event
        ExportedSnapshot Feed Foreign Frozen Going Isolation KeyRange LaidBy Lock LockMode LogIndex Look NoApplier
        Persisted PrepareDraft PreparedAt Proposal Read ReadLog ReadTask ReplayError RestoreError Rewritten
        RowsOnlyValidator SavepointId SeenLock SeenLocks Shard ShardConfig ShardStats Sight SnapshotView SpaceId
        SpaceOptions Ticket Tide Timestamp Trail Txn TxnCursor TxnError TxnId Unfinished Validator ViewCursor Wait
        WaitEdge Window WriteMark Written
    }
    cairn_txn::bounds {
        OwnedRange
    }
    cairn_txn::record {
        ApplyError FORMAT_VERSION HEADER_BYTES Ops RecordError RecordView Reference apply encode
    }
}

methods! {
    cairn_txn::AheadDraft {
        encode
    }
    cairn_txn::Draft {
        encode
    }
    cairn_txn::Encoded {
        lay_by record
    }
    cairn_txn::Engines {
        get
    }
    cairn_txn::ExportedSnapshot {
        newest
    }
    cairn_txn::Feed {
        since
    }
    cairn_txn::Foreign {
        read
    }
    cairn_txn::LockMode {
        ALL conflicts
    }
    cairn_txn::PrepareDraft {
        encode into_part is_large
    }
    cairn_txn::ReadLog {
        is_tracking
    }
    cairn_txn::ReadTask {
        ROWS_AHEAD run space with_rows_max
    }
    cairn_txn::Shard {
        abort absorb acknowledge applied backlog batch_bytes_max begin begin_after begin_part begin_statement blockers
        cancel_wait check_disk checkpoint_point commit commit_encoded constraint_get constraint_scan create_space decide
        delete delete_covered draft_ahead draft_prepare drop_space durable durable_point engines finish_recovery follow
        frozen get get_committed get_locked get_seen go_ahead go_on guard import_snapshot is_applied is_away
        keep_progress last_undecided_key leave_snapshot_open lock lock_constraint lock_held may_write may_write_key new
        newest newest_index next_deadline no_events pin poisoned prefetch prefetch_keys prepare prepared_txn put
        put_covered put_fresh read_committed release release_some rename_spaces renew_snapshot replay restart_statement
        restore_prepared resume_statement rollback_to savepoint scan scan_locked see_all_of see_newest set_mode
        settle_statement share stand_at stats take_events take_followed take_unfinished take_writes tick to_go_ahead
        trail undecided unpin waits_in watermark would_wait writers
    }
    cairn_txn::SnapshotView {
        ask_for_feed at depends_on feed get is_own read_log rows_about scan with_own_writes_of
    }
    cairn_txn::Tide {
        done look new open shut still
    }
    cairn_txn::Txn {
        access ahead ahead_index ahead_note created exported forbid_writes has_reads has_savepoints has_started
        has_writes id is_ahead isolation keep_snapshot newest_read set_lock_timeout snapshot waits_for write_bytes
        write_mark
    }
    cairn_txn::TxnCursor {
        next
    }
    cairn_txn::TxnError {
        fate sqlstate wants_restart
    }
    cairn_txn::Unfinished {
        into_txn
    }
    cairn_txn::ViewCursor {
        next
    }
    cairn_txn::Window {
        change is_empty len
    }
    cairn_txn::bounds::OwnedRange {
        as_range copy
    }
    cairn_txn::record::RecordView {
        at is_empty len ops parse
    }
    cairn_txn::record::Reference {
        complete parse
    }
}
