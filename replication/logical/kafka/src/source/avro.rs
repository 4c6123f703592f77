//! Converts Avro messages to JSON documents, in which logical types and bytes have PostgreSQL's input syntax.

use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::schema::{NamesRef, NamespaceRef, ResolvedSchema};
use apache_avro::types::Value;
use apache_avro::{BigDecimal, Reader, Schema};
use cairn_client::{Error, Result};
use chrono::{DateTime, Utc};
use serde_json::{Map, Value as Json};

use super::registry::Registry;
use super::{DECODED_BYTES_MAX, bytea_text, malformed, too_large};

const CONTAINER_MAGIC: &[u8] = b"Obj\x01";
/// About 1,200 digits. Printing takes more than linear time.
const DECIMAL_BITS_MAX: u64 = 4096;
const SECONDS_PER_DAY: i64 = 86_400;

/// Returns whether the bytes begin like a container, or like a value with a schema ID.
pub(super) fn is_framed(bytes: &[u8]) -> bool {
    bytes.starts_with(CONTAINER_MAGIC) || matches!(bytes, [0, _, _, _, _, ..])
}

/// Returns the records of a container, or the one value that follows a schema ID.
pub(super) fn decode(bytes: &[u8], registry: Option<&mut Registry>) -> Result<Vec<Json>> {
    // This limits one block and one record. `Converter` limits their sum.
    apache_avro::util::max_allocation_bytes(DECODED_BYTES_MAX);
    if bytes.starts_with(CONTAINER_MAGIC) {
        return decode_container(bytes);
    }
    let Some((id, mut body)) = bytes.strip_prefix(b"\0").and_then(|rest| rest.split_first_chunk::<4>()) else {
        return Err(malformed("it is neither an Avro container nor a value with a schema ID"));
    };
    let registry = registry.ok_or_else(|| malformed("it has a schema ID, but the URL names no schema_registry"))?;
    let (schema, referenced) = registry.schemas(u32::from_be_bytes(*id))?;
    let resolved = ResolvedSchema::new_with_schemata(referenced.iter().chain([schema]).collect()).map_err(malformed)?;
    let reader = GenericDatumReader::builder(schema).resolved_writer_schemata(resolved.clone()).build();
    let value = reader.and_then(|reader| reader.read_value(&mut body)).map_err(malformed)?;
    if !body.is_empty() {
        return Err(malformed("it is longer than its Avro value"));
    }
    Ok(vec![Converter { names: resolved.get_names(), bytes: 0 }.convert(value, schema, None)?])
}

fn decode_container(bytes: &[u8]) -> Result<Vec<Json>> {
    let reader = Reader::new(bytes).map_err(malformed)?;
    let schema = reader.writer_schema().clone();
    let resolved = ResolvedSchema::new(&schema).map_err(malformed)?;
    let mut converter = Converter { names: resolved.get_names(), bytes: 0 };
    reader.map(|value| converter.convert(value.map_err(malformed)?, &schema, None)).collect()
}

/// Walks a value together with its schema, which has the scale of decimals. The library has limited the depth.
struct Converter<'a> {
    names: &'a NamesRef<'a>,
    /// The memory of the results so far.
    bytes: usize,
}

impl Converter<'_> {
    fn convert(&mut self, value: Value, schema: &Schema, namespace: NamespaceRef<'_>) -> Result<Json> {
        let json = match (value, schema) {
            (value, Schema::Ref { name }) => {
                let name = name.fully_qualified_name(namespace);
                let schema = *self.names.get(&*name).ok_or_else(|| malformed("its schema has an unknown name"))?;
                return self.convert(value, schema, name.namespace());
            }
            (Value::Union(index, value), Schema::Union(union)) => {
                return self.convert(*value, &union.variants()[index as usize], namespace);
            }
            (Value::Record(fields), Schema::Record(record)) => {
                let name = record.name.fully_qualified_name(namespace);
                self.object(fields.into_iter().zip(record.fields.iter().map(|field| &field.schema)), name.namespace())?
            }
            (Value::Map(entries), Schema::Map(map)) => {
                self.object(entries.into_iter().map(|entry| (entry, &*map.types)), namespace)?
            }
            (Value::Array(items), Schema::Array(array)) => Json::Array(
                items.into_iter().map(|item| self.convert(item, &array.items, namespace)).collect::<Result<_>>()?,
            ),
            (Value::Decimal(digits), Schema::Decimal(of)) => decimal(BigDecimal::new(digits.into(), of.scale as i64))?,
            (value, _) => scalar(value)?,
        };
        let text = json.as_str().or_else(|| json.as_number().map(serde_json::Number::as_str));
        self.bytes += size_of::<Json>() + text.map_or(0, str::len);
        if self.bytes > DECODED_BYTES_MAX { Err(too_large()) } else { Ok(json) }
    }

    fn object<'s>(
        &mut self,
        fields: impl Iterator<Item = ((String, Value), &'s Schema)>,
        namespace: NamespaceRef<'_>,
    ) -> Result<Json> {
        let mut object = Map::new();
        for ((name, value), schema) in fields {
            self.bytes += name.len();
            object.insert(name, self.convert(value, schema, namespace)?);
        }
        Ok(Json::Object(object))
    }
}

fn scalar(value: Value) -> Result<Json> {
    const TIME: &str = "%H:%M:%S%.f";
    const LOCAL: &str = "%Y-%m-%dT%H:%M:%S%.f";
    const ZONED: &str = "%Y-%m-%dT%H:%M:%S%.fZ";
    let of_day = |micros: i64| {
        DateTime::from_timestamp_micros(micros).filter(|time| (0..SECONDS_PER_DAY).contains(&time.timestamp()))
    };
    Ok(match value {
        Value::Null => Json::Null,
        Value::Boolean(value) => value.into(),
        Value::Int(value) => value.into(),
        Value::Long(value) => value.into(),
        Value::Float(value) if value.is_finite() => value.into(),
        Value::Double(value) if value.is_finite() => value.into(),
        Value::Float(value) => value.to_string().into(),
        Value::Double(value) => value.to_string().into(),
        Value::String(text) | Value::Enum(_, text) => text.into(),
        Value::Bytes(bytes) | Value::Fixed(_, bytes) => bytea_text(&bytes).into(),
        Value::Uuid(value) => value.to_string().into(),
        Value::BigDecimal(value) => decimal(value)?,
        Value::Date(days) => time(DateTime::from_timestamp(i64::from(days) * SECONDS_PER_DAY, 0), "%Y-%m-%d")?,
        Value::TimeMillis(count) => time(of_day(i64::from(count) * 1000), TIME)?,
        Value::TimeMicros(count) => time(of_day(count), TIME)?,
        Value::TimestampMillis(count) => time(DateTime::from_timestamp_millis(count), ZONED)?,
        Value::TimestampMicros(count) => time(DateTime::from_timestamp_micros(count), ZONED)?,
        Value::TimestampNanos(count) => time(Some(DateTime::from_timestamp_nanos(count)), ZONED)?,
        Value::LocalTimestampMillis(count) => time(DateTime::from_timestamp_millis(count), LOCAL)?,
        Value::LocalTimestampMicros(count) => time(DateTime::from_timestamp_micros(count), LOCAL)?,
        Value::LocalTimestampNanos(count) => time(Some(DateTime::from_timestamp_nanos(count)), LOCAL)?,
        Value::Duration(span) => {
            let (months, days, millis) = (u32::from(span.months()), u32::from(span.days()), u32::from(span.millis()));
            format!("{months} months {days} days {millis} milliseconds").into()
        }
        _ => return Err(malformed("an Avro value does not match its schema")),
    })
}

fn time(time: Option<DateTime<Utc>>, format: &str) -> Result<Json> {
    let time = time.filter(|time| chrono::Datelike::year(time) > 0);
    let time = time.ok_or_else(|| Error::new("22008", "an Avro date or time is out of range"))?;
    // chrono puts a sign before years after 9999.
    Ok(time.format(format).to_string().trim_start_matches('+').into())
}

fn decimal(value: BigDecimal) -> Result<Json> {
    let (digits, scale) = value.as_bigint_and_exponent();
    if digits.bits() > DECIMAL_BITS_MAX || scale.unsigned_abs() > DECIMAL_BITS_MAX {
        return Err(Error::new("22003", "an Avro decimal has too many digits"));
    }
    value.to_plain_string().parse().map(Json::Number).map_err(malformed)
}
