//! Compiles patterns with back-references or lookaround into programs for [`nfa`](super::nfa). A program treats a
//! back-reference as anything that its group could match; [`backtrack`](super::backtrack) verifies the captured text.

use regex_automata::util::look::Look;
use regex_syntax::hir::{self, Hir, HirKind};

use crate::error::SqlError;

use super::parts::Text;
use super::translate::{Parenthesis, Translated, invalid};

/// An NFA instruction. Jump targets are indexes into [`Program::steps`].
#[derive(Debug)]
pub(super) enum Step {
    Char(char),
    /// Matches one character in these sorted ranges.
    Class(Box<[(char, char)]>),
    Look(Look),
    /// A lookahead or lookbehind assertion, possibly negated.
    Lookaround {
        behind: bool,
        negated: bool,
        /// The maximum length in bytes of a match of `inner`.
        reach: Option<usize>,
        inner: Program,
    },
    Fork(usize, usize),
    Jump(usize),
    Match,
}

/// A compiled pattern or part of a pattern.
#[derive(Debug)]
pub(super) struct Program {
    pub(super) steps: Vec<Step>,
}

/// Maximum number of instructions in a program.
const STEPS_MAX: usize = 50_000;

impl Program {
    /// Compiles the part of the pattern at `text`.
    pub(super) fn new(pattern: &Translated, text: &Text) -> Result<Self, SqlError> {
        let mut compiler = Compiler { pattern, steps: Vec::new(), first: 0, unconditional: false };
        compiler.text(text)?;
        compiler.steps.push(Step::Match);
        Ok(Self { steps: compiler.steps })
    }
}

pub(super) fn too_complex() -> SqlError {
    invalid("regular expression is too complex")
}

struct Compiler<'a> {
    pattern: &'a Translated,
    steps: Vec<Step>,
    /// The number of capturing parentheses before the part being compiled.
    first: usize,
    /// Whether to omit assertions.
    unconditional: bool,
}

impl Compiler<'_> {
    fn text(&mut self, text: &Text) -> Result<(), SqlError> {
        let parsed = regex_automata::util::syntax::parse(&self.pattern.parts.piece(text)).map_err(|_| too_complex())?;
        self.first = self.pattern.parentheses.partition_point(|(start, _)| *start < text.range.start);
        self.add(&parsed)
    }

    fn add(&mut self, pattern: &Hir) -> Result<(), SqlError> {
        if self.steps.len() > STEPS_MAX {
            return Err(too_complex());
        }
        match pattern.kind() {
            HirKind::Empty => {}
            HirKind::Literal(hir::Literal(bytes)) => {
                let text = std::str::from_utf8(bytes).map_err(|_| too_complex())?;
                self.steps.extend(text.chars().map(Step::Char));
            }
            HirKind::Class(hir::Class::Unicode(class)) => {
                self.steps.push(Step::Class(class.iter().map(|range| (range.start(), range.end())).collect()));
            }
            // Patterns are always in Unicode mode, so a byte class can only be the empty class.
            HirKind::Class(hir::Class::Bytes(_)) => self.steps.push(Step::Class(Box::default())),
            HirKind::Look(_) if self.unconditional => {}
            HirKind::Look(look) => self.steps.push(Step::Look(self::look(*look).ok_or_else(too_complex)?)),
            HirKind::Capture(capture) => self.parenthesis(capture)?,
            HirKind::Repetition(repetition) => self.repetition(repetition)?,
            HirKind::Concat(parts) => parts.iter().try_for_each(|part| self.add(part))?,
            HirKind::Alternation(branches) => self.alternation(branches)?,
        }
        Ok(())
    }

    fn parenthesis(&mut self, capture: &hir::Capture) -> Result<(), SqlError> {
        match self.pattern.parentheses[self.first + capture.index as usize - 1].1 {
            Parenthesis::Group => self.add(&capture.sub),
            Parenthesis::BackReference(number) => self.back(number),
            Parenthesis::Lookaround { .. } if self.unconditional => Ok(()),
            Parenthesis::Lookaround { behind, negated } => {
                let mut inner = Compiler { steps: Vec::new(), ..*self };
                inner.add(&capture.sub)?;
                inner.steps.push(Step::Match);
                let (inner, reach) = (Program { steps: inner.steps }, capture.sub.properties().maximum_len());
                self.steps.push(Step::Lookaround { behind, negated, reach, inner });
                Ok(())
            }
        }
    }

    /// Compiles a back-reference as a copy of its group. The group's assertions are omitted, because they applied at
    /// its original position.
    fn back(&mut self, group: usize) -> Result<(), SqlError> {
        let outside = (self.first, self.unconditional);
        self.unconditional = true;
        if let Some(range) = self.pattern.groups[group - 1].clone() {
            self.text(&Text { range, times: None })?;
        }
        (self.first, self.unconditional) = outside;
        Ok(())
    }

    fn alternation(&mut self, branches: &[Hir]) -> Result<(), SqlError> {
        let mut ends = Vec::new();
        for (number, branch) in branches.iter().enumerate() {
            let fork = (number + 1 < branches.len()).then(|| self.fork());
            self.add(branch)?;
            if let Some(fork) = fork {
                ends.push(self.steps.len());
                self.steps.push(Step::Jump(0));
                self.steps[fork] = Step::Fork(fork + 1, self.steps.len());
            }
        }
        let end = self.steps.len();
        ends.into_iter().for_each(|at| self.steps[at] = Step::Jump(end));
        Ok(())
    }

    fn repetition(&mut self, repetition: &hir::Repetition) -> Result<(), SqlError> {
        for _ in 0..repetition.min {
            self.add(&repetition.sub)?;
        }
        let mut forks = Vec::new();
        match repetition.max {
            None => {
                let fork = self.fork();
                self.add(&repetition.sub)?;
                self.steps.push(Step::Jump(fork));
                forks.push(fork);
            }
            Some(max) => {
                for _ in repetition.min..max {
                    forks.push(self.fork());
                    self.add(&repetition.sub)?;
                }
            }
        }
        let end = self.steps.len();
        forks.into_iter().for_each(|fork| self.steps[fork] = Step::Fork(fork + 1, end));
        Ok(())
    }

    /// Appends a fork whose targets the caller fills in later, and returns its index.
    fn fork(&mut self) -> usize {
        self.steps.push(Step::Fork(0, 0));
        self.steps.len() - 1
    }
}

/// Converts an assertion to its `regex-automata` form. Returns `None` for those that translated patterns never contain.
fn look(look: hir::Look) -> Option<Look> {
    Some(match look {
        hir::Look::Start => Look::Start,
        hir::Look::End => Look::End,
        hir::Look::StartLF => Look::StartLF,
        hir::Look::EndLF => Look::EndLF,
        hir::Look::WordAscii => Look::WordAscii,
        hir::Look::WordAsciiNegate => Look::WordAsciiNegate,
        hir::Look::WordStartAscii => Look::WordStartAscii,
        hir::Look::WordEndAscii => Look::WordEndAscii,
        hir::Look::WordUnicode => Look::WordUnicode,
        hir::Look::WordUnicodeNegate => Look::WordUnicodeNegate,
        hir::Look::WordStartUnicode => Look::WordStartUnicode,
        hir::Look::WordEndUnicode => Look::WordEndUnicode,
        _ => return None,
    })
}
