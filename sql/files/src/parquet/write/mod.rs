//! The Parquet writer for COPY TO. It buffers one row group at a time.

mod buffer;
mod form;

use std::sync::Arc;

use cairn_sql_types::{Datum, SqlError, SqlState};
use parquet::basic::{Compression, Repetition};
use parquet::errors::{ParquetError, Result as LibraryResult};
use parquet::file::properties::WriterProperties;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::Type as Node;

use self::buffer::{ColumnBuffer, column_buffer};
pub use self::form::ParquetColumns;

/// The maximum number of rows in a row group. Readers parallelize over row groups.
const GROUP_ROWS: usize = 128 << 10;
/// The buffered size at which a row group is written early.
const GROUP_BYTES: usize = 64 << 20;

/// Encodes rows as a Parquet file. The caller stores or sends the bytes.
pub struct ParquetWriter {
    file: SerializedFileWriter<Vec<u8>>,
    names: Vec<Arc<str>>,
    buffers: Vec<Box<dyn ColumnBuffer>>,
    rows: usize,
    bytes: usize,
}

impl ParquetWriter {
    /// Starts a file with these columns.
    pub fn new(columns: &ParquetColumns) -> Result<Self, SqlError> {
        let schema = || {
            let fields = columns.columns.iter().map(|(name, written)| written.node(name).map(Arc::new));
            let fields = fields.collect::<LibraryResult<_>>()?;
            Node::group_type_builder("schema").with_repetition(Repetition::REQUIRED).with_fields(fields).build()
        };
        let properties = WriterProperties::builder()
            .set_compression(Compression::SNAPPY)
            .set_created_by(concat!("cairn version ", env!("CARGO_PKG_VERSION")).to_owned())
            .build();
        let file = schema().and_then(|schema| SerializedFileWriter::new(Vec::new(), schema.into(), properties.into()));
        let names = columns.columns.iter().map(|(name, _)| name.clone()).collect();
        let buffers = columns.columns.iter().map(|(_, written)| column_buffer(*written)).collect();
        Ok(Self { file: file.map_err(failed)?, names, buffers, rows: 0, bytes: 0 })
    }

    /// Adds rows that went through [`ParquetColumns::prepare`], and returns the bytes that are ready.
    pub fn write(&mut self, rows: &[Vec<Datum>]) -> Result<Vec<u8>, SqlError> {
        for row in rows {
            for ((value, buffer), name) in row.iter().zip(&mut self.buffers).zip(&self.names) {
                self.bytes += buffer.push(value).map_err(|error| error.context(|| format!("column {name}")))?;
            }
            self.rows += 1;
            if self.rows == GROUP_ROWS || self.bytes >= GROUP_BYTES {
                self.write_group().map_err(failed)?;
            }
        }
        Ok(std::mem::take(self.file.inner_mut()))
    }

    /// Finishes the file and returns its remaining bytes.
    pub fn finish(mut self) -> Result<Vec<u8>, SqlError> {
        let done = if self.rows > 0 { self.write_group() } else { Ok(()) };
        done.and_then(|()| self.file.into_inner()).map_err(failed)
    }

    fn write_group(&mut self) -> LibraryResult<()> {
        let mut group = self.file.next_row_group()?;
        for buffer in &mut self.buffers {
            let Some(mut column) = group.next_column()? else { break };
            buffer.write(&mut column)?;
            column.close()?;
        }
        group.close()?;
        (self.rows, self.bytes) = (0, 0);
        Ok(())
    }
}

impl std::fmt::Debug for ParquetWriter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ParquetWriter").field("names", &self.names).field("rows", &self.rows).finish_non_exhaustive()
    }
}

fn failed(error: ParquetError) -> SqlError {
    SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, format!("could not write a Parquet file: {error}"))
}
