//! A workaround for the Greek stemmer, which reads past the end of some verbs in -ετε and panics.
//!
//! The WebAssembly build cannot catch a panic, so these verbs are recognized first. They match two exception lists
//! of Snowball's step 5c in a row.

use rust_stemmers::Stemmer;

const FIRST_PARTS: &str =
    "αβαρ αβρ αδ αθ αν απλ βαρον βεν δ εμ εναρ θ θαρρ κοπ μπορ νιφ ντρ παγ παρακαλ σερπ σκ σκελ συρφ τοκ υ";
const SECOND_PARTS: &str = "αιν αιρ αρκ βαρ βολ διαθ εκθ ενδ ενθ ευθ ευρ καθ νετ πον πυρ ραθ ροθ ρον συν συνδ συνθ \
                            ταθ τιθ υπερθ φορ χωρ ωφελ";

/// A root that is in none of the stemmer's exception lists.
const PLAIN_ROOT: &str = "ξξξ";

/// Returns a word's stem. That of an affected verb keeps the -ετ.
pub(super) fn stem(stemmer: &Stemmer, word: &str) -> Option<String> {
    let try_stem = |word: &str| match is_affected(stemmer, word) {
        true => None,
        false => std::panic::catch_unwind(|| stemmer.stem(word).into_owned()).ok(),
    };
    try_stem(word).or_else(|| try_stem(word.strip_suffix(['ε', 'έ'])?))
}

fn is_affected(stemmer: &Stemmer, word: &str) -> bool {
    let unaccented = |letter: char| {
        "άέήίόύώϋΰς".chars().zip("αεηιουωυυσ".chars()).find(|pair| pair.0 == letter).map_or(letter, |pair| pair.1)
    };
    let plain: String = word.to_lowercase().chars().map(unaccented).collect();
    let rests = FIRST_PARTS.split(' ').filter_map(|first| plain.strip_prefix(first));
    let mut endings =
        rests.flat_map(|rest| SECOND_PARTS.split(' ').filter_map(move |second| rest.strip_prefix(second)));
    // Earlier steps may remove what follows the -ετε. Only then does step 5c remove it from an ordinary root.
    endings.any(|ending| ending.starts_with("ετε") && stemmer.stem(&format!("{PLAIN_ROOT}{ending}")) == PLAIN_ROOT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exactly_the_words_that_panic_are_recognized() {
        let stemmer = Stemmer::create(rust_stemmers::Algorithm::Greek);
        for root in ["αντιθ", "ϋφορ", "δνετ", "γραφ"] {
            for ending in ["έτε", "ετες", "ετεια", "ετείζω", "ετεησετε", "ετεαμεισμός", "ετερος"]
            {
                let word = format!("{root}{ending}");
                let panics = std::panic::catch_unwind(|| drop(stemmer.stem(&word))).is_err();
                assert_eq!(is_affected(&stemmer, &word), panics, "{word}");
            }
        }
    }
}
