//! Unicode's normal forms: `NORMALIZE(text, NFC)`, `text IS NFC NORMALIZED`.

use unicode_normalization::UnicodeNormalization;

use crate::error::{SqlError, SqlState};
use crate::functions::declare::{f, functions};
use crate::guard;

fn normalized(text: &str, form: &str) -> Result<String, SqlError> {
    Ok(match form.to_ascii_uppercase().as_str() {
        "NFC" => text.nfc().inspect(|_| guard::work(20)).collect(),
        "NFD" => text.nfd().inspect(|_| guard::work(20)).collect(),
        "NFKC" => text.nfkc().inspect(|_| guard::work(20)).collect(),
        "NFKD" => text.nfkd().inspect(|_| guard::work(20)).collect(),
        _ => {
            let message = format!("invalid normalization form: {form}");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
    })
}

functions! {
    4350 normalize(TEXT, TEXT) -> TEXT = f!(|text: &str, form: &str| normalized(text, form));
    4351 is_normalized(TEXT, TEXT) -> BOOL = f!(|text: &str, form: &str| normalized(text, form).map(|normal| normal == text));
}
