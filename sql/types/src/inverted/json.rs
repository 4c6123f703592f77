//! Tokens of `jsonb` values. Each scalar is hashed with the object keys on its path. Arrays add nothing to the path,
//! because containment ignores positions, and a top-level array contains its bare scalars.

use super::Token;
use crate::datum::Datum;
use crate::error::SqlError;
use crate::functions::json::{Reader, Value};
use crate::numeric::Numeric;
use crate::ty::TypeId;

pub(super) const NULL: u8 = 1;
pub(super) const STRING: u8 = 2;
const NUMBER: u8 = 3;
const BOOLEAN: u8 = 4;
pub(super) const KEY: u8 = 6;

/// The hash of the path of a value outside any object.
pub(crate) const ROOT_PATH: Token = Token::EMPTY;

/// Extends the hash of a path by an object key.
pub(crate) fn member_path(path: Token, key: &str) -> Token {
    path.with_text(KEY, key)
}

/// Returns the token of a scalar at a path.
pub(crate) fn scalar_token(path: Token, scalar: &Value<'_>) -> Option<Token> {
    let mut scalars = Scalars::default();
    scalars.add(scalar, path).ok()?;
    scalars.tokens.pop()
}

/// Returns the token of a top-level key. It equals that of a string outside any object, which `?` also matches.
pub(super) fn key_token(key: &str) -> Token {
    Token::EMPTY.with_text(STRING, key)
}

/// Returns the tokens of all scalars and, if `with_keys` is set, of the top-level keys.
pub(super) fn tokens(text: &str, with_keys: bool) -> Result<Vec<Token>, SqlError> {
    let (value, mut scalars) = (Reader::new(text).value(0)?, Scalars::default());
    scalars.add(&value, ROOT_PATH)?;
    if with_keys && let Value::Object(members) = &value {
        scalars.tokens.extend(members.iter().map(|(key, _)| key_token(key)));
    }
    Ok(scalars.tokens)
}

/// Returns tokens that every value containing this one has. Keys are less selective, so they are used only if there is
/// no scalar.
pub(super) fn required_tokens(text: &str, with_keys: bool) -> Result<Vec<Token>, SqlError> {
    match tokens(text, false)? {
        scalars if scalars.is_empty() => tokens(text, with_keys),
        scalars => Ok(scalars),
    }
}

#[derive(Default)]
struct Scalars {
    tokens: Vec<Token>,
    buffer: Vec<u8>,
}

impl Scalars {
    fn add(&mut self, value: &Value<'_>, path: Token) -> Result<(), SqlError> {
        let token = match value {
            Value::Array(elements) => return elements.iter().try_for_each(|element| self.add(element, path)),
            Value::Object(members) => {
                return members.iter().try_for_each(|(key, member)| self.add(member, member_path(path, key)));
            }
            Value::Null => path.with(&[NULL]),
            Value::Bool(value) => path.with(&[BOOLEAN, u8::from(*value)]),
            Value::String(text) => path.with_text(STRING, text),
            Value::Number(text) => match Numeric::parse(text) {
                Ok(number) => {
                    path.with(&[NUMBER]).with_key(&Datum::Numeric(number), TypeId::NUMERIC, &mut self.buffer)?
                }
                // Numbers beyond the range of `numeric` are equal only if their texts are.
                Err(_) => path.with_text(NUMBER, text),
            },
            Value::DateTime(_) => return Err(SqlError::internal("jsonb value contains a datetime")),
        };
        self.tokens.push(token);
        Ok(())
    }
}
