//! A minimal reader of Thrift's compact protocol, for validating page headers and the schema.
//!
//! The `parquet` library allocates as much memory as a page header declares, and parses the schema recursively. Both
//! are therefore checked before the library sees them.

/// The maximum nesting depth of groups in a schema.
const DEPTH_MAX: usize = 64;
/// The maximum nesting depth of Thrift structures.
const SKIP_DEPTH_MAX: u8 = 16;

const I32: u8 = 5;
const BINARY: u8 = 8;
const LIST: u8 = 9;
const SET: u8 = 10;
const MAP: u8 = 11;
const STRUCT: u8 = 12;

/// A cursor over Thrift data. Its methods return `None` for truncated or invalid input.
struct Bytes<'a>(&'a [u8]);

impl Bytes<'_> {
    fn byte(&mut self) -> Option<u8> {
        let (first, rest) = self.0.split_first()?;
        self.0 = rest;
        Some(*first)
    }

    fn varint(&mut self) -> Option<u64> {
        let mut value = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(value);
            }
        }
        None
    }

    fn int(&mut self) -> Option<i64> {
        let value = self.varint()?;
        Some((value >> 1) as i64 ^ -((value & 1) as i64))
    }

    /// Reads a non-negative integer.
    fn count(&mut self) -> Option<u64> {
        u64::try_from(self.int()?).ok()
    }

    /// Reads a field header, and returns the field's id and type. Type 0 ends the structure.
    fn field(&mut self, last: &mut i64) -> Option<(i64, u8)> {
        let head = self.byte()?;
        *last = match head >> 4 {
            0 if head != 0 => self.int()?,
            step => last.checked_add(step.into())?,
        };
        Some((*last, head & 15))
    }

    /// Reads a list header, and returns the length and element type.
    fn list(&mut self) -> Option<(u64, u8)> {
        let head = self.byte()?;
        let length = if head >> 4 == 15 { self.varint()? } else { u64::from(head >> 4) };
        Some((length, head & 15))
    }

    fn skip(&mut self, ty: u8, depth: u8) -> Option<()> {
        let depth = depth.checked_sub(1)?;
        match ty {
            // A Boolean field's value is in its header.
            1 | 2 => {}
            3 => drop(self.byte()?),
            4..=6 => drop(self.varint()?),
            7 => self.0 = self.0.get(8..)?,
            BINARY => {
                let length = usize::try_from(self.varint()?).ok()?;
                self.0 = self.0.get(length..)?;
            }
            LIST | SET => {
                let (length, ty) = self.list()?;
                for _ in 0..length {
                    self.element(ty, depth)?;
                }
            }
            MAP => {
                let length = self.varint()?;
                let types = if length == 0 { 0 } else { self.byte()? };
                for _ in 0..length {
                    self.element(types >> 4, depth)?;
                    self.element(types & 15, depth)?;
                }
            }
            STRUCT => {
                let mut last = 0;
                while let (_, ty @ 1..) = self.field(&mut last)? {
                    self.skip(ty, depth)?;
                }
            }
            _ => return None,
        }
        Some(())
    }

    /// Skips an element of a list or map, where a Boolean takes one byte.
    fn element(&mut self, ty: u8, depth: u8) -> Option<()> {
        if matches!(ty, 1 | 2) { self.byte().map(drop) } else { self.skip(ty, depth) }
    }
}

/// The sizes that a page header declares.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct PageHeader {
    /// The uncompressed size.
    pub(super) bytes: u64,
    /// The number of values, including NULLs, of a data page.
    pub(super) values: Option<u64>,
    /// The number of leading bytes that are never compressed.
    pub(super) plain: u64,
}

impl PageHeader {
    /// Parses the header at the start of a page. Returns `None` if it is invalid.
    pub(super) fn read(head: &[u8]) -> Option<Self> {
        let mut head = Bytes(head);
        let (mut last, mut bytes) = (0, None);
        loop {
            match head.field(&mut last)? {
                (2, I32) => bytes = Some(head.count()?),
                // The nested header of a data, index or dictionary page.
                (kind @ 5..=8, STRUCT) => return Self::of_kind(kind, bytes?, &mut head),
                (_, 0) => return None,
                (_, ty) => head.skip(ty, SKIP_DEPTH_MAX)?,
            }
        }
    }

    fn of_kind(kind: i64, bytes: u64, head: &mut Bytes<'_>) -> Option<Self> {
        const DICTIONARY: i64 = 7;
        const DATA_2: i64 = 8;
        let mut last = 0;
        let (1, I32) = head.field(&mut last)? else { return Some(Self { bytes, ..Self::default() }) };
        let values = head.count()?;
        if kind == DICTIONARY {
            // Each value takes at least one byte.
            return (values <= bytes).then_some(Self { bytes, ..Self::default() });
        }
        let mut plain = 0;
        while kind == DATA_2 && last < 6 {
            match head.field(&mut last)? {
                (5 | 6, I32) => plain += head.count()?,
                (_, 0) => return None,
                (_, ty) => head.skip(ty, SKIP_DEPTH_MAX)?,
            }
        }
        Some(Self { bytes, values: Some(values), plain })
    }
}

/// Returns the stored length, including the header, of the page that starts with these bytes.
pub(super) fn page_length(page: &[u8]) -> Option<u64> {
    let mut header = Bytes(page);
    let mut last = 0;
    let mut compressed: Option<u64> = None;
    loop {
        match header.field(&mut last)? {
            (_, 0) => return compressed?.checked_add((page.len() - header.0.len()) as u64),
            (3, I32) => compressed = Some(header.count()?),
            (_, ty) => header.skip(ty, SKIP_DEPTH_MAX)?,
        }
    }
}

/// Returns whether the schema in a footer is readable and nests no deeper than [`DEPTH_MAX`].
pub(super) fn is_shallow(footer: &[u8]) -> bool {
    schema_is_shallow(&mut Bytes(footer)) == Some(true)
}

fn schema_is_shallow(footer: &mut Bytes<'_>) -> Option<bool> {
    let mut last = 0;
    loop {
        match footer.field(&mut last)? {
            (2, LIST) => break,
            (_, ty) => footer.skip(ty, SKIP_DEPTH_MAX)?,
        }
    }
    let (length, STRUCT) = footer.list()? else { return None };
    // The number of remaining children of each open group.
    let mut open: Vec<i64> = Vec::new();
    for _ in 0..length {
        let (mut last, mut children) = (0, 0);
        loop {
            match footer.field(&mut last)? {
                (_, 0) => break,
                (5, I32) => children = footer.int()?,
                (_, ty) => footer.skip(ty, SKIP_DEPTH_MAX)?,
            }
        }
        if let Some(open) = open.last_mut() {
            *open -= 1;
        }
        open.push(children);
        while open.last().is_some_and(|children| *children <= 0) {
            open.pop();
        }
        if open.len() > DEPTH_MAX {
            return Some(false);
        }
    }
    Some(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_headers_are_parsed() {
        // type 0, 300 bytes, 20 compressed, a data page of 100 values.
        let head = [0x15, 0, 0x15, 0xd8, 0x04, 0x15, 40, 0x2c, 0x15, 0xc8, 0x01, 0x15, 0];
        assert_eq!(PageHeader::read(&head), Some(PageHeader { bytes: 300, values: Some(100), plain: 0 }));
        // A version 2 data page: 100 values, no NULLs, 100 rows, encoding 0, levels of 3 and 1 bytes.
        let head = [
            0x15, 6, 0x15, 0xd8, 0x04, 0x15, 40, 0x5c, 0x15, 0xc8, 0x01, 0x15, 0, 0x15, 0xc8, 0x01, 0x15, 0, 0x15, 6,
            0x15, 2, 0,
        ];
        assert_eq!(PageHeader::read(&head), Some(PageHeader { bytes: 300, values: Some(100), plain: 4 }));
        // A dictionary of more values than bytes.
        let head = [0x15, 4, 0x15, 8, 0x15, 40, 0x4c, 0x15, 0xc8, 0x01, 0x15, 0];
        assert_eq!(PageHeader::read(&head), None);
        assert_eq!(PageHeader::read(&[0x15, 0, 0x15]), None);
        assert_eq!(PageHeader::read(b"id,name\n1,2\n"), None);
    }

    #[test]
    fn schema_depth_is_limited() {
        let schema = |depth: u8| {
            let mut footer = vec![0x15, 2, 0x19, 0xfc, depth];
            (0..depth).for_each(|_| footer.extend([0x55, 2, 0]));
            footer
        };
        assert!(is_shallow(&schema(60)));
        assert!(!is_shallow(&schema(70)));
        assert!(!is_shallow(&schema(60)[..100]));
    }
}
