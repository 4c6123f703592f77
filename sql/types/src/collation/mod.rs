//! Linguistic collations, implemented with ICU sort keys.
//!
//! Executors and indexes compare text only by its bytes. To order by a locale, the binder wraps each operand in
//! [`SORT_KEY`], whose result is text that has the locale's order:
//!
//! ```text
//!   ICU's sort key, with byte b as the character b + 2 | U+0001 | the value
//! ```
//! The value breaks ties, so two keys are equal only if their values are. Equality, hashing and uniqueness therefore
//! need no sort keys. Under a *nondeterministic* collation they do, and the key ends before the value.
//!
//! Arrays, rows and `jsonb` values also sort by the strings in them. The `nested` module computes the keys of the last two.

mod ctype;
mod locale;
mod nested;

use std::borrow::Cow;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD_NO_PAD, Engine};
use cairn_base::key::{KeyOrder, KeyWriter};
use sha2::{Digest, Sha256};

#[doc(hidden)]
pub use ctype::has_own_case_rules;
pub use ctype::{IN_LOCALE, depends_on_locale};
#[doc(hidden)]
pub use locale::with_libc_ties;
pub use locale::{from_icu_name, from_libc_name, is_byte_order};

use crate::compare::unpadded;
use crate::datum::{Array, Datum};
use crate::error::SqlError;
use crate::functions::declare::{Row, raw, typed};
use crate::functions::lower;
use crate::kernel::{EvalContext, Function};
use crate::ty::TypeId;

/// The version of the sort keys. It must change whenever a key can, because indexes store keys.
pub const VERSION: &str = "icu4x-2.4.1";

/// Precedes the locale of a nondeterministic collation.
#[doc(hidden)]
pub const NONDETERMINISTIC: char = '~';

/// The pseudo-locale of hash indexes. Its key is the SHA-256 digest of a value's key encoding, in Base64.
#[doc(hidden)]
pub const DIGEST: &str = "#sha256";

/// Ends the locale of each field, where a row's fields differ in theirs. An empty one means byte order.
#[doc(hidden)]
pub const FIELD_END: char = ';';

/// Ends ICU's part of a key, and sorts before each character of that part.
const SEPARATOR: char = '\u{1}';

const VALUE_AND_LOCALE: &[TypeId] = &[TypeId::ANY, TypeId::TEXT];

/// `(value, locale)`: the sort key of a string, a row or a `jsonb` value, or an array of the keys of an array's elements.
pub static SORT_KEY: Function = Row::new(0, "sort_key", VALUE_AND_LOCALE, TypeId::ANYELEMENT, typed(call::<false>)).0;

/// Like [`SORT_KEY`], but retains all that [`KEY_VALUE`] needs, such as the padding of `char(n)` and the case of `citext`.
pub static LOSSLESS_SORT_KEY: Function =
    Row::new(0, "lossless_sort_key", VALUE_AND_LOCALE, TypeId::ANYELEMENT, typed(call::<true>)).0;

/// Like [`SORT_KEY`], where the key replaces a value that is grouped. No SQL text is equivalent to this call.
#[doc(hidden)]
pub static GROUPING_KEY: Function =
    Row::new(0, "grouping_key", VALUE_AND_LOCALE, TypeId::ANYELEMENT, typed(call::<false>)).0;

/// `(key, type)`: the value from which a sort key was computed.
pub static KEY_VALUE: Function =
    Row::new(0, "sort_key_value", &[TypeId::ANY, TypeId::OID], TypeId::ANYELEMENT, raw(key_value)).0;

/// Returns whether a function on strings orders them itself, and so supports only byte order.
pub fn compares_strings(function: &Function) -> bool {
    ["cmp", "_larger", "_smaller", "width_bucket"].iter().any(|suffix| function.name.ends_with(suffix))
        && !function.name.ends_with("pattern_cmp")
}

/// Returns the type of the sort keys of a type.
#[doc(hidden)]
pub fn key_type(value: TypeId) -> TypeId {
    let key = if value.element().unwrap_or(value).is_record() { TypeId::RECORD } else { TypeId::TEXT };
    value.element().and(key.array()).unwrap_or(key)
}

/// Evaluates [`SORT_KEY`] for a value of type `ty`.
pub fn sort_key(value: &Datum, ty: TypeId, locale: &str) -> Result<Datum, SqlError> {
    encode(value, ty, locale, false)
}

fn call<const LOSSLESS: bool>(context: &EvalContext<'_>, types: &[TypeId], args: &[Datum]) -> Result<Datum, SqlError> {
    let ([ty, _], [value, Datum::Text(locale)]) = (types, args) else {
        return Err(SqlError::internal("invalid arguments to sort_key"));
    };
    if let Datum::Text(text) = value {
        context.host.grow(4 * text.len())?;
    }
    encode(value, *ty, locale, LOSSLESS)
}

fn encode(value: &Datum, ty: TypeId, locale: &str, lossless: bool) -> Result<Datum, SqlError> {
    if locale == DIGEST {
        return digest(value, ty);
    }
    if locale.ends_with(FIELD_END) {
        return nested::key_by_fields(value, locale, lossless);
    }
    let rules = locale::load(locale.trim_start_matches(NONDETERMINISTIC))?;
    let keys = Keys { rules: &rules, lossless, breaks_ties: lossless || !locale.starts_with(NONDETERMINISTIC) };
    keys.of(value, ty)
}

/// Computes the sort keys of one locale.
#[derive(Clone, Copy)]
struct Keys<'a> {
    rules: &'a locale::Rules,
    lossless: bool,
    breaks_ties: bool,
}

impl Keys<'_> {
    fn of(self, value: &Datum, ty: TypeId) -> Result<Datum, SqlError> {
        match value {
            Datum::Text(json) if ty == TypeId::JSONB => self.of_jsonb(json).map(Datum::text),
            Datum::Text(text) => Ok(Datum::text(self.of_string(text, ty))),
            Datum::Record(row) => self.of_row(row),
            Datum::Array(array) => {
                let element = ty.element().unwrap_or(array.element);
                let elements = array.elements.iter().map(|value| self.of(value, element)).collect::<Result<_, _>>()?;
                let dimensions = array.dimensions.clone();
                Ok(Datum::Array(Arc::new(Array { element: key_type(element), dimensions, elements })))
            }
            other => Ok(other.clone()),
        }
    }

    fn of_string(self, text: &str, ty: TypeId) -> String {
        let compared: Cow<'_, str> = match ty {
            TypeId::BPCHAR => unpadded(text).into(),
            TypeId::CITEXT => lower(text).into(),
            _ => text.into(),
        };
        let tie = if self.lossless { text } else { &compared };
        key_text(&self.rules.weights(&compared), if self.breaks_ties { tie } else { "" })
    }
}

/// Returns text that sorts by `weights` and then by `value`.
fn key_text(weights: &[u8], value: &str) -> String {
    let mut key = String::with_capacity(2 * weights.len() + value.len());
    key.extend(weights.iter().filter_map(|byte| char::from_u32(u32::from(*byte) + 2)));
    key.push(SEPARATOR);
    key.push_str(value);
    key
}

/// Returns the digest of a value, or an array of the digests of an array's elements.
fn digest(value: &Datum, ty: TypeId) -> Result<Datum, SqlError> {
    Ok(match value {
        Datum::Null => Datum::Null,
        Datum::Array(array) => {
            let elements =
                array.elements.iter().map(|element| digest(element, array.element)).collect::<Result<_, _>>()?;
            Datum::Array(Arc::new(Array::from_elements(TypeId::TEXT, elements)))
        }
        _ => {
            let mut key = Vec::new();
            crate::key::encode_key(value, ty, KeyOrder::ASC, &mut KeyWriter::new(&mut key))?;
            Datum::text(BASE64_STANDARD_NO_PAD.encode(Sha256::digest(&key).as_slice()))
        }
    })
}

fn key_value(_: &EvalContext<'_>, args: &[Datum]) -> Result<Datum, SqlError> {
    let [key, Datum::Oid(ty)] = args else { return Err(SqlError::internal("invalid arguments to sort_key_value")) };
    Ok(value_of(key, TypeId(*ty)))
}

fn value_of(key: &Datum, ty: TypeId) -> Datum {
    match key {
        Datum::Text(key) => Datum::text(key.split_once(SEPARATOR).map_or(&**key, |(_, value)| value)),
        Datum::Record(key) => key.last().cloned().unwrap_or(Datum::Null),
        Datum::Array(array) => {
            let element = ty.element().unwrap_or(TypeId::TEXT);
            let elements = array.elements.iter().map(|key| value_of(key, element)).collect();
            Datum::Array(Arc::new(Array { element, dimensions: array.dimensions.clone(), elements }))
        }
        other => other.clone(),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::compare::compare;

    #[test]
    fn the_version_is_that_of_the_library() {
        let pinned = format!("icu_collator = \"={}\"", VERSION.trim_start_matches("icu4x-"));
        assert!(include_str!("../../../../Cargo.toml").contains(&pinned));
    }

    proptest! {
        #[test]
        fn keys_are_ordered_by_the_collator_and_then_by_bytes(a in "[aAbäß1 \u{1}-]{0,6}", b in "[aAbäß1 \u{1}-]{0,6}") {
            let key = |text: &str| sort_key(&Datum::text(text), TypeId::TEXT, "de").unwrap();
            let expected = locale::load("de").unwrap().collator.compare(&a, &b).then(a.cmp(&b));
            prop_assert_eq!(compare(TypeId::TEXT, &key(&a), &key(&b)), expected);
        }
    }
}
