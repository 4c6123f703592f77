//! The built-in dictionaries and configurations. A dictionary converts a token to a lexeme, and a configuration selects
//! the dictionary for each token type. Each language has one of both, with PostgreSQL 15's OIDs.

use std::borrow::Cow;
use std::cell::RefCell;
use std::hash::BuildHasher;
use std::sync::OnceLock;

use rust_stemmers::{Algorithm, Stemmer};
use rustc_hash::{FxBuildHasher, FxHashSet};

use super::configuration::Configuration;
use super::parser::{Ctype, TokenType};
use crate::error::{SqlError, SqlState};
use crate::functions::lower;

/// Longer words are only converted to lower case.
const STEMMED_BYTES_MAX: usize = 1000;

/// The number of words whose stems a thread remembers, and their greatest length.
const CACHED_STEMS: usize = 2048;
const CACHED_BYTES_MAX: usize = 32;

/// A built-in configuration with its main dictionary.
#[derive(Debug)]
pub struct Language {
    /// The name of the configuration.
    pub name: &'static str,
    /// The OID of the configuration.
    pub config: u32,
    /// The OID of the dictionary.
    pub dictionary: u32,
    stemmer: Option<Algorithm>,
    /// Words separated by white space.
    pub(super) stop_words: &'static str,
    stop_word_set: OnceLock<FxHashSet<&'static str>>,
}

macro_rules! language {
    ($name:literal, $config:literal, $stemmer:ident) => {
        language!($name, $config, $stemmer, include_str!(concat!("stop_words/", $name, ".txt")))
    };
    ($name:literal, $config:literal, $stemmer:ident, $stop_words:expr) => {
        Language::new($name, ($config, $config - 1), Some(Algorithm::$stemmer), $stop_words)
    };
}

/// All built-in configurations.
pub static LANGUAGES: [Language; 19] = [
    Language::new("simple", (3748, 3765), None, ""),
    language!("english", 13164, English),
    language!("arabic", 13152, Arabic, ""),
    language!("danish", 13160, Danish),
    language!("dutch", 13162, Dutch),
    language!("finnish", 13166, Finnish),
    language!("french", 13168, French),
    language!("german", 13170, German),
    language!("greek", 13172, Greek, ""),
    language!("hungarian", 13176, Hungarian),
    language!("italian", 13182, Italian),
    language!("norwegian", 13188, Norwegian),
    language!("portuguese", 13190, Portuguese),
    language!("romanian", 13192, Romanian, ""),
    language!("russian", 13194, Russian),
    language!("spanish", 13198, Spanish),
    language!("swedish", 13200, Swedish),
    language!("tamil", 13202, Tamil, ""),
    language!("turkish", 13204, Turkish),
];

/// PostgreSQL's configurations for which Cairn has no stemmer.
const UNSUPPORTED: &[&str] =
    &["armenian", "basque", "catalan", "hindi", "indonesian", "irish", "lithuanian", "nepali", "serbian", "yiddish"];

/// Returns error 42704 for a text search object with this name or OID.
pub(crate) fn undefined(kind: &str, name: impl std::fmt::Display) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("text search {kind} \"{name}\" does not exist"))
}

/// Finds a language by a configuration's name, or by a dictionary's if `suffix` is `_stem`. The name has SQL syntax.
fn find(name: &str, suffix: &str) -> Result<Option<&'static Language>, SqlError> {
    let identifier = |part: &str| match part.trim().strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(quoted) => quoted.to_owned(),
        None => part.trim().to_ascii_lowercase(),
    };
    let name = match name.split_once('.') {
        Some((schema, _)) if identifier(schema) != "pg_catalog" => return Ok(None),
        Some((_, name)) => identifier(name),
        None => identifier(name),
    };
    match name.strip_suffix(suffix) {
        _ if name == "simple" => Ok(Some(&LANGUAGES[0])),
        Some(name) if UNSUPPORTED.contains(&name) => Err(SqlError::unsupported(format!("text search in {name}"))),
        name => Ok(LANGUAGES[1..].iter().find(|language| Some(language.name) == name)),
    }
}

impl Language {
    const fn new(name: &'static str, oids: (u32, u32), stemmer: Option<Algorithm>, stop_words: &'static str) -> Self {
        Self { name, config: oids.0, dictionary: oids.1, stemmer, stop_words, stop_word_set: OnceLock::new() }
    }

    /// Finds a configuration by its name, which may be quoted or qualified. Fails with 0A000 if only PostgreSQL has it.
    pub fn of_config_name(name: &str) -> Result<Option<&'static Language>, SqlError> {
        find(name, "")
    }

    /// Like [`Language::of_config_name`], for the name of a dictionary.
    pub fn of_dictionary_name(name: &str) -> Result<Option<&'static Language>, SqlError> {
        find(name, "_stem")
    }

    /// Like [`Language::of_config_name`], but fails with 42704 if there is no such configuration.
    pub fn named(name: &str) -> Result<&'static Language, SqlError> {
        find(name, "")?.ok_or_else(|| undefined("configuration", name))
    }

    /// Finds a configuration by its OID.
    pub fn of_config(oid: u32) -> Result<&'static Language, SqlError> {
        let found = LANGUAGES.iter().find(|language| language.config == oid);
        found.ok_or_else(|| undefined("configuration", oid))
    }

    /// Finds a dictionary by its OID.
    pub fn of_dictionary(oid: u32) -> Option<&'static Language> {
        LANGUAGES.iter().find(|language| language.dictionary == oid)
    }

    /// Returns the name of the dictionary.
    pub fn dictionary_name(&self) -> String {
        if self.stemmer.is_some() { format!("{}_stem", self.name) } else { self.name.to_owned() }
    }

    /// Returns `pg_ts_dict.dictinitoption`, which only stemming dictionaries have.
    pub fn dictionary_options(&self) -> Option<String> {
        let name = self.name;
        let stop_words = if self.stop_words.is_empty() { String::new() } else { format!(", stopwords = '{name}'") };
        self.stemmer.map(|_| format!("language = '{name}'{stop_words}"))
    }

    /// Returns the language whose dictionary handles a token type, or `None` if the configuration ignores the type.
    pub fn dictionary_for(&self, ty: TokenType) -> Option<&Language> {
        use TokenType::{AsciiHyphenated, AsciiPart, AsciiWord, Blank, Entity, Hyphenated, Part, Protocol, Tag, Word};
        match ty {
            Blank | Tag | Protocol | Entity => None,
            AsciiWord | AsciiHyphenated | AsciiPart if self.stemmer == Some(Algorithm::Russian) => Some(&LANGUAGES[1]),
            AsciiWord | AsciiHyphenated | AsciiPart | Word | Hyphenated | Part => Some(self),
            _ => Some(&LANGUAGES[0]),
        }
    }

    pub(crate) fn has_stop_words(&self) -> bool {
        !self.stop_words.is_empty()
    }

    /// Applies the dictionary to a token. Returns `None` for a stop word of the language `stop`.
    pub(crate) fn lexize<'t>(&self, token: &'t str, stop: &Self, ctype: Ctype) -> Option<Cow<'t, str>> {
        let word = match token.bytes().all(|byte| byte.is_ascii() && !byte.is_ascii_uppercase()) {
            true => Cow::Borrowed(token),
            false => Cow::Owned(if ctype.ascii { token.to_ascii_lowercase() } else { lower(token) }),
        };
        let stop_words = stop.stop_word_set.get_or_init(|| stop.stop_words.split_whitespace().collect());
        if word.is_empty() || stop_words.contains(&*word) {
            return None;
        }
        let stem = self
            .stemmer
            .filter(|_| word.len() <= STEMMED_BYTES_MAX)
            .and_then(|algorithm| cached_stem(algorithm, &word));
        Some(stem.filter(|stem| !stem.is_empty()).map_or(word, Cow::Owned))
    }
}

/// A word and the result of [`stem`].
#[derive(Clone, Default)]
struct CachedStem {
    algorithm: Option<Algorithm>,
    word: String,
    stem: Option<String>,
}

thread_local! {
    /// The last word with each hash. A few words make up most of any text.
    static STEMS: RefCell<Vec<CachedStem>> = RefCell::new(vec![CachedStem::default(); CACHED_STEMS]);
}

fn cached_stem(algorithm: Algorithm, word: &str) -> Option<String> {
    if word.len() > CACHED_BYTES_MAX {
        return stem(algorithm, word);
    }
    STEMS.with_borrow_mut(|stems| {
        let cached = &mut stems[FxBuildHasher.hash_one(word) as usize % CACHED_STEMS];
        if cached.algorithm != Some(algorithm) || cached.word != word {
            *cached = CachedStem { algorithm: Some(algorithm), word: word.to_owned(), stem: stem(algorithm, word) };
        }
        cached.stem.clone()
    })
}

/// Returns a word's stem, or `None` if it is the word itself. PostgreSQL 15 has a later version of Snowball than the
/// library, which treats the diaeresis differently: Russian ignores it, and French reads it as a consonant.
fn stem(algorithm: Algorithm, word: &str) -> Option<String> {
    let stemmer = Stemmer::create(algorithm);
    match algorithm {
        Algorithm::Russian if word.contains('ё') => Some(stemmer.stem(&word.replace('ё', "е")).into_owned()),
        Algorithm::French if word.contains(['ë', 'ï']) => {
            let marked = word.replace('ë', "He").replace('ï', "Hi");
            // After the marker, these are not verb endings.
            let ending = ["Hi", "Hie", "Hies", "His"].iter().find(|ending| marked.ends_with(**ending));
            let stem =
                ending.map_or_else(|| stemmer.stem(&marked), |own| Cow::from(&marked[..marked.len() - own.len() + 2]));
            Some(stem.replace("He", "ë").replace("Hi", "ï").replace('H', ""))
        }
        Algorithm::Greek => super::greek::stem(&stemmer, word),
        _ => Some(stemmer.stem(word)).filter(|stem| stem != word).map(Cow::into_owned),
    }
}

/// A built-in configuration applied under a database's `LC_CTYPE`.
#[derive(Clone, Copy, Debug)]
pub struct Analyzer {
    /// The configuration.
    pub language: &'static Language,
    /// The character classes.
    pub ctype: Ctype,
}

impl Analyzer {
    /// Returns the bytes of the `tsvector` of several texts. After each text that has a lexeme, `gap` positions are
    /// skipped, so that a phrase cannot span two texts.
    pub fn to_vector<'t>(self, texts: impl IntoIterator<Item = &'t str>, gap: usize) -> Result<Vec<u8>, SqlError> {
        Configuration::built_in(self.language, self.ctype).to_vector(texts, gap)
    }
}
