//! A recursive descent parser for CQL 3.4.5. It refuses the statements of unsupported features by name.

mod commands;
mod dml;
mod expr;
mod lexer;

use lexer::Token;

use crate::ast::{Name, Parsed, TypeName};
use crate::error::{Error, Result};
use crate::invalid;

/// The maximum depth of an expression or a type.
const DEPTH_MAX: usize = 32;

/// The words that are names only in quotes, sorted.
const RESERVED: [&str; 56] = [
    "add",
    "allow",
    "alter",
    "and",
    "apply",
    "asc",
    "authorize",
    "batch",
    "begin",
    "by",
    "columnfamily",
    "create",
    "delete",
    "desc",
    "describe",
    "drop",
    "entries",
    "execute",
    "false",
    "from",
    "full",
    "grant",
    "if",
    "in",
    "index",
    "infinity",
    "insert",
    "into",
    "is",
    "keyspace",
    "limit",
    "modify",
    "nan",
    "norecursive",
    "not",
    "null",
    "of",
    "on",
    "or",
    "order",
    "primary",
    "rename",
    "revoke",
    "schema",
    "select",
    "set",
    "table",
    "to",
    "token",
    "true",
    "truncate",
    "update",
    "use",
    "using",
    "where",
    "with",
];

pub fn parse(text: &str) -> Result<Parsed> {
    let mut parser = Parser::new(text)?;
    let statement = parser.statement()?;
    parser.finish()?;
    Ok(Parsed { statement, markers: parser.markers })
}

pub fn parse_type(text: &str) -> Result<TypeName> {
    let mut parser = Parser::new(text)?;
    let ty = parser.type_name()?;
    parser.finish().map(|()| ty)
}

/// Quotes a name if CQL requires it.
pub fn quote(name: &str) -> String {
    let is_plain = name.starts_with(|c: char| c.is_ascii_lowercase())
        && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'))
        && RESERVED.binary_search(&name).is_err();
    if is_plain { name.to_owned() } else { format!("\"{}\"", name.replace('"', "\"\"")) }
}

struct Parser<'a> {
    text: &'a str,
    tokens: Vec<(Token<'a>, usize)>,
    position: usize,
    depth: usize,
    markers: Vec<Option<String>>,
}

impl<'a> Parser<'a> {
    fn new(text: &'a str) -> Result<Self> {
        Ok(Self { text, tokens: lexer::tokenize(text)?, position: 0, depth: 0, markers: Vec::new() })
    }

    fn finish(&mut self) -> Result<()> {
        while self.eat(";") {}
        if *self.peek(0) == Token::End { Ok(()) } else { Err(self.expected("the end of the statement")) }
    }

    fn peek(&self, ahead: usize) -> &Token<'a> {
        &self.tokens[(self.position + ahead).min(self.tokens.len() - 1)].0
    }

    /// Returns whether a later token is this keyword or symbol.
    fn is_ahead(&self, ahead: usize, wanted: &str) -> bool {
        match self.peek(ahead) {
            Token::Word(text) => text.eq_ignore_ascii_case(wanted),
            Token::Symbol(text) => *text == wanted,
            _ => false,
        }
    }

    /// Consumes a sequence of keywords and symbols, separated by spaces, if all of them follow.
    fn eat(&mut self, phrase: &str) -> bool {
        let follows = phrase.split(' ').enumerate().all(|(ahead, wanted)| self.is_ahead(ahead, wanted));
        if follows {
            self.position += phrase.split(' ').count();
        }
        follows
    }

    fn eat_any(&mut self, phrases: &[&'static str]) -> Option<&'static str> {
        phrases.iter().copied().find(|phrase| self.eat(phrase))
    }

    fn expect(&mut self, phrase: &str) -> Result<()> {
        if self.eat(phrase) { Ok(()) } else { Err(self.expected(&format!("'{phrase}'"))) }
    }

    fn expected(&self, what: &str) -> Error {
        lexer::syntax_error(self.text, self.tokens[self.position].1, &format!("expected {what}"))
    }

    /// Fails if one of these unsupported phrases follows. `context` precedes it in the message.
    fn refuse(&mut self, context: &str, phrases: &[&'static str]) -> Result<()> {
        self.eat_any(phrases).map_or(Ok(()), |phrase| Err(Error::unsupported(format!("{context}{phrase}"))))
    }

    /// Parses a clause if its introducing phrase follows.
    fn clause<T>(&mut self, phrase: &str, body: impl FnOnce(&mut Self) -> Result<T>) -> Result<Option<T>> {
        if self.eat(phrase) { body(self).map(Some) } else { Ok(None) }
    }

    /// Parses one or more items.
    fn separated<T>(&mut self, separator: &str, mut item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.eat(separator) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Parses zero or more items with commas between them, and the closing symbol.
    fn until<T>(&mut self, close: &str, item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let items = if self.is_ahead(0, close) { Vec::new() } else { self.separated(",", item)? };
        self.expect(close).map(|()| items)
    }

    /// Counts one more level of the tree. [`Self::nested`] restores the count.
    fn descend(&mut self) -> Result<()> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            invalid!("The statement is nested too deeply: the limit is {DEPTH_MAX} levels");
        }
        Ok(())
    }

    fn nested<T>(&mut self, body: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let depth = self.depth;
        let parsed = self.descend().and_then(|()| body(self));
        self.depth = depth;
        parsed
    }

    fn identifier(&mut self) -> Result<String> {
        let name = match self.peek(0) {
            Token::Word(word) => {
                Some(word.to_ascii_lowercase()).filter(|word| RESERVED.binary_search(&word.as_str()).is_err())
            }
            Token::QuotedName(name) => Some(name.clone()),
            _ => None,
        };
        let name = name.ok_or_else(|| self.expected("a name"))?;
        self.position += 1;
        Ok(name)
    }

    fn name(&mut self) -> Result<Name> {
        let first = self.identifier()?;
        Ok(match self.clause(".", Self::identifier)? {
            Some(name) => Name { keyspace: Some(first), name },
            None => Name { keyspace: None, name: first },
        })
    }

    /// Parses columns with `ASC` or `DESC`.
    fn ordering(&mut self) -> Result<Vec<(String, bool)>> {
        self.separated(",", |parser| Ok((parser.identifier()?, parser.eat_any(&["ASC", "DESC"]) == Some("DESC"))))
    }
}
