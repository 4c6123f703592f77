//! Images: all rows of one moment, for an instance that lacks the entries before it.
//!
//! ```text
//!   leader     snapshot ---- scans every space, on a thread of its own ----> base, rows, rows, ..., end
//!   receiver   a directory beside that of its engines <--- batches ---, kept by the engines, sealed, installed at the next start
//! ```
//! The leader goes on meanwhile, and keeps the entries behind the snapshot for the receiver.

use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::{Duration, Instant};

use cairn_engine_api::{Op, Persisted, Stamp};
use cairn_raft::Base;
use cairn_sql_wire::Line;
use cairn_storage::Registered;
use cairn_txn::{
    Access, Direction, EngineError, Isolation, KeyRange, LogIndex, SnapshotView, SpaceId, SpaceOptions, Timestamp, Txn,
    record,
};
use tokio::sync::mpsc;

use super::frames::{self, Kind};
use super::home::seal_image;
use super::replica::{IMAGE_TICKS, Replica};
use crate::engines::{apply_to_all, keep_all};

/// About as many bytes of rows in one batch.
const BATCH_BYTES: usize = 1 << 20;
/// Batches that wait for the network.
const BATCHES_MAX: usize = 4;
/// The longest pause between two batches.
const PAUSE_MAX: Duration = Duration::from_millis(150);
/// Ticks after which an archive that has got its image has asked for what follows: ten minutes.
const GUEST_TICKS: usize = 6_000;
/// A transfer is aborted when the receiver accepts nothing for this long: its snapshot blocks garbage collection.
const STALL_MAX: Duration = Duration::from_secs(120);
/// How often it is looked whether the engines are as far as the snapshot.
const LOOK: Duration = Duration::from_millis(5);

/// The rows of one moment.
struct Source {
    /// Whose transaction it is.
    shard: u64,
    txn: Txn,
    view: SnapshotView,
    at: Persisted,
    spaces: Vec<(SpaceId, SpaceOptions)>,
}

/// Sends all rows to a member, or none to an arbiter. An error says why it will have to ask again.
pub(super) async fn send(replica: &Rc<Replica>, member: u64, stream: &mut Line) -> Result<(), String> {
    // Backups and archives have no number: each gets one that no member has.
    let (is_guest, member) = (member == 0, if member == 0 { rand::random::<u64>() | 1 << 63 } else { member });
    if replica.group().members().is_arbiter(member) {
        let base = replica
            .base_for_arbiter(member)
            .ok_or("it is an arbiter, and begins when all copies that vote are here")?;
        send_base(stream, Timestamp::ZERO, &base).await?;
        return frames::write(stream, Kind::End, &[]).await.map_err(|error| error.to_string());
    }
    let source = freeze(replica).await?;
    let sent = send_rows(replica, member, &source, stream).await;
    let ticks = match sent {
        Ok(()) if is_guest => GUEST_TICKS,
        Ok(()) => IMAGE_TICKS,
        Err(_) => 0,
    };
    replica.group_mut().hold_for(member, ticks);
    // Another shard knows nothing of it.
    if is_good(replica, source.shard).is_ok() {
        replica.ask(|shard| shard.abort(source.txn));
    }
    sent
}

async fn freeze(replica: &Rc<Replica>) -> Result<Source, String> {
    let shard = replica.shard_number();
    // What exists now, and what exists once slow engines have caught up with the snapshot: together at least what exists in it.
    let mut spaces = spaces(replica.engines())?;
    let frozen = replica.ask(|shard| {
        let at = shard.durable_point();
        let mut txn = shard.begin(Isolation::RepeatableRead, Access::ReadOnly)?;
        shard.begin_statement(&mut txn)?;
        let ids: Vec<SpaceId> = spaces.iter().map(|(space, _)| *space).collect();
        let frozen = shard.frozen(&txn, &ids)?;
        Ok::<_, cairn_txn::TxnError>((at, txn, frozen))
    });
    let (at, txn, frozen) = frozen.ok_or(CHANGED)?.map_err(|error| error.to_string())?;
    while is_good(replica, shard)?
        && !replica.ask(|shard| shard.is_applied(frozen.ready.max(at.index))).ok_or(CHANGED)?
    {
        tokio::time::sleep(LOOK).await;
    }
    for space in self::spaces(replica.engines())? {
        if !spaces.iter().any(|(known, _)| *known == space.0) {
            spaces.push(space);
        }
    }
    Ok(Source { shard, txn, view: frozen.view, at, spaces })
}

/// Why an image ends early.
const CHANGED: &str = "this instance has just changed its role";

/// As long as the shard with this number works, nobody collects what its snapshots see.
fn is_good(replica: &Rc<Replica>, shard: u64) -> Result<bool, String> {
    let poisoned = replica.ask(|shard| shard.poisoned().is_some()).ok_or(CHANGED)?;
    if poisoned || shard != replica.shard_number() { Err(CHANGED.to_owned()) } else { Ok(true) }
}

fn spaces(engines: &[Registered]) -> Result<Vec<(SpaceId, SpaceOptions)>, String> {
    let mut all = Vec::new();
    for registered in engines {
        let spaces = registered.engine.spaces();
        all.extend(spaces.ok_or_else(|| format!("engine {} cannot be copied to other instances", registered.name))?);
    }
    Ok(all)
}

async fn send_rows(replica: &Rc<Replica>, member: u64, source: &Source, stream: &mut Line) -> Result<(), String> {
    let base = replica.base_for_image(member, source.at.index.0).ok_or("members have just changed")?;
    send_base(stream, source.at.at, &base).await?;
    let (view, spaces) = (source.view.clone(), source.spaces.clone());
    let (sender, mut batches) = mpsc::channel(BATCHES_MAX);
    let scan = tokio::task::spawn_blocking(move || {
        crate::process::step_back();
        let mut all = true;
        for (space, options) in &spaces {
            all &= scan(&view, *space, options, &sender)?;
        }
        Ok::<_, EngineError>(all)
    });
    let mut began = Instant::now();
    while let Some(batch) = batches.recv().await {
        let written = tokio::time::timeout(STALL_MAX, frames::write(stream, Kind::Rows, &batch)).await;
        written.map_err(|_| "the receiver stopped reading")?.map_err(|error| error.to_string())?;
        replica.group_mut().extend_hold(member, batch.len());
        // Three fifths of the time are the clients'.
        tokio::time::sleep((began.elapsed() * 3 / 2).min(PAUSE_MAX)).await;
        began = Instant::now();
    }
    let has_all = scan.await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
    is_good(replica, source.shard)?;
    let newest = replica.ask(|shard| shard.durable_point().index.0).ok_or(CHANGED)?;
    let whole = if has_all { Vec::new() } else { newest.to_le_bytes().to_vec() };
    frames::write(stream, Kind::End, &whole).await.map_err(|error| error.to_string())
}

/// How the history of the receiver begins.
async fn send_base(stream: &mut Line, at: Timestamp, base: &Base) -> Result<(), String> {
    let mut header = at.0.to_le_bytes().to_vec();
    base.put(&mut header);
    frames::write(stream, Kind::Base, &header).await.map_err(|error| error.to_string())
}

/// Sends a space in batches. One that has gone since the snapshot stays empty, and the answer is false: the entries behind the snapshot say
/// that it has gone.
fn scan(
    view: &SnapshotView,
    space: SpaceId,
    options: &SpaceOptions,
    batches: &mpsc::Sender<std::sync::Arc<[u8]>>,
) -> Result<bool, EngineError> {
    let send = |ops: &[Op<'_>]| batches.blocking_send(record::encode(ops, Timestamp::ZERO)).is_ok();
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

/// An image that has come whole. It counts once it is sealed.
pub(super) struct Received {
    directory: PathBuf,
    /// The moment that it shows.
    pub(super) at: Timestamp,
    /// How the history goes on.
    pub(super) base: Base,
    /// With the history up to here it is whole: tables that were dropped while it was made are not in it.
    pub(super) whole: u64,
}

impl Received {
    /// The next start puts the image in the place of what the engines have.
    pub(super) fn seal(&self) -> Result<(), String> {
        let mut base = Vec::new();
        self.base.put(&mut base);
        seal_image(&self.directory, self.at, &base).map_err(|error| format!("cannot keep the image: {error}"))
    }
}

/// Receives an image into `directory`, where `engines` live.
pub(super) async fn receive(stream: &mut Line, directory: &Path, engines: Vec<Registered>) -> Result<Received, String> {
    let lost = |error: std::io::Error| error.to_string();
    let (kind, header) = frames::read(stream).await.map_err(lost)?;
    if kind != Kind::Base as u8 || header.len() < 8 {
        return Err("no image came".to_owned());
    }
    let at = Timestamp(u64::from_le_bytes(header[..8].try_into().map_err(|_| "no image came")?));
    let base = Base::take(header.slice(8..)).map_err(|error| error.to_string())?;
    let index = LogIndex(base.index);
    let (sender, batches) = crossbeam_channel::bounded::<bytes::Bytes>(BATCHES_MAX);
    // Engines may take their time; the connection's heartbeats are elsewhere.
    let keep = tokio::task::spawn_blocking(move || {
        crate::process::step_back();
        let mut nth = 0;
        for batch in batches {
            nth += 1;
            // Everything in an image comes before everything in the history that follows.
            let stamp = Stamp { at: Timestamp(nth), index: LogIndex(nth), watermark: Timestamp::ZERO };
            apply_to_all(&engines, &batch, stamp)?;
        }
        keep_all(&engines, Persisted { index, at })
    });
    let whole = loop {
        match frames::read(stream).await {
            Ok((kind, batch)) if kind == Kind::Rows as u8 => {
                let mut batch = Some(batch);
                while let Some(next) = batch.take() {
                    match sender.try_send(next) {
                        Err(crossbeam_channel::TrySendError::Full(next)) => {
                            batch = Some(next);
                            tokio::time::sleep(LOOK).await;
                        }
                        // The engines' error comes below.
                        Ok(()) | Err(crossbeam_channel::TrySendError::Disconnected(_)) => {}
                    }
                }
            }
            Ok((kind, whole)) if kind == Kind::End as u8 => {
                break Ok(whole.first_chunk().map_or(base.index, |whole| u64::from_le_bytes(*whole)));
            }
            Ok(_) => break Err("the image ended early".to_owned()),
            Err(error) => break Err(error.to_string()),
        }
    };
    drop(sender);
    keep.await.map_err(|error| error.to_string())??;
    Ok(Received { directory: directory.to_owned(), at, base, whole: whole? })
}
