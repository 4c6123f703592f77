//! Sort keys: byte strings that compare as the values do, for types whose Arrow form does not. Grouping, joins, sorts
//! and DISTINCT use the key, and the value is carried alongside.

use std::sync::Arc;

use cairn_base::key::{KeyOrder, KeyWriter};
use cairn_sql_types::compare::try_compare;
use cairn_sql_types::kernel::{EvalContext, EvalSettings, NoCatalogHost};
use cairn_sql_types::{Array, Datum, Record, SqlError, TypeId};

/// Raises 0A000 if the type has no sort key.
pub(crate) fn check(ty: TypeId) -> Result<(), SqlError> {
    match ty {
        TypeId::JSON => {
            Err(SqlError::unsupported(format_args!("sorting, grouping or joining by type {ty:?} in this query")))
        }
        _ => match ty.element() {
            Some(element) => check(element),
            None => Ok(()),
        },
    }
}

/// Appends the sort key of a value that is not NULL.
pub(crate) fn encode(value: &Datum, ty: TypeId, out: &mut Vec<u8>) -> Result<(), SqlError> {
    match value {
        Datum::Array(array) => encode_array(array, out),
        Datum::Record(record) => encode_elements(record.typed(), out),
        Datum::Text(text) if ty == TypeId::JSONB => cairn_sql_types::io::json::sort_key(text, out),
        value => cairn_sql_types::key::encode_key(value, scalar(value, ty), KeyOrder::ASC, &mut KeyWriter::new(out)),
    }
}

/// Returns the type whose key encoding applies to a scalar.
fn scalar(value: &Datum, ty: TypeId) -> TypeId {
    match (value, ty) {
        (Datum::Text(_), TypeId::BPCHAR | TypeId::CITEXT) => ty,
        (Datum::Text(_), _) => TypeId::TEXT,
        _ => ty,
    }
}

/// Encodes the elements, the number of dimensions, then the lengths and lower bounds, as in PostgreSQL's `array_cmp`.
fn encode_array(array: &Array, out: &mut Vec<u8>) -> Result<(), SqlError> {
    encode_elements(array.elements.iter().map(|element| (array.element, element)), out)?;
    let mut writer = KeyWriter::new(out);
    writer.put_i32(array.dimensions.len() as i32, KeyOrder::ASC);
    for (length, lower) in &array.dimensions {
        writer.put_i32(*length, KeyOrder::ASC);
        writer.put_i32(*lower, KeyOrder::ASC);
    }
    Ok(())
}

/// Encodes elements so that the end sorts before any element, and NULL after any value.
fn encode_elements<'e>(elements: impl Iterator<Item = (TypeId, &'e Datum)>, out: &mut Vec<u8>) -> Result<(), SqlError> {
    for (ty, element) in elements {
        match element {
            Datum::Null => out.push(2),
            value => {
                out.push(1);
                encode(value, ty, out)?;
            }
        }
    }
    out.push(0);
    Ok(())
}

/// Checks that sorted or grouped records have comparable field types, which their sort keys do not reveal. A record
/// whose types differ from the first record's is compared with it, which may raise 42804.
#[derive(Debug, Default)]
pub(crate) struct RecordTypeCheck(Option<Arc<Record>>);

impl RecordTypeCheck {
    pub(crate) fn check(&mut self, value: &Datum) -> Result<(), SqlError> {
        let Datum::Record(record) = value else { return Ok(()) };
        let first = self.0.get_or_insert_with(|| record.clone());
        if first.types != record.types {
            let first = Datum::Record(first.clone());
            let context = EvalContext { settings: &EvalSettings::default(), host: &NoCatalogHost };
            try_compare(&context, [TypeId::RECORD; 2], &first, value)?;
        }
        Ok(())
    }
}
