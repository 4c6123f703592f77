//! What a file says of itself, read before the library believes it.
//!
//! The library reserves memory for as much as a page's head announces, and takes a schema apart by recursion. So both are looked at
//! here first: just enough of Thrift's compact protocol to find a few numbers.

/// Groups within groups. Who nests types deeper than this has no file for us.
const DEPTH_MAX: usize = 64;
/// Structures within structures of the protocol itself.
const SKIP_DEPTH_MAX: u8 = 16;

const I32: u8 = 5;
const BINARY: u8 = 8;
const LIST: u8 = 9;
const SET: u8 = 10;
const MAP: u8 = 11;
const STRUCT: u8 = 12;

/// Bytes of the compact protocol. `None` everywhere: they end, or are not of it.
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

    /// A number that is never below 0.
    fn count(&mut self) -> Option<u64> {
        u64::try_from(self.int()?).ok()
    }

    /// The next field's number and type; type 0 ends the structure.
    fn field(&mut self, last: &mut i64) -> Option<(i64, u8)> {
        let head = self.byte()?;
        *last = match head >> 4 {
            0 if head != 0 => self.int()?,
            step => last.checked_add(step.into())?,
        };
        Some((*last, head & 15))
    }

    /// Elements of a list and their type.
    fn list(&mut self) -> Option<(u64, u8)> {
        let head = self.byte()?;
        let length = if head >> 4 == 15 { self.varint()? } else { u64::from(head >> 4) };
        Some((length, head & 15))
    }

    fn skip(&mut self, ty: u8, depth: u8) -> Option<()> {
        let depth = depth.checked_sub(1)?;
        match ty {
            // A truth value stands in the field's head.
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

    /// A truth value in a list has a byte of its own.
    fn element(&mut self, ty: u8, depth: u8) -> Option<()> {
        if matches!(ty, 1 | 2) { self.byte().map(drop) } else { self.skip(ty, depth) }
    }
}

/// What a page's head announces.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct PageHeader {
    /// Bytes when it is no longer compressed.
    pub(super) bytes: u64,
    /// Values and NULLs, of a page of data.
    pub(super) values: Option<u64>,
    /// Bytes at its beginning that are never compressed.
    pub(super) plain: u64,
}

impl PageHeader {
    /// From the beginning of a page. `None`: nobody who writes Parquet begins a page like this.
    pub(super) fn read(head: &[u8]) -> Option<Self> {
        let mut head = Bytes(head);
        let (mut last, mut bytes) = (0, None);
        loop {
            match head.field(&mut last)? {
                (2, I32) => bytes = Some(head.count()?),
                // The heads of data pages, of dictionaries and of indexes.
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
            // Each value takes a byte at least.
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

/// The stored length of the page that starts with these bytes, including its header.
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

/// Is the schema in a file's footer one that can be taken apart?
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
    // Children that are still to come, of each group that is open.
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
        // The newer kind: 100 values, no NULLs, 100 rows, encoding 0, levels of 3 and 1 bytes.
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
