//! Export of the committed log. The leader sends it in pieces, for example to a WAL archive, and [`HistoryReader`]
//! decodes them.
//!
//! ```text
//!   piece   end: index u64, term u64 | entries as in the log
//! ```

use bytes::Bytes;

use crate::codec::{Malformed, Reader, put_entry, take_entry};
use crate::group::Group;
use crate::record::{Entry, Parts};

/// The last entry of an exported log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct HistoryEnd {
    /// Its index.
    pub index: u64,
    /// Its term. Logs that diverge at an earlier entry also differ in this term.
    pub term: u64,
}

/// A possibly empty sequence of consecutive committed entries.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HistoryPiece {
    /// The position of the last entry.
    pub end: HistoryEnd,
    /// The input for [`HistoryReader`].
    pub bytes: Vec<u8>,
}

impl HistoryEnd {
    /// Reads the end position from the header of a piece.
    pub fn of_piece(piece: &[u8]) -> Result<Self, Malformed> {
        let number = |at: usize| piece.get(at..)?.first_chunk().map(|bytes| u64::from_le_bytes(*bytes));
        let end = number(0).zip(number(8)).map(|(index, term)| Self { index, term });
        end.ok_or(Malformed("piece of a history"))
    }
}

impl Group {
    /// Returns the committed entries after `end`, up to about `bytes_max`. Returns `None` if the log has a different
    /// entry at `end` or has discarded it.
    pub fn history_after(&self, end: HistoryEnd, bytes_max: usize) -> Option<HistoryPiece> {
        let store = self.store();
        if store.term_of(end.index)? != end.term {
            return None;
        }
        let (mut last, mut bytes) = (end, vec![0; 16]);
        let committed = self.status().committed.min(store.last());
        for entry in (end.index + 1..=committed).filter_map(|index| store.get(index)) {
            put_entry(&mut bytes, entry);
            last = HistoryEnd { index: entry.index, term: entry.term };
            if bytes.len() >= bytes_max {
                break;
            }
        }
        bytes[..8].copy_from_slice(&last.index.to_le_bytes());
        bytes[8..16].copy_from_slice(&last.term.to_le_bytes());
        Some(HistoryPiece { end: last, bytes })
    }
}

/// Decodes consecutive pieces.
#[derive(Debug, Default)]
pub struct HistoryReader {
    parts: Parts,
}

impl HistoryReader {
    /// Decodes the entries of the next piece.
    pub fn read(&mut self, piece: Bytes) -> Result<Vec<Entry>, Malformed> {
        HistoryEnd::of_piece(&piece)?;
        let mut from = Reader::new(piece.slice(16..), "piece of a history");
        let mut entries = Vec::new();
        while !from.is_empty() {
            entries.push(self.parts.read(&take_entry(&mut from)?));
        }
        Ok(entries)
    }
}
