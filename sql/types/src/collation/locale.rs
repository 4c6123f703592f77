//! Locale names. Those of ICU and of the C library are both converted to BCP 47 tags, which plans and indexes contain.

use std::cell::RefCell;
use std::rc::Rc;

use icu_collator::options::{AlternateHandling, CaseLevel, CollatorOptions, MaxVariable, Strength};
use icu_collator::{Collator, CollatorBorrowed};
use icu_locale_core::{LanguageIdentifier, Locale};
use rustc_hash::FxHashMap;

use crate::error::{SqlError, SqlState};

/// Ends the tag of a C library locale. Like glibc, it compares spaces, punctuation and symbols only to break ties.
const LIBC: &str = "-u-ka-shifted-ks-level4-kv-symbol-x-libc";

/// Like [`LIBC`], but breaks those ties by code point, as glibc does. Named collations keep ICU's order of punctuation,
/// because their indexes store it.
const LIBC_TIES: &str = "-u-ka-shifted-ks-level3-kv-symbol-x-libc";

/// The number of locales above which a thread empties its cache.
const LOADED_MAX: usize = 256;

/// The rules of one locale.
pub(super) struct Rules {
    pub(super) collator: CollatorBorrowed<'static>,
    pub(super) language: LanguageIdentifier,
    /// Whether it stands for a C library locale, which converts case one character at a time.
    pub(super) is_libc: bool,
    has_libc_ties: bool,
}

impl Rules {
    /// Returns the weights by which a string sorts.
    pub(super) fn weights(&self, text: &str) -> Vec<u8> {
        let mut weights: Vec<u8> = Vec::with_capacity(3 * text.len() + 8);
        let Ok(()) = self.collator.write_sort_key_to(text, &mut weights);
        if self.has_libc_ties {
            // Zero is below each of ICU's bytes. At each position, punctuation then precedes all other characters.
            weights.push(0);
            for c in text.chars() {
                match c.is_alphanumeric() || c == '$' {
                    true => weights.push(2),
                    false => weights.extend([1].into_iter().chain(c.encode_utf8(&mut [0; 4]).bytes())),
                }
            }
        }
        weights
    }
}

pub(super) fn is_libc(tag: &str) -> bool {
    tag.ends_with("-x-libc")
}

/// Returns the tag that also has glibc's order of punctuation, if this is that of a C library locale.
pub fn with_libc_ties(tag: &str) -> String {
    tag.replace(LIBC, LIBC_TIES)
}

/// Returns whether a C library locale sorts by bytes.
pub fn is_byte_order(name: &str) -> bool {
    name == "POSIX" || without_encoding(name) == Some("C")
}

/// Returns the tag for a name such as `en_US.UTF-8`, or `None` if it is malformed or has another encoding.
pub fn from_libc_name(name: &str) -> Option<String> {
    let language = LanguageIdentifier::try_from_str(&without_encoding(name)?.replace('_', "-")).ok()?;
    Some(format!("{language}{LIBC}"))
}

fn without_encoding(name: &str) -> Option<&str> {
    let Some((base, encoding)) = name.split_once('.') else { return Some(name) };
    encoding.replace('-', "").eq_ignore_ascii_case("utf8").then_some(base)
}

/// Returns the tag for a name such as `de-u-co-phonebk` or `de_DE@collation=phonebook`. Raises 22023 if it is
/// malformed, and 0A000 for an option that is not implemented.
pub fn from_icu_name(name: &str) -> Result<String, SqlError> {
    let lower = name.to_ascii_lowercase();
    let (base, keywords) = lower.split_once('@').unwrap_or((&lower, ""));
    let mut tag = match base.split('.').next().unwrap_or_default() {
        "" | "root" => "und".to_owned(),
        base => base.replace('_', "-"),
    };
    if !keywords.is_empty() {
        tag.push_str("-u");
    }
    for keyword in keywords.split_terminator(';') {
        let (key, value) = keyword.split_once('=').ok_or_else(|| invalid(name))?;
        tag.push_str(&format!("-{}-{}", short_form(key), short_form(value)));
    }
    let tag = Locale::try_from_str(&tag).map_err(|_| invalid(name))?.to_string();
    load(&tag).map(|_| tag)
}

/// Translates a key or value of ICU's `@key=value` syntax to BCP 47.
fn short_form(word: &str) -> &str {
    match word {
        "collation" => "co",
        "colalternate" => "ka",
        "colbackwards" => "kb",
        "colcaselevel" => "kc",
        "colcasefirst" => "kf",
        "colnormalization" => "kk",
        "colnumeric" => "kn",
        "colreorder" => "kr",
        "colstrength" => "ks",
        "phonebook" => "phonebk",
        "traditional" => "trad",
        "dictionary" => "dict",
        "non-ignorable" => "noignore",
        "primary" => "level1",
        "secondary" => "level2",
        "tertiary" => "level3",
        "quaternary" => "level4",
        "identical" => "identic",
        "yes" => "true",
        "no" => "false",
        other => other,
    }
}

fn invalid(name: &str) -> SqlError {
    let message = format!("could not open collator for locale \"{name}\": invalid locale name");
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// Returns the rules for a tag, from the thread's cache.
pub(super) fn load(tag: &str) -> Result<Rc<Rules>, SqlError> {
    thread_local!(static LOADED: RefCell<FxHashMap<String, Rc<Rules>>> = RefCell::default());
    LOADED.with_borrow_mut(|loaded| {
        if let Some(rules) = loaded.get(tag) {
            return Ok(rules.clone());
        }
        if loaded.len() >= LOADED_MAX {
            loaded.clear();
        }
        let locale = Locale::try_from_str(tag).map_err(|_| invalid(tag))?;
        let collator = Collator::try_new((&locale).into(), options(&locale)?).map_err(|_| invalid(tag))?;
        let (is_libc, has_libc_ties) = (is_libc(tag), tag.ends_with(LIBC_TIES));
        let rules = Rc::new(Rules { collator, language: locale.id, is_libc, has_libc_ties });
        loaded.insert(tag.to_owned(), rules.clone());
        Ok(rules)
    })
}

/// Reads the keywords that ICU4X takes as options instead of from the locale. It would silently ignore them there.
fn options(locale: &Locale) -> Result<CollatorOptions, SqlError> {
    let mut options = CollatorOptions::default();
    for (key, value) in locale.extensions.unicode.keywords.iter() {
        // The value `true` is written as an empty one.
        match (key.as_str(), value.to_string().as_str()) {
            ("ks", "level1") => options.strength = Some(Strength::Primary),
            ("ks", "level2") => options.strength = Some(Strength::Secondary),
            ("ks", "level3") => options.strength = Some(Strength::Tertiary),
            ("ks", "level4") => options.strength = Some(Strength::Quaternary),
            ("ks", "identic") => options.strength = Some(Strength::Identical),
            ("ka", "shifted") => options.alternate_handling = Some(AlternateHandling::Shifted),
            ("ka", "noignore") => options.alternate_handling = Some(AlternateHandling::NonIgnorable),
            ("kc", "") => options.case_level = Some(CaseLevel::On),
            ("kc", "false") => options.case_level = Some(CaseLevel::Off),
            ("kv", "space") => options.max_variable = Some(MaxVariable::Space),
            ("kv", "punct") => options.max_variable = Some(MaxVariable::Punctuation),
            ("kv", "symbol") => options.max_variable = Some(MaxVariable::Symbol),
            ("kv", "currency") => options.max_variable = Some(MaxVariable::Currency),
            ("co", "compat" | "dict" | "emoji" | "eor" | "phonebk" | "phonetic" | "pinyin" | "standard")
            | ("co", "stroke" | "trad" | "unihan" | "zhuyin")
            | ("kf", "upper" | "lower" | "false")
            | ("kn", "" | "false")
            | ("kk", "") => {}
            (key, value) => {
                let value = if value.is_empty() { "true" } else { value };
                return Err(SqlError::unsupported(format!("ICU collation option \"{key}-{value}\"")));
            }
        }
    }
    Ok(options)
}
