//! Access path selection: chooses the index for one table and the conditions that the index enforces.
//!
//! ```text
//!   index (a, b, c)     a = $1 AND b > 5 AND d = 2
//!                       equal: [a]  range: b    residual filter: d = 2
//! ```
//! The order of preference is a full match of a unique key, the longest equality prefix, a range on the next column,
//! and an index that provides the requested order. There are no statistics; [`crate::Limits::rows_visited_max`] stops a
//! scan that turns out to be large.
//!
//! A partial index is considered only if the conditions imply its predicate. An indexed expression is treated like a
//! column, see [`terms`].

use std::sync::Arc;

use cairn_sql_binder::implies;
use cairn_sql_binder::tree::{Expr, RelId};
use cairn_txn::ColumnReadSet;

use super::NotShort;
use super::terms::{self, Term, Test};
use crate::eval::{Code, Compiler};
use crate::shape::{IndexRef, TableShape};

/// An access path to the rows of one table.
pub(crate) struct Access {
    pub(crate) which: IndexRef,
    /// Equalities on the leading columns.
    pub(crate) equal: Vec<Equal>,
    /// A range on the next column.
    pub(crate) range: Option<Range>,
    /// Whether all columns of a unique key are constrained, so that each combination of values matches at most one row.
    pub(crate) point: bool,
    /// Whether to scan in reverse key order.
    pub(crate) backward: bool,
    /// Whether the index key contains all used columns (an index-only scan).
    pub(crate) covering: bool,
    /// The columns of a looked-up row that enter the read set; `None` means the whole row.
    pub(crate) sight: Option<Arc<dyn ColumnReadSet>>,
}

impl Access {
    /// Returns all expressions of the access path.
    pub(crate) fn codes(&self) -> impl Iterator<Item = &Code> {
        let equal = self.equal.iter().flat_map(|equal| match equal {
            Equal::One(code) | Equal::Array(code) => std::slice::from_ref(code),
            Equal::OneOf(codes) => codes,
            Equal::Null => &[],
        });
        let ends = self.range.iter().flat_map(|range| range.lower.iter().chain(&range.upper));
        equal.chain(ends.map(|(code, _)| code))
    }
}

/// The equality condition on one leading column.
pub(crate) enum Equal {
    One(Code),
    OneOf(Box<[Code]>),
    Array(Code),
    Null,
}

/// A range condition. Each bound has a flag for whether it is inclusive.
#[derive(Default)]
pub(crate) struct Range {
    pub(crate) lower: Option<(Code, bool)>,
    pub(crate) upper: Option<(Code, bool)>,
}

/// One requested sort key: (column, descending, nulls first).
pub(crate) type OrderColumn = (usize, bool, bool);

/// A candidate access path, before its expressions are compiled.
struct Candidate<'e> {
    which: IndexRef,
    equal: Vec<Term<'e>>,
    lower: Option<Term<'e>>,
    upper: Option<Term<'e>>,
    point: bool,
    /// `Some(backward)` if scanning in that direction provides the requested order.
    order: Option<bool>,
    /// Whether the index is partial, with a predicate that the conditions imply.
    partial: bool,
}

/// The inputs of access path selection for one table.
pub(crate) struct Request<'r, 'e> {
    pub(crate) shape: &'r TableShape,
    pub(crate) rel: RelId,
    pub(crate) conjuncts: &'r [&'e Expr],
    /// The outer relations, whose columns are available as key values.
    pub(crate) placed: &'r [RelId],
    /// The requested order; empty if any order will do.
    pub(crate) wanted: &'r [OrderColumn],
    /// Whether the query stops early, in which case order is worth more than a range.
    pub(crate) limited: bool,
}

/// The chosen access path and its properties.
pub(crate) struct Chosen {
    pub(crate) access: Access,
    /// The positions of the conjuncts that the access path enforces.
    pub(crate) answered: Vec<usize>,
    /// Whether it returns rows in the requested order.
    pub(crate) ordered: bool,
    pub(crate) bound: Bound,
}

/// How much of a table an access path can read, from most to least.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Bound {
    /// The whole table, or a range with one bound.
    Unbounded,
    /// A range with both bounds.
    Range,
    /// Rows with equal leading columns.
    Prefix,
    /// One row per combination of values.
    Point,
}

/// Returns the bound of the best access path, without compiling it.
pub(crate) fn bound(request: &Request<'_, '_>) -> Bound {
    best(request).bound()
}

/// Chooses and compiles the best access.
pub(crate) fn choose(request: &Request<'_, '_>, compiler: &mut Compiler<'_>) -> Result<Chosen, NotShort> {
    best(request).compile(compiler)
}

fn best<'e>(request: &Request<'_, 'e>) -> Candidate<'e> {
    let mut candidates =
        std::iter::once(IndexRef::Primary).chain((0..request.shape.indexes.len()).map(IndexRef::Index));
    let first = Candidate::new(request, candidates.next().expect("the primary space"));
    // The primary key wins a tie, because its rows need no second lookup.
    candidates.map(|which| Candidate::new(request, which)).fold(first, |best, other| {
        match other.merit(request) > best.merit(request) {
            true => other,
            false => best,
        }
    })
}

impl<'e> Candidate<'e> {
    fn new(request: &Request<'_, 'e>, which: IndexRef) -> Self {
        let partial = match covers(request, which) {
            Some(partial) => partial,
            None => return Self::unusable(which),
        };
        let mut terms = terms::terms(request.conjuncts, request.rel, request.placed, request.shape);
        let parts = request.shape.parts(which);
        let mut equal: Vec<Term<'_>> = Vec::new();
        for part in parts {
            let fits = |test: &Test<'_>| equal.iter().all(|term| term.test.combines_with(test));
            match take(&mut terms, part.column, |test| rank_equal(test, part.encoding.nullable).filter(|_| fits(test)))
            {
                Some(term) => equal.push(term),
                None => break,
            }
        }
        let next = parts.get(equal.len());
        let mut side =
            |wanted: fn(&Test<'_>) -> Option<u8>| next.and_then(|part| take(&mut terms, part.column, wanted));
        let lower = side(|test| matches!(test, Test::Lower { .. }).then_some(0));
        let upper = side(|test| matches!(test, Test::Upper { .. }).then_some(0));
        let nulls = equal.iter().any(|term| matches!(term.test, Test::IsNull));
        let point = !parts.is_empty()
            && equal.len() == parts.len()
            && (which == IndexRef::Primary || request.shape.is_unique(which))
            && !nulls;
        let mut candidate = Self { which, equal, lower, upper, point, order: None, partial };
        candidate.order = candidate.order_given(request);
        candidate
    }

    /// Returns a candidate that never beats the primary key.
    fn unusable(which: IndexRef) -> Self {
        Self { which, equal: Vec::new(), lower: None, upper: None, point: false, order: None, partial: false }
    }

    fn bound(&self) -> Bound {
        match (self.point, self.equal.is_empty()) {
            (true, _) => Bound::Point,
            (false, false) => Bound::Prefix,
            (false, true) if self.lower.is_some() && self.upper.is_some() => Bound::Range,
            (false, true) => Bound::Unbounded,
        }
    }

    /// Returns a rank; greater is better.
    fn merit(&self, request: &Request<'_, '_>) -> (bool, usize, bool, usize, bool) {
        let ends = usize::from(self.lower.is_some()) + usize::from(self.upper.is_some());
        let ordered = self.order.is_some() && !request.wanted.is_empty();
        let single = self.point && self.equal.iter().all(|term| matches!(term.test, Test::Equal(_)));
        match request.limited {
            true => (single, self.equal.len(), ordered, ends, self.partial),
            false => (single, self.equal.len(), ends > 0, ends * 2 + usize::from(ordered), self.partial),
        }
    }

    /// Returns `Some(backward)` if a scan in that direction provides the requested order.
    fn order_given(&self, request: &Request<'_, '_>) -> Option<bool> {
        let parts = request.shape.parts(self.which);
        let is_one = |term: &Term<'_>| matches!(term.test, Test::Equal(_) | Test::IsNull);
        let fixed: Vec<usize> = self.equal.iter().take_while(|term| is_one(term)).map(|term| term.column).collect();
        if self.point && fixed.len() == parts.len() {
            return Some(false);
        }
        // The entries of a non-unique index end in the primary key.
        let tail = match self.which {
            IndexRef::Index(index) if !request.shape.indexes[index].index.unique => request.shape.key.as_slice(),
            _ => &[],
        };
        let mut sequence = parts[fixed.len()..].iter().chain(tail);
        let mut backward = None;
        for (column, descending, nulls_first) in request.wanted {
            if fixed.contains(column) {
                continue;
            }
            let Some(part) = sequence.next() else {
                // The primary key is exhausted, so further sort keys cannot affect the order.
                let unique =
                    self.which == IndexRef::Primary && request.shape.is_unique(IndexRef::Primary) || !tail.is_empty();
                return unique.then_some(backward.unwrap_or(false));
            };
            let order = part.encoding.order;
            let against = order.descending != *descending;
            let without_null = request.shape.table.columns[*column].not_null || !part.encoding.nullable;
            let nulls_fit = without_null || (order.nulls_first != *nulls_first) == against;
            if part.column != *column || !nulls_fit || *backward.get_or_insert(against) != against {
                return None;
            }
        }
        Some(backward.unwrap_or(false))
    }

    fn compile(self, compiler: &mut Compiler<'_>) -> Result<Chosen, NotShort> {
        let bound = self.bound();
        let ordered = self.order.is_some();
        let used = self.equal.iter().chain(&self.lower).chain(&self.upper);
        let answered = used.map(|term| term.conjunct).collect();
        let equal = self.equal.iter().map(|term| compile_equal(term, compiler)).collect::<Result<_, _>>()?;
        let mut end = |term: &Option<Term<'_>>| match term.as_ref().map(|term| &term.test) {
            Some(Test::Lower { value, inclusive } | Test::Upper { value, inclusive }) => {
                Ok(Some((compiler.expr(value)?, *inclusive)))
            }
            _ => Ok(None),
        };
        let range = Range { lower: end(&self.lower)?, upper: end(&self.upper)? };
        let range = (range.lower.is_some() || range.upper.is_some()).then_some(range);
        let access = Access {
            which: self.which,
            equal,
            range,
            point: self.point,
            backward: self.order.unwrap_or(false),
            covering: false,
            sight: None,
        };
        Ok(Chosen { access, answered, ordered, bound })
    }
}

/// Returns `Some(is_partial)` if the index has an entry for every row that satisfies the conditions, and `None` if it
/// is unusable.
fn covers(request: &Request<'_, '_>, which: IndexRef) -> Option<bool> {
    let IndexRef::Index(index) = which else { return Some(false) };
    if request.shape.indexes[index].exclusion.is_some() {
        return None;
    }
    let Some(predicate) = request.shape.indexes[index].predicate() else { return Some(false) };
    implies(request.conjuncts, &predicate.over(request.rel)).then_some(true)
}

fn compile_equal(term: &Term<'_>, compiler: &mut Compiler<'_>) -> Result<Equal, NotShort> {
    Ok(match &term.test {
        Test::Equal(value) => Equal::One(compiler.expr(value)?),
        Test::OneOf(values) => Equal::OneOf(values.iter().map(|value| compiler.expr(value)).collect::<Result<_, _>>()?),
        Test::InArray(array) => Equal::Array(compiler.expr(array)?),
        Test::InRows(subquery, ty) => {
            Equal::Array(compiler.expr(&Expr::ArraySubquery(Box::new((*subquery).clone()), *ty))?)
        }
        Test::IsNull => Equal::Null,
        Test::Lower { .. } | Test::Upper { .. } => return Err(NotShort("a range where an equality was expected")),
    })
}

/// Ranks an equality test; lower is better, and a single value beats a list.
fn rank_equal(test: &Test<'_>, nullable: bool) -> Option<u8> {
    match test {
        Test::Equal(_) => Some(0),
        Test::IsNull if nullable => Some(1),
        Test::OneOf(_) => Some(2),
        Test::InArray(_) => Some(3),
        Test::InRows(..) => Some(4),
        Test::IsNull | Test::Lower { .. } | Test::Upper { .. } => None,
    }
}

/// Removes and returns the best-ranked term on a column.
fn take<'e>(terms: &mut Vec<Term<'e>>, column: usize, rank: impl Fn(&Test<'_>) -> Option<u8>) -> Option<Term<'e>> {
    let ranked = terms.iter().enumerate().filter(|(_, term)| term.column == column);
    let best = ranked.filter_map(|(at, term)| Some((rank(&term.test)?, at))).min()?;
    Some(terms.swap_remove(best.1))
}
