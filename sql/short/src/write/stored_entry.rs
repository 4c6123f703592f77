//! Lookup of the index entry that an existing row has.
//!
//! The entry is normally computed from the row. A function that is wrongly declared IMMUTABLE may have returned another
//! value when the row was written, for example in another time zone. The writer therefore verifies the entries of such
//! an index, so that it neither leaves an entry behind nor removes that of another row.

use std::ops::Bound;

use cairn_sql_types::large::is_offloaded;
use cairn_txn::{Direction, KeyRange};

use super::rows::Writer;
use crate::api::Stop;
use crate::eval::Source;
use crate::index_expr::IndexExprs;
use crate::shape::{Entry, IndexShape};

impl Writer<'_> {
    /// Puts the entry of the locked row with primary key `key` into the empty buffer `out`.
    #[inline]
    pub(super) fn stored_entry(
        &self,
        index: &IndexShape,
        row: &Source<'_>,
        key: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<Entry, Stop> {
        match &index.computed {
            Some(computed) if index.may_drift() => self.verified_entry(index, computed, row, key, out),
            _ => Ok(index.entry(row, key, self.context, out)?),
        }
    }

    fn verified_entry(
        &self,
        index: &IndexShape,
        computed: &IndexExprs,
        row: &Source<'_>,
        key: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<Entry, Stop> {
        let is_expected = index.values(row, self.context, out)?.is_some();
        if !is_expected {
            if !computed.predicate_may_drift {
                return Ok(Entry::None);
            }
            // The predicate may protect the expressions from this row.
            let encoded = computed.encode_values(&index.parts, row, self.context, out);
            if let Err(error) = encoded.and_then(|_| index.append_exclusion_token(row, self.context, out)) {
                return if is_offloaded(&error) { Err(error.into()) } else { Ok(Entry::None) };
            }
        }
        let (space, mut found) = (index.index.space, Vec::new());
        if index.index.is_exclusive()
            && self.shard.get_locked(self.txn, space, out, &mut found)?
            && index.index.primary_in(&found)? == key
        {
            return Ok(Entry::Unique);
        }
        out.extend_from_slice(key);
        if self.shard.get_locked(self.txn, space, out, &mut found)? {
            return Ok(Entry::Shared);
        }
        let expected = std::mem::take(out);
        if computed.key_may_drift { self.search_entry(index, &expected, key, out) } else { Ok(Entry::None) }
    }

    /// Searches the index outwards from the expected entry, because a shifted date or time is close to it.
    #[cold]
    fn search_entry(&self, index: &IndexShape, expected: &[u8], key: &[u8], out: &mut Vec<u8>) -> Result<Entry, Stop> {
        let above = KeyRange { start: Bound::Included(expected), end: Bound::Unbounded };
        let below = KeyRange { start: Bound::Unbounded, end: Bound::Excluded(expected) };
        let mut cursors = vec![
            self.shard.scan_locked(self.txn, index.index.space, above, Direction::Forward)?,
            self.shard.scan_locked(self.txn, index.index.space, below, Direction::Backward)?,
        ];
        let mut at = 0;
        while !cursors.is_empty() {
            at = (at + 1) % cursors.len();
            let Some(entry) = cursors[at].next()? else {
                cursors.remove(at);
                continue;
            };
            if index.primary_of(entry.key, entry.value)? == key {
                out.extend_from_slice(entry.key);
                return Ok(if index.index.primary_in(entry.value)?.is_empty() { Entry::Shared } else { Entry::Unique });
            }
        }
        Ok(Entry::None)
    }
}
