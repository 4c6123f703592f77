//! Terms: the conditions on single columns that an index can enforce.

use std::borrow::Cow;
use std::sync::Arc;

use cairn_sql_binder::quantified::{Compared, QuantifiedTest};
use cairn_sql_binder::tree::{Expr, ROW_ID_COLUMN, RelId, Subquery};
use cairn_sql_types::collation::NONDETERMINISTIC;
use cairn_sql_types::comparison::{Comparison, comparable};
use cairn_sql_types::{Datum, Type, TypeId};

use super::conjunct::{equality, is_volatile, relations};
use crate::shape::TableShape;

/// A condition on one column or indexed expression.
#[derive(Clone)]
pub(super) struct Term<'e> {
    /// The position of the condition among the conjuncts.
    pub(super) conjunct: usize,
    pub(super) column: usize,
    pub(super) test: Test<'e>,
    /// Set if the column is a sort key, but the test's values are plain strings.
    pub(super) locale: Option<Arc<str>>,
}

/// The test that a term applies to its column. The values do not depend on the scanned row.
#[derive(Clone)]
pub(super) enum Test<'e> {
    Equal(Cow<'e, Expr>),
    /// Equal to one of these values.
    OneOf(Vec<Cow<'e, Expr>>),
    /// Equal to an element of this array.
    InArray(&'e Expr),
    /// Equal to a value of a one-column subquery, whose values are collected into an array of this type.
    InRows(&'e Subquery, Type),
    IsNull,
    NotNull,
    Range(Comparison, &'e Expr),
    /// A row comparison: `Less` or `Greater`, and the columns with their values. The index enforces it only roughly.
    RowRange(Comparison, Vec<(usize, &'e Expr)>),
    /// Matches this LIKE pattern. The index enforces only its fixed prefix.
    Like(&'e Expr),
}

impl Test<'_> {
    /// Returns whether the column can have only one value.
    pub(super) fn is_single(&self) -> bool {
        matches!(self, Test::Equal(_) | Test::IsNull)
    }
}

/// Matches expressions to the columns of one table.
pub(super) struct TermFinder {
    rel: RelId,
    /// Indexed expressions, with their column numbers in key parts.
    expressions: Vec<(usize, Expr)>,
}

impl TermFinder {
    pub(super) fn new(shape: &TableShape, rel: RelId) -> Self {
        let numbered = (shape.table.columns.len()..).zip(&shape.expressions);
        Self { rel, expressions: numbered.map(|(column, stored)| (column, stored.over(rel))).collect() }
    }

    /// Returns the terms among the conjuncts.
    pub(super) fn terms<'e>(&self, conjuncts: &[&'e Expr]) -> Vec<Term<'e>> {
        let term = |(conjunct, expr): (usize, &&'e Expr)| {
            self.find(expr).map(|(column, test)| Term { conjunct, column, test, locale: None })
        };
        let mut terms: Vec<Term<'e>> = conjuncts.iter().enumerate().filter_map(term).collect();
        // Under a deterministic collation, values are equal if and only if their keys are, so the keys serve equalities.
        for (column, indexed) in &self.expressions {
            let Some((value, locale)) = indexed.as_sort_key().filter(|(_, own)| !own.starts_with(NONDETERMINISTIC))
            else {
                continue;
            };
            let source = self.column(value).map(|(source, _)| source);
            let applies = |term: &&Term<'e>| {
                Some(term.column) == source
                    && !matches!(term.test, Test::Range(..) | Test::RowRange(..) | Test::Like(_))
            };
            let on_key = |term: &Term<'e>| Term {
                column: *column,
                test: term.test.clone(),
                locale: Some(locale.clone()),
                ..*term
            };
            terms.extend(terms.iter().filter(applies).map(on_key).collect::<Vec<_>>());
        }
        terms
    }

    fn find<'e>(&self, expr: &'e Expr) -> Option<(usize, Test<'e>)> {
        match expr {
            Expr::Call { function, args, .. } if function.name == "textlike" => self.like(args),
            Expr::Call { .. } => match self.comparison(expr) {
                Some((column, Comparison::Equal, value)) => Some((column, Test::Equal(Cow::Borrowed(value)))),
                Some((column, comparison, value)) => Some((column, Test::Range(comparison, value))),
                None => self.boolean(expr, true),
            },
            Expr::InList { arg, list, equal, negated: false } => {
                let column = self.column(arg)?;
                let usable = Comparison::of(equal) == Some(Comparison::Equal)
                    && list.iter().all(|value| self.usable(column, value));
                usable.then(|| (column.0, Test::OneOf(list.iter().map(Cow::Borrowed).collect())))
            }
            Expr::Quantified { array, test, all: false } => self.any_of(array, test),
            Expr::QuantifiedSubquery { subquery, test, all: false } => self.among_rows(expr, subquery, test),
            // For a composite value, this tests the fields.
            Expr::IsNull { arg, negated } if !arg.ty().id.is_record() => {
                Some((self.column(arg)?.0, if *negated { Test::NotNull } else { Test::IsNull }))
            }
            Expr::Or(args) => self.alternatives(args).or_else(|| self.row_range(expr)),
            Expr::Not(arg) => self.boolean(arg, false),
            Expr::IsBool { arg, value: Some(value), negated: false } => self.boolean(arg, *value),
            _ => self.boolean(expr, true),
        }
    }

    /// Matches a comparison of a column with a value, in either order.
    fn comparison<'e>(&self, expr: &'e Expr) -> Option<(usize, Comparison, &'e Expr)> {
        let Expr::Call { function, args, .. } = expr else { return None };
        let ([left, right], comparison) = (args.as_slice(), Comparison::of(function)?) else { return None };
        let (column, comparison, value) = match self.column(left) {
            Some(column) => (column, comparison, right),
            None => (self.column(right)?, comparison.commuted(), left),
        };
        self.usable(column, value).then_some((column.0, comparison, value))
    }

    fn boolean<'e>(&self, expr: &Expr, value: bool) -> Option<(usize, Test<'e>)> {
        let value = Expr::Const(Datum::Bool(value), Type::plain(TypeId::BOOL));
        Some((self.column(expr)?.0, Test::Equal(Cow::Owned(value))))
    }

    fn like<'e>(&self, args: &'e [Expr]) -> Option<(usize, Test<'e>)> {
        let [subject, pattern] = args else { return None };
        let column = self.column(subject).filter(|column| comparable(column.1, TypeId::TEXT))?;
        let has_no_prefix = matches!(pattern, Expr::Const(Datum::Text(text), _) if text.starts_with(['%', '_']));
        (self.usable(column, pattern) && !has_no_prefix).then_some((column.0, Test::Like(pattern)))
    }

    /// Matches `column = ANY (array)`.
    fn any_of<'e>(&self, array: &'e Expr, test: &'e Expr) -> Option<(usize, Test<'e>)> {
        let [left, right] = equality(test)?;
        let column = self.column(left)?;
        let plain = matches!(without_relabel(right), Expr::Element(ty) if comparable(column.1, ty.id));
        (plain && self.has_value(array)).then_some((column.0, Test::InArray(array)))
    }

    /// Matches `column IN (subquery)`.
    fn among_rows<'e>(&self, expr: &Expr, subquery: &'e Subquery, test: &'e Expr) -> Option<(usize, Test<'e>)> {
        let Some(QuantifiedTest::Among(pairs)) = QuantifiedTest::of(test, false) else { return None };
        let [Compared { operand, member, .. }] = pairs[..] else { return None };
        let (column, own) = (self.column(operand)?, subquery.query.columns[0].ty.id);
        let usable = matches!(without_relabel(member), Expr::SubColumn(..))
            && [member.ty().id, own].iter().all(|ty| comparable(column.1, *ty))
            && subquery.outer.iter().all(|(rel, ..)| *rel != self.rel)
            && !is_volatile(expr);
        Some((column.0, Test::InRows(subquery, Type::plain(own.array().filter(|_| usable && !own.nests())?))))
    }

    /// Matches `column = a OR column = b OR ...`.
    fn alternatives<'e>(&self, args: &'e [Expr]) -> Option<(usize, Test<'e>)> {
        let mut column = None;
        let mut values = Vec::with_capacity(args.len());
        for arg in args {
            let (found, test) = self.find(arg)?;
            match test {
                _ if *column.get_or_insert(found) != found => return None,
                Test::Equal(value) => values.push(value),
                Test::OneOf(more) => values.extend(more),
                _ => return None,
            }
        }
        Some((column?, Test::OneOf(values)))
    }

    /// Matches `a > x OR (a = x AND b > y)`, which is also what the binder makes of `(a, b) > (x, y)`.
    fn row_range<'e>(&self, expr: &'e Expr) -> Option<(usize, Test<'e>)> {
        let strict = |comparison| match comparison {
            Comparison::LessEqual => Comparison::Less,
            Comparison::GreaterEqual => Comparison::Greater,
            other => other,
        };
        let Expr::Or(arms) = expr else {
            let (column, comparison, value) = self.comparison(expr).filter(|found| found.1 != Comparison::Equal)?;
            return Some((column, Test::RowRange(strict(comparison), vec![(column, value)])));
        };
        let [beyond, Expr::And(tie)] = arms.as_slice() else { return None };
        let ((column, direction, value), [equal, rest]) = (self.comparison(beyond)?, tie.as_slice()) else {
            return None;
        };
        let (tied, Comparison::Equal, same) = self.comparison(equal)? else { return None };
        // Under a linguistic collation, only the first arm compares sort keys.
        let indexed = self.expressions.iter().find(|(own, _)| *own == column).and_then(|(_, own)| own.as_sort_key());
        let (compared, bound) = match indexed {
            Some((source, _)) => (self.column(source)?.0, value.as_sort_key()?.0),
            None => (column, value),
        };
        if direction == Comparison::Equal || tied != compared || !same.is_same(bound) {
            return None;
        }
        let mut bounds = vec![(column, value)];
        // After a comparison that includes equality, later columns do not narrow the range.
        if let Some((_, Test::RowRange(further, more))) = self.row_range(rest)
            && further == direction
        {
            bounds.extend(more);
        }
        Some((column, Test::RowRange(strict(direction), bounds)))
    }

    /// Returns the position and type of the column or indexed expression that `expr` is, ignoring binary-compatible
    /// casts.
    pub(super) fn column(&self, expr: &Expr) -> Option<(usize, TypeId)> {
        if let Some((column, _)) = self.expressions.iter().find(|(_, indexed)| indexed.is_same(expr)) {
            return Some((*column, expr.ty().id));
        }
        match expr {
            Expr::Column(rel, column, ty) if *rel == self.rel => Some((*column, ty.id)),
            Expr::RowId(rel) if *rel == self.rel => Some((ROW_ID_COLUMN, TypeId::INT8)),
            Expr::Relabel(arg, ty) => self.column(arg).filter(|(_, own)| comparable(*own, ty.id)),
            _ => None,
        }
    }

    fn usable(&self, column: (usize, TypeId), value: &Expr) -> bool {
        comparable(column.1, value.ty().id) && self.has_value(value)
    }

    /// Returns whether the value is known before the scan starts and stays constant during it.
    pub(super) fn has_value(&self, value: &Expr) -> bool {
        !relations(value).contains(&self.rel) && !is_volatile(value)
    }
}

fn without_relabel(expr: &Expr) -> &Expr {
    match expr {
        Expr::Relabel(arg, ty) if comparable(arg.ty().id, ty.id) => without_relabel(arg),
        expr => expr,
    }
}
