//! Scans of external files.

use std::sync::Arc;

use cairn_sql_parser::files::{FileRelation, FileRows};
use cairn_sql_types::{Datum, SqlError};

use super::source::{BYTES_MAX, Columns, ScanSpec, passes};
use crate::aggregate::size_of_datum;
use crate::context::Run;
use crate::value::Writer;

/// An open scan of files.
pub(super) struct FileScan {
    rows: Box<dyn FileRows>,
    /// Rows that have been read but not yet filtered.
    ready: std::vec::IntoIter<Vec<Datum>>,
}

impl FileScan {
    pub(super) fn new(file: &Arc<dyn FileRelation>, wanted: &ScanSpec, run: &Run) -> Result<Self, SqlError> {
        let mut columns = [wanted.columns.as_slice(), &wanted.tested].concat();
        columns.sort_unstable();
        columns.dedup();
        Ok(Self { rows: file.clone().open(&columns, &run.eval())?, ready: Vec::new().into_iter() })
    }

    /// Returns up to `rows` rows that pass the filters, or `None` at the end.
    pub(super) fn batch(&mut self, wanted: &ScanSpec, run: &Run, rows: usize) -> Result<Option<Columns>, SqlError> {
        let context = run.eval();
        let mut writers: Vec<Writer> = wanted.types.iter().map(|ty| Writer::new(*ty, 64)).collect();
        let (mut found, mut bytes) = (0, 0);
        while found < rows && bytes < BYTES_MAX {
            let Some(row) = self.ready.next() else {
                match self.rows.next(&context, &|| run.check_cancel())? {
                    Some(next) => self.ready = next.into_iter(),
                    None if found == 0 => return Ok(None),
                    None => break,
                }
                continue;
            };
            if !passes(&wanted.conditions, &context, &row)? {
                continue;
            }
            for (writer, column) in writers.iter_mut().zip(&wanted.columns) {
                writer.push(&row[*column])?;
                bytes += size_of_datum(&row[*column]);
            }
            found += 1;
        }
        Ok(Some(Columns { arrays: writers.into_iter().map(Writer::finish).collect(), rows: found }))
    }
}
