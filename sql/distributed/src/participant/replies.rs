//! Parsing of the messages that a participant sends to its coordinator.

use cairn_sql_exec::tag::Tag;
use cairn_sql_types::error_cause::{CAUSE_FIELD, CONFLICT_FIELD, Cause, ConflictingTable, Violation, ViolationKind};
use cairn_sql_types::{SqlError, SqlState};

use crate::participant::connection::RawRow;

/// The size of a message's type and length.
pub(super) const HEADER_BYTES: usize = 5;

/// Returns the type and the body of the first message in `input`, if it is complete.
pub(super) fn whole_message(input: &[u8]) -> Option<(u8, &[u8])> {
    let ([kind, length @ ..], rest) = input.split_first_chunk::<HEADER_BYTES>()?;
    Some((*kind, rest.get(..(u32::from_be_bytes(*length) as usize).checked_sub(4)?)?))
}

pub(super) fn invalid_message() -> SqlError {
    SqlError::new(SqlState::PROTOCOL_VIOLATION, "invalid protocol message from a replica set")
}

pub(super) fn parse_data_row(body: &[u8]) -> Result<RawRow, SqlError> {
    row_values(body)?.map(|value| Ok(value?.map(<[u8]>::to_vec))).collect()
}

/// Returns the values of a DataRow.
pub(super) fn row_values(
    body: &[u8],
) -> Result<impl ExactSizeIterator<Item = Result<Option<&[u8]>, SqlError>>, SqlError> {
    let (count, mut rest) = body.split_first_chunk().ok_or_else(invalid_message)?;
    Ok((0..u16::from_be_bytes(*count)).map(move |_| {
        let length: &[u8; 4];
        (length, rest) = rest.split_first_chunk().ok_or_else(invalid_message)?;
        let Ok(length) = usize::try_from(i32::from_be_bytes(*length)) else { return Ok(None) };
        rest.split_off(..length).map(Some).ok_or_else(invalid_message)
    }))
}

/// The successful reply to a forwarded statement, up to its ReadyForQuery.
pub(super) struct WholeReply<'a> {
    /// The DataRow messages.
    rows: &'a [u8],
    /// The body of the FunctionCallResponse.
    pub(super) clock: &'a [u8],
    pub(super) tag: Tag,
    pub(super) in_block: bool,
    pub(super) bytes: usize,
}

impl<'a> WholeReply<'a> {
    /// Returns `None` if the reply at the start of `input` is incomplete, or has any other message.
    pub(super) fn parse(input: &'a [u8]) -> Option<Self> {
        let mut rest: &[u8] = input;
        while take_message(&mut rest, b'D').is_some() {}
        let rows: &[u8] = &input[..input.len() - rest.len()];
        let clock: &[u8] = take_message(&mut rest, b'V')?;
        let tag: Tag = parse_data_tag(take_message(&mut rest, b'C')?)?;
        let in_block: bool = take_message(&mut rest, b'Z')? != b"I";
        Some(Self { rows, clock, tag, in_block, bytes: input.len() - rest.len() })
    }

    /// Returns the bodies of the DataRows.
    pub(super) fn rows(&self) -> impl Iterator<Item = &'a [u8]> {
        let mut rest: &[u8] = self.rows;
        std::iter::from_fn(move || take_message(&mut rest, b'D'))
    }
}

/// Removes the first message and returns its body, if it is complete and of this type.
fn take_message<'a>(input: &mut &'a [u8], wanted: u8) -> Option<&'a [u8]> {
    let (_, body) = whole_message(input).filter(|(kind, _)| *kind == wanted)?;
    *input = &input[HEADER_BYTES + body.len()..];
    Some(body)
}

/// Parses the CommandComplete of a query or a write.
fn parse_data_tag(body: &[u8]) -> Option<Tag> {
    let words = ["SELECT", "UPDATE", "INSERT 0", "DELETE"].into_iter().find(|it| body.starts_with(it.as_bytes()))?;
    let rows: &[u8] = body[words.len()..].strip_prefix(b" ")?.strip_suffix(b"\0")?;
    Some(Tag::rows(words, std::str::from_utf8(rows).ok()?.parse().ok()?))
}

pub(super) fn parse_cstring(body: &[u8]) -> String {
    String::from_utf8_lossy(body.strip_suffix(&[0]).unwrap_or(body)).into_owned()
}

/// Parses an ErrorResponse.
pub(super) fn parse_error_response(body: &[u8]) -> SqlError {
    let (mut error, mut cause) = (SqlError::new(SqlState::INTERNAL_ERROR, ""), None);
    for field in body.split(|byte| *byte == 0) {
        let Some((code, value)) = field.split_first() else { continue };
        let value = String::from_utf8_lossy(value).into_owned();
        let fields = error.fields_mut();
        match code {
            b'S' => fields.fatal = value == "FATAL",
            b'C' => fields.state = value.as_bytes().try_into().map_or(fields.state, SqlState),
            b'M' => fields.message = value,
            b'D' => fields.detail = Some(value),
            b'H' => fields.hint = Some(value),
            b's' => fields.schema = Some(value),
            b't' => fields.table = Some(value),
            b'c' => fields.column = Some(value),
            b'd' => fields.data_type = Some(value),
            b'n' => fields.constraint = Some(value),
            &CAUSE_FIELD => cause = Cause::decode(&value),
            &CONFLICT_FIELD => error.set_conflicting_table(ConflictingTable::decode(&value)),
            _ => {}
        }
    }
    // An earlier release sends no cause, but its DETAIL may show values.
    let fields = error.fields();
    let may_show_values = fields.detail.is_some() && (fields.table.is_some() || fields.state.as_str() == "44000");
    let unknown = || Cause::Violation(Violation { kind: ViolationKind::Unknown, values: Vec::new() });
    match cause.or_else(|| may_show_values.then(unknown)) {
        Some(Cause::Conflict) => error.with_cause(Cause::Conflict).isolation_conflict(),
        Some(cause) => error.with_cause(cause.for_coordinator()),
        None => error,
    }
}

#[cfg(test)]
mod tests {
    use cairn_sql_protocol::backend::message;

    use super::*;

    #[test]
    fn only_a_complete_reply_without_other_messages_is_whole() {
        let reply = |messages: &[(u8, &[u8])]| {
            let mut out = Vec::new();
            messages.iter().for_each(|(kind, body)| message(&mut out, *kind, |out| out.extend_from_slice(body)));
            out
        };
        let row: &[u8] = &[0, 2, 0, 0, 0, 1, 7, 255, 255, 255, 255];
        let input = reply(&[(b'D', row), (b'D', row), (b'V', b"clock"), (b'C', b"INSERT 0 2\0"), (b'Z', b"T")]);
        let whole = WholeReply::parse(&input).expect("the reply is whole");
        assert_eq!((&whole.tag, whole.in_block, whole.bytes), (&Tag::rows("INSERT 0", 2), true, input.len()));
        let rows = Vec::from_iter(whole.rows().map(|row| parse_data_row(row).expect("the row is valid")));
        assert_eq!(rows, [[Some(vec![7]), None], [Some(vec![7]), None]]);
        assert!((0..input.len()).all(|length| WholeReply::parse(&input[..length]).is_none()));
        assert!(WholeReply::parse(&reply(&[(b'V', b""), (b'E', b"\0"), (b'Z', b"E")])).is_none());
        assert!(WholeReply::parse(&reply(&[(b'S', b""), (b'V', b""), (b'C', b"SELECT 0\0"), (b'Z', b"T")])).is_none());
        assert!(parse_data_row(&row[..6]).is_err());
    }
}
