//! Property tests for pattern matching. `tests/expressions` compares results with PostgreSQL's.

use proptest::prelude::*;

use super::backtrack::Backtracker;
use super::regex::{Pattern, compiled};
use super::translate::{Flags, translate};

/// A recursive reference implementation of LIKE.
fn like_by_definition(text: &[char], pattern: &[char]) -> bool {
    match pattern.split_first() {
        None => text.is_empty(),
        Some(('%', rest)) => (0..=text.len()).any(|taken| like_by_definition(&text[taken..], rest)),
        Some(('_', rest)) => !text.is_empty() && like_by_definition(&text[1..], rest),
        Some((c, rest)) => text.first() == Some(c) && like_by_definition(&text[1..], rest),
    }
}

proptest! {
    #[test]
    fn like_agrees_with_its_definition(text in "[abé]{0,8}", pattern in "[abé%_]{0,6}") {
        let characters = |text: &str| text.chars().collect::<Vec<_>>();
        let expected = like_by_definition(&characters(&text), &characters(&pattern));
        prop_assert_eq!(super::like::like(&text, &pattern).expect("no escape in the pattern"), expected);
    }

    #[test]
    fn no_pattern_panics(pattern in "[a-c()\\[\\]{}*+?|^$.\\\\0-9:,<>=!-]{0,12}", text in "[a-c]{0,6}") {
        if let Ok(regex) = compiled(Pattern::with_ctype(&pattern, false), Flags::default()) {
            let found = regex.find(&text, 0).expect("short texts are no work");
            prop_assert_eq!(found.is_some(), regex.is_match(&text).expect("short texts are no work"));
        }
    }

    #[test]
    fn translated_patterns_compile(pattern in "[ab()\\[\\]{}*+?|^$.\\\\1-3]{0,8}") {
        if translate(&pattern, Flags::default()).is_ok() {
            prop_assert!(compiled(Pattern::with_ctype(&pattern, false), Flags::default()).is_ok());
        }
    }
    #[test]
    fn backtracking_agrees_with_the_automata(pattern in "(\\^|)[ab()*+?|.]{0,10}(\\$|)", text in "[ab]{0,7}") {
        if let Ok(translated) = translate(&pattern, Flags::default()) {
            let tried = Backtracker::new(translated).expect("small").find(&text, 0).expect("short texts are no work");
            let regex = compiled(Pattern::with_ctype(&pattern, false), Flags::default()).expect("small");
            let found = regex.find(&text, 0).expect("no work");
            prop_assert_eq!(tried.map(|groups| groups[0]), found.map(|groups| groups[0]));
        }
    }
}
