//! Types that only the `ARROW:schema` metadata records.
//!
//! Parquet has no durations and no unit of seconds. Arrow writers (pandas, Polars, arrow-rs) store such values as plain
//! integers and put the type into the footer's metadata. Only columns of plain integers are affected.

use arrow_ipc::convert::try_schema_from_flatbuffer_bytes;
use arrow_schema::{DataType, Field, Schema, TimeUnit};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use cairn_sql_parser::Notice;
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::FileMetaData;

use super::schema::{FileColumn, Leaf, Shape, Unit, column_type};
use super::source::Source;
use crate::notice;

const SCHEMA_KEY: &str = "ARROW:schema";

/// Changes the integer columns that the Arrow schema declares as dates, times or durations.
pub(super) fn apply(source: &Source, metadata: &FileMetaData, columns: &mut [FileColumn], notices: &mut Vec<Notice>) {
    let mut pairs = metadata.key_value_metadata().into_iter().flatten();
    let Some(encoded) = pairs.rfind(|pair| pair.key == SCHEMA_KEY).and_then(|pair| pair.value.as_deref()) else {
        return;
    };
    if !columns.iter_mut().any(|column| integer_leaf(&mut column.shape).is_some()) {
        return;
    }
    let Ok(schema) = source.guard(|| decode(encoded, metadata)) else {
        notices.push(notice(format!(
            "could not read the Arrow schema of file \"{}\"; any durations in it are read as integers",
            source.path.display()
        )));
        return;
    };
    for ((column, node), field) in columns.iter_mut().zip(metadata.schema().get_fields()).zip(schema.fields()) {
        let Some(leaf) = integer_leaf(&mut column.shape) else { continue };
        if is_period(field) {
            notices.push(notice(format!(
                "column \"{}\" holds pandas periods, which are read as the number of periods since 1970",
                column.name
            )));
        }
        if let Some(temporal) = temporal_leaf(field.data_type(), *leaf) {
            *leaf = temporal;
            column.ty = column_type(column.shape, node);
        }
    }
}

/// Decodes the Arrow schema, which must name the file's columns in their order.
fn decode(encoded: &str, metadata: &FileMetaData) -> Result<Schema> {
    let bytes = BASE64_STANDARD.decode(encoded).map_err(|error| ParquetError::General(error.to_string()))?;
    // Current writers put a continuation marker and the length before the message.
    let message = match bytes.as_slice() {
        [0xff, 0xff, 0xff, 0xff, _, _, _, _, message @ ..] => message,
        message => message,
    };
    let schema = try_schema_from_flatbuffer_bytes(message).map_err(|error| ParquetError::General(error.to_string()))?;
    let names = metadata.schema().get_fields().iter().map(|node| node.name());
    if !schema.fields().iter().map(|field| field.name().as_str()).eq(names) {
        return Err(ParquetError::General("the Arrow schema has other columns".to_owned()));
    }
    Ok(schema)
}

fn integer_leaf(shape: &mut Shape) -> Option<&mut Leaf> {
    match shape {
        Shape::Plain(_, leaf) | Shape::List(_, leaf, _) if matches!(leaf, Leaf::Int4 | Leaf::Int8) => Some(leaf),
        _ => None,
    }
}

fn is_period(field: &Field) -> bool {
    field.extension_type_name() == Some("pandas.period")
}

/// Returns the leaf for an Arrow type, or for its elements, if that is a temporal type that `stored` can hold.
fn temporal_leaf(ty: &DataType, stored: Leaf) -> Option<Leaf> {
    let unit = |unit: &TimeUnit| match unit {
        TimeUnit::Second => Unit::Second,
        TimeUnit::Millisecond => Unit::Milli,
        TimeUnit::Microsecond => Unit::Micro,
        TimeUnit::Nanosecond => Unit::Nano,
    };
    match ty {
        DataType::Duration(of) if stored == Leaf::Int8 => Some(Leaf::Duration(unit(of))),
        DataType::Timestamp(of, zone) => Some(Leaf::Timestamp(unit(of), zone.is_some())),
        DataType::Time32(of) if stored == Leaf::Int4 => Some(Leaf::Time(unit(of))),
        DataType::Time64(of) if stored == Leaf::Int8 => Some(Leaf::Time(unit(of))),
        DataType::Date64 if stored == Leaf::Int8 => Some(Leaf::DateMillis),
        DataType::Dictionary(_, values) => temporal_leaf(values, stored),
        DataType::List(element)
        | DataType::LargeList(element)
        | DataType::ListView(element)
        | DataType::LargeListView(element)
        | DataType::FixedSizeList(element, _) => temporal_leaf(element.data_type(), stored),
        _ => None,
    }
}
