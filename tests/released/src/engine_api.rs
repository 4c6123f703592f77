//! The released public items of `cairn-engine-api`.

items! {
    cairn_engine_api {
        Admission Admit Capabilities Cursor Direction Engine EngineCode EngineError EngineStats Entry KeyRange LogIndex
        Op Persisted ResidentRead SpaceId SpaceOptions Stamp Timestamp
    }
}

methods! {
    cairn_engine_api::KeyRange {
        ALL contains from
    }
    cairn_engine_api::Op {
        space
    }
}
