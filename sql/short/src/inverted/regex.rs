//! The trigrams that every match of a regular expression has.
//!
//! Each branch is weakened to a `LIKE` pattern, with `%` in place of everything but literals, and its groups add their
//! own requirements. An expression with rare syntax, such as lookaround or back-references, requires nothing.

use cairn_sql_types::Datum;
use cairn_sql_types::inverted::{Class, Strategy, TokenTree};
use cairn_sql_types::kernel::EvalContext;

const DEPTH_MAX: usize = 32;
const PATTERN_BYTES_MAX: usize = 4096;

/// Returns the requirement of a valid pattern, or `None` if every text is a candidate.
pub(super) fn required_trigrams(pattern: &str, ignores_case: bool, context: &EvalContext<'_>) -> Option<TokenTree> {
    let mut parser = Parser { rest: pattern, folds: false, context };
    parser.folds = (parser.eat("(?i)") || ignores_case) && !context.settings.ascii_ctype;
    if pattern.len() > PATTERN_BYTES_MAX {
        return None;
    }
    let required = parser.alternatives(0)?;
    all(required).filter(|_| parser.rest.is_empty())
}

fn all(required: Vec<TokenTree>) -> Option<TokenTree> {
    (!required.is_empty()).then_some(TokenTree::AtLeast(required.len(), required))
}

enum Atom {
    Literal(char),
    /// Anything else, with its requirements.
    Other(Vec<TokenTree>),
}

/// Its methods return `None` for syntax that they do not analyze.
struct Parser<'a> {
    rest: &'a str,
    /// Whether matching ignores the case of letters outside ASCII.
    folds: bool,
    context: &'a EvalContext<'a>,
}

impl Parser<'_> {
    fn eat(&mut self, text: &str) -> bool {
        let rest = self.rest.strip_prefix(text);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn take(&mut self) -> Option<char> {
        let first = self.rest.chars().next()?;
        self.rest = &self.rest[first.len_utf8()..];
        Some(first)
    }

    fn alternatives(&mut self, depth: usize) -> Option<Vec<TokenTree>> {
        let mut branches = vec![self.branch(depth)?];
        while self.eat("|") {
            branches.push(self.branch(depth)?);
        }
        let branches: Option<Vec<TokenTree>> = branches.into_iter().map(all).collect();
        Some(branches.map(|branches| TokenTree::AtLeast(1, branches)).into_iter().collect())
    }

    fn branch(&mut self, depth: usize) -> Option<Vec<TokenTree>> {
        let (mut like, mut required) = (String::from("%"), Vec::new());
        while !self.rest.is_empty() && !self.rest.starts_with(['|', ')']) {
            match (self.atom(depth)?, self.quantifier()?) {
                (_, Some(0)) => like.push('%'),
                (Atom::Literal(c), None) => like.extend(['\\', c]),
                (Atom::Literal(c), Some(_)) => like.extend(['\\', c, '%', '\\', c]),
                (Atom::Other(own), _) => {
                    like.push('%');
                    required.extend(own);
                }
            }
        }
        like.push('%');
        let query = Class::Trigram.query(Strategy::Like, &Datum::text(like), self.context).ok()?;
        required.extend(query.tokens.into_iter().map(TokenTree::Token));
        Some(required)
    }

    fn atom(&mut self, depth: usize) -> Option<Atom> {
        let other = Some(Atom::Other(Vec::new()));
        match self.take()? {
            '(' if depth < DEPTH_MAX => {
                self.eat("?:");
                let required = self.alternatives(depth + 1)?;
                self.eat(")").then_some(Atom::Other(required))
            }
            '(' | '*' | '+' | '?' | '{' => None,
            '[' => self.skip_bracket().and(other),
            '.' => other,
            // The ends of the text delimit a word as a space does.
            '^' | '$' => Some(Atom::Literal(' ')),
            '\\' => match self.take()? {
                c if "dDsSwWmMyYAZnrt".contains(c) => other,
                c => (c.is_ascii() && !c.is_ascii_alphanumeric()).then_some(Atom::Literal(c)),
            },
            // Such a letter, like the dotless i, matches a capital whose trigrams have another letter.
            c if self.folds && c.to_uppercase().flat_map(char::to_lowercase).ne(c.to_lowercase()) => other,
            c => Some(Atom::Literal(c)),
        }
    }

    fn skip_bracket(&mut self) -> Option<()> {
        self.eat("^");
        self.eat("]");
        loop {
            match self.take()? {
                ']' => return Some(()),
                '[' if self.eat(":") => self.rest = self.rest.split_once(":]")?.1,
                '[' => return None,
                '\\' if self.take()? == 'c' => return None,
                _ => {}
            }
        }
    }

    /// Returns the least number of repetitions, if a quantifier follows.
    fn quantifier(&mut self) -> Option<Option<u32>> {
        let least = if self.eat("*") || self.eat("?") {
            0
        } else if self.eat("+") {
            1
        } else if self.eat("{") {
            let (bounds, rest) = self.rest.split_once('}')?;
            self.rest = rest;
            bounds.split(',').next().filter(|least| !least.starts_with('+'))?.parse().ok()?
        } else {
            return Some(None);
        };
        self.eat("?");
        Some(Some(least))
    }
}
