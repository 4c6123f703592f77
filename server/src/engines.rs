//! The research engines that Cargo features add to the server.

use cairn_node::Registration;

/// The engines whose features are enabled.
pub(crate) const OPTIONAL: &[Registration] = &[
    #[cfg(feature = "redb-engine")]
    Registration {
        name: "redb",
        code: cairn_redb::REDB_CODE,
        open: |location| Ok(std::sync::Arc::new(cairn_redb::Redb::open(&location.directory)?)),
    },
    #[cfg(feature = "congee-engine")]
    Registration {
        name: "congee",
        code: cairn_congee::CONGEE_CODE,
        open: |location| Ok(std::sync::Arc::new(cairn_congee::Congee::open(&location.directory)?)),
    },
];
