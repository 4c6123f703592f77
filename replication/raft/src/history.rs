//! The committed history outside of its group: a leader gives it away in pieces, and whoever keeps them reads them again.
//!
//! ```text
//!   piece   end: index u64, term u64 | entries as in the log
//! ```

use bytes::Bytes;

use crate::codec::{Malformed, Reader, put_entry, take_entry};
use crate::group::Group;
use crate::record::{Entry, Parts};

/// The last entry of a copy of the history.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct HistoryEnd {
    /// Its place.
    pub index: u64,
    /// Its term: histories that differ before it differ here, too.
    pub term: u64,
}

/// Committed entries in a row; perhaps none.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HistoryPiece {
    /// The last of them.
    pub end: HistoryEnd,
    /// What [`HistoryReader`] takes.
    pub bytes: Vec<u8>,
}

impl HistoryEnd {
    /// What a piece says of its own end.
    pub fn of_piece(piece: &[u8]) -> Result<Self, Malformed> {
        let number = |at: usize| piece.get(at..)?.first_chunk().map(|bytes| u64::from_le_bytes(*bytes));
        let end = number(0).zip(number(8)).map(|(index, term)| Self { index, term });
        end.ok_or(Malformed("piece of a history"))
    }
}

impl Group {
    /// What is committed behind `end`, up to about `bytes_max`. `None`: the history had another entry there, or what follows is no longer
    /// at hand.
    pub fn history_behind(&self, end: HistoryEnd, bytes_max: usize) -> Option<HistoryPiece> {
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

/// Reads pieces, one after the other.
#[derive(Debug, Default)]
pub struct HistoryReader {
    parts: Parts,
}

impl HistoryReader {
    /// The entries of the next piece.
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
