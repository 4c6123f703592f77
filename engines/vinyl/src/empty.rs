//! The state of an engine that has never had a row, and the file that stores it in place of a RocksDB database.

use std::collections::BTreeSet;
use std::path::Path;
use std::{fs, io};

use cairn_engine_api::{Engine, EngineError, LogIndex, Op, Persisted, SpaceId, SpaceOptions, Stamp, Timestamp};

use crate::format;

const NAME: &str = "EMPTY";

/// The spaces as of a log position.
#[derive(Clone, Default, Debug)]
pub(crate) struct EmptySpaces {
    pub(crate) applied: Persisted,
    pub(crate) spaces: BTreeSet<SpaceId>,
}

impl EmptySpaces {
    pub(crate) fn load(directory: &Path) -> Result<Option<Self>, EngineError> {
        let path = directory.join(NAME);
        let damaged = || EngineError::Corrupt(format!("{} is damaged", path.display()));
        match fs::read(&path) {
            Ok(bytes) => {
                // The previous process may have exited between the rename and its sync.
                let synced = fs::File::open(directory).and_then(|directory| directory.sync_all());
                synced.map_err(|error| EngineError::io(format!("sync {}", directory.display()), error))?;
                Self::decode(&bytes).ok_or_else(damaged).map(Some)
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(EngineError::io(format!("read {}", path.display()), error)),
        }
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (body, checksum) = bytes.split_last_chunk()?;
        let (index, rest) = body.split_first_chunk()?;
        let (at, rest) = rest.split_first_chunk()?;
        (crc32c::crc32c(body) == u32::from_le_bytes(*checksum)).then(|| Self {
            applied: Persisted { index: LogIndex(u64::from_le_bytes(*index)), at: Timestamp(u64::from_le_bytes(*at)) },
            spaces: rest.as_chunks::<4>().0.iter().map(|space| SpaceId(u32::from_le_bytes(*space))).collect(),
        })
    }

    pub(crate) fn save(&self, directory: &Path) -> Result<(), EngineError> {
        let mut bytes = [self.applied.index.0.to_le_bytes(), self.applied.at.0.to_le_bytes()].concat();
        bytes.extend(self.spaces.iter().flat_map(|space| space.0.to_le_bytes()));
        bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
        format::mark(directory, format::WITHOUT_ROCKSDB)?;
        format::replace_file(directory, NAME, &bytes)
    }
}

/// Moves the file's state, if there is one, into an engine that has just been opened. It can be repeated after a crash,
/// because the engine skips a batch that it has.
pub(crate) fn move_into(engine: &dyn Engine, directory: &Path) -> Result<(), EngineError> {
    if let Some(EmptySpaces { applied, spaces }) = EmptySpaces::load(directory)? {
        // An earlier attempt may have stored an older state.
        let stored = engine.spaces().unwrap_or_default().into_iter().map(|(space, _)| space);
        let drops = stored.filter(|space| !spaces.contains(space)).map(|space| Op::DropSpace { space });
        let creations = spaces.iter().map(|&space| Op::CreateSpace { space, options: SpaceOptions::default() });
        let stamp = Stamp { at: applied.at, index: applied.index, watermark: Timestamp::ZERO };
        engine.apply(&drops.chain(creations).collect::<Vec<_>>(), stamp)?;
        engine.checkpoint(applied, &|_| {})?;
        let path = directory.join(NAME);
        fs::remove_file(&path).map_err(|error| EngineError::io(format!("remove {}", path.display()), error))?;
    }
    format::mark(directory, format::WITH_ROCKSDB)
}
