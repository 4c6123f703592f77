//! Files of the server in FROM: what the binder asks of whoever looks into them, and what a query gets to read.
//!
//! ```text
//! read_csv('sales.csv', header => true)  --FileCall-->  Files::look  --FileRelation-->  columns for the binder
//!                                                                                       rows for the back end
//! ```
//! Looking into a file takes long. A thread that must not be held up has no [`Files`]: there the binder answers
//! [`cairn_sql_types::large::elsewhere`], and the statement has to be bound on another thread.

use std::fmt;
use std::sync::Arc;

use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, Type};

use crate::notice::Notice;

/// What a file is written in.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileFormat {
    /// Lines of separated values: `read_csv`.
    Csv,
    /// Apache Parquet: `read_parquet`.
    Parquet,
}

impl FileFormat {
    /// The function that reads it.
    pub const fn function(self) -> &'static str {
        match self {
            FileFormat::Csv => "read_csv",
            FileFormat::Parquet => "read_parquet",
        }
    }

    /// The format that a function reads.
    pub fn of_function(name: &str) -> Option<Self> {
        [FileFormat::Csv, FileFormat::Parquet].into_iter().find(|format| format.function() == name)
    }
}

/// One call of such a function, all of it constant.
#[derive(Clone, Debug)]
pub struct FileCall {
    /// Which function.
    pub format: FileFormat,
    /// Names of files, and patterns of names.
    pub names: Vec<Arc<str>>,
    /// `name => value`
    pub options: Vec<FileOption>,
    /// `AS (name type, ...)`
    pub columns: Option<Vec<(Arc<str>, Type)>>,
}

/// A named argument.
#[derive(Clone, Debug)]
pub struct FileOption {
    /// Its name, in lower case.
    pub name: Arc<str>,
    /// Its value: a text, a number or a truth value.
    pub value: Datum,
}

/// Looks into the server's files.
pub trait Files: fmt::Debug + Send + Sync {
    /// Finds out what a call gives. Errors name the file, and the option that helps.
    fn look(&self, call: &FileCall, context: &EvalContext<'_>) -> Result<Arc<dyn FileRelation>, SqlError>;
}

/// Files as a relation: their columns are known.
pub trait FileRelation: fmt::Debug + Send + Sync {
    /// The function that reads them.
    fn function(&self) -> &'static str;
    /// Names and types of the columns.
    fn columns(&self) -> &[(Arc<str>, Type)];
    /// About how many rows there are: for the choice among plans.
    fn rows_about(&self) -> usize;
    /// What was decided without being sure of it.
    fn notices(&self) -> &[Notice];
    /// Begins to read these columns (positions, ascending). Files that have changed since are looked at again; 0A000 when
    /// they have other columns now.
    fn open(self: Arc<Self>, columns: &[usize], context: &EvalContext<'_>) -> Result<Box<dyn FileRows>, SqlError>;
}

/// Rows on their way out of files.
pub trait FileRows: Send {
    /// The next rows, a bounded number of them; `None` at the end. Each has a place for every column of the relation; those that
    /// nobody asked for are NULL. `check` is called now and then, and its error ends the reading.
    fn next(
        &mut self,
        context: &EvalContext<'_>,
        check: &dyn Fn() -> Result<(), SqlError>,
    ) -> Result<Option<Vec<Vec<Datum>>>, SqlError>;
}
