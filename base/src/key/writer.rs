//! Encoding of key columns.

use super::{ESCAPE, ESCAPED_END, ESCAPED_ZERO, KeyOrder, LongDecimal, NumericKey, TAG_PRESENT, numeric, scalar};

/// Appends key columns to a reusable buffer. Never fails; the caller checks the finished key against
/// [`KEY_BYTES_MAX`](super::KEY_BYTES_MAX).
#[derive(Debug)]
pub struct KeyWriter<'a> {
    out: &'a mut Vec<u8>,
}

impl<'a> KeyWriter<'a> {
    /// Creates a writer that appends to `out`.
    pub fn new(out: &'a mut Vec<u8>) -> Self {
        Self { out }
    }

    /// Writes NULL for a nullable column.
    pub fn put_null(&mut self, order: KeyOrder) {
        self.out.push(order.null_tag());
    }

    /// Writes the tag that precedes a value in a nullable column. NOT NULL columns (primary keys) have no tag.
    pub fn put_present(&mut self, _order: KeyOrder) {
        self.out.push(TAG_PRESENT);
    }

    /// Writes a boolean. False sorts before true.
    pub fn put_bool(&mut self, value: bool, order: KeyOrder) {
        self.put_fixed([u8::from(value)], order);
    }

    /// Writes a 16-bit integer.
    pub fn put_i16(&mut self, value: i16, order: KeyOrder) {
        self.put_fixed(scalar::from_i16(value).to_be_bytes(), order);
    }

    /// Writes a 32-bit integer, or a date as days.
    pub fn put_i32(&mut self, value: i32, order: KeyOrder) {
        self.put_fixed(scalar::from_i32(value).to_be_bytes(), order);
    }

    /// Writes a 64-bit integer, or a time, timestamp or timestamptz as microseconds.
    pub fn put_i64(&mut self, value: i64, order: KeyOrder) {
        self.put_fixed(scalar::from_i64(value).to_be_bytes(), order);
    }

    /// Writes an unsigned 32-bit integer (oid).
    pub fn put_u32(&mut self, value: u32, order: KeyOrder) {
        self.put_fixed(value.to_be_bytes(), order);
    }

    /// Writes a single-precision float in PostgreSQL's order: -0 equals 0, and NaN equals NaN and sorts highest.
    pub fn put_f32(&mut self, value: f32, order: KeyOrder) {
        self.put_fixed(scalar::from_f32(value).to_be_bytes(), order);
    }

    /// Writes a double-precision float in PostgreSQL's order: -0 equals 0, and NaN equals NaN and sorts highest.
    pub fn put_f64(&mut self, value: f64, order: KeyOrder) {
        self.put_fixed(scalar::from_f64(value).to_be_bytes(), order);
    }

    /// Writes a UUID, which sorts bytewise.
    pub fn put_uuid(&mut self, value: &[u8; 16], order: KeyOrder) {
        self.put_fixed(*value, order);
    }

    /// Writes a byte string of any length, or UTF-8 text under collation "C".
    pub fn put_bytes(&mut self, value: &[u8], order: KeyOrder) {
        let start = self.out.len();
        self.out.reserve(value.len() + 2);
        let mut rest = value;
        while let Some(zero) = rest.iter().position(|&byte| byte == ESCAPE) {
            self.out.extend_from_slice(&rest[..zero]);
            self.out.extend_from_slice(&[ESCAPE, ESCAPED_ZERO]);
            rest = &rest[zero + 1..];
        }
        self.out.extend_from_slice(rest);
        self.out.extend_from_slice(&[ESCAPE, ESCAPED_END]);
        self.invert_from(start, order);
    }

    /// Writes a numeric value. Numerically equal values have equal bytes, regardless of their scale.
    pub fn put_numeric(&mut self, value: &NumericKey, order: KeyOrder) {
        let start = self.out.len();
        numeric::encode(value, self.out);
        self.invert_from(start, order);
    }

    /// Writes a number with more digits than [`Self::put_numeric`] accepts. Both encodings sort consistently with each
    /// other.
    pub fn put_long_numeric(&mut self, value: &LongDecimal, order: KeyOrder) {
        let start = self.out.len();
        numeric::encode_long(value, self.out);
        self.invert_from(start, order);
    }

    fn put_fixed<const N: usize>(&mut self, bytes: [u8; N], order: KeyOrder) {
        self.out.extend_from_slice(&bytes.map(|byte| byte ^ order.mask()));
    }

    fn invert_from(&mut self, start: usize, order: KeyOrder) {
        if order.descending {
            self.out[start..].iter_mut().for_each(|byte| *byte = !*byte);
        }
    }
}
