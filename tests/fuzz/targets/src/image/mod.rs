//! Fuzzes memtx checkpoint files.
//!
//! * **Corrupted.** A checksum covers every byte, so a file either opens unchanged or is rejected with its name and an
//!   offset. The engine never falls back to an older checkpoint.
//! * **Forged.** With valid checksums over invalid contents, the engine returns an error or rows in key order, and
//!   never panics.

mod forge;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use arbitrary::{Result, Unstructured};
use cairn_base::seam::Disk;
use cairn_base::seam::sim::SimDisk;
use cairn_engine_api::{
    Direction, Engine, EngineError, KeyRange, LogIndex, Op, Persisted, SpaceId, SpaceOptions, Stamp, Timestamp,
};
use cairn_memtx::{MEMTX_CODE, Memtx, MemtxConfig};

use crate::damage::corrupt;

const DIR: &str = "/memtx";
/// Spaces that may exist.
const SPACES: u32 = 4;

/// Spaces with their rows.
type Content = Vec<(SpaceId, Vec<(Vec<u8>, Vec<u8>)>)>;

/// Builds a corrupted or forged checkpoint file and opens it.
///
/// # Panics
/// Panics if the engine returns data that was never written.
pub fn run(bytes: &[u8]) {
    let mut input = Unstructured::new(bytes);
    // Running out of input is not a failure.
    let _ = match input.int_in_range(0..=7) {
        Ok(0 | 1) => forge::run(&mut input),
        Ok(2) => forge::raw(input.take_rest()),
        _ => damaged(&mut input),
    };
}

fn damaged(input: &mut Unstructured<'_>) -> Result<()> {
    let (disk, content) = write(input)?;
    let (other, other_content) = write(input)?;
    let (before, others) = (files(&disk), files(&other));
    for _ in 0..input.int_in_range(0..=2)? {
        let mut files = files(&disk);
        let (path, bytes) = &mut files[input.choose_index(before.len())?];
        let theirs = others.iter().find(|(name, _)| name == path).unwrap_or(&others[0]);
        if corrupt(input, bytes, &theirs.1)? {
            disk.put(path, bytes);
        }
    }
    let now = files(&disk);
    match open(&disk) {
        Ok(engine) if images(&now) == images(&before) => {
            assert!(read(&engine) == content, "an intact checkpoint has different contents");
        }
        // Splicing can reproduce the other engine's entire file under the same name.
        Ok(engine) if images(&now) == images(&others) => {
            assert!(read(&engine) == other_content, "the other engine's checkpoint has different contents");
        }
        Ok(_) => panic!("a corrupt checkpoint was accepted"),
        Err(error) => {
            assert!(now != before, "rejected although not corrupted: {error}");
            check_refusal(&error);
            assert!(now == files(&disk), "a refused image was changed: {error}");
        }
    }
    Ok(())
}

/// Returns the checkpoint files, without the cover files.
fn images(files: &[(PathBuf, Vec<u8>)]) -> Vec<&(PathBuf, Vec<u8>)> {
    files.iter().filter(|(path, _)| path.extension().is_some_and(|extension| extension == "image")).collect()
}

fn check_refusal(error: &EngineError) {
    match error {
        EngineError::Corrupt(text) => assert!(text.contains(" at offset ") && text.contains(DIR), "{text}"),
        other => panic!("corruption caused the unexpected error {other:?}"),
    }
}

fn open(disk: &SimDisk) -> std::result::Result<Memtx, EngineError> {
    Memtx::open(MemtxConfig::default(), Some((Arc::new(disk.clone()), DIR.into())), &|_, _| {})
}

fn space(number: u32) -> SpaceId {
    SpaceId::new(MEMTX_CODE, number)
}

/// Writes a checkpoint of a few spaces. Sometimes a second checkpoint without changes adds a cover file.
fn write(input: &mut Unstructured<'_>) -> Result<(SimDisk, Content)> {
    let disk = SimDisk::new();
    let engine = open(&disk).expect("an empty directory");
    let upto = |index: u64| Persisted { index: LogIndex(index), at: Timestamp(index * 10) };
    let mut index = 0;
    let mut apply = |ops: &[Op<'_>]| {
        index += 1;
        let stamp = Stamp { at: Timestamp(index * 10), index: LogIndex(index), watermark: Timestamp::ZERO };
        engine.apply(ops, stamp).expect("a legal batch");
    };
    for number in 0..input.int_in_range(1..=SPACES)? {
        apply(&[Op::CreateSpace { space: space(number), options: SpaceOptions::default() }]);
        for _ in 0..input.int_in_range(0..=12)? {
            let key = key(input)?;
            // The longest values fill a block each.
            let value = vec![input.arbitrary()?; *input.choose(&[0, 1, 30, 700, 140_000])?];
            apply(&[Op::Put { space: space(number), key: &key, value: &value }]);
        }
    }
    engine.checkpoint(upto(100), &|_| {}).expect("no disk fault is injected");
    if input.arbitrary()? {
        engine.checkpoint(upto(200), &|_| {}).expect("no disk fault is injected");
    }
    let content = read(&engine);
    Ok((disk, content))
}

fn key(input: &mut Unstructured<'_>) -> Result<Vec<u8>> {
    let length = *input.choose(&[0, 1, 2, 4, 9, 40])?;
    (0..length).map(|_| Ok(*input.choose(&[0, 1, b'k', 0xFF])?)).collect()
}

/// Reads all spaces and rows, and asserts that keys ascend.
fn read(engine: &Memtx) -> Content {
    let mut content = Content::new();
    for space in (0..SPACES).map(space) {
        let Ok(mut cursor) = engine.scan(space, KeyRange::ALL, Timestamp::MAX, Direction::Forward) else { continue };
        let mut rows: Vec<(Vec<u8>, Vec<u8>)> = Vec::new();
        while let Some(row) = cursor.next().expect("rows are in memory") {
            assert!(rows.last().is_none_or(|(last, _)| last[..] < *row.key), "keys are not ascending");
            rows.push((row.key.to_vec(), row.value.to_vec()));
        }
        content.push((space, rows));
    }
    content
}

/// Every file of the engine, by name.
fn files(disk: &SimDisk) -> Vec<(PathBuf, Vec<u8>)> {
    let names = disk.list(Path::new(DIR)).expect("the directory can be listed");
    let paths = names.into_iter().map(|name| Path::new(DIR).join(name));
    paths.map(|path| (path.clone(), disk.read(&path).expect("the file can be read"))).collect()
}
