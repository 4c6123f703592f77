//! Command tags of CommandComplete. See "Message Formats" in the PostgreSQL documentation.

use std::borrow::Cow;

/// A command name, with a row count for statements that have one.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct Tag {
    words: Cow<'static, str>,
    rows: Option<u64>,
}

impl Tag {
    /// Creates a tag without a row count.
    #[inline]
    pub const fn words(words: &'static str) -> Self {
        Self { words: Cow::Borrowed(words), rows: None }
    }

    /// Creates a tag with a row count.
    #[inline]
    pub const fn rows(words: &'static str, rows: u64) -> Self {
        Self { words: Cow::Borrowed(words), rows: Some(rows) }
    }

    /// Sets the row count.
    #[must_use]
    pub fn with_rows(self, rows: u64) -> Self {
        Self { rows: Some(rows), ..self }
    }

    /// Returns the command name and the row count.
    #[inline]
    pub fn parts(&self) -> (&str, Option<u64>) {
        (&self.words, self.rows)
    }
}

impl From<String> for Tag {
    fn from(words: String) -> Self {
        Self { words: Cow::Owned(words), rows: None }
    }
}
