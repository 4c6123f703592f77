//! The tail of a table's row, which follows its last column.
//!
//! ```text
//!   without references:   columns | update count
//!   with references:      columns | update count | n | n references | attachments
//!                         '--------------- stored ------------------' '- in memory -'
//! ```
//! A *reference* stands for a [long value](super::long) that has a key of its own. Its column is NULL among the columns.
//! Reading that column fails until a reader has *attached* the value to its copy of the row.

use super::RowError;
use super::layout::{HAS_REFERENCES, HEAD, Parts, RowLayout, Stored};
use crate::datum::Datum;

/// The bytes of the update count and of the number of references.
const PREFIX_BYTES: usize = 4 + 2;
/// The bytes of a reference: its column, its length and its digest.
const REFERENCE_BYTES: usize = 2 + 4 + size_of::<Digest>();
/// The bytes of an attachment's column, kind and length.
const ATTACHMENT_HEAD: usize = 2 + 1 + 4;

/// The number of the `int8` pseudo-column with a row's update count. The row id and the columns of a partition follow it.
pub const UPDATES_COLUMN: usize = u16::MAX as usize - 3;

/// The first half of a value's SHA-256.
pub type Digest = [u8; 16];

/// What a row stores of a long value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Reference {
    /// The position of the column.
    pub column: usize,
    /// The length that the value would have in the row.
    pub length: usize,
    /// The digest of those bytes.
    pub digest: Digest,
}

/// What a reader has added to a reference.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Attachment {
    /// The value, followed by the offsets of a `jsonb` document.
    Value,
    /// The space and the key of the value, in a partition's row that has been given the parent's columns.
    Location,
}

/// A row that is split at its tail.
#[derive(Clone, Copy, Debug)]
pub struct Tail<'a> {
    /// The row without its tail.
    pub columns: &'a [u8],
    /// The row without its attachments.
    pub stored: &'a [u8],
    /// The number of times that the row has been updated. It wraps around.
    pub updates: u32,
    references: &'a [[u8; REFERENCE_BYTES]],
    attachments: &'a [u8],
}

impl Reference {
    fn parse(&[a, b, c, d, e, f, ref digest @ ..]: &[u8; REFERENCE_BYTES]) -> Self {
        let (column, length) = (u16::from_le_bytes([a, b]).into(), u32::from_le_bytes([c, d, e, f]) as usize);
        Self { column, length, digest: *digest }
    }

    /// Returns the key of the value, given that of its row.
    pub fn key(&self, row_key: &[u8]) -> Vec<u8> {
        [row_key, &(self.column as u16).to_be_bytes()].concat()
    }
}

impl Attachment {
    /// Appends an attachment to the row that ends `out`. `fill` appends its content. After an error, `out` is unchanged.
    pub fn append<E>(
        self,
        column: usize,
        out: &mut Vec<u8>,
        fill: impl FnOnce(&mut Vec<u8>) -> Result<(), E>,
    ) -> Result<(), E> {
        let (start, [low, high]) = (out.len(), (column as u16).to_le_bytes());
        out.extend_from_slice(&[low, high, self as u8, 0, 0, 0, 0]);
        fill(out).inspect_err(|_| out.truncate(start))?;
        let length = (out.len() - start - ATTACHMENT_HEAD) as u32;
        out[start + 3..start + ATTACHMENT_HEAD].copy_from_slice(&length.to_le_bytes());
        Ok(())
    }

    /// Like [`Self::append`], for content that exists.
    pub fn append_bytes(self, column: usize, content: &[u8], out: &mut Vec<u8>) {
        let Ok(()) = self.append::<std::convert::Infallible>(column, out, |out| {
            out.extend_from_slice(content);
            Ok(())
        });
    }
}

impl<'a> Tail<'a> {
    /// Returns the references.
    pub fn references(&self) -> impl Iterator<Item = Reference> + use<'a> {
        self.references.iter().map(Reference::parse)
    }

    /// Returns the reference of a column.
    pub fn reference(&self, column: usize) -> Option<Reference> {
        self.references().find(|own| own.column == column)
    }

    /// Returns the content of an attachment.
    pub fn attachment(&self, column: usize, kind: Attachment) -> Option<&'a [u8]> {
        let mut rest = self.attachments;
        loop {
            let (&[low, high, own, a, b, c, d], after) = rest.split_first_chunk::<ATTACHMENT_HEAD>()?;
            let (content, after) = after.split_at_checked(u32::from_le_bytes([a, b, c, d]) as usize)?;
            if usize::from(u16::from_le_bytes([low, high])) == column && own == kind as u8 {
                return Some(content);
            }
            rest = after;
        }
    }

    /// Returns a copy of the row in which the referenced columns are NULL.
    pub fn without_references(&self) -> Vec<u8> {
        let mut row = self.columns.to_vec();
        if !self.references.is_empty() {
            row[1] &= !HAS_REFERENCES.to_le_bytes()[1];
        }
        row
    }

    /// Appends the attachments of the column `from` to another row, as those of its column `to`.
    pub fn copy_attachments(&self, (from, to): (usize, usize), out: &mut Vec<u8>) {
        for kind in [Attachment::Value, Attachment::Location] {
            if let Some(content) = self.attachment(from, kind) {
                kind.append_bytes(to, content, out);
            }
        }
    }

    /// Appends a tail to a row that has none and starts at `start`. The referenced columns must be NULL.
    pub fn append(updates: u32, references: &[Reference], out: &mut Vec<u8>, start: usize) {
        if references.is_empty() {
            let length = (u32::BITS - updates.leading_zeros()).div_ceil(8) as usize;
            return out.extend_from_slice(&updates.to_le_bytes()[..length]);
        }
        out[start + 1] |= HAS_REFERENCES.to_le_bytes()[1];
        out.extend_from_slice(&updates.to_le_bytes());
        out.extend_from_slice(&(references.len() as u16).to_le_bytes());
        for Reference { column, length, digest } in references {
            out.extend_from_slice(&(*column as u16).to_le_bytes());
            out.extend_from_slice(&(*length as u32).to_le_bytes());
            out.extend_from_slice(digest);
        }
    }
}

#[doc(hidden)]
impl RowLayout {
    /// Returns whether a row refers to long values.
    #[inline]
    pub fn has_references(&self, row: &[u8]) -> bool {
        row.first_chunk::<HEAD>().is_some_and(|head| u16::from_le_bytes(*head) & HAS_REFERENCES & !self.count_mask != 0)
    }

    /// Splits a row at its tail.
    #[inline]
    pub fn tail<'a>(&self, row: &'a [u8]) -> Result<Tail<'a>, RowError> {
        let truncated = RowError::Truncated { column: 0, length: row.len() };
        let (columns, rest) = row.split_at_checked(self.parts(row)?.columns_end(self)).ok_or(truncated)?;
        if !self.has_references(row) {
            let updates = rest.iter().take(4).rfold(0, |count, byte| count << 8 | u32::from(*byte));
            return Ok(Tail { columns, stored: row, updates, references: &[], attachments: &[] });
        }
        let (&[a, b, c, d, low, high], rest) = rest.split_first_chunk::<PREFIX_BYTES>().ok_or(truncated)?;
        let count = usize::from(u16::from_le_bytes([low, high]));
        let (references, attachments) = rest.split_at_checked(count * REFERENCE_BYTES).ok_or(truncated)?;
        let (stored, references) = (&row[..row.len() - attachments.len()], references.as_chunks().0);
        let tail = Tail { columns, stored, updates: u32::from_le_bytes([a, b, c, d]), references, attachments };
        match count > 0 && tail.references().all(|own| own.column < self.len()) {
            true => Ok(tail),
            false => Err(RowError::Malformed { column: 0 }),
        }
    }

    /// Adds to the update count of a row.
    #[inline]
    pub fn add_updates(&self, row: &mut Vec<u8>, added: u32) -> Result<(), RowError> {
        let (end, length) = (self.parts(row)?.columns_end(self), row.len());
        match row.get_mut(end..).ok_or(RowError::Truncated { column: 0, length })? {
            [] if added == 1 => row.push(1),
            // The count starts with its lowest byte.
            [lowest, ..] if added == 1 && *lowest < u8::MAX => *lowest += 1,
            _ => self.rewrite_updates(row, added)?,
        }
        Ok(())
    }

    #[cold]
    fn rewrite_updates(&self, row: &mut Vec<u8>, added: u32) -> Result<(), RowError> {
        let Tail { columns, updates, .. } = self.tail(row)?;
        let (end, updates) = (columns.len(), updates.wrapping_add(added));
        if self.has_references(row) {
            row[end..end + 4].copy_from_slice(&updates.to_le_bytes());
        } else {
            row.truncate(end);
            Tail::append(updates, &[], row, 0);
        }
        Ok(())
    }

    /// Reads [`UPDATES_COLUMN`]. For any other column, returns the error of reading it.
    #[cold]
    pub(super) fn tail_column(&self, row: &[u8], column: usize, error: RowError) -> Result<Datum, RowError> {
        if column == UPDATES_COLUMN { Ok(Datum::Int8(self.tail(row)?.updates.into())) } else { Err(error) }
    }

    /// Returns the reference of a column, if it has one.
    #[inline]
    pub fn reference(&self, row: &[u8], column: usize) -> Option<Reference> {
        if self.has_references(row) { self.tail(row).ok()?.reference(column) } else { None }
    }

    /// Returns a column's bytes and the offsets that are stored with them, unless it is NULL, missing or not attached.
    pub fn document<'a>(&self, row: &'a [u8], column: usize) -> Option<(&'a [u8], &'a [u8])> {
        let Stored::Bytes(text) = self.stored(&self.parts(row).ok()?, column).ok()? else { return None };
        let attached = self.has_references(row).then(|| self.tail(row).ok()?.attachment(column, Attachment::Value));
        Some((text, attached.flatten().map_or(&[][..], |image| &image[text.len()..])))
    }

    /// Returns the attached value of a column that is NULL among the columns, or `None` if it has no reference.
    #[cold]
    #[inline(never)]
    pub(super) fn attached_value<'a>(&self, row: &'a [u8], column: usize) -> Result<Option<&'a [u8]>, RowError> {
        let tail = self.tail(row)?;
        let Some(reference) = tail.reference(column) else { return Ok(None) };
        let value = tail.attachment(column, Attachment::Value).and_then(|image| image.get(..reference.length));
        value.map(Some).ok_or(RowError::Malformed { column })
    }

    /// Patches a row with references. The unchanged columns keep theirs, with their attachments.
    #[cold]
    pub(super) fn patch_with_references(
        &self,
        old: &[u8],
        changes: &[(usize, Datum)],
        out: &mut Vec<u8>,
    ) -> Result<(), RowError> {
        let (tail, start) = (self.tail(old)?, out.len());
        self.patch(&tail.without_references(), changes, out)?;
        let kept = Vec::from_iter(tail.references().filter(|own| changes.iter().all(|(at, _)| *at != own.column)));
        Tail::append(tail.updates, &kept, out, start);
        kept.iter().for_each(|own| tail.copy_attachments((own.column, own.column), out));
        Ok(())
    }
}

impl Parts<'_> {
    /// Returns the offset of the tail.
    #[inline]
    pub(super) fn columns_end(&self, layout: &RowLayout) -> usize {
        let (variables, (_, data)) = (layout.prefix[self.columns].1 as usize, self.variable_areas());
        data + variables.checked_sub(1).map_or(0, |last| self.end(last))
    }
}
