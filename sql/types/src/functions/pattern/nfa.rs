//! Where the matches of a [program](super::program) end: all ways at once, character by character.

use regex_automata::Span;
use regex_automata::util::look::LookMatcher;

use crate::error::SqlError;

use super::program::{Program, Step, too_complex};

/// Steps that a search has left.
#[derive(Debug)]
pub(super) struct StepBudget(pub(super) usize);

impl StepBudget {
    /// 2201B where they have run out.
    pub(super) fn spend(&mut self, steps: usize) -> Result<(), SqlError> {
        self.0 = self.0.checked_sub(steps).ok_or_else(too_complex)?;
        Ok(())
    }
}

/// Where matches may begin.
#[derive(Clone, Copy, PartialEq)]
enum Begin {
    Here,
    Anywhere,
}

impl Program {
    /// The ends of all matches that begin where the span does, in order.
    pub(super) fn ends(&self, text: &str, span: Span, work: &mut StepBudget) -> Result<Vec<usize>, SqlError> {
        let mut ends = Vec::new();
        self.walk(text, span, Begin::Here, work, |end| {
            ends.push(end);
            false
        })?;
        Ok(ends)
    }

    /// The nearest end of a match that begins at `from` or behind it.
    pub(super) fn first_end(&self, text: &str, from: usize, work: &mut StepBudget) -> Result<Option<usize>, SqlError> {
        let mut first = None;
        self.walk(text, Span { start: from, end: text.len() }, Begin::Anywhere, work, |end| {
            first = Some(end);
            true
        })?;
        Ok(first)
    }

    /// `visit` hears where matches end, and says whether that is enough.
    fn walk(
        &self,
        text: &str,
        span: Span,
        begin: Begin,
        work: &mut StepBudget,
        mut visit: impl FnMut(usize) -> bool,
    ) -> Result<(), SqlError> {
        let (mut now, mut then) = (StateSet::new(self, text), StateSet::new(self, text));
        work.spend(self.steps.len() / 8)?;
        now.add(0, span.start, work)?;
        let mut at = span.start;
        loop {
            if now.matches && visit(at) || at == span.end || now.open.is_empty() && begin == Begin::Here {
                return Ok(());
            }
            work.spend(1 + now.open.len())?;
            let Some(next) = text[at..].chars().next() else { return Ok(()) };
            at += next.len_utf8();
            then.clear();
            for step in &now.open {
                let goes_on = match &self.steps[*step] {
                    Step::Char(wanted) => next == *wanted,
                    Step::Class(ranges) => is_among(ranges, next),
                    _ => false,
                };
                if goes_on {
                    then.add(step + 1, at, work)?;
                }
            }
            if begin == Begin::Anywhere {
                then.add(0, at, work)?;
            }
            std::mem::swap(&mut now, &mut then);
        }
    }

    /// Does it match from here on, or from somewhere up to here?
    fn is_around(&self, text: &str, at: usize, behind: Option<usize>, work: &mut StepBudget) -> Result<bool, SqlError> {
        let mut found = false;
        match behind {
            None => self.walk(text, Span { start: at, end: text.len() }, Begin::Here, work, |_| {
                found = true;
                true
            })?,
            Some(reach) => {
                let start = text.floor_char_boundary(at.saturating_sub(reach));
                self.walk(text, Span { start, end: at }, Begin::Anywhere, work, |end| {
                    found = end == at;
                    found
                })?;
            }
        }
        Ok(found)
    }
}

/// The steps that a walk has come to at one place.
struct StateSet<'a> {
    program: &'a Program,
    text: &'a str,
    /// Those that wait for a character.
    open: Vec<usize>,
    /// For each step the number of the last clearing after which it was met.
    met: Vec<u32>,
    generation: u32,
    matches: bool,
    ahead: Vec<usize>,
}

impl<'a> StateSet<'a> {
    fn new(program: &'a Program, text: &'a str) -> Self {
        let met = vec![0; program.steps.len()];
        Self { program, text, open: Vec::new(), met, generation: 1, matches: false, ahead: Vec::new() }
    }

    fn clear(&mut self) {
        self.open.clear();
        self.generation += 1;
        self.matches = false;
    }

    /// A step, and those that it leads to without a character.
    fn add(&mut self, step: usize, at: usize, work: &mut StepBudget) -> Result<(), SqlError> {
        self.ahead.push(step);
        while let Some(step) = self.ahead.pop() {
            if std::mem::replace(&mut self.met[step], self.generation) == self.generation {
                continue;
            }
            match &self.program.steps[step] {
                Step::Char(_) | Step::Class(_) => self.open.push(step),
                Step::Look(look) => {
                    if LookMatcher::new().matches(*look, self.text.as_bytes(), at) {
                        self.ahead.push(step + 1);
                    }
                }
                Step::Lookaround { behind, negated, reach, inner } => {
                    let behind = behind.then_some(reach.unwrap_or(usize::MAX));
                    if inner.is_around(self.text, at, behind, work)? != *negated {
                        self.ahead.push(step + 1);
                    }
                }
                Step::Fork(first, second) => self.ahead.extend([*second, *first]),
                Step::Jump(to) => self.ahead.push(*to),
                Step::Match => self.matches = true,
            }
        }
        Ok(())
    }
}

fn is_among(ranges: &[(char, char)], c: char) -> bool {
    let after = ranges.partition_point(|(first, _)| *first <= c);
    after > 0 && c <= ranges[after - 1].1
}
