//! The released public items of `cairn-vinyl`.

items! {
    cairn_vinyl {
        Compression ReadCounters VINYL_CODE Vinyl VinylConfig bare_options
    }
}

methods! {
    cairn_vinyl::Vinyl {
        open read_counters
    }
    cairn_vinyl::VinylConfig {
        check
    }
}
