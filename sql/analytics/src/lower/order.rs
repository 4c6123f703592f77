//! The order of inner joins.
//!
//! Greedy: of all pairs of units that an equality connects, the pair with the fewest rows is joined, again and again; then those
//! that [an array](super::one_of) connects. Others are multiplied last, the smallest first. How many rows a join gives:
//!
//! ```text
//! equalities cover a unique key of one side     left * right / rows of the key's table
//! other equalities                              left * right / 200, or the smaller side where it has fewer rows
//! none                                          left * right
//! ```

use cairn_sql_binder::tree::{Expr as Tree, FromItem, RelId};
use cairn_sql_catalog::schema::{Table, TableKey};
use cairn_sql_types::SqlError;
use cairn_sql_types::comparison::Comparison;
use datafusion::common::JoinType;
use rustc_hash::FxHashSet;

use super::Lowerer;
use super::build::{has_subquery, one_row, rels};
use super::one_of::OneOf;
use super::scope::{Plan, is_volatile};

/// Different values of a column about which nothing is known.
const VALUES: usize = 200;

/// Rows that an item gives for each row that it depends on.
const ROWS_PER_ROW: usize = 10;

/// One operand of the join order.
pub(super) struct Unit {
    pub(super) plan: Plan,
    pub(super) rels: FxHashSet<RelId>,
    /// As expected.
    pub(super) rows: usize,
    keys: Vec<UniqueKey>,
}

/// A key of one of a unit's tables.
struct UniqueKey {
    columns: Vec<(RelId, usize)>,
    /// Of the whole table.
    rows: usize,
}

/// An item that uses columns of others.
pub(super) struct Waiting<'a> {
    pub(super) item: &'a FromItem,
    pub(super) needs: FxHashSet<RelId>,
    pub(super) rels: FxHashSet<RelId>,
}

impl Unit {
    /// A unit without keys.
    pub(super) fn new(plan: Plan, rels: FxHashSet<RelId>, rows: usize) -> Self {
        Self { plan, rels, rows, keys: Vec::new() }
    }

    /// The unit of a table that has `rows` rows in all.
    pub(super) fn with_keys(mut self, table: &Table, rel: RelId, rows: usize) -> Self {
        let key = |columns: Vec<usize>| UniqueKey {
            columns: columns.into_iter().map(|column| (rel, column)).collect(),
            rows,
        };
        if let TableKey::Primary { columns, .. } = &table.key {
            self.keys.push(key(columns.to_vec()));
        }
        self.keys.extend(table.indexes.iter().filter_map(|index| index.key()).map(key));
        self
    }
}

impl Lowerer {
    /// All units and items joined; conditions are applied as soon as their columns are there. Those that are `late` stay, as a rule.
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
            let mut next = match (best_pair(&units, open), ready(&units, &waiting)) {
                (Some((a, b)), _) => self.join_pair(&mut units, (a, b), open)?,
                (None, Some((unit, item))) => {
                    let (mut unit, waiting) = (units.remove(unit), waiting.remove(item));
                    unit.plan = self.dependent(unit.plan, waiting.item)?;
                    unit.rels.extend(waiting.rels);
                    unit.rows = unit.rows.saturating_mul(ROWS_PER_ROW);
                    unit
                }
                (None, None) if self.connect_by_subquery(&mut units, late, open)? => continue,
                (None, None) if units.len() > 1 => {
                    units.sort_by_key(|unit| unit.rows);
                    let pair = pair_by_elements(&units, open).unwrap_or((0, 1));
                    self.join_pair(&mut units, pair, open)?
                }
                (None, None) if waiting.is_empty() => return Ok(units.remove(0)),
                _ => return Err(SqlError::unsupported("this nesting of outer joins and outer references in FROM")),
            };
            self.apply(&mut next, open)?;
            units.push(next);
        }
    }

    /// Where only `b.id = (SELECT ... a.k)` connects two units, computes the subquery for its unit, which leaves a plain equality.
    fn connect_by_subquery(
        &mut self,
        units: &mut [Unit],
        late: &mut Vec<Tree>,
        open: &mut Vec<Tree>,
    ) -> Result<bool, SqlError> {
        let connects = |(at, condition): (usize, &Tree)| {
            let pair = pairs(units)
                .find(|(a, b)| !is_volatile(condition) && equal_sides(condition, &units[*a], &units[*b]).is_some());
            Some((at, pair?))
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

    /// Applies the conditions that a unit can answer alone.
    pub(super) fn apply(&mut self, unit: &mut Unit, open: &mut Vec<Tree>) -> Result<(), SqlError> {
        let (mine, others): (Vec<Tree>, Vec<Tree>) = std::mem::take(open).into_iter().partition(|condition| {
            let rels = rels(condition);
            !rels.is_empty() && rels.is_subset(&unit.rels)
        });
        *open = others;
        self.filters(&mut unit.plan, &mine)
    }

    /// Applies conditions over queries that stand for themselves to the unit whose columns they test, before anything is joined: most
    /// of them leave few rows. The other conditions are returned.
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

    fn join_pair(
        &mut self,
        units: &mut Vec<Unit>,
        (a, b): (usize, usize),
        open: &mut Vec<Tree>,
    ) -> Result<Unit, SqlError> {
        debug_assert!(a < b, "a pair in order");
        let right = units.remove(b);
        let left = units.remove(a);
        let rows = joined_rows(&left, &right, open).unwrap_or_else(|| left.rows.saturating_mul(right.rows));
        // DataFusion builds its table from the left side.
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

/// The connected pair with the fewest rows after its join, in order of place.
fn best_pair(units: &[Unit], open: &[Tree]) -> Option<(usize, usize)> {
    let connected = pairs(units).filter_map(|(a, b)| Some((joined_rows(&units[a], &units[b], open)?, (a, b))));
    connected.min_by_key(|(rows, _)| *rows).map(|(_, pair)| pair)
}

/// The first pair of which one has an array, and the other what is looked for in it.
fn pair_by_elements(units: &[Unit], open: &[Tree]) -> Option<(usize, usize)> {
    let conditions: Vec<OneOf<'_>> = open.iter().filter_map(OneOf::of).collect();
    let looks =
        |a: usize, b: usize| conditions.iter().any(|one| is_split(one.operand, &one.array, &units[a], &units[b]));
    pairs(units).find(|(a, b)| looks(*a, *b) || looks(*b, *a))
}

fn pairs(units: &[Unit]) -> impl Iterator<Item = (usize, usize)> {
    (0..units.len()).flat_map(|a| (a + 1..units.len()).map(move |b| (a, b)))
}

/// An item whose needs one of the units has.
fn ready(units: &[Unit], waiting: &[Waiting<'_>]) -> Option<(usize, usize)> {
    waiting.iter().enumerate().find_map(|(number, item)| {
        let unit = units.iter().position(|unit| item.needs.is_subset(&unit.rels))?;
        Some((unit, number))
    })
}

/// Rows of the join of two units that an equality connects.
fn joined_rows(left: &Unit, right: &Unit, open: &[Tree]) -> Option<usize> {
    let sides: Vec<(&Tree, &Tree)> = open.iter().filter_map(|condition| equal_sides(condition, left, right)).collect();
    if sides.is_empty() {
        return None;
    }
    let left_columns: Vec<_> = sides.iter().filter_map(|(side, _)| column(side)).collect();
    let right_columns: Vec<_> = sides.iter().filter_map(|(_, side)| column(side)).collect();
    let covered = |unit: &Unit, given: &[(RelId, usize)]| {
        let keys = unit.keys.iter().filter(|key| key.columns.iter().all(|column| given.contains(column)));
        keys.map(|key| key.rows).max()
    };
    let values = covered(left, &left_columns).max(covered(right, &right_columns));
    let values = values.unwrap_or_else(|| VALUES.min(left.rows).min(right.rows));
    // Rows of two tables multiply beyond what a usize holds.
    let rows = left.rows as u128 * right.rows as u128 / values.max(1) as u128;
    Some(usize::try_from(rows).unwrap_or(usize::MAX))
}

/// The two sides of an equality between the two units.
fn equal_sides<'a>(condition: &'a Tree, left: &Unit, right: &Unit) -> Option<(&'a Tree, &'a Tree)> {
    let Tree::Call { function, args, .. } = condition else { return None };
    let (Some(Comparison::Equal), [a, b]) = (Comparison::of(function), args.as_slice()) else { return None };
    [(a, b), (b, a)].into_iter().find(|(a, b)| is_split(a, b, left, right))
}

/// Is the first expression about the left unit alone, and the second about the right one?
fn is_split(a: &Tree, b: &Tree, left: &Unit, right: &Unit) -> bool {
    [(a, left), (b, right)].iter().all(|(side, unit)| {
        let used = rels(side);
        !used.is_empty() && used.is_subset(&unit.rels)
    })
}

fn column(side: &Tree) -> Option<(RelId, usize)> {
    match side {
        Tree::Column(rel, column, _) => Some((*rel, *column)),
        Tree::Relabel(inner, _) => column(inner),
        _ => None,
    }
}

/// The unit that has all columns that a condition tests.
fn tested(condition: &Tree, units: &[Unit]) -> Option<usize> {
    let rels = rels(condition);
    units.iter().position(|unit| !rels.is_empty() && rels.is_subset(&unit.rels))
}

/// Is it (NOT) IN or the like over a query that uses nothing from outside, or a comparison with the value of such queries?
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

/// One row of how many is expected to fulfil such a condition.
fn share_of(condition: &Tree) -> usize {
    match condition {
        Tree::Call { function, .. } if Comparison::of(function) == Some(Comparison::Equal) => 50,
        _ => 4,
    }
}
