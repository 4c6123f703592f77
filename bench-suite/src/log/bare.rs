//! Baseline for the WAL: a loop that writes one record per writer in a single call and then syncs.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use super::{Counted, FILE_BYTES, Load, Measured, Sample};
use crate::error::{BenchError, output};

/// More than one sample of the default duration writes.
const RESERVED_BYTES: u64 = 1 << 30;

/// A file that is overwritten cyclically.
pub(super) struct Bare {
    path: PathBuf,
    /// The zero-filled file, or `None` if each sample starts with space that is only reserved.
    written: Option<File>,
    group: Vec<u8>,
    offset: u64,
}

impl Bare {
    pub(super) fn make(directory: &Path, group_bytes: usize, reserved: bool) -> Result<Self, BenchError> {
        let path = directory.join("bare");
        let written = if reserved { None } else { Some(write_zeros(&path)?) };
        Ok(Self { path, written, group: vec![7; group_bytes], offset: 0 })
    }

    /// Takes one sample, continuing at the previous offset.
    pub(super) fn write(&mut self, load: Load) -> Result<Measured, BenchError> {
        let failed = |verb: &'static str| BenchError::io(verb, &self.path);
        let group_bytes = self.group.len() as u64;
        let reserved;
        let (file, file_bytes) = match &self.written {
            Some(file) => (file, FILE_BYTES),
            None => {
                self.offset = 0;
                reserved = reserve(&self.path)?;
                (&reserved, RESERVED_BYTES)
            }
        };
        let mut syncs = 0;
        let mut sample = Sample::begin();
        while sample.begun.elapsed() < load.time {
            if self.offset + group_bytes > file_bytes {
                self.offset = 0;
            }
            let begun = Instant::now();
            file.write_all_at(&self.group, self.offset).map_err(failed("write"))?;
            file.sync_data().map_err(failed("sync"))?;
            let micros = begun.elapsed().as_secs_f64() * 1e6;
            sample.latencies.extend(std::iter::repeat_n(micros, load.writers));
            self.offset += group_bytes;
            syncs += 1;
        }
        Ok(sample.end(Counted { syncs, writes: syncs, written_bytes: syncs * group_bytes }))
    }
}

fn write_zeros(path: &Path) -> Result<File, BenchError> {
    let failed = |verb: &'static str| BenchError::io(verb, path);
    let file = File::create_new(path).map_err(failed("create"))?;
    let zeros = vec![0; 1 << 20];
    for offset in (0..FILE_BYTES).step_by(zeros.len()) {
        file.write_all_at(&zeros, offset).map_err(failed("write"))?;
    }
    file.sync_all().map_err(failed("sync"))?;
    Ok(file)
}

/// Creates an empty file and reserves its space with `fallocate`.
fn reserve(path: &Path) -> Result<File, BenchError> {
    let failed = |verb: &'static str| BenchError::io(verb, path);
    let file = File::create(path).map_err(failed("create"))?;
    output(Command::new("fallocate").args(["-l", &RESERVED_BYTES.to_string()]).arg(path))?;
    file.sync_all().map_err(failed("sync"))?;
    Ok(file)
}
