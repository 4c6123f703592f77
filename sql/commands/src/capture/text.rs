//! Inspects and edits a valid statement token by token, so that constants and quoted names stay untouched.

use std::collections::BTreeMap;

use cairn_sql_types::SqlError;
use cairn_sql_types::functions::quote_literal;
use cairn_sql_types::lexer::token::{Token, TokenKind};
use cairn_sql_types::lexer::tokenize;

pub(super) struct StatementText<'a> {
    text: &'a str,
    tokens: Vec<Token>,
    /// New texts by the position of their token.
    replacements: BTreeMap<usize, String>,
}

impl<'a> StatementText<'a> {
    pub(super) fn new(text: &'a str) -> Result<Self, SqlError> {
        Ok(Self { text, tokens: tokenize(text)?, replacements: BTreeMap::new() })
    }

    pub(super) fn has_keyword(&self, keyword: &str) -> bool {
        !self.find(keyword).is_empty()
    }

    pub(super) fn replace_keyword(&mut self, keyword: &str, replacement: &str) {
        for position in self.find(keyword) {
            self.replacements.insert(position, replacement.to_owned());
        }
    }

    /// Replaces the string constants that follow a keyword.
    pub(super) fn replace_constant_after(&mut self, keyword: &str, value: &str) {
        for position in self.find(keyword) {
            if matches!(self.kind(position + 1), Some(TokenKind::Text(_))) {
                self.replacements.insert(position + 1, format!(" {}", quote_literal(value)));
            }
        }
    }

    /// Returns the position of the token after each occurrence of a keyword.
    pub(super) fn positions_after(&self, keyword: &str) -> Vec<usize> {
        self.find(keyword).into_iter().map(|position| position + 1).collect()
    }

    /// Returns the position after those of `words` that stand at `position` in this order.
    pub(super) fn skip(&self, position: usize, words: &[&str]) -> usize {
        words.iter().fold(position, |position, word| position + usize::from(self.is_word(position, word)))
    }

    /// Returns the positions of the names in the list that starts at `position`.
    pub(super) fn list_at(&self, position: usize) -> Vec<usize> {
        let next = |position: &usize| {
            let end = self.end_of_name(*position);
            (self.kind(end) == Some(&TokenKind::Punct(','))).then_some(end + 1)
        };
        std::iter::successors(Some(position), next).collect()
    }

    /// Returns whether the token at a position begins an element of a list in parentheses.
    pub(super) fn starts_element(&self, position: usize) -> bool {
        matches!(self.kind(position - 1), Some(TokenKind::Punct('(' | ',')))
    }

    /// Replaces the tokens from `first` to the end of the name at `last`.
    pub(super) fn replace_names(&mut self, first: usize, last: usize, replacement: &str) {
        self.replacements.extend((first..self.end_of_name(last)).map(|position| (position, String::new())));
        self.replacements.insert(first, format!(" {replacement} "));
    }

    fn end_of_name(&self, position: usize) -> usize {
        position + (2 * self.name_at(position).len()).saturating_sub(1)
    }

    /// Returns the names in `SET name FROM CURRENT`.
    pub(super) fn settings_from_current(&self) -> Vec<String> {
        let setting = |position: usize| {
            let name = self.name_at(position + 1);
            let end = position + 2 * name.len();
            (self.is_word(end, "from") && self.is_word(end + 1, "current")).then(|| name.join("."))
        };
        self.find("set").into_iter().filter_map(setting).collect()
    }

    pub(super) fn edited(&self) -> String {
        let (mut edited, mut copied) = (String::new(), 0);
        for (position, replacement) in &self.replacements {
            let token = &self.tokens[*position];
            edited.extend([&self.text[copied..token.start as usize], replacement.as_str()]);
            copied = token.end as usize;
        }
        edited + &self.text[copied..]
    }

    /// After a dot, any keyword is a name.
    fn find(&self, keyword: &str) -> Vec<usize> {
        (1..self.tokens.len())
            .filter(|position| self.is_word(*position, keyword) && !self.is_dot(position - 1))
            .collect()
    }

    /// Returns the parts of the qualified name at a position.
    pub(super) fn name_at(&self, mut position: usize) -> Vec<&str> {
        let mut parts = Vec::new();
        while let Some(TokenKind::Word(part) | TokenKind::Quoted(part)) = self.kind(position) {
            parts.push(&**part);
            if !self.is_dot(position + 1) {
                break;
            }
            position += 2;
        }
        parts
    }

    fn is_word(&self, position: usize, expected: &str) -> bool {
        matches!(self.kind(position), Some(TokenKind::Word(word)) if &**word == expected)
    }

    fn is_dot(&self, position: usize) -> bool {
        self.kind(position) == Some(&TokenKind::Punct('.'))
    }

    fn kind(&self, position: usize) -> Option<&TokenKind> {
        self.tokens.get(position).map(|token| &token.kind)
    }
}
