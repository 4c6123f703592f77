//! The released public items of `cairn-redb`.

items! {
    cairn_redb {
        REDB_CODE Redb
    }
}

methods! {
    cairn_redb::Redb {
        open
    }
}
