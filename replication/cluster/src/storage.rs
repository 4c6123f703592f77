//! Operations on the WAL and the engines while no shard owns them.

use cairn_config::{self as config, Config};
use cairn_engine_api::{Persisted, Stamp};
use cairn_storage::Registered;
use cairn_txn::record;
use cairn_wal::{DeviceKind, Durability, Options};

use crate::Error;

/// Returns the WAL options for a configuration.
pub fn wal_options(config: &Config) -> Options {
    Options {
        segment_bytes: config.log_segment_bytes,
        // All segments that a checkpoint frees are recycled, so no new segment has to be zero-filled under load.
        spare_segments_max: usize::try_from(config.checkpoint_log_bytes / config.log_segment_bytes)
            .unwrap_or(usize::MAX),
        durability: match config.durability {
            config::Durability::Sync => Durability::Sync,
            config::Durability::Os => Durability::Os,
            config::Durability::None => Durability::None,
        },
        device: match config.log_device {
            config::LogDevice::Auto => DeviceKind::Auto,
            config::LogDevice::Uring => DeviceKind::Uring,
            config::LogDevice::Portable => DeviceKind::Portable,
        },
        ..Options::default()
    }
}

/// Applies a commit record directly to the engines. Each engine applies the operations on its own spaces.
pub fn apply_to_all(engines: &[Registered], bytes: &[u8], stamp: Stamp) -> Result<(), Error> {
    for registered in engines {
        let applied = record::apply(registered.engine.as_ref(), registered.code, bytes, stamp);
        applied.map_err(|error| Error::failed(format!("engine {} cannot apply a commit", registered.name), error))?;
    }
    Ok(())
}

/// Checkpoints all engines at commit `last`.
pub fn checkpoint_all(engines: &[Registered], last: Persisted) -> Result<(), Error> {
    for registered in engines {
        let written = registered.engine.checkpoint(last, &|_| {});
        written
            .map_err(|error| Error::failed(format!("engine {} cannot write a checkpoint", registered.name), error))?;
    }
    Ok(())
}
