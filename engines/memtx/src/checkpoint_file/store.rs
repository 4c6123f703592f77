//! The checkpoint directory: finding the newest checkpoint and replacing it atomically.

use std::path::{Path, PathBuf};

use cairn_base::fault;
use cairn_base::seam::{Disk, DiskFile, OpenMode};
use cairn_engine_api::{EngineError, LogIndex, Persisted, Timestamp};

use super::cover::CoverNote;
use super::evacuation::Windows;
use super::history::{HistoryFile, write_history};
use super::load::load_spaces;
use super::preamble::{FORMAT_VERSION, Preamble};
use super::read::CheckpointReader;
use super::write::write_checkpoint;
use super::{corrupt, refuse};
use crate::ledger::Ledger;
use crate::space::Space;
use crate::sync::Arc;

const SUFFIX: &str = ".image";
const COVER_SUFFIX: &str = ".cover";
const HISTORY_SUFFIX: &str = ".history";
const TEMPORARY_SUFFIX: &str = ".tmp";

/// The checkpoint files of one engine.
#[derive(Debug)]
pub(crate) struct CheckpointStore {
    disk: std::sync::Arc<dyn Disk>,
    dir: PathBuf,
    /// The log index in the newest file's name, which is the position that the file covered when it was written.
    image: LogIndex,
    /// The position that it covers now, including its cover file.
    newest: Persisted,
    /// The size of the newest file.
    bytes: u64,
    /// Whether the newest file has a history file.
    has_history: bool,
}

/// The engine state that is loaded at startup.
pub(crate) struct Loaded {
    pub(crate) spaces: Vec<Arc<Space>>,
    pub(crate) covered: Persisted,
    /// The mapped windows, or `None` without a checkpoint.
    pub(crate) windows: Option<Windows>,
    /// The versions that precede the checkpoint, and the oldest timestamp that they make readable.
    pub(crate) history: Option<(HistoryFile, Timestamp)>,
}

impl CheckpointStore {
    /// Opens or creates the directory and loads the newest checkpoint.
    pub(crate) fn open(
        disk: std::sync::Arc<dyn Disk>,
        dir: PathBuf,
        block_keys: usize,
        ledger: &Arc<Ledger>,
        progress: &dyn Fn(u64, u64),
    ) -> Result<(Self, Loaded), EngineError> {
        let context = |verb: &str| format!("{verb} checkpoint directory {}", dir.display());
        disk.create_dir_all(&dir).map_err(|error| EngineError::io(context("create"), error))?;
        let names = disk.list(&dir).map_err(|error| EngineError::io(context("list"), error))?;
        for name in names.iter().filter(|name| name.ends_with(TEMPORARY_SUFFIX)) {
            // An incomplete checkpoint left by a crash.
            remove(disk.as_ref(), &dir.join(name))?;
        }
        let newest = names.iter().filter_map(|name| index_of(name, SUFFIX)).max();
        if newest.is_some() {
            // The previous process may have exited, or its sync may have failed, after the rename. The name must be
            // durable now, because log truncation will rely on this checkpoint.
            disk.sync_dir(&dir).map_err(|error| EngineError::io(context("sync"), error))?;
        }
        let mut store =
            Self { disk, dir, image: LogIndex::ZERO, newest: Persisted::default(), bytes: 0, has_history: false };
        let mut loaded = Loaded { spaces: Vec::new(), covered: Persisted::default(), windows: None, history: None };
        if let Some(index) = newest {
            loaded = store.load(
                index,
                names.iter().any(|name| index_of(name, HISTORY_SUFFIX) == Some(index)),
                block_keys,
                ledger,
                progress,
            )?;
            if names.iter().any(|name| index_of(name, COVER_SUFFIX) == Some(index)) {
                loaded.covered = store.read_cover_note()?;
            }
        }
        Ok((store, loaded))
    }

    /// Returns the log position that is durable without the log.
    pub(crate) fn newest(&self) -> Persisted {
        self.newest
    }

    /// Returns the size of the newest checkpoint file.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    fn load(
        &mut self,
        index: LogIndex,
        has_history_file: bool,
        block_keys: usize,
        ledger: &Arc<Ledger>,
        progress: &dyn Fn(u64, u64),
    ) -> Result<Loaded, EngineError> {
        let path = self.path(index, SUFFIX);
        let image = CheckpointReader::open(self.disk.as_ref(), &path)?;
        if image.preamble.covered.index != index {
            return Err(corrupt(&path, 16, "the log index in the checkpoint does not match the file name"));
        }
        let (spaces, windows) = load_spaces(&image, block_keys, ledger, progress)?;
        self.image = index;
        self.newest = image.preamble.covered;
        self.bytes = image.bytes;
        let history = if has_history_file { self.read_history(&image.preamble)? } else { None };
        self.has_history = history.is_some();
        let history = history.map(|file| (file, image.preamble.snapshot));
        Ok(Loaded { spaces, covered: self.newest, windows: Some(windows), history })
    }

    fn read_history(&self, preamble: &Preamble) -> Result<Option<HistoryFile>, EngineError> {
        let path = self.path(self.image, HISTORY_SUFFIX);
        let bytes =
            self.disk.read(&path).map_err(|error| EngineError::io(format!("read {}", path.display()), error))?;
        HistoryFile::check(bytes, preamble, &path)
    }

    /// Returns whether the newest checkpoint has a history file.
    pub(crate) fn has_history(&self) -> bool {
        self.has_history
    }

    fn read_cover_note(&mut self) -> Result<Persisted, EngineError> {
        let path = self.path(self.image, COVER_SUFFIX);
        let bytes =
            self.disk.read(&path).map_err(|error| EngineError::io(format!("read {}", path.display()), error))?;
        let note = CoverNote::decode(&bytes).map_err(|error| refuse(&path, error))?;
        if note.image != self.image || note.covered.index < self.newest.index {
            return Err(corrupt(&path, 16, "the checkpoint named in the cover file does not match the file name"));
        }
        self.newest = note.covered;
        Ok(note.covered)
    }

    /// Writes a checkpoint of `spaces` at `snapshot` and replaces the previous one, which remains valid after an error.
    /// With a `horizon`, it includes the history since then.
    pub(crate) fn write(
        &mut self,
        covered: Persisted,
        snapshot: Timestamp,
        horizon: Option<Timestamp>,
        spaces: &[Arc<Space>],
        progress: &dyn Fn(u64),
    ) -> Result<(), EngineError> {
        let preamble = Preamble { version: FORMAT_VERSION, covered, snapshot: horizon.unwrap_or(snapshot) };
        if horizon.is_some() {
            self.create(&self.path(covered.index, HISTORY_SUFFIX), |file, path| {
                let error = |error| EngineError::io(format!("write {}", path.display()), error);
                write_history(file, &preamble, snapshot, spaces).map_err(error)
            })?;
        }
        self.bytes = self.create(&self.path(covered.index, SUFFIX), |file, path| {
            write_checkpoint(file, path, &preamble, snapshot, spaces, progress)
        })?;
        self.has_history = horizon.is_some();
        self.image = covered.index;
        self.newest = covered;
        self.remove_older_checkpoints()
    }

    /// Records that the newest checkpoint covers `covered`. Returns `false` if there is no checkpoint yet.
    pub(crate) fn extend_cover(&mut self, covered: Persisted) -> Result<bool, EngineError> {
        if self.image == LogIndex::ZERO {
            return Ok(false);
        }
        let note = CoverNote { image: self.image, covered };
        self.create(&self.path(self.image, COVER_SUFFIX), |file, path| {
            let error = |error| EngineError::io(format!("write {}", path.display()), error);
            file.write_at(&note.encode(), 0).map_err(error)?;
            file.sync_data().map_err(error)
        })?;
        self.newest = covered;
        Ok(true)
    }

    /// Creates or replaces a file atomically and durably. `write` fills and syncs it under a temporary name.
    fn create<T>(
        &self,
        path: &Path,
        write: impl FnOnce(&dyn DiskFile, &Path) -> Result<T, EngineError>,
    ) -> Result<T, EngineError> {
        let mut temporary = path.as_os_str().to_owned();
        temporary.push(TEMPORARY_SUFFIX);
        let temporary = Path::new(&temporary);
        let error = |error| EngineError::io(format!("create {}", path.display()), error);
        let attempt = || {
            let file = self.disk.open(temporary, OpenMode::Create).map_err(error)?;
            // A file left by a failed attempt may be longer than the new contents.
            file.set_len(0).map_err(error)?;
            let written = write(file.as_ref(), temporary)?;
            self.disk.rename(temporary, path).map_err(error)?;
            if !fault!(ImageNameNotSynced) {
                self.disk.sync_dir(&self.dir).map_err(error)?;
            }
            Ok(written)
        };
        attempt().inspect_err(|_| {
            // Report the first error. The next startup removes any remaining file.
            let _ = self.disk.remove(temporary);
        })
    }

    /// Deletes older checkpoints. The newest one must be durable under its final name.
    fn remove_older_checkpoints(&self) -> Result<(), EngineError> {
        let error = |error| EngineError::io(format!("remove old checkpoint files in {}", self.dir.display()), error);
        for name in self.disk.list(&self.dir).map_err(error)? {
            let index = [SUFFIX, COVER_SUFFIX, HISTORY_SUFFIX].into_iter().find_map(|suffix| index_of(&name, suffix));
            if index.is_some_and(|index| index < self.image) {
                remove(self.disk.as_ref(), &self.dir.join(name))?;
            }
        }
        Ok(())
    }

    fn path(&self, index: LogIndex, suffix: &str) -> PathBuf {
        self.dir.join(format!("{:020}{suffix}", index.0))
    }
}

fn remove(disk: &dyn Disk, path: &Path) -> Result<(), EngineError> {
    disk.remove(path).map_err(|error| EngineError::io(format!("remove {}", path.display()), error))
}

/// Parses the log index from a file name with this suffix.
fn index_of(name: &str, suffix: &str) -> Option<LogIndex> {
    name.strip_suffix(suffix)?.parse().ok().map(LogIndex)
}
