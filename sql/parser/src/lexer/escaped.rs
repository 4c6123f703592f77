//! Support for `standard_conforming_strings = off`, under which backslashes are escapes in ordinary string literals
//! too. The text is rewritten to an equivalent one for `on`, so that cached plans, views and defaults do not depend on
//! the setting:
//!
//! ```text
//! select 'a\\b', 'c'    ->    select  E'a\\b', 'c'
//! ```

use std::borrow::Cow;

use cairn_sql_types::SqlError;

use super::Lexer;

/// Inserts `E` before each ordinary string literal that contains a backslash. Rejects `U&'...'` with 0A000, because its
/// escapes would be ambiguous.
pub(crate) fn with_escapes(text: &str) -> Result<Cow<'_, str>, SqlError> {
    if !text.contains('\\') && !text.contains("&'") {
        return Ok(text.into());
    }
    let mut lexer = Lexer { text, at: 0 };
    let (mut out, mut copied) = (String::new(), 0);
    loop {
        lexer.skip_blanks()?;
        let start = lexer.at;
        if lexer.at_end() {
            break;
        }
        if lexer.byte(0) == b'\'' {
            lexer.escaped_string()?;
            if text[start..lexer.at].contains('\\') {
                out.push_str(&text[copied..start]);
                // The space separates the prefix from a directly preceding word.
                out.push_str(" E");
                copied = start;
            }
        } else if matches!(lexer.byte(0), b'u' | b'U') && lexer.byte(1) == b'&' && lexer.byte(2) == b'\'' {
            return Err(SqlError::unsupported_message("unsafe use of string constant with Unicode escapes")
                .detail("String constants with Unicode escapes cannot be used when standard_conforming_strings is off.")
                .at(start as u32 + 1));
        } else {
            lexer.next_token()?;
        }
    }
    out.push_str(&text[copied..]);
    Ok(out.into())
}

#[cfg(test)]
mod tests {
    use super::with_escapes;

    #[test]
    fn only_plain_constants_change() {
        let same = [r#"select "a\b", $$a\b$$, E'\\', b'1' -- '\'"#, "select 'a'", r"select 1 /* '\' */"];
        for text in same {
            assert_eq!(with_escapes(text).unwrap(), text);
        }
        assert_eq!(with_escapes(r"select'\'', n'\n'").unwrap(), r"select E'\'', n E'\n'");
        assert!(with_escapes("select U&'a'").is_err());
        assert!(with_escapes(r"select '\'").is_err());
    }
}
