//! Replies, and their encoding in RESP2 and RESP3.

use bytes::{BufMut, Bytes, BytesMut};

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Reply {
    Status(Bytes),
    Error(String),
    Integer(i64),
    Bulk(Bytes),
    Double(f64),
    /// A floating-point number that is already formatted.
    Decimal(Bytes),
    Boolean(bool),
    BigNumber(Bytes),
    /// Three letters that name a format, a colon, and the text.
    Verbatim(Bytes),
    Null,
    NullArray,
    Array(Vec<Reply>),
    Set(Vec<Reply>),
    Push(Vec<Reply>),
    /// Alternating keys and values.
    Map(Vec<Reply>),
    /// Alternating members and values, which RESP3 nests in pairs.
    Pairs(Vec<Reply>),
    /// An array of `count` bulk strings, which are in [runs](Self::Run).
    Packed {
        count: usize,
        runs: Vec<Reply>,
    },
    /// Consecutive elements of a list as they are stored.
    Run(Bytes),
}

pub(crate) const OK: Reply = Reply::status("OK");

impl Reply {
    pub(crate) const fn status(text: &'static str) -> Self {
        Self::Status(Bytes::from_static(text.as_bytes()))
    }

    pub(crate) fn array<T: Into<Self>>(items: impl IntoIterator<Item = T>) -> Self {
        Self::Array(items.into_iter().map(Into::into).collect())
    }

    pub(crate) fn pair(first: impl Into<Self>, second: impl Into<Self>) -> Self {
        Self::Array(vec![first.into(), second.into()])
    }

    pub(crate) fn map(fields: impl IntoIterator<Item = (&'static str, Self)>) -> Self {
        Self::Map(fields.into_iter().flat_map(|(name, value)| [name.into(), value]).collect())
    }

    /// Encodes a scalar, or the header of an aggregate. Returns the elements that must follow.
    pub(crate) fn encode(self, is_resp3: bool, output: &mut BytesMut) -> Vec<Self> {
        let mut header = |kind, count: usize, items| {
            number_line(output, kind, count as i64);
            items
        };
        match self {
            Self::Set(items) if is_resp3 => return header(b'~', items.len(), items),
            Self::Push(items) if is_resp3 => return header(b'>', items.len(), items),
            Self::Map(items) if is_resp3 => return header(b'%', items.len() / 2, items),
            Self::Pairs(items) if is_resp3 => {
                return header(b'*', items.len() / 2, items.chunks(2).map(|pair| Self::Array(pair.to_vec())).collect());
            }
            Self::Array(items) | Self::Set(items) | Self::Push(items) | Self::Map(items) | Self::Pairs(items) => {
                return header(b'*', items.len(), items);
            }
            Self::Packed { count, runs } => return header(b'*', count, runs),
            Self::Run(run) => crate::store::values(&run).for_each(|value| bulk(output, b'$', value)),
            Self::Status(text) => text_line(output, b'+', &text),
            Self::Error(text) => text_line(output, b'-', text.as_bytes()),
            Self::Integer(number) => number_line(output, b':', number),
            Self::Bulk(bytes) => bulk(output, b'$', &bytes),
            Self::Double(number) if is_resp3 => text_line(output, b',', format_double(number, 17).as_bytes()),
            Self::Double(number) => bulk(output, b'$', format_double(number, 17).as_bytes()),
            Self::Boolean(flag) if is_resp3 => text_line(output, b'#', if flag { b"t" } else { b"f" }),
            Self::Boolean(flag) => number_line(output, b':', flag.into()),
            Self::BigNumber(digits) if is_resp3 => text_line(output, b'(', &digits),
            Self::Decimal(digits) if is_resp3 => text_line(output, b',', &digits),
            Self::Decimal(digits) | Self::BigNumber(digits) => bulk(output, b'$', &digits),
            Self::Verbatim(text) if is_resp3 => bulk(output, b'=', &text),
            Self::Verbatim(text) => bulk(output, b'$', &text[4..]),
            Self::Null | Self::NullArray if is_resp3 => output.put_slice(b"_\r\n"),
            Self::Null => output.put_slice(b"$-1\r\n"),
            Self::NullArray => output.put_slice(b"*-1\r\n"),
        }
        Vec::new()
    }
}

/// Every element of a reply has such a line, and `write!` would take several times as long.
fn number_line(output: &mut BytesMut, kind: u8, number: i64) {
    let (mut line, mut start, mut rest) = (*b"----------------------\r\n", 22, number.unsigned_abs());
    loop {
        start -= 1;
        line[start] = b'0' + (rest % 10) as u8;
        rest /= 10;
        if rest == 0 {
            break;
        }
    }
    start -= 1 + usize::from(number < 0);
    line[start] = kind;
    output.extend_from_slice(&line[start..]);
}

/// A line break in the text would let a client's argument forge a reply, so it becomes a space.
fn text_line(output: &mut BytesMut, kind: u8, text: &[u8]) {
    output.put_u8(kind);
    let start = output.len();
    output.extend_from_slice(text);
    output[start..].iter_mut().filter(|byte| matches!(byte, b'\r' | b'\n')).for_each(|byte| *byte = b' ');
    output.put_slice(b"\r\n");
}

fn bulk(output: &mut BytesMut, kind: u8, bytes: &[u8]) {
    match bytes.len() {
        length @ ..10 => output.extend_from_slice(&[kind, b'0' + length as u8, b'\r', b'\n']),
        length => number_line(output, kind, length as i64),
    }
    output.extend_from_slice(bytes);
    output.extend_from_slice(b"\r\n");
}

/// Formats a number like C's `%g` with this many significant digits.
pub(crate) fn format_double(number: f64, digits: i32) -> String {
    if digits >= 14 && number.abs() < 1e14 && (number as i64 as f64).to_bits() == number.to_bits() {
        return (number as i64).to_string();
    }
    let scientific = format!("{number:.*e}", digits as usize - 1);
    let Some((mantissa, exponent)) = scientific.split_once('e') else { return scientific.to_lowercase() };
    let exponent: i32 = exponent.parse().expect("a formatted exponent");
    let trim = |text: &str| {
        if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { text }.to_owned()
    };
    match (-4..digits).contains(&exponent) {
        true => trim(&format!("{number:.*}", (digits - 1 - exponent) as usize)),
        false => format!("{}e{exponent:+03}", trim(mantissa)),
    }
}

macro_rules! conversions {
    ($($value:ident: $source:ty => $reply:expr,)*) => {$(
        impl From<$source> for Reply {
            fn from($value: $source) -> Self {
                $reply
            }
        }
    )*};
}

conversions! {
    number: i64 => Reply::Integer(number),
    count: usize => Reply::Integer(count as i64),
    flag: bool => Reply::Integer(flag.into()),
    number: f64 => Reply::Double(number),
    bytes: Bytes => Reply::Bulk(bytes),
    bytes: &Bytes => Reply::Bulk(bytes.clone()),
    text: String => Reply::Bulk(text.into()),
    text: &'static str => Reply::Bulk(text.into()),
}

impl<T: Into<Reply>> From<Option<T>> for Reply {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}
