//! Matching of conditions to inverted indexes. All posting lists of a table are in primary key order, so one search can
//! combine several indexes with AND and OR.

use std::sync::Arc;

use cairn_sql_binder::implies;
use cairn_sql_binder::tree::{Expr, RelId};
use cairn_sql_catalog::schema::Index;
use cairn_sql_types::inverted::{Class, Strategy, Token, TokenTree};
use cairn_sql_types::kernel::{EvalContext, Function};
use cairn_sql_types::{Datum, SqlError, TypeId};

use super::entries::prefix;
use super::postings::{Node, PostingList, Postings};
use crate::shape::TableShape;

/// A planned search of a table's inverted indexes.
#[derive(Debug)]
pub(crate) struct Search {
    condition: Condition,
    /// The searched indexes, at least one.
    indexes: Vec<Arc<Index>>,
    /// The positions of the conjuncts that the search uses.
    conjuncts: Vec<usize>,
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
    index: Arc<Index>,
    /// The position of the column in the index.
    position: usize,
    class: Class,
    strategy: Strategy,
    /// The position of the operand among the search's operands.
    operand: usize,
    /// Whether the operand is the array of `operator ANY (array)`.
    any: bool,
}

/// Plans a search for the conjuncts that inverted indexes of the table support. `is_known` returns whether an operand
/// is fixed during one scan.
///
/// Returns the search and its operands, which the caller evaluates for [`Search::start`]. The caller must recheck all
/// conjuncts on each row.
pub(crate) fn find_search(
    shape: &TableShape,
    rel: RelId,
    conjuncts: &[&Expr],
    is_known: &dyn Fn(&Expr) -> bool,
) -> Option<(Search, Vec<Expr>)> {
    let keys = usable_keys(shape, rel, conjuncts);
    if keys.is_empty() {
        return None;
    }
    let mut matcher = Matcher { keys: &keys, is_known, operands: Vec::new() };
    let matched = conjuncts.iter().enumerate().filter_map(|(at, expr)| Some((at, matcher.condition(expr)?)));
    let (conjuncts, conditions): (Vec<usize>, Vec<Condition>) = matched.unzip();
    let mut search = Search { condition: Condition::And(conditions), indexes: Vec::new(), conjuncts };
    search.condition.collect_indexes(&mut search.indexes);
    (!search.indexes.is_empty()).then_some((search, matcher.operands))
}

impl Search {
    /// Returns all searched indexes.
    pub(crate) fn indexes(&self) -> &[Arc<Index>] {
        &self.indexes
    }

    /// Returns the positions of the conjuncts that the search uses.
    pub(crate) fn conjuncts(&self) -> &[usize] {
        &self.conjuncts
    }

    /// Starts a scan with these operand values. Returns `None` if they exclude no row, as in `LIKE '%a%'`; the caller
    /// then scans the table.
    pub(crate) fn start(&self, operands: &[Datum], context: &EvalContext<'_>) -> Result<Option<Postings>, SqlError> {
        let mut lists = Vec::new();
        let root = self.condition.node(operands, context, &mut lists)?;
        Ok(root.map(|root| Postings::new(root, lists)))
    }
}

impl Condition {
    fn collect_indexes(&self, indexes: &mut Vec<Arc<Index>>) {
        match self {
            Condition::Test(test) if indexes.iter().any(|known| known.oid == test.index.oid) => {}
            Condition::Test(test) => indexes.push(test.index.clone()),
            Condition::And(parts) | Condition::Or(parts) => parts.iter().for_each(|part| part.collect_indexes(indexes)),
        }
    }

    /// Adds the condition's posting lists and returns their combination, or `None` if every row is a candidate.
    fn node(
        &self,
        operands: &[Datum],
        context: &EvalContext<'_>,
        lists: &mut Vec<PostingList>,
    ) -> Result<Option<Node>, SqlError> {
        match self {
            Condition::Test(test) => match &operands[test.operand] {
                Datum::Array(array) if test.any => {
                    union(&array.elements, lists, |operand, lists| test.node(operand, context, lists))
                }
                operand => test.node(operand, context, lists),
            },
            Condition::Or(parts) => union(parts, lists, |part, lists| part.node(operands, context, lists)),
            Condition::And(parts) => {
                let nodes = parts.iter().filter_map(|part| part.node(operands, context, lists).transpose());
                let nodes = nodes.collect::<Result<Vec<_>, _>>()?;
                Ok((!nodes.is_empty()).then(|| Node::at_least(nodes.len(), nodes)))
            }
        }
    }
}

/// Returns the union of the alternatives' nodes, or `None` if one of them admits every row.
fn union<T>(
    alternatives: &[T],
    lists: &mut Vec<PostingList>,
    node: impl Fn(&T, &mut Vec<PostingList>) -> Result<Option<Node>, SqlError>,
) -> Result<Option<Node>, SqlError> {
    let before = lists.len();
    let nodes = alternatives.iter().map(|one| node(one, lists)).collect::<Result<Option<Vec<_>>, _>>()?;
    if nodes.is_none() {
        lists.truncate(before);
    }
    Ok(nodes.map(|nodes| Node::at_least(1, nodes)))
}

impl Test {
    fn node(
        &self,
        operand: &Datum,
        context: &EvalContext<'_>,
        lists: &mut Vec<PostingList>,
    ) -> Result<Option<Node>, SqlError> {
        Ok(self.class.search(self.strategy, operand, context)?.map(|tree| self.add_lists(&tree, lists)))
    }

    fn add_lists(&self, tree: &TokenTree, lists: &mut Vec<PostingList>) -> Node {
        let (space, prefix) = (self.index.space, |token: &Token| prefix(self.position, *token));
        let list = match tree {
            TokenTree::Token(token) => PostingList::new(space, prefix(token)),
            TokenTree::Range(first, last) => PostingList::of_range(space, prefix(first), prefix(last)),
            TokenTree::AtLeast(count, parts) => {
                return Node::at_least(*count, parts.iter().map(|part| self.add_lists(part, lists)).collect());
            }
        };
        lists.push(list);
        Node::List(lists.len() - 1)
    }
}

/// A column of an inverted index.
struct Key<'a> {
    index: &'a Arc<Index>,
    position: usize,
    class: Class,
    /// The indexed column or expression.
    expr: Expr,
}

/// Returns the keys of the indexes that cover all rows satisfying the conjuncts. Partial indexes come first, because
/// they are smaller.
fn usable_keys<'a>(shape: &'a TableShape, rel: RelId, conjuncts: &[&Expr]) -> Vec<Key<'a>> {
    let mut keys = Vec::new();
    for inverted in &shape.inverted {
        let own = &inverted.shape;
        if own.predicate().is_some_and(|predicate| !implies(conjuncts, &predicate.over(rel))) {
            continue;
        }
        for (position, (part, class)) in own.parts.iter().zip(&inverted.classes).enumerate() {
            let Some(class) = *class else { continue };
            let mut expressions = own.computed.iter().flat_map(|computed| &computed.expressions);
            let expr = match expressions.find(|(column, _)| *column == part.column) {
                Some((_, expression)) => expression.over(rel),
                None => Expr::Column(rel, part.column, shape.table.columns[part.column].ty),
            };
            keys.push(Key { index: &own.index, position, class, expr });
        }
    }
    keys.sort_by_key(|key| key.index.predicate.is_none());
    keys
}

impl Key<'_> {
    fn is(&self, expr: &Expr) -> bool {
        match (self.without_casts(&self.expr), self.without_casts(expr)) {
            (Expr::Column(rel, column, _), Expr::Column(other_rel, other, _)) => (rel, column) == (other_rel, other),
            (indexed, expr) => indexed.is_same(expr),
        }
    }

    fn without_casts<'e>(&self, expr: &'e Expr) -> &'e Expr {
        match expr {
            Expr::Relabel(arg, ty) if self.class.ignores_cast(arg.ty().id, ty.id) => self.without_casts(arg),
            expr => expr,
        }
    }
}

struct Matcher<'a> {
    keys: &'a [Key<'a>],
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

    /// Matches a call of `function` on an indexed value and an operand. See [`Class::strategy`] and [`Test::any`].
    fn test(
        &mut self,
        function: &'static Function,
        (indexed, commuted): (&Expr, bool),
        (operand, ty): (&Expr, TypeId),
        any: bool,
    ) -> Option<Condition> {
        let mut keys = self.keys.iter().filter(|key| key.is(indexed));
        let (key, strategy) = keys.find_map(|key| Some((key, key.class.strategy(function, commuted, ty)?)))?;
        if !(self.is_known)(operand) {
            return None;
        }
        self.operands.push(operand.clone());
        let (index, operand) = (key.index.clone(), self.operands.len() - 1);
        Some(Condition::Test(Test { index, position: key.position, class: key.class, strategy, operand, any }))
    }
}
