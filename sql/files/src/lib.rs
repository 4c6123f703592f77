//! # cairn-sql-files: CSV, JSON and Parquet files as relations
//!
//! Implements `read_csv`, `read_json` and `read_parquet`, and the file access of COPY. For CSV it infers the encoding,
//! delimiter, header and column types from a sample.
//!
//! ```text
//!  binder     FileCall --> ServerFiles::look --> paths.rs    glob expansion
//!                                                csv/        encoding, layout, types --> FileRelation
//!                                                parquet/    types
//!  analytics  FileRelation::open --> batches of rows with the requested columns
//! ```
//!
//! **Invariants**
//! - No row is dropped or misread silently. An ambiguity in the sample is an error that names the value and the option
//!   that resolves it, or a notice if the likely reading loses no data.
//! - Errors name the file, line and column, and use the SQLSTATE of PostgreSQL's COPY for the same problem.
//! - Memory use is bounded by fixed limits on rows and pages, never by the sizes that a file declares.
//! - Every function may block, so callers must run on threads that may wait for a disk.
//! - COPY TO writes a temporary file and renames it when it is complete.
//!
//! **Reading order:** `options`, `paths`, `csv`, `json`, `parquet`, `partition`, `copy_file`.
//!
//! Network locations are not supported. COPY's own formats are in `cairn-sql-protocol`.

mod column_names;
mod copy_file;
mod csv;
mod json;
mod options;
mod parquet;
mod partition;
mod paths;

use std::collections::HashSet;
use std::sync::Arc;

use cairn_sql_parser::Notice;
use cairn_sql_parser::files::{FileCall, FileFormat, FileRelation, Files};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{SqlError, SqlState};

pub use self::parquet::{ParquetColumns, ParquetReader, ParquetWriter};
pub use copy_file::{FileReader, FileWriter};
#[doc(hidden)]
pub use csv::upload::CsvUpload;

/// Reads files with the privileges of the server process.
#[derive(Debug)]
pub struct ServerFiles;

impl Files for ServerFiles {
    fn look(&self, call: &FileCall, _: &EvalContext<'_>) -> Result<Arc<dyn FileRelation>, SqlError> {
        match call.format {
            FileFormat::Csv => Ok(Arc::new(csv::Relation::inspect(call)?)),
            FileFormat::Json => Ok(Arc::new(json::Relation::inspect(call)?)),
            FileFormat::Parquet => Ok(Arc::new(parquet::Relation::inspect(call)?)),
        }
    }
}

/// Denies all file access with the given error.
#[derive(Debug)]
pub struct NoFiles(pub SqlError);

impl Files for NoFiles {
    fn look(&self, _: &FileCall, _: &EvalContext<'_>) -> Result<Arc<dyn FileRelation>, SqlError> {
        Err(self.0.clone())
    }
}

/// Returns the notice for a column that only some files have.
pub(crate) fn missing_in_some_files(name: &str) -> Notice {
    let message = format!("only some of the files have a column \"{name}\"; it is NULL in the others");
    notice(message)
}

pub(crate) fn notice(message: String) -> Notice {
    Notice { state: SqlState::SUCCESSFUL_COMPLETION, message }
}

/// Removes repeated notices: the files of one pattern usually cause the same ones.
pub(crate) fn distinct(mut notices: Vec<Notice>) -> Vec<Notice> {
    let mut seen = HashSet::new();
    notices.retain(|notice| seen.insert(notice.message.clone()));
    notices
}

/// Returns the error for files whose columns changed after the statement was bound.
pub(crate) fn changed() -> SqlError {
    let mut error = SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "cached plan must not change result type");
    // pgjdbc prepares the statement again when it sees this routine name.
    error.fields_mut().routine = Some("RevalidateCachedQuery");
    error.detail("The columns of a file have changed since the statement was prepared.")
}
