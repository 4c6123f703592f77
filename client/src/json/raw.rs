//! JSON that stays text. `serde_json`'s tree has at most 127 levels, and gives some keys a special meaning.

use serde::de::IgnoredAny;

use super::write_string;

/// The text of one valid JSON value.
#[derive(Clone, Copy)]
pub struct Raw<'a>(pub(super) &'a str);

impl<'a> Raw<'a> {
    /// Validates the first value of `text`, and returns it and the rest.
    pub fn split(text: &'a str) -> serde_json::Result<(Self, &'a str)> {
        let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
        values.next().unwrap_or_else(|| serde_json::from_str(""))?;
        let (value, rest) = text.split_at(values.byte_offset());
        Ok((Self(value.trim_ascii()), rest.trim_ascii_start()))
    }

    /// Returns whether the value is an array.
    pub fn is_array(self) -> bool {
        self.0.starts_with('[')
    }

    /// Returns whether the value is an object.
    pub fn is_object(self) -> bool {
        self.0.starts_with('{')
    }

    pub(super) fn is_string(self) -> bool {
        self.0.starts_with('"')
    }

    pub(super) fn is_null(self) -> bool {
        self.0 == "null"
    }

    /// Returns the elements of an array.
    pub fn elements(self) -> impl Iterator<Item = Raw<'a>> {
        self.children('[')
    }

    /// Returns the members of an object.
    pub fn members(self) -> impl Iterator<Item = (String, Raw<'a>)> {
        let mut children = self.children('{');
        std::iter::from_fn(move || Some((children.next()?.string().unwrap_or_default(), children.next()?)))
    }

    /// Returns a member of an object.
    pub fn member(self, name: &str) -> Option<Self> {
        self.members().find(|(key, _)| key == name).map(|(_, value)| value)
    }

    fn children(self, bracket: char) -> impl Iterator<Item = Raw<'a>> {
        let mut rest = self.0.strip_prefix(bracket);
        std::iter::from_fn(move || {
            let (child, after) = Self::split(rest?).ok()?;
            rest = after.strip_prefix([',', ':']);
            Some(child)
        })
    }

    pub(super) fn string(self) -> serde_json::Result<String> {
        serde_json::from_str(self.0)
    }

    /// Returns the text without white space and needless escapes.
    pub(super) fn compact(self) -> serde_json::Result<String> {
        let (mut compact, mut rest) = (Vec::with_capacity(self.0.len()), self.0);
        loop {
            let (between, quoted) = rest.split_at(rest.find('"').unwrap_or(rest.len()));
            compact.extend(between.bytes().filter(|byte| !byte.is_ascii_whitespace()));
            if quoted.is_empty() {
                return Ok(String::from_utf8(compact).expect("made of UTF-8 parts"));
            }
            let (string, after) = Self::split(quoted)?;
            write_string(&string.string()?, &mut compact);
            rest = after;
        }
    }
}
