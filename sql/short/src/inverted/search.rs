//! Matching of conditions to inverted indexes. All posting lists of a table are in primary key order, so one search can
//! combine several indexes with AND and OR.

use std::sync::Arc;

use cairn_base::SpaceId;
use cairn_sql_binder::tree::{Expr, RelId};
use cairn_sql_catalog::index_keys::KeyClass;
use cairn_sql_catalog::schema::Index;
use cairn_sql_types::kernel::{EvalContext, Function};
use cairn_sql_types::{Datum, SqlError, TypeId};

use super::keys::{Key, KeyFinder};
use super::nearest::Nearest;
use super::operators::{Operator, Requirement};
use super::ordered::span;
use super::postings::{Node, PostingList, Postings};
use super::region::{Region, RegionScan};
use crate::shape::TableShape;

/// Returns the entries per row that an index has between two prefixes, inclusive.
type Share<'s> = dyn Fn(SpaceId, &[u8], &[u8]) -> f64 + 's;

/// A planned search of a table's inverted indexes.
#[derive(Debug, Default)]
pub(crate) struct Search {
    /// The conditions, all of which a row must satisfy.
    conditions: Vec<Condition>,
    /// The searched indexes, at least one.
    indexes: Vec<Arc<Index>>,
    /// The positions of the conjuncts that the search uses, and of those that its scan enforces.
    conjuncts: Vec<usize>,
    enforced: Vec<usize>,
    /// The tests by which the scan enforces them if the index does not prove them.
    pub(crate) recheck: Vec<Expr>,
    /// The order of a search by distance, which has no conditions.
    pub(crate) nearest: Option<Arc<Nearest>>,
}

#[derive(Debug)]
enum Condition {
    Test(Test),
    And(Vec<Condition>),
    Or(Vec<Condition>),
}

/// An operator applied to an index column.
#[derive(Debug)]
struct Test {
    key: Arc<Key>,
    operator: Operator,
    /// The position of the operand among the search's operands.
    operand: usize,
    /// Whether the operand is the array of `operator ANY (array)`.
    any: bool,
}

/// Plans a search for the conjuncts that inverted indexes of the table support. `is_known` returns whether an operand
/// is fixed during one scan.
///
/// Returns the search and its operands, which its scan evaluates. The caller must test all conjuncts on each row,
/// except for the [enforced](Search::enforced) ones.
pub(crate) fn find_search(
    shape: &TableShape,
    rel: RelId,
    conjuncts: &[&Expr],
    is_known: &dyn Fn(&Expr) -> bool,
) -> Option<(Search, Vec<Expr>)> {
    let mut operands = Vec::new();
    let keys = KeyFinder { shape, rel, conjuncts, is_known }.keys(&mut operands);
    if keys.is_empty() {
        return None;
    }
    let (mut matcher, mut search) = (Matcher { keys: &keys, is_known, operands }, Search::default());
    for (at, conjunct) in conjuncts.iter().enumerate() {
        let Some(condition) = matcher.condition(conjunct) else { continue };
        if let Some(test) = condition.provable() {
            // The predicate may protect the indexed expression from the other rows.
            search.recheck.extend(test.key.predicate.iter().chain([*conjunct]).cloned());
            search.enforced.push(at);
        }
        search.conjuncts.push(at);
        search.add(condition);
    }
    if search.conditions.is_empty() {
        search.add(keys.iter().find_map(|key| whole_group(shape, key))?);
    }
    Some((search, matcher.operands))
}

/// Returns a search for the fixed columns of an exclusion constraint alone, unless a B-tree index serves the first.
fn whole_group(shape: &TableShape, key: &Arc<Key>) -> Option<Condition> {
    let first = key.fixed.first()?;
    let mut leading = shape.all_indexes().filter(|own| shape.is_total(*own)).filter_map(|own| shape.parts(own).first());
    let test = Test { key: key.clone(), operator: Operator::Any, operand: first.operand, any: false };
    leading.all(|part| part.column != first.column).then_some(Condition::Test(test))
}

impl Search {
    /// Creates a search by distance. `filter` consists of all conjuncts, or is empty.
    pub(super) fn by_distance(nearest: Nearest, filter: Vec<Expr>) -> Self {
        let (indexes, enforced) = (vec![nearest.key.index.clone()], (0..filter.len()).collect());
        Self { indexes, enforced, recheck: filter, nearest: Some(Arc::new(nearest)), ..Self::default() }
    }

    fn add(&mut self, condition: Condition) {
        self.add_keys(&condition);
        self.conjuncts.sort_unstable();
        self.conjuncts.dedup();
        self.conditions.push(condition);
    }

    fn add_keys(&mut self, condition: &Condition) {
        match condition {
            Condition::Test(test) if self.indexes.iter().any(|known| known.oid == test.key.index.oid) => {}
            Condition::Test(Test { key, .. }) => {
                self.indexes.push(key.index.clone());
                self.conjuncts.extend(key.fixed.iter().map(|fixed| fixed.conjunct));
            }
            Condition::And(parts) | Condition::Or(parts) => parts.iter().for_each(|part| self.add_keys(part)),
        }
    }

    /// Returns all searched indexes.
    pub(crate) fn indexes(&self) -> &[Arc<Index>] {
        &self.indexes
    }

    /// Returns the positions of the conjuncts that the search uses.
    pub(crate) fn conjuncts(&self) -> &[usize] {
        &self.conjuncts
    }

    /// Returns the positions of the conjuncts that all rows of its scan satisfy.
    pub(crate) fn enforced(&self) -> &[usize] {
        &self.enforced
    }

    /// Returns the name of its scan in EXPLAIN.
    pub(crate) fn label(&self) -> &'static str {
        if self.nearest.is_some() { "Nearest Index Scan" } else { "Inverted Index Scan" }
    }

    /// Estimates the entries that a search by distance reads before its first row.
    pub(crate) fn startup_entries(&self) -> f64 {
        self.nearest.as_ref().map_or(0.0, |nearest| nearest.startup_entries())
    }

    /// Estimates the fraction of the rows that the search returns for these operand values.
    pub(crate) fn fraction(&self, operands: &[Datum], context: &EvalContext<'_>, share: &Share<'_>) -> Option<f64> {
        conjunction(&self.conditions, operands, context).ok()?.map_or(Some(1.0), |lookup| lookup.fraction(share))
    }

    /// Returns whether the entries prove the enforced conjuncts for these operand values.
    pub(super) fn is_exact(&self, operands: &[Datum]) -> bool {
        let mut tests = self.conditions.iter().filter_map(Condition::provable);
        tests.all(|test| test.operator.is_exact(&operands[test.operand]))
    }

    /// Starts a scan of the table in this space. Returns `None` if the operands exclude no row, as in `LIKE '%a%'`.
    pub(super) fn start(
        &self,
        table: SpaceId,
        operands: &[Datum],
        context: &EvalContext<'_>,
    ) -> Result<Option<Postings>, SqlError> {
        let Some(lookup) = conjunction(&self.conditions, operands, context)? else { return Ok(None) };
        let mut lists = Vec::new();
        let root = lookup.node(operands, &mut lists)?;
        Ok(Some(Postings::new(table, root, lists)))
    }
}

impl Condition {
    /// Returns the test, if the condition is one that entries can prove.
    fn provable(&self) -> Option<&Test> {
        let Condition::Test(test) = self else { return None };
        (matches!(test.operator, Operator::TextSearch) && !test.any && !test.key.may_drift).then_some(test)
    }

    /// Returns the entries that the condition requires, or `None` if every row is a candidate.
    fn lookup(&self, operands: &[Datum], context: &EvalContext<'_>) -> Result<Option<Lookup<'_>>, SqlError> {
        let alternatives: Option<Vec<Lookup<'_>>> = match self {
            Condition::Test(test) => match &operands[test.operand] {
                Datum::Array(array) if test.any => {
                    array.elements.iter().map(|operand| test.lookup(operand, context)).collect::<Result<_, _>>()?
                }
                operand => return test.lookup(operand, context),
            },
            Condition::Or(parts) => {
                parts.iter().map(|part| part.lookup(operands, context)).collect::<Result<_, _>>()?
            }
            Condition::And(parts) => return conjunction(parts, operands, context),
        };
        Ok(alternatives.map(|alternatives| Lookup::AtLeast(1, alternatives)))
    }
}

impl Test {
    fn lookup(&self, operand: &Datum, context: &EvalContext<'_>) -> Result<Option<Lookup<'_>>, SqlError> {
        Ok(self.operator.requirement(operand, context)?.map(|required| Lookup::new(&self.key, required)))
    }
}

fn conjunction<'s>(
    parts: &'s [Condition],
    operands: &[Datum],
    context: &EvalContext<'_>,
) -> Result<Option<Lookup<'s>>, SqlError> {
    let mut all: Vec<Lookup<'s>> = Vec::new();
    for part in parts {
        if let Some(lookup) = part.lookup(operands, context)?
            && !all.iter_mut().any(|known| known.narrow(&lookup))
        {
            all.push(lookup);
        }
    }
    Ok((!all.is_empty()).then_some(Lookup::AtLeast(all.len(), all)))
}

/// The entries that a condition requires for given operand values.
enum Lookup<'s> {
    Token(&'s Key, Vec<u8>),
    Region(&'s Key, Region),
    AtLeast(usize, Vec<Lookup<'s>>),
}

impl<'s> Lookup<'s> {
    fn new(key: &'s Key, required: Requirement) -> Self {
        match required {
            Requirement::Token(token) if key.skipped.is_empty() => Self::Token(key, token),
            Requirement::Token(token) => Self::Region(key, Region::of_spans([span(token.clone(), &token)])),
            Requirement::Region(region) => Self::Region(key, region),
            Requirement::AtLeast(count, parts) => {
                Self::AtLeast(count, parts.into_iter().map(|part| Self::new(key, part)).collect())
            }
        }
    }

    /// Intersects two regions that the only token of a value must be in, as for BETWEEN. Returns whether it has.
    fn narrow(&mut self, other: &Self) -> bool {
        if let (Self::Region(key, region), Self::Region(other_key, other)) = (self, other)
            && std::ptr::eq(*key, *other_key)
            && matches!(key.class, KeyClass::Ordered(_) | KeyClass::Range)
            && let Some(common) = region.intersection(other)
        {
            *region = common;
            return true;
        }
        false
    }

    /// Adds its posting lists and returns their combination.
    fn node(self, operands: &[Datum], lists: &mut Vec<PostingList>) -> Result<Node, SqlError> {
        let list = match self {
            Self::Token(key, token) => {
                key.prefix(operands)?.map(|prefix| PostingList::of_token(key.index.space, [prefix, token].concat()))
            }
            Self::Region(key, region) => key.prefix(operands)?.map(|prefix| {
                PostingList::of_region(RegionScan::new(key.index.space, &prefix, &key.skipped, key.class, region))
            }),
            Self::AtLeast(count, parts) => {
                let nodes = parts.into_iter().map(|part| part.node(operands, lists));
                return Ok(Node::at_least(count, nodes.collect::<Result<_, _>>()?));
            }
        };
        let Some(list) = list else { return Ok(Node::at_least(1, Vec::new())) };
        lists.push(list);
        Ok(Node::List(lists.len() - 1))
    }

    /// Returns `None` for an exclusion constraint, whose entries have no statistics.
    fn fraction(&self, share: &Share<'_>) -> Option<f64> {
        let between = |key: &Key, first: &[u8], last: &[u8]| {
            let position = key.position.as_slice();
            share(key.index.space, &[position, first].concat(), &[position, last].concat())
        };
        let fraction = match self {
            Self::Token(key, _) | Self::Region(key, _) if key.position.is_none() => return None,
            Self::Token(key, token) => between(key, token, token),
            Self::Region(key, region) => region.fraction(&|first, last| between(key, first, last)),
            Self::AtLeast(count, parts) => {
                let mut parts: Vec<f64> = parts.iter().map(|part| part.fraction(share)).collect::<Option<_>>()?;
                parts.sort_by(f64::total_cmp);
                // A match is in one of the rarest lists. Tokens are correlated, so each further one counts less.
                let (rarest, others) = parts.split_at((parts.len() + 1).saturating_sub(*count));
                rarest.iter().sum::<f64>() * others.iter().rev().fold(1.0, |rest: f64, own| (own * rest).sqrt())
            }
        };
        Some(fraction.min(1.0))
    }
}

struct Matcher<'a> {
    keys: &'a [Arc<Key>],
    is_known: &'a dyn Fn(&Expr) -> bool,
    operands: Vec<Expr>,
}

impl Matcher<'_> {
    /// Returns an index condition that `expr` implies.
    fn condition(&mut self, expr: &Expr) -> Option<Condition> {
        match expr {
            Expr::Call { function, args, .. } => {
                let [left, right] = args.as_slice() else { return None };
                self.test(function, (left, false), (right, right.ty().id), false)
                    .or_else(|| self.test(function, (right, true), (left, left.ty().id), false))
            }
            Expr::Quantified { array, test, all: false } => {
                let Expr::Call { function, args, .. } = &**test else { return None };
                let [left, Expr::Element(ty)] = args.as_slice() else { return None };
                self.test(function, (left, false), (array, ty.id), true)
            }
            Expr::InList { arg, list, equal, negated: false } => {
                self.alternatives(list, |this, item| this.test(equal, (arg, false), (item, item.ty().id), false))
            }
            Expr::Or(args) => self.alternatives(args, Self::condition),
            Expr::And(args) => {
                let parts: Vec<Condition> = args.iter().filter_map(|arg| self.condition(arg)).collect();
                (!parts.is_empty()).then_some(Condition::And(parts))
            }
            _ => None,
        }
    }

    /// Matches a disjunction, which needs an index condition for every alternative.
    fn alternatives(
        &mut self,
        alternatives: &[Expr],
        condition: impl Fn(&mut Self, &Expr) -> Option<Condition>,
    ) -> Option<Condition> {
        let before = self.operands.len();
        let parts: Option<Vec<Condition>> = alternatives.iter().map(|one| condition(self, one)).collect();
        if parts.is_none() {
            self.operands.truncate(before);
        }
        parts.map(Condition::Or)
    }

    /// Matches a call of `function` on an indexed value and an operand. See [`Operator::of`] and [`Test::any`].
    fn test(
        &mut self,
        function: &'static Function,
        (indexed, commuted): (&Expr, bool),
        (operand, ty): (&Expr, TypeId),
        any: bool,
    ) -> Option<Condition> {
        let mut keys = self.keys.iter().filter(|key| key.is(indexed));
        let (key, operator) = keys.find_map(|key| Some((key, Operator::of(key.class, function, commuted, ty)?)))?;
        if !(self.is_known)(operand) {
            return None;
        }
        self.operands.push(operand.clone());
        Some(Condition::Test(Test { key: key.clone(), operator, operand: self.operands.len() - 1, any }))
    }
}
