//! Capture group assignment: divides a match among the [parts](super::parts) of its pattern.
//!
//! To divide text between a part and the parts after it, a reverse automaton for the latter marks every position where
//! they can start. A forward automaton for the part then stops at the preferred mark. The work is linear in the length
//! of the text, except for repetitions that scan far ahead in each iteration.

use crate::guard;
use regex_automata::Span;
use regex_automata::nfa::thompson::{NFA, State, WhichCaptures};
use regex_automata::util::primitives::StateID;
use regex_automata::util::syntax;

use super::dfa::Dfa;
use super::parts::{Part, Preference, Shape, Text};
use super::regex::{COMPILED_BYTES_MAX, Groups};

/// A pattern in `regex-syntax` form, with its tree of parts.
#[derive(Debug)]
pub(super) struct Parts {
    pub(super) pattern: String,
    /// The length in bytes of the option prefix of `pattern`.
    pub(super) options: usize,
    pub(super) top: Part,
}

/// The compiled form of a range of the pattern.
#[derive(Debug)]
pub(super) struct Automaton {
    nfa: NFA,
    pub(super) dfa: Option<Box<Dfa>>,
}

/// The base step limit per match. `WORK_PER_BYTE` is added for each byte of the match.
const WORK: usize = 1_000_000;
const WORK_PER_BYTE: usize = 32;

impl Parts {
    /// Returns the groups of a match, starting with the whole match, or `None` if the step limit is exceeded.
    pub(super) fn groups(&self, text: &str, whole: Span, count: usize) -> Option<Groups> {
        let mut groups = vec![None; count + 1];
        groups[0] = Some(whole);
        let work = WORK + WORK_PER_BYTE * whole.len();
        let mut search = Search { parts: self, text: text.as_bytes(), groups, work };
        search.part(&self.top, whole)?;
        Some(search.groups)
    }

    /// Returns a standalone pattern for one part, including the option prefix.
    pub(super) fn piece(&self, text: &Text) -> String {
        let (options, part) = (&self.pattern[..self.options], &self.pattern[text.range.clone()]);
        let times = match text.times {
            None => String::new(),
            Some((min, None)) => format!("{{{min},}}"),
            Some((min, Some(max))) => format!("{{{min},{max}}}"),
        };
        format!("{options}(?:{part}){times}")
    }

    /// Returns the range of the whole pattern.
    pub(super) fn whole(&self) -> Text {
        Text { range: self.options..self.pattern.len(), times: None }
    }

    pub(super) fn automaton(&self, text: &Text, backwards: bool) -> Option<Automaton> {
        guard::work(10_000 + text.range.len() * 100);
        let config = NFA::config().which_captures(WhichCaptures::None).nfa_size_limit(Some(COMPILED_BYTES_MAX));
        let nfa = NFA::compiler()
            .syntax(syntax::Config::new())
            .configure(config.reverse(backwards))
            .build(&self.piece(text))
            .ok()?;
        Some(Automaton { dfa: Dfa::new(&nfa).map(Box::new), nfa })
    }
}

/// A bitmap of positions in a text.
struct PositionSet {
    first: usize,
    bits: Vec<u64>,
}

impl PositionSet {
    fn within(span: Span) -> Self {
        Self { first: span.start, bits: vec![0; span.len() / 64 + 1] }
    }

    fn add(&mut self, at: usize) {
        let at = at - self.first;
        self.bits[at / 64] |= 1 << (at % 64);
    }

    fn has(&self, at: usize) -> bool {
        let at = at - self.first;
        self.bits[at / 64] >> (at % 64) & 1 == 1
    }
}

/// The action after visiting a position.
#[derive(Clone, Copy, PartialEq)]
enum Next {
    Go,
    /// Continue, and also start a new match at this position.
    Start,
    Stop,
}

struct Search<'a> {
    parts: &'a Parts,
    text: &'a [u8],
    groups: Groups,
    /// The remaining step budget.
    work: usize,
}

impl Search<'_> {
    /// Assigns the groups of a part that is known to match `span`.
    fn part(&mut self, part: &Part, span: Span) -> Option<()> {
        if !part.traits.captures {
            return Some(());
        }
        match &part.shape {
            Shape::Plain => Some(()),
            Shape::Group(number, inside) => {
                self.part(inside, span)?;
                self.groups[*number] = Some(span);
                Some(())
            }
            Shape::Sequence(parts) => self.sequence(parts, span),
            Shape::Alternation(branches) => {
                for branch in branches {
                    if self.end(branch, span, |at| at == span.end)?.is_some() {
                        return self.part(branch, span);
                    }
                }
                None
            }
            Shape::Repeated(inside, _, max) => self.repeated(inside, *max, span),
            Shape::BackReference(..) => None,
        }
    }

    fn sequence(&mut self, parts: &[Part], span: Span) -> Option<()> {
        let last = parts.iter().rposition(|part| part.traits.captures)?;
        let mut from = span.start;
        for (at, part) in parts.iter().enumerate().take(last + 1) {
            let rest = Span { start: from, end: span.end };
            let end = match &parts[at + 1..] {
                [] => span.end,
                [next, ..] => {
                    let following = next.text.range.start..parts[parts.len() - 1].text.range.end;
                    let following = Text { range: following, times: None };
                    let automaton = part.starts.get_or_init(|| self.parts.automaton(&following, true)).as_ref()?;
                    let mut starts = PositionSet::within(rest);
                    self.ends(automaton, rest, |at| {
                        starts.add(at);
                        true
                    })?;
                    self.end(part, rest, |at| starts.has(at))??
                }
            };
            self.part(part, Span { start: from, end })?;
            from = end;
        }
        Some(())
    }

    /// Assigns the groups of a repetition from its last iteration. An empty iteration is used only if the span is
    /// empty.
    fn repeated(&mut self, inside: &Part, max: Option<u32>, span: Span) -> Option<()> {
        if span.is_empty() {
            if inside.traits.preference == Preference::Short {
                return Some(());
            }
            return match self.end(inside, span, |_| true)? {
                Some(_) => self.part(inside, span),
                None => Some(()),
            };
        }
        // `starts[n]` holds the positions from which at most n iterations reach the end.
        let mut starts = vec![PositionSet::within(span)];
        starts[0].add(span.end);
        if max != Some(1) {
            let automaton = inside.starts.get_or_init(|| self.parts.automaton(&inside.text, true)).as_ref()?;
            for _ in 1..max.unwrap_or(2) {
                self.work = self.work.checked_sub(span.len())?;
                let mut more = PositionSet::within(span);
                let from = max.and(starts.last());
                self.run(&automaton.nfa, span, from, |at, matches| {
                    if matches || from.is_some_and(|from| from.has(at)) {
                        more.add(at);
                    }
                    if matches && max.is_none() { Next::Start } else { Next::Go }
                })?;
                more.add(span.end);
                starts.push(more);
            }
        }
        let mut rest = span;
        loop {
            let left = if max.is_none() { starts.last()? } else { &starts.pop()? };
            let start = rest.start;
            let end = self.end(inside, rest, |at| at > start && left.has(at))??;
            if end == span.end {
                return self.part(inside, Span { start, end });
            }
            rest.start = end;
        }
    }

    /// Returns the part's preferred end position among those that `allowed` accepts.
    fn end(&mut self, part: &Part, span: Span, allowed: impl Fn(usize) -> bool) -> Option<Option<usize>> {
        let automaton = part.ends.get_or_init(|| self.parts.automaton(&part.text, false)).as_ref()?;
        let (mut end, short) = (None, part.traits.preference == Preference::Short);
        self.ends(automaton, span, |at| {
            if allowed(at) {
                end = Some(at);
            }
            !short || end.is_none()
        })?;
        Some(end)
    }

    /// Calls `found` with each position at which a match from the start of the span ends, until it returns `false`.
    fn ends(&mut self, automaton: &Automaton, span: Span, mut found: impl FnMut(usize) -> bool) -> Option<()> {
        let Some(dfa) = &automaton.dfa else {
            let visit = |at, matches: bool| if matches && !found(at) { Next::Stop } else { Next::Go };
            return self.run(&automaton.nfa, span, None, visit);
        };
        self.work = self.work.checked_sub(dfa.ends(self.text, span, found)?)?;
        Some(())
    }

    /// Runs an automaton over the span, from the end if it is a reverse automaton. Calls `visit` with each position and
    /// whether a match ends there. Matches start at the first position and at those in `also`.
    fn run(
        &mut self,
        automaton: &NFA,
        span: Span,
        also: Option<&PositionSet>,
        mut visit: impl FnMut(usize, bool) -> Next,
    ) -> Option<()> {
        let backwards = automaton.is_reverse();
        let (mut at, last) = if backwards { (span.end, span.start) } else { (span.start, span.end) };
        let mut now = States::new(automaton, self.text);
        let mut then = States::new(automaton, self.text);
        now.add(automaton.start_anchored(), at);
        loop {
            let next = visit(at, now.matches);
            if next == Next::Start || also.is_some_and(|also| also.has(at)) {
                now.add(automaton.start_anchored(), at);
            }
            if next == Next::Stop || at == last || now.list.is_empty() && also.is_none() {
                return Some(());
            }
            self.work = self.work.checked_sub(now.list.len() + 1)?;
            let byte = if backwards { self.text[at - 1] } else { self.text[at] };
            at = if backwards { at - 1 } else { at + 1 };
            then.clear();
            for state in &now.list {
                let to = match automaton.state(*state) {
                    State::ByteRange { trans } => trans.matches_byte(byte).then_some(trans.next),
                    State::Sparse(transitions) => transitions.matches_byte(byte),
                    State::Dense(transitions) => transitions.matches_byte(byte),
                    _ => None,
                };
                if let Some(to) = to {
                    then.add(to, at);
                }
            }
            std::mem::swap(&mut now, &mut then);
        }
    }
}

/// The set of NFA states that are active at one position.
struct States<'a> {
    automaton: &'a NFA,
    text: &'a [u8],
    /// The states that consume a byte next.
    list: Vec<StateID>,
    /// For each state, the generation in which it was last added.
    met: Vec<u32>,
    generation: u32,
    matches: bool,
    open: Vec<StateID>,
}

impl<'a> States<'a> {
    fn new(automaton: &'a NFA, text: &'a [u8]) -> Self {
        let met = vec![0; automaton.states().len()];
        Self { automaton, text, list: Vec::new(), met, generation: 1, matches: false, open: Vec::new() }
    }

    fn clear(&mut self) {
        self.list.clear();
        self.generation += 1;
        self.matches = false;
    }

    /// Adds a state and its epsilon closure.
    fn add(&mut self, state: StateID, at: usize) {
        guard::work(8);
        self.open.push(state);
        while let Some(state) = self.open.pop() {
            let met = &mut self.met[state.as_usize()];
            if *met == self.generation {
                continue;
            }
            *met = self.generation;
            match self.automaton.state(state) {
                State::ByteRange { .. } | State::Sparse(_) | State::Dense(_) => self.list.push(state),
                State::Look { look, next } => {
                    // A reverse automaton stores its assertions reversed.
                    let look = if self.automaton.is_reverse() { look.reversed() } else { *look };
                    if self.automaton.look_matcher().matches(look, self.text, at) {
                        self.open.push(*next);
                    }
                }
                State::Union { alternates } => self.open.extend(alternates.iter()),
                State::BinaryUnion { alt1, alt2 } => self.open.extend([*alt1, *alt2]),
                State::Capture { next, .. } => self.open.push(*next),
                State::Match { .. } => self.matches = true,
                State::Fail => {}
            }
        }
    }
}
