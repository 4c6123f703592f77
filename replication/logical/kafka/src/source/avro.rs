//! Converts Avro messages to JSON documents, in which logical types and bytes have PostgreSQL's input syntax.

use std::io::Read;

use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::schema::{NamesRef, NamespaceRef, ResolvedSchema};
use apache_avro::types::Value;
use apache_avro::writer::datum::GenericDatumWriter;
use apache_avro::{BigDecimal, Reader, Schema};
use cairn_client::{Error, Result};
use serde_json::{Map, Value as Json};

use super::avro_schema::{SchemaParser, unescape};
use super::registry::Registry;
use super::time::{self, LOCAL, ZONED};
use super::{DECODED_BYTES_MAX, bytea_text, malformed, too_large};
use crate::options::TimeUnit;

const SCHEMA_KEY: &str = "avro.schema";
const CONTAINER_MAGIC: &[u8] = b"Obj\x01";
/// About 1,200 digits. Printing takes more than linear time.
const DECIMAL_BITS_MAX: u64 = 4096;

/// Returns whether the bytes begin like a container, or like a value with a schema ID.
pub(super) fn is_framed(bytes: &[u8]) -> bool {
    bytes.starts_with(CONTAINER_MAGIC) || matches!(bytes, [0, _, _, _, _, ..])
}

/// Returns the records of a container, or the one value that follows a schema ID.
pub(super) fn decode(bytes: &[u8], registry: Option<&mut Registry>, parser: SchemaParser) -> Result<Vec<Json>> {
    // This limits one block and one record. `Converter` limits their sum.
    apache_avro::util::max_allocation_bytes(DECODED_BYTES_MAX);
    if let Some(rest) = bytes.strip_prefix(CONTAINER_MAGIC) {
        return decode_container(rest, parser);
    }
    let Some((id, mut body)) = bytes.strip_prefix(b"\0").and_then(|rest| rest.split_first_chunk::<4>()) else {
        return Err(malformed("it is neither an Avro container nor a value with a schema ID"));
    };
    let registry = registry.ok_or_else(|| malformed("it has a schema ID, but the URL names no schema_registry"))?;
    let (schema, referenced) = registry.schemas(u32::from_be_bytes(*id), parser)?;
    let resolved = ResolvedSchema::new_with_schemata(referenced.iter().chain([schema]).collect()).map_err(malformed)?;
    let reader = GenericDatumReader::builder(schema).resolved_writer_schemata(resolved.clone()).build();
    let value = reader.and_then(|reader| reader.read_value(&mut body)).map_err(malformed)?;
    if !body.is_empty() {
        return Err(malformed("it is longer than its Avro value"));
    }
    Ok(vec![Converter { names: resolved.get_names(), bytes: 0 }.convert(value, schema, None)?])
}

/// Gives the library the container with a reduced schema. `rest` follows the magic bytes.
fn decode_container(mut rest: &[u8], parser: SchemaParser) -> Result<Vec<Json>> {
    let metadata = Schema::map(Schema::Bytes).build();
    let entries = GenericDatumReader::builder(&metadata).build().and_then(|reader| reader.read_value(&mut rest));
    let Value::Map(mut entries) = entries.map_err(malformed)? else { return Err(malformed("it has no metadata")) };
    let Some(Value::Bytes(text)) = entries.get_mut(SCHEMA_KEY) else { return Err(malformed("it has no schema")) };
    // Text that is not even JSON is damage to this message.
    let schema: Json = serde_json::from_slice(text).map_err(malformed)?;
    let reduced = parser.reduce(schema).to_string();
    text.clear();
    text.extend_from_slice(reduced.as_bytes());
    let mut header = CONTAINER_MAGIC.to_vec();
    let writer = GenericDatumWriter::builder(&metadata).build().map_err(malformed)?;
    writer.write_value(&mut header, Value::Map(entries)).map_err(malformed)?;
    let reader = Reader::new(header.as_slice().chain(rest)).map_err(|cause| {
        parser.parse("the schema of an Avro container", &reduced, &[]).err().unwrap_or_else(|| malformed(cause))
    })?;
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
                let fields = fields.into_iter().map(|(name, value)| (unescape(name), value));
                self.object(fields.zip(record.fields.iter().map(|field| &field.schema)), name.namespace())?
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
    Ok(match value {
        Value::Null => Json::Null,
        Value::Boolean(value) => value.into(),
        Value::Int(value) => value.into(),
        Value::Long(value) => value.into(),
        Value::Float(value) if value.is_finite() => value.into(),
        Value::Double(value) if value.is_finite() => value.into(),
        Value::Float(value) => value.to_string().into(),
        Value::Double(value) => value.to_string().into(),
        Value::String(text) => text.into(),
        Value::Enum(_, symbol) => unescape(symbol).into(),
        Value::Bytes(bytes) | Value::Fixed(_, bytes) => bytea_text(&bytes).into(),
        Value::Uuid(value) => value.to_string().into(),
        Value::BigDecimal(value) => decimal(value)?,
        Value::Date(days) => time::date(days.into())?,
        Value::TimeMillis(count) => time::time_of_day(&count.into(), TimeUnit::Millisecond)?,
        Value::TimeMicros(count) => time::time_of_day(&count.into(), TimeUnit::Microsecond)?,
        Value::TimestampMillis(count) => time::timestamp(&count.into(), TimeUnit::Millisecond, ZONED)?,
        Value::TimestampMicros(count) => time::timestamp(&count.into(), TimeUnit::Microsecond, ZONED)?,
        Value::TimestampNanos(count) => time::timestamp(&count.into(), TimeUnit::Nanosecond, ZONED)?,
        Value::LocalTimestampMillis(count) => time::timestamp(&count.into(), TimeUnit::Millisecond, LOCAL)?,
        Value::LocalTimestampMicros(count) => time::timestamp(&count.into(), TimeUnit::Microsecond, LOCAL)?,
        Value::LocalTimestampNanos(count) => time::timestamp(&count.into(), TimeUnit::Nanosecond, LOCAL)?,
        Value::Duration(span) => {
            let (months, days, millis) = (u32::from(span.months()), u32::from(span.days()), u32::from(span.millis()));
            format!("{months} months {days} days {millis} milliseconds").into()
        }
        _ => return Err(malformed("an Avro value does not match its schema")),
    })
}

pub(super) fn decimal(value: BigDecimal) -> Result<Json> {
    let (digits, scale) = value.as_bigint_and_exponent();
    if digits.bits() > DECIMAL_BITS_MAX || scale.unsigned_abs() > DECIMAL_BITS_MAX {
        return Err(Error::new("22003", "a decimal has too many digits"));
    }
    value.to_plain_string().parse().map(Json::Number).map_err(malformed)
}
