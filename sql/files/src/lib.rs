//! # cairn-sql-files: files that people have, as relations
//!
//! `SELECT * FROM read_csv('sales.csv')`: nobody has said which columns there are, what separates them, or whether `1.234` is more
//! than a thousand. This crate finds out by looking, and reads the rows by what it found.
//!
//! ```text
//!  binder    FileCall --> ServerFiles::look --> names.rs     which files
//!                                               csv/         encoding, layout, types    --> FileRelation: columns
//!                                               parquet/     types
//!  analytics                     FileRelation::open --> rows in batches                  <-- its columns, its conditions
//! ```
//!
//! **Promises**
//! - No row is dropped in silence, no value is read wrongly in silence. What a sample cannot decide is an error that names the
//!   value and the option which decides it, or a notice where the likely reading loses nothing.
//! - Errors name file, line and column, and have PostgreSQL's SQLSTATE for the like in COPY.
//! - Memory is bounded by the longest row, never by what a file says about itself.
//! - All here blocks: it runs on threads that may wait for a disk.
//!
//! - A file that COPY writes has its name only when it is whole.
//!
//! **Missing on purpose.** Compressed CSV, addresses on the network, the formats of COPY (they are in `cairn-sql-protocol`).

mod column_names;
mod copy_file;
mod csv;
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

/// Files as this process sees them.
#[derive(Debug)]
pub struct ServerFiles;

impl Files for ServerFiles {
    fn look(&self, call: &FileCall, _: &EvalContext<'_>) -> Result<Arc<dyn FileRelation>, SqlError> {
        match call.format {
            FileFormat::Csv => Ok(Arc::new(csv::Relation::inspect(call)?)),
            FileFormat::Parquet => Ok(Arc::new(parquet::Relation::inspect(call)?)),
        }
    }
}

/// Where nobody may look into files, with the reason.
#[derive(Debug)]
pub struct NoFiles(pub SqlError);

impl Files for NoFiles {
    fn look(&self, _: &FileCall, _: &EvalContext<'_>) -> Result<Arc<dyn FileRelation>, SqlError> {
        Err(self.0.clone())
    }
}

/// Tells of a column that not all files have.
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

/// The columns of files have changed since the statement was bound.
pub(crate) fn changed() -> SqlError {
    let mut error = SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "cached plan must not change result type");
    // pgjdbc prepares the statement again when it reads this name.
    error.fields_mut().routine = Some("RevalidateCachedQuery");
    error.detail("The columns of a file have changed since the statement was prepared.")
}
