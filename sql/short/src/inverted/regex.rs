//! The trigrams that every match of a regular expression has.
//!
//! Each branch is weakened to a `LIKE` pattern, with `%` in place of everything but literals, and its groups add their
//! own requirements. An expression with rare syntax, such as lookaround or back-references, requires nothing.

use cairn_sql_types::Datum;
use cairn_sql_types::inverted::{Class, Strategy, Token, TokenTree};
use cairn_sql_types::kernel::EvalContext;

const DEPTH_MAX: usize = 32;
const PATTERN_BYTES_MAX: usize = 4096;

/// The number of spellings above which a trigram is not worth searching.
const SPELLINGS_MAX: usize = 4;

/// Lower-case letters that match another lower-case letter if case is ignored, such as the long s.
const VARIANTS: &str = "\u{b5}\u{17f}\u{345}\u{3d0}\u{3d1}\u{3d5}\u{3d6}\u{3f0}\u{3f1}\u{3f5}\u{1c80}\u{1c81}\u{1c82}\
    \u{1c83}\u{1c84}\u{1c85}\u{1c86}\u{1c87}\u{1c88}\u{1e9b}\u{1fbe}";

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
    /// Whether matching applies Unicode case folding.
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
        let tree = |token| if self.folds { spellings(token) } else { Some(TokenTree::Token(token)) };
        required.extend(query.tokens.into_iter().filter_map(tree));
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
            c if self.folds && (VARIANTS.contains(c) || c.to_uppercase().len() > 1) => other,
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

/// Requires one of the trigrams that equal this one if case is ignored. A token packs three code points of 21 bits.
fn spellings(token: Token) -> Option<TokenTree> {
    let mut spelled = vec![0u64];
    for shift in [42, 21, 0] {
        let letter = char::from_u32((token.0 >> shift) as u32 & 0x1f_ffff)?;
        let candidates = if letter.is_ascii() && letter != 's' { "" } else { VARIANTS };
        let variants = candidates.chars().filter(|variant| variant.to_uppercase().eq(letter.to_uppercase()));
        let extended = |c: char| spelled.iter().map(move |start| (start << 21) | u64::from(c));
        let longer: Vec<u64> = variants.chain([letter]).flat_map(extended).collect();
        spelled = longer;
    }
    let trees: Vec<TokenTree> = spelled.into_iter().map(Token).map(TokenTree::Token).collect();
    (trees.len() <= SPELLINGS_MAX).then_some(TokenTree::AtLeast(1, trees))
}
