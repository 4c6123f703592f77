//! Patterns with back-references or look-around, as steps for [`walk`](super::walk). A back-reference counts here as whatever its group
//! can match; [`backtrack`](super::backtrack) looks at the text.

use regex_automata::util::look::Look;
use regex_syntax::hir::{self, Hir, HirKind};

use crate::error::SqlError;

use super::parts::Text;
use super::translate::{Parenthesis, Translated, invalid};

/// What a match goes through. Numbers of steps are positions in [`Program::steps`].
#[derive(Debug)]
pub(super) enum Step {
    Char(char),
    /// One character out of these ranges, which ascend.
    Class(Box<[(char, char)]>),
    Look(Look),
    /// Something matches from here on, or up to here; or nothing does.
    Lookaround {
        behind: bool,
        negated: bool,
        /// The most bytes that it can take.
        reach: Option<usize>,
        inner: Program,
    },
    Fork(usize, usize),
    Jump(usize),
    Match,
}

/// A pattern, or a part of one.
#[derive(Debug)]
pub(super) struct Program {
    pub(super) steps: Vec<Step>,
}

/// Steps of one program.
const STEPS_MAX: usize = 50_000;

impl Program {
    /// Of this part of the pattern.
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
    /// How many parentheses of the pattern stand before what is compiled.
    first: usize,
    /// Conditions do not count.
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
            // Only an empty class can be one of bytes: the patterns are all Unicode.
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

    /// The group once more; what it asks of its surroundings held where it stood.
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

    /// A fork whose ways are not known yet.
    fn fork(&mut self) -> usize {
        self.steps.push(Step::Fork(0, 0));
        self.steps.len() - 1
    }
}

/// The same condition, as the automata know it. `None`: no pattern of PostgreSQL's has it.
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
