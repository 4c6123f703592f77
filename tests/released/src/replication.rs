//! The released public items of `cairn-replication`.

items! {
    cairn_replication {
        Base Entry Group GroupStatus HistoryEnd HistoryPiece HistoryReader Journal Member Members Message MessageType
        NotLeader Payload Progress RecordKind RestoreError Restored Restoring Role Settings StepDown Turn
    }
    cairn_replication::codec {
        Malformed RaftEntry RaftMessage Reader is_append is_heartbeat is_heartbeat_response is_of_leader put_entry
        put_message put_numbers put_sized take_entry take_message
    }
    cairn_replication::governor {
        Candidate Presence Step next_step
    }
}

methods! {
    cairn_replication::Base {
        found put take
    }
    cairn_replication::Group {
        add answered applied base_for_arbiter base_for_image can_spare describe expel extend_hold forget_shared govern
        hand_over history_behind hold_for id is_arbiter is_changing is_leader is_stuck lacks leader leads_in lease_until
        members needed_from open persisted progress promote propose ripe role shared start_new_term status step
        successor take_step_down tick transfer_leadership want welcomes
    }
    cairn_replication::HistoryEnd {
        of_piece
    }
    cairn_replication::HistoryReader {
        read
    }
    cairn_replication::Member {
        put take
    }
    cairn_replication::Members {
        copies describe get is_arbiter is_expelled named next_id want
    }
    cairn_replication::RecordKind {
        from_number
    }
    cairn_replication::Restoring {
        alone end finish has_history is_committed members new newest next_committed take vote
    }
    cairn_replication::codec::Reader {
        bytes end is_empty new numbers sized text u32 u64 u8
    }
}
