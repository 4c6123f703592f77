//! Literal parameterization. The literals of a simple statement become parameters, so that `where id = 1` and `where id
//! = 2` share a cached plan.
//!
//! ```text
//! select b from t where a = 17 and c > -1.5 and d = 'x'
//! select b from t where a = $1 and c > $2 and d = $3      literals: 17 (int4), -1.5 (numeric), x (unknown)
//! ```
//!
//! This takes one scan over the bytes and builds no tree. It must not change the statement's meaning:
//!
//! - The binder receives each literal's own type ([`Parameter::Lifted`]), so overloads resolve as before.
//! - Literals that the binder must see stay in the text: type modifiers, `date '...'`, `ORDER BY 1`.
//! - `timestamptz '...'` becomes a cast of a parameter, because a plan with such a constant cannot be shared.
//! - Statements in which the binder matches expressions against each other (GROUP BY, DISTINCT, windows, set
//!   operations) are left unchanged.
//! - So are texts with comments, parameters, escape strings or several statements.

use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, Numeric, SqlError, Type, TypeId, io};

/// The information about a parameter that the binder starts with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Parameter {
    /// The type is inferred from the parameter's use. The client sent OID 0.
    Infer,
    /// The client or PREPARE declared the type.
    Declared(Type),
    /// A literal that [`parameterize`] replaced: a number of this type, or a string if the type is `unknown`.
    Lifted(Type),
}

/// A statement with more literals is unlikely to be repeated, so its plan is not worth caching.
const LITERALS_MAX: usize = 256;

/// A statement whose literals were replaced with parameters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Parameterized {
    /// The text, with `$1`, `$2`, ... in place of the literals.
    pub text: String,
    /// The literals, in parameter order.
    pub literals: Vec<Literal>,
}

/// A literal that was replaced with a parameter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Literal {
    /// Its own type.
    pub kind: LiteralKind,
    /// A signed number, or the contents of a string.
    pub text: String,
}

/// The type that a literal has regardless of its context.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum LiteralKind {
    /// A number that fits int4.
    Int4,
    /// A number that fits int8.
    Int8,
    /// Any other number.
    Numeric,
    /// A string, whose type is `unknown`.
    Unknown,
}

impl Parameterized {
    /// Returns one character for each literal's kind. The plan cache uses this, with the text, as its key.
    pub fn kinds(&self) -> String {
        let letter = |literal: &Literal| match literal.kind {
            LiteralKind::Int4 => '4',
            LiteralKind::Int8 => '8',
            LiteralKind::Numeric => 'n',
            LiteralKind::Unknown => 'u',
        };
        self.literals.iter().map(letter).collect()
    }

    /// Returns the parameter specifications for the binder.
    pub fn parameters(&self) -> Vec<Parameter> {
        self.literals.iter().map(|literal| Parameter::Lifted(Type::plain(literal.kind.type_id()))).collect()
    }
}

impl LiteralKind {
    fn type_id(self) -> TypeId {
        match self {
            LiteralKind::Int4 => TypeId::INT4,
            LiteralKind::Int8 => TypeId::INT8,
            LiteralKind::Numeric => TypeId::NUMERIC,
            LiteralKind::Unknown => TypeId::UNKNOWN,
        }
    }
}

impl Literal {
    /// Converts the literal to a value. `ty` is the type that the binder resolved for its parameter.
    pub fn to_datum(&self, context: &EvalContext<'_>, ty: Type) -> Result<Datum, SqlError> {
        let wrong =
            || SqlError::internal(format!("parameterized literal {} is not a valid {:?}", self.text, self.kind));
        match self.kind {
            LiteralKind::Int4 => self.text.parse().map(Datum::Int4).map_err(|_| wrong()),
            LiteralKind::Int8 => self.text.parse().map(Datum::Int8).map_err(|_| wrong()),
            LiteralKind::Numeric => Numeric::parse(&self.text).map(Datum::Numeric),
            LiteralKind::Unknown => io::input(context, Type::plain(ty.id), &self.text),
        }
    }
}

/// Replaces the literals of a statement with parameters. Returns `None` if that is unsafe or not worthwhile.
pub fn parameterize(text: &str) -> Option<Parameterized> {
    let mut scanner = Scanner::new(text);
    let first = scanner.peek_word();
    let simple = ["select", "insert", "update", "delete"].iter().any(|word| first.eq_ignore_ascii_case(word));
    if !simple {
        return None;
    }
    scanner.run()?;
    if scanner.literals.is_empty() {
        return None;
    }
    scanner.out.push_str(&text[scanner.copied..scanner.end]);
    Some(Parameterized { text: scanner.out, literals: scanner.literals })
}

/// The kind of the previous token, which decides whether a literal may be replaced.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Previous {
    /// An operator, `(`, `,` or a keyword that a value follows.
    Value,
    /// An operand, or a word that may be a type name.
    Operand,
}

struct Scanner<'a> {
    text: &'a str,
    bytes: &'a [u8],
    at: usize,
    /// The end of the statement, excluding a trailing semicolon.
    end: usize,
    /// The number of bytes of `text` already processed into `out`.
    copied: usize,
    out: String,
    literals: Vec<Literal>,
    previous: Previous,
    /// The scanner is inside an ORDER BY list.
    sorting: bool,
    /// A stack of the values that `sorting` had at each open parenthesis. The lowest bit is the innermost.
    sorting_outside: u128,
    /// The depth of the sort key that the scanner is in, once a distance operator has shown that it is no position.
    distance_depth: Option<u32>,
    /// The number of open parentheses.
    depth: u32,
    /// The number of open parentheses within a type modifier.
    modifier_depth: usize,
    /// The previous token is the name of a type that takes modifiers.
    type_word: bool,
}

impl<'a> Scanner<'a> {
    fn new(text: &'a str) -> Self {
        Self {
            text,
            bytes: text.as_bytes(),
            at: 0,
            end: text.len(),
            copied: 0,
            out: String::with_capacity(text.len()),
            literals: Vec::new(),
            previous: Previous::Operand,
            sorting: false,
            sorting_outside: 0,
            distance_depth: None,
            depth: 0,
            modifier_depth: 0,
            type_word: false,
        }
    }

    fn byte(&self, ahead: usize) -> u8 {
        self.bytes.get(self.at + ahead).copied().unwrap_or(0)
    }

    fn peek_word(&mut self) -> &'a str {
        while self.byte(0).is_ascii_whitespace() {
            self.at += 1;
        }
        let rest = &self.text[self.at..];
        let length = rest.bytes().take_while(u8::is_ascii_alphabetic).count();
        &rest[..length]
    }

    /// Scans the text. Returns `None` if it must be left unchanged.
    fn run(&mut self) -> Option<()> {
        while self.at < self.bytes.len() {
            let byte = self.byte(0);
            match byte {
                _ if byte.is_ascii_whitespace() => self.at += 1,
                b'\'' => self.string(self.at)?,
                b'"' => self.quoted()?,
                b'0'..=b'9' => self.number(self.at)?,
                b'.' if self.byte(1).is_ascii_digit() => self.number(self.at)?,
                b'a'..=b'z' | b'A'..=b'Z' | b'_' | 0x80.. => self.word()?,
                b';' => return self.finish(),
                b'-' if self.byte(1) == b'-' => return None,
                b'/' if self.byte(1) == b'*' => return None,
                b'-' if self.is_sign() => self.number(self.at)?,
                b'<' if self.sorting && b"-=#+".contains(&self.byte(1)) && self.byte(2) == b'>' => {
                    self.distance_depth.get_or_insert(self.depth);
                    self.token(Previous::Value, 3);
                }
                b',' => {
                    self.distance_depth.take_if(|depth| *depth >= self.depth);
                    self.token(Previous::Value, 1);
                }
                b'(' => self.open()?,
                b')' | b']' => self.close(byte),
                b'.' | b'[' => self.token(Previous::Operand, 1),
                b'$' | b'\\' | b'{' | b'}' => return None,
                _ => self.token(Previous::Value, 1),
            }
        }
        Some(())
    }

    fn token(&mut self, previous: Previous, length: usize) {
        self.at += length;
        self.previous = previous;
        self.type_word = false;
    }

    /// Ends the scan at a semicolon. Only whitespace may follow it.
    fn finish(&mut self) -> Option<()> {
        self.end = self.at;
        let rest = &self.bytes[self.at + 1..];
        rest.iter().all(u8::is_ascii_whitespace).then(|| self.at = self.bytes.len())
    }

    /// Returns whether the minus at the current offset is the sign of a number.
    fn is_sign(&self) -> bool {
        let digit = self.byte(1).is_ascii_digit() || self.byte(1) == b'.' && self.byte(2).is_ascii_digit();
        let glued = self.at > 0 && b"~!@#%^&|?`<>=*/+-".contains(&self.bytes[self.at - 1]);
        digit && self.previous == Previous::Value && !glued
    }

    /// Opens a parenthesis. `sorting` stays set inside it, because `ORDER BY (1)` is a column position. The closing
    /// parenthesis restores it.
    fn open(&mut self) -> Option<()> {
        let modifier = self.type_word || self.modifier_depth > 0;
        self.modifier_depth += usize::from(modifier);
        self.depth += 1;
        self.sorting_outside = self.sorting_outside << 1 | u128::from(self.sorting);
        self.token(Previous::Value, 1);
        (self.depth <= u128::BITS).then_some(())
    }

    fn close(&mut self, byte: u8) {
        if byte == b')' {
            self.modifier_depth = self.modifier_depth.saturating_sub(1);
            self.distance_depth.take_if(|depth| *depth >= self.depth);
            self.depth = self.depth.saturating_sub(1);
            self.sorting = self.sorting_outside & 1 == 1;
            self.sorting_outside >>= 1;
        }
        self.token(Previous::Operand, 1);
    }

    fn may_parameterize(&self) -> bool {
        self.previous == Previous::Value && (!self.sorting || self.distance_depth.is_some()) && self.modifier_depth == 0
    }

    /// Replaces the bytes from `start` to the current offset with a parameter.
    fn replace(&mut self, start: usize, kind: LiteralKind, text: String) -> Option<()> {
        self.out.push_str(&self.text[self.copied..start]);
        self.literals.push(Literal { kind, text });
        self.out.push('$');
        self.out.push_str(&self.literals.len().to_string());
        self.copied = self.at;
        (self.literals.len() <= LITERALS_MAX).then_some(())
    }

    /// Scans `'text'`, whose literal begins at `start`. Gives up on a literal that continues in another segment.
    fn string(&mut self, start: usize) -> Option<()> {
        let mut content = String::new();
        self.at += 1;
        loop {
            let length = self.bytes[self.at..].iter().position(|byte| *byte == b'\'')?;
            content.push_str(&self.text[self.at..self.at + length]);
            self.at += length + 1;
            if self.byte(0) != b'\'' {
                break;
            }
            content.push('\'');
            self.at += 1;
        }
        let next = self.bytes[self.at..].iter().find(|byte| !byte.is_ascii_whitespace());
        if next == Some(&b'\'') || content.contains('\0') {
            return None;
        }
        if self.may_parameterize() {
            self.replace(start, LiteralKind::Unknown, content)?;
        }
        self.previous = Previous::Operand;
        self.type_word = false;
        Some(())
    }

    /// `"identifier"`
    fn quoted(&mut self) -> Option<()> {
        let length = self.bytes[self.at + 1..].iter().position(|byte| *byte == b'"')?;
        self.token(Previous::Operand, length + 2);
        Some(())
    }

    /// Scans a number with an optional sign.
    fn number(&mut self, start: usize) -> Option<()> {
        let digits = |scanner: &mut Self| {
            while scanner.byte(0).is_ascii_digit() {
                scanner.at += 1;
            }
        };
        self.at += usize::from(self.byte(0) == b'-');
        digits(self);
        let mut decimal = false;
        if self.byte(0) == b'.' {
            decimal = true;
            self.at += 1;
            digits(self);
        }
        if matches!(self.byte(0), b'e' | b'E') {
            let sign = usize::from(matches!(self.byte(1), b'+' | b'-'));
            if !self.byte(1 + sign).is_ascii_digit() {
                return None;
            }
            decimal = true;
            self.at += 1 + sign;
            digits(self);
        }
        if matches!(self.byte(0), b'a'..=b'z' | b'A'..=b'Z' | b'_' | b'.' | b'$' | 0x80..) {
            return None;
        }
        let text = &self.text[start..self.at];
        // `-1::text` means `-(1::text)`, so the sign is not part of the literal.
        let signed_cast = text.starts_with('-') && (self.byte(0) == b':' || self.byte(0) == b'[');
        // `- 2147483648` is an int4, although its digits alone are an int8, and `-(-2147483648)` is an int8.
        if matches!(text.trim_start_matches('-'), "2147483648" | "9223372036854775808") {
            return None;
        }
        if signed_cast || !self.may_parameterize() {
            self.previous = Previous::Operand;
            self.type_word = false;
            return Some(());
        }
        let kind = match decimal {
            true => LiteralKind::Numeric,
            false if text.parse::<i32>().is_ok() => LiteralKind::Int4,
            false if text.parse::<i64>().is_ok() => LiteralKind::Int8,
            false => LiteralKind::Numeric,
        };
        self.replace(start, kind, text.to_owned())?;
        self.previous = Previous::Operand;
        self.type_word = false;
        Some(())
    }

    /// Scans a keyword or identifier.
    fn word(&mut self) -> Option<()> {
        let start = self.at;
        while matches!(self.byte(0), b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'_' | b'$' | 0x80..) {
            self.at += 1;
        }
        // Give up on a string with a prefix letter.
        if matches!(self.byte(0), b'\'') || self.byte(0) == b'&' && matches!(self.byte(1), b'\'' | b'"') {
            return None;
        }
        if self.bytes[start..self.at].eq_ignore_ascii_case(b"timestamptz")
            && self.bytes[self.at..].starts_with(b" '")
            && self.may_parameterize()
        {
            self.at += 1;
            self.string(start)?;
            self.out.push_str("::timestamptz ");
            return Some(());
        }
        self.previous = Previous::Operand;
        self.type_word = false;
        let length = self.at - start;
        if length > LONGEST_WORD {
            return Some(());
        }
        let mut folded = [0_u8; LONGEST_WORD];
        folded[..length].copy_from_slice(&self.bytes[start..self.at]);
        folded[..length].make_ascii_lowercase();
        match &folded[..length] {
            b"group" | b"distinct" | b"over" | b"union" | b"intersect" | b"except" | b"having" | b"window"
            | b"into" | b"recursive" => self.refuse_unless_insert(&folded[..length]),
            b"order" => {
                (self.sorting, self.distance_depth) = (true, None);
                Some(())
            }
            b"limit" | b"offset" => {
                self.sorting = false;
                self.previous = Previous::Value;
                Some(())
            }
            b"select" => {
                // A subquery is not part of an enclosing ORDER BY list.
                self.sorting = false;
                self.previous = Previous::Value;
                Some(())
            }
            b"where" | b"and" | b"or" | b"not" | b"like" | b"ilike" | b"between" | b"then" | b"else" | b"when"
            | b"case" | b"on" | b"returning" => {
                self.previous = Previous::Value;
                Some(())
            }
            b"varchar" | b"char" | b"character" | b"varying" | b"numeric" | b"decimal" | b"dec" | b"float" | b"bit"
            | b"time" | b"timestamp" | b"timestamptz" | b"interval" | b"bpchar" | b"current_time"
            | b"current_timestamp" | b"localtime" | b"localtimestamp" | b"vector" | b"halfvec" => {
                self.type_word = true;
                Some(())
            }
            // The setting's name decides whether a shard may run the statement, so it must stay in the text.
            b"current_setting" => {
                self.type_word = true;
                Some(())
            }
            _ => Some(()),
        }
    }

    /// Gives up at `word`, unless it is the INTO of an INSERT.
    fn refuse_unless_insert(&mut self, word: &[u8]) -> Option<()> {
        let inserting = word == b"into"
            && self.text.trim_start().get(..6).is_some_and(|first| first.eq_ignore_ascii_case("insert"));
        inserting.then_some(())
    }
}

/// The length of the longest keyword that the scanner recognizes.
const LONGEST_WORD: usize = 17;

#[cfg(test)]
mod tests;
