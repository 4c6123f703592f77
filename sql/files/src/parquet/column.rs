//! Row-by-row reading of one column of a row group.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use cairn_sql_types::datum::Array;
use cairn_sql_types::{Datum, TypeId};
use parquet::column::reader::{ColumnReader, ColumnReaderImpl, get_column_reader};
use parquet::data_type::DataType;
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::RowGroupMetaData;
use parquet::file::properties::ReaderProperties;
use parquet::file::serialized_reader::SerializedPageReader;

use super::schema::{Leaf, Shape};
use super::source::{PageStats, Pages, Source, external};
use super::value::Stored;

/// The number of values decoded at a time.
const VALUES: u64 = 1024;

/// A column reader. It must not be used after an error.
pub(super) trait Column: Send {
    /// Returns the next row's value.
    fn next(&mut self) -> Result<Datum>;
    /// Skips up to `rows` rows, by whole pages where possible, and returns the number skipped.
    fn skip(&mut self, rows: usize) -> Result<usize>;
}

/// Opens a column. `element` is the element type if it is a list.
pub(super) fn column(
    source: &Arc<Source>,
    group: &RowGroupMetaData,
    shape: Shape,
    element: TypeId,
) -> Result<Box<dyn Column>> {
    let (at, leaf, list) = match shape {
        Shape::Plain(at, leaf) => (at, leaf, None),
        Shape::List(at, leaf, empty) => (at, leaf, Some(List { empty, element })),
        Shape::Nested(what) => return Err(ParquetError::NYI(what.to_owned())),
    };
    let about = group.column(at);
    let stats = Arc::new(PageStats::new(list.is_some(), about.compression()));
    let pages = Arc::new(Pages { source: source.clone(), stats: stats.clone() });
    let rows = usize::try_from(group.num_rows())?;
    // Writers have used the codec LZ4 for three formats: Hadoop's framing, raw blocks and LZ4 frames.
    let properties = ReaderProperties::builder().set_backward_compatible_lz4(true).build();
    let pages = SerializedPageReader::new_with_properties(pages, about, rows, None, properties.into())?;
    let levels = about.column_descr().max_def_level();
    let part = Part { levels, leaf, list, stats };
    Ok(match get_column_reader(about.column_descr_ptr(), Box::new(pages)) {
        ColumnReader::BoolColumnReader(reader) => Box::new(Typed::new(reader, part)),
        ColumnReader::Int32ColumnReader(reader) => Box::new(Typed::new(reader, part)),
        ColumnReader::Int64ColumnReader(reader) => Box::new(Typed::new(reader, part)),
        ColumnReader::Int96ColumnReader(reader) => Box::new(Typed::new(reader, part)),
        ColumnReader::FloatColumnReader(reader) => Box::new(Typed::new(reader, part)),
        ColumnReader::DoubleColumnReader(reader) => Box::new(Typed::new(reader, part)),
        ColumnReader::ByteArrayColumnReader(reader) => Box::new(Typed::new(reader, part)),
        ColumnReader::FixedLenByteArrayColumnReader(reader) => Box::new(Typed::new(reader, part)),
    })
}

/// The state of a column reader that does not depend on the physical type.
struct Part {
    /// The definition level of a value that is not NULL.
    levels: i16,
    leaf: Leaf,
    list: Option<List>,
    stats: Arc<PageStats>,
}

#[derive(Clone, Copy)]
struct List {
    /// The definition level of an empty list.
    empty: i16,
    element: TypeId,
}

struct Typed<T: DataType> {
    reader: ColumnReaderImpl<T>,
    part: Part,
    definitions: Vec<i16>,
    repetitions: Vec<i16>,
    values: Vec<T::T>,
    /// The number of decoded rows, of which `row` have been returned.
    rows: usize,
    row: usize,
    /// The number of decoded values that have been returned.
    value: usize,
    /// The number of undecoded values, including NULLs, in the current page.
    left: u64,
}

impl<T: DataType> Typed<T>
where
    T::T: Stored,
{
    fn new(reader: ColumnReaderImpl<T>, part: Part) -> Self {
        let (definitions, repetitions, values) = (Vec::new(), Vec::new(), Vec::new());
        Self { reader, part, definitions, repetitions, values, rows: 0, row: 0, value: 0, left: 0 }
    }

    /// Decodes up to `rows` rows, and returns the number of levels.
    fn decode(&mut self, rows: usize) -> Result<usize> {
        self.definitions.clear();
        self.repetitions.clear();
        self.values.clear();
        (self.row, self.value) = (0, 0);
        let (definitions, repetitions) = (Some(&mut self.definitions), Some(&mut self.repetitions));
        let (rows, _, levels) = self.reader.read_records(rows, definitions, repetitions, &mut self.values)?;
        self.rows = rows;
        Ok(levels)
    }

    /// Decodes the next rows of a column that is not a list. They come from one page, which bounds the memory in use.
    fn more(&mut self) -> Result<()> {
        loop {
            self.part.stats.last.store(u64::MAX, Ordering::Relaxed);
            self.decode(self.left.clamp(1, VALUES) as usize)?;
            let last = self.part.stats.last.load(Ordering::Relaxed);
            let before = if last == u64::MAX { self.left } else { last };
            self.left = before.saturating_sub(self.rows as u64);
            match self.rows {
                0 if last == u64::MAX => return Err(too_short()),
                // A page may be empty.
                0 => {}
                _ => return Ok(()),
            }
        }
    }

    fn value(&mut self) -> Result<Datum> {
        let value = self.values.get(self.value).ok_or_else(too_short)?;
        self.value += 1;
        value.datum(self.part.leaf).map_err(external)
    }

    fn list(&mut self, list: List) -> Result<Datum> {
        self.part.stats.all.store(0, Ordering::Relaxed);
        let levels = self.decode(1)?;
        match self.definitions.first() {
            None => return Err(too_short()),
            Some(level) if *level < list.empty => return Ok(Datum::Null),
            Some(level) if *level == list.empty => return Ok(array(list.element, Vec::new())),
            Some(_) => {}
        }
        let mut elements = Vec::with_capacity(levels);
        for at in 0..levels {
            let is_present = self.definitions[at] == self.part.levels;
            elements.push(if is_present { self.value()? } else { Datum::Null });
        }
        Ok(array(list.element, elements))
    }
}

impl<T: DataType> Column for Typed<T>
where
    T::T: Stored,
{
    fn next(&mut self) -> Result<Datum> {
        if let Some(list) = self.part.list {
            return self.list(list);
        }
        if self.row == self.rows {
            self.more()?;
        }
        // A required column has no definition levels.
        let is_present = self.part.levels == 0 || self.definitions.get(self.row) == Some(&self.part.levels);
        self.row += 1;
        if is_present { self.value() } else { Ok(Datum::Null) }
    }

    fn skip(&mut self, rows: usize) -> Result<usize> {
        self.reader.skip_records(rows)
    }
}

fn array(element: TypeId, elements: Vec<Datum>) -> Datum {
    // The length fits, because `Source` rejects lists with more than `ELEMENTS_MAX` elements.
    let dimensions = if elements.is_empty() { Vec::new() } else { vec![(elements.len() as i32, 1)] };
    Datum::Array(Arc::new(Array { element, dimensions, elements }))
}

fn too_short() -> ParquetError {
    ParquetError::EOF("a column has fewer values than there are rows".to_owned())
}
