//! The node's side of the BACKUP statement: chooses the directory and runs the copy on another thread.
//!
//! If this server stores all rows, it copies the snapshots that the session has taken. Otherwise it runs the steps of
//! `cairn backup` against its own peer address. One backup runs at a time. Dropping the future stops the thread, which
//! then removes its files.

use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cairn_backup::{LocalBackup, SnapshotSource};
use cairn_base::Timestamp;
use cairn_base::pinned_dir::PinnedDir;
use cairn_base::seam::{Clock, SystemClock};
use cairn_cluster::os::lower_thread_priority;
use cairn_cluster::{snapshot, wall_time};
use cairn_config::Config;
use cairn_memtx::MEMTX_CODE;
use cairn_sql_session::{BackupRequest, Core, LocalSnapshots};
use cairn_sql_types::{SqlError, SqlState};
use cairn_storage::Registered;
use cairn_txn::{Access, ExportedSnapshot, Isolation, SpaceId};
use tokio::sync::{Mutex, OwnedMutexGuard, oneshot};

use crate::engines::Engines;
use crate::location::Location;
use crate::machine;
use crate::shards::Shards;

/// Interval of polling for the appliers.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// What an instance needs to write backups.
pub(crate) struct Backups {
    config: Config,
    data_dir: Option<Arc<PinnedDir>>,
    /// Opens the engines of a backup.
    storage: Engines,
    /// The instance's own engines.
    engines: Rc<Vec<Registered>>,
    shards: Shards,
    /// Held until the thread of a backup has ended, even if its statement was canceled.
    running: Arc<Mutex<()>>,
}

/// A snapshot that another thread can read. Its core keeps it open until this is dropped.
pub(crate) struct OpenSnapshot {
    source: SnapshotSource,
    engines: Vec<Registered>,
    _release: oneshot::Sender<()>,
}

impl OpenSnapshot {
    fn memtx_bytes(&self) -> u64 {
        let memtx = self.engines.iter().filter(|registered| registered.code == MEMTX_CODE);
        memtx.map(|registered| registered.engine.stats(None).memory_bytes).sum()
    }
}

fn failed(reason: impl ToString) -> SqlError {
    SqlError::new(SqlState::IO_ERROR, format!("could not write the backup: {}", reason.to_string()))
}

fn backup_error(error: cairn_backup::Error) -> SqlError {
    match error {
        cairn_backup::Error::Destination(message) => SqlError::new(SqlState::of(b"58P02"), message),
        error => failed(error),
    }
}

/// Runs blocking work on a new thread with low priority. `work` gets the channel of its result, which closes when the
/// caller stops waiting.
async fn on_thread<T: Send + 'static>(
    work: impl FnOnce(&mut oneshot::Sender<Result<T, SqlError>>) -> Result<T, SqlError> + Send + 'static,
) -> Result<T, SqlError> {
    let (mut sender, receiver) = oneshot::channel();
    tokio::task::spawn_blocking(move || {
        lower_thread_priority();
        let result = work(&mut sender);
        drop(sender.send(result));
    });
    receiver.await.map_err(|_| failed("its thread exited unexpectedly"))?
}

impl Backups {
    pub(crate) fn new(
        config: &Config,
        location: &Location,
        storage: &Engines,
        engines: Rc<Vec<Registered>>,
        shards: Shards,
    ) -> Rc<Self> {
        Rc::new(Self {
            config: config.clone(),
            data_dir: location.pinned(),
            storage: storage.clone(),
            engines,
            shards,
            running: Arc::default(),
        })
    }

    /// Writes a backup and returns its directory. `is_member` says whether this instance belongs to a cluster.
    pub(crate) async fn run(
        &self,
        core: Rc<Core>,
        request: BackupRequest,
        is_member: bool,
    ) -> Result<String, SqlError> {
        let running = self.running.clone().lock_owned().await;
        let into = self.directory(request.directory.as_deref())?;
        match request.snapshots {
            Some(snapshots) => self.copy_local(core, snapshots, into.clone(), running).await?,
            None if is_member => self.copy_cluster(into.clone(), running).await?,
            None => {
                return Err(SqlError::unsupported("BACKUP of a standalone server with external replica sets")
                    .hint("Start the server with its own address as --peer."));
            }
        }
        tracing::info!(directory = %into.display(), "backup written");
        Ok(into.display().to_string())
    }

    /// Returns the absolute path of a backup. A relative or missing one is in `instance.backup_dir`.
    fn directory(&self, wanted: Option<&str>) -> Result<PathBuf, SqlError> {
        match wanted {
            Some("") => {
                return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "BACKUP TO needs a directory name"));
            }
            Some(path) if Path::new(path).is_absolute() => return Ok(path.into()),
            _ => {}
        }
        let data_dir = self.data_dir.as_ref().map(|directory| directory.current_path()).unwrap_or_default();
        let parent = Config { data_dir, ..self.config.clone() }.backup_dir_path().ok_or_else(|| {
            SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "an in-memory database has no backup directory")
                .hint("Use BACKUP TO with an absolute path, or set instance.backup_dir.")
        })?;
        let parent = std::path::absolute(parent).map_err(failed)?;
        if let Some(path) = wanted {
            return Ok(parent.join(path));
        }
        let now = wall_time(Timestamp::from_micros(SystemClock::new().wall_micros()));
        let name = now.ok_or_else(|| failed("the system time is invalid"))?.format("%Y%m%dT%H%M%S").to_string();
        let (mut path, mut number) = (parent.join(&name), 1);
        while path.exists() {
            number += 1;
            path = parent.join(format!("{name}-{number}"));
        }
        Ok(path)
    }

    async fn copy_local(
        &self,
        core: Rc<Core>,
        snapshots: LocalSnapshots,
        into: PathBuf,
        running: OwnedMutexGuard<()>,
    ) -> Result<(), SqlError> {
        let mut parts = vec![(PathBuf::new(), self.open_snapshot(core.clone(), snapshots.primary).await?)];
        for (name, snapshot) in snapshots.shards {
            // The name of a shard, such as `cores/2`, is also its directory.
            parts.push((PathBuf::from(&*name), self.shards.open_snapshot(&name, snapshot).await.map_err(failed)??));
        }
        let storage = self.storage.clone();
        let copied = on_thread(move |caller| {
            check_memory(parts.iter().map(|(_, part)| part.memtx_bytes()).collect())?;
            let backup = LocalBackup::new(&into).map_err(backup_error)?;
            for (subdirectory, part) in parts {
                backup.copy(&storage, &part.source, &subdirectory, || caller.is_closed()).map_err(backup_error)?;
            }
            Ok((backup, running))
        });
        let (backup, running) = copied.await?;
        // A shard that has stopped no longer protects its snapshots from garbage collection.
        let is_valid = !core.has_failed();
        on_thread(move |_| {
            let _running = running;
            if is_valid { backup.publish().map_err(backup_error) } else { Err(failed("the leader has changed")) }
        })
        .await
    }

    async fn copy_cluster(&self, into: PathBuf, running: OwnedMutexGuard<()>) -> Result<(), SqlError> {
        let (config, storage) = (self.config.clone(), self.storage.clone());
        on_thread(move |caller| {
            let _running = running;
            let peer = config.peer_address();
            cairn_backup::backup_until(&config, Rc::new(storage), peer, &into, caller.closed()).map_err(backup_error)
        })
        .await
        .map(drop)
    }

    /// Imports a snapshot of this instance, and waits until the engines have all of its commits.
    pub(crate) async fn open_snapshot(
        &self,
        core: Rc<Core>,
        exported: ExportedSnapshot,
    ) -> Result<OpenSnapshot, SqlError> {
        let mut spaces = snapshot::spaces(&self.engines).map_err(failed)?;
        let ids: Vec<SpaceId> = spaces.iter().map(|(space, _)| *space).collect();
        let mut txn =
            core.with_shard(|shard| shard.begin(Isolation::RepeatableRead, Access::ReadOnly)).map_err(failed)?;
        let frozen = core.with_shard(|shard| {
            if !shard.import_snapshot(&mut txn, exported).map_err(failed)? {
                return Err(failed("its snapshot is no longer open"));
            }
            shard.begin_statement(&mut txn).map_err(failed)?;
            shard.frozen(&txn, &ids).map_err(failed)
        });
        let (release, released) = oneshot::channel::<()>();
        let owner = core.clone();
        tokio::task::spawn_local(async move {
            let _ = released.await;
            if !owner.has_failed() {
                owner.with_shard(|shard| shard.abort(txn));
            }
        });
        let (frozen, at) = (frozen?, exported.newest());
        while !core.with_shard(|shard| shard.is_applied(frozen.ready.max(at.index))) {
            if core.has_failed() {
                return Err(failed("the instance has stopped"));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        // The engines may only now have the newest spaces of the snapshot.
        let known: std::collections::BTreeSet<SpaceId> = ids.into_iter().collect();
        let newest = snapshot::spaces(&self.engines).map_err(failed)?;
        spaces.extend(newest.into_iter().filter(|(space, _)| !known.contains(space)));
        let source = SnapshotSource { view: frozen.view, at, spaces };
        Ok(OpenSnapshot { source, engines: self.engines.to_vec(), _release: release })
    }
}

/// Fails with 53200 if the machine cannot hold the memtx tables of all shards and a second copy of the largest shard's.
fn check_memory(memtx_bytes: Vec<u64>) -> Result<(), SqlError> {
    let needed = memtx_bytes.iter().sum::<u64>() + memtx_bytes.iter().max().unwrap_or(&0);
    if machine::memory_bytes().is_some_and(|bytes| needed > bytes / 5 * 4) {
        return Err(SqlError::new(SqlState::of(b"53200"), "not enough memory for BACKUP")
            .detail("BACKUP holds a second copy of the memtx tables in memory.")
            .hint("Use `cairn dump`, or run `cairn backup` on another machine."));
    }
    Ok(())
}
