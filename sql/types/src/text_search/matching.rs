//! Evaluation of a query against a document.
//!
//! Outside phrase operators, a query is a Boolean formula. Below one, each subtree yields the set of positions at which
//! its matches end, and NOT yields the complement of such a set.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use super::query::{Node, Operand, Operator};
use super::vector::Vector;
use crate::guard;

/// The lexemes that a query is evaluated against.
pub(crate) trait Document {
    fn contains(&self, operand: &Operand<'_>) -> bool;

    /// Returns the operand's positions in any order, or `None` if a matching lexeme has none.
    fn positions(&self, operand: &Operand<'_>) -> Option<Vec<u32>>;
}

impl Document for Vector<'_> {
    fn contains(&self, operand: &Operand<'_>) -> bool {
        self.find(&operand.text, operand.prefix)
            .any(|entry| entry.is_stripped() || entry.positions().any(|position| operand.accepts(position.weight)))
    }

    fn positions(&self, operand: &Operand<'_>) -> Option<Vec<u32>> {
        let mut positions = Vec::new();
        for entry in self.find(&operand.text, operand.prefix) {
            if entry.is_stripped() {
                return None;
            }
            positions.extend(entry.positions().filter(|own| operand.accepts(own.weight)).map(|own| u32::from(own.at)));
        }
        Some(positions)
    }
}

/// For each operand, its occurrences in a sequence of words, in ascending order: the word's index and its position.
pub(crate) type Occurrences<'q> = BTreeMap<&'q Operand<'q>, Vec<(usize, u16)>>;

/// A range of words, as a document.
pub(crate) struct Window<'a>(pub(crate) &'a Occurrences<'a>, pub(crate) RangeInclusive<usize>);

impl Window<'_> {
    fn occurrences<'a>(&'a self, operand: &'a Operand<'a>) -> &'a [(usize, u16)] {
        let occurrences: &Occurrences<'a> = self.0;
        let all = occurrences.get(operand).map_or(&[][..], Vec::as_slice);
        let from_start = &all[all.partition_point(|(index, _)| index < self.1.start())..];
        &from_start[..from_start.partition_point(|(index, _)| index <= self.1.end())]
    }
}

impl Document for Window<'_> {
    fn contains(&self, operand: &Operand<'_>) -> bool {
        !self.occurrences(operand).is_empty()
    }

    fn positions(&self, operand: &Operand<'_>) -> Option<Vec<u32>> {
        Some(self.occurrences(operand).iter().map(|(_, position)| u32::from(*position)).collect())
    }
}

/// Returns whether a document satisfies a query. A phrase does not match lexemes without positions.
pub(crate) fn matches(node: &Node<'_>, document: &impl Document) -> bool {
    match node {
        Node::Operand(operand) => document.contains(operand),
        Node::Not(operand, _) => !matches(operand, document),
        Node::Binary(Operator::And, operands, _) => matches(&operands[0], document) && matches(&operands[1], document),
        Node::Binary(Operator::Or, operands, _) => matches(&operands[0], document) || matches(&operands[1], document),
        Node::Binary(Operator::Phrase(_), ..) => locate(node, document).is_some_and(|ends| !ends.is_empty()),
    }
}

/// The positions at which the matches of a subtree end.
#[derive(Default)]
struct Ends {
    /// Distinct and ascending.
    positions: Vec<u32>,
    /// The set consists of all other positions.
    is_complement: bool,
    /// The distance from the start of a match to its end.
    width: u32,
}

impl Ends {
    fn is_empty(&self) -> bool {
        self.positions.is_empty() && !self.is_complement
    }

    /// Returns whether the set contains a position after a shift to the right.
    fn contains(&self, position: u32, shift: u32) -> bool {
        position.checked_sub(shift).is_some_and(|own| self.positions.binary_search(&own).is_ok()) != self.is_complement
    }

    fn combine(operator: Operator, left: &Ends, right: &Ends) -> Ends {
        let [left_width, right_width] = [left, right].map(|ends| if ends.is_empty() { 0 } else { ends.width });
        // AND and OR align the starts of their operands.
        let (width, left_shift, right_shift) = match (operator, left_width.max(right_width)) {
            (Operator::Phrase(distance), _) => {
                let shift = u32::from(distance).saturating_add(right_width);
                (left_width.saturating_add(shift), shift, 0)
            }
            (_, width) => (width, width - left_width, width - right_width),
        };
        let apply = |a: bool, b: bool| if operator == Operator::Or { a || b } else { a && b };
        let is_complement = apply(left.is_complement, right.is_complement);
        let positions = (left.positions.iter().map(|own| own.saturating_add(left_shift)))
            .chain(right.positions.iter().map(|own| own.saturating_add(right_shift)))
            .filter(|at| apply(left.contains(*at, left_shift), right.contains(*at, right_shift)) != is_complement);
        Ends { positions: sorted(positions.collect()), is_complement, width }
    }
}

fn sorted(mut positions: Vec<u32>) -> Vec<u32> {
    positions.sort();
    positions.dedup();
    positions
}

/// Returns where a subtree matches, or `None` if that depends on lexemes without positions.
fn locate(node: &Node<'_>, document: &impl Document) -> Option<Ends> {
    guard::work(200);
    match node {
        Node::Operand(operand) => Some(Ends { positions: sorted(document.positions(operand)?), ..Ends::default() }),
        Node::Not(operand, _) => {
            locate(operand, document).map(|ends| Ends { is_complement: !ends.is_complement, ..ends })
        }
        Node::Binary(operator, operands, _) => {
            let fails = |ends: &Option<Ends>| *operator != Operator::Or && ends.as_ref().is_some_and(Ends::is_empty);
            let left = locate(&operands[0], document);
            if fails(&left) {
                return Some(Ends::default());
            }
            let right = locate(&operands[1], document);
            if fails(&right) { Some(Ends::default()) } else { Some(Ends::combine(*operator, &left?, &right?)) }
        }
    }
}
