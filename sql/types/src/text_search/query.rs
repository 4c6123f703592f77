//! The representation of `tsquery`: a tree of operators over lexemes. The stored bytes are PostgreSQL's binary format,
//! which lists each operator before its right and then its left operand.
//!
//! A tree is at most [`DEPTH_MAX`] levels deep, so all code may traverse it recursively.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt::Write;
use std::hash::{Hash, Hasher};

use super::LEXEME_BYTES_MAX;
use super::scanner::{take_bytes, take_lexeme, write_lexeme};
use super::vector::WEIGHT_LABELS;
use crate::error::{SqlError, SqlState};

/// The maximum depth of a tree. A chain of operators is as deep as it is long.
pub(crate) const DEPTH_MAX: usize = 5000;

/// The greatest distance of a phrase operator.
const DISTANCE_MAX: u16 = 16384;

/// A lexeme to search for.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Operand<'a> {
    pub(crate) text: Cow<'a, str>,
    /// One bit for each accepted weight. No bit accepts all weights.
    pub(crate) weights: u8,
    /// Whether longer lexemes that start with `text` also match.
    pub(crate) prefix: bool,
}

impl Operand<'_> {
    pub(crate) fn accepts(&self, weight: u8) -> bool {
        self.weights == 0 || self.weights & (1 << weight) != 0
    }

    /// Returns the checksum by which PostgreSQL orders operands: a CRC-32 that uses the table of the reflected
    /// algorithm, but shifts to the left.
    fn checksum(&self) -> i32 {
        let table = |index: u32| (0..8).fold(index, |crc, _| (crc >> 1) ^ if crc & 1 == 1 { 0xedb8_8320 } else { 0 });
        !self.text.bytes().fold(u32::MAX, |crc, byte| table((crc >> 24) ^ u32::from(byte)) ^ (crc << 8)) as i32
    }

    /// Compares two operands, ignoring weights and the prefix flag.
    pub(crate) fn compare(&self, other: &Operand<'_>) -> Ordering {
        other.checksum().cmp(&self.checksum()).then_with(|| self.text.cmp(&other.text))
    }
}

/// A binary operator.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Operator {
    And,
    Or,
    /// The right operand follows the left one at this distance.
    Phrase(u16),
}

/// The code of NOT in the binary format.
pub(crate) const NOT_CODE: u8 = 1;

const NOT_PRECEDENCE: u8 = 4;

impl Operator {
    /// Returns a phrase operator. Fails with 22023 if the distance is out of range.
    pub(crate) fn phrase(distance: i64) -> Result<Operator, SqlError> {
        let valid = u16::try_from(distance).ok().filter(|distance| *distance <= DISTANCE_MAX);
        valid.map(Operator::Phrase).ok_or_else(|| {
            let message = format!(
                "distance in phrase operator must be an integer value between zero and {DISTANCE_MAX} inclusive"
            );
            SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
        })
    }

    pub(crate) fn precedence(self) -> u8 {
        match self {
            Operator::Or => 1,
            Operator::And => 2,
            Operator::Phrase(_) => 3,
        }
    }

    /// Returns the code in the binary format.
    pub(crate) fn code(self) -> u8 {
        match self {
            Operator::And => 2,
            Operator::Or => 3,
            Operator::Phrase(_) => 4,
        }
    }

    /// Returns the distance of a phrase operator, and 0 for the others.
    pub(crate) fn distance(self) -> u16 {
        if let Operator::Phrase(distance) = self { distance } else { 0 }
    }
}

/// A node of a query. Operators also store the depth of their subtree.
#[derive(Clone, Debug)]
pub(crate) enum Node<'a> {
    Operand(Operand<'a>),
    Not(Box<Node<'a>>, usize),
    Binary(Operator, Box<[Node<'a>; 2]>, usize),
}

/// Fails with 54001 if a tree would be too deep.
pub(crate) fn check_depth(depth: usize) -> Result<usize, SqlError> {
    if depth <= DEPTH_MAX {
        return Ok(depth);
    }
    Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, "tsquery is too complex")
        .detail(format!("Operators can be nested or chained at most {DEPTH_MAX} levels deep.")))
}

impl<'a> Node<'a> {
    fn depth(&self) -> usize {
        match self {
            Node::Operand(_) => 0,
            Node::Not(_, depth) | Node::Binary(_, _, depth) => *depth,
        }
    }

    pub(crate) fn negated(self) -> Result<Self, SqlError> {
        let depth = check_depth(self.depth() + 1)?;
        Ok(Node::Not(Box::new(self), depth))
    }

    pub(crate) fn join(self, operator: Operator, right: Self) -> Result<Self, SqlError> {
        let depth = check_depth(self.depth().max(right.depth()) + 1)?;
        Ok(Node::Binary(operator, Box::new([self, right]), depth))
    }

    /// Returns all nodes in the order of the binary format.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = &Node<'a>> {
        let mut stack = vec![self];
        std::iter::from_fn(move || {
            let node = stack.pop()?;
            match node {
                Node::Operand(_) => {}
                Node::Not(operand, _) => stack.push(operand),
                Node::Binary(_, operands, _) => stack.extend(operands.iter()),
            }
            Some(node)
        })
    }

    pub(crate) fn operands(&self) -> impl Iterator<Item = &Operand<'a>> {
        self.nodes().filter_map(|node| if let Node::Operand(operand) = node { Some(operand) } else { None })
    }

    /// Returns the code of the operator, or 0 for an operand.
    fn code(&self) -> u8 {
        match self {
            Node::Operand(_) => 0,
            Node::Not(..) => NOT_CODE,
            Node::Binary(operator, ..) => operator.code(),
        }
    }

    fn compare(&self, other: &Node<'_>) -> Ordering {
        other.code().cmp(&self.code()).then_with(|| match (self, other) {
            (Node::Operand(a), Node::Operand(b)) => a.compare(b),
            (Node::Not(a, _), Node::Not(b, _)) => a.compare(b),
            (Node::Binary(own, a, _), Node::Binary(others, b, _)) => {
                a[1].compare(&b[1]).then_with(|| a[0].compare(&b[0])).then(others.distance().cmp(&own.distance()))
            }
            _ => Ordering::Equal,
        })
    }

    /// Appends bytes that sort as [`Self::compare`] does.
    fn append_sort_key(&self, out: &mut Vec<u8>) {
        out.push(!self.code());
        match self {
            Node::Operand(operand) => {
                out.extend((operand.checksum() ^ i32::MAX).to_be_bytes());
                out.extend(operand.text.bytes().chain([0]));
            }
            Node::Not(operand, _) => operand.append_sort_key(out),
            Node::Binary(operator, operands, _) => {
                operands[1].append_sort_key(out);
                operands[0].append_sort_key(out);
                out.extend((!operator.distance()).to_be_bytes());
            }
        }
    }

    /// Returns the part of the query that an index can search for, or `None` if there is none.
    pub(crate) fn without_negations(self) -> Option<Self> {
        match self {
            Node::Operand(_) => Some(self),
            Node::Not(..) => None,
            Node::Binary(operator, operands, depth) => match (*operands).map(Node::without_negations) {
                [Some(left), Some(right)] => Some(Node::Binary(operator, Box::new([left, right]), depth)),
                [left, right] => left.or(right).filter(|_| operator != Operator::Or),
            },
        }
    }

    /// Appends the text, in parentheses if the node's operator binds less tightly than `precedence`.
    fn write(&self, precedence: u8, out: &mut String) {
        match self {
            Node::Operand(operand) => {
                write_lexeme(&operand.text, out);
                out.extend((operand.prefix || operand.weights != 0).then_some(':'));
                out.extend(operand.prefix.then_some('*'));
                out.extend((0..4).rev().filter(|at| operand.weights & (1 << at) != 0).map(|at| WEIGHT_LABELS[at]));
            }
            Node::Not(operand, _) => {
                out.push('!');
                operand.write(NOT_PRECEDENCE, out);
            }
            Node::Binary(operator, ..) if operator.precedence() < precedence => {
                out.push_str("( ");
                self.write(0, out);
                out.push_str(" )");
            }
            Node::Binary(operator, operands, _) => {
                operands[0].write(operator.precedence(), out);
                let _ = match operator {
                    Operator::And => out.write_str(" & "),
                    Operator::Or => out.write_str(" | "),
                    Operator::Phrase(1) => out.write_str(" <-> "),
                    Operator::Phrase(distance) => write!(out, " <{distance}> "),
                };
                // The phrase operator is not associative.
                operands[1].write(operator.precedence() + u8::from(matches!(operator, Operator::Phrase(_))), out);
            }
        }
    }

    fn decode(bytes: &mut &'a [u8], depth: usize) -> Option<Self> {
        check_depth(depth).ok()?;
        let operator = match take_bytes(bytes)? {
            [1, weights @ 0..16] => {
                let prefix = take_bytes(bytes)? != [0];
                let text = take_lexeme(bytes).filter(|text| text.len() <= LEXEME_BYTES_MAX)?;
                return Some(Node::Operand(Operand { text: Cow::Borrowed(text), weights, prefix }));
            }
            [2, NOT_CODE] => return Node::decode(bytes, depth + 1)?.negated().ok(),
            [2, 2] => Operator::And,
            [2, 3] => Operator::Or,
            [2, 4] => Operator::phrase(u16::from_be_bytes(take_bytes(bytes)?).into()).ok()?,
            _ => return None,
        };
        let right = Node::decode(bytes, depth + 1)?;
        Node::decode(bytes, depth + 1)?.join(operator, right).ok()
    }
}

/// A `tsquery`. The empty query matches nothing.
#[derive(Clone, Debug)]
pub(crate) struct Query<'a>(pub(crate) Option<Node<'a>>);

/// Compares two stored queries.
pub(crate) fn compare_stored(a: &[u8], b: &[u8]) -> Ordering {
    Query::from_bytes(a).zip(Query::from_bytes(b)).map_or_else(|| a.cmp(b), |(a, b)| a.compare(&b))
}

/// Appends bytes that sort and compare as a stored `tsquery` does. No key is a prefix of another.
pub fn tsquery_sort_key(bytes: &[u8], out: &mut Vec<u8>) -> Result<(), SqlError> {
    let query = Query::from_bytes(bytes).ok_or_else(|| SqlError::internal("invalid stored tsquery"))?;
    let text_bytes = query.operands().map(|own| own.text.len() + 1).sum();
    out.extend([query.node_count(), text_bytes].into_iter().flat_map(|size| (size as u32).to_be_bytes()));
    query.0.iter().for_each(|root| root.append_sort_key(out));
    Ok(())
}

/// Hashes a stored query consistently with [`compare_stored`].
pub(crate) fn hash_stored(bytes: &[u8], state: &mut impl Hasher) {
    Query::from_bytes(bytes).iter().flat_map(Query::operands).for_each(|operand| operand.text.hash(state));
}

impl<'a> Query<'a> {
    /// Decodes the stored or binary format. Returns `None` if it is invalid.
    pub(crate) fn from_bytes(mut bytes: &'a [u8]) -> Option<Self> {
        let root = match take_bytes(&mut bytes)? {
            [0, 0, 0, 0] => None,
            _ => Some(Node::decode(&mut bytes, 0)?),
        };
        bytes.is_empty().then_some(Query(root))
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let mut out = (self.node_count() as u32).to_be_bytes().to_vec();
        for node in self.0.iter().flat_map(Node::nodes) {
            match node {
                Node::Operand(operand) => {
                    out.extend([1, operand.weights, u8::from(operand.prefix)]);
                    out.extend_from_slice(operand.text.as_bytes());
                    out.push(0);
                }
                Node::Binary(Operator::Phrase(distance), ..) => {
                    out.extend([2, node.code()]);
                    out.extend(distance.to_be_bytes());
                }
                Node::Not(..) | Node::Binary(..) => out.extend([2, node.code()]),
            }
        }
        out
    }

    pub(crate) fn show(&self) -> String {
        let mut out = String::new();
        self.0.iter().for_each(|root| root.write(0, &mut out));
        out
    }

    pub(crate) fn node_count(&self) -> usize {
        self.0.iter().flat_map(Node::nodes).count()
    }

    pub(crate) fn operands(&self) -> impl Iterator<Item = &Operand<'a>> {
        self.0.iter().flat_map(Node::operands)
    }

    /// Joins two queries. An empty query leaves the other one unchanged.
    pub(crate) fn join(self, operator: Operator, right: Self) -> Result<Self, SqlError> {
        Ok(Query(match (self.0, right.0) {
            (Some(left), Some(right)) => Some(left.join(operator, right)?),
            (left, right) => left.or(right),
        }))
    }

    /// Compares in PostgreSQL's order, which ignores weights and prefix flags. It differs from the order of the bytes.
    pub(crate) fn compare(&self, other: &Query<'_>) -> Ordering {
        let size =
            |query: &Query<'_>| (query.node_count(), query.operands().map(|own| own.text.len() + 1).sum::<usize>());
        size(self).cmp(&size(other)).then_with(|| match (&self.0, &other.0) {
            (Some(a), Some(b)) => a.compare(b),
            _ => Ordering::Equal,
        })
    }
}
