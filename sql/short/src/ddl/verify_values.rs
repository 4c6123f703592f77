//! Verification of long values: each reference has its value, and each value has a reference.

use cairn_sql_catalog::schema::Table;
use cairn_sql_types::SqlError;
use cairn_sql_types::row::long::Attachment;

use super::DataContext;
use super::verify::EntryCounts;
use crate::api::Stop;

/// The counts of a table's long values.
#[derive(Clone, Copy, Debug, Default)]
pub struct ValueCounts {
    /// The references, those whose keys exist, and all stored values.
    pub entries: EntryCounts,
    /// The values whose keys exist, but whose content is not that of their references.
    pub damaged: u64,
}

impl ValueCounts {
    /// Returns the counts with those of one more row, and that row with its values attached unless one is lost.
    pub(super) fn with_row(
        mut self,
        data: &DataContext<'_>,
        table: &Table,
        (key, row): (&[u8], &[u8]),
    ) -> Result<(Self, Option<Vec<u8>>), Stop> {
        let (mut attached, mut stored, mut is_whole) = (row.to_vec(), Vec::new(), true);
        for reference in table.layout.tail(row).map_err(SqlError::from)?.references() {
            stored.clear();
            let exists = match table.value_space() {
                Some(space) => data.shard.get(data.txn, space, &reference.key(key), &mut stored)?,
                None => false,
            };
            let is_intact = match reference.attach(&stored, &mut attached) {
                Err(error) if !crate::long_values::may_lack_value(&error) => return Err(error.into()),
                _ => (table.layout.tail(&attached).map_err(SqlError::from)?)
                    .attachment(reference.column, Attachment::Value)
                    .is_some_and(|image| reference.is_intact(image)),
            };
            self.entries.expected += 1;
            self.entries.found += u64::from(exists);
            self.damaged += u64::from(exists && !is_intact);
            is_whole &= is_intact;
        }
        Ok((self, is_whole.then_some(attached)))
    }
}
