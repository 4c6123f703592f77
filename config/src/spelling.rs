//! The source text of YAML scalars. The parser turns `1.50` into a number and forgets the last digit, but returns the
//! text when it is asked for a string. So the file is read a second time, guided by the result of the first.

use std::fmt;

use serde::de::{Deserialize, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_norway::{Mapping, Value};

/// Returns the mappings of `parsed`, which was read from `text`, with each number and boolean as its source text and
/// all other values as null.
pub(crate) fn read(text: &str, parsed: &Value) -> Result<Value, serde_norway::Error> {
    Shape(parsed).deserialize(serde_norway::Deserializer::from_str(text))
}

/// What the first pass found at the current position.
struct Shape<'a>(&'a Value);

impl<'de> DeserializeSeed<'de> for Shape<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        match self.0 {
            Value::Mapping(_) => deserializer.deserialize_map(self),
            Value::Bool(_) | Value::Number(_) => String::deserialize(deserializer).map(Value::String),
            _ => IgnoredAny::deserialize(deserializer).map(|_| Value::Null),
        }
    }
}

impl<'de> Visitor<'de> for Shape<'_> {
    type Value = Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a mapping")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        let mut spelled = Mapping::new();
        while let Some(key) = entries.next_key::<Value>()? {
            let value = entries.next_value_seed(Shape(&self.0[&key]))?;
            spelled.insert(key, value);
        }
        Ok(Value::Mapping(spelled))
    }
}
