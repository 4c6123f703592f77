//! Parameters and result rows, in PostgreSQL's binary format.

use bytes::{BufMut, Bytes, BytesMut};
use fallible_iterator::FallibleIterator;
use postgres_protocol::message::backend::DataRowBody;
use postgres_protocol::types::{ArrayDimension, array_from_sql, array_to_sql};
use postgres_protocol::{IsNull, Oid};

const BYTEA: Oid = 17;
/// The start of the year 2000, in Unix milliseconds.
const POSTGRES_EPOCH: i64 = 946_684_800_000;

/// A `timestamptz`, in Unix milliseconds from 0 to [`Time::MAX`].
#[derive(Clone, Copy, Default)]
pub(crate) struct Time(pub(crate) i64);

impl Time {
    /// A time in the year 294,000, near the end of the type's range.
    pub(crate) const MAX: i64 = i64::MAX / 1000;
}

pub(crate) trait Param {
    fn oid(&self) -> Oid;
    fn write(&self, output: &mut BytesMut) -> IsNull;
}

macro_rules! params {
    ($($type:ty, $oid:expr, |$value:ident, $output:ident| $write:expr;)*) => {$(
        impl Param for $type {
            fn oid(&self) -> Oid {
                $oid
            }

            fn write(&self, $output: &mut BytesMut) -> IsNull {
                let $value = self;
                $write;
                IsNull::No
            }
        }
    )*};
}

params! {
    Bytes, BYTEA, |bytes, output| output.put_slice(bytes);
    u128, BYTEA, |stream_id, output| output.put_u128(*stream_id);
    i64, 20, |number, output| output.put_i64(*number);
    &str, 25, |text, output| output.put_slice(text.as_bytes());
    f64, 701, |number, output| output.put_f64(*number);
    &[Bytes], 1001, |items, output| write_array(items, output);
    Time, 1184, |time, output| output.put_i64((time.0.clamp(0, Time::MAX) - POSTGRES_EPOCH) * 1000);
}

impl<T: Param + Default> Param for Option<T> {
    fn oid(&self) -> Oid {
        T::default().oid()
    }

    fn write(&self, output: &mut BytesMut) -> IsNull {
        self.as_ref().map_or(IsNull::Yes, |value| value.write(output))
    }
}

fn write_array(items: &[Bytes], output: &mut BytesMut) {
    let dimension = ArrayDimension { len: items.len() as i32, lower_bound: 1 };
    array_to_sql([dimension], BYTEA, items, |item, output| Ok(item.write(output)), output)
        .expect("a request is shorter than 2 GiB");
}

/// A result row. SQL clients can write the tables too, so a NULL or a malformed value reads as empty or zero.
#[derive(Clone)]
pub(crate) struct Row(Vec<Option<Bytes>>);

impl Row {
    /// `buffer` has the bytes of `body`.
    pub(super) fn parse(body: &DataRowBody, buffer: &Bytes) -> std::io::Result<Self> {
        body.ranges().map(|range| Ok(range.map(|range| buffer.slice(range)))).collect().map(Self)
    }

    fn fixed<const N: usize>(&self, column: usize) -> Option<[u8; N]> {
        self.0[column].as_deref()?.try_into().ok()
    }

    pub(crate) fn bytes(&self, column: usize) -> Bytes {
        self.0[column].clone().unwrap_or_default()
    }

    pub(crate) fn integer(&self, column: usize) -> i64 {
        self.fixed(column).map_or(0, i64::from_be_bytes)
    }

    pub(crate) fn float(&self, column: usize) -> f64 {
        self.fixed(column).map_or(0.0, f64::from_be_bytes)
    }

    pub(crate) fn stream_id(&self, column: usize) -> u128 {
        self.fixed(column).map_or(0, u128::from_be_bytes)
    }

    /// Returns a `timestamptz` in Unix milliseconds.
    pub(crate) fn time(&self, column: usize) -> Option<i64> {
        self.fixed(column).map(|micros| i64::from_be_bytes(micros).div_euclid(1000) + POSTGRES_EPOCH)
    }

    pub(crate) fn array(&self, column: usize) -> Vec<Bytes> {
        let bytes = self.bytes(column);
        let element = |element: Option<&[u8]>| Ok(bytes.slice_ref(element.unwrap_or_default()));
        array_from_sql(&bytes).and_then(|array| array.values().map(element).collect()).unwrap_or_default()
    }
}
