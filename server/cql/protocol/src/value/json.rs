//! The JSON form of values, for `SELECT JSON` and `INSERT JSON` and for the columns that are stored as `jsonb`.

use cairn_sql_types::guard;
use serde_json::Value as Json;

use super::binary::count_items;
use super::{Value, text};
use crate::error::{Error, Result};
use crate::invalid;
use crate::types::Type;

/// The cost of printing or converting one value, in the units of [`guard::work`].
const VALUE_WORK: usize = 128;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Dialect {
    /// What Cassandra's clients read and write.
    Client,
    /// Survives `jsonb` without loss: NUL is escaped, special floats are strings, and fields have their stored names.
    Stored,
}

pub fn print(value: &Value, ty: &Type, dialect: Dialect) -> String {
    guard::work(VALUE_WORK);
    let list = |items: Vec<String>| format!("[{}]", items.join(", "));
    match (value, ty) {
        (Value::Null | Value::Unset, _) => "null".to_owned(),
        (_, Type::List(element) | Type::Set(element)) => {
            list(value.items().iter().map(|item| print(item, element, dialect)).collect())
        }
        (_, Type::Tuple(fields)) => {
            list(value.items().iter().zip(fields.iter()).map(|(item, ty)| print(item, ty, dialect)).collect())
        }
        (_, Type::Map(key_type, value_type)) => object(
            value
                .entries()
                .iter()
                .map(|(key, value)| (map_key(key, key_type, dialect), print(value, value_type, dialect))),
        ),
        (_, Type::User(user)) => object(value.items().iter().enumerate().map(|(at, item)| {
            let key = match dialect {
                Dialect::Client => name_to_key(&user.field_names[at]),
                Dialect::Stored => user.stored_names[at].clone(),
            };
            (key, print(item, &user.field_types[at], dialect))
        })),
        (Value::Float(number), _) if !number.is_finite() && dialect == Dialect::Client => "null".to_owned(),
        (Value::Float(number), _) if dialect == Dialect::Stored && is_special(*number) => {
            Json::from(text::print(value, ty)).to_string()
        }
        _ if ty.is_number() || *ty == Type::Boolean => text::print(value, ty),
        _ => quote(native(value, ty, dialect)),
    }
}

/// Prints a JSON string, after a checkpoint for it and for the value that will get a copy.
fn quote(text: String) -> String {
    let width = |byte: u8| match byte {
        ..b' ' => 6,
        b'"' | b'\\' => 2,
        _ => 1,
    };
    guard::work(4 * text.len());
    guard::reserve(2 * text.bytes().map(width).sum::<usize>());
    Json::from(text).to_string()
}

/// Returns the key of a map's entry in a JSON object.
#[doc(hidden)]
pub fn map_key(key: &Value, ty: &Type, dialect: Dialect) -> String {
    if ty.is_native() { native(key, ty, dialect) } else { print(key, ty, dialect) }
}

fn is_special(number: f64) -> bool {
    !number.is_finite() || number == 0.0 && number.is_sign_negative()
}

fn native(value: &Value, ty: &Type, dialect: Dialect) -> String {
    let printed = text::print(value, ty);
    text::escape_nul(&printed).filter(|_| dialect == Dialect::Stored).unwrap_or(printed)
}

/// Prints an object whose values are JSON already.
pub fn object(members: impl Iterator<Item = (String, String)>) -> String {
    let members: Vec<_> = members.map(|(key, value)| format!("{}: {value}", quote(key))).collect();
    format!("{{{}}}", members.join(", "))
}

/// Returns the key for a column or field. A name with capitals is quoted once more.
pub fn name_to_key(name: &str) -> String {
    if name.contains(char::is_uppercase) { format!("\"{name}\"") } else { name.to_owned() }
}

/// Reverses [`name_to_key`].
pub fn key_to_name(key: &str) -> String {
    key.strip_prefix('"').and_then(|key| key.strip_suffix('"')).map_or_else(|| key.to_lowercase(), str::to_owned)
}

pub fn parse_document(text: &str) -> Result<Json> {
    guard::work(8 * text.len());
    serde_json::from_str(text).map_err(|error| Error::Invalid(format!("Could not decode JSON string: {error}")))
}

pub fn parse(text: &str, ty: &Type, dialect: Dialect) -> Result<Value> {
    convert(&parse_document(text)?, ty, dialect)
}

pub fn convert(json: &Json, ty: &Type, dialect: Dialect) -> Result<Value> {
    Converter { dialect, count: 0 }.value(json, ty)
}

struct Converter {
    dialect: Dialect,
    count: usize,
}

impl Converter {
    fn value(&mut self, json: &Json, ty: &Type) -> Result<Value> {
        guard::work(VALUE_WORK);
        // A stored collection may have grown past the limit of one request.
        if self.dialect == Dialect::Client {
            count_items(ty, &mut self.count)?;
        }
        let mut items = Vec::new();
        match (json, ty) {
            (Json::Null, _) => return Ok(Value::Null),
            (Json::Bool(value), Type::Boolean) => return Ok(Value::Bool(*value)),
            (Json::Number(number), _) if ty.is_number() || *ty == Type::Timestamp => {
                return text::parse(&number.to_string(), ty);
            }
            (Json::String(string), _) => return self.string(string, ty),
            (Json::Array(elements), Type::List(element) | Type::Set(element)) => {
                items = elements.iter().map(|own| self.value(own, element)).collect::<Result<_>>()?;
            }
            (Json::Array(elements), Type::Tuple(fields)) if elements.len() == fields.len() => {
                items =
                    elements.iter().zip(fields.iter()).map(|(own, ty)| self.value(own, ty)).collect::<Result<_>>()?;
            }
            (Json::Object(members), Type::Map(key_type, value_type)) => {
                for (key, value) in members {
                    items.extend([self.string(key, key_type)?, self.value(value, value_type)?]);
                }
            }
            (Json::Object(members), Type::User(user)) => {
                items.resize(user.field_types.len(), Value::Null);
                for (key, value) in members {
                    let (names, name) = match self.dialect {
                        Dialect::Client => (&user.field_names, key_to_name(key)),
                        Dialect::Stored => (&user.stored_names, key.clone()),
                    };
                    let Some(at) = names.iter().position(|own| *own == name) else {
                        invalid!("Unknown field '{name}' in value of user defined type {ty}")
                    };
                    items[at] = self.value(value, &user.field_types[at])?;
                }
            }
            _ => invalid!("Expected a JSON value of type {ty}, but got {json}"),
        }
        Value::compose(ty, items)
    }

    fn string(&mut self, string: &str, ty: &Type) -> Result<Value> {
        if !ty.is_native() {
            return self.value(&parse_document(string)?, ty);
        }
        text::parse(
            text::unescape_nul(string).filter(|_| self.dialect == Dialect::Stored).as_deref().unwrap_or(string),
            ty,
        )
    }
}
