//! Tokens of text: the trigrams of `pg_trgm`. They are in lower case, so one index serves `LIKE` and `ILIKE`.

use super::{Query, Similarity, Token};
use crate::error::SqlError;
use crate::functions::lower;
use crate::functions::trigram::{Trigram, is_in_word, set, threshold_of};
use crate::kernel::EvalContext;

/// Packs a trigram into 63 bits. `ILIKE` converts a sigma to either of its lower-case forms, so they share a token.
fn token(trigram: Trigram) -> Token {
    Token(trigram.into_iter().fold(0, |bits, c| (bits << 21) | u64::from(if c == 'ς' { 'σ' } else { c })))
}

/// Returns one token for each distinct trigram of a text.
pub(super) fn tokens(text: &str, context: &EvalContext<'_>) -> Vec<Token> {
    set(context, text).into_iter().map(token).collect()
}

/// Requires the trigrams that every match of a `LIKE` or `ILIKE` pattern has. A word gets its padding only on a side
/// without a wildcard, because the text's word may continue there.
pub(super) fn like(pattern: &str, context: &EvalContext<'_>) -> Query {
    let (mut tokens, mut word) = (Vec::new(), String::new());
    let mut end_word = |word: &mut String, starts: bool, ends: bool| {
        if !word.is_empty() {
            let padded = format!("{}{}{}", if starts { "  " } else { "" }, lower(word), if ends { " " } else { "" });
            let padded: Vec<char> = padded.chars().collect();
            tokens.extend(padded.windows(3).map(|three| token([three[0], three[1], three[2]])));
            word.clear();
        }
    };
    let mut starts = true;
    let mut characters = pattern.chars();
    while let Some(c) = characters.next() {
        let literal = match c {
            '%' | '_' => None,
            '\\' => match characters.next() {
                // The recheck raises the error for a trailing escape character.
                None => return Query::EVERYTHING,
                escaped => escaped,
            },
            c => Some(c),
        };
        // `ILIKE` expands the dotted capital I to `i` and a combining dot, but trigrams do not.
        match literal.filter(|c| !matches!(c, '\u{130}' | '\u{307}')) {
            Some(c) if is_in_word(context, c) => word.push(c),
            boundary => {
                end_word(&mut word, starts, boundary.is_some());
                starts = boundary.is_some();
            }
        }
    }
    end_word(&mut word, starts, true);
    Query::all(tokens)
}

/// Requires enough of the operand's trigrams to reach the threshold. Every measure divides the number of shared
/// trigrams by at least the number that the operand has.
pub(super) fn similar(operand: &str, measure: Similarity, context: &EvalContext<'_>) -> Result<Query, SqlError> {
    let (threshold, tokens) = (threshold_of(context, measure)?, tokens(operand, context));
    let total = tokens.len().max(1);
    let count = (0..=total).find(|shared| *shared as f32 / total as f32 >= threshold);
    Ok(count.map_or(Query::NOTHING, |count| Query { count, tokens }))
}
