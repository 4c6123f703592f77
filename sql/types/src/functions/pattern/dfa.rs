//! A lazy DFA that reports every position at which an anchored match ends. It does the work of an NFA simulation with
//! one table lookup per byte.

use crate::guard;

use std::cell::RefCell;

use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson::NFA;
use regex_automata::{Anchored, Input, MatchKind, Span};

/// Size limit in bytes for the states of one DFA. A full cache is cleared.
const CACHE_BYTES_MAX: usize = 128 << 10;

#[derive(Debug)]
pub(super) struct Dfa {
    dfa: DFA,
    cache: RefCell<Cache>,
}

impl Dfa {
    /// Builds the DFA for [`search_interruptibly`], however large the pattern is.
    pub(super) fn for_search(nfa: &NFA) -> Option<Self> {
        let config = DFA::config().skip_cache_capacity_check(true).unicode_word_boundary(true);
        let dfa = DFA::builder().configure(config).build_from_nfa(nfa.clone()).ok()?;
        Some(Self { cache: RefCell::new(dfa.create_cache()), dfa })
    }

    /// Returns `None` if the NFA is too large for the cache or has Unicode word boundaries.
    pub(super) fn new(nfa: &NFA) -> Option<Self> {
        let config = DFA::config().match_kind(MatchKind::All).cache_capacity(CACHE_BYTES_MAX);
        let dfa = DFA::builder().configure(config).build_from_nfa(nfa.clone()).ok()?;
        Some(Self { cache: RefCell::new(dfa.create_cache()), dfa })
    }

    /// Runs over the span, from its end if the NFA is a reverse one. Calls `found` with each position at which a match
    /// ends, until it returns `false`. Returns the number of bytes read.
    pub(super) fn ends(&self, text: &[u8], span: Span, mut found: impl FnMut(usize) -> bool) -> Option<usize> {
        let (dfa, cache) = (&self.dfa, &mut *self.cache.borrow_mut());
        let input = Input::new(text).span(span).anchored(Anchored::Yes);
        let backwards = dfa.get_nfa().is_reverse();
        let start =
            if backwards { dfa.start_state_reverse(cache, &input) } else { dfa.start_state_forward(cache, &input) };
        let mut state = start.ok()?;
        for read in 0..=span.len() {
            if read % 256 == 255 {
                guard::work(2048);
            }
            let at = if backwards { span.end - read } else { span.start + read };
            // The DFA reports a match one byte late, after it has seen the context of its assertions.
            let next = if backwards { text[..at].last() } else { text.get(at) };
            state = match next {
                Some(byte) => dfa.next_state(cache, state, *byte),
                None => dfa.next_eoi_state(cache, state),
            }
            .ok()?;
            if state.is_dead() || state.is_match() && !found(at) {
                return Some(read);
            }
        }
        Some(span.len())
    }
}

/// Searches a text from byte `from` with checkpoints, which the library's own search lacks. Returns whether the
/// pattern matches, or `None` if it has no DFA.
pub(super) fn search_interruptibly(dfa: &Dfa, text: &str, from: usize) -> Option<bool> {
    let (dfa, cache) = (&dfa.dfa, &mut *dfa.cache.borrow_mut());
    let mut state = dfa.start_state_forward(cache, &Input::new(text).span(from..text.len())).ok()?;
    for chunk in text.as_bytes()[from..].chunks(64) {
        let before = cache.memory_usage();
        for byte in chunk {
            state = dfa.next_state(cache, state, *byte).ok().filter(|state| !state.is_quit())?;
            if state.is_match() || state.is_dead() {
                return Some(state.is_match());
            }
        }
        // Building a state takes time in proportion to its size.
        guard::work(256 + 16 * cache.memory_usage().abs_diff(before));
    }
    Some(dfa.next_eoi_state(cache, state).ok()?.is_match())
}
