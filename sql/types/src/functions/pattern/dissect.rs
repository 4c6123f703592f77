//! Where the groups of a match are: a match is divided among the [parts](super::parts) of its pattern.
//!
//! To divide a text between a part and what follows it, an automaton of the latter runs from the end to the start and marks
//! where it may begin; then one of the former runs forwards and stops at the best mark. So the work grows with the text's
//! length, but for repetitions that look far ahead each time.

use regex_automata::Span;
use regex_automata::nfa::thompson::{NFA, State, WhichCaptures};
use regex_automata::util::primitives::StateID;
use regex_automata::util::syntax;

use super::parts::{Part, Preference, Shape, Text};
use super::regex::{COMPILED_BYTES_MAX, Groups};

/// A pattern in the other syntax, and its parts.
#[derive(Debug)]
pub(super) struct Parts {
    pub(super) pattern: String,
    /// Bytes of the pattern that set its options.
    pub(super) options: usize,
    pub(super) top: Part,
}

/// Steps that every match may take, and more for each byte of it.
const WORK: usize = 1_000_000;
const WORK_PER_BYTE: usize = 32;

impl Parts {
    /// The groups of a match, the whole first. `None`: that takes too long.
    pub(super) fn groups(&self, text: &str, whole: Span, count: usize) -> Option<Groups> {
        let mut groups = vec![None; count + 1];
        groups[0] = Some(whole);
        let work = WORK + WORK_PER_BYTE * whole.len();
        let mut search = Search { parts: self, text: text.as_bytes(), groups, work };
        search.part(&self.top, whole)?;
        Some(search.groups)
    }

    /// A part of the pattern, with its options.
    pub(super) fn piece(&self, text: &Text) -> String {
        let (options, part) = (&self.pattern[..self.options], &self.pattern[text.range.clone()]);
        let times = match text.times {
            None => String::new(),
            Some((min, None)) => format!("{{{min},}}"),
            Some((min, Some(max))) => format!("{{{min},{max}}}"),
        };
        format!("{options}(?:{part}){times}")
    }

    /// All of it.
    pub(super) fn whole(&self) -> Text {
        Text { range: self.options..self.pattern.len(), times: None }
    }

    fn automaton(&self, text: &Text, backwards: bool) -> Option<NFA> {
        let config = NFA::config().which_captures(WhichCaptures::None).nfa_size_limit(Some(COMPILED_BYTES_MAX));
        NFA::compiler().syntax(syntax::Config::new()).configure(config.reverse(backwards)).build(&self.piece(text)).ok()
    }
}

/// Places in a text.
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

/// What an automaton does next.
#[derive(Clone, Copy, PartialEq)]
enum Next {
    Go,
    /// It also starts here.
    Start,
    Stop,
}

struct Search<'a> {
    parts: &'a Parts,
    text: &'a [u8],
    groups: Groups,
    /// Steps that are left.
    work: usize,
}

impl Search<'_> {
    /// Finds the groups of a part whose match is known.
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
                    self.run(automaton, rest, None, |at, matches| {
                        if matches {
                            starts.add(at);
                        }
                        Next::Go
                    })?;
                    self.end(part, rest, |at| starts.has(at))??
                }
            };
            self.part(part, Span { start: from, end })?;
            from = end;
        }
        Some(())
    }

    /// Repetitions that match nothing count only where there is nothing to match. The groups are those of the last one.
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
        // From where so many repetitions reach the end: none, one, two, ...
        let mut starts = vec![PositionSet::within(span)];
        starts[0].add(span.end);
        if max != Some(1) {
            let automaton = inside.starts.get_or_init(|| self.parts.automaton(&inside.text, true)).as_ref()?;
            for _ in 1..max.unwrap_or(2) {
                self.work = self.work.checked_sub(span.len())?;
                let mut more = PositionSet::within(span);
                let from = max.and(starts.last());
                self.run(automaton, span, from, |at, matches| {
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

    /// The end that a part prefers of those that are allowed.
    fn end(&mut self, part: &Part, span: Span, allowed: impl Fn(usize) -> bool) -> Option<Option<usize>> {
        let automaton = part.ends.get_or_init(|| self.parts.automaton(&part.text, false)).as_ref()?;
        let (mut end, short) = (None, part.traits.preference == Preference::Short);
        self.run(automaton, span, None, |at, matches| {
            if !matches || !allowed(at) {
                return Next::Go;
            }
            end = Some(at);
            if short { Next::Stop } else { Next::Go }
        })?;
        Some(end)
    }

    /// Moves an automaton over the span, one that was built backwards from its end. `visit` hears whether it matches at a place. It
    /// starts at the first one and at those of `also`.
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

/// The states that an automaton is in at one place.
struct States<'a> {
    automaton: &'a NFA,
    text: &'a [u8],
    /// Those that wait for a character.
    list: Vec<StateID>,
    /// For each state the number of the last clearing after which it was met.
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

    /// A state, and those that it leads to without a character.
    fn add(&mut self, state: StateID, at: usize) {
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
                    // Automata that run backwards have their conditions turned round.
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
