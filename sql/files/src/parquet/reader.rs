//! The reader of one Parquet file for COPY FROM.

use std::path::PathBuf;
use std::sync::Arc;

use cairn_sql_types::{Datum, SqlError, Type};

use super::Relation;
use super::rows::Rows;
use crate::copy_file::with_client_side_hint;
use crate::options::ParquetOptions;

/// COPY FROM with FORMAT parquet.
pub struct ParquetReader {
    pub(super) relation: Arc<Relation>,
    rows: Option<Rows>,
}

impl ParquetReader {
    /// Opens the file and reads its schema. Errors are as described in the [crate documentation](crate).
    pub fn open(path: &str) -> Result<Self, SqlError> {
        let relation =
            Relation::of(vec![Arc::from(path)], vec![PathBuf::from(path)], ParquetOptions { hive_partitioning: false });
        let relation = relation.map_err(|error| with_client_side_hint(error, "COPY FROM", "read"))?;
        Ok(Self { relation: Arc::new(relation), rows: None })
    }

    /// Returns the names and types of the columns.
    pub fn columns(&self) -> &[(Arc<str>, Type)] {
        &self.relation.columns
    }

    /// Starts a scan of `columns`. The other columns are NULL in all rows.
    pub fn want(&mut self, columns: &[usize]) -> Result<(), SqlError> {
        self.rows = Some(self.relation.clone().rows(columns)?);
        Ok(())
    }

    /// Returns the next batch of rows, or `None` at the end.
    pub fn batch(&mut self) -> Result<Option<Vec<Vec<Datum>>>, SqlError> {
        match &mut self.rows {
            Some(rows) => rows.batch(&|| Ok(())),
            None => Ok(None),
        }
    }
}

impl std::fmt::Debug for ParquetReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ParquetReader").field("relation", &self.relation).finish_non_exhaustive()
    }
}
