//! The checkpoint file: a CRC32C and the serialized state. A rename replaces it atomically.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use cairn_engine_api::EngineError;
use serde::Serialize;
use serde::de::DeserializeOwned;

const NAME: &str = "checkpoint";

pub(crate) fn encode(state: &impl Serialize) -> Vec<u8> {
    postcard::to_stdvec(state).expect(super::POISONED)
}

pub(crate) fn save(directory: &Path, bytes: &[u8]) -> io::Result<()> {
    fs::create_dir_all(directory)?;
    let temporary = directory.join(NAME).with_extension("tmp");
    let mut file = File::create(&temporary)?;
    file.write_all(&crc32c::crc32c(bytes).to_le_bytes())?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(temporary, directory.join(NAME))?;
    File::open(directory)?.sync_all()?;
    File::open(directory.join(".."))?.sync_all()
}

pub(crate) fn load<T: DeserializeOwned>(directory: &Path) -> Result<Option<T>, EngineError> {
    let path = directory.join(NAME);
    let bytes = match fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        result => result.map_err(|error| EngineError::io("read the checkpoint", error))?,
    };
    // The previous process may have exited between the rename and its sync.
    let synced = File::open(directory).and_then(|directory| directory.sync_all());
    synced.map_err(|error| EngineError::io("sync the checkpoint's directory", error))?;
    let intact = bytes.split_first_chunk().filter(|(crc, state)| u32::from_le_bytes(**crc) == crc32c::crc32c(state));
    let (_, state) = intact.ok_or_else(|| EngineError::Corrupt(format!("{} has a wrong checksum", path.display())))?;
    postcard::from_bytes(state).map(Some).map_err(|error| EngineError::Format(format!("{}: {error}", path.display())))
}

pub(crate) fn size(directory: &Path) -> u64 {
    fs::metadata(directory.join(NAME)).map_or(0, |metadata| metadata.len())
}
