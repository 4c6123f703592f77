//! The scan of Parquet files, in batches of rows.

use std::sync::Arc;

use cairn_sql_parser::files::FileRows;
use cairn_sql_types::error_cause::Cause;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};
use parquet::basic::Compression;
use parquet::errors::ParquetError;
use parquet::file::metadata::{ParquetMetaData, RowGroupMetaData};

use super::chunk::correct_byte_ranges;
use super::column::{Column, column};
use super::schema::Shape;
use super::source::Source;
use super::value::widened;
use super::{ParquetFile, Relation};

/// The limits of a batch.
const BATCH_ROWS: usize = 1024;
const BATCH_BYTES: usize = 1 << 20;

type Check<'a> = &'a dyn Fn() -> Result<(), SqlError>;

/// A scan over all files of a relation, in order.
pub(super) struct Rows {
    relation: Arc<Relation>,
    /// The columns of the relation that the query needs.
    wanted: Vec<usize>,
    file: usize,
    reading: Option<Reading>,
}

/// The scan of one file.
struct Reading {
    source: Arc<Source>,
    metadata: ParquetMetaData,
    /// The next row group.
    group: usize,
    /// The number of rows left in the current row group.
    left: u64,
    /// The number of rows read, for error messages.
    row: u64,
    /// A reader for each requested column that the file has, with its position in the relation.
    columns: Vec<(usize, Box<dyn Column>)>,
}

impl Rows {
    pub(super) fn new(relation: Arc<Relation>, columns: &[usize]) -> Self {
        Self { relation, wanted: columns.to_vec(), file: 0, reading: None }
    }

    pub(super) fn batch(&mut self, check: Check<'_>) -> Result<Option<Vec<Vec<Datum>>>, SqlError> {
        let relation = self.relation.clone();
        let mut rows = Vec::new();
        while rows.is_empty() {
            check()?;
            let Some(file) = relation.files.get(self.file) else { return Ok(None) };
            let reading = match &mut self.reading {
                Some(reading) => reading,
                None => self.reading.insert(Reading::new(file)?),
            };
            if reading.left > 0 {
                reading.rows(&relation, &mut rows)?;
                rows.iter_mut().for_each(|row| relation.partitions.fill(self.file, row));
            } else if !reading.next_group(file, &relation, &self.wanted)? {
                self.reading = None;
                self.file += 1;
            }
        }
        Ok(Some(rows))
    }
}

impl FileRows for Rows {
    fn next(&mut self, _: &EvalContext<'_>, check: Check<'_>) -> Result<Option<Vec<Vec<Datum>>>, SqlError> {
        self.batch(check)
    }
}

impl Reading {
    fn new(file: &ParquetFile) -> Result<Self, SqlError> {
        let (source, stamp) = Source::open(&file.path)?;
        if stamp != file.stamp {
            return Err(crate::changed());
        }
        let metadata = source.metadata()?;
        let metadata = source.guard(|| correct_byte_ranges(&source, metadata))?;
        Ok(Self { source, metadata, group: 0, left: 0, row: 0, columns: Vec::new() })
    }

    /// Advances to the next row group. Returns `false` at the end of the file.
    fn next_group(&mut self, file: &ParquetFile, relation: &Relation, wanted: &[usize]) -> Result<bool, SqlError> {
        let Some(group) = self.metadata.row_groups().get(self.group) else { return Ok(false) };
        self.group += 1;
        self.columns.clear();
        for (stored, place) in file.columns.iter().zip(&file.positions) {
            if !wanted.contains(place) {
                continue;
            }
            let (name, ty) = &relation.columns[*place];
            check_compression(group, stored.shape, file, name)?;
            let element = ty.id.element().unwrap_or(ty.id);
            let column = self.source.guard(|| column(&self.source, group, stored.shape, element));
            self.columns.push((*place, column.map_err(|error| within(error, file, name))?));
        }
        self.left = self.source.guard(|| rows_of(&self.source, group, file, self.columns.is_empty()))?;
        Ok(true)
    }

    fn rows(&mut self, relation: &Relation, rows: &mut Vec<Vec<Datum>>) -> Result<(), SqlError> {
        let width = relation.columns.len();
        let (mut bytes, mut at) = (0, 0);
        let Self { source, columns, left, row, .. } = self;
        let done = source.guard(|| {
            while *left > 0 && rows.len() < BATCH_ROWS && bytes < BATCH_BYTES {
                let mut values = vec![Datum::Null; width];
                bytes += width * size_of::<Datum>();
                for (column, reader) in &mut *columns {
                    at = *column;
                    let value = widened(reader.next()?, relation.columns[at].1.id);
                    bytes += heap_bytes(&value);
                    values[at] = value;
                }
                rows.push(values);
                (*left, *row) = (*left - 1, *row + 1);
            }
            Ok(())
        });
        done.map_err(|error| {
            let name = &relation.columns[at].0;
            error.within(|| format!("file \"{}\", row {}, column {name}", source.path.display(), *row + 1))
        })
    }
}

/// Returns the number of rows in a row group. If no column is read, the declared count is verified against the smallest
/// readable column.
fn rows_of(
    source: &Arc<Source>,
    group: &RowGroupMetaData,
    file: &ParquetFile,
    reads_no_column: bool,
) -> Result<u64, ParquetError> {
    let rows = usize::try_from(group.num_rows())?;
    let plain = |shape: &Shape| match shape {
        Shape::Plain(at, _) if is_readable(group.column(*at).compression()) => {
            Some(group.column(*at).compressed_size())
        }
        _ => None,
    };
    let shapes = file.columns.iter().map(|column| column.shape);
    if reads_no_column && let Some(lightest) = shapes.filter(|shape| plain(shape).is_some()).min_by_key(plain) {
        let found = column(source, group, lightest, TypeId::TEXT)?.skip(rows)?;
        if found < rows {
            return Err(ParquetError::EOF(format!("expected {rows} rows, but found {found}")));
        }
    }
    Ok(rows as u64)
}

/// Returns whether this build supports the codec.
fn is_readable(compression: Compression) -> bool {
    !matches!(compression, Compression::BROTLI(_) | Compression::LZO)
}

fn check_compression(group: &RowGroupMetaData, shape: Shape, file: &ParquetFile, name: &str) -> Result<(), SqlError> {
    let (Shape::Plain(at, _) | Shape::List(at, ..)) = shape else { return Ok(()) };
    let what = match group.columns().get(at).map(|column| column.compression()) {
        Some(Compression::BROTLI(_)) => "Brotli",
        Some(Compression::LZO) => "LZO",
        _ => return Ok(()),
    };
    let error = SqlError::unsupported(format!("compression with {what}"));
    Err(within(error.hint("Write the file with zstd, snappy, gzip or lz4."), file, name))
}

fn within(error: SqlError, file: &ParquetFile, name: &str) -> SqlError {
    error.within(|| format!("file \"{}\", column {name}", file.path.display()))
}

/// Returns the approximate heap size of a value.
fn heap_bytes(value: &Datum) -> usize {
    match value {
        Datum::Text(text) => text.len(),
        Datum::Bytea(bytes) => bytes.len(),
        Datum::Array(array) => array.elements.iter().map(|value| size_of::<Datum>() + heap_bytes(value)).sum(),
        _ => 0,
    }
}

/// Returns error 0A000 for a column with an unsupported nested type.
pub(super) fn nested(what: &str, name: &str, file: &ParquetFile) -> SqlError {
    let message = format!("column \"{name}\" of file \"{}\" is {what}, which is not supported", file.path.display());
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
        .with_cause(Cause::MissingFeature)
        .hint("Select the other columns by name instead of using *.")
}
