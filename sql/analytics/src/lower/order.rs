//! Greedy ordering of inner joins.
//!
//! Of all pairs of units that an equality connects, the pair with the smallest estimated result is joined first. Pairs
//! that [an array condition](super::one_of) connects come next, then those that any other condition connects, and cross
//! joins last, smallest first. The estimates are:
//!
//! ```text
//! equalities cover a unique key of one side     left * right / rows of the key's table
//! other equalities                              left * right / min(200, left, right)
//! no equality                                   left * right
//! ```

use std::collections::BTreeMap;

use cairn_sql_binder::tree::{Expr as Tree, FromItem, RelId};
use cairn_sql_catalog::schema::{Table, TableKey};
use cairn_sql_types::SqlError;
use cairn_sql_types::comparison::Comparison;
use datafusion::common::JoinType;
use rustc_hash::{FxHashMap, FxHashSet};

use super::Lowerer;
use super::build::{has_subquery, one_row, rels};
use super::one_of::OneOf;
use super::scope::{Plan, is_volatile};

/// Assumed number of distinct values in a column.
const VALUES: usize = 200;

/// Assumed rows that a LATERAL item returns per outer row.
const ROWS_PER_ROW: usize = 10;

/// An operand of join ordering: a relation or a join of several.
pub(super) struct Unit {
    pub(super) plan: Plan,
    pub(super) rels: FxHashSet<RelId>,
    /// The estimated row count.
    pub(super) rows: usize,
    keys: FxHashMap<RelId, Vec<UniqueKey>>,
}

/// A unique key of one of a unit's tables.
struct UniqueKey {
    columns: Vec<usize>,
    /// The row count of the whole table.
    rows: usize,
}

/// A FROM item that must wait for the relations that it refers to.
pub(super) struct Waiting<'a> {
    pub(super) item: &'a FromItem,
    pub(super) needs: FxHashSet<RelId>,
    pub(super) rels: FxHashSet<RelId>,
}

impl Unit {
    /// Creates a unit without unique keys.
    pub(super) fn new(plan: Plan, rels: FxHashSet<RelId>, rows: usize) -> Self {
        Self { plan, rels, rows, keys: FxHashMap::default() }
    }

    /// Adds the unique keys of a table that has `rows` rows in total.
    pub(super) fn with_keys(mut self, table: &Table, rel: RelId, rows: usize) -> Self {
        let key = |columns: Vec<usize>| UniqueKey { columns, rows };
        let keys = self.keys.entry(rel).or_default();
        if let TableKey::Primary { columns, .. } = &table.key {
            keys.push(key(columns.to_vec()));
        }
        keys.extend(table.indexes.iter().filter_map(|index| index.key()).map(key));
        self
    }
}

impl Lowerer {
    /// Joins all units and waiting items, applying each `open` condition as soon as its columns are available. A `late`
    /// condition is consumed only if it is needed to connect two units.
    pub(super) fn in_order(
        &mut self,
        mut units: Vec<Unit>,
        mut waiting: Vec<Waiting<'_>>,
        open: &mut Vec<Tree>,
        late: &mut Vec<Tree>,
    ) -> Result<Unit, SqlError> {
        if units.is_empty() {
            units.push(Unit::new(one_row(), FxHashSet::default(), 1));
        }
        loop {
            self.run.check_cancel()?;
            let mut next = match (best_pair(&units, open), ready(&units, &waiting)) {
                (Some((a, b)), _) => self.join_pair(&mut units, (a, b), open)?,
                (None, Some((unit, item))) => {
                    let (mut unit, waiting) = (units.remove(unit), waiting.remove(item));
                    let guards = self.take_guards(waiting.item, [&mut *open, &mut *late]);
                    unit.plan = self.dependent(unit.plan, waiting.item, guards)?;
                    unit.rels.extend(waiting.rels);
                    unit.rows = unit.rows.saturating_mul(ROWS_PER_ROW);
                    unit
                }
                (None, None) if self.connect_by_subquery(&mut units, late, open)? => continue,
                (None, None) if units.len() > 1 => {
                    units.sort_by_key(|unit| unit.rows);
                    let pair =
                        pair_by_elements(&units, open).or_else(|| pair_by_condition(&units, open)).unwrap_or((0, 1));
                    self.join_pair(&mut units, pair, open)?
                }
                (None, None) if waiting.is_empty() => return Ok(units.remove(0)),
                _ => return Err(SqlError::unsupported("this nesting of outer joins and outer references in FROM")),
            };
            self.apply(&mut next, open)?;
            units.push(next);
        }
    }

    /// If a condition such as `b.id = (SELECT ... a.k)` connects two units, computes the subquery in its unit, which
    /// leaves a plain equality.
    fn connect_by_subquery(
        &mut self,
        units: &mut [Unit],
        late: &mut Vec<Tree>,
        open: &mut Vec<Tree>,
    ) -> Result<bool, SqlError> {
        let owners = Owners::of(&*units);
        let connects = |(at, condition): (usize, &Tree)| {
            let (pair, _) = owners.equality(condition).filter(|_| !is_volatile(condition))?;
            Some((at, pair))
        };
        let Some((at, (a, b))) = late.iter().enumerate().find_map(connects) else { return Ok(false) };
        let equality = late.remove(at).map_children(&mut |side| {
            let own = if rels(&side).is_subset(&units[a].rels) { a } else { b };
            let side = self.without_subqueries(&mut units[own].plan, side)?;
            units[own].rels.extend(rels(&side));
            Ok(side)
        })?;
        open.push(equality);
        Ok(true)
    }

    /// Applies the conditions that refer only to this unit.
    pub(super) fn apply(&mut self, unit: &mut Unit, open: &mut Vec<Tree>) -> Result<(), SqlError> {
        let (mine, others): (Vec<Tree>, Vec<Tree>) = std::mem::take(open).into_iter().partition(|condition| {
            let rels = rels(condition);
            !rels.is_empty() && rels.is_subset(&unit.rels)
        });
        *open = others;
        self.filters(&mut unit.plan, &mine)
    }

    /// Applies conditions with uncorrelated subqueries to the unit that they test, before any join, because they are
    /// usually selective. Returns the other conditions.
    pub(super) fn early_semijoins(&mut self, units: &mut [Unit], conditions: Vec<Tree>) -> Result<Vec<Tree>, SqlError> {
        let mut late = Vec::new();
        for condition in conditions {
            let place = match is_alone(&condition) {
                true => tested(&condition, units),
                false => None,
            };
            match place {
                Some(place) => {
                    units[place].rows = units[place].rows.div_ceil(share_of(&condition));
                    self.condition(&mut units[place].plan, condition)?;
                }
                None => late.push(condition),
            }
        }
        Ok(late)
    }

    fn join_pair(&mut self, units: &mut Vec<Unit>, (a, b): Pair, open: &mut Vec<Tree>) -> Result<Unit, SqlError> {
        debug_assert!(a < b, "a pair in order");
        let right = units.remove(b);
        let left = units.remove(a);
        let rows = match Owners::of([&left, &right]).equalities(open).get(&(0, 1)) {
            Some(sides) => joined_rows(&left, &right, sides),
            None => left.rows.saturating_mul(right.rows),
        };
        // DataFusion builds the hash table from the left side.
        let (mut left, right) = if left.rows <= right.rows { (left, right) } else { (right, left) };
        left.rels.extend(&right.rels);
        left.keys.extend(right.keys);
        let (on, others): (Vec<Tree>, Vec<Tree>) = std::mem::take(open).into_iter().partition(|condition| {
            let used = rels(condition);
            !used.is_empty() && used.is_subset(&left.rels)
        });
        *open = others;
        let plan = self.join(left.plan, right.plan, JoinType::Inner, &on)?;
        Ok(Unit { plan, rows, ..left })
    }
}

/// The positions of two units, in ascending order.
type Pair = (usize, usize);

/// The operands of a condition on a [`Pair`], in the order of the units.
type Sides<'a> = (&'a Tree, &'a Tree);

/// The position of the unit that has each relation. With it, one pass over the conditions finds all connected pairs.
struct Owners(FxHashMap<RelId, usize>);

impl Owners {
    fn of<'a>(units: impl IntoIterator<Item = &'a Unit>) -> Self {
        Self(units.into_iter().zip(0..).flat_map(|(unit, at)| unit.rels.iter().map(move |rel| (*rel, at))).collect())
    }

    /// Returns the units that an expression refers to, in ascending order, if they have all of its relations.
    fn used_by(&self, expr: &Tree) -> Option<Vec<usize>> {
        let mut used = rels(expr).iter().map(|rel| self.0.get(rel).copied()).collect::<Option<Vec<_>>>()?;
        used.sort_unstable();
        used.dedup();
        Some(used)
    }

    /// Returns the units of two operands, if each refers to exactly one unit and these differ.
    fn split<'a>(&self, one: &'a Tree, other: &'a Tree) -> Option<(Pair, Sides<'a>)> {
        match (&*self.used_by(one)?, &*self.used_by(other)?) {
            (&[a], &[b]) if a < b => Some(((a, b), (one, other))),
            (&[b], &[a]) if a < b => Some(((a, b), (other, one))),
            _ => None,
        }
    }

    /// Returns the units that a condition connects, if it is an equality.
    fn equality<'a>(&self, condition: &'a Tree) -> Option<(Pair, Sides<'a>)> {
        let Tree::Call { function, args, .. } = condition else { return None };
        let (Some(Comparison::Equal), [one, other]) = (Comparison::of(function), args.as_slice()) else { return None };
        self.split(one, other)
    }

    /// Groups the equalities by the units that they connect.
    fn equalities<'a>(&self, conditions: &'a [Tree]) -> BTreeMap<Pair, Vec<Sides<'a>>> {
        let mut found: BTreeMap<Pair, Vec<Sides<'a>>> = BTreeMap::new();
        for (pair, sides) in conditions.iter().filter_map(|condition| self.equality(condition)) {
            found.entry(pair).or_default().push(sides);
        }
        found
    }
}

/// Returns the connected pair with the smallest estimated join.
fn best_pair(units: &[Unit], open: &[Tree]) -> Option<Pair> {
    let connected = Owners::of(units).equalities(open).into_iter();
    connected.min_by_key(|((a, b), sides)| joined_rows(&units[*a], &units[*b], sides)).map(|(pair, _)| pair)
}

/// Returns the first pair that an array condition connects.
fn pair_by_elements(units: &[Unit], open: &[Tree]) -> Option<Pair> {
    let owners = Owners::of(units);
    open.iter().filter_map(OneOf::of).filter_map(|one| Some(owners.split(one.operand, &one.array)?.0)).min()
}

/// Returns the pair with the fewest combinations of rows among those whose join a condition filters.
fn pair_by_condition(units: &[Unit], open: &[Tree]) -> Option<Pair> {
    let owners = Owners::of(units);
    let connected = open.iter().filter_map(|condition| <[usize; 2]>::try_from(owners.used_by(condition)?).ok());
    connected.map(Pair::from).min_by_key(|&(a, b)| (units[a].rows.saturating_mul(units[b].rows), a, b))
}

/// Returns a unit and a waiting item whose references that unit satisfies.
fn ready(units: &[Unit], waiting: &[Waiting<'_>]) -> Option<(usize, usize)> {
    waiting.iter().enumerate().find_map(|(number, item)| {
        let unit = units.iter().position(|unit| item.needs.is_subset(&unit.rels))?;
        Some((unit, number))
    })
}

/// Estimates the rows of a join on these equalities.
fn joined_rows(left: &Unit, right: &Unit, sides: &[Sides<'_>]) -> usize {
    let left_columns: Vec<_> = sides.iter().filter_map(|(side, _)| column(side)).collect();
    let right_columns: Vec<_> = sides.iter().filter_map(|(_, side)| column(side)).collect();
    let covered = |unit: &Unit, given: &[(RelId, usize)]| {
        let keys = given.iter().flat_map(|(rel, _)| unit.keys.get(rel).into_iter().flatten().map(|key| (*rel, key)));
        let keys = keys.filter(|(rel, key)| key.columns.iter().all(|column| given.contains(&(*rel, *column))));
        keys.map(|(_, key)| key.rows).max()
    };
    let values = covered(left, &left_columns).max(covered(right, &right_columns));
    let values = values.unwrap_or_else(|| VALUES.min(left.rows).min(right.rows));
    // The product of two row counts can overflow `usize`.
    let rows = left.rows as u128 * right.rows as u128 / values.max(1) as u128;
    usize::try_from(rows).unwrap_or(usize::MAX)
}

fn column(side: &Tree) -> Option<(RelId, usize)> {
    match side {
        Tree::Column(rel, column, _) => Some((*rel, *column)),
        Tree::Relabel(inner, _) => column(inner),
        _ => None,
    }
}

/// Returns the unit that has all columns of a condition.
fn tested(condition: &Tree, units: &[Unit]) -> Option<usize> {
    let rels = rels(condition);
    units.iter().position(|unit| !rels.is_empty() && rels.is_subset(&unit.rels))
}

/// Returns whether the condition is ANY or ALL over an uncorrelated subquery, or a comparison with an uncorrelated
/// scalar subquery.
fn is_alone(condition: &Tree) -> bool {
    match condition {
        Tree::Not(inner) => is_alone(inner),
        Tree::QuantifiedSubquery { subquery, test, .. } => {
            subquery.outer.is_empty() && !has_subquery(test) && !is_volatile(test)
        }
        Tree::Call { function, args, .. } if Comparison::of(function).is_some() => {
            let is_value = |arg: &Tree| matches!(arg, Tree::Scalar(subquery, _) if subquery.outer.is_empty());
            args.iter().any(is_value) && args.iter().all(|arg| is_value(arg) || !has_subquery(arg) && !is_volatile(arg))
        }
        _ => false,
    }
}

/// Returns the inverse of the assumed selectivity of such a condition.
fn share_of(condition: &Tree) -> usize {
    match condition {
        Tree::Call { function, .. } if Comparison::of(function) == Some(Comparison::Equal) => 50,
        _ => 4,
    }
}
