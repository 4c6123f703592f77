//! The index tokens that a document must have to satisfy a path. As in PostgreSQL, they come from comparisons of the
//! form `accessors == constant`.

use std::borrow::Cow;

use super::parse::parse;
use super::tree::{Comparison, Expr, Head, Predicate, Step};
use crate::error::SqlError;
use crate::functions::json::Value;
use crate::inverted::json::{ROOT_PATH, member_path, scalar_token};
use crate::inverted::{Token, TokenTree};

/// Predicates that are nested more deeply require nothing.
const DEPTH_MAX: usize = 100;

/// Returns the requirement of `@@` if `is_match` is set, and otherwise of `@?`. `None` admits every document.
pub(crate) fn required_tokens(path: &str, is_match: bool) -> Result<Option<TokenTree>, SqlError> {
    let (path, scope, mut required) = (parse(path)?, Scope { current: None, depth: 0 }, Vec::new());
    if is_match {
        scope.require_true(&path.expr, &mut required);
    } else {
        scope.require_item(&path.expr, &mut required);
    }
    Ok(all(required))
}

fn all(required: Vec<TokenTree>) -> Option<TokenTree> {
    (!required.is_empty()).then_some(TokenTree::AtLeast(required.len(), required))
}

#[derive(Clone, Copy)]
struct Scope {
    /// The hash of the keys that lead to `@`, if they are known.
    current: Option<Token>,
    depth: usize,
}

impl Scope {
    /// Adds what the expression needs to yield an item, and returns the hash of the keys that lead to the item.
    fn require_item(self, expr: &Expr, required: &mut Vec<TokenTree>) -> Option<Token> {
        let mut path = match expr.head {
            Head::Root => Some(ROOT_PATH),
            Head::Current => self.current,
            _ => return None,
        };
        for step in &expr.steps {
            match step {
                Step::Member(key) => path = path.map(|path| member_path(path, key)),
                Step::AnyElement | Step::Elements(_) => {}
                Step::Filter(condition) => Scope { current: path, ..self }.require_true(condition, required),
                _ => path = None,
            }
        }
        path
    }

    /// Adds what a predicate needs to be true.
    fn require_true(self, expr: &Expr, required: &mut Vec<TokenTree>) {
        let (Head::Predicate(predicate), true) = (&expr.head, expr.steps.is_empty() && self.depth < DEPTH_MAX) else {
            return;
        };
        let inner = Scope { depth: self.depth + 1, ..self };
        match &**predicate {
            Predicate::And(left, right) => {
                inner.require_true(left, required);
                inner.require_true(right, required);
            }
            Predicate::Or(left, right) => {
                let arms = inner.alternative(left).zip(inner.alternative(right));
                required.extend(arms.map(|(left, right)| TokenTree::AtLeast(1, vec![left, right])));
            }
            Predicate::Exists(items) => {
                inner.require_item(items, required);
            }
            Predicate::Compare(Comparison::Equal, left, right) => {
                for (items, other) in [(left, right), (right, left)] {
                    let pair = inner.require_item(items, required).zip(constant(other));
                    required.extend(pair.and_then(|(path, value)| scalar_token(path, &value)).map(TokenTree::Token));
                }
            }
            _ => {}
        }
    }

    fn alternative(self, expr: &Expr) -> Option<TokenTree> {
        let mut required = Vec::new();
        self.require_true(expr, &mut required);
        all(required)
    }
}

fn constant(expr: &Expr) -> Option<Value<'_>> {
    match &expr.head {
        _ if !expr.steps.is_empty() => None,
        Head::Null => Some(Value::Null),
        Head::Bool(value) => Some(Value::Bool(*value)),
        Head::Number(digits) => Some(Value::Number(Cow::Borrowed(digits))),
        Head::Text(text) => Some(Value::String(Cow::Borrowed(text))),
        _ => None,
    }
}
