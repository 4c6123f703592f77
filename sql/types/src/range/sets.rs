//! Set operations on lists of spans, which implement the range and multirange operators.

use std::cmp::Ordering;

use crate::compare::compare;
use crate::datum::Datum;
use crate::guard;
use crate::ty::TypeId;

use super::{Bound, End, Ranges, Span};

/// Returns whether two bounds are adjacent, with neither a gap nor an overlap between them.
fn meets(upper: &Bound, lower: &Bound, subtype: TypeId) -> bool {
    match (&upper.value, &lower.value) {
        (Some(a), Some(b)) => compare(subtype, a, b).is_eq() && upper.inclusive != lower.inclusive,
        _ => false,
    }
}

/// Normalizes spans for a multirange: removes empty ones, sorts them, and merges those that overlap or are adjacent.
pub(crate) fn normal(mut spans: Vec<Span>, subtype: TypeId) -> Vec<Span> {
    spans.retain(|span| !span.empty);
    spans.sort_by(|a, b| a.order(b, subtype));
    let mut joined: Vec<Span> = Vec::with_capacity(spans.len());
    for span in spans {
        match joined.last_mut() {
            Some(last) if touches(last, &span, subtype) => {
                if last.upper.order(End::Upper, &span.upper, End::Upper, subtype).is_lt() {
                    last.upper = span.upper;
                }
            }
            _ => joined.push(span),
        }
    }
    joined
}

/// Returns whether the later span overlaps or is adjacent to the earlier one.
fn touches(early: &Span, late: &Span, subtype: TypeId) -> bool {
    meets(&early.upper, &late.lower, subtype) || late.lower.order(End::Lower, &early.upper, End::Upper, subtype).is_lt()
}

impl Ranges {
    /// Returns the non-empty spans.
    fn filled(&self) -> impl DoubleEndedIterator<Item = &Span> {
        self.spans.iter().inspect(|_| guard::work(20)).filter(|span| !span.empty)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.filled().next().is_none()
    }

    /// Returns the lowest bound, or `None` if the value is empty.
    pub(crate) fn lower(&self) -> Option<&Bound> {
        self.filled().next().map(|span| &span.lower)
    }

    /// Returns the highest bound, or `None` if the value is empty.
    pub(crate) fn upper(&self) -> Option<&Bound> {
        self.filled().next_back().map(|span| &span.upper)
    }

    pub(crate) fn contains_value(&self, value: &Datum) -> bool {
        let subtype = self.subtype();
        let beside = |bound: &Bound, outside: Ordering| match &bound.value {
            None => true,
            Some(end) => match compare(subtype, value, end) {
                Ordering::Equal => bound.inclusive,
                order => order != outside,
            },
        };
        self.filled().any(|span| beside(&span.lower, Ordering::Less) && beside(&span.upper, Ordering::Greater))
    }

    /// `a @> b`
    pub(crate) fn contains(&self, other: &Self) -> bool {
        let subtype = self.subtype();
        let within = |outer: &Span, inner: &Span| {
            outer.lower.order(End::Lower, &inner.lower, End::Lower, subtype).is_le()
                && outer.upper.order(End::Upper, &inner.upper, End::Upper, subtype).is_ge()
        };
        other.filled().all(|inner| self.filled().any(|outer| within(outer, inner)))
    }

    /// `a && b`
    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        !self.common(other).is_empty()
    }

    /// `a << b`
    pub(crate) fn is_before(&self, other: &Self) -> bool {
        match (self.upper(), other.lower()) {
            (Some(upper), Some(lower)) => upper.order(End::Upper, lower, End::Lower, self.subtype()).is_le(),
            _ => false,
        }
    }

    /// Implements `a &< b`: `a` does not extend to the right of `b`.
    pub(crate) fn ends_within(&self, other: &Self) -> bool {
        match (self.upper(), other.upper()) {
            (Some(a), Some(b)) => a.order(End::Upper, b, End::Upper, self.subtype()).is_le(),
            _ => false,
        }
    }

    /// Implements `a &> b`: `a` does not extend to the left of `b`.
    pub(crate) fn begins_within(&self, other: &Self) -> bool {
        match (self.lower(), other.lower()) {
            (Some(a), Some(b)) => a.order(End::Lower, b, End::Lower, self.subtype()).is_ge(),
            _ => false,
        }
    }

    /// `a -|- b`
    pub(crate) fn is_adjacent(&self, other: &Self) -> bool {
        let meets = |a: &Self, b: &Self| match (a.upper(), b.lower()) {
            (Some(upper), Some(lower)) => meets(upper, lower, self.subtype()),
            _ => false,
        };
        meets(self, other) || meets(other, self)
    }

    /// `a + b`
    pub(crate) fn union(&self, other: &Self) -> Vec<Span> {
        normal(self.filled().chain(other.filled()).cloned().collect(), self.subtype())
    }

    /// Computes the intersection `a * b` in one pass over the two sorted lists.
    pub(crate) fn common(&self, other: &Self) -> Vec<Span> {
        let subtype = self.subtype();
        let (mut a, mut b) = (self.filled().peekable(), other.filled().peekable());
        let mut found = Vec::new();
        while let (Some(first), Some(second)) = (a.peek(), b.peek()) {
            let lower = match first.lower.order(End::Lower, &second.lower, End::Lower, subtype) {
                Ordering::Less => &second.lower,
                _ => &first.lower,
            };
            let first_ends = first.upper.order(End::Upper, &second.upper, End::Upper, subtype).is_le();
            let upper = if first_ends { &first.upper } else { &second.upper };
            let span = Span::between(subtype, lower, upper);
            if !span.empty {
                found.push(span);
            }
            if first_ends {
                a.next()
            } else {
                b.next()
            };
        }
        found
    }

    /// Computes the difference `a - b` by intersecting `a` with the complement of `b`.
    pub(crate) fn minus(&self, other: &Self) -> Vec<Span> {
        let mut gaps = Vec::new();
        let mut lower = Bound::OPEN;
        for span in other.filled() {
            // A gap ends at the span's lower bound, with the opposite inclusivity.
            if let Some(value) = &span.lower.value {
                let upper = Bound { value: Some(value.clone()), inclusive: !span.lower.inclusive };
                gaps.push(Span::between(self.subtype(), &lower, &upper));
            }
            match &span.upper.value {
                Some(value) => lower = Bound { value: Some(value.clone()), inclusive: !span.upper.inclusive },
                None => return self.common(&Self { ty: self.ty, spans: gaps }),
            }
        }
        gaps.push(Span { empty: false, lower, upper: Bound::OPEN });
        self.common(&Self { ty: self.ty, spans: gaps })
    }

    /// Returns the smallest span that contains all spans.
    pub(crate) fn hull(&self) -> Span {
        match (self.lower(), self.upper()) {
            (Some(lower), Some(upper)) => Span { empty: false, lower: lower.clone(), upper: upper.clone() },
            _ => Span::EMPTY,
        }
    }
}
