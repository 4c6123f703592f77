//! The released public items of `cairn-config`.

items! {
    cairn_config {
        Assignment AuthMethod COPIES_MAX Config ConfigError Durability LogDevice PeerTls Priority SettingCheck Tier
        TlsFiles TraceFormat Validation WEIGHT_MAX checked_name default_yaml parse_yaml
    }
}

methods! {
    cairn_config::Config {
        defaults founds_cluster has_arbiters_in is_arbiter opens_files peer_address wants_cluster weight_of
    }
}
