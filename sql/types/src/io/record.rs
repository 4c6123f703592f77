//! Records as text: `(1,"a b",)`. An empty field is NULL, an empty string is `""`.

use super::is_space;
use super::text;
use crate::casts::coerce_length;
use crate::datum::{Datum, Record};
use crate::error::{SqlError, SqlState};
use crate::guard;
use crate::kernel::EvalContext;
use crate::ty::TypeId;
use crate::user::{Attribute, lookup, types_of};

/// Appends a record. Field types come from the catalog for a composite type, and from the value for an anonymous
/// record.
pub(super) fn output(context: &EvalContext<'_>, ty: TypeId, record: &Record, out: &mut Vec<u8>) {
    let known = if ty.is_user_defined() { context.host.user_type(ty) } else { None };
    let attributes = known.as_ref().and_then(|known| known.attributes()).unwrap_or_default();
    let mut scratch = Vec::new();
    out.push(b'(');
    for (at, (own, field)) in record.typed().enumerate() {
        if at > 0 {
            out.push(b',');
        }
        if field.is_null() {
            continue;
        }
        scratch.clear();
        let ty = attributes.get(at).map_or(own, |attribute| attribute.ty.id);
        text::output(context, ty, field, &mut scratch);
        guard::reserve_in(out.len(), out.capacity(), scratch.len());
        quoted(&scratch, out);
    }
    out.push(b')');
}

/// Appends a field's text, quoted if record input would otherwise misread it.
fn quoted(text: &[u8], out: &mut Vec<u8>) {
    let special = |byte: &u8| matches!(byte, b'"' | b'\\' | b'(' | b')' | b',') || is_space(*byte);
    if !text.is_empty() && !text.iter().any(special) {
        return out.extend_from_slice(text);
    }
    out.push(b'"');
    for byte in text {
        if matches!(byte, b'"' | b'\\') {
            out.push(*byte);
        }
        out.push(*byte);
    }
    out.push(b'"');
}

/// Parses a value of a composite type, like `record_in`.
pub(super) fn input(context: &EvalContext<'_>, ty: TypeId, text: &str) -> Result<Datum, SqlError> {
    let known = lookup(context, ty)?;
    let attributes = known.attributes().unwrap_or_default();
    let malformed = |detail: &str| {
        let message = format!("malformed record literal: \"{text}\"");
        SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message).detail(detail)
    };
    let blank = |c: char| u8::try_from(c).is_ok_and(is_space);
    let Some(mut rest) = text.trim_start_matches(blank).strip_prefix('(') else {
        return Err(malformed("Missing left parenthesis."));
    };
    let mut fields = Vec::with_capacity(attributes.len());
    for (at, attribute) in attributes.iter().enumerate() {
        if at > 0 {
            rest = rest.strip_prefix(',').ok_or_else(|| malformed("Too few columns."))?;
        }
        let (field, after) = field(rest).ok_or_else(|| malformed("Unexpected end of input."))?;
        fields.push(attribute_input(context, attribute, field.as_deref())?);
        rest = after;
    }
    let Some(after) = rest.strip_prefix(')') else { return Err(malformed("Too many columns.")) };
    if !after.trim_start_matches(blank).is_empty() {
        return Err(malformed("Junk after right parenthesis."));
    }
    Ok(Datum::record(types_of(attributes), fields))
}

/// Converts text to an attribute's type and checks its domain. `None` is NULL.
pub(crate) fn attribute_input(
    context: &EvalContext<'_>,
    attribute: &Attribute,
    text: Option<&str>,
) -> Result<Datum, SqlError> {
    let value = match text {
        Some(text) => coerce_length(text::input(context, attribute.ty, text)?, attribute.ty, false)?,
        None => Datum::Null,
    };
    check_attribute_domain(context, attribute, value)
}

/// Checks a value against the attribute's domain, if it has one.
pub(crate) fn check_attribute_domain(
    context: &EvalContext<'_>,
    attribute: &Attribute,
    value: Datum,
) -> Result<Datum, SqlError> {
    match attribute.domain {
        Some(domain) => context.host.check_domain(domain, value, context),
        None => Ok(value),
    }
}

/// Parses one field up to the next comma or closing parenthesis, and returns it with the remaining text. An empty
/// unquoted field is NULL. Returns `None` if the text ends first.
fn field(text: &str) -> Option<(Option<String>, &str)> {
    if text.starts_with([',', ')']) {
        return Some((None, text));
    }
    let mut field = String::new();
    let mut in_quotes = false;
    let mut chars = text.char_indices().peekable();
    while let Some((at, c)) = chars.next() {
        match c {
            '\\' => field.push(chars.next()?.1),
            // Inside quotes, a doubled quote is a literal quote.
            '"' if in_quotes && chars.next_if(|(_, next)| *next == '"').is_some() => field.push('"'),
            '"' => in_quotes = !in_quotes,
            ',' | ')' if !in_quotes => return Some((Some(field), &text[at..])),
            c => field.push(c),
        }
    }
    None
}
