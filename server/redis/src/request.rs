//! The parser of requests: arrays of bulk strings, or inline commands. It allocates only for bytes that have arrived.

use bytes::{Buf, Bytes, BytesMut};

use crate::args::integer;
use crate::error::{Result, ensure, fail};

/// The longest key, value or other argument.
pub(crate) const VALUE_BYTES_MAX: usize = 32 << 20;
/// The limit on a command, a `MULTI` block, and the unread input of a blocked client.
pub(crate) const REQUEST_BYTES_MAX: usize = 256 << 20;
const ARGUMENTS_MAX: i64 = 1 << 20;
const LINE_BYTES_MAX: usize = 64 << 10;
const ARGUMENTS_BEFORE_LOGIN_MAX: i64 = 10;
const BYTES_BEFORE_LOGIN_MAX: usize = 16 << 10;

/// A command that has arrived in part.
#[derive(Default)]
pub(crate) struct Parser {
    words: Vec<Bytes>,
    missing: i64,
    bytes: usize,
}

impl Parser {
    /// Removes a command from `input`, or returns `None` if it is incomplete. An error ends the connection.
    pub(crate) fn next(&mut self, input: &mut BytesMut, is_logged_in: bool) -> Result<Option<Vec<Bytes>>> {
        while self.missing <= 0 {
            let Some((line, length)) = first_line(input)? else { return Ok(None) };
            if let Some(count) = line.strip_prefix(b"*") {
                let count = integer(count).unwrap_or(i64::MAX);
                ensure(count <= ARGUMENTS_MAX, "Protocol error: invalid multibulk length")?;
                let is_allowed = is_logged_in || count <= ARGUMENTS_BEFORE_LOGIN_MAX;
                ensure(is_allowed, "Protocol error: unauthenticated multibulk length")?;
                (self.missing, self.bytes) = (count, 0);
                self.words = Vec::with_capacity(count.clamp(0, 32) as usize);
            } else {
                let Some(words) = split_inline(line) else {
                    return fail("Protocol error: unbalanced quotes in request");
                };
                self.words = words;
            }
            input.advance(length);
            if !self.words.is_empty() {
                break;
            }
        }
        while self.missing > 0 {
            let Some((line, header)) = first_line(input)? else { return Ok(None) };
            let Some(length) = line.strip_prefix(b"$") else {
                return fail(format!("Protocol error: expected '$', got '{}'", char::from(input[0])));
            };
            let length = integer(length).ok().and_then(|length| usize::try_from(length).ok()).unwrap_or(usize::MAX);
            ensure(length <= VALUE_BYTES_MAX, "Protocol error: invalid bulk length")?;
            ensure(is_logged_in || length <= BYTES_BEFORE_LOGIN_MAX, "Protocol error: unauthenticated bulk length")?;
            ensure(self.bytes + length <= REQUEST_BYTES_MAX, "Protocol error: the command is longer than 256 MiB")?;
            if input.len() < header + length + 2 {
                return Ok(None);
            }
            input.advance(header);
            self.words.push(input.split_to(length).freeze());
            input.advance(2);
            (self.missing, self.bytes) = (self.missing - 1, self.bytes + length);
        }
        Ok(Some(std::mem::take(&mut self.words)))
    }
}

/// Returns the first line without its ending, and its length with the ending.
fn first_line(input: &[u8]) -> Result<Option<(&[u8], usize)>> {
    let end = input.iter().take(LINE_BYTES_MAX).position(|byte| *byte == b'\n');
    ensure(end.is_some() || input.len() < LINE_BYTES_MAX, "Protocol error: too big inline request")?;
    Ok(end.map(|end| (input[..end].strip_suffix(b"\r").unwrap_or(&input[..end]), end + 1)))
}

/// Splits a line at spaces outside quotes. Returns `None` if a quote is not closed, or does not end its word.
fn split_inline(line: &[u8]) -> Option<Vec<Bytes>> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<Vec<u8>>, None);
    let mut bytes = line.iter().copied().peekable();
    while let Some(byte) = bytes.next() {
        if quote.is_none() && byte.is_ascii_whitespace() {
            words.extend(word.take().map(Bytes::from));
            continue;
        }
        let word = word.get_or_insert_default();
        match (quote, byte) {
            (None, b'"' | b'\'') => quote = Some(byte),
            (Some(b'\''), b'\\') => word.push(bytes.next_if_eq(&b'\'').unwrap_or(byte)),
            (Some(b'"'), b'\\') => word.push(match bytes.next()? {
                b'n' => b'\n',
                b'r' => b'\r',
                b't' => b'\t',
                b'a' => 7,
                b'b' => 8,
                b'x' => u8::from_str_radix(str::from_utf8(&[bytes.next()?, bytes.next()?]).ok()?, 16).ok()?,
                other => other,
            }),
            _ if quote == Some(byte) && bytes.peek().is_some_and(|next| !next.is_ascii_whitespace()) => return None,
            _ if quote == Some(byte) => quote = None,
            _ => word.push(byte),
        }
    }
    words.extend(word.map(Bytes::from));
    quote.is_none().then_some(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_may_arrive_byte_by_byte() {
        let (mut parser, mut input, mut commands) = (Parser::default(), BytesMut::new(), Vec::new());
        for byte in b"*0\r\n*2\r\n$3\r\nGET\r\n$2\r\n\r\n\r\n\r\n*-1\r\nset \"a \\x41\" ''\n" {
            input.extend([byte]);
            commands.extend(parser.next(&mut input, true).unwrap());
        }
        assert_eq!(commands, [vec!["GET", "\r\n"], vec!["set", "a A", ""]]);
    }
}
