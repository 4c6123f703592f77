//! Finds the statements of a message without parsing it, so that a caller can skip those for which it has plans.

use std::ops::Range;

use crate::{ParsedStatement, grammar, with_source};

/// Returns the ranges between the semicolons of a text, without white space and without the empty ones. Returns `None`
/// if the text has a comment, a dollar sign or a backslash, which only the lexer can interpret.
///
/// A routine's body may contain semicolons too. [`parse_ranges`] detects that.
pub fn split(text: &str) -> Option<Vec<Range<usize>>> {
    let (bytes, mut ranges, mut start, mut quote) = (text.as_bytes(), Vec::new(), 0, None);
    let mut add = |range: Range<usize>| {
        let part = text[range.clone()].trim_ascii_start();
        let start = range.end - part.len();
        ranges.extend(Some(start..start + part.trim_ascii_end().len()).filter(|range| !range.is_empty()));
    };
    for (at, byte) in bytes.iter().enumerate() {
        match (*byte, quote) {
            (b'\\', _) | (b'$', None) => return None,
            (b'\'' | b'"', None) => quote = Some(*byte),
            (_, Some(open)) if *byte == open => quote = None,
            (b'-' | b'/', None) if matches!(bytes.get(at..at + 2), Some(b"--" | b"/*")) => return None,
            (b';', None) => add(std::mem::replace(&mut start, at + 1)..at),
            _ => {}
        }
    }
    add(start..bytes.len());
    Some(ranges)
}

/// Parses some ranges of [`split`], with their positions in the whole text. Returns `None` unless each is one statement.
pub fn parse_ranges(text: &str, ranges: &[Range<usize>]) -> Option<Vec<ParsedStatement>> {
    let mut masked = String::new();
    for range in ranges {
        masked.extend(std::iter::repeat_n(' ', range.start - masked.len()));
        masked.push_str(&text[range.clone()]);
        masked.push(';');
    }
    let statements = with_source(text, grammar::parse_statements(&masked).ok()?);
    statements.iter().map(|statement| &statement.range).eq(ranges).then_some(statements)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_those_of_the_parser() {
        let text = " set a = ';é''' ;; select \"a;\" from t;select 1 - -2\n";
        let (ranges, whole) = (split(text).unwrap(), crate::parse(text).unwrap());
        assert!(whole.iter().map(|statement| &statement.range).eq(&ranges));
        let parts = parse_ranges(text, &ranges[1..]).unwrap();
        assert_eq!(format!("{parts:?}"), format!("{:?}", &whole[1..]));
    }

    #[test]
    fn semicolons_that_end_no_statement_are_detected() {
        for text in ["select 1 -- ;", "select /* ; */ 1", "select $$;$$", r"select E'\';'"] {
            assert_eq!(split(text), None, "{text}");
        }
        let text = "create function f() returns int language sql begin atomic select 1; select 2; end";
        let ranges = split(text).unwrap();
        assert!(parse_ranges(text, &[ranges[0].clone(), ranges[2].clone()]).is_none());
    }
}
