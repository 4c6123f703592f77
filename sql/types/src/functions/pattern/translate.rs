//! Translates PostgreSQL's advanced regular expressions (AREs) to the syntax of the `regex-syntax` crate.
//!
//! That syntax lacks back-references and lookaround. Both are translated to placeholder groups, which
//! [`Translated::parentheses`] describes.

use std::ops::Range;

use crate::error::{SqlError, SqlState};
use crate::functions::text::{lower_letter, upper_letter};
use crate::guard;

use super::dissect::Parts;
use super::parts::{Branch, Part, Preference, Quantifier, Shape};

/// No later character has another case.
const LAST_CASED_LETTER: char = '\u{1e943}';

/// Options that change what a pattern means.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Flags {
    /// `i`: case-insensitive matching.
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
    /// Applies one option letter. Returns `None` if it is unknown.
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

/// A pattern translated to `regex-syntax` form.
#[derive(Debug)]
pub(super) struct Translated {
    /// Whether the pattern as a whole is non-greedy, by the rules in section 9.7.3.5 of PostgreSQL's manual.
    pub(super) prefers_short: bool,
    /// Whether matching is case-insensitive, after applying embedded options.
    pub(super) ignore_case: bool,
    /// See [`Flags::ascii`].
    pub(super) ascii: bool,
    /// The offset and meaning of each capturing parenthesis in the translated pattern.
    pub(super) parentheses: Vec<(usize, Parenthesis)>,
    /// The range of each group, or `None` if it cannot be the target of a back-reference.
    pub(super) groups: Vec<Option<Range<usize>>>,
    /// The pattern for `regex-syntax`.
    pub(super) parts: Parts,
    /// Whether captures must be assigned by dissection. Otherwise the automaton's captures are already correct.
    pub(super) is_divided: bool,
}

/// The meaning of a capturing parenthesis in the translated pattern.
#[derive(Clone, Copy, Debug)]
pub(super) enum Parenthesis {
    /// A capture group of the original pattern.
    Group,
    /// A back-reference to this group. The parenthesis contains a placeholder character.
    BackReference(usize),
    /// `(?=...)`, `(?!...)`, `(?<=...)`, `(?<!...)`
    Lookaround { behind: bool, negated: bool },
}

impl Translated {
    /// Returns whether the pattern has no back-references or lookaround.
    pub(super) fn is_regular(&self) -> bool {
        self.parentheses.iter().all(|(_, one)| matches!(one, Parenthesis::Group))
    }
}

/// Returns error 2201B for an invalid regular expression.
pub(super) fn invalid(what: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_REGULAR_EXPRESSION, format!("invalid regular expression: {what}"))
}

/// Translates a pattern.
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
    for (set, letter) in [(!flags.stop_at_newline, 's'), (flags.anchors_at_lines, 'm')] {
        if set {
            header.push(letter);
        }
    }
    if header == "(?" { String::new() } else { header + ")" }
}

/// Applies embedded options such as `(?i)`, which are allowed only at the start, and returns the rest of the pattern.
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

/// A parsed atom or constraint.
struct Atom {
    /// The atom's contents, if it is parenthesized.
    inside: Option<Part>,
    /// Whether a quantifier may follow.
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
    /// The range of each group, set when its closing parenthesis is reached.
    groups: Vec<Option<Range<usize>>>,
    parentheses: Vec<(usize, Parenthesis)>,
    /// Set inside lookaround, where parentheses do not capture and back-references are not allowed.
    looking_around: bool,
    /// Whether the pattern so far has only single characters with greedy quantifiers, and groups of those. The
    /// automaton then gives each part its longest match without dissection.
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

    /// Emits a literal character outside brackets.
    fn literal(&mut self, c: char) {
        match self.cases(c) {
            Some([lower, upper]) => self.out.extend(['[', lower, upper, ']']),
            None => self.character(c),
        }
    }

    /// Returns what a letter matches if case is ignored: its lower and its upper case. The option `i` of `regex-syntax`
    /// would match more, such as a final sigma for a capital one.
    fn cases(&self, c: char) -> Option<[char; 2]> {
        let has_case = self.flags.ignore_case && (c.is_ascii() || !self.flags.ascii);
        has_case.then(|| [lower_letter(c), upper_letter(c)]).filter(|cases| *cases != [c; 2])
    }

    /// Emits `\d`, `\s`, `\w` or a complement, inside or outside brackets.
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

    /// Emits a constraint such as a word boundary.
    fn constraint(&mut self, constraint: &str) {
        match self.flags.ascii {
            true => self.out.push_str(&format!("(?-u:{constraint})")),
            false => self.out.push_str(constraint),
        }
    }

    fn character(&mut self, c: char) {
        // Escape only metacharacters, because a backslash makes some others special: `\<` is the start of a word.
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
                // A constraint at the very start or end of a pattern cannot affect how the match is divided.
                self.greedy &= depth == 0 && (first || self.at == self.input.len());
                continue;
            }
            let in_parentheses = atom.inside.is_some();
            self.greedy &= times == Quantifier::ONCE || !in_parentheses && times.preference != Preference::Short;
            branch.push(atom.inside, times, start..end, self.out.len());
        }
    }

    /// Skips `(?#...)` comments and, in expanded syntax, white space and `#` comments.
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
        guard::work(100);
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

    /// Translates a parenthesized expression, after its `(`.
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

    /// Translates a lookaround constraint, after its `(?`.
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

    /// Translates the optional quantifier of the atom that begins at offset `start` of the output.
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
        // PostgreSQL rejects `x**`, which `regex-syntax` would accept as a nested repetition.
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

    /// Parses `{m}`, `{m,}` or `{m,n}`. Returns the minimum, the maximum and whether it was a single number.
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

    /// Translates an escape outside brackets, after its backslash.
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

    /// Translates a back-reference. Two or more digits are an octal character code if no group has that number.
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

    /// Parses a character-entry escape, after its backslash.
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

    /// Parses a character code of at most `digits` digits.
    fn code(&mut self, radix: u32, digits: usize) -> Option<char> {
        let text: String = self.input[self.at..].iter().take(digits).take_while(|c| c.is_digit(radix)).collect();
        self.at += text.len();
        char::from_u32(u32::from_str_radix(&text, radix).ok()?)
    }

    /// Translates a bracket expression, after its `[`.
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

    /// Translates a character, range, class or class escape inside brackets.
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
        if !is_range {
            match self.cases(low) {
                Some(cases) => self.out.extend(cases),
                None => self.character(low),
            }
            return Ok(());
        }
        self.at += 1;
        let high = self.bracket_character()?;
        if high < low {
            return Err(invalid("invalid character range"));
        }
        self.character(low);
        self.out.push('-');
        self.character(high);
        if !self.flags.ignore_case {
            return Ok(());
        }
        for c in low..=high.min(if self.flags.ascii { 'z' } else { LAST_CASED_LETTER }) {
            guard::work(32);
            let cases = self.cases(c).into_iter().flatten();
            self.out.extend(cases.filter(|other| !(low..=high).contains(other)));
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

    /// Parses `[.x.]` or `[=x=]`, which must contain a single character.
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
            "lower" | "upper" if self.flags.ignore_case => "\\p{Alphabetic}",
            "alpha" if self.flags.ascii => "[:alpha:]",
            "alnum" if self.flags.ascii => "[:alnum:]",
            "lower" if self.flags.ascii => "[:lower:]",
            "upper" if self.flags.ascii => "[:upper:]",
            "space" if self.flags.ascii => "[:space:]",
            "word" if self.flags.ascii => "[:word:]",
            "punct" if self.flags.ascii => "[:punct:]",
            "cntrl" if self.flags.ascii => "[:cntrl:]",
            "graph" if self.flags.ascii => "[:graph:]",
            "print" if self.flags.ascii => "[:print:]",
            "alpha" => "\\p{Alphabetic}",
            "alnum" => "\\p{Alphabetic}\\p{Nd}",
            "digit" => "0-9",
            "lower" => "\\p{Lowercase}",
            "upper" => "\\p{Uppercase}",
            "space" => "\\s",
            "word" => "\\w",
            "blank" => " \\t",
            "punct" => r"[^\p{Cc}\p{Cn}\s\p{Alphabetic}\p{Nd}]\xA0",
            "cntrl" => r"\p{Cc}",
            "graph" => r"[^\p{Cc}\p{Cn}\s]\xA0",
            "print" => r"[^\p{Cc}\p{Cn}\p{Zl}\p{Zp}]",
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
