//! `pg_get_keywords()`, which drivers call to learn which identifiers need quoting.

use crate::datum::Datum;
use crate::error::SqlError;
use crate::functions::declare::functions;
use crate::functions::types::{BOOL, CHAR, TEXT};
use crate::kernel::{Body, EvalContext};

/// PostgreSQL 15's keywords with their categories. `!` marks a keyword that requires AS to be used as a column label.
const WORDS: &str = include_str!("keywords.txt");

fn keywords(_: &EvalContext<'_>, _: &[Datum]) -> Result<Vec<Vec<Datum>>, SqlError> {
    let row = |(word, category): (&str, &str)| {
        let (code, is_label) = (category.trim_end_matches('!'), !category.ends_with('!'));
        let meaning = match code {
            "U" => "unreserved",
            "C" => "unreserved (cannot be function or type name)",
            "T" => "reserved (can be function or type name)",
            _ => "reserved",
        };
        let label = if is_label { "can be bare label" } else { "requires AS" };
        vec![Datum::text(word), Datum::text(code), Datum::Bool(is_label), Datum::text(meaning), Datum::text(label)]
    };
    Ok(WORDS.lines().filter_map(|line| line.split_once(' ')).map(row).collect())
}

functions! {
    1686 pg_get_keywords() -> RECORD [stable] = Body::Set(keywords, &[
        ("word", TEXT), ("catcode", CHAR), ("barelabel", BOOL), ("catdesc", TEXT), ("baredesc", TEXT),
    ]);
}
