//! The token cursor of the PL/pgSQL grammar. It also extracts the text of embedded SQL without parsing it.

use cairn_sql_types::{SqlError, SqlState};

use super::Target;
use crate::grammar::NAME_BYTES_MAX;
use crate::lexer::token::{Token, TokenKind};
use crate::lexer::tokenize;
use crate::stack::StackGuard;

pub(super) type Parsed<T> = Result<T, SqlError>;

pub(super) struct Reader<'a> {
    text: &'a str,
    tokens: Vec<Token>,
    pub(super) at: usize,
    pub(super) stack: StackGuard,
    /// A byte offset and its line, from which the next line number is counted.
    counted: (usize, u32),
}

/// Splits a comma-separated list of expressions, such as the arguments of RAISE or USING.
pub fn split_list(list: &str) -> Result<Vec<String>, SqlError> {
    let text = format!("{list}\n;");
    let mut reader = Reader::new(&text)?;
    let mut items = vec![reader.item_until(&[])?];
    while reader.eat_kind(&TokenKind::Punct(',')) {
        items.push(reader.item_until(&[])?);
    }
    Ok(items)
}

impl<'a> Reader<'a> {
    pub(super) fn new(text: &'a str) -> Parsed<Self> {
        Ok(Self { text, tokens: tokenize(text)?, at: 0, stack: StackGuard::new(), counted: (0, 1) })
    }

    /// Returns the line of the current token. The token must not precede that of an earlier call.
    pub(super) fn line(&mut self) -> u32 {
        let (from, to) = (self.counted.0, self.start());
        let breaks = self.text.get(from..to).unwrap_or_default().bytes().filter(|byte| *byte == b'\n').count();
        self.counted = (to, self.counted.1 + breaks as u32);
        self.counted.1
    }

    pub(super) fn is_punct(&self, punct: char) -> bool {
        *self.kind() == TokenKind::Punct(punct)
    }

    pub(super) fn expect_punct(&mut self, punct: char) -> Parsed<()> {
        if self.eat_kind(&TokenKind::Punct(punct)) { Ok(()) } else { Err(self.unexpected()) }
    }

    /// Returns the end of the previous token.
    fn previous_end(&self) -> usize {
        self.at.checked_sub(1).and_then(|at| self.tokens.get(at)).map_or(0, |token| token.end as usize)
    }

    pub(super) fn kind(&self) -> &TokenKind {
        self.kind_ahead(0)
    }

    pub(super) fn kind_ahead(&self, ahead: usize) -> &TokenKind {
        &self.tokens[(self.at + ahead).min(self.tokens.len() - 1)].kind
    }

    fn start(&self) -> usize {
        self.tokens[self.at.min(self.tokens.len() - 1)].start as usize
    }

    /// Returns the text from byte `start` to the current token. Fails if it is empty.
    fn text_since(&self, start: usize) -> Parsed<String> {
        let text = self.text.get(start..self.previous_end()).unwrap_or_default().trim();
        if text.is_empty() { Err(self.unexpected()) } else { Ok(text.to_owned()) }
    }

    pub(super) fn word(&self) -> Option<&str> {
        match self.kind() {
            TokenKind::Word(word) => Some(word),
            _ => None,
        }
    }

    pub(super) fn is(&self, word: &str) -> bool {
        self.word() == Some(word)
    }

    pub(super) fn eat(&mut self, word: &str) -> bool {
        let found = self.is(word);
        self.at += usize::from(found);
        found
    }

    pub(super) fn expect(&mut self, word: &str) -> Parsed<()> {
        if self.eat(word) { Ok(()) } else { Err(self.unexpected()) }
    }

    pub(super) fn eat_kind(&mut self, kind: &TokenKind) -> bool {
        let found = self.kind() == kind;
        self.at += usize::from(found);
        found
    }

    pub(super) fn eat_end(&mut self) -> bool {
        self.eat_kind(&TokenKind::Punct(';'))
    }

    pub(super) fn expect_end(&mut self) -> Parsed<()> {
        if self.eat_end() { Ok(()) } else { Err(self.unexpected()) }
    }

    pub(super) fn unexpected(&self) -> SqlError {
        let token = &self.tokens[self.at.min(self.tokens.len() - 1)];
        let near = self.text.get(token.start as usize..token.end as usize).unwrap_or_default();
        let message = match token.kind {
            TokenKind::End => "syntax error at end of input".to_owned(),
            _ => format!("syntax error at or near \"{near}\""),
        };
        SqlError::new(SqlState::SYNTAX_ERROR, message)
    }

    pub(super) fn name(&mut self) -> Parsed<String> {
        let name = match self.kind() {
            TokenKind::Word(name) | TokenKind::Quoted(name) => {
                name[..name.floor_char_boundary(NAME_BYTES_MAX)].to_owned()
            }
            TokenKind::Param(number) => format!("${number}"),
            _ => return Err(self.unexpected()),
        };
        self.at += 1;
        Ok(name)
    }

    /// `variable`, `record.field`
    pub(super) fn target(&mut self) -> Parsed<Target> {
        let mut target = vec![self.name()?];
        while self.eat_kind(&TokenKind::Punct('.')) {
            target.push(self.name()?);
        }
        Ok(target)
    }

    pub(super) fn targets(&mut self) -> Parsed<Vec<Target>> {
        let mut targets = vec![self.target()?];
        while self.eat_kind(&TokenKind::Punct(',')) {
            targets.push(self.target()?);
        }
        Ok(targets)
    }

    /// `<<label>>`
    pub(super) fn label(&mut self) -> Parsed<Option<String>> {
        if !self.eat_kind(&TokenKind::Operator("<<".into())) {
            return Ok(None);
        }
        let label = self.name()?;
        if self.eat_kind(&TokenKind::Operator(">>".into())) { Ok(Some(label)) } else { Err(self.unexpected()) }
    }

    /// Consumes and returns the text up to `;` or one of `words`, ignoring those inside parentheses or CASE.
    pub(super) fn text_until(&mut self, words: &[&str]) -> Parsed<String> {
        let start = self.start();
        self.skip_until(|reader| reader.word().is_some_and(|word| words.contains(&word)))?;
        self.text_since(start)
    }

    /// Consumes and returns the text up to `;` or the first token for which `end` is true.
    pub(super) fn text_before(&mut self, end: impl Fn(&Self) -> bool) -> Parsed<String> {
        let start = self.start();
        self.skip_until(end)?;
        self.text_since(start)
    }

    /// Like [`Self::text_until`], but also stops at a comma.
    pub(super) fn item_until(&mut self, words: &[&str]) -> Parsed<String> {
        let start = self.start();
        self.skip_until(|reader| {
            *reader.kind() == TokenKind::Punct(',') || reader.word().is_some_and(|word| words.contains(&word))
        })?;
        self.text_since(start)
    }

    /// Advances to the first token outside parentheses and CASE that is `;` or for which `end` is true.
    fn skip_until(&mut self, end: impl Fn(&Self) -> bool) -> Parsed<()> {
        let mut depth = 0_usize;
        loop {
            match self.kind() {
                TokenKind::End => return Err(self.unexpected()),
                TokenKind::Punct(';') if depth == 0 => return Ok(()),
                _ if depth == 0 && end(self) => return Ok(()),
                TokenKind::Punct('(' | '[') => depth += 1,
                TokenKind::Punct(')' | ']') => depth = depth.saturating_sub(1),
                TokenKind::Word(word) if &**word == "case" => depth += 1,
                TokenKind::Word(word) if &**word == "end" => depth = depth.saturating_sub(1),
                _ => {}
            }
            self.at += 1;
        }
    }

    /// Consumes and returns the lower bound of `from .. to`. Consumes nothing and returns `None` if no `..` precedes
    /// LOOP.
    pub(super) fn text_until_dots(&mut self) -> Parsed<Option<String>> {
        let (before, start) = (self.at, self.start());
        self.skip_until(|reader| reader.is_dots() || reader.is("loop"))?;
        if !self.is_dots() {
            self.at = before;
            return Ok(None);
        }
        self.text_since(start).map(Some)
    }

    fn is_dots(&self) -> bool {
        *self.kind() == TokenKind::Punct('.') && self.text[self.start() + 1..].starts_with('.')
    }

    /// Consumes `.. to` and returns the upper bound. The lexer may have read the second dot as part of a number.
    pub(super) fn text_after_dots(&mut self, words: &[&str]) -> Parsed<String> {
        let start = self.start() + 2;
        self.at += 1;
        self.at += usize::from(*self.kind() == TokenKind::Punct('.'));
        self.skip_until(|reader| reader.word().is_some_and(|word| words.contains(&word)))?;
        self.text_since(start)
    }

    /// Consumes an SQL statement. Returns its text without the INTO clause, and that clause.
    pub(super) fn sql(&mut self, stops: &[&str]) -> Parsed<(String, Option<super::Into>)> {
        let (mut text, mut into) = (String::new(), None);
        let mut from = self.start();
        loop {
            self.skip_until(|reader| {
                let writes = reader.at > 0
                    && matches!(
                        &reader.tokens[reader.at - 1].kind,
                        TokenKind::Word(word) if matches!(&**word, "insert" | "merge")
                    );
                let ends = reader.word().is_some_and(|word| stops.contains(&word));
                ends || reader.is("into") && !writes
            })?;
            text.push_str(self.text.get(from..self.start()).unwrap_or_default());
            if !self.is("into") {
                break;
            }
            if into.is_some() {
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, "INTO specified more than once at or near \"INTO\""));
            }
            let clause = self.start();
            self.at += 1;
            let strict = self.eat("strict");
            into = Some(super::Into { targets: self.targets()?, strict });
            from = self.start();
            // PostgreSQL shows the statement in CONTEXT with spaces in place of the clause.
            text.extend(std::iter::repeat_n(' ', from - clause));
        }
        let text = text.trim();
        if text.is_empty() { Err(self.unexpected()) } else { Ok((text.to_owned(), into)) }
    }
}
