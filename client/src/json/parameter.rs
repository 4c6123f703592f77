//! A parameter in JSON: its own type, and its text for the server.

use std::fmt::Display;

use super::{Raw, write_quoted};
use crate::{Error, Result, Type};

/// The types that a value can have, with their arrays. The numbers come first, from narrow to wide.
static TYPES: [(Type, Type); 15] = [
    (Type::INT4, Type::INT4_ARRAY),
    (Type::INT8, Type::INT8_ARRAY),
    (Type::FLOAT8, Type::FLOAT8_ARRAY),
    (Type::NUMERIC, Type::NUMERIC_ARRAY),
    (Type::BOOL, Type::BOOL_ARRAY),
    (Type::BYTEA, Type::BYTEA_ARRAY),
    (Type::DATE, Type::DATE_ARRAY),
    (Type::INTERVAL, Type::INTERVAL_ARRAY),
    (Type::TIME, Type::TIME_ARRAY),
    (Type::TIMETZ, Type::TIMETZ_ARRAY),
    (Type::TIMESTAMP, Type::TIMESTAMP_ARRAY),
    (Type::TIMESTAMPTZ, Type::TIMESTAMPTZ_ARRAY),
    (Type::UUID, Type::UUID_ARRAY),
    (Type::TEXT, Type::TEXT_ARRAY),
    (Type::JSONB, Type::JSONB_ARRAY),
];
const DIMENSIONS_MAX: usize = 6;
/// The most digits that the shortest text of a double has.
const DOUBLE_DIGITS: usize = 17;

/// A parameter.
pub struct Parameter<'a> {
    value: Raw<'a>,
    /// An instant as local time.
    local: Option<Raw<'a>>,
    pub(super) shape: Shape,
}

/// All that decides how a parameter is declared.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Shape {
    /// The type of the value, if it has one.
    pub(super) own: Option<Type>,
    pub(super) is_list: bool,
    /// The names of the types that take the local time.
    pub(super) local_for: Vec<String>,
}

fn invalid(problem: impl Display) -> Error {
    Error::new("22023", format!("invalid parameters: {problem}"))
}

impl<'a> Parameter<'a> {
    /// Reads a value and its description, which `cairn.h` defines.
    pub fn new(value: Raw<'a>, description: Option<Raw<'a>>) -> Result<Self> {
        let member = |name: &str| description?.member(name);
        let name = description.filter(|description| !description.is_object()).or_else(|| member("type"));
        let name = name.filter(|name| !name.is_null()).map(Raw::string).transpose().map_err(invalid)?;
        let position = match name.as_deref() {
            Some("unknown") => None,
            Some(name) => {
                let position = TYPES.iter().position(|(known, _)| known.name() == name);
                Some(position.ok_or_else(|| invalid(format!("the type \"{name}\" is not supported; use a cast")))?)
            }
            None if value.is_string() => None,
            None => natural_type(value, DIMENSIONS_MAX),
        };
        let is_list = value.is_array();
        let own = position.map(|at| if is_list { TYPES[at].1.clone() } else { TYPES[at].0.clone() });
        let local_for = member("local_for").into_iter().flat_map(Raw::elements).map(Raw::string);
        let local_for = local_for.collect::<serde_json::Result<_>>().map_err(invalid)?;
        Ok(Self { value, local: member("local"), shape: Shape { own, is_list, local_for } })
    }

    /// Reads an array of values and an array of their descriptions.
    pub fn list(values: Raw<'a>, descriptions: Option<Raw<'a>>) -> Result<Vec<Self>> {
        let mut descriptions = descriptions.into_iter().flat_map(Raw::elements);
        let list = values.elements().map(|value| Self::new(value, descriptions.next())).collect::<Result<_>>()?;
        descriptions.next().map_or(Ok(list), |_| Err(invalid("there are more types than values")))
    }

    /// Returns the text for a parameter of the type `element`, or of its array. `None` is NULL.
    pub(super) fn text(&self, element: &Type, is_array: bool) -> Result<Option<String>> {
        let value = self.local.filter(|_| self.shape.is_local_for(element)).unwrap_or(self.value);
        if value.is_null() {
            Ok(None)
        } else if is_array && value.is_array() {
            let mut text = String::new();
            write_array(value, matches!(*element, Type::JSON | Type::JSONB), DIMENSIONS_MAX, &mut text)?;
            Ok(Some(text))
        } else if *element == Type::BYTEA && value.is_array() {
            Err(invalid("a list is not a value of type bytea; pass bytes"))
        } else {
            let text = if value.is_string() { value.string() } else { value.compact() };
            text.map(Some).map_err(invalid)
        }
    }
}

impl Shape {
    pub(super) fn is_local_for(&self, element: &Type) -> bool {
        self.local_for.iter().any(|name| name == element.name())
    }
}

/// Returns the position in [`TYPES`] of a value's type, or of the widest among a list's elements.
fn natural_type(value: Raw<'_>, dimensions: usize) -> Option<usize> {
    let text = value.0;
    let digits =
        || text.trim_start_matches(['-', '0', '.']).split(['e', 'E']).next().unwrap_or(text).replace('.', "").len();
    let is_double = || text.parse().is_ok_and(|number: f64| number.is_finite() && (number != 0.0 || digits() == 0));
    let found = match text.bytes().next()? {
        b'n' => return None,
        b'[' if dimensions > 0 => return value.elements().filter_map(|it| natural_type(it, dimensions - 1)).max(),
        b'[' | b'{' => Type::JSONB,
        b'"' => Type::TEXT,
        b't' | b'f' => Type::BOOL,
        _ if text.parse::<i32>().is_ok() => Type::INT4,
        _ if text.parse::<i64>().is_ok() => Type::INT8,
        _ if text.contains(['.', 'e', 'E']) && digits() <= DOUBLE_DIGITS && is_double() => Type::FLOAT8,
        _ => Type::NUMERIC,
    };
    TYPES.iter().position(|(known, _)| *known == found)
}

fn write_array(list: Raw<'_>, holds_json: bool, dimensions: usize, text: &mut String) -> Result<()> {
    let exceeded = || Error::new("54000", format!("an array has more than {DIMENSIONS_MAX} dimensions"));
    let dimensions = dimensions.checked_sub(1).ok_or_else(exceeded)?;
    text.push('{');
    for (position, element) in list.elements().enumerate() {
        text.push_str(if position > 0 { "," } else { "" });
        if element.is_null() {
            text.push_str("NULL");
        } else if element.is_array() && !holds_json {
            write_array(element, false, dimensions, text)?;
        } else {
            let plain = if element.is_string() && !holds_json { element.string() } else { element.compact() };
            write_quoted(&plain.map_err(invalid)?, text);
        }
    }
    text.push('}');
    Ok(())
}
