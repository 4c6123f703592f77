//! PostgreSQL's regular expressions (Henry Spencer's "advanced" flavour) rewritten in the syntax of the `regex-syntax` crate.
//!
//! That syntax has no back-references and no look-around. They become parentheses that [`Translated::parentheses`] explains.

use std::ops::Range;

use crate::error::{SqlError, SqlState};

use super::dissect::Parts;
use super::parts::{Branch, Part, Preference, Quantifier, Shape};

/// Options that change what a pattern means.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Flags {
    /// `i`: case does not matter.
    pub(super) ignore_case: bool,
    /// `n`, `m`, `p`: `.` and negated brackets do not match a newline.
    pub(super) stop_at_newline: bool,
    /// `n`, `m`, `w`: `^` and `$` match at newlines.
    pub(super) anchors_at_lines: bool,
    /// `x`: white space and comments are ignored.
    pub(super) expanded: bool,
    /// `q`: the pattern is a plain string.
    pub(super) literal: bool,
    /// `LC_CTYPE = 'C'`: only ASCII characters have a case or belong to a class.
    pub(super) ascii: bool,
}

impl Flags {
    /// Applies one option letter; `None` when there is no such option.
    pub(super) fn set(&mut self, letter: char) -> Option<Result<(), SqlError>> {
        match letter {
            'i' => self.ignore_case = true,
            'c' => self.ignore_case = false,
            'n' | 'm' => (self.stop_at_newline, self.anchors_at_lines) = (true, true),
            'p' => (self.stop_at_newline, self.anchors_at_lines) = (true, false),
            's' => (self.stop_at_newline, self.anchors_at_lines) = (false, false),
            'w' => (self.stop_at_newline, self.anchors_at_lines) = (false, true),
            'x' => self.expanded = true,
            't' => self.expanded = false,
            'q' => self.literal = true,
            'e' => {}
            'b' => return Some(Err(SqlError::unsupported("regular expression option \"b\""))),
            _ => return None,
        }
        Some(Ok(()))
    }
}

/// A pattern in the other syntax.
#[derive(Debug)]
pub(super) struct Translated {
    /// As the rules of PostgreSQL's manual (9.7.3.5) decide: does the whole prefer its shortest match?
    pub(super) prefers_short: bool,
    /// As the options say, also those in the pattern.
    pub(super) ignore_case: bool,
    /// See [`Flags::ascii`].
    pub(super) ascii: bool,
    /// Where each capturing parenthesis of the pattern begins, and what it means.
    pub(super) parentheses: Vec<(usize, Parenthesis)>,
    /// Where each group stands. `None`: it cannot be referred to.
    pub(super) groups: Vec<Option<Range<usize>>>,
    /// The pattern for `regex-syntax`.
    pub(super) parts: Parts,
    /// Do only its parts say where the groups are? Otherwise the first way to match, atom by atom, has them where they belong.
    pub(super) is_divided: bool,
}

/// A capturing parenthesis of the other syntax.
#[derive(Clone, Copy, Debug)]
pub(super) enum Parenthesis {
    /// The next group.
    Group,
    /// `\1`: what this group has matched. The parenthesis holds a character that counts for nothing.
    BackReference(usize),
    /// `(?=...)`, `(?!...)`, `(?<=...)`, `(?<!...)`
    Lookaround { behind: bool, negated: bool },
}

impl Translated {
    /// Can a finite automaton match it?
    pub(super) fn is_regular(&self) -> bool {
        self.parentheses.iter().all(|(_, one)| matches!(one, Parenthesis::Group))
    }
}

/// 2201B
pub(super) fn invalid(what: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_REGULAR_EXPRESSION, format!("invalid regular expression: {what}"))
}

/// Rewrites a pattern.
pub(super) fn translate(pattern: &str, mut flags: Flags) -> Result<Translated, SqlError> {
    let mut rest = pattern;
    if let Some(plain) = rest.strip_prefix("***=") {
        flags.literal = true;
        rest = plain;
    } else if let Some(advanced) = rest.strip_prefix("***:") {
        rest = advanced;
    } else if rest.starts_with("***") {
        return Err(invalid("quantifier operand invalid"));
    }
    if !flags.literal {
        rest = embedded_options(rest, &mut flags)?;
    }
    let mut translation = Translation {
        input: rest.chars().collect(),
        at: 0,
        out: header(flags),
        flags,
        groups: Vec::new(),
        parentheses: Vec::new(),
        looking_around: false,
        greedy: true,
    };
    let options = translation.out.len();
    let top = match flags.literal {
        true => translation.plain_string(),
        false => translation.alternatives(0)?,
    };
    if translation.at < translation.input.len() {
        return Err(invalid("parentheses () not balanced"));
    }
    Ok(Translated {
        prefers_short: top.traits.preference == Preference::Short,
        ignore_case: flags.ignore_case,
        ascii: flags.ascii,
        parentheses: translation.parentheses,
        groups: translation.groups,
        is_divided: top.traits.captures && !translation.greedy,
        parts: Parts { pattern: translation.out, options, top },
    })
}

fn header(flags: Flags) -> String {
    let mut header = String::from("(?");
    // The option `i` folds all of Unicode. For ASCII alone, the translation writes out both cases of each letter.
    let folds = flags.ignore_case && !flags.ascii;
    for (set, letter) in [(!flags.stop_at_newline, 's'), (folds, 'i'), (flags.anchors_at_lines, 'm')] {
        if set {
            header.push(letter);
        }
    }
    if header == "(?" { String::new() } else { header + ")" }
}

/// `(?i)` and the like, allowed at the very start only.
fn embedded_options<'a>(pattern: &'a str, flags: &mut Flags) -> Result<&'a str, SqlError> {
    let Some(options) = pattern.strip_prefix("(?") else { return Ok(pattern) };
    if !options.starts_with(|c: char| c.is_ascii_alphabetic()) {
        return Ok(pattern);
    }
    let (letters, rest) = options.split_once(')').ok_or_else(|| invalid("invalid embedded option"))?;
    for letter in letters.chars() {
        flags.set(letter).ok_or_else(|| invalid("invalid embedded option"))??;
    }
    Ok(rest)
}

/// An atom, or a condition.
struct Atom {
    /// What its parentheses hold.
    inside: Option<Part>,
    /// Takes a quantifier.
    quantifiable: bool,
}

impl Atom {
    const CONDITION: Self = Self { inside: None, quantifiable: false };
    const PLAIN: Self = Self { inside: None, quantifiable: true };
}

struct Translation {
    input: Vec<char>,
    at: usize,
    out: String,
    flags: Flags,
    /// Where each group stands, once its parenthesis is closed.
    groups: Vec<Option<Range<usize>>>,
    parentheses: Vec<(usize, Parenthesis)>,
    /// Inside look-around: groups are not counted there, and back-references are not allowed.
    looking_around: bool,
    /// Nothing but single characters with greedy quantifiers, and groups of them: there the longest match of each part comes by
    /// itself.
    greedy: bool,
}

impl Translation {
    fn peek(&self) -> Option<char> {
        self.input.get(self.at).copied()
    }

    fn eat(&mut self, expected: char) -> bool {
        let found = self.peek() == Some(expected);
        self.at += usize::from(found);
        found
    }

    /// A character outside of brackets.
    fn literal(&mut self, c: char) {
        match self.flags.ascii && self.flags.ignore_case && c.is_ascii_alphabetic() {
            true => self.out.extend(['[', c.to_ascii_lowercase(), c.to_ascii_uppercase(), ']']),
            false => self.character(c),
        }
    }

    /// `\d`, `\s`, `\w` and their complements, inside or outside of brackets.
    fn class_escape(&mut self, letter: char) {
        if !self.flags.ascii {
            return self.out.extend(['\\', letter]);
        }
        let name = match letter.to_ascii_lowercase() {
            'd' => "digit",
            's' => "space",
            _ => "word",
        };
        let not = if letter.is_ascii_uppercase() { "^" } else { "" };
        self.out.push_str(&format!("[[:{not}{name}:]]"));
    }

    /// A condition such as a word boundary.
    fn constraint(&mut self, constraint: &str) {
        match self.flags.ascii {
            true => self.out.push_str(&format!("(?-u:{constraint})")),
            false => self.out.push_str(constraint),
        }
    }

    fn character(&mut self, c: char) {
        // Before other signs a backslash would mean something: `\<` is the start of a word.
        if r"\.+*?()|[]{}^$#&-~".contains(c) {
            self.out.push('\\');
        }
        self.out.push(c);
    }

    fn plain_string(&mut self) -> Part {
        let start = self.out.len();
        for c in std::mem::take(&mut self.input) {
            self.literal(c);
        }
        Branch::new(start).finish(self.out.len())
    }

    /// `branch|branch`
    fn alternatives(&mut self, depth: usize) -> Result<Part, SqlError> {
        if depth > 200 {
            return Err(invalid("regular expression is too complex"));
        }
        let start = self.out.len();
        let mut branches = vec![self.branch(depth)?];
        while self.eat('|') {
            self.greedy = false;
            self.out.push('|');
            branches.push(self.branch(depth)?);
        }
        Ok(Part::either(branches, start..self.out.len()))
    }

    fn branch(&mut self, depth: usize) -> Result<Part, SqlError> {
        let mut branch = Branch::new(self.out.len());
        loop {
            self.skip_expanded();
            match self.peek() {
                None | Some('|') => return Ok(branch.finish(self.out.len())),
                Some(')') if depth > 0 => return Ok(branch.finish(self.out.len())),
                Some(')') => return Err(invalid("parentheses () not balanced")),
                Some('*' | '+' | '?') => return Err(invalid("quantifier operand invalid")),
                Some(_) => {}
            }
            let (start, first) = (self.out.len(), self.at == 0);
            let atom = self.atom(depth)?;
            let end = self.out.len();
            self.skip_expanded();
            let times = self.quantifier(start, atom.quantifiable)?;
            if times.max == Some(0)
                && let Some(Part { shape: Shape::Group(number, _), .. }) = &atom.inside
            {
                self.groups[*number - 1] = None;
            }
            if !atom.quantifiable {
                // A condition at the very start or end of a pattern holds for every way to match, or for none.
                self.greedy &= depth == 0 && (first || self.at == self.input.len());
                continue;
            }
            let in_parentheses = atom.inside.is_some();
            self.greedy &= times == Quantifier::ONCE || !in_parentheses && times.preference != Preference::Short;
            branch.push(atom.inside, times, start..end, self.out.len());
        }
    }

    /// White space and `#` comments in expanded syntax; `(?#...)` comments everywhere.
    fn skip_expanded(&mut self) {
        loop {
            if self.flags.expanded && self.peek().is_some_and(char::is_whitespace) {
                self.at += 1;
            } else if self.flags.expanded && self.peek() == Some('#') {
                self.skip_past('\n');
            } else if self.input[self.at..].starts_with(&['(', '?', '#']) {
                self.skip_past(')');
            } else {
                return;
            }
        }
    }

    fn skip_past(&mut self, end: char) {
        while let Some(c) = self.peek() {
            self.at += 1;
            if c == end {
                return;
            }
        }
    }

    fn atom(&mut self, depth: usize) -> Result<Atom, SqlError> {
        let c = self.input[self.at];
        self.at += 1;
        match c {
            '(' => return self.group(depth),
            '[' => self.bracket()?,
            '\\' => return self.escape(),
            '.' => self.out.push('.'),
            '^' | '$' => {
                self.out.push(c);
                return Ok(Atom::CONDITION);
            }
            '{' if self.peek().is_some_and(|c| c.is_ascii_digit()) => {
                return Err(invalid("quantifier operand invalid"));
            }
            c => self.literal(c),
        }
        Ok(Atom::PLAIN)
    }

    /// Parentheses.
    fn group(&mut self, depth: usize) -> Result<Atom, SqlError> {
        let (mut group, start) = (None, self.out.len());
        if self.eat('?') {
            if !self.eat(':') {
                return self.around(depth).map(|()| Atom::CONDITION);
            }
            self.out.push_str("(?:");
        } else if self.looking_around {
            self.out.push_str("(?:");
        } else {
            self.groups.push(None);
            self.parentheses.push((start, Parenthesis::Group));
            group = Some(self.groups.len());
            self.out.push('(');
        }
        let mut inside = self.alternatives(depth + 1)?;
        if !self.eat(')') {
            return Err(invalid("parentheses () not balanced"));
        }
        self.out.push(')');
        match group {
            Some(group) => {
                self.groups[group - 1] = Some(start..self.out.len());
                inside = inside.group(group, start..self.out.len());
            }
            None => inside = inside.enclosed(start..self.out.len()),
        }
        Ok(Atom { inside: Some(inside), quantifiable: true })
    }

    /// Look-around, after its `(?`.
    fn around(&mut self, depth: usize) -> Result<(), SqlError> {
        let behind = self.eat('<');
        let negated = self.eat('!');
        if !negated && !self.eat('=') {
            return Err(invalid("quantifier operand invalid"));
        }
        self.parentheses.push((self.out.len(), Parenthesis::Lookaround { behind, negated }));
        self.out.push('(');
        let outside = std::mem::replace(&mut self.looking_around, true);
        self.alternatives(depth + 1)?;
        self.looking_around = outside;
        if !self.eat(')') {
            return Err(invalid("parentheses () not balanced"));
        }
        self.out.push(')');
        Ok(())
    }

    /// The quantifier after an atom that starts at `start` of the output, if there is one.
    fn quantifier(&mut self, start: usize, quantifiable: bool) -> Result<Quantifier, SqlError> {
        let (min, max, fixed) = match self.peek() {
            Some(c @ ('*' | '+' | '?')) => {
                self.at += 1;
                (u32::from(c == '+'), (c == '?').then_some(1), false)
            }
            Some('{') if self.input.get(self.at + 1).is_some_and(char::is_ascii_digit) => self.bound()?,
            _ => return Ok(Quantifier::ONCE),
        };
        if !quantifiable {
            return Err(invalid("quantifier operand invalid"));
        }
        // `x{2}{3}` and `x**` are errors there, nested repetition here.
        let lazy = self.eat('?');
        if matches!(self.peek(), Some('*' | '+' | '?')) {
            return Err(invalid("quantifier operand invalid"));
        }
        debug_assert!(start < self.out.len(), "an atom writes something");
        match (min, max) {
            (1, Some(1)) => {}
            (min, None) => self.out.push_str(&format!("{{{min},}}")),
            (min, Some(max)) => self.out.push_str(&format!("{{{min},{max}}}")),
        }
        if lazy && (min, max) != (1, Some(1)) {
            self.out.push('?');
        }
        let preference = match (fixed, lazy) {
            (true, _) => Preference::None,
            (false, true) => Preference::Short,
            (false, false) => Preference::Long,
        };
        Ok(Quantifier { min, max, preference })
    }

    /// `{m}`, `{m,}`, `{m,n}`: the least, the most, and whether it is a single number.
    fn bound(&mut self) -> Result<(u32, Option<u32>, bool), SqlError> {
        let end = self.input[self.at..].iter().position(|c| *c == '}');
        let end = self.at + end.ok_or_else(|| invalid("braces {} not balanced"))?;
        let text: String = self.input[self.at + 1..end].iter().collect();
        self.at = end + 1;
        let number = |digits: &str| digits.parse::<u32>().ok().filter(|n| *n <= 255);
        let refuse = || invalid("invalid repetition count(s)");
        match text.split_once(',') {
            None => number(&text).ok_or_else(refuse).map(|n| (n, Some(n), true)),
            Some((min, "")) => number(min).ok_or_else(refuse).map(|min| (min, None, false)),
            Some((min, max)) => match (number(min), number(max)) {
                (Some(min), Some(max)) if min <= max => Ok((min, Some(max), false)),
                _ => Err(refuse()),
            },
        }
    }

    /// After a backslash, outside of brackets.
    fn escape(&mut self) -> Result<Atom, SqlError> {
        let c = self.peek().ok_or_else(|| invalid("invalid escape \\ sequence"))?;
        let constraint = match c {
            'A' => "\\A",
            'Z' => "\\z",
            'm' => "\\b{start}",
            'M' => "\\b{end}",
            'y' => "\\b",
            'Y' => "\\B",
            _ => "",
        };
        if !constraint.is_empty() {
            self.at += 1;
            self.constraint(constraint);
            return Ok(Atom::CONDITION);
        }
        match c {
            'd' | 'D' | 's' | 'S' | 'w' | 'W' => {
                self.at += 1;
                self.class_escape(c);
            }
            '1'..='9' => return self.back_reference(),
            _ => {
                let c = self.escaped_character()?;
                self.literal(c);
            }
        }
        Ok(Atom::PLAIN)
    }

    /// `\1`. More digits than one are the code of a character when there is no group of that number.
    fn back_reference(&mut self) -> Result<Atom, SqlError> {
        let digits: String = self.input[self.at..].iter().take_while(|c| c.is_ascii_digit()).collect();
        let number: usize = digits.parse().unwrap_or(usize::MAX);
        if digits.len() > 1 && number > self.groups.len() {
            let code = self.code(8, 3).ok_or_else(|| invalid("invalid escape \\ sequence"))?;
            self.literal(code);
            return Ok(Atom::PLAIN);
        }
        let is_closed = self.groups.get(number - 1).is_some_and(Option::is_some);
        if !is_closed || self.looking_around {
            return Err(invalid("invalid backreference number"));
        }
        self.at += digits.len();
        let start = self.out.len();
        self.parentheses.push((start, Parenthesis::BackReference(number)));
        self.out.push_str("(\\x{10FFFF})");
        Ok(Atom { inside: Some(Part::back(number, start..self.out.len())), quantifiable: true })
    }

    /// A backslash and what follows, where they stand for one character.
    fn escaped_character(&mut self) -> Result<char, SqlError> {
        let c = self.peek().ok_or_else(|| invalid("invalid escape \\ sequence"))?;
        self.at += 1;
        let refuse = || invalid("invalid escape \\ sequence");
        Ok(match c {
            'a' => '\x07',
            'b' => '\x08',
            'B' => '\\',
            'c' => {
                let of = self.peek().ok_or_else(refuse)?;
                self.at += 1;
                char::from(of as u8 & 0x1f)
            }
            'e' => '\x1b',
            'f' => '\x0c',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\x0b',
            '0' => self.code(8, 2).unwrap_or('\0'),
            'x' => self.code(16, 8).ok_or_else(refuse)?,
            'u' => self.code(16, 4).ok_or_else(refuse)?,
            'U' => self.code(16, 8).ok_or_else(refuse)?,
            c if c.is_ascii_alphanumeric() => return Err(refuse()),
            c => c,
        })
    }

    /// A character by its code: at most `digits` digits.
    fn code(&mut self, radix: u32, digits: usize) -> Option<char> {
        let text: String = self.input[self.at..].iter().take(digits).take_while(|c| c.is_digit(radix)).collect();
        self.at += text.len();
        char::from_u32(u32::from_str_radix(&text, radix).ok()?)
    }

    /// A bracket expression, after its `[`.
    fn bracket(&mut self) -> Result<(), SqlError> {
        if let Some(boundary) = self.word_boundary() {
            self.greedy = false;
            self.constraint(boundary);
            return Ok(());
        }
        self.out.push('[');
        if self.eat('^') {
            self.out.push('^');
            if self.flags.stop_at_newline {
                self.out.push_str("\\n");
            }
        }
        let mut first = true;
        loop {
            let c = self.peek().ok_or_else(|| invalid("brackets [] not balanced"))?;
            if c == ']' && !first {
                self.at += 1;
                self.out.push(']');
                return Ok(());
            }
            first = false;
            self.bracket_item()?;
        }
    }

    /// `[[:<:]]` and `[[:>:]]`
    fn word_boundary(&mut self) -> Option<&'static str> {
        let rest: String = self.input[self.at..].iter().take(6).collect();
        let boundary = match rest.as_str() {
            "[:<:]]" => "\\b{start}",
            "[:>:]]" => "\\b{end}",
            _ => return None,
        };
        self.at += 6;
        Some(boundary)
    }

    /// A character, range, class or class escape inside brackets.
    fn bracket_item(&mut self) -> Result<(), SqlError> {
        if self.input[self.at..].starts_with(&['[', ':']) {
            return self.named_class();
        }
        if self.peek() == Some('\\')
            && let Some(&c @ ('d' | 's' | 'w')) = self.input.get(self.at + 1)
        {
            self.at += 2;
            self.class_escape(c);
            return Ok(());
        }
        let low = self.bracket_character()?;
        let is_range = self.peek() == Some('-') && self.input.get(self.at + 1).is_some_and(|c| *c != ']');
        self.character(low);
        let mut high = low;
        if is_range {
            self.at += 1;
            high = self.bracket_character()?;
            if high < low {
                return Err(invalid("invalid character range"));
            }
            self.out.push('-');
            self.character(high);
        }
        if self.flags.ascii && self.flags.ignore_case {
            let letters = (low..=high.min('z')).filter(char::is_ascii_alphabetic);
            self.out.extend(letters.flat_map(|c| [c.to_ascii_lowercase(), c.to_ascii_uppercase()]));
        }
        Ok(())
    }

    fn bracket_character(&mut self) -> Result<char, SqlError> {
        let c = self.peek().ok_or_else(|| invalid("brackets [] not balanced"))?;
        self.at += 1;
        match (c, self.peek()) {
            ('\\', _) => self.escaped_character(),
            ('[', Some(kind @ ('.' | '='))) => self.collating_element(kind),
            _ => Ok(c),
        }
    }

    /// `[.x.]`, `[=x=]` with a single character.
    fn collating_element(&mut self, kind: char) -> Result<char, SqlError> {
        let element = self.input.get(self.at + 1).copied();
        let closed = self.input[self.at..].get(2..4) == Some(&[kind, ']']);
        match element {
            Some(c) if closed => {
                self.at += 4;
                Ok(c)
            }
            _ => Err(invalid("invalid collating element")),
        }
    }

    /// `[:alpha:]`
    fn named_class(&mut self) -> Result<(), SqlError> {
        let text: String = self.input[self.at + 2..].iter().take_while(|c| **c != ':').collect();
        let class = match text.as_str() {
            "lower" | "upper" if self.flags.ascii && self.flags.ignore_case => "[:alpha:]",
            "alpha" if self.flags.ascii => "[:alpha:]",
            "alnum" if self.flags.ascii => "[:alnum:]",
            "lower" if self.flags.ascii => "[:lower:]",
            "upper" if self.flags.ascii => "[:upper:]",
            "space" if self.flags.ascii => "[:space:]",
            "word" if self.flags.ascii => "[:word:]",
            "alpha" => "\\p{Alphabetic}",
            "alnum" => "\\p{Alphabetic}\\p{Nd}",
            "digit" => "0-9",
            "lower" => "\\p{Lowercase}",
            "upper" => "\\p{Uppercase}",
            "space" => "\\s",
            "word" => "\\w",
            "blank" => " \\t",
            "punct" => "[:punct:]",
            "cntrl" => "[:cntrl:]",
            "graph" => "[:graph:]",
            "print" => "[:print:]",
            "xdigit" => "[:xdigit:]",
            "ascii" => "[:ascii:]",
            _ => return Err(invalid("invalid character class")),
        };
        self.at += 2 + text.chars().count();
        if !(self.eat(':') && self.eat(']')) {
            return Err(invalid("invalid character class"));
        }
        match class.starts_with("[:") {
            true => self.out.push_str(&format!("[{class}]")),
            false => self.out.push_str(class),
        }
        Ok(())
    }
}
