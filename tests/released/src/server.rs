//! The released public items of `cairn`.

items! {
    cairn {
        EnginePlace Registration main
    }
}
