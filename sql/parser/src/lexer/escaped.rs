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
use super::token::TokenKind;

/// The maximum nesting of DO statements.
const DEPTH_MAX: usize = 16;

/// Inserts `E` before each ordinary string literal that contains a backslash. Rejects `U&'...'` with 0A000, because its
/// escapes would be ambiguous. The body of DO is rewritten too, because it is parsed with its statement.
pub(crate) fn with_escapes(text: &str) -> Result<Cow<'_, str>, SqlError> {
    rewrite(text, 0)
}

fn rewrite(text: &str, depth: usize) -> Result<Cow<'_, str>, SqlError> {
    if depth > DEPTH_MAX {
        return Err(crate::stack::too_complex());
    }
    if !text.contains('\\') && !text.contains("&'") {
        return Ok(text.into());
    }
    let mut lexer = Lexer { text, at: 0 };
    let (mut out, mut copied, mut follows_do) = (String::new(), 0, false);
    loop {
        lexer.skip_blanks()?;
        let start = lexer.at;
        if lexer.at_end() {
            break;
        }
        if matches!(lexer.byte(0), b'u' | b'U') && lexer.byte(1) == b'&' && lexer.byte(2) == b'\'' {
            return Err(SqlError::unsupported_message("unsafe use of string constant with Unicode escapes")
                .detail("String constants with Unicode escapes cannot be used when standard_conforming_strings is off.")
                .at(start as u32 + 1));
        }
        let is_ordinary = lexer.byte(0) == b'\'';
        let token = if is_ordinary { TokenKind::Text(lexer.escaped_string()?) } else { lexer.next_token()?.kind };
        match &token {
            TokenKind::Text(body) if follows_do && body.contains('\\') => {
                let body = rewrite(body, depth + 1).map_err(crate::position::strip)?;
                // The tag is longer than any run of underscores in the body.
                let tag = "_".repeat(body.split(|c| c != '_').map(str::len).max().unwrap_or(0) + 1);
                out.push_str(&format!("{} ${tag}${body}${tag}$", &text[copied..start]));
                copied = lexer.at;
            }
            _ if is_ordinary && text[start..lexer.at].contains('\\') => {
                out.push_str(&text[copied..start]);
                // The space separates the prefix from a directly preceding word.
                out.push_str(" E");
                copied = start;
            }
            _ => {}
        }
        follows_do = match &token {
            TokenKind::Word(word) if &**word == "do" => true,
            TokenKind::Word(word) | TokenKind::Quoted(word) | TokenKind::Text(word) => {
                follows_do && matches!(&**word, "language" | "plpgsql")
            }
            _ => false,
        };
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
