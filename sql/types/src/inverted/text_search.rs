//! Tokens of `tsvector`: one for each lexeme. A token starts with the first bytes of its lexeme, so the lexemes with a
//! common prefix lie in a range of tokens.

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

pub(super) fn tokens(vector: &[u8]) -> Result<Vec<Token>, SqlError> {
    Ok(Vector::from_bytes(vector).ok_or_else(invalid)?.entries().map(|entry| token(entry.bytes)).collect())
}

/// Returns the tokens that every match of a query has, or `None` if it can match a vector without any of its lexemes.
pub(super) fn search(query: &[u8]) -> Result<Option<TokenTree>, SqlError> {
    Ok(match Query::from_bytes(query).ok_or_else(invalid)?.0 {
        Some(root) => root.without_negations().as_ref().map(tree),
        None => Some(TokenTree::AtLeast(1, Vec::new())),
    })
}

/// Converts a query without negations. A phrase requires all its operands, and a chain becomes one level.
fn tree(node: &Node<'_>) -> TokenTree {
    let is_union = matches!(node, Node::Binary(Operator::Or, ..));
    let (mut pending, mut parts) = (vec![node], Vec::new());
    while let Some(node) = pending.pop() {
        match node {
            Node::Operand(operand) => parts.push(match operand.text.as_bytes() {
                start if operand.prefix => TokenTree::Range(Token(padded(start, 0)), Token(padded(start, 0xff))),
                lexeme => TokenTree::Token(token(lexeme)),
            }),
            Node::Binary(operator, operands, _) if is_union == (*operator == Operator::Or) => {
                pending.extend(operands.iter());
            }
            Node::Binary(..) => parts.push(tree(node)),
            Node::Not(..) => {}
        }
    }
    TokenTree::AtLeast(if is_union { 1 } else { parts.len() }, parts)
}
