//! Formatting of values for error messages.

use cairn_base::key::KeyReader;
use cairn_sql_catalog::schema::{Table, TableKey};
use cairn_sql_types::error_cause::ShownValue;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, TypeId, io};

use crate::shape::primary_part;

/// Longest value in "Failing row contains", in bytes.
const SHOWN_BYTES_MAX: usize = 64;

/// Formats a value of a key: `1`, `abc`, `null`.
pub(crate) fn shown(value: &Datum, ty: TypeId, context: &EvalContext<'_>) -> String {
    match value {
        Datum::Null => "null".to_owned(),
        value => io::output_string(context, ty, value),
    }
}

/// Formats a value of a failing row, truncating long ones.
pub(crate) fn shortened(value: &Datum, ty: TypeId, context: &EvalContext<'_>) -> String {
    let mut text = shown(value, ty, context);
    if text.len() > SHOWN_BYTES_MAX {
        text.truncate(text.floor_char_boundary(SHOWN_BYTES_MAX));
        text.push_str("...");
    }
    text
}

/// Formats the key of a stored row. Returns `None` for a hidden row ID, and for a key that cannot be decoded.
pub fn shown_primary_key(table: &Table, key: &[u8], context: &EvalContext<'_>) -> Option<Vec<ShownValue>> {
    let TableKey::Primary { columns, .. } = &table.key else { return None };
    let mut reader = KeyReader::new(key);
    let value = |at: &usize| {
        // The key has an enum's rank instead of its label.
        let encoding = Some(primary_part(table, *at).encoding).filter(|it| !it.ty.is_user_defined())?;
        let text = shortened(&encoding.decode(&mut reader).ok()?, encoding.ty, context);
        let name = table.columns[*at].name.to_string();
        Some(ShownValue { column: Some(name.clone()), label: name, text })
    };
    columns.iter().map(value).collect()
}
