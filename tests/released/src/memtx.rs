//! The released public items of `cairn-memtx`.

items! {
    cairn_memtx {
        MEMTX_CODE Memtx MemtxConfig
    }
}

methods! {
    cairn_memtx::Memtx {
        open
    }
    cairn_memtx::MemtxConfig {
        MEMORY_BYTES_MIN
    }
}
