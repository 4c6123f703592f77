//! Compiled regular expressions. As in POSIX, and unlike in Perl, the match is the leftmost longest one (or the
//! leftmost shortest for a non-greedy pattern), regardless of the order of alternatives: `substring('foobar' from
//! 'foo|foobar')` is `foobar`.
//!
//! The meta engine of `regex-automata` quickly finds where a match starts. A Pike VM then explores all matches from
//! that start to find the preferred end and the groups. If there are no groups, or PostgreSQL might assign them
//! differently, a [lazy DFA](super::dfa) finds the end and [`dissect`](super::dissect) the groups. Patterns with
//! back-references or lookaround use [`backtrack`](super::backtrack).

use std::cell::{OnceCell, RefCell};
use std::rc::Rc;

use regex_automata::nfa::thompson::pikevm::{self, PikeVM};
use regex_automata::util::syntax;
use regex_automata::{Anchored, Input, MatchKind, Span, meta};

use crate::error::SqlError;
use crate::guard;
use crate::kernel::EvalContext;

use super::backtrack::Backtracker;
use super::dfa::{Dfa, search_interruptibly};
use super::dissect::{Automaton, Parts};
use super::translate::{Flags, Translated, invalid, translate};

/// The text of a regular expression, and the `LC_CTYPE` that applies to it.
#[derive(Clone, Copy)]
pub(super) struct Pattern<'a> {
    text: &'a str,
    ascii: bool,
}

impl<'a> Pattern<'a> {
    /// Creates a pattern that follows the database's `LC_CTYPE`.
    pub(super) fn new(context: &EvalContext<'_>, text: &'a str) -> Self {
        Self::with_ctype(text, context.settings.ascii_ctype)
    }

    /// Creates a pattern in which only ASCII characters have a case or a class if `ascii` is set.
    pub(super) fn with_ctype(text: &'a str, ascii: bool) -> Self {
        Self { text, ascii }
    }
}

/// A compiled pattern.
pub(super) struct Regex {
    matcher: Matcher,
    groups: usize,
    prefers_short: bool,
}

enum Matcher {
    Automata(Box<Automata>),
    Backtracking(Box<Backtracker>),
}

struct Automata {
    search: meta::Regex,
    exact: PikeVM,
    cache: RefCell<pikevm::Cache>,
    parts: Parts,
    /// Whether the groups must be assigned by dissection.
    is_divided: bool,
    /// Finds the end of a match whose groups `exact` need not capture.
    whole: OnceCell<Option<Automaton>>,
    /// Built for the first search that may take long.
    interruptible: OnceCell<Option<Dfa>>,
}

/// The groups of one match, starting with the whole match. A group that did not participate is `None`.
pub(super) type Groups = Vec<Option<Span>>;

/// The number of compiled patterns cached per thread.
const CACHED_MAX: usize = 32;

/// No role is charged for the cache, so it shrinks to this many patterns when it receives a large one.
const LARGE_CACHED_MAX: usize = 4;
const LARGE_PATTERN_BYTES: usize = 4 << 20;
/// Size limit in bytes for a compiled pattern.
pub(super) const COMPILED_BYTES_MAX: usize = 10 << 20;

/// The estimated memory of the library's syntax trees for each byte of a pattern.
const SYNTAX_BYTES_PER_BYTE: usize = 200;

/// The product of a text's length and a pattern's states above which a search needs checkpoints.
const UNCHECKED_STEPS_MAX: usize = 1 << 24;

thread_local! {
    static CACHE: RefCell<Vec<(String, Flags, Rc<Regex>)>> = const { RefCell::new(Vec::new()) };
}

/// Compiles a pattern, or returns it from the thread's LRU cache. Fails with 2201B for an invalid pattern.
pub(super) fn compiled(pattern: Pattern<'_>, flags: Flags) -> Result<Rc<Regex>, SqlError> {
    let (pattern, flags) = (pattern.text, Flags { ascii: pattern.ascii, ..flags });
    CACHE.with_borrow_mut(|cache| {
        if let Some(at) = cache.iter().position(|(text, with, _)| *with == flags && text == pattern) {
            cache[..=at].rotate_right(1);
            return Ok(cache[0].2.clone());
        }
        let before = guard::HeapMark::now();
        let regex = Rc::new(Regex::new(pattern, flags)?);
        cache.truncate(if before.growth() > LARGE_PATTERN_BYTES { LARGE_CACHED_MAX } else { CACHED_MAX } - 1);
        cache.insert(0, (pattern.to_owned(), flags, regex.clone()));
        Ok(regex)
    })
}

impl Regex {
    fn new(pattern: &str, flags: Flags) -> Result<Self, SqlError> {
        let translated = translate(pattern, flags)?;
        let (groups, prefers_short) = (translated.groups.len(), translated.prefers_short);
        let matcher = match translated.is_regular() {
            true => Matcher::Automata(Box::new(Automata::new(translated)?)),
            false => Matcher::Backtracking(Box::new(Backtracker::new(translated)?)),
        };
        Ok(Self { matcher, groups, prefers_short })
    }

    /// Returns whether the pattern matches anywhere in the text.
    pub(super) fn is_match(&self, text: &str) -> Result<bool, SqlError> {
        match &self.matcher {
            Matcher::Automata(automata) => {
                Ok(automata.search_if_long(text, 0).unwrap_or_else(|| automata.search.is_match(text)))
            }
            Matcher::Backtracking(pattern) => pattern.is_match(text),
        }
    }

    /// Returns the number of capture groups.
    pub(super) fn group_count(&self) -> usize {
        self.groups
    }

    /// Returns the first match at or after byte `from`.
    pub(super) fn find(&self, text: &str, from: usize) -> Result<Option<Groups>, SqlError> {
        match &self.matcher {
            Matcher::Automata(automata) => Ok(automata.find(text, from, self.prefers_short)),
            Matcher::Backtracking(pattern) => pattern.find(text, from),
        }
    }
}

impl Automata {
    fn new(translated: Translated) -> Result<Self, SqlError> {
        let pattern = &translated.parts.pattern;
        guard::reserve(pattern.len() * SYNTAX_BYTES_PER_BYTE);
        let too_complex = |_| invalid("regular expression is too complex");
        let search = meta::Regex::builder()
            .configure(meta::Config::new().nfa_size_limit(Some(COMPILED_BYTES_MAX)))
            .build(pattern)
            .map_err(|_| invalid("regular expression is too complex"))?;
        let exact = PikeVM::builder()
            .syntax(syntax::Config::new())
            .thompson(pikevm_nfa_config())
            .configure(PikeVM::config().match_kind(MatchKind::All))
            .build(pattern)
            .map_err(too_complex)?;
        // Each of the two state sets has every capture slot for every state.
        guard::reserve(exact.get_nfa().states().len() * exact.get_nfa().group_info().slot_len() * 16);
        let cache = RefCell::new(exact.create_cache());
        let is_divided = translated.is_divided;
        Ok(Self {
            search,
            exact,
            cache,
            parts: translated.parts,
            is_divided,
            whole: OnceCell::new(),
            interruptible: OnceCell::new(),
        })
    }

    /// Returns whether the pattern matches, if the library's search could take too long to find that out.
    fn search_if_long(&self, text: &str, from: usize) -> Option<bool> {
        let nfa = self.exact.get_nfa();
        if (text.len() - from) * nfa.states().len() < UNCHECKED_STEPS_MAX {
            return None;
        }
        search_interruptibly(self.interruptible.get_or_init(|| Dfa::for_search(nfa)).as_ref()?, text, from)
    }

    /// Extends or shortens a match to the preferred end. Returns `None` if the pattern has no DFA.
    fn preferred(&self, text: &str, first: Span, short: bool) -> Option<Span> {
        if first.end == text.len() && !short {
            return Some(first);
        }
        let whole = self.whole.get_or_init(|| self.parts.automaton(&self.parts.whole(), false)).as_ref()?;
        let mut end = None;
        whole.dfa.as_ref()?.ends(text.as_bytes(), Span { start: first.start, end: text.len() }, |at| {
            end = Some(at);
            !short
        })?;
        Some(Span { start: first.start, end: end? })
    }

    fn find(&self, text: &str, from: usize, short: bool) -> Option<Groups> {
        guard::work(200);
        if self.search_if_long(text, from) == Some(false) {
            return None;
        }
        let first = self.search.find(Input::new(text).span(from..text.len()))?;
        let count = self.search.captures_len() - 1;
        guard::work(first.len() * (1 + count) * 8);
        let is_captured = count > 0 && !self.is_divided;
        let preferred = if is_captured { None } else { self.preferred(text, first.span(), short) };
        if let Some(groups) = preferred.and_then(|whole| self.parts.groups(text, whole, count)) {
            return Some(groups);
        }
        let input = Input::new(text).span(first.start()..text.len()).anchored(Anchored::Yes).earliest(short);
        // A match that reaches the end of the text is already the longest.
        let groups = if first.end() == text.len() && !short {
            let mut groups = self.search.create_captures();
            self.search.search_captures(&input, &mut groups);
            groups
        } else {
            let mut groups = self.exact.create_captures();
            self.exact.captures(&mut self.cache.borrow_mut(), input, &mut groups);
            groups
        };
        let whole = groups.get_match()?.span();
        let dissected =
            (self.is_divided && preferred.is_none()).then(|| self.parts.groups(text, whole, count)).flatten();
        // If dissection exceeds its step limit, fall back to the automaton's captures.
        Some(dissected.unwrap_or_else(|| (0..groups.group_len()).map(|group| groups.get_group(group)).collect()))
    }
}

fn pikevm_nfa_config() -> regex_automata::nfa::thompson::Config {
    regex_automata::nfa::thompson::Config::new().nfa_size_limit(Some(COMPILED_BYTES_MAX))
}
