//! Produces PostgreSQL's error details for invalid JSON. This parser runs only after `serde_json` has rejected the
//! text.

use crate::error::{SqlError, SqlState};

/// A token, or the DETAIL of a lexical error.
type Lexed<'a> = Result<Token<'a>, String>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Token<'a> {
    /// `{ } [ ] , :`
    Mark(u8),
    String(&'a str),
    /// A number, `true`, `false`, `null`.
    Scalar(&'a str),
    End,
}

impl<'a> Token<'a> {
    fn text(self, source: &'a str, at: usize) -> &'a str {
        match self {
            Token::Mark(_) => &source[at - 1..at],
            Token::String(text) | Token::Scalar(text) => text,
            Token::End => "",
        }
    }
}

/// The kind of an unclosed container.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Open {
    Array,
    Object,
}

/// Returns the DETAIL and CONTEXT for `invalid input syntax for type json`.
pub(super) fn describe(text: &str) -> (String, String) {
    let mut reader = Reader { text, at: 0 };
    let detail = match reader.document() {
        Err(detail) => detail,
        // `serde_json` rejected text that this parser accepts, so use a generic detail.
        Ok(()) => "The JSON text is not valid.".to_owned(),
    };
    (detail, context(text, reader.at.min(text.len())))
}

/// Rejects unpaired surrogates such as `\ud800`, and `\u0000`. A `json` value may contain them, but they cannot be
/// converted to text or `jsonb`.
pub(crate) fn check_escapes(text: &str) -> Result<(), SqlError> {
    if !text.contains("\\u") {
        return Ok(());
    }
    let (bytes, mut at, mut high) = (text.as_bytes(), 0, false);
    const ALONE: &str = "Unicode low surrogate must follow a high surrogate.";
    let wrong = |detail: &str, end: usize| {
        let error = SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, "invalid input syntax for type json");
        Err(error.detail(detail).context(|| context(text, end)))
    };
    while at < bytes.len() {
        let code = match &bytes[at..] {
            [b'\\', b'u', ..] => {
                at += 6;
                text.get(at - 4..at).and_then(|digits| u32::from_str_radix(digits, 16).ok()).unwrap_or(u32::MAX)
            }
            [b'\\', ..] => {
                at += 2;
                u32::MAX
            }
            _ => {
                at += text[at..].chars().next().map_or(1, char::len_utf8);
                u32::MAX
            }
        };
        match (high, code) {
            (true, 0xd800..0xdc00) => return wrong("Unicode high surrogate must not follow a high surrogate.", at),
            (false, 0xd800..0xdc00) => high = true,
            (true, 0xdc00..0xe000) => high = false,
            (false, 0xdc00..0xe000) | (true, _) => return wrong(ALONE, at),
            (false, 0) => {
                let error = SqlError::new(SqlState::UNTRANSLATABLE_CHARACTER, "unsupported Unicode escape sequence");
                return Err(error.detail("\\u0000 cannot be converted to text.").context(|| context(text, at)));
            }
            (false, _) => {}
        }
    }
    Ok(())
}

/// Builds the CONTEXT line from about 50 bytes of the input line, ending at the invalid token.
fn context(text: &str, end: usize) -> String {
    let line = text[..end].rfind('\n').map_or(0, |at| at + 1);
    let number = text[..line].matches('\n').count() + 1;
    let start = (line..end).find(|at| end - at < 50 && text.is_char_boundary(*at)).unwrap_or(end);
    let start = if start - line <= 3 { line } else { start };
    let before = if start > line { "..." } else { "" };
    let after = if text[end..].starts_with(['\n', '\r']) || end == text.len() { "" } else { "..." };
    format!("JSON data, line {number}: {before}{}{after}", &text[start..end])
}

struct Reader<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Reader<'a> {
    fn document(&mut self) -> Result<(), String> {
        let mut open: Vec<Open> = Vec::new();
        loop {
            // Parse the start of a value.
            match self.next()? {
                Token::Mark(b'[') => {
                    let before = self.at;
                    if self.next()? != Token::Mark(b']') {
                        self.at = before;
                        open.push(Open::Array);
                        continue;
                    }
                }
                Token::Mark(b'{') => match self.next()? {
                    Token::String(_) => {
                        self.want(b':', "\":\"")?;
                        open.push(Open::Object);
                        continue;
                    }
                    Token::Mark(b'}') => {}
                    found => return Err(self.expected("string or \"}\"", found)),
                },
                Token::String(_) | Token::Scalar(_) => {}
                found => return Err(self.expected("JSON value", found)),
            }
            // The value is complete, and its enclosing containers may end too.
            if !self.after_value(&mut open)? {
                return Ok(());
            }
        }
    }

    /// Consumes closing brackets after a value. Returns whether another value must follow.
    fn after_value(&mut self, open: &mut Vec<Open>) -> Result<bool, String> {
        loop {
            let found = self.next()?;
            match (open.last(), found) {
                (None, Token::End) => return Ok(false),
                (None, found) => return Err(self.expected("end of input", found)),
                (Some(Open::Array), Token::Mark(b',')) => return Ok(true),
                (Some(Open::Object), Token::Mark(b',')) => {
                    match self.next()? {
                        Token::String(_) => self.want(b':', "\":\"")?,
                        found => return Err(self.expected("string", found)),
                    }
                    return Ok(true);
                }
                (Some(Open::Array), Token::Mark(b']')) | (Some(Open::Object), Token::Mark(b'}')) => {
                    open.pop();
                }
                (Some(Open::Array), found) => return Err(self.expected("\",\" or \"]\"", found)),
                (Some(Open::Object), found) => return Err(self.expected("\",\" or \"}\"", found)),
            }
        }
    }

    fn want(&mut self, mark: u8, shown: &str) -> Result<(), String> {
        match self.next()? {
            Token::Mark(found) if found == mark => Ok(()),
            found => Err(self.expected(shown, found)),
        }
    }

    fn expected(&self, what: &str, found: Token<'a>) -> String {
        match found {
            Token::End => "The input string ended unexpectedly.".to_owned(),
            found => format!("Expected {what}, but found \"{}\".", found.text(self.text, self.at)),
        }
    }

    fn next(&mut self) -> Lexed<'a> {
        let bytes = self.text.as_bytes();
        while matches!(bytes.get(self.at), Some(b' ' | b'\t' | b'\n' | b'\r')) {
            self.at += 1;
        }
        match bytes.get(self.at) {
            None => Ok(Token::End),
            Some(mark @ (b'{' | b'}' | b'[' | b']' | b',' | b':')) => {
                self.at += 1;
                Ok(Token::Mark(*mark))
            }
            Some(b'"') => self.string(),
            Some(_) => self.word(),
        }
    }

    fn string(&mut self) -> Lexed<'a> {
        let (start, bytes) = (self.at, self.text.as_bytes());
        self.at += 1;
        loop {
            match bytes.get(self.at) {
                None => return Err(invalid(&self.text[start..])),
                Some(b'"') => {
                    self.at += 1;
                    return Ok(Token::String(&self.text[start..self.at]));
                }
                Some(byte @ 0..0x20) => return Err(format!("Character with value 0x{byte:02x} must be escaped.")),
                Some(b'\\') => self.escape()?,
                Some(_) => self.at += 1,
            }
        }
    }

    /// Scans one backslash escape.
    fn escape(&mut self) -> Result<(), String> {
        let rest = &self.text[self.at + 1..];
        match rest.chars().next() {
            None => Err(invalid(&self.text[self.at..])),
            Some('u') => {
                let wrong = rest[1..].chars().take(4).find(|digit| !digit.is_ascii_hexdigit());
                let digits = rest[1..].bytes().take(4).take_while(u8::is_ascii_hexdigit).count();
                self.at += 2 + digits + wrong.map_or(0, char::len_utf8);
                match digits {
                    4 => Ok(()),
                    _ => Err("\"\\u\" must be followed by four hexadecimal digits.".to_owned()),
                }
            }
            Some('"' | '\\' | '/' | 'b' | 'f' | 'n' | 'r' | 't') => {
                self.at += 2;
                Ok(())
            }
            Some(other) => {
                self.at += 1 + other.len_utf8();
                Err(format!("Escape sequence \"\\{other}\" is invalid."))
            }
        }
    }

    /// Scans a number or a keyword.
    fn word(&mut self) -> Lexed<'a> {
        let rest = &self.text[self.at..];
        let in_word = |c: char| c.is_ascii_alphanumeric() || c == '_' || !c.is_ascii();
        let number = rest.starts_with(|c: char| c == '-' || c.is_ascii_digit());
        let part = |c: char| in_word(c) || number && matches!(c, '+' | '-' | '.');
        let first = rest.chars().next().map_or(0, char::len_utf8);
        let length = rest.find(|c| !part(c)).unwrap_or(rest.len()).max(first);
        let word = &rest[..length];
        self.at += length;
        let valid = if number { is_number(word) } else { matches!(word, "true" | "false" | "null") };
        if valid { Ok(Token::Scalar(word)) } else { Err(invalid(word)) }
    }
}

fn invalid(token: &str) -> String {
    format!("Token \"{token}\" is invalid.")
}

/// Returns whether the text is a JSON number, such as `-12.5e+3`. Leading zeros are invalid.
fn is_number(text: &str) -> bool {
    let text = text.strip_prefix('-').unwrap_or(text);
    let (mantissa, exponent) = text.split_once(['e', 'E']).map_or((text, None), |(m, e)| (m, Some(e)));
    let (whole, fraction) = mantissa.split_once('.').map_or((mantissa, None), |(w, f)| (w, Some(f)));
    let digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    digits(whole)
        && (whole == "0" || !whole.starts_with('0'))
        && fraction.is_none_or(digits)
        && exponent.is_none_or(|exponent| digits(exponent.strip_prefix(['+', '-']).unwrap_or(exponent)))
}

#[cfg(test)]
mod tests {
    use super::{check_escapes, describe};

    #[test]
    fn surrogates_come_in_pairs() {
        let detail = |text: &str| check_escapes(text).err().and_then(|error| error.fields().detail.clone());
        assert_eq!(detail(r#"["\ud83d\ude04", "\\ud800", "\u00e9"]"#), None);
        for text in [r#""\ud800""#, r#""\ude04\ud83d""#, r#""\ud83d\n""#, r#""\ud83dX""#] {
            assert_eq!(detail(text).as_deref(), Some("Unicode low surrogate must follow a high surrogate."), "{text}");
        }
        let twice = detail(r#""\ud83d\ud83d""#);
        assert_eq!(twice.as_deref(), Some("Unicode high surrogate must not follow a high surrogate."));
    }

    #[test]
    fn details_match_postgresql() {
        let cases = [
            ("", "The input string ended unexpectedly."),
            ("{", "The input string ended unexpectedly."),
            ("[1, 2", "The input string ended unexpectedly."),
            ("{\"a\": }", "Expected JSON value, but found \"}\"."),
            ("{a: 1}", "Token \"a\" is invalid."),
            ("{1: 1}", "Expected string or \"}\", but found \"1\"."),
            ("{\"a\" 1}", "Expected \":\", but found \"1\"."),
            ("{\"a\": 1 \"b\"}", "Expected \",\" or \"}\", but found \"\"b\"\"."),
            ("{\"a\": 1,}", "Expected string, but found \"}\"."),
            ("[1 2]", "Expected \",\" or \"]\", but found \"2\"."),
            ("[1,]", "Expected JSON value, but found \"]\"."),
            ("1 2", "Expected end of input, but found \"2\"."),
            ("01", "Token \"01\" is invalid."),
            ("1.", "Token \"1.\" is invalid."),
            ("\"a", "Token \"\"a\" is invalid."),
            ("\"\\x\"", "Escape sequence \"\\x\" is invalid."),
            ("\"\\u12\"", "\"\\u\" must be followed by four hexadecimal digits."),
            ("\"\n\"", "Character with value 0x0a must be escaped."),
            ("tru", "Token \"tru\" is invalid."),
            ("é", "Token \"é\" is invalid."),
        ];
        for (text, expected) in cases {
            assert_eq!(describe(text).0, expected, "{text}");
        }
        let long = format!("[\n  1, \"{}\", x, 2\n]", "é".repeat(30));
        assert_eq!(describe(&long).1, format!("JSON data, line 2: ...{}\", x...", "é".repeat(22)));
        assert_eq!(describe("[1,2,]").1, "JSON data, line 1: [1,2,]");
    }
}
