//! A workaround for the Greek stemmer, which reads past the end of some verbs in -ετε and panics.
//!
//! The WebAssembly build cannot catch a panic, so these verbs are recognized first. They match two exception lists
//! of Snowball's step 5c in a row.

use rust_stemmers::Stemmer;

const FIRST_PARTS: &str =
    "αβαρ αβρ αδ αθ αν απλ βαρον βεν δ εμ εναρ θ θαρρ κοπ μπορ νιφ ντρ παγ παρακαλ σερπ σκ σκελ συρφ τοκ υ";
const SECOND_PARTS: &str = "αιν αιρ αρκ βαρ βολ διαθ εκθ ενδ ενθ ευθ ευρ καθ νετ πον πυρ ραθ ροθ ρον συν συνδ συνθ \
                            ταθ τιθ υπερθ φορ χωρ ωφελ";

/// Returns a word's stem. That of an affected verb keeps the -ετ.
pub(super) fn stem(stemmer: &Stemmer, word: &str) -> Option<String> {
    let try_stem = |word: &str| match is_affected(word) {
        true => None,
        // The library also panics if an earlier step reduces a word to such a verb.
        false => std::panic::catch_unwind(|| stemmer.stem(word).into_owned()).ok(),
    };
    try_stem(word).or_else(|| try_stem(word.strip_suffix(['ε', 'έ'])?))
}

fn is_affected(word: &str) -> bool {
    let unaccented = |letter: char| {
        "άέήίόύώ".chars().zip("αεηιουω".chars()).find(|pair| pair.0 == letter).map_or(letter, |pair| pair.1)
    };
    let plain: String = word.to_lowercase().chars().map(unaccented).collect();
    let Some(root) = plain.strip_suffix("ετε") else { return false };
    let mut rests = FIRST_PARTS.split(' ').filter_map(|first| root.strip_prefix(first));
    rests.any(|rest| SECOND_PARTS.split(' ').any(|second| second == rest))
}
