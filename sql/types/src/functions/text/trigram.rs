//! The `pg_trgm` extension: text similarity based on shared trigrams. Words are runs of letters and digits under the
//! database's `LC_CTYPE`, converted to lower case. `cat` yields `"  c"`, `" ca"`, `"cat"` and `"at "`.

use std::collections::BTreeSet;

use crate::datum::{Array, Datum};
use crate::error::{SqlError, SqlState};
use crate::functions::array::texts;
use crate::functions::declare::{f, functions};
use crate::functions::{by_name, lower};
use crate::guard;
use crate::inverted::Similarity;
use crate::io::float::float4;
use crate::kernel::EvalContext;

pub(crate) type Trigram = [char; 3];

/// Returns whether a character belongs to words under the database's `LC_CTYPE`.
pub(crate) fn is_in_word(context: &EvalContext<'_>, c: char) -> bool {
    c.is_alphanumeric() && (c.is_ascii() || !context.settings.ascii_ctype)
}

/// Returns a text's trigrams in order, each with flags for whether it starts and ends a word.
fn ordered_trigrams(context: &EvalContext<'_>, text: &str) -> Vec<(Trigram, bool, bool)> {
    let mut all = Vec::new();
    for word in text.split(|c| !is_in_word(context, c)).filter(|word| !word.is_empty()) {
        guard::reserve(word.len() * 24);
        let word = lower(word);
        let padded: Vec<char> = "  ".chars().chain(word.chars()).chain([' ']).collect();
        let last = padded.len() - 3;
        all.extend(padded.windows(3).enumerate().map(|(at, own)| ([own[0], own[1], own[2]], at == 0, at == last)));
    }
    // The callers sort them.
    guard::work(all.len() * 100);
    all
}

/// Returns a text's distinct trigrams. Inverted indexes store them.
pub(crate) fn set(context: &EvalContext<'_>, text: &str) -> BTreeSet<Trigram> {
    ordered_trigrams(context, text).into_iter().map(|(trigram, _, _)| trigram).collect()
}

/// Returns the size of the intersection of two sets divided by the size of their union.
fn jaccard(common: usize, left: usize, right: usize) -> f32 {
    common as f32 / (left + right - common) as f32
}

fn similarity(context: &EvalContext<'_>, a: &str, b: &str) -> f32 {
    let (a, b) = (set(context, a), set(context, b));
    if a.is_empty() || b.is_empty() { 0.0 } else { jaccard(a.intersection(&b).count(), a.len(), b.len()) }
}

/// Returns the greatest similarity between `wanted` and any continuous extent of `text`. If `strict` is set, extents
/// must consist of whole words.
///
/// This follows PostgreSQL's `iterate_word_similarity`: it advances the end of the extent one trigram at a time, and
/// advances the start whenever that increases the similarity.
fn word_similarity(context: &EvalContext<'_>, wanted: &str, text: &str, strict: bool) -> f32 {
    let wanted = set(context, wanted);
    let text = ordered_trigrams(context, text);
    // Number the distinct trigrams of the text. `is_wanted` and `last_at` are indexed by these numbers.
    let distinct: Vec<Trigram> = text.iter().map(|own| own.0).collect::<BTreeSet<_>>().into_iter().collect();
    let number = |own: &Trigram| distinct.binary_search(own).unwrap_or_default();
    let numbers: Vec<usize> = text.iter().inspect(|_| guard::work(50)).map(|own| number(&own.0)).collect();
    let is_wanted: Vec<bool> = distinct.iter().map(|own| wanted.contains(own)).collect();
    let mut last_at: Vec<Option<usize>> = vec![None; distinct.len()];
    let mut from = strict.then_some(0);
    let (mut inside, mut common, mut best) = (0, 0, 0.0_f32);
    for (to, own) in numbers.iter().copied().enumerate() {
        if from.is_some() || is_wanted[own] {
            if last_at[own].is_none() {
                inside += 1;
                common += usize::from(is_wanted[own]);
            }
            last_at[own] = Some(to);
        }
        if !(if strict { text[to].2 } else { is_wanted[own] }) {
            continue;
        }
        let before = *from.get_or_insert_with(|| {
            inside = 1;
            to
        });
        guard::work(4 * (to + 1).saturating_sub(before));
        let mut here = jaccard(common, wanted.len(), inside);
        let (mut fewer_inside, mut fewer_common) = (inside, common);
        for shorter in before..=to {
            if !strict || text[shorter].1 {
                let other = jaccard(fewer_common, wanted.len(), fewer_inside);
                if other > here {
                    (here, inside, common, from) = (other, fewer_inside, fewer_common, Some(shorter));
                }
            }
            let gone = numbers[shorter];
            if last_at[gone] == Some(shorter) {
                fewer_inside -= 1;
                fewer_common -= usize::from(is_wanted[gone]);
            }
        }
        best = best.max(here);
        for gone in before..from.unwrap_or(before) {
            if last_at[numbers[gone]] == Some(gone) {
                last_at[numbers[gone]] = None;
            }
        }
    }
    best
}

/// Reads one of the extension's similarity threshold settings.
pub(crate) fn threshold_of(context: &EvalContext<'_>, measure: Similarity) -> Result<f32, SqlError> {
    let (name, default) = match measure {
        Similarity::Whole => ("similarity_threshold", 0.3),
        Similarity::Word => ("word_similarity_threshold", 0.6),
        Similarity::StrictWord => ("strict_word_similarity_threshold", 0.5),
    };
    let name = Datum::text(format!("pg_trgm.{name}"));
    let setting = by_name("current_setting").iter().find(|function| function.args.len() == 2);
    let setting = setting.ok_or_else(|| SqlError::internal("cache lookup failed for function current_setting"))?;
    match context.host.call(setting, context, &[name, Datum::Bool(true)])? {
        Datum::Text(text) if !text.is_empty() => float4(&text),
        _ => Ok(default),
    }
}

fn is_similar(context: &EvalContext<'_>, a: &str, b: &str) -> Result<bool, SqlError> {
    Ok(similarity(context, a, b) >= threshold_of(context, Similarity::Whole)?)
}

fn has_word(context: &EvalContext<'_>, wanted: &str, text: &str) -> Result<bool, SqlError> {
    Ok(word_similarity(context, wanted, text, false) >= threshold_of(context, Similarity::Word)?)
}

fn has_strict(context: &EvalContext<'_>, wanted: &str, text: &str) -> Result<bool, SqlError> {
    Ok(word_similarity(context, wanted, text, true) >= threshold_of(context, Similarity::StrictWord)?)
}

fn set_limit(context: &EvalContext<'_>, limit: f32) -> Result<f32, SqlError> {
    if !(0.0..=1.0).contains(&limit) {
        let message =
            format!("{limit} is outside the valid range for parameter \"pg_trgm.similarity_threshold\" (0 .. 1)");
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    let set = by_name("set_config")
        .first()
        .ok_or_else(|| SqlError::internal("cache lookup failed for function set_config"))?;
    let name = Datum::text("pg_trgm.similarity_threshold");
    context.host.call(set, context, &[name, Datum::text(limit.to_string()), Datum::Bool(false)])?;
    Ok(limit)
}

fn show_trigrams(context: &EvalContext<'_>, text: &str) -> Array {
    let shown: Vec<String> = set(context, text).iter().map(|trigram| trigram.iter().collect()).collect();
    texts(shown.iter().map(String::as_str))
}

functions! {
    9230001 set_limit(FLOAT4) -> FLOAT4 [volatile] = f!(context, |limit: f32| set_limit(context, limit));
    9230002 show_limit() -> FLOAT4 [stable] = f!(context, || threshold_of(context, Similarity::Whole));
    9230003 show_trgm(TEXT) -> TEXT_ARRAY = f!(context, |text: &str| show_trigrams(context, text));
    9230004 similarity(TEXT, TEXT) -> FLOAT4 = f!(context, |a: &str, b: &str| similarity(context, a, b));
    9230005 similarity_op(TEXT, TEXT) -> BOOL [stable] = f!(context, |a: &str, b: &str| is_similar(context, a, b));
    9230006 word_similarity(TEXT, TEXT) -> FLOAT4 = f!(context, |a: &str, b: &str| word_similarity(context, a, b, false));
    9230007 word_similarity_op(TEXT, TEXT) -> BOOL [stable] = f!(context, |a: &str, b: &str| has_word(context, a, b));
    9230008 word_similarity_commutator_op(TEXT, TEXT) -> BOOL [stable] = f!(context, |a: &str, b: &str| has_word(context, b, a));
    9230009 similarity_dist(TEXT, TEXT) -> FLOAT4 = f!(context, |a: &str, b: &str| 1.0 - similarity(context, a, b));
    9230010 word_similarity_dist_op(TEXT, TEXT) -> FLOAT4 = f!(context, |a: &str, b: &str| 1.0 - word_similarity(context, a, b, false));
    9230011 word_similarity_dist_commutator_op(TEXT, TEXT) -> FLOAT4 = f!(context, |a: &str, b: &str| 1.0 - word_similarity(context, b, a, false));
    9230012 strict_word_similarity(TEXT, TEXT) -> FLOAT4 = f!(context, |a: &str, b: &str| word_similarity(context, a, b, true));
    9230013 strict_word_similarity_op(TEXT, TEXT) -> BOOL [stable] = f!(context, |a: &str, b: &str| has_strict(context, a, b));
    9230014 strict_word_similarity_commutator_op(TEXT, TEXT) -> BOOL [stable] = f!(context, |a: &str, b: &str| has_strict(context, b, a));
    9230015 strict_word_similarity_dist_op(TEXT, TEXT) -> FLOAT4 = f!(context, |a: &str, b: &str| 1.0 - word_similarity(context, a, b, true));
    9230016 strict_word_similarity_dist_commutator_op(TEXT, TEXT) -> FLOAT4 = f!(context, |a: &str, b: &str| 1.0 - word_similarity(context, b, a, true));
}
