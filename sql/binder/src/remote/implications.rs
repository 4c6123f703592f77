//! What a conjunction of conditions implies for each of its relations.

use std::collections::{BTreeMap, VecDeque};

use super::{ColumnId, FixedColumns, as_column, sides, with_column};
use crate::tree::{Expr, RelId};

/// A list of conditions, indexed so that looking up one relation does not take longer in a larger join.
pub(super) struct Implications<'a> {
    /// The conditions that read only one relation.
    own: BTreeMap<RelId, Vec<&'a Expr>>,
    pub(super) equal: EqualColumns,
    /// The columns that must equal a fixed value, directly or through `equal`.
    fixed: FixedColumns,
}

impl<'a> Implications<'a> {
    /// `outside` has the columns that other conditions have fixed.
    pub(super) fn of(conditions: &[&'a Expr], outside: &FixedColumns) -> Self {
        let equal = EqualColumns::of(conditions);
        let known = equal.0.keys().filter_map(|place| Some((*place, outside.get(place)?.clone())));
        let mut fixed: FixedColumns = known.collect();
        let mut own: BTreeMap<RelId, Vec<&Expr>> = BTreeMap::new();
        for &condition in conditions {
            if let [(first, ..), others @ ..] = &*condition.columns()
                && others.iter().all(|(rel, ..)| rel == first)
            {
                own.entry(*first).or_default().push(condition);
            }
            let Some([left, right]) = sides(condition) else { continue };
            for (column, value) in [(left, right), (right, left)] {
                if let Some((place, _)) = as_column(column).filter(|_| value.columns().is_empty()) {
                    fixed.insert(place, condition.clone());
                }
            }
        }
        equal.propagate(&mut fixed, |condition, to| with_column(condition.clone(), to));
        Self { own, equal, fixed }
    }

    /// Returns the conditions that read `rel` and no other relation.
    pub(super) fn conditions_only_on(&self, rel: RelId) -> Vec<Expr> {
        self.own.get(&rel).into_iter().flatten().map(|condition| (*condition).clone()).collect()
    }

    /// Returns the columns of `rel` that these conditions or those `outside` fix.
    pub(super) fn fixed_columns(&self, rel: RelId, outside: &FixedColumns) -> FixedColumns {
        let found = columns_of(outside, rel).chain(columns_of(&self.fixed, rel));
        found.map(|(place, condition)| (*place, condition.clone())).collect()
    }
}

/// For each column, the columns of the same type that a condition equates with it.
pub(super) struct EqualColumns(BTreeMap<ColumnId, Vec<ColumnId>>);

impl EqualColumns {
    fn of(conditions: &[&Expr]) -> Self {
        let mut equal: BTreeMap<ColumnId, Vec<ColumnId>> = BTreeMap::new();
        for [left, right] in conditions.iter().filter_map(|condition| sides(condition)) {
            if let (Some((one, ty)), Some((other, their))) = (as_column(left), as_column(right))
                && ty == their
            {
                equal.entry(one).or_default().push(other);
                equal.entry(other).or_default().push(one);
            }
        }
        Self(equal)
    }

    /// Returns the columns of `rel` that equal a column of another relation, each with that column.
    pub(super) fn with_other_relations(&self, rel: RelId) -> Vec<(usize, ColumnId)> {
        let pairs = columns_of(&self.0, rel).flat_map(|((_, own), all)| all.iter().map(|other| (*own, *other)));
        pairs.filter(|(_, (other, _))| *other != rel).collect()
    }

    /// Propagates the entries of `known` transitively. `derive` adapts an entry to another column.
    pub(super) fn propagate<T>(&self, known: &mut BTreeMap<ColumnId, T>, derive: impl Fn(&T, ColumnId) -> T) {
        let mut pending: VecDeque<ColumnId> = known.keys().copied().collect();
        while let Some(from) = pending.pop_front() {
            for to in self.0.get(&from).into_iter().flatten() {
                if !known.contains_key(to) {
                    known.insert(*to, derive(&known[&from], *to));
                    pending.push_back(*to);
                }
            }
        }
    }
}

fn columns_of<T>(columns: &BTreeMap<ColumnId, T>, rel: RelId) -> impl Iterator<Item = (&ColumnId, &T)> {
    columns.range((rel, 0)..=(rel, usize::MAX))
}
