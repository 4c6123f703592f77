//! The released public items of `cairn-storage`.

items! {
    cairn_storage {
        Checkpoint CheckpointError CommitDelay DataDir DataDirError Done LargeRecords Layout Log LogAdapter LogHome
        LogNote Noted RecoverError Registered Written kept_by_all kept_by_any open_shard recover
    }
}

methods! {
    cairn_storage::Checkpoint {
        begin write
    }
    cairn_storage::CommitDelay {
        ends_soon gathered holds new set_patient written
    }
    cairn_storage::DataDir {
        cluster_log join_cluster log memtx open shard vinyl
    }
    cairn_storage::LargeRecords {
        lay_by
    }
    cairn_storage::Log {
        appended checkpointed is_behind kick large set since_checkpoint turn
    }
    cairn_storage::LogAdapter {
        new
    }
    cairn_storage::LogNote {
        check of of_cluster write
    }
    cairn_storage::Written {
        covered end
    }
}
