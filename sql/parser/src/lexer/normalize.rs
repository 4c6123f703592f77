//! Query normalization for `pg_stat_statements`. Statements that differ only in their constants, parameter numbers,
//! white space, comments and the case of unquoted words have the same id.

use std::hash::{DefaultHasher, Hash, Hasher};

use super::Lexer;
use super::token::{Token, TokenKind};

/// The types whose modifiers, as in `numeric(10, 2)`, are not constants.
const TYPES_WITH_MODIFIERS: [&str; 11] = [
    "bit",
    "char",
    "character",
    "decimal",
    "float",
    "numeric",
    "time",
    "timestamp",
    "timestamptz",
    "varchar",
    "varying",
];

/// The tokens of a statement, with its constants identified.
#[derive(Debug)]
pub struct NormalizedQuery<'a> {
    text: &'a str,
    id: u64,
    /// The byte range of each constant.
    constants: Vec<(usize, usize)>,
    /// The highest parameter number in the text.
    parameters: u32,
    /// The end of the last token.
    end: usize,
}

/// Recognizes the integers that are syntax: type modifiers, and positions in ORDER BY and GROUP BY.
#[derive(Default)]
struct Context {
    depth: i32,
    /// The depth of the list in which an integer item is syntax.
    list: Option<i32>,
    in_modifiers: bool,
}

impl Context {
    /// Moves past `token`, and returns whether it is a constant.
    fn is_constant(&mut self, previous: &TokenKind, token: &TokenKind) -> bool {
        let follows = |words: &[&str]| matches!(previous, TokenKind::Word(word) if words.contains(&&**word));
        match token {
            TokenKind::Punct('(' | '[') => {
                self.depth += 1;
                self.in_modifiers = follows(&TYPES_WITH_MODIFIERS);
            }
            TokenKind::Punct(')' | ']') => {
                self.depth -= 1;
                self.list = self.list.filter(|depth| *depth <= self.depth);
                self.in_modifiers = false;
            }
            TokenKind::Word(word) if &**word == "by" && follows(&["order", "group"]) => self.list = Some(self.depth),
            TokenKind::Word(word) if matches!(&**word, "select" | "on" | "returning") => self.list = None,
            TokenKind::Integer(_) => {
                let starts_item = follows(&["by"]) || *previous == TokenKind::Punct(',');
                return !(self.in_modifiers || starts_item && self.list == Some(self.depth));
            }
            TokenKind::Decimal(_) | TokenKind::Text(_) | TokenKind::Bits(_) | TokenKind::Hex(_) => return true,
            _ => {}
        }
        false
    }
}

/// Returns whether a minus sign after this token is the sign of a number.
fn precedes_sign(token: &TokenKind) -> bool {
    match token {
        TokenKind::Operator(_) | TokenKind::Punct('(' | '[' | ',') => true,
        TokenKind::Word(word) => matches!(&**word, "select" | "and" | "between" | "then" | "else" | "when"),
        _ => false,
    }
}

impl<'a> NormalizedQuery<'a> {
    /// Scans a statement up to its end or its first invalid token, so the text may be truncated.
    pub fn new(text: &'a str) -> Self {
        let mut query = Self { text, id: 0, constants: Vec::new(), parameters: 0, end: 0 };
        let (mut lexer, mut hasher, mut context) = (Lexer { text, at: 0 }, DefaultHasher::new(), Context::default());
        let (mut previous, mut sign) = (TokenKind::End, None);
        while let Ok(Token { kind, start, end }) = lexer.next_token() {
            if matches!(kind, TokenKind::End | TokenKind::Punct(';')) {
                break;
            }
            let (start, end) = (start as usize, end as usize);
            let is_constant = context.is_constant(&previous, &kind);
            let sign_start = sign.take();
            if sign_start.is_some() && !is_constant && !matches!(kind, TokenKind::Param(_)) {
                "-".hash(&mut hasher);
            }
            match &kind {
                _ if is_constant => {
                    query.constants.push((sign_start.unwrap_or(start), end));
                    "$".hash(&mut hasher);
                }
                TokenKind::Param(number) => {
                    query.parameters = query.parameters.max(*number);
                    "$".hash(&mut hasher);
                }
                TokenKind::Operator(name) if &**name == "-" && precedes_sign(&previous) => sign = Some(start),
                TokenKind::Word(name) | TokenKind::Quoted(name) => name.hash(&mut hasher),
                _ => text[start..end].hash(&mut hasher),
            }
            (previous, query.end) = (kind, end);
        }
        Self { id: hasher.finish(), ..query }
    }

    /// Returns the hash of the tokens other than constants.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Returns the text with a parameter in place of each constant.
    pub fn text(&self) -> String {
        let (mut text, mut copied) = (String::with_capacity(self.end), 0);
        for ((start, end), number) in self.constants.iter().zip(u64::from(self.parameters) + 1..) {
            text += &self.text[copied..*start];
            text += &format!("${number}");
            copied = *end;
        }
        text + &self.text[copied..self.end]
    }
}

#[cfg(test)]
mod tests {
    use super::NormalizedQuery;

    #[test]
    fn constants_become_parameters() {
        for (text, expected) in [
            ("select 1, 'a', -2.5, b - 3, $1;", "select $2, $3, $4, b - $5, $1"),
            (
                "select a::numeric(10, 2), f(1, 2) order by 1, 2 limit 3",
                "select a::numeric(10, 2), f($1, $2) order by 1, 2 limit $3",
            ),
            ("select 1 where a = 'cut off", "select $1 where a ="),
        ] {
            assert_eq!(NormalizedQuery::new(text).text(), expected);
        }
    }

    #[test]
    fn the_id_ignores_constants_and_layout() {
        let id = |text| NormalizedQuery::new(text).id();
        assert_eq!(id("SELECT a FROM t WHERE b = -1"), id("select /* c */ a\nfrom \"t\" where b=$1;"));
        assert_ne!(id("select a from t order by 1"), id("select a from t order by 2"));
        assert_ne!(id("select -a from t"), id("select a from t"));
    }
}
