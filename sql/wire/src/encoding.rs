//! Conversion of messages for clients whose encoding is not UTF-8.

use cairn_sql_protocol::frontend::{Frame, ProtocolError};
use cairn_sql_types::SqlError;
use cairn_sql_types::encoding::Encoding;

/// Converts the strings in a frontend message's body to UTF-8. Parameter values are left unchanged, because only the
/// session knows which are text.
pub(crate) fn incoming(frame: &Frame<'_>, encoding: Encoding) -> Result<Vec<u8>, SqlError> {
    let body = frame.body();
    // The number of bytes before the strings, and the number of strings.
    let (plain, strings) = match frame.kind {
        b'Q' | b'E' | b'f' => (0, 1),
        b'P' | b'B' => (0, 2),
        b'D' | b'C' => (1, 1),
        _ => return Ok(body.to_vec()),
    };
    let (head, mut rest) = body.split_at(plain.min(body.len()));
    let mut out = head.to_vec();
    for _ in 0..strings {
        let violated = |error: ProtocolError| SqlError::new(error.state(), error.to_string());
        let end = rest.iter().position(|byte| *byte == 0).ok_or(ProtocolError::Unterminated).map_err(violated)?;
        out.extend_from_slice(encoding.decode(&rest[..end])?.as_bytes());
        out.push(0);
        rest = &rest[end + 1..];
    }
    out.extend_from_slice(rest);
    Ok(out)
}

/// Converts text to the client's encoding, with `?` for characters that it lacks.
pub(crate) fn lossy(text: &str, encoding: Encoding) -> Vec<u8> {
    let letter = |letter: char| match encoding.encode(letter.encode_utf8(&mut [0; 4])) {
        Ok(bytes) => bytes.to_vec(),
        Err(_) => vec![b'?'],
    };
    text.chars().flat_map(letter).collect()
}

/// Converts the last message in `out` to the client's encoding. The message starts at `start`, and its body has `plain`
/// bytes before the text.
pub(crate) fn outgoing(out: &mut Vec<u8>, start: usize, plain: usize, encoding: Encoding) {
    let body = start + 5 + plain;
    if encoding.is_plain() || out[body..].is_ascii() {
        return;
    }
    let text = String::from_utf8_lossy(&out[body..]).into_owned();
    out.truncate(body);
    out.extend(lossy(&text, encoding));
    let length = (out.len() - start - 1) as u32;
    out[start + 1..start + 5].copy_from_slice(&length.to_be_bytes());
}

#[cfg(test)]
mod tests {
    use cairn_sql_protocol::{backend, frontend};

    use super::*;

    #[test]
    fn a_query_comes_in_and_a_parameter_goes_out() {
        let latin = Encoding::named("latin1").unwrap();
        let frame = frontend::next(b"Q\0\0\0\x07\xe9a\0").unwrap().unwrap();
        assert_eq!(incoming(&frame, latin).unwrap(), "éa\0".as_bytes());
        let mut out = Vec::new();
        backend::parameter_status(&mut out, "a", "é€");
        outgoing(&mut out, 0, 0, latin);
        assert_eq!(out, b"S\0\0\0\x09a\0\xe9?\0");
    }
}
