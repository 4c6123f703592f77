//! The checkpoint file: all rows of one snapshot as a sequence of checksummed [frames](cairn_base::frame).
//!
//! ```text
//!   HEADER   magic | log index u64 | timestamp u64
//!   SPACE    space id u32                                      followed by its rows
//!   ROW      commit timestamp u64 | key length u32 | key | value
//!   END      empty                                             all integers are little-endian
//! ```
//! The file is written under a temporary name, synced and renamed, so a crash leaves the old file or the new one.

use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, ErrorKind, Read, Write};
use std::path::Path;
use std::sync::Arc;

use cairn_base::frame::{self, FRAME_HEADER_BYTES, FrameSeed};
use cairn_engine_api::{Direction, EngineError, KeyRange, LogIndex, Persisted, SpaceId, Timestamp};
use congee::epoch::pin;

use crate::cursor::Scan;
use crate::space::Space;

const FILE: &str = "rows.congee";
const TEMPORARY_FILE: &str = "rows.congee.new";
const MAGIC: &[u8] = b"cairn-congee-1\n";
const SEED: FrameSeed = FrameSeed(0);

const HEADER: u8 = 1;
const SPACE: u8 = 2;
const ROW: u8 = 3;
const END: u8 = 4;

/// Number of rows between two progress reports.
const PROGRESS_ROWS: u64 = 65_536;

type Spaces = Vec<(SpaceId, Arc<Space>)>;

/// Durably replaces the checkpoint with the rows that are visible at `at`.
pub(crate) fn save(
    directory: &Path,
    position: Persisted,
    spaces: &[(SpaceId, Arc<Space>)],
    at: Timestamp,
    progress: &dyn Fn(u64),
) -> Result<(), EngineError> {
    let (temporary, path) = (directory.join(TEMPORARY_FILE), directory.join(FILE));
    let saved = write(&temporary, position, spaces, at, progress)
        .and_then(|()| fs::rename(&temporary, &path))
        .and_then(|()| File::open(directory)?.sync_all())
        // `Congee::open` may have created the directory, so its own name must become durable too.
        .and_then(|()| File::open(directory.join(".."))?.sync_all());
    saved.map_err(|source| {
        // If this fails too, the next checkpoint overwrites the file.
        let _ = fs::remove_file(&temporary);
        let context = format!("could not write checkpoint file {}", path.display());
        match source.kind() {
            ErrorKind::StorageFull => EngineError::NoSpace { context, message: source.to_string() },
            _ => EngineError::io(context, source),
        }
    })
}

fn write(
    path: &Path,
    position: Persisted,
    spaces: &[(SpaceId, Arc<Space>)],
    at: Timestamp,
    progress: &dyn Fn(u64),
) -> io::Result<()> {
    let mut file = BufWriter::new(File::create(path)?);
    let mut buffer = Vec::new();
    let mut put = |kind: u8, parts: &[&[u8]]| {
        buffer.clear();
        frame::encode(SEED, kind, parts, &mut buffer);
        file.write_all(&buffer)
    };
    put(HEADER, &[MAGIC, &position.index.0.to_le_bytes(), &position.at.0.to_le_bytes()])?;
    let mut rows = 0u64;
    for (id, space) in spaces {
        put(SPACE, &[&id.0.to_le_bytes()])?;
        let mut scan = Scan::new(Arc::clone(space), KeyRange::ALL, at, Direction::Forward);
        while let Some(row) = scan.next_row() {
            let (committed, value) = row.visible(at).expect("a scan returns only visible rows");
            put(ROW, &[&committed.0.to_le_bytes(), &(row.key.len() as u32).to_le_bytes(), row.key.as_slice(), value])?;
            rows += 1;
            if rows.is_multiple_of(PROGRESS_ROWS) {
                progress(rows);
            }
        }
    }
    put(END, &[])?;
    progress(rows);
    file.flush()?;
    file.get_ref().sync_all()
}

/// Loads the checkpoint. Returns no spaces and log position zero if the directory has none.
pub(crate) fn load(directory: &Path) -> Result<(Persisted, Spaces), EngineError> {
    let path = directory.join(FILE);
    let mut offset = 0;
    // The previous process may have exited between the rename and its sync.
    let synced = File::open(directory).and_then(|directory| directory.sync_all());
    match synced.and_then(|()| File::open(&path)).and_then(|file| read(BufReader::new(file), &mut offset)) {
        Ok(loaded) => Ok(loaded),
        Err(error) => match error.kind() {
            ErrorKind::NotFound => Ok(Default::default()),
            ErrorKind::InvalidData | ErrorKind::UnexpectedEof => Err(EngineError::Corrupt(format!(
                "checkpoint file {} is damaged or truncated at offset {offset}",
                path.display()
            ))),
            ErrorKind::Unsupported => {
                Err(EngineError::Format(format!("checkpoint file {} has an unsupported format", path.display())))
            }
            _ => Err(EngineError::io(format!("could not read checkpoint file {}", path.display()), error)),
        },
    }
}

/// Reads all frames. After an error, `offset` is the start of the frame that caused it.
fn read(mut file: impl Read, offset: &mut usize) -> io::Result<(Persisted, Spaces)> {
    let mut buffer = Vec::new();
    let (kind, header) = read_frame(&mut file, &mut buffer)?;
    let mut header = header.strip_prefix(MAGIC).filter(|_| kind == HEADER).ok_or(ErrorKind::Unsupported)?;
    let index = LogIndex(u64::from_le_bytes(take(&mut header)?));
    let position = Persisted { index, at: Timestamp(u64::from_le_bytes(take(&mut header)?)) };
    let mut spaces = Spaces::new();
    loop {
        *offset += buffer.len();
        let (kind, mut payload) = read_frame(&mut file, &mut buffer)?;
        match kind {
            SPACE => spaces.push((SpaceId(u32::from_le_bytes(take(&mut payload)?)), Arc::new(Space::new()))),
            ROW => {
                let at = Timestamp(u64::from_le_bytes(take(&mut payload)?));
                let key_bytes = u32::from_le_bytes(take(&mut payload)?) as usize;
                let (key, value) = payload.split_at_checked(key_bytes).ok_or(ErrorKind::InvalidData)?;
                let (_, space) = spaces.last().ok_or(ErrorKind::InvalidData)?;
                space.write(key, Some(value), at, &pin());
            }
            END => return Ok((position, spaces)),
            _ => return Err(ErrorKind::InvalidData.into()),
        }
    }
}

/// Reads the next frame into `buffer`, verifies its checksums, and returns its kind and payload.
fn read_frame<'a>(file: &mut impl Read, buffer: &'a mut Vec<u8>) -> io::Result<(u8, &'a [u8])> {
    buffer.resize(FRAME_HEADER_BYTES, 0);
    file.read_exact(buffer)?;
    let header = frame::decode_header(SEED, buffer).map_err(|_| ErrorKind::InvalidData)?;
    file.by_ref().take(header.payload_bytes.into()).read_to_end(buffer)?;
    let frame = frame::decode(SEED, buffer).map_err(|_| ErrorKind::InvalidData)?;
    Ok((frame.kind, frame.payload))
}

fn take<const N: usize>(bytes: &mut &[u8]) -> io::Result<[u8; N]> {
    let mut field = [0; N];
    bytes.read_exact(&mut field)?;
    Ok(field)
}
