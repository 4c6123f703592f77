//! Varints, bounds-checked input, and lists of byte strings.

/// The result of decoding. The error says what is malformed, and the caller adds the file and the offset.
pub(crate) type Decoded<T> = Result<T, &'static str>;

pub(crate) fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

pub(crate) fn put_signed(out: &mut Vec<u8>, value: i64) {
    put_varint(out, ((value << 1) ^ (value >> 63)).cast_unsigned());
}

/// The bytes that remain to be decoded.
pub(crate) struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    /// Decodes all of `bytes` with `decode`.
    pub(crate) fn parse<T>(bytes: &'a [u8], decode: impl FnOnce(&mut Self) -> Decoded<T>) -> Decoded<T> {
        let mut input = Self(bytes);
        let value = decode(&mut input)?;
        if input.0.is_empty() { Ok(value) } else { Err("unexpected bytes follow the data") }
    }

    pub(crate) fn take(&mut self, length: usize) -> Decoded<&'a [u8]> {
        self.0.split_off(..length).ok_or("the data ends too early")
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Decoded<[u8; N]> {
        let mut array = [0; N];
        array.copy_from_slice(self.take(N)?);
        Ok(array)
    }

    pub(crate) fn byte(&mut self) -> Decoded<u8> {
        Ok(self.take(1)?[0])
    }

    pub(crate) fn varint(&mut self) -> Decoded<u64> {
        let mut value = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            value |= u64::from(byte & 0x7F) << shift;
            if byte < 0x80 && (shift < 63 || byte < 2) {
                return Ok(value);
            }
        }
        Err("a varint exceeds 64 bits")
    }

    pub(crate) fn signed(&mut self) -> Decoded<i64> {
        let value = self.varint()?;
        Ok((value >> 1).cast_signed() ^ -(value & 1).cast_signed())
    }

    /// Reads a varint that is at most `limit`.
    pub(crate) fn count(&mut self, limit: usize) -> Decoded<usize> {
        bounded(self.varint()?, limit)
    }
}

/// Converts a count or a length that must be between 0 and `limit`.
pub(crate) fn bounded(value: impl TryInto<usize>, limit: usize) -> Decoded<usize> {
    value.try_into().ok().filter(|value| *value <= limit).ok_or("a number is out of range")
}

/// Byte strings in one buffer of less than 4 GiB.
#[derive(Default)]
pub(crate) struct Strings {
    pub(crate) bytes: Vec<u8>,
    pub(crate) ends: Vec<u32>,
}

impl Strings {
    pub(crate) fn len(&self) -> usize {
        self.ends.len()
    }

    pub(crate) fn push(&mut self, string: &[u8]) {
        self.bytes.extend_from_slice(string);
        self.ends.push(self.bytes.len() as u32);
    }

    pub(crate) fn get(&self, index: usize) -> &[u8] {
        let start = index.checked_sub(1).map_or(0, |previous| self.ends[previous]);
        &self.bytes[start as usize..self.ends[index] as usize]
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &[u8]> {
        (0..self.len()).map(|index| self.get(index))
    }

    /// Returns the number of leading strings that satisfy `is_before`. No later string may satisfy it.
    pub(crate) fn partition_point(&self, is_before: impl Fn(&[u8]) -> bool) -> usize {
        let (mut low, mut high) = (0, self.len());
        while low < high {
            let middle = low.midpoint(high);
            if is_before(self.get(middle)) { low = middle + 1 } else { high = middle }
        }
        low
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.bytes.capacity() + self.ends.capacity() * size_of::<u32>()
    }
}
