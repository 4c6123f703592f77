//! Extraction of index conditions on single columns from a list of conjuncts.

use cairn_sql_binder::quantified::{Compared, QuantifiedTest};
use cairn_sql_binder::tree::{Expr, ROW_ID_COLUMN, RelId, Subquery};
use cairn_sql_types::Type;
use cairn_sql_types::comparison::{Comparison, comparable};

use super::walk;
use crate::shape::TableShape;

/// A condition on one column that an index can enforce.
pub(crate) struct Term<'e> {
    /// The position of the condition among the conjuncts.
    pub(crate) conjunct: usize,
    pub(crate) column: usize,
    pub(crate) test: Test<'e>,
}

/// The test that a term applies to its column.
pub(crate) enum Test<'e> {
    /// Equal to this value.
    Equal(&'e Expr),
    /// Equal to one of these values.
    OneOf(Vec<&'e Expr>),
    /// Equal to an element of this array.
    InArray(&'e Expr),
    /// Equal to a value of a one-column subquery, whose values are collected into an array of this type.
    InRows(&'e Subquery, Type),
    IsNull,
    Lower {
        value: &'e Expr,
        inclusive: bool,
    },
    Upper {
        value: &'e Expr,
        inclusive: bool,
    },
}

impl Test<'_> {
    /// Returns whether the cross product of both tests' values may be enumerated. The size of a subquery is unknown, so
    /// it combines only with single values.
    pub(crate) fn combines_with(&self, other: &Test<'_>) -> bool {
        let is_one = |test: &Test<'_>| matches!(test, Test::Equal(_) | Test::IsNull);
        is_one(self) || is_one(other) || ![self, other].iter().any(|test| matches!(test, Test::InRows(..)))
    }
}

/// Returns the terms on `rel` whose values depend only on the relations in `placed`.
pub(crate) fn terms<'e>(conjuncts: &[&'e Expr], rel: RelId, placed: &[RelId], shape: &TableShape) -> Vec<Term<'e>> {
    let columns = shape.table.columns.len();
    let indexed = shape.expressions.iter().enumerate().map(|(at, stored)| (columns + at, stored.over(rel)));
    let finder = Finder { rel, placed, expressions: indexed.collect() };
    let found =
        |(conjunct, expr): (usize, &&'e Expr)| finder.find(expr).map(|(column, test)| Term { conjunct, column, test });
    conjuncts.iter().enumerate().filter_map(found).collect()
}

struct Finder<'a> {
    rel: RelId,
    placed: &'a [RelId],
    /// Indexed expressions, with their column numbers in key parts.
    expressions: Vec<(usize, Expr)>,
}

impl Finder<'_> {
    fn find<'e>(&self, expr: &'e Expr) -> Option<(usize, Test<'e>)> {
        match expr {
            Expr::Call { function, args, .. } => {
                let [left, right] = args.as_slice() else { return None };
                let comparison = Comparison::of(function)?;
                let (column, comparison, value) = match (self.column(left), self.column(right)) {
                    (Some(column), None) => (column, comparison, right),
                    (None, Some(column)) => (column, comparison.commuted(), left),
                    _ => return None,
                };
                self.usable(column, value).then(|| (column.0, test(comparison, value)))
            }
            Expr::InList { arg, list, equal, negated: false } => {
                let column = self.column(arg)?;
                let usable = Comparison::of(equal) == Some(Comparison::Equal)
                    && list.iter().all(|value| self.usable(column, value));
                usable.then(|| (column.0, Test::OneOf(list.iter().collect())))
            }
            Expr::Quantified { array, test, all: false } => self.any_of(array, test),
            Expr::QuantifiedSubquery { subquery, test, all: false } => self.among_rows(subquery, test),
            Expr::IsNull { arg, negated: false } => Some((self.column(arg)?.0, Test::IsNull)),
            Expr::Or(args) => self.alternatives(args),
            _ => None,
        }
    }

    /// Matches `column = ANY (array)`.
    fn any_of<'e>(&self, array: &'e Expr, test: &'e Expr) -> Option<(usize, Test<'e>)> {
        let Expr::Call { function, args, .. } = test else { return None };
        let [left, right] = args.as_slice() else { return None };
        let column = self.column(left)?;
        let plain = matches!(right, Expr::Element(ty) if comparable(column.1, ty.id));
        let usable = plain && Comparison::of(function) == Some(Comparison::Equal) && self.has_value(array);
        usable.then_some((column.0, Test::InArray(array)))
    }

    /// Matches `column IN (subquery)`.
    fn among_rows<'e>(&self, subquery: &'e Subquery, test: &'e Expr) -> Option<(usize, Test<'e>)> {
        let Some(QuantifiedTest::Among(pairs)) = QuantifiedTest::of(test, false) else { return None };
        let [Compared { operand, member, .. }] = pairs[..] else { return None };
        let column = self.column(operand)?;
        let (Expr::SubColumn(_, ty) | Expr::Relabel(_, ty)) = member else { return None };
        let own = subquery.query.columns[0].ty.id;
        let is_as_it_is = !member.any(|part| !matches!(part, Expr::SubColumn(..) | Expr::Relabel(..)));
        let usable =
            is_as_it_is && subquery.outer.is_empty() && [ty.id, own].iter().all(|ty| comparable(column.1, *ty));
        Some((column.0, Test::InRows(subquery, Type::plain(own.array().filter(|_| usable && !own.nests())?))))
    }

    /// Matches `column = a OR column = b OR ...`.
    fn alternatives<'e>(&self, args: &'e [Expr]) -> Option<(usize, Test<'e>)> {
        let mut column = None;
        let mut values = Vec::with_capacity(args.len());
        for arg in args {
            let (found, test) = self.find(arg)?;
            if *column.get_or_insert(found) != found {
                return None;
            }
            match test {
                Test::Equal(value) => values.push(value),
                Test::OneOf(more) => values.extend(more),
                _ => return None,
            }
        }
        Some((column?, Test::OneOf(values)))
    }

    /// Returns the position and type of the column or indexed expression that `expr` is, ignoring binary-compatible
    /// casts.
    fn column(&self, expr: &Expr) -> Option<(usize, cairn_sql_types::TypeId)> {
        if let Some((column, _)) = self.expressions.iter().find(|(_, indexed)| indexed.is_same(expr)) {
            return Some((*column, expr.ty().id));
        }
        match expr {
            Expr::Column(rel, column, ty) if *rel == self.rel => Some((*column, ty.id)),
            Expr::RowId(rel) if *rel == self.rel => Some((ROW_ID_COLUMN, cairn_sql_types::TypeId::INT8)),
            Expr::Relabel(arg, ty) => self.column(arg).filter(|(_, own)| comparable(*own, ty.id)),
            _ => None,
        }
    }

    fn usable(&self, column: (usize, cairn_sql_types::TypeId), value: &Expr) -> bool {
        comparable(column.1, value.ty().id) && self.has_value(value)
    }

    /// Returns whether the value is known before the scan starts and stays constant during it.
    fn has_value(&self, value: &Expr) -> bool {
        let mut known = true;
        walk::relations(value, &mut |rel| known = known && self.placed.contains(&rel));
        known && !walk::is_volatile(value)
    }
}

fn test(comparison: Comparison, value: &Expr) -> Test<'_> {
    match comparison {
        Comparison::Equal => Test::Equal(value),
        Comparison::Greater => Test::Lower { value, inclusive: false },
        Comparison::GreaterEqual => Test::Lower { value, inclusive: true },
        Comparison::Less => Test::Upper { value, inclusive: false },
        Comparison::LessEqual => Test::Upper { value, inclusive: true },
    }
}
