//! The sort keys of rows and `jsonb` values, in which each string is replaced by its key.

use std::sync::Arc;

use super::{FIELD_END, Keys, key_text, key_type, sort_key};
use crate::datum::{Array, Datum, Record};
use crate::error::SqlError;
use crate::info::TypeInfo;
use crate::io::json;
use crate::ty::TypeId;

/// Returns whether a field of this type sorts by the row's locale. `name` always sorts by bytes.
fn has_key(ty: TypeId) -> bool {
    let ty = ty.element().unwrap_or(ty);
    ty == TypeId::JSONB
        || ty.is_record()
        || ty != TypeId::NAME && TypeInfo::of(ty).is_some_and(|own| own.collation != 0)
}

impl Keys<'_> {
    /// Returns the index key of a `jsonb` value whose strings are sort keys, as text. Equal values can have different
    /// texts, such as `1.0` and `1`, so the text must not break ties.
    pub(super) fn of_jsonb(self, text: &str) -> Result<String, SqlError> {
        let mut weights = Vec::with_capacity(4 * text.len());
        json::collated_sort_key(text, &|string| self.of_string(string, TypeId::TEXT), &mut weights)?;
        Ok(key_text(&weights, if self.lossless { text } else { "" }))
    }

    pub(super) fn of_row(self, row: &Arc<Record>) -> Result<Datum, SqlError> {
        row_key(row, self.lossless, |_, value, ty| Keys { lossless: false, ..self }.of(value, ty).map(Some))
    }
}

/// Returns the key of a row or an array of rows, with one locale for each field.
pub(super) fn key_by_fields(value: &Datum, locales: &str, lossless: bool) -> Result<Datum, SqlError> {
    match value {
        Datum::Record(row) => row_key(row, lossless, |at, value, ty| {
            let locale = locales.split(FIELD_END).nth(at).filter(|locale| !locale.is_empty());
            locale.map(|locale| sort_key(value, ty, locale)).transpose()
        }),
        Datum::Array(array) => {
            let keys = array.elements.iter().map(|row| key_by_fields(row, locales, lossless));
            let (elements, dimensions) = (keys.collect::<Result<_, _>>()?, array.dimensions.clone());
            Ok(Datum::Array(Arc::new(Array { element: TypeId::RECORD, dimensions, elements })))
        }
        other => Ok(other.clone()),
    }
}

/// Returns a row of the fields' keys. A lossless key ends with the row itself.
fn row_key(
    row: &Arc<Record>,
    lossless: bool,
    field_key: impl Fn(usize, &Datum, TypeId) -> Result<Option<Datum>, SqlError>,
) -> Result<Datum, SqlError> {
    let field = |(at, (ty, value)): (usize, (TypeId, &Datum))| {
        let key = if has_key(ty) { field_key(at, value, ty)? } else { None };
        Ok(key.map_or_else(|| (ty, value.clone()), |key| (key_type(ty), key)))
    };
    let original = lossless.then(|| Ok((TypeId::RECORD, Datum::Record(row.clone()))));
    let fields = row.typed().enumerate().map(field).chain(original);
    let (types, fields): (Vec<_>, _) = fields.collect::<Result<_, SqlError>>()?;
    Ok(Datum::Record(Arc::new(Record::new(types, fields))))
}
