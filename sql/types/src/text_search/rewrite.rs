//! `ts_rewrite`: replaces a subquery. Chains of AND or OR are flattened and sorted first, so that the target matches
//! any subset of a chain's operands.

use std::cmp::Ordering;

use super::query::{NOT_CODE, Node, Operand, Operator, Query};
use crate::error::SqlError;
use crate::guard;

/// A query whose operators have any number of operands, listed from right to left.
#[derive(Clone)]
enum Term<'a> {
    Operand(&'a Operand<'a>),
    /// The operator is `None` for NOT.
    Operation(Option<Operator>, Vec<Term<'a>>),
}

fn is_associative(operator: Option<Operator>) -> bool {
    matches!(operator, Some(Operator::And | Operator::Or))
}

impl<'a> Term<'a> {
    /// Converts a tree. If `normalize` is set, chains are flattened and sorted.
    fn of(node: &'a Node<'a>, normalize: bool) -> Self {
        let (operator, mut pending): (_, Vec<&Node<'_>>) = match node {
            Node::Operand(operand) => return Term::Operand(operand),
            Node::Not(operand, _) => (None, vec![operand]),
            Node::Binary(operator, operands, _) => (Some(*operator), operands.iter().collect()),
        };
        let (is_chain, mut terms) = (normalize && is_associative(operator), Vec::new());
        while let Some(node) = pending.pop() {
            match node {
                Node::Binary(inner, operands, _) if is_chain && Some(*inner) == operator => {
                    pending.extend(operands.iter())
                }
                node => terms.push(Term::of(node, normalize)),
            }
        }
        if is_chain {
            terms.sort_by(Term::compare);
        }
        Term::Operation(operator, terms)
    }

    fn compare(&self, other: &Self) -> Ordering {
        guard::work(10);
        match (self, other) {
            (Term::Operand(a), Term::Operand(b)) => a.compare(b),
            (Term::Operand(_), Term::Operation(..)) => Ordering::Greater,
            (Term::Operation(..), Term::Operand(_)) => Ordering::Less,
            (Term::Operation(own, a), Term::Operation(others, b)) => {
                let code = |operator: &Option<Operator>| operator.map_or(NOT_CODE, Operator::code);
                let operands = || a.iter().zip(b).map(|(a, b)| a.compare(b)).find(|order| order.is_ne());
                ((code(others), b.len()).cmp(&(code(own), a.len())))
                    .then_with(|| operands().unwrap_or(Ordering::Equal))
                    .then(others.map(Operator::distance).cmp(&own.map(Operator::distance)))
            }
        }
    }

    /// Sorts the operands of every AND and OR, without flattening.
    fn sort(&mut self) {
        if let Term::Operation(operator, terms) = self {
            terms.iter_mut().for_each(Term::sort);
            if is_associative(*operator) {
                terms.sort_by(Term::compare);
            }
        }
    }

    /// Replaces every occurrence of `target`. Returns `None` if nothing remains.
    fn replace(self, target: &Self, substitute: Option<&Self>) -> Option<Self> {
        if self.compare(target).is_eq() {
            return substitute.cloned();
        }
        let Term::Operation(operator, mut terms) = self else { return Some(self) };
        let mut added = None;
        if let Term::Operation(wanted, parts) = target
            && *wanted == operator
            && is_associative(operator)
            && remove_all(&mut terms, parts)
        {
            added = substitute.cloned();
        }
        let at = added.as_mut().map(|added| {
            added.sort();
            terms.partition_point(|term| term.compare(added).is_le())
        });
        let mut terms: Vec<_> = terms.into_iter().map(|term| term.replace(target, substitute)).collect();
        terms.insert(at.unwrap_or(0), added);
        let mut terms: Vec<Self> = terms.into_iter().flatten().collect();
        if terms.len() > usize::from(operator.is_some()) { Some(Term::Operation(operator, terms)) } else { terms.pop() }
    }

    fn to_node(&self) -> Result<Node<'a>, SqlError> {
        let (operator, terms) = match self {
            Term::Operand(operand) => return Ok(Node::Operand((*operand).clone())),
            Term::Operation(None, terms) => return terms[0].to_node()?.negated(),
            Term::Operation(Some(operator), terms) => (*operator, terms),
        };
        // PostgreSQL joins the second operand first, and then the others from the end.
        let mut joined = terms[0].to_node()?;
        for term in terms[1..2].iter().chain(terms[2..].iter().rev()) {
            joined = term.to_node()?.join(operator, joined)?;
        }
        Ok(joined)
    }
}

/// Removes `parts` from `terms` if all of them are present. Both lists are sorted.
fn remove_all<'a>(terms: &mut Vec<Term<'a>>, parts: &[Term<'a>]) -> bool {
    let mut missing = parts.iter().peekable();
    let keep: Vec<bool> =
        terms.iter().map(|term| missing.next_if(|part| term.compare(part).is_eq()).is_none()).collect();
    let (has_all, mut keep) = (missing.peek().is_none(), keep.into_iter());
    terms.retain(|_| !has_all || keep.next() == Some(true));
    has_all
}

pub(crate) fn rewrite<'a>(
    query: &'a Query<'a>,
    target: &'a Query<'a>,
    substitute: &'a Query<'a>,
) -> Result<Query<'a>, SqlError> {
    let (Some(root), Some(target)) = (&query.0, &target.0) else { return Ok(query.clone()) };
    let substitute = substitute.0.as_ref().map(|node| Term::of(node, false));
    let rewritten = Term::of(root, true).replace(&Term::of(target, true), substitute.as_ref());
    rewritten.map(|term| term.to_node()).transpose().map(Query)
}
