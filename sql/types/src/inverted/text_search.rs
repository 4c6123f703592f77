//! The lexemes that a `tsvector` has and that a `tsquery` requires. In format 1, the token of a lexeme starts with its
//! first bytes, so the lexemes with a common prefix lie in a range of tokens.

use super::{Token, TokenTree};
use crate::error::SqlError;
use crate::text_search::query::{Node, Operator, Query};
use crate::text_search::vector::Vector;

/// The number of a lexeme's bytes that its token contains. The other two bytes are a hash.
const PREFIX_BYTES: usize = 6;

/// Returns the first bytes of a lexeme, followed by `padding`.
fn padded(lexeme: &[u8], padding: u8) -> u64 {
    let (mut bytes, length) = ([padding; 8], lexeme.len().min(PREFIX_BYTES));
    bytes[..length].copy_from_slice(&lexeme[..length]);
    u64::from_be_bytes(bytes)
}

fn token(lexeme: &[u8]) -> Token {
    Token(padded(lexeme, 0) | (Token::EMPTY.with(lexeme).0 & 0xffff))
}

fn invalid() -> SqlError {
    SqlError::internal("invalid text search value")
}

/// A nested requirement on the lexemes of a vector.
#[derive(Debug)]
pub enum LexemeTree {
    /// The vector has this lexeme.
    Lexeme(Vec<u8>),
    /// The vector has a lexeme that starts with these bytes.
    Prefix(Vec<u8>),
    /// The vector meets at least this many of the requirements. The number is positive.
    AtLeast(usize, Vec<LexemeTree>),
}

/// Returns the lexemes of a stored vector.
pub fn lexemes(vector: &[u8]) -> Result<Vec<&[u8]>, SqlError> {
    Ok(Vector::from_bytes(vector).ok_or_else(invalid)?.entries().map(|entry| entry.bytes).collect())
}

/// Returns the lexemes that every match of a query has, and whether every vector with them matches. Returns `None` if
/// the query can match a vector without any of its lexemes.
pub fn required_lexemes(query: &[u8]) -> Result<Option<(LexemeTree, bool)>, SqlError> {
    let Some(root) = Query::from_bytes(query).ok_or_else(invalid)?.0 else {
        return Ok(Some((LexemeTree::AtLeast(1, Vec::new()), true)));
    };
    let is_exact = needs_only_lexemes(&root);
    Ok(root.without_negations().map(|positive| (tree(&positive), is_exact)))
}

/// Returns whether a query has no negation, phrase or weight.
fn needs_only_lexemes(node: &Node<'_>) -> bool {
    match node {
        Node::Operand(operand) => operand.weights == 0,
        Node::Binary(Operator::And | Operator::Or, operands, _) => {
            needs_only_lexemes(&operands[0]) && needs_only_lexemes(&operands[1])
        }
        Node::Binary(..) | Node::Not(..) => false,
    }
}

pub(super) fn tokens(vector: &[u8]) -> Result<Vec<Token>, SqlError> {
    Ok(lexemes(vector)?.into_iter().map(token).collect())
}

/// Returns the tokens of [`required_lexemes`].
pub(super) fn search(query: &[u8]) -> Result<Option<TokenTree>, SqlError> {
    Ok(required_lexemes(query)?.map(|(tree, _)| token_tree(&tree)))
}

fn token_tree(tree: &LexemeTree) -> TokenTree {
    match tree {
        LexemeTree::Lexeme(lexeme) => TokenTree::Token(token(lexeme)),
        LexemeTree::Prefix(start) => TokenTree::Range(Token(padded(start, 0)), Token(padded(start, 0xff))),
        LexemeTree::AtLeast(count, parts) => TokenTree::AtLeast(*count, parts.iter().map(token_tree).collect()),
    }
}

/// Converts a query without negations. A phrase requires all its operands, and a chain becomes one level.
fn tree(node: &Node<'_>) -> LexemeTree {
    let is_union = matches!(node, Node::Binary(Operator::Or, ..));
    let (mut pending, mut parts) = (vec![node], Vec::new());
    while let Some(node) = pending.pop() {
        match node {
            Node::Operand(operand) => parts.push(match operand.text.as_bytes() {
                start if operand.prefix => LexemeTree::Prefix(start.to_vec()),
                lexeme => LexemeTree::Lexeme(lexeme.to_vec()),
            }),
            Node::Binary(operator, operands, _) if is_union == (*operator == Operator::Or) => {
                pending.extend(operands.iter());
            }
            Node::Binary(..) => parts.push(tree(node)),
            Node::Not(..) => {}
        }
    }
    LexemeTree::AtLeast(if is_union { 1 } else { parts.len() }, parts)
}
