//! The types of the `ltree` extension: label paths, and two kinds of patterns over them. Each value is its canonical
//! text. The dot sorts before every character of a label, so the bytewise order of paths is their depth-first order.

use crate::error::{SqlError, SqlState};
use crate::functions::lower;
use crate::guard;
use crate::text_search::CheckInterrupt;
use crate::text_search::parser::Ctype;
use crate::text_search::scanner::Scanner;
use crate::ty::TypeId;

/// The maximum number of labels in a path, and the count that an open quantifier stands for.
const LEVELS_MAX: usize = 65535;

const LABEL_CHARS_MAX: usize = 255;

/// The maximum nesting of an `ltxtquery`, in which a chain of operators is as deep as it is long.
const DEPTH_MAX: usize = 1000;

/// Accepts every stored value, whichever locale it was written in.
const STORED: Ctype = Ctype { ascii: true };

/// Checks a value of one of the three types and returns its canonical text.
pub(crate) fn canonical(ty: TypeId, text: &str, ctype: Ctype) -> Result<String, SqlError> {
    match ty {
        TypeId::LQUERY => Ok(PathPattern::parse(text, ctype)?.show()),
        TypeId::LTXTQUERY => Ok(LabelQuery::parse(text, ctype)?.show(true)),
        _ => check_path(text, ctype).map(|()| text.to_owned()),
    }
}

/// Appends the binary format: a version number and the text.
pub(super) fn send(text: &[u8], out: &mut Vec<u8>) {
    out.push(1);
    out.extend_from_slice(text);
}

/// Decodes the binary format. Returns `None` if it is invalid.
pub(super) fn receive(ty: TypeId, bytes: &[u8]) -> Option<Result<Vec<u8>, SqlError>> {
    let text = std::str::from_utf8(bytes.strip_prefix(&[1])?).ok()?;
    Some(canonical(ty, text, STORED).map(String::into_bytes))
}

/// Returns the labels of a path.
pub(crate) fn labels(path: &str) -> impl Iterator<Item = &str> {
    path.split_terminator('.')
}

/// Fails with 54000 if a path has too many labels.
pub(crate) fn check_levels(count: usize, what: &str) -> Result<(), SqlError> {
    if count <= LEVELS_MAX {
        return Ok(());
    }
    let message = format!("number of {what} ({count}) exceeds the maximum allowed ({LEVELS_MAX})");
    Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message))
}

/// Returns the number of the next character, counted from 1.
fn column(scanner: &Scanner<'_>) -> usize {
    scanner.text[..scanner.text.len() - scanner.rest.len()].chars().count() + 1
}

fn unexpected(scanner: &Scanner<'_>) -> SqlError {
    let message = format!("{} syntax error", scanner.type_name);
    match scanner.peek() {
        Some(_) => SqlError::new(SqlState::SYNTAX_ERROR, format!("{message} at character {}", column(scanner))),
        None => SqlError::new(SqlState::SYNTAX_ERROR, message).detail("Unexpected end of input."),
    }
}

fn is_label_char(ctype: Ctype, c: char) -> bool {
    c == '_' || ctype.is_alphanumeric(c)
}

fn label<'a>(scanner: &mut Scanner<'a>) -> Result<&'a str, SqlError> {
    guard::work(30);
    let ctype = scanner.ctype;
    let label = scanner.take_while(|c| is_label_char(ctype, c));
    match label.chars().count() {
        0 => Err(unexpected(scanner)),
        1..=LABEL_CHARS_MAX => Ok(label),
        length => Err(SqlError::new(SqlState::NAME_TOO_LONG, "label string is too long").detail(format!(
            "Label length is {length}, must be at most {LABEL_CHARS_MAX}, at character {}.",
            column(scanner)
        ))),
    }
}

/// Parses items separated by dots, up to the end of the text.
fn dotted<'a, T>(
    mut scanner: Scanner<'a>,
    what: &str,
    item: fn(&mut Scanner<'a>) -> Result<T, SqlError>,
) -> Result<Vec<T>, SqlError> {
    check_levels(scanner.text.split('.').count(), what)?;
    let mut items = vec![item(&mut scanner)?];
    while scanner.eat('.') {
        items.push(item(&mut scanner)?);
    }
    if scanner.rest.is_empty() { Ok(items) } else { Err(unexpected(&scanner)) }
}

fn check_path(text: &str, ctype: Ctype) -> Result<(), SqlError> {
    if text.is_empty() { Ok(()) } else { dotted(Scanner::new(text, ctype, "ltree"), "ltree labels", label).map(drop) }
}

/// A label with the modifiers `%` (by words), `@` (ignoring case) and `*` (as a prefix).
pub(crate) struct LabelPattern<'a> {
    text: &'a str,
    modifiers: &'a str,
}

impl<'a> LabelPattern<'a> {
    fn parse(scanner: &mut Scanner<'a>) -> Result<Self, SqlError> {
        Ok(Self { text: label(scanner)?, modifiers: scanner.take_while(|c| "%@*".contains(c)) })
    }

    fn show(&self) -> String {
        self.text.chars().chain("%@*".chars().filter(|c| self.modifiers.contains(*c))).collect()
    }

    fn matches(&self, label: &str, ctype: Ctype) -> bool {
        let fold = |text: &str| if ctype.ascii { text.to_ascii_lowercase() } else { lower(text) };
        let test =
            |own: &str, other: &str| if self.modifiers.contains('*') { other.starts_with(own) } else { own == other };
        let same = |own: &str, other: &str| match self.modifiers.contains('@') {
            true => test(&fold(own), &fold(other)),
            false => test(own, other),
        };
        match self.modifiers.contains('%') {
            true => self.text.split('_').all(|own| own.is_empty() || label.split('_').any(|other| same(own, other))),
            false => same(self.text, label),
        }
    }
}

/// An item of an `lquery`, which matches a run of labels.
struct Level<'a> {
    /// Empty for `*`.
    alternatives: Vec<LabelPattern<'a>>,
    negated: bool,
    /// The quantifier's least and greatest number of labels.
    count: Option<(usize, usize)>,
}

impl<'a> Level<'a> {
    fn parse(scanner: &mut Scanner<'a>) -> Result<Self, SqlError> {
        let (negated, mut alternatives) = (scanner.eat('!'), Vec::new());
        if negated && !scanner.peek().is_some_and(|c| is_label_char(scanner.ctype, c)) {
            let message = format!("lquery syntax error at character {}", column(scanner));
            return Err(syntax_error(&message).detail("Empty labels are not allowed."));
        }
        if negated || !scanner.eat('*') {
            while alternatives.is_empty() || scanner.eat('|') {
                alternatives.push(LabelPattern::parse(scanner)?);
            }
        }
        let count = if scanner.eat('{') { Some(Self::quantifier(scanner)?) } else { None };
        Ok(Self { alternatives, negated, count })
    }

    /// Parses `n}`, `n,}`, `,m}` or `n,m}`.
    fn quantifier(scanner: &mut Scanner<'_>) -> Result<(usize, usize), SqlError> {
        // Reports an error at the start of the digits that were read last.
        let invalid = |scanner: &Scanner<'_>, state, detail: String| {
            let read = &scanner.text[..scanner.text.len() - scanner.rest.len()];
            let at = read.trim_end_matches(|c: char| c.is_ascii_digit()).chars().count() + 1;
            SqlError::new(state, "lquery syntax error").detail(format!("{detail}, at character {at}."))
        };
        let limit = |scanner: &mut Scanner<'_>, which: &str| match scanner.take_while(|c| c.is_ascii_digit()) {
            "" => Ok(None),
            digits => digits.parse::<u16>().map(|limit| Some(usize::from(limit))).map_err(|_| {
                let detail = format!("{which} limit ({digits}) exceeds the maximum allowed ({LEVELS_MAX})");
                invalid(scanner, SqlState::PROGRAM_LIMIT_EXCEEDED, detail)
            }),
        };
        let low = limit(scanner, "Low")?;
        let high = if scanner.eat(',') { limit(scanner, "High")?.or(Some(LEVELS_MAX)) } else { low };
        match (low.unwrap_or(0), high) {
            (low, Some(high)) if low > high => {
                let detail = format!("Low limit ({low}) is greater than high limit ({high})");
                Err(invalid(scanner, SqlState::SYNTAX_ERROR, detail))
            }
            (low, Some(high)) if scanner.eat('}') => Ok((low, high)),
            _ => Err(unexpected(scanner)),
        }
    }

    fn show(&self) -> String {
        let is_star = self.alternatives.is_empty();
        let quantifier = match self.count {
            None => String::new(),
            Some((0, LEVELS_MAX)) => (if is_star { "" } else { "{,}" }).to_owned(),
            Some((low, high)) if low == high => format!("{{{low}}}"),
            Some((0, high)) => format!("{{,{high}}}"),
            Some((low, LEVELS_MAX)) => format!("{{{low},}}"),
            Some((low, high)) => format!("{{{low},{high}}}"),
        };
        let labels: Vec<String> = self.alternatives.iter().map(LabelPattern::show).collect();
        let start = if is_star { "*" } else { "!" };
        format!("{}{}{quantifier}", if is_star || self.negated { start } else { "" }, labels.join("|"))
    }
}

/// An `lquery`.
pub(crate) struct PathPattern<'a>(Vec<Level<'a>>);

impl<'a> PathPattern<'a> {
    fn parse(text: &'a str, ctype: Ctype) -> Result<Self, SqlError> {
        dotted(Scanner::new(text, ctype, "lquery"), "lquery items", Level::parse).map(Self)
    }

    pub(crate) fn stored(text: &'a str) -> Result<Self, SqlError> {
        Self::parse(text, STORED)
    }

    fn show(&self) -> String {
        self.0.iter().map(Level::show).collect::<Vec<_>>().join(".")
    }

    /// Matches without backtracking. Each item maps the numbers of labels that its predecessors can consume to those
    /// that it can reach.
    pub(crate) fn matches(&self, path: &str, ctype: Ctype, check: CheckInterrupt<'_>) -> Result<bool, SqlError> {
        let (labels, mut starts): (Vec<&str>, Vec<usize>) = (labels(path).collect(), vec![0]);
        for level in &self.0 {
            let is_star = level.alternatives.is_empty();
            let (low, high) = level.count.unwrap_or(if is_star { (0, LEVELS_MAX) } else { (1, 1) });
            let accepts = |label: &str| {
                is_star || level.alternatives.iter().any(|own| own.matches(label, ctype)) != level.negated
            };
            // All labels from the current start up to `reach` are accepted.
            let (mut ends, mut reach) = (Vec::new(), 0);
            for start in starts {
                check()?;
                reach = reach.max(start);
                while reach < start + high && labels.get(reach).is_some_and(|label| accepts(label)) {
                    check()?;
                    reach += 1;
                }
                let first = ends.last().map_or(0, |last| last + 1).max(start + low);
                ends.extend(first..=reach);
            }
            starts = ends;
        }
        Ok(starts.last() == Some(&labels.len()))
    }
}

/// An `ltxtquery`: a Boolean formula over the labels of a path.
pub(crate) enum LabelQuery<'a> {
    Label(LabelPattern<'a>),
    Not(Box<LabelQuery<'a>>),
    /// The operator is `&` or `|`.
    Binary(char, Box<[LabelQuery<'a>; 2]>),
}

fn syntax_error(message: &str) -> SqlError {
    SqlError::new(SqlState::SYNTAX_ERROR, message)
}

impl<'a> LabelQuery<'a> {
    fn parse(text: &'a str, ctype: Ctype) -> Result<Self, SqlError> {
        // Printing adds at most one parenthesis for each operator, so the canonical text is within the limits too.
        let count = |chars: &str| text.chars().filter(|c| chars.contains(*c)).count();
        if count("!&|").max(count("(")) > DEPTH_MAX {
            return Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, "ltxtquery is too complex")
                .detail(format!("A query can have at most {DEPTH_MAX} operators.")));
        }
        let mut scanner = Scanner::new(text, ctype, "ltxtquery");
        let query = Self::chain(&mut scanner, '|')?;
        if scanner.rest.is_empty() { Ok(query) } else { Err(syntax_error("syntax error")) }
    }

    pub(crate) fn stored(text: &'a str) -> Result<Self, SqlError> {
        Self::parse(text, STORED)
    }

    fn chain(scanner: &mut Scanner<'a>, operator: char) -> Result<Self, SqlError> {
        let operand = |scanner: &mut Scanner<'a>| {
            if operator == '|' { Self::chain(scanner, '&') } else { Self::operand(scanner) }
        };
        let mut left = operand(scanner)?;
        while scanner.skip_space().is_some() && scanner.eat(operator) {
            left = Self::Binary(operator, Box::new([left, operand(scanner)?]));
        }
        Ok(left)
    }

    fn operand(scanner: &mut Scanner<'a>) -> Result<Self, SqlError> {
        if scanner.skip_space().is_some_and(|c| is_label_char(scanner.ctype, c)) {
            let pattern = LabelPattern::parse(scanner)?;
            let continues = scanner.peek().is_some_and(|c| is_label_char(scanner.ctype, c));
            return if continues { Err(syntax_error("modifiers syntax error")) } else { Ok(Self::Label(pattern)) };
        }
        match scanner.take() {
            Some('!') => Ok(Self::Not(Box::new(Self::operand(scanner)?))),
            Some('(') => {
                let inner = Self::chain(scanner, '|')?;
                if scanner.eat(')') { Ok(inner) } else { Err(syntax_error("syntax error")) }
            }
            _ => Err(syntax_error("operand syntax error")),
        }
    }

    fn show(&self, is_outermost: bool) -> String {
        match self {
            Self::Label(pattern) => pattern.show(),
            Self::Not(operand) if matches!(**operand, Self::Label(_)) => format!("!{}", operand.show(true)),
            Self::Not(operand) => format!("!( {} )", operand.show(true)),
            Self::Binary('|', _) if !is_outermost => format!("( {} )", self.show(true)),
            Self::Binary(operator, both) => format!("{} {operator} {}", both[0].show(false), both[1].show(false)),
        }
    }

    pub(crate) fn matches(&self, path: &str, ctype: Ctype, check: CheckInterrupt<'_>) -> Result<bool, SqlError> {
        Ok(match self {
            Self::Label(pattern) => {
                labels(path).try_fold(false, |found, label| check().map(|()| found || pattern.matches(label, ctype)))?
            }
            Self::Not(operand) => !operand.matches(path, ctype, check)?,
            Self::Binary('&', both) => both[0].matches(path, ctype, check)? && both[1].matches(path, ctype, check)?,
            Self::Binary(_, both) => both[0].matches(path, ctype, check)? || both[1].matches(path, ctype, check)?,
        })
    }
}
