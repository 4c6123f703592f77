//! Redis's patterns: `*`, `?`, `[a-z]`, `[^a]` and `\`. Matching never recurses, and takes at most quadratic time.

use crate::error::{Result, ensure};

/// Limits the time of one match.
pub(crate) fn check(pattern: &[u8]) -> Result<()> {
    ensure(pattern.len() <= 1024, "the pattern is longer than 1024 bytes")
}

pub(crate) fn matches(mut pattern: &[u8], mut text: &[u8]) -> bool {
    // The pattern after the last star, and the text that the star has not consumed.
    let mut restart = None;
    loop {
        if let [b'*', rest @ ..] = pattern {
            (pattern, restart) = (rest, Some((rest, text)));
            continue;
        }
        let [byte, following @ ..] = text else { return pattern.is_empty() };
        match (match_byte(pattern, *byte), restart) {
            (Some(rest), _) => (pattern, text) = (rest, following),
            (None, Some((rest, [_, shorter @ ..]))) => {
                (pattern, text, restart) = (rest, shorter, Some((rest, shorter)))
            }
            (None, _) => return false,
        }
    }
}

/// Returns the bytes with which every match begins.
pub(crate) fn literal_prefix(pattern: &[u8]) -> &[u8] {
    pattern.split(|byte| b"*?[\\".contains(byte)).next().unwrap_or_default()
}

/// Returns the rest of the pattern if its first item matches.
fn match_byte(pattern: &[u8], byte: u8) -> Option<&[u8]> {
    match pattern {
        [] => None,
        [b'?', rest @ ..] => Some(rest),
        [b'[', b'^', class @ ..] => match_class(class, byte, false),
        [b'[', class @ ..] => match_class(class, byte, true),
        [b'\\', literal, rest @ ..] | [literal, rest @ ..] => (*literal == byte).then_some(rest),
    }
}

fn match_class(mut class: &[u8], byte: u8, wanted: bool) -> Option<&[u8]> {
    let mut contains = false;
    loop {
        let (first, last, rest) = match class {
            [b']', rest @ ..] | rest @ [] => return (contains == wanted).then_some(rest),
            [b'\\', literal, rest @ ..] => (literal, literal, rest),
            [first, b'-', last, rest @ ..] => (first.min(last), first.max(last), rest),
            [literal, rest @ ..] => (literal, literal, rest),
        };
        contains |= (*first..=*last).contains(&byte);
        class = rest;
    }
}

#[cfg(test)]
mod tests {
    use super::matches;

    #[test]
    fn many_stars_do_not_take_exponential_time() {
        let pattern = "a*".repeat(100) + "[^a]";
        assert!(!matches(pattern.as_bytes(), &[b'a'; 1000]));
        assert!(matches(pattern.as_bytes(), ("a".repeat(1000) + "b").as_bytes()));
    }
}
