//! A backtracking matcher for patterns with back-references or lookaround, which `regex-automata` cannot match.
//!
//! [`nfa`](super::nfa) finds candidate matches, treating a back-reference as anything that its group could match. Each
//! candidate is then divided among the pattern's [parts](super::parts) from left to right, trying the preferred
//! division first, until all back-references match. A step limit bounds the search.

use std::cell::RefCell;
use std::rc::Rc;

use regex_automata::Span;
use rustc_hash::FxHashMap;

use crate::error::SqlError;
use crate::guard;

use super::nfa::StepBudget;
use super::parts::{Part, Preference, Shape, Text};
use super::program::Program;
use super::regex::Groups;
use super::translate::Translated;

/// The step limit of one search, which corresponds to some tens of milliseconds.
const WORK_MAX: usize = 5_000_000;

/// A pattern compiled for backtracking.
#[derive(Debug)]
pub(super) struct Backtracker {
    pattern: Translated,
    whole: Program,
    /// Programs for individual parts, compiled on demand.
    programs: RefCell<FxHashMap<Text, Rc<Program>>>,
}

impl Backtracker {
    pub(super) fn new(pattern: Translated) -> Result<Self, SqlError> {
        let whole = Program::new(&pattern, &pattern.parts.whole())?;
        Ok(Self { pattern, whole, programs: RefCell::default() })
    }

    pub(super) fn group_count(&self) -> usize {
        self.pattern.groups.len()
    }

    /// Returns whether the pattern matches anywhere in the text.
    pub(super) fn is_match(&self, text: &str) -> Result<bool, SqlError> {
        match self.pattern.parts.top.traits.has_back_references {
            true => Ok(self.find(text, 0)?.is_some()),
            false => Ok(self.whole.first_end(text, 0, &mut StepBudget(WORK_MAX))?.is_some()),
        }
    }

    /// Returns the leftmost match at or after byte `from`. It is the longest one, or the shortest for a non-greedy
    /// pattern.
    pub(super) fn find(&self, text: &str, mut from: usize) -> Result<Option<Groups>, SqlError> {
        let top = &self.pattern.parts.top;
        let mut search = Search { of: self, text, groups: Vec::new(), work: StepBudget(WORK_MAX) };
        while let Some(nearest) = self.whole.first_end(text, from, &mut search.work)? {
            for start in (from..=nearest).filter(|at| text.is_char_boundary(*at)) {
                let mut ends = self.whole.ends(text, Span { start, end: text.len() }, &mut search.work)?;
                if top.traits.preference != Preference::Short {
                    ends.reverse();
                }
                for end in ends {
                    search.groups = vec![None; self.group_count() + 1];
                    if search.part(top, Span { start, end })? {
                        search.groups[0] = Some(Span { start, end });
                        return Ok(Some(search.groups));
                    }
                }
            }
            from = nearest + text[nearest..].chars().next().map_or(1, char::len_utf8);
            // At this point PostgreSQL does not try an empty match at the end of the text.
            if from >= text.len() {
                break;
            }
        }
        Ok(None)
    }
}

struct Search<'a> {
    of: &'a Backtracker,
    text: &'a str,
    groups: Groups,
    work: StepBudget,
}

impl Search<'_> {
    fn program(&mut self, text: &Text) -> Result<Rc<Program>, SqlError> {
        if let Some(known) = self.of.programs.borrow().get(text) {
            return Ok(known.clone());
        }
        self.work.spend(text.range.len())?;
        let program = Rc::new(Program::new(&self.of.pattern, text)?);
        self.of.programs.borrow_mut().insert(text.clone(), program.clone());
        Ok(program)
    }

    /// Returns whether a part could match exactly this span, without verifying back-references.
    fn may_match(&mut self, text: &Text, span: Span) -> Result<bool, SqlError> {
        Ok(self.program(text)?.ends(self.text, span, &mut self.work)?.last() == Some(&span.end))
    }

    /// Returns the positions at which a part's match may end, in order of preference.
    fn ends(&mut self, part: &Part, span: Span) -> Result<Vec<usize>, SqlError> {
        let mut ends = match part.shape {
            Shape::BackReference(group, min, max) => self.repeats(group, min, max, span)?,
            _ => self.program(&part.text)?.ends(self.text, span, &mut self.work)?,
        };
        if part.traits.preference != Preference::Short {
            ends.reverse();
        }
        Ok(ends)
    }

    /// Returns the end positions of `min` to `max` repetitions of a group's captured text.
    fn repeats(&mut self, group: usize, min: u32, max: Option<u32>, span: Span) -> Result<Vec<usize>, SqlError> {
        let Some(matched) = self.groups[group] else { return Ok(Vec::new()) };
        if matched.is_empty() {
            return Ok(vec![span.start]);
        }
        let (mut ends, mut at, mut count) = (Vec::new(), span.start, 0);
        loop {
            if count >= min {
                ends.push(at);
            }
            if max == Some(count) {
                return Ok(ends);
            }
            self.work.spend(1 + matched.len() / 8)?;
            let rest = &self.text[at..span.end];
            let Some(length) = repeated(&self.text[matched.range()], rest, &self.of.pattern) else {
                return Ok(ends);
            };
            at += length;
            count += 1;
        }
    }

    /// Returns whether a part matches exactly this span. Sets the part's capture groups on success and leaves all
    /// groups unchanged on failure.
    fn part(&mut self, part: &Part, span: Span) -> Result<bool, SqlError> {
        if !part.traits.captures && !part.traits.has_back_references {
            return Ok(true);
        }
        match &part.shape {
            Shape::Plain => Ok(true),
            Shape::Group(number, inside) => {
                let matches = self.part(inside, span)?;
                if matches {
                    self.groups[*number] = Some(span);
                }
                Ok(matches)
            }
            Shape::Sequence(parts) => self.sequence(parts, span),
            Shape::Alternation(branches) => {
                for branch in branches {
                    if self.may_match(&branch.text, span)? && self.part(branch, span)? {
                        return Ok(true);
                    }
                }
                Ok(false)
            }
            Shape::Repeated(inside, min, max) => self.repeated(inside, *min, *max, span),
            Shape::BackReference(group, min, max) => Ok(self.repeats(*group, *min, *max, span)?.contains(&span.end)),
        }
    }

    fn sequence(&mut self, parts: &[Part], span: Span) -> Result<bool, SqlError> {
        guard::check_stack()?;
        guard::work(self.groups.len() * 4);
        let (first, rest) = match parts {
            [] => return Ok(true),
            [only] => return self.part(only, span),
            [first, rest @ ..] => (first, rest),
        };
        let following = match rest {
            [only] => only.text.clone(),
            _ => Text { range: rest[0].text.range.start..rest[rest.len() - 1].text.range.end, times: None },
        };
        let before = self.groups.clone();
        for end in self.ends(first, span)? {
            let (first_span, rest_span) = (Span { end, ..span }, Span { start: end, ..span });
            if self.may_match(&following, rest_span)?
                && self.part(first, first_span)?
                && self.sequence(rest, rest_span)?
            {
                return Ok(true);
            }
            self.groups.clone_from(&before);
        }
        Ok(false)
    }

    /// Matches a repetition. Empty iterations are used only to reach `min`. Groups capture from the last iteration.
    fn repeated(&mut self, inside: &Part, min: u32, max: Option<u32>, span: Span) -> Result<bool, SqlError> {
        let may_be_none = min == 0 && span.is_empty();
        if may_be_none && inside.traits.preference == Preference::Short {
            return Ok(true);
        }
        let before = self.groups.clone();
        // For each iteration so far: its start, and the end positions still to try.
        let mut open = vec![(span.start, self.ends(inside, span)?.into_iter())];
        while let Some((start, ends)) = open.last_mut() {
            let start = *start;
            let Some(end) = ends.next() else {
                open.pop();
                continue;
            };
            let count = open.len() as u32;
            let is_last = end == span.end;
            let allowed = match is_last {
                true => count >= min,
                false if end == start => {
                    let left = self.text[start..span.end].chars().count();
                    min.checked_sub(count).is_some_and(|wanted| wanted as usize >= left && wanted > 0)
                }
                false => max.is_none_or(|max| count < max),
            };
            self.groups.clone_from(&before);
            if !allowed || !self.part(inside, Span { start, end })? {
                continue;
            }
            if is_last {
                return Ok(true);
            }
            open.push((end, self.ends(inside, Span { start: end, ..span })?.into_iter()));
        }
        self.groups = before;
        Ok(may_be_none)
    }
}

/// Returns the length of the prefix of `rest` that equals `matched` under the pattern's case rules.
fn repeated(matched: &str, rest: &str, pattern: &Translated) -> Option<usize> {
    if !pattern.ignore_case {
        return rest.starts_with(matched).then_some(matched.len());
    }
    if pattern.ascii {
        return rest.get(..matched.len()).filter(|start| start.eq_ignore_ascii_case(matched)).map(str::len);
    }
    let mut others = rest.chars();
    let same = |c: char| others.next().is_some_and(|other| c == other || c.to_lowercase().eq(other.to_lowercase()));
    let all = matched.chars().all(same);
    all.then(|| rest.len() - others.as_str().len())
}
