//! Recovery of a replica: restores the group from the WAL and replays its committed entries into the shard.

use cairn_base::LogIndex;
use cairn_base::seam::Rng;
use cairn_raft::{Base, Payload, RecordKind, Restored, Restoring};
use cairn_storage::{Log, LogHome, Registered, kept_by_any};
use cairn_txn::Shard;
use cairn_wal::{OpenError, Record, Recovery, Resume, Wal, WalError};

/// Recovery of a replica failed.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The WAL could not be opened, or a record could not be applied.
    #[error("{0}")]
    Open(#[from] OpenError),
    /// The WAL could not be written.
    #[error("{0}")]
    Write(#[from] WalError),
    /// The WAL does not contain a valid Raft log.
    #[error("{0}")]
    Group(#[from] cairn_raft::RestoreError),
    /// The WAL has lost synced records. Other members rely on the votes and acknowledged entries in them.
    #[error(
        "the log ends at record {}, but was synced up to record {}: start with an empty data directory to join \
         the cluster as a new instance",
        last.0, synced.0
    )]
    LostTail {
        /// The last record in the WAL.
        last: LogIndex,
        /// The last record known to have been synced.
        synced: LogIndex,
    },
    /// The shard rejected a record.
    #[error("{0}")]
    Replay(#[from] cairn_txn::ReplayError),
}

/// A summary of a replica's recovery.
#[derive(Debug)]
pub struct Replayed {
    /// The WAL records that were read, and the incomplete tail that was truncated.
    pub wal: Recovery,
    /// Committed transactions that were newer than the last checkpoint.
    pub transactions: u64,
    /// Entries at the end of the log that are not known to be committed. The leader decides their outcome.
    pub undecided: u64,
}

/// Reads the WAL, replays the committed entries that the shard lacks, and opens the WAL for writing. `image` is the
/// base of a snapshot that was just installed in the engines, and is appended to the WAL. Returns `None` if this
/// instance has no Raft log yet.
pub fn restore(
    home: LogHome,
    group: u16,
    rng: &mut dyn Rng,
    log: &Log,
    shard: &mut Shard,
    engines: &[Registered],
    image: Option<&Base>,
) -> Result<Option<Restored>, RestoreError> {
    restore_with_report(home, group, rng, log, shard, engines, image).map(|(restored, _)| restored)
}

/// Like [`restore`], and also returns what was replayed.
pub fn restore_with_report(
    home: LogHome,
    group: u16,
    rng: &mut dyn Rng,
    log: &Log,
    shard: &mut Shard,
    engines: &[Registered],
    image: Option<&Base>,
) -> Result<(Option<Restored>, Replayed), RestoreError> {
    let mut transactions = 0;
    let mut restoring = Restoring::new(shard.durable_point().index.0);
    let resume = Resume { from: home.noted.from, floor: LogIndex::ZERO };
    let mut take = |record: Record<'_>| -> Result<(), cairn_wal::ReplayError> {
        let kind = RecordKind::from_number(record.kind).ok_or("unknown record kind")?;
        restoring.take(kind, record.index.into(), record.payload)?;
        transactions += replay(&mut restoring, shard, engines)?;
        Ok(())
    };
    let opened = Wal::open_on(home.place, home.options, home.device, rng, resume, &mut take, &mut |_| {})?;
    let (mut wal, last) = (opened.wal, opened.recovery.last);
    if last < home.noted.synced {
        return Err(RestoreError::LostTail { last, synced: home.noted.synced });
    }
    if let Some(image) = image {
        let mut payload = Vec::new();
        image.put(&mut payload);
        let index = wal.next_index();
        wal.append(Record { kind: RecordKind::Base as u8, group, index, payload: &payload })?;
        wal.sync()?;
        restoring.take(RecordKind::Base, index.into(), &payload)?;
    }
    // Whatever an engine has persisted is committed, and the shard must catch up with it, or readers would use a
    // snapshot older than the engine's rows. This must wait for the end of the WAL, because earlier entries may have
    // been replaced.
    restoring.is_committed(kept_by_any(engines).index.0);
    transactions += replay(&mut restoring, shard, engines)?;
    let (last_entry, _, committed) = restoring.end();
    if engines.is_empty() {
        // An arbiter has no checkpoint, so the start of its log represents all earlier entries.
        shard.durable(LogIndex(committed));
    }
    log.set(wal);
    let replayed = Replayed { wal: opened.recovery, transactions, undecided: last_entry - committed };
    Ok((restoring.has_history().then(|| restoring.finish()), replayed))
}

/// Applies the entries that are known to be committed. Returns the number of transactions among them.
fn replay(restoring: &mut Restoring, shard: &mut Shard, engines: &[Registered]) -> Result<u64, cairn_txn::ReplayError> {
    let mut transactions = 0;
    while let Some(entry) = restoring.next_committed() {
        let index = LogIndex(entry.index);
        match entry.payload {
            // An arbiter's log may start in the middle of a large batch.
            Payload::Commit(batch) if !engines.is_empty() => {
                shard.replay(&batch, index)?;
                transactions += 1;
            }
            Payload::Commit(_) | Payload::Own => shard.durable(index),
            Payload::Part => {}
        }
    }
    Ok(transactions)
}
