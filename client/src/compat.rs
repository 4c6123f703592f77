//! Released items that Cairn itself no longer uses.

use serde_json::Value;

use crate::Type;
use crate::json::write_quoted;

/// Returns a parameter as text. `None` is NULL. A JSON array becomes a SQL array if the parameter's type is one.
pub fn parameter_text(value: &Value, is_array: bool, data_type: &Type) -> Option<String> {
    match value {
        Value::Null => None,
        Value::String(text) => Some(text.clone()),
        Value::Array(elements) if is_array => {
            let mut text = String::new();
            write_array_literal(elements, [Type::JSON_ARRAY, Type::JSONB_ARRAY].contains(data_type), &mut text);
            Some(text)
        }
        _ => Some(value.to_string()),
    }
}

fn write_array_literal(elements: &[Value], holds_json: bool, text: &mut String) {
    text.push('{');
    for (position, element) in elements.iter().enumerate() {
        if position > 0 {
            text.push(',');
        }
        match element {
            Value::Null => text.push_str("NULL"),
            Value::Array(inner) if !holds_json => write_array_literal(inner, false, text),
            Value::String(string) if !holds_json => write_quoted(string, text),
            _ => write_quoted(&element.to_string(), text),
        }
    }
    text.push('}');
}
