//! Command tags: what CommandComplete says. PostgreSQL documentation, "Message Formats".

use std::borrow::Cow;

/// A command's words, and for statements about rows their number.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Tag {
    words: Cow<'static, str>,
    rows: Option<u64>,
}

impl Tag {
    /// A tag without a number.
    pub const fn words(words: &'static str) -> Self {
        Self { words: Cow::Borrowed(words), rows: None }
    }

    /// `words` about so many rows.
    pub const fn rows(words: &'static str, rows: u64) -> Self {
        Self { words: Cow::Borrowed(words), rows: Some(rows) }
    }

    /// The same words about so many rows.
    #[must_use]
    pub fn with_rows(self, rows: u64) -> Self {
        Self { rows: Some(rows), ..self }
    }

    /// The words, and the number of rows.
    pub fn parts(&self) -> (&str, Option<u64>) {
        (&self.words, self.rows)
    }
}

impl From<String> for Tag {
    fn from(words: String) -> Self {
        Self { words: Cow::Owned(words), rows: None }
    }
}
