//! Parquet files as a relation. The `parquet` library decodes the pages. Files are untrusted, so their declared sizes
//! are validated before the library uses them.
//!
//! ```text
//!  footer --thrift.rs--> library --schema.rs--> columns and their types
//!  pages  --source.rs--> library --column.rs--> values --value.rs--> rows.rs
//! ```
//! A scan holds one page of each requested column in memory.

mod arrow_types;
mod chunk;
mod column;
mod reader;
mod rows;
mod schema;
mod source;
mod thrift;
mod value;
mod write;

use std::path::PathBuf;
use std::sync::Arc;

use cairn_sql_parser::Notice;
use cairn_sql_parser::files::{FileCall, FileFormat, FileRelation, FileRows};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{SqlError, SqlState, Type, TypeId};

pub use self::reader::ParquetReader;
use self::schema::{FileColumn, Leaf, Shape};
use self::source::Source;
pub use self::write::{ParquetColumns, ParquetWriter};
use crate::options::ParquetOptions;
use crate::partition::Partitions;
use crate::paths::{Stamp, are_current, resolve_paths};
use crate::{distinct, missing_in_some_files};

/// The Parquet files of one call, as they were at inspection.
#[derive(Debug)]
pub(crate) struct Relation {
    names: Vec<Arc<str>>,
    options: ParquetOptions,
    files: Vec<ParquetFile>,
    partitions: Partitions,
    columns: Vec<(Arc<str>, Type)>,
    rows_about: usize,
    notices: Vec<Notice>,
}

/// One file.
#[derive(Debug)]
struct ParquetFile {
    path: PathBuf,
    stamp: Stamp,
    columns: Vec<FileColumn>,
    /// Each column's position in the relation.
    positions: Vec<usize>,
}

impl Relation {
    pub(crate) fn inspect(call: &FileCall) -> Result<Self, SqlError> {
        let options = ParquetOptions::new(call)?;
        if call.columns.is_some() {
            let message = "a column definition list is redundant for read_parquet";
            let hint = "The file defines its columns. To rename them, use AS t(a, b).";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).hint(hint));
        }
        Self::of(call.names.clone(), resolve_paths(&call.names)?, options)
    }

    fn of(names: Vec<Arc<str>>, paths: Vec<PathBuf>, options: ParquetOptions) -> Result<Self, SqlError> {
        let mut notices = Vec::new();
        let mut files = Vec::with_capacity(paths.len());
        let mut rows = 0u64;
        for path in paths {
            let (source, stamp) = Source::open(&path)?;
            let metadata = source.metadata()?;
            let about = metadata.file_metadata();
            let mut columns = source.guard(|| Ok(schema::columns(about.schema_descr(), &mut notices)))?;
            arrow_types::apply(&source, about, &mut columns, &mut notices);
            if columns.is_empty() {
                let message = format!("file \"{}\" has no columns", path.display());
                return Err(SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, message));
            }
            rows = rows.saturating_add(u64::try_from(about.num_rows()).unwrap_or(0));
            files.push(ParquetFile { path, stamp, columns, positions: Vec::new() });
        }
        let mut columns = union_columns(&mut files, &mut notices)?;
        let paths = files.iter().map(|file| file.path.as_path());
        let partitions = match options.hive_partitioning {
            true => Partitions::append_columns(paths, false, &mut columns, &mut notices),
            false => Partitions::default(),
        };
        let rows_about = usize::try_from(rows).unwrap_or(usize::MAX);
        Ok(Self { names, options, files, partitions, columns, rows_about, notices: distinct(notices) })
    }

    /// Fails with 0A000 if a requested column has an unsupported nested type.
    fn check_readable(&self, columns: &[usize]) -> Result<(), SqlError> {
        for file in &self.files {
            for (column, place) in file.columns.iter().zip(&file.positions) {
                if let Shape::Nested(what) = column.shape
                    && columns.contains(place)
                {
                    return Err(rows::nested(what, &column.name, file));
                }
            }
        }
        Ok(())
    }

    fn rows(self: Arc<Self>, columns: &[usize]) -> Result<rows::Rows, SqlError> {
        self.check_readable(columns)?;
        Ok(rows::Rows::new(self, columns))
    }
}

impl FileRelation for Relation {
    fn function(&self) -> &'static str {
        FileFormat::Parquet.function()
    }

    fn columns(&self) -> &[(Arc<str>, Type)] {
        &self.columns
    }

    fn rows_about(&self) -> usize {
        self.rows_about
    }

    fn notices(&self) -> &[Notice] {
        &self.notices
    }

    fn open(self: Arc<Self>, columns: &[usize], _: &EvalContext<'_>) -> Result<Box<dyn FileRows>, SqlError> {
        if are_current(&self.names, self.files.iter().map(|file| (&file.path, file.stamp))) {
            return Ok(Box::new(self.rows(columns)?));
        }
        let now = Self::of(self.names.clone(), resolve_paths(&self.names)?, self.options)?;
        match now.columns == self.columns {
            true => Ok(Box::new(Arc::new(now).rows(columns)?)),
            false => Err(crate::changed()),
        }
    }
}

/// Returns the union of the files' columns, matched by name.
fn union_columns(files: &mut [ParquetFile], notices: &mut Vec<Notice>) -> Result<Vec<(Arc<str>, Type)>, SqlError> {
    // Each column's name, type and number of files. The type is `None` while it has only been Parquet's null type.
    let mut columns: Vec<(Arc<str>, Option<Type>, usize)> = Vec::new();
    for file in &mut *files {
        for column in &file.columns {
            let ty = (!matches!(column.shape, Shape::Plain(_, Leaf::Null))).then_some(column.ty);
            let known = columns.iter().position(|(name, ..)| **name == *column.name);
            file.positions.push(known.unwrap_or(columns.len()));
            let Some(known) = known else {
                columns.push((Arc::from(&*column.name), ty, 1));
                continue;
            };
            let (name, before, files) = &mut columns[known];
            *files += 1;
            *before = match (*before, ty) {
                (Some(before), Some(ty)) => Some(common(before, ty).ok_or_else(|| {
                    let (shown, ty, before) = (file.path.display(), ty.name(), before.name());
                    let message = format!("column \"{name}\" is {ty} in file \"{shown}\", but {before} in others");
                    let hint = "Read the files separately, cast the column, and combine the results with UNION ALL.";
                    SqlError::new(SqlState::DATATYPE_MISMATCH, message).hint(hint)
                })?),
                (before, ty) => before.or(ty),
            };
        }
    }
    notices.extend(
        columns.iter().filter(|(.., count)| *count < files.len()).map(|(name, ..)| missing_in_some_files(name)),
    );
    let column = |(name, ty, _): (Arc<str>, Option<Type>, usize)| (name, ty.unwrap_or(Type::plain(TypeId::TEXT)));
    Ok(columns.into_iter().map(column).collect())
}

/// Returns the common type if the types differ only in modifier or integer width.
fn common(one: Type, other: Type) -> Option<Type> {
    const INTEGERS: [TypeId; 3] = [TypeId::INT2, TypeId::INT4, TypeId::INT8];
    let width = |ty: Type| INTEGERS.iter().position(|id| *id == ty.id);
    match (width(one), width(other)) {
        _ if one == other => Some(one),
        _ if one.id == other.id => Some(Type::plain(one.id)),
        (Some(one), Some(other)) => Some(Type::plain(INTEGERS[one.max(other)])),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
