//! Types that only the `ARROW:schema` metadata records.
//!
//! Parquet has no durations and no unit of seconds. Arrow writers (pandas, Polars, arrow-rs) store such values as plain
//! integers and put the type into the footer's metadata. Only columns of plain integers are affected.

use arrow_schema::{DataType, Field, TimeUnit};
use cairn_sql_parser::Notice;
use parquet::arrow::{ARROW_SCHEMA_META_KEY, parquet_to_arrow_schema};
use parquet::file::metadata::FileMetaData;

use super::schema::{FileColumn, Leaf, Shape, Unit, column_type};
use super::source::Source;
use crate::notice;

/// Changes the integer columns that the Arrow schema declares as dates, times or durations.
pub(super) fn apply(source: &Source, metadata: &FileMetaData, columns: &mut [FileColumn], notices: &mut Vec<Notice>) {
    let pairs = metadata.key_value_metadata();
    let has_schema = pairs.into_iter().flatten().any(|pair| pair.key == ARROW_SCHEMA_META_KEY);
    if !has_schema || !columns.iter_mut().any(|column| integer_leaf(&mut column.shape).is_some()) {
        return;
    }
    let Ok(schema) = source.guard(|| parquet_to_arrow_schema(metadata.schema_descr(), pairs)) else {
        notices.push(notice(format!(
            "could not read the Arrow schema of file \"{}\"; any durations in it are read as integers",
            source.path.display()
        )));
        return;
    };
    let mut fields = schema.fields().iter().peekable();
    for (column, node) in columns.iter_mut().zip(metadata.schema().get_fields()) {
        // The library omits empty groups from the Arrow schema.
        let Some(field) = fields.next_if(|field| field.name() == node.name()) else { continue };
        let Some(leaf) = integer_leaf(&mut column.shape) else { continue };
        if is_period(field) {
            notices.push(notice(format!(
                "column \"{}\" holds pandas periods, which are read as the number of periods since 1970",
                column.name
            )));
        }
        if let Some(temporal) = temporal_leaf(field.data_type()) {
            *leaf = temporal;
            column.ty = column_type(column.shape, node);
        }
    }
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

/// Returns the leaf for an Arrow type, or for its elements, if that is a temporal type.
fn temporal_leaf(ty: &DataType) -> Option<Leaf> {
    let unit = |unit: &TimeUnit| match unit {
        TimeUnit::Second => Unit::Second,
        TimeUnit::Millisecond => Unit::Milli,
        TimeUnit::Microsecond => Unit::Micro,
        TimeUnit::Nanosecond => Unit::Nano,
    };
    match ty {
        DataType::Duration(of) => Some(Leaf::Duration(unit(of))),
        DataType::Timestamp(of, zone) => Some(Leaf::Timestamp(unit(of), zone.is_some())),
        DataType::Time32(of) | DataType::Time64(of) => Some(Leaf::Time(unit(of))),
        DataType::Date64 => Some(Leaf::DateMillis),
        DataType::Dictionary(_, values) => temporal_leaf(values),
        DataType::List(element)
        | DataType::LargeList(element)
        | DataType::ListView(element)
        | DataType::LargeListView(element)
        | DataType::FixedSizeList(element, _) => temporal_leaf(element.data_type()),
        _ => None,
    }
}
