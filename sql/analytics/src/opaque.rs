//! Binary encoding of values that have no Arrow type. It is never persisted, so it may change between versions.
//!
//! Each value is a tag followed by its bytes, so arrays and records can nest. The encoding is lossless, including the
//! scale of a numeric and the fields of an interval. It preserves neither order nor equality.

use std::sync::Arc;

use cairn_sql_types::{Array, Datum, Interval, Numeric, Record, SqlError, TypeId, guard};

/// Appends a value's bytes.
pub(crate) fn encode(value: &Datum, out: &mut Vec<u8>) -> Result<(), SqlError> {
    guard::work(10);
    match value {
        Datum::Null => out.push(0),
        Datum::Bool(value) => out.extend([1, u8::from(*value)]),
        Datum::Int2(value) => put(2, &value.to_le_bytes(), out),
        Datum::Int4(value) => put(3, &value.to_le_bytes(), out),
        Datum::Int8(value) => put(4, &value.to_le_bytes(), out),
        Datum::Oid(value) => put(5, &value.to_le_bytes(), out),
        Datum::Float4(value) => put(6, &value.to_le_bytes(), out),
        Datum::Float8(value) => put(7, &value.to_le_bytes(), out),
        Datum::Numeric(value) => encode_numeric(value, out)?,
        Datum::Text(value) => encode_text(value, out)?,
        Datum::Bytea(value) => put_long(10, value, out)?,
        Datum::Date(value) => put(11, &value.to_le_bytes(), out),
        Datum::Time(value) => put(12, &value.to_le_bytes(), out),
        Datum::Timestamp(value) => put(13, &value.to_le_bytes(), out),
        Datum::Timestamptz(value) => put(14, &value.to_le_bytes(), out),
        Datum::Interval(value) => {
            put(15, &value.months.to_le_bytes(), out);
            out.extend(value.days.to_le_bytes());
            out.extend(value.micros.to_le_bytes());
        }
        Datum::Uuid(value) => put(16, value, out),
        Datum::Array(array) => {
            encode_array_header(array.element, &array.dimensions, array.elements.len(), out)?;
            array.elements.iter().try_for_each(|element| encode(element, out))?;
        }
        Datum::Packed(ty, bytes) => {
            put(23, &ty.0.to_le_bytes(), out);
            out.extend(length(bytes.len())?);
            out.extend_from_slice(bytes);
        }
        Datum::Ranges(ranges) => {
            put(24, &ranges.ty.0.to_le_bytes(), out);
            let mut bytes = Vec::new();
            cairn_sql_types::io::send_built_in(ranges.ty, value, &mut bytes);
            out.extend(length(bytes.len())?);
            out.extend(bytes);
        }
        Datum::Enum(ty, rank) => {
            put(25, &ty.0.to_le_bytes(), out);
            out.extend(rank.to_le_bytes());
        }
        Datum::Record(record) => {
            put(18, &length(record.len())?, out);
            record.types.iter().for_each(|ty| out.extend(ty.0.to_le_bytes()));
            record.iter().try_for_each(|field| encode(field, out))?;
            encode(&record.names().cloned().map_or(Datum::Null, Datum::Array), out)?;
        }
    }
    Ok(())
}

/// Appends the bytes of a string value.
pub(crate) fn encode_text(text: &str, out: &mut Vec<u8>) -> Result<(), SqlError> {
    put_long(9, text.as_bytes(), out)
}

/// Appends the bytes that precede the `count` elements of an array.
pub(crate) fn encode_array_header(
    element: TypeId,
    dimensions: &[(i32, i32)],
    count: usize,
    out: &mut Vec<u8>,
) -> Result<(), SqlError> {
    put(17, &element.0.to_le_bytes(), out);
    out.extend(length(dimensions.len())?);
    for (length, lower) in dimensions {
        out.extend(length.to_le_bytes());
        out.extend(lower.to_le_bytes());
    }
    out.extend(length(count)?);
    Ok(())
}

fn encode_numeric(value: &Numeric, out: &mut Vec<u8>) -> Result<(), SqlError> {
    match value {
        Numeric::Finite { coefficient, scale } => {
            put(8, &scale.to_le_bytes(), out);
            out.extend(coefficient.to_le_bytes());
        }
        Numeric::Big(_) => {
            let (coefficient, scale) = value.to_big().ok_or_else(damaged)?;
            put(22, &scale.to_le_bytes(), out);
            let bytes = coefficient.to_signed_bytes_le();
            out.extend(length(bytes.len())?);
            out.extend(bytes);
        }
        Numeric::NaN => out.push(19),
        Numeric::Infinity => out.push(20),
        Numeric::NegInfinity => out.push(21),
    }
    Ok(())
}

fn put(tag: u8, bytes: &[u8], out: &mut Vec<u8>) {
    out.push(tag);
    out.extend_from_slice(bytes);
}

fn put_long(tag: u8, bytes: &[u8], out: &mut Vec<u8>) -> Result<(), SqlError> {
    put(tag, &length(bytes.len())?, out);
    out.extend_from_slice(bytes);
    Ok(())
}

fn length(length: usize) -> Result<[u8; 4], SqlError> {
    match u32::try_from(length) {
        Ok(length) => Ok(length.to_le_bytes()),
        Err(_) => Err(SqlError::internal("value exceeds 4 GiB")),
    }
}

/// Decodes a value of type `ty`. A top-level bytea or uuid has no tag.
pub(crate) fn decode(ty: TypeId, bytes: &[u8]) -> Result<Datum, SqlError> {
    match ty {
        TypeId::BYTEA => Ok(Datum::Bytea(bytes.into())),
        TypeId::UUID => bytes.try_into().map(Datum::Uuid).map_err(|_| damaged()),
        _ => decode_tagged(bytes),
    }
}

/// Decodes a value from [`encode`].
pub(crate) fn decode_tagged(bytes: &[u8]) -> Result<Datum, SqlError> {
    Source(bytes).value()
}

/// Decodes rows, each of which is a column count followed by values from [`encode`].
pub(crate) fn decode_rows(bytes: &[u8]) -> Result<Vec<Vec<Datum>>, SqlError> {
    let mut source = Source(bytes);
    let mut rows = Vec::new();
    while !source.0.is_empty() {
        rows.push(source.values()?);
    }
    Ok(rows)
}

/// Decodes an interval. Returns `None` for the bytes of a NULL, which are empty.
#[inline]
pub(crate) fn interval(bytes: &[u8]) -> Option<Interval> {
    Source(bytes.strip_prefix(&[15])?).interval().ok()
}

/// Returns the stored bytes of a packed value, which follow its tag, type and length.
#[inline]
pub(crate) fn packed(bytes: &[u8]) -> Option<&[u8]> {
    bytes.strip_prefix(&[23])?.get(8..)
}

/// An array element that borrows its bytes.
#[derive(Debug)]
pub(crate) enum Element<'a> {
    Null,
    /// An integer, date or timestamp.
    Integer(i64),
    /// A string or a UUID.
    Bytes(&'a [u8]),
    /// A value of any other type.
    Other,
}

impl Element<'_> {
    /// Returns whether both are equal and not NULL. This is SQL's equality if [`has_plain_elements`] holds.
    #[inline]
    pub(crate) fn matches(&self, other: &Element<'_>) -> bool {
        match (self, other) {
            (Element::Integer(a), Element::Integer(b)) => a == b,
            (Element::Bytes(a), Element::Bytes(b)) => a == b,
            _ => false,
        }
    }
}

/// Returns whether the elements of an array type can be compared as [`Element`]s.
pub(crate) fn has_plain_elements(array: TypeId) -> bool {
    use TypeId as T;
    array.element().is_some_and(|element| {
        matches!(element, T::INT2 | T::INT4 | T::INT8 | T::DATE | T::TIMESTAMP | T::TIMESTAMPTZ)
            || matches!(element, T::TEXT | T::VARCHAR | T::UUID)
    })
}

/// A cursor over encoded arrays, which reuses its buffer from one array to the next.
#[derive(Default)]
pub(crate) struct ArrayCursor<'a> {
    /// The length and lower bound of each dimension.
    pub(crate) dimensions: Vec<(i32, i32)>,
    /// The number of unread elements.
    pub(crate) remaining: usize,
    source: Source<'a>,
}

impl<'a> ArrayCursor<'a> {
    /// Moves to the first element of an array.
    pub(crate) fn open(&mut self, bytes: &'a [u8]) -> Result<(), SqlError> {
        // The tag and the element type are known from the column.
        self.source = Source(bytes.strip_prefix(&[17]).and_then(|rest| rest.get(4..)).ok_or_else(damaged)?);
        self.dimensions.clear();
        for _ in 0..self.source.length()? {
            self.dimensions.push((i32::from_le_bytes(self.source.take()?), i32::from_le_bytes(self.source.take()?)));
        }
        self.remaining = self.source.length()?;
        Ok(())
    }

    /// Returns the next element, or `None` at the end.
    #[inline]
    pub(crate) fn next_element(&mut self) -> Result<Option<Element<'a>>, SqlError> {
        let Some(remaining) = self.remaining.checked_sub(1) else { return Ok(None) };
        self.remaining = remaining;
        self.source.element().map(Some)
    }

    /// Returns the next element as a datum.
    pub(crate) fn next_datum(&mut self) -> Result<Datum, SqlError> {
        self.remaining = self.remaining.checked_sub(1).ok_or_else(damaged)?;
        self.source.value()
    }
}

#[derive(Default)]
struct Source<'a>(&'a [u8]);

impl<'a> Source<'a> {
    #[inline]
    fn element(&mut self) -> Result<Element<'a>, SqlError> {
        let whole = self.0;
        let [tag] = self.take()?;
        Ok(match tag {
            0 => Element::Null,
            2 => Element::Integer(i16::from_le_bytes(self.take()?).into()),
            3 | 11 => Element::Integer(i32::from_le_bytes(self.take()?).into()),
            4 | 13 | 14 => Element::Integer(i64::from_le_bytes(self.take()?)),
            9 => Element::Bytes(self.long()?),
            16 => self.take::<16>().map(|_| Element::Bytes(&whole[1..17]))?,
            _ => {
                self.0 = whole;
                self.value().map(|_| Element::Other)?
            }
        })
    }

    #[inline]
    fn interval(&mut self) -> Result<Interval, SqlError> {
        Ok(Interval {
            months: i32::from_le_bytes(self.take()?),
            days: i32::from_le_bytes(self.take()?),
            micros: i64::from_le_bytes(self.take()?),
        })
    }

    fn take<const N: usize>(&mut self) -> Result<[u8; N], SqlError> {
        let (head, rest) = self.0.split_first_chunk().ok_or_else(damaged)?;
        self.0 = rest;
        Ok(*head)
    }

    fn length(&mut self) -> Result<usize, SqlError> {
        Ok(u32::from_le_bytes(self.take()?) as usize)
    }

    fn long(&mut self) -> Result<&'a [u8], SqlError> {
        let length = self.length()?;
        let (head, rest) = self.0.split_at_checked(length).ok_or_else(damaged)?;
        self.0 = rest;
        Ok(head)
    }

    fn value(&mut self) -> Result<Datum, SqlError> {
        let [tag] = self.take()?;
        Ok(match tag {
            0 => Datum::Null,
            1 => Datum::Bool(self.take::<1>()? == [1]),
            2 => Datum::Int2(i16::from_le_bytes(self.take()?)),
            3 => Datum::Int4(i32::from_le_bytes(self.take()?)),
            4 => Datum::Int8(i64::from_le_bytes(self.take()?)),
            5 => Datum::Oid(u32::from_le_bytes(self.take()?)),
            6 => Datum::Float4(f32::from_le_bytes(self.take()?)),
            7 => Datum::Float8(f64::from_le_bytes(self.take()?)),
            8 => {
                let scale = u16::from_le_bytes(self.take()?);
                Datum::Numeric(Numeric::Finite { coefficient: i128::from_le_bytes(self.take()?), scale })
            }
            9 => Datum::text(std::str::from_utf8(self.long()?).map_err(|_| damaged())?),
            10 => Datum::Bytea(self.long()?.into()),
            11 => Datum::Date(i32::from_le_bytes(self.take()?)),
            12 => Datum::Time(i64::from_le_bytes(self.take()?)),
            13 => Datum::Timestamp(i64::from_le_bytes(self.take()?)),
            14 => Datum::Timestamptz(i64::from_le_bytes(self.take()?)),
            15 => Datum::Interval(self.interval()?),
            16 => Datum::Uuid(self.take()?),
            17 => {
                let element = TypeId(u32::from_le_bytes(self.take()?));
                let dimensions = (0..self.length()?)
                    .map(|_| Ok((i32::from_le_bytes(self.take()?), i32::from_le_bytes(self.take()?))))
                    .collect::<Result<_, SqlError>>()?;
                Datum::Array(Arc::new(Array { element, dimensions, elements: self.values()? }))
            }
            18 => {
                let count = self.length()?;
                let types = (0..count).map(|_| self.take().map(|id| TypeId(u32::from_le_bytes(id))));
                let types: Vec<TypeId> = types.collect::<Result<_, _>>()?;
                let record = Record::new(types, (0..count).map(|_| self.value()).collect::<Result<_, _>>()?);
                Datum::Record(Arc::new(match self.value()? {
                    Datum::Array(names) => record.with_names(names),
                    _ => record,
                }))
            }
            25 => Datum::Enum(TypeId(u32::from_le_bytes(self.take()?)), i64::from_le_bytes(self.take()?)),
            19 => Datum::Numeric(Numeric::NaN),
            20 => Datum::Numeric(Numeric::Infinity),
            21 => Datum::Numeric(Numeric::NegInfinity),
            22 => {
                let scale = u16::from_le_bytes(self.take()?);
                Datum::Numeric(Numeric::from_bytes(self.long()?, scale)?)
            }
            23 => {
                let ty = TypeId(u32::from_le_bytes(self.take()?));
                Datum::Packed(ty, self.long()?.into())
            }
            24 => {
                let ty = TypeId(u32::from_le_bytes(self.take()?));
                cairn_sql_types::io::receive_built_in(ty, self.long()?)?
            }
            _ => return Err(damaged()),
        })
    }

    fn values(&mut self) -> Result<Vec<Datum>, SqlError> {
        (0..self.length()?).map(|_| self.value()).collect()
    }
}

pub(crate) fn damaged() -> SqlError {
    SqlError::internal("invalid internal encoding of a value")
}
