//! Conversion of error positions from bytes to characters, which the protocol requires.

use cairn_sql_types::SqlError;

/// Converts an error's 1-based position in `text` from bytes to characters.
pub fn in_characters(mut error: SqlError, text: &str) -> SqlError {
    if let Some(position) = error.fields().position
        && !text.is_ascii()
    {
        error.fields_mut().position = Some(character(text, position.saturating_sub(1)));
    }
    error
}

/// Returns the 1-based character position of a 0-based byte offset.
pub fn character(text: &str, offset: u32) -> u32 {
    let before = &text.as_bytes()[..(offset as usize).min(text.len())];
    before.iter().filter(|byte| (**byte & 0xc0) != 0x80).count() as u32 + 1
}

/// Removes an error's position. Use it where PostgreSQL reports none, and for errors in text that the client did not
/// send, such as a view or a default.
pub fn strip(mut error: SqlError) -> SqlError {
    error.fields_mut().position = None;
    error
}
