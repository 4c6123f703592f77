//! The tree of a pattern's subexpressions ("parts"), which determines what each group captures.
//!
//! Captures are assigned from the outside in and from left to right. Of two consecutive parts, the first takes the
//! longest match (the shortest, if it is non-greedy) that lets the second match the rest. A part's first quantifier
//! determines its greediness, even if its contents prefer the opposite. Consecutive atoms without groups or mixed
//! greediness form a single part.

use std::cell::OnceCell;
use std::ops::Range;

use super::dissect::Automaton;

/// Whether a part is greedy (`Long`), non-greedy (`Short`) or neither.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Preference {
    #[default]
    None,
    Long,
    Short,
}

/// Summary properties of a part and its descendants.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Traits {
    pub(super) preference: Preference,
    /// Whether the part contains both greedy and non-greedy quantifiers.
    mixed: bool,
    pub(super) captures: bool,
    /// Whether the part contains back-references.
    pub(super) has_back_references: bool,
}

impl Traits {
    /// Combines the traits of two consecutive parts, or of a quantifier and its operand.
    fn with(self, other: Self) -> Self {
        let (one, two) = (self.preference, other.preference);
        let differ = one != Preference::None && two != Preference::None && one != two;
        Self {
            preference: if one == Preference::None { two } else { one },
            mixed: self.mixed || other.mixed || differ,
            captures: self.captures || other.captures,
            has_back_references: self.has_back_references || other.has_back_references,
        }
    }

    fn is_plain(self) -> bool {
        !self.mixed && !self.captures && !self.has_back_references
    }
}

/// The repetition bounds and greediness of an atom.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Quantifier {
    pub(super) min: u32,
    pub(super) max: Option<u32>,
    pub(super) preference: Preference,
}

impl Quantifier {
    pub(super) const ONCE: Self = Self { min: 1, max: Some(1), preference: Preference::None };
}

/// A byte range of the translated pattern.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Text {
    pub(super) range: Range<usize>,
    /// Minimum and maximum repetitions to apply to the range.
    pub(super) times: Option<(u32, Option<u32>)>,
}

#[derive(Debug)]
pub(super) struct Part {
    pub(super) shape: Shape,
    pub(super) traits: Traits,
    pub(super) text: Text,
    /// A forward automaton that finds where the part's matches end.
    pub(super) ends: OnceCell<Option<Automaton>>,
    /// A reverse automaton that finds where matches start: those of this part if it is repeated, and otherwise those of
    /// the rest of its sequence.
    pub(super) starts: OnceCell<Option<Automaton>>,
}

#[derive(Debug)]
pub(super) enum Shape {
    /// Contains no groups or back-references.
    Plain,
    /// The capture group with this number.
    Group(usize, Box<Part>),
    Sequence(Vec<Part>),
    /// Alternatives, of which the first that matches is used.
    Alternation(Vec<Part>),
    /// A part with its minimum and maximum repetitions.
    Repeated(Box<Part>, u32, Option<u32>),
    /// A back-reference to this group, with its minimum and maximum repetitions.
    BackReference(usize, u32, Option<u32>),
}

impl Part {
    fn new(shape: Shape, traits: Traits, range: Range<usize>) -> Self {
        let text = Text { range, times: None };
        Self { shape, traits, text, ends: OnceCell::new(), starts: OnceCell::new() }
    }

    /// `branch|branch`
    pub(super) fn either(mut branches: Vec<Self>, range: Range<usize>) -> Self {
        if branches.len() == 1
            && let Some(only) = branches.pop()
        {
            return only;
        }
        let long = Traits { preference: Preference::Long, ..Traits::default() };
        let traits = branches.iter().fold(long, |all, branch| all.with(branch.traits));
        Self::new(if traits.is_plain() { Shape::Plain } else { Shape::Alternation(branches) }, traits, range)
    }

    /// Wraps the part in non-capturing parentheses, so that a quantifier applies to them and not directly to a
    /// back-reference.
    pub(super) fn enclosed(self, range: Range<usize>) -> Self {
        match self.shape {
            Shape::BackReference(..) => {
                let traits = self.traits;
                Self::new(Shape::Sequence(vec![self]), traits, range)
            }
            _ => self,
        }
    }

    pub(super) fn group(self, number: usize, range: Range<usize>) -> Self {
        let traits = Traits { captures: true, ..self.traits };
        Self::new(Shape::Group(number, Box::new(self)), traits, range)
    }

    /// `\1`
    pub(super) fn back(group: usize, range: Range<usize>) -> Self {
        let traits = Traits { has_back_references: true, ..Traits::default() };
        Self::new(Shape::BackReference(group, 1, Some(1)), traits, range)
    }

    /// Applies a quantifier. `atom` is the part's range without the quantifier, and `whole` includes it.
    fn repeated(mut self, times: Quantifier, atom: Range<usize>, whole: Range<usize>) -> Self {
        self.text.range = atom.clone();
        let traits = Traits { preference: times.preference, ..Traits::default() }.with(self.traits);
        if let Shape::BackReference(group, ..) = self.shape {
            return Self::new(Shape::BackReference(group, times.min, times.max), traits, whole);
        }
        let inside = self.traits;
        let changes_nothing = times.preference == Preference::None
            || !inside.mixed && matches!(inside.preference, Preference::None)
            || !inside.mixed && inside.preference == times.preference;
        if (times.min, times.max) == (1, Some(1)) && changes_nothing {
            self.text.range = whole;
            return self;
        }
        let shape = match times.min {
            _ if !inside.captures && !inside.has_back_references => Shape::Plain,
            min if min == 0 || inside.has_back_references => Shape::Repeated(Box::new(self), min, times.max),
            // Only the last iteration captures, so the earlier ones can form one plain part.
            min => {
                let preference = Traits { preference: traits.preference, ..Traits::default() };
                let mut others = Self::new(Shape::Plain, preference, atom);
                others.text.times = Some((min - 1, times.max.map(|max| max - 1)));
                Shape::Sequence(vec![others, self])
            }
        };
        Self::new(shape, traits, whole)
    }
}

/// Builds the part for one branch of an alternation, atom by atom.
pub(super) struct Branch {
    /// Each part with its quantifier's greediness, which the branch inherits if another part follows.
    parts: Vec<(Part, Preference)>,
    start: usize,
    /// The start and traits of the atoms after the last of `parts`, which can be merged into one plain part.
    since: (usize, Traits),
}

impl Branch {
    pub(super) fn new(start: usize) -> Self {
        Self { parts: Vec::new(), start, since: (start, Traits::default()) }
    }

    /// Appends an atom. `inside` is its contents if it is parenthesized.
    pub(super) fn push(&mut self, inside: Option<Part>, times: Quantifier, atom: Range<usize>, end: usize) {
        if times.max == Some(0) {
            return;
        }
        let quantifier = Traits { preference: times.preference, ..Traits::default() };
        let traits = inside.as_ref().map_or(Traits::default(), |part| part.traits);
        let together = self.since.1.with(quantifier).with(traits);
        if together.is_plain() {
            self.since.1 = together;
            return;
        }
        self.close(atom.start);
        let part = inside.unwrap_or_else(|| Part::new(Shape::Plain, Traits::default(), atom.clone()));
        self.parts.push((part.repeated(times, atom.clone(), atom.start..end), times.preference));
        self.since = (end, Traits::default());
    }

    fn close(&mut self, end: usize) {
        let (start, traits) = self.since;
        if end > start {
            self.parts.push((Part::new(Shape::Plain, traits, start..end), Preference::None));
        }
    }

    pub(super) fn finish(mut self, end: usize) -> Part {
        self.close(end);
        if self.parts.len() == 1
            && let Some((only, _)) = self.parts.pop()
        {
            return only;
        }
        let last = self.parts.len().saturating_sub(1);
        let traits = self.parts.iter().enumerate().fold(Traits::default(), |all, (at, (part, preference))| {
            let preference = if at < last { *preference } else { Preference::None };
            all.with(Traits { preference, ..Traits::default() }).with(part.traits)
        });
        let parts: Vec<Part> = self.parts.into_iter().map(|(part, _)| part).collect();
        let shape = if parts.is_empty() { Shape::Plain } else { Shape::Sequence(parts) };
        Part::new(shape, traits, self.start..end)
    }
}
