//! `hstore`: a set of text keys, each with a text or NULL value.
//!
//! ```text
//!  keys and values, concatenated, shorter keys first | 0 | number of pairs, u32 | entries, u32 each
//! ```
//! Each key and each value has one entry: its end offset shifted left by one, plus 1 if it is NULL. The empty hstore
//! has no bytes. Text never contains a zero byte, so bytewise comparison gives PostgreSQL's order: by the concatenated
//! text, then by the number of pairs.

use std::cmp::Ordering;

use crate::error::{SqlError, SqlState};
use crate::guard;
use crate::io::{insufficient, is_space, utf8};

/// A key and its value.
pub(crate) type Pair<'a> = (&'a str, Option<&'a str>);

/// Maximum length of a key or value.
const LENGTH_MAX: usize = 0x3FFF_FFFF;

/// Compares keys by length and then bytewise.
pub(crate) fn order(a: &str, b: &str) -> Ordering {
    a.len().cmp(&b.len()).then_with(|| a.cmp(b))
}

/// Encodes pairs as an hstore. The first duplicate key wins.
pub(crate) fn to_bytes(mut pairs: Vec<Pair<'_>>) -> Vec<u8> {
    pairs.sort_by(|a, b| order(a.0, b.0));
    pairs.dedup_by(|later, first| later.0 == first.0);
    if pairs.is_empty() {
        return Vec::new();
    }
    let texts = || pairs.iter().flat_map(|(key, value)| [Some(*key), *value]);
    let mut out: Vec<u8> = texts().flatten().flat_map(str::bytes).collect();
    out.push(0);
    out.extend_from_slice(&(pairs.len() as u32).to_be_bytes());
    let mut end = 0;
    for text in texts() {
        end += text.map_or(0, str::len) as u32;
        out.extend_from_slice(&(end << 1 | u32::from(text.is_none())).to_be_bytes());
    }
    out
}

/// Decodes an hstore. Returns `None` for invalid bytes.
pub(crate) fn pairs(bytes: &[u8]) -> Option<Vec<Pair<'_>>> {
    if bytes.is_empty() {
        return Some(Vec::new());
    }
    let zero = bytes.iter().position(|byte| *byte == 0)?;
    let texts = std::str::from_utf8(&bytes[..zero]).ok()?;
    let (count, ends) = bytes[zero + 1..].split_first_chunk::<4>()?;
    if ends.len() != (u32::from_be_bytes(*count) as usize).checked_mul(8)? {
        return None;
    }
    let mut start = 0;
    let mut next = |bytes: &[u8]| {
        let entry = u32::from_be_bytes(bytes.try_into().ok()?);
        let text = texts.get(start..(entry >> 1) as usize)?;
        start += text.len();
        Some((entry & 1 == 0).then_some(text))
    };
    let found = ends.chunks_exact(8).map(|pair| Some((next(&pair[..4])??, next(&pair[4..])?)));
    found.collect()
}

/// Reads `a=>1, "b c"=>NULL`.
pub(crate) fn parse(text: &str) -> Result<Vec<u8>, SqlError> {
    let mut words = Words { text, at: 0 };
    let mut pairs = Vec::new();
    while let Some((key, _)) = words.word(false)? {
        words.expect(b'=', false)?;
        words.expect(b'>', true)?;
        let (value, quoted) = words.word(true)?.ok_or_else(unexpected_end)?;
        check_length(key.len(), "key")?;
        check_length(value.len(), "value")?;
        let is_null = !quoted && value.eq_ignore_ascii_case("null");
        pairs.push((key, (!is_null).then_some(value)));
        if !words.comma()? {
            break;
        }
    }
    Ok(to_bytes(pairs.iter().map(|(key, value)| (key.as_str(), value.as_deref())).collect()))
}

/// Fails with 22001 if a key or value is too long.
fn check_length(length: usize, what: &str) -> Result<(), SqlError> {
    match length > LENGTH_MAX {
        true => Err(SqlError::new(SqlState::of(b"22001"), format!("string too long for hstore {what}"))),
        false => Ok(()),
    }
}

/// PostgreSQL 15 reports hstore syntax errors as internal errors.
fn unexpected_end() -> SqlError {
    SqlError::internal("Unexpected end of string")
}

struct Words<'a> {
    text: &'a str,
    at: usize,
}

impl Words<'_> {
    fn next(&mut self) -> Option<char> {
        let found = self.text[self.at..].chars().next()?;
        self.at += found.len_utf8();
        Some(found)
    }

    fn blanks(&mut self) {
        self.at += self.text[self.at..].bytes().take_while(|byte| is_space(*byte)).count();
    }

    fn syntax_error(&self) -> SqlError {
        let near = self.text[self.at..].chars().next().map(String::from).unwrap_or_default();
        SqlError::internal(format!("Syntax error near \"{near}\" at position {}", self.at))
    }

    /// Parses a key or value, and also returns whether it was quoted. `=` ends a key and a comma ends a value. Returns
    /// `None` at the end of the input.
    fn word(&mut self, is_value: bool) -> Result<Option<(String, bool)>, SqlError> {
        guard::work(50);
        self.blanks();
        let mut word = String::new();
        match self.text.as_bytes().get(self.at) {
            None => return Ok(None),
            Some(b'=') if !is_value => return Err(self.syntax_error()),
            Some(b'"') => {
                self.at += 1;
                loop {
                    match self.next().ok_or_else(unexpected_end)? {
                        '"' => return Ok(Some((word, true))),
                        '\\' => word.push(self.next().ok_or_else(unexpected_end)?),
                        other => word.push(other),
                    }
                }
            }
            Some(_) => {}
        }
        let end = if is_value { b',' } else { b'=' };
        while let Some(byte) = self.text.as_bytes().get(self.at) {
            // A delimiter in the first position is part of the word.
            if !word.is_empty() && *byte == end || is_space(*byte) {
                break;
            }
            match self.next() {
                Some('\\') => word.push(self.next().ok_or_else(unexpected_end)?),
                other => word.extend(other),
            }
        }
        Ok(Some((word, false)))
    }

    fn expect(&mut self, byte: u8, at_once: bool) -> Result<(), SqlError> {
        if !at_once {
            self.blanks();
        }
        match self.text.as_bytes().get(self.at) {
            Some(found) if *found == byte => {
                self.at += 1;
                Ok(())
            }
            Some(_) => Err(self.syntax_error()),
            None => Err(unexpected_end()),
        }
    }

    fn comma(&mut self) -> Result<bool, SqlError> {
        self.blanks();
        if self.at == self.text.len() {
            return Ok(false);
        }
        self.expect(b',', true).map(|()| true)
    }
}

/// `"a"=>"1", "b"=>NULL`
pub(crate) fn show(bytes: &[u8]) -> Option<String> {
    let quoted = |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
    let pairs = pairs(bytes)?.into_iter().map(|(key, value)| {
        let value = value.map_or_else(|| "NULL".to_owned(), quoted);
        format!("{}=>{value}", quoted(key))
    });
    Some(pairs.collect::<Vec<_>>().join(", "))
}

/// Appends the binary form: the number of pairs, then each key and value with a length prefix, which is -1 for NULL.
pub(crate) fn send(bytes: &[u8], out: &mut Vec<u8>) {
    let pairs = pairs(bytes).unwrap_or_default();
    out.extend_from_slice(&(pairs.len() as i32).to_be_bytes());
    for text in pairs.into_iter().flat_map(|(key, value)| [Some(key), value]) {
        out.extend_from_slice(&text.map_or(-1, |text| text.len() as i32).to_be_bytes());
        out.extend_from_slice(text.unwrap_or_default().as_bytes());
    }
}

pub(crate) fn receive(mut rest: &[u8]) -> Result<Option<Vec<u8>>, SqlError> {
    let number = |rest: &mut &[u8]| {
        let (bytes, behind) = rest.split_first_chunk::<4>().ok_or_else(insufficient)?;
        *rest = behind;
        Ok::<_, SqlError>(i32::from_be_bytes(*bytes))
    };
    let count = number(&mut rest)?;
    // Each pair takes at least eight bytes for its two lengths, so a larger count means that the message is truncated.
    if usize::try_from(count).is_ok_and(|count| count > rest.len() / 8) {
        return Err(insufficient());
    }
    let mut pairs = Vec::new();
    for _ in 0..count.max(0) {
        let mut text = || {
            let Ok(length) = usize::try_from(number(&mut rest)?) else { return Ok(None) };
            let (text, behind) = rest.split_at_checked(length).ok_or_else(insufficient)?;
            rest = behind;
            utf8(text).map(Some)
        };
        let key = text()?.ok_or_else(null_key)?;
        pairs.push((key, text()?));
    }
    Ok(rest.is_empty().then(|| to_bytes(pairs)))
}

/// Returns error 22004 for a NULL key.
pub(crate) fn null_key() -> SqlError {
    SqlError::new(SqlState::of(b"22004"), "null value not allowed for hstore key")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_and_bytes_have_the_same_pairs() {
        let bytes = parse(r#" bb => 2, "a"=>NULL,a=>3 , "c\"d" => "", e=> "null", f=>nUll"#).unwrap();
        let wanted = [("a", None), ("e", Some("null")), ("f", None), ("bb", Some("2")), ("c\"d", Some(""))];
        assert_eq!(pairs(&bytes).unwrap(), wanted);
        assert_eq!(show(&bytes).unwrap(), r#""a"=>NULL, "e"=>"null", "f"=>NULL, "bb"=>"2", "c\"d"=>"""#);
        let mut sent = Vec::new();
        send(&bytes, &mut sent);
        assert_eq!(receive(&sent).unwrap().unwrap(), bytes);
        assert!(parse("").unwrap().is_empty());
    }

    #[test]
    fn what_is_wrong_is_refused() {
        for text in ["a", "a=", "a=>", "=>b", "a=b", "\"a", "a=>b c"] {
            assert!(parse(text).is_err(), "{text}");
        }
        assert!(pairs(b"ab").is_none() && pairs(b"ab\0\0\0\0\x01\0\0\0\x02\0\0\0\xff").is_none());
        assert!(receive(&[0x7f, 0, 0, 0]).is_err());
    }
}
