//! Formatting of values for constraint error messages.

use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, TypeId, io};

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
