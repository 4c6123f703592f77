//! Crash recovery: replays the log into the engines that lack its records.

use cairn_base::seam::Rng;
use cairn_txn::Shard;
use cairn_txn::record::Reference;
use cairn_wal::device::ChosenDevice;
use cairn_wal::{Durability, OpenError, Options, Place, Progress, Record, Recovery, Resume, Wal};

use crate::engine::{Registered, kept_by_all, kept_by_any};
use crate::log::Log;
use crate::{LargeRecords, Noted};

/// The location and configuration of the log.
#[derive(Debug)]
pub struct LogHome {
    /// Disk and directory.
    pub place: Place,
    /// Settings.
    pub options: Options,
    /// The write device. `None` selects it by `options`.
    pub device: Option<ChosenDevice>,
    /// The contents of the log marker file.
    pub noted: Noted,
}

/// Recovery failed.
#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    /// The log could not be opened, or a record could not be applied.
    #[error("cannot recover: {0}")]
    Log(#[from] OpenError),
    /// The log and the engines are inconsistent.
    #[error("cannot recover: {0}")]
    Replay(#[from] cairn_txn::ReplayError),
}

/// Replays the records that the engines lack and opens the log for writing. `rng` generates the id of a new log.
pub fn recover(
    home: LogHome,
    rng: &mut dyn Rng,
    engines: &[Registered],
    shard: &mut Shard,
    log: &Log,
    progress: &mut dyn FnMut(Progress),
) -> Result<Recovery, RecoverError> {
    let floor = kept_by_any(engines).index.max(home.noted.synced);
    let resume = Resume { from: kept_by_all(engines).index.next(), floor };
    let large = LargeRecords::of(&home.place);
    let writes = home.options.durability != Durability::None;
    let mut replay = |record: Record<'_>| -> Result<(), cairn_wal::ReplayError> {
        match Reference::parse(record.payload) {
            None => shard.replay(record.payload, record.index)?,
            Some(reference) => shard.replay(&large.read(&reference, record.index)?, record.index)?,
        }
        Ok(())
    };
    let opened = Wal::open_on(home.place, home.options, home.device, rng, resume, &mut replay, progress)?;
    shard.finish_recovery()?;
    if writes {
        large.settle();
        log.set_large(large);
    }
    log.set(opened.wal);
    Ok(opened.recovery)
}
