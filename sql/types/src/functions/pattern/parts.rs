//! A pattern as a tree of parts, by which the places of its groups are found.
//!
//! A group's place is decided from outside to inside and from left to right: of two parts in a row the first one takes its longest
//! match that lets the second one take the rest, or its shortest. Which of the two a part prefers is the preference of its first
//! quantifier. So `(a*?){1,1}` takes as much as it can of what stands in front of the next part, although what is inside
//! would rather be short. Parts without groups, and without both preferences in a row, are taken as one.

use std::cell::OnceCell;
use std::ops::Range;

use regex_automata::nfa::thompson::NFA;

/// Which match a part prefers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Preference {
    #[default]
    None,
    Long,
    Short,
}

/// What is known of a part without looking inside.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Traits {
    pub(super) preference: Preference,
    /// Both preferences are inside.
    mixed: bool,
    pub(super) captures: bool,
    /// There are back-references inside.
    pub(super) has_back_references: bool,
}

impl Traits {
    /// Of both in a row; also of a quantifier and what it repeats.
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

/// How often an atom stands there.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Quantifier {
    pub(super) min: u32,
    pub(super) max: Option<u32>,
    pub(super) preference: Preference,
}

impl Quantifier {
    pub(super) const ONCE: Self = Self { min: 1, max: Some(1), preference: Preference::None };
}

/// A part of the pattern in the other syntax.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Text {
    pub(super) range: Range<usize>,
    /// Repeated so often.
    pub(super) times: Option<(u32, Option<u32>)>,
}

#[derive(Debug)]
pub(super) struct Part {
    pub(super) shape: Shape,
    pub(super) traits: Traits,
    pub(super) text: Text,
    /// Finds the ends of the part's matches from their start.
    pub(super) ends: OnceCell<Option<NFA>>,
    /// Finds the starts from the end: of the part's matches where it is repeated, else of what follows it in its sequence.
    pub(super) starts: OnceCell<Option<NFA>>,
}

#[derive(Debug)]
pub(super) enum Shape {
    /// Nothing to be found inside.
    Plain,
    /// The group of this number.
    Group(usize, Box<Part>),
    Sequence(Vec<Part>),
    /// The first that matches counts.
    Alternation(Vec<Part>),
    /// At least and at most so often.
    Repeated(Box<Part>, u32, Option<u32>),
    /// What the group of this number has matched, at least and at most so often.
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

    /// In parentheses that are no group. A quantifier then repeats them, and not the back-reference itself.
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

    /// With its quantifier. `atom` is where the part stands without it, `whole` with it.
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
            // Groups are those of the last repetition: the others need not be told apart.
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

/// The atoms of one branch, as they come.
pub(super) struct Branch {
    /// With the preference of its quantifier, which the whole branch takes over where something follows.
    parts: Vec<(Part, Preference)>,
    start: usize,
    /// What has come since the last of `parts`, and can be taken as one.
    since: (usize, Traits),
}

impl Branch {
    pub(super) fn new(start: usize) -> Self {
        Self { parts: Vec::new(), start, since: (start, Traits::default()) }
    }

    /// An atom; `inside` is what its parentheses hold.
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
