//! Storage for materialized batches: in memory up to a limit, then in a temporary file.

use std::fs::File;
use std::io::{Cursor, Write};
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::ipc::reader::StreamReader;
use datafusion::arrow::ipc::writer::StreamWriter;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryLimit, MemoryReservation};
use datafusion::execution::spill_file::SpillFile;

use crate::memory::bytes_of;

/// A store uses at most 1/`SHARE` of the query's memory.
const SHARE: usize = 4;

/// A batch in memory, or its location in the file.
enum Stored {
    Memory(RecordBatch),
    File { offset: u64, length: usize },
}

/// The batches of one materialization.
pub(super) struct Store {
    schema: SchemaRef,
    batches: Vec<Stored>,
    reservation: MemoryReservation,
    task: Arc<TaskContext>,
    spill: Option<Spill>,
}

struct Spill {
    file: File,
    /// Removes the file when it is dropped.
    _entry: Arc<dyn SpillFile>,
    length: u64,
}

impl Store {
    pub(super) fn new(schema: SchemaRef, task: &Arc<TaskContext>) -> Self {
        let reservation = MemoryConsumer::new("materialized rows").register(task.memory_pool());
        Self { schema, batches: Vec::new(), reservation, task: task.clone(), spill: None }
    }

    /// Returns the batch with this number, if it has been stored.
    pub(super) fn get(&self, number: usize) -> Result<Option<RecordBatch>> {
        match (self.batches.get(number), &self.spill) {
            (None, _) => Ok(None),
            (Some(Stored::Memory(batch)), _) => Ok(Some(batch.clone())),
            (Some(Stored::File { offset, length }), Some(spill)) => {
                let mut bytes = vec![0; *length];
                spill.file.read_exact_at(&mut bytes, *offset)?;
                let mut reader = StreamReader::try_new(Cursor::new(bytes), None)?;
                let batch = reader.next().ok_or_else(lost)??;
                Ok(Some(batch))
            }
            (Some(Stored::File { .. }), None) => Err(lost()),
        }
    }

    /// Appends a batch.
    pub(super) fn push(&mut self, batch: &RecordBatch) -> Result<()> {
        let fits = self.spill.is_none() && self.reserve(bytes_of(batch)?);
        let stored = match fits {
            true => Stored::Memory(batch.clone()),
            false => self.write(batch)?,
        };
        self.batches.push(stored);
        Ok(())
    }

    /// Reserves memory, but leaves most of the query's limit to operators that cannot spill.
    fn reserve(&mut self, bytes: usize) -> bool {
        let has_room = match self.task.memory_pool().memory_limit() {
            MemoryLimit::Finite(limit) => self.reservation.size() + bytes <= limit / SHARE,
            MemoryLimit::Infinite | MemoryLimit::Unknown => true,
        };
        has_room && self.reservation.try_grow(bytes).is_ok()
    }

    fn write(&mut self, batch: &RecordBatch) -> Result<Stored> {
        let spill = match &mut self.spill {
            Some(spill) => spill,
            none => none.insert(Spill::new(&self.task)?),
        };
        let mut writer = StreamWriter::try_new(Vec::new(), &self.schema)?;
        writer.write(batch)?;
        let bytes = writer.into_inner()?;
        spill.file.write_all(&bytes)?;
        let offset = spill.length;
        spill.length += bytes.len() as u64;
        Ok(Stored::File { offset, length: bytes.len() })
    }
}

impl Spill {
    fn new(task: &TaskContext) -> Result<Self> {
        let entry = task.runtime_env().disk_manager.create_tmp_file("materializing rows")?;
        let path = entry.path().ok_or_else(lost)?;
        let file = File::options().read(true).write(true).open(path)?;
        Ok(Self { file, _entry: entry, length: 0 })
    }
}

fn lost() -> DataFusionError {
    DataFusionError::Internal("materialized rows are missing from their temporary file".to_owned())
}
