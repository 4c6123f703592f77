//! The released public items of `cairn-core`.

items! {
    cairn_core {
        ApplyError Change Committed GroupJournal Large Leadership Proposals Replayed RestoreError Role Stage restore
        restore_with_report
    }
}

methods! {
    cairn_core::Committed {
        add applied behind is_done
    }
    cairn_core::Large {
        read
    }
    cairn_core::Leadership {
        give_up may_answer next
    }
}
