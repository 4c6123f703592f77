//! NFA simulation of a [program](super::program). It follows all paths in parallel to find where matches end.

use regex_automata::Span;
use regex_automata::util::look::LookMatcher;

use crate::error::SqlError;
use crate::guard;

use super::program::{Program, Step, too_complex};

/// The number of steps that a search may still take.
#[derive(Debug)]
pub(super) struct StepBudget(pub(super) usize);

impl StepBudget {
    /// Consumes steps. Fails with 2201B if the budget is exhausted.
    pub(super) fn spend(&mut self, steps: usize) -> Result<(), SqlError> {
        guard::work(steps * 8);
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
    /// Returns the end positions of all matches that begin at the start of the span, in ascending order.
    pub(super) fn ends(&self, text: &str, span: Span, work: &mut StepBudget) -> Result<Vec<usize>, SqlError> {
        let mut ends = Vec::new();
        self.walk(text, span, Begin::Here, work, |end| {
            ends.push(end);
            false
        })?;
        Ok(ends)
    }

    /// Returns the earliest end of any match that begins at or after `from`.
    pub(super) fn first_end(&self, text: &str, from: usize, work: &mut StepBudget) -> Result<Option<usize>, SqlError> {
        let mut first = None;
        self.walk(text, Span { start: from, end: text.len() }, Begin::Anywhere, work, |end| {
            first = Some(end);
            true
        })?;
        Ok(first)
    }

    /// Calls `visit` with each position where a match ends, until it returns true.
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

    /// Evaluates a lookahead at `at`, or a lookbehind of at most `behind` bytes.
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

/// The set of instructions that are active at one position.
struct StateSet<'a> {
    program: &'a Program,
    text: &'a str,
    /// The instructions that consume a character next.
    open: Vec<usize>,
    /// For each instruction, the generation in which it was last added.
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

    /// Adds an instruction and its epsilon closure.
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
