//! Raft snapshots: all rows as of one commit, for a member that is too far behind the log and for backups.
//!
//! The leader scans every space at an MVCC snapshot on a background thread, and sends a header, batches of rows and an
//! end frame. It continues to serve clients, and retains the later log entries for the receiver. The receiver loads the
//! rows into new engines in a separate directory, checkpoints them and seals the directory. The next start installs it.

use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::{Duration, Instant};

use cairn_engine_api::{Op, Persisted, Stamp};
use cairn_raft::Base;
use cairn_sql_session::{SYSTEM_ENGINE, stores_tables};
use cairn_sql_wire::TcpTransport;
use cairn_storage::Registered;
use cairn_txn::{
    Access, Direction, EngineError, Isolation, KeyRange, LogIndex, SnapshotView, SpaceId, SpaceOptions, Timestamp, Txn,
    record,
};
use tokio::sync::mpsc;

use crate::Error;
use crate::directory::seal_snapshot;
use crate::frames::{self, Kind};
use crate::os::lower_thread_priority;
use crate::replica::{Replica, SNAPSHOT_TICKS};
use crate::snapshot_history::{self, SnapshotHistory};
use crate::storage::{apply_to_all, checkpoint_all};

/// Approximate size of a batch of rows.
pub(crate) const BATCH_BYTES: usize = 1 << 20;
/// Capacity of the queue between the connection and the scanning or loading thread, in batches.
const BATCHES_MAX: usize = 4;
/// The longest pause between two batches.
const PAUSE_MAX: Duration = Duration::from_millis(150);
/// Ticks for which the leader retains the entries after an archiver's base backup: ten minutes.
const ARCHIVER_TICKS: usize = 6_000;
/// A transfer is aborted when the receiver accepts nothing for this long: its snapshot blocks garbage collection.
const STALL_MAX: Duration = Duration::from_secs(120);
/// Interval of polling for the appliers, and for room in the queue.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The MVCC snapshot from which rows are sent.
struct Source {
    /// The number of the shard that owns `txn`.
    shard: u64,
    txn: Txn,
    view: SnapshotView,
    at: Persisted,
    spaces: Vec<(SpaceId, SpaceOptions)>,
}

/// Sends a snapshot to a member. That for an arbiter has no rows. After an error the receiver must ask again.
pub(crate) async fn send(
    replica: &Rc<Replica>,
    member: u64,
    with_history: bool,
    stream: &mut TcpTransport,
) -> Result<(), Error> {
    // Backups and archivers have no member ID, so each gets a random one outside the range of members.
    let (is_backup, member) = (member == 0, if member == 0 { rand::random::<u64>() | 1 << 63 } else { member });
    if replica.group().members().is_arbiter(member) {
        let base = replica.base_for_arbiter(member).ok_or_else(|| {
            Error::Snapshot("an arbiter can start only when all voting replicas are online".to_owned())
        })?;
        send_base(stream, Timestamp::ZERO, &base).await?;
        return frames::write(stream, Kind::End, &[]).await.map_err(Error::from);
    }
    let source = take_snapshot(replica).await?;
    let sent = send_rows(replica, member, &source, with_history, stream).await;
    let ticks = match sent {
        Ok(()) if is_backup => ARCHIVER_TICKS,
        Ok(()) => SNAPSHOT_TICKS,
        Err(_) => 0,
    };
    replica.group_mut().hold_for(member, ticks);
    // The transaction does not exist in a shard that has replaced its own.
    if check_shard(replica, source.shard).is_ok() {
        replica.with_shard(|shard| shard.abort(source.txn));
    }
    sent
}

async fn take_snapshot(replica: &Rc<Replica>) -> Result<Source, Error> {
    let shard = replica.shard_number();
    // Spaces are listed now and again after the appliers have caught up. The union contains every space of the
    // snapshot.
    let mut spaces = spaces(replica.engines())?;
    let frozen = replica.with_shard(|shard| {
        let at = shard.durable_point();
        let mut txn = shard.begin(Isolation::RepeatableRead, Access::ReadOnly)?;
        shard.begin_statement(&mut txn)?;
        let ids: Vec<SpaceId> = spaces.iter().map(|(space, _)| *space).collect();
        let frozen = shard.frozen(&txn, &ids)?;
        Ok::<_, cairn_txn::TxnError>((at, txn, frozen))
    });
    let (at, txn, frozen) = frozen.ok_or(Error::RoleChanged)??;
    while check_shard(replica, shard)?
        && !replica.with_shard(|shard| shard.is_applied(frozen.ready.max(at.index))).ok_or(Error::RoleChanged)?
    {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    for space in self::spaces(replica.engines())? {
        if !spaces.iter().any(|(known, _)| *known == space.0) {
            spaces.push(space);
        }
    }
    Ok(Source { shard, txn, view: frozen.view, at, spaces })
}

/// Fails unless the shard with this number is still working. Only then does it protect its snapshots from garbage
/// collection.
fn check_shard(replica: &Rc<Replica>, shard: u64) -> Result<bool, Error> {
    let poisoned = replica.with_shard(|shard| shard.poisoned().is_some()).ok_or(Error::RoleChanged)?;
    if poisoned || shard != replica.shard_number() { Err(Error::RoleChanged) } else { Ok(true) }
}

/// Lists the spaces of all engines. An engine that cannot list its spaces must have no tables.
pub fn spaces(engines: &[Registered]) -> Result<Vec<(SpaceId, SpaceOptions)>, Error> {
    let mut all = Vec::new();
    let system = engines.iter().find(|registered| registered.code == SYSTEM_ENGINE);
    for Registered { name, code, engine } in engines {
        match (engine.spaces(), system) {
            (Some(spaces), _) => all.extend(spaces),
            (None, Some(system)) if !stores_tables(&*system.engine, *code, &**engine)? => {}
            (None, _) => {
                return Err(Error::Snapshot(format!(
                    "engine {name} has tables, but does not implement Engine::spaces"
                )));
            }
        }
    }
    Ok(all)
}

async fn send_rows(
    replica: &Rc<Replica>,
    member: u64,
    source: &Source,
    with_history: bool,
    stream: &mut TcpTransport,
) -> Result<(), Error> {
    let base = replica
        .base_for_image(member, source.at.index.0)
        .ok_or_else(|| Error::Snapshot("the membership changed during the snapshot".to_owned()))?;
    send_base(stream, source.at.at, &base).await?;
    let (view, spaces) = (source.view.clone(), source.spaces.clone());
    let open = || replica.with_shard(|shard| SnapshotHistory::open(shard, source.at.at)).flatten();
    let (history, _protection) = with_history.then(open).flatten().unzip();
    let (sender, mut batches) = mpsc::channel(BATCHES_MAX);
    let scan = tokio::task::spawn_blocking(move || {
        lower_thread_priority();
        let history = history.and_then(|history| history.list(&spaces));
        let (view, mut all) = (history.as_ref().map_or(&view, |history| &history.view), true);
        for (space, options) in &spaces {
            all &= scan(view, *space, options, |batch| sender.blocking_send((Kind::Rows, batch)).is_ok())?;
        }
        if let Some(history) = &history {
            all &= history.send(&spaces, |batch| sender.blocking_send((Kind::History, batch.into())).is_ok())?;
        }
        Ok::<_, EngineError>(all)
    });
    let mut began = Instant::now();
    while let Some((kind, batch)) = batches.recv().await {
        let written = tokio::time::timeout(STALL_MAX, frames::write(stream, kind, &batch)).await;
        written.map_err(|_| Error::Snapshot("the receiver stopped reading".to_owned()))??;
        replica.group_mut().extend_hold(member, batch.len());
        // Throttles the transfer to two fifths of the time, and leaves the rest to clients.
        tokio::time::sleep((began.elapsed() * 3 / 2).min(PAUSE_MAX)).await;
        began = Instant::now();
    }
    let has_all = scan.await??;
    check_shard(replica, source.shard)?;
    // A backup point names a commit, so this must not be a later entry without one.
    let newest = replica.with_shard(|shard| shard.durable_point().index.min(shard.newest_index()));
    let newest = newest.ok_or(Error::RoleChanged)?.0.max(base.index);
    let whole = if has_all { Vec::new() } else { newest.to_le_bytes().to_vec() };
    frames::write(stream, Kind::End, &whole).await.map_err(Error::from)
}

/// Sends the header: the timestamp of the snapshot, and the Raft state at which the receiver's log starts.
async fn send_base(stream: &mut TcpTransport, at: Timestamp, base: &Base) -> Result<(), Error> {
    let mut header = at.0.to_le_bytes().to_vec();
    base.put(&mut header);
    frames::write(stream, Kind::Base, &header).await.map_err(Error::from)
}

/// Passes one space to `receive` as commit records, until that returns false. Returns false if the space was dropped
/// after the snapshot was taken. It then stays empty on the receiver, until a later log entry drops it.
pub fn scan(
    view: &SnapshotView,
    space: SpaceId,
    options: &SpaceOptions,
    mut receive: impl FnMut(std::sync::Arc<[u8]>) -> bool,
) -> Result<bool, EngineError> {
    let mut send = |ops: &[Op<'_>]| receive(record::encode(ops, Timestamp::ZERO));
    if !send(&[Op::CreateSpace { space, options: options.clone() }]) {
        return Ok(true);
    }
    let mut cursor = match view.scan(space, KeyRange::ALL, Direction::Forward) {
        Err(EngineError::NoSuchSpace(_)) => return Ok(false),
        cursor => cursor?,
    };
    let mut rows: Vec<(Vec<u8>, Vec<u8>)> = Vec::new();
    let mut bytes = 0;
    loop {
        let entry = cursor.next()?.map(|entry| (entry.key.to_vec(), entry.value.to_vec()));
        let ended = entry.is_none();
        if let Some((key, value)) = entry {
            bytes += key.len() + value.len();
            rows.push((key, value));
        }
        if bytes >= BATCH_BYTES || (ended && !rows.is_empty()) {
            let ops: Vec<Op<'_>> = rows.iter().map(|(key, value)| Op::Put { space, key, value }).collect();
            if !send(&ops) {
                return Ok(true);
            }
            (rows, bytes) = (Vec::new(), 0);
        }
        if ended {
            return Ok(true);
        }
    }
}

/// A completely received snapshot. It is installed only if it is sealed.
pub struct Received {
    directory: PathBuf,
    /// The timestamp of its newest commit.
    pub at: Timestamp,
    /// The Raft state at which the log continues.
    pub base: Base,
    /// The log index from which the data is consistent. It is above `base.index` if a table was dropped during the
    /// transfer, because the snapshot lacks that table's rows.
    pub whole: u64,
}

impl Received {
    /// Marks the snapshot as complete, so that the next start installs it.
    pub(crate) fn seal(&self) -> Result<(), Error> {
        let mut base = Vec::new();
        self.base.put(&mut base);
        seal_snapshot(&self.directory, self.at, &base).map_err(|error| Error::failed("cannot seal the snapshot", error))
    }
}

/// Receives a snapshot into `engines`, whose files are in `directory`, and checkpoints them.
pub async fn receive(stream: &mut TcpTransport, directory: &Path, engines: Vec<Registered>) -> Result<Received, Error> {
    let (kind, header) = frames::read(stream).await?;
    if kind != Kind::Base as u8 || header.len() < 8 {
        return Err(Error::Snapshot("invalid snapshot header".to_owned()));
    }
    let at = Timestamp(u64::from_le_bytes(
        header[..8].try_into().map_err(|_| Error::Snapshot("invalid snapshot header".to_owned()))?,
    ));
    let base = Base::take(header.slice(8..))?;
    let index = LogIndex(base.index);
    let (sender, batches) = crossbeam_channel::bounded::<(u8, bytes::Bytes)>(BATCHES_MAX);
    // Loading may block, so it runs on its own thread.
    let load = tokio::task::spawn_blocking(move || {
        lower_thread_priority();
        let mut stamp = Stamp { at: Timestamp::ZERO, index: LogIndex::ZERO, watermark: Timestamp::ZERO };
        for (kind, batch) in batches {
            if kind == Kind::History as u8 {
                snapshot_history::apply(&engines, &batch, &mut stamp)?;
                continue;
            }
            // These timestamps and indexes are below those of all later log entries.
            (stamp.at, stamp.index) = (Timestamp(stamp.at.0 + 1), LogIndex(stamp.index.0 + 1));
            apply_to_all(&engines, &batch, stamp)?;
        }
        checkpoint_all(&engines, Persisted { index, at })
    });
    let whole = loop {
        match frames::read(stream).await {
            Ok((kind, batch)) if kind == Kind::Rows as u8 || kind == Kind::History as u8 => {
                let mut batch = Some((kind, batch));
                while let Some(next) = batch.take() {
                    match sender.try_send(next) {
                        Err(crossbeam_channel::TrySendError::Full(next)) => {
                            batch = Some(next);
                            tokio::time::sleep(POLL_INTERVAL).await;
                        }
                        // If the loading thread has failed, its error is returned below.
                        Ok(()) | Err(crossbeam_channel::TrySendError::Disconnected(_)) => {}
                    }
                }
            }
            Ok((kind, whole)) if kind == Kind::End as u8 => {
                break Ok(whole.first_chunk().map_or(base.index, |whole| u64::from_le_bytes(*whole)));
            }
            Ok(_) => break Err(Error::Snapshot("unexpected message during a snapshot transfer".to_owned())),
            Err(error) => break Err(error.into()),
        }
    };
    drop(sender);
    load.await??;
    Ok(Received { directory: directory.to_owned(), at, base, whole: whole? })
}
