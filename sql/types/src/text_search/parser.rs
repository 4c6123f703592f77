//! The default text search parser, which splits a document into typed tokens.
//!
//! At each position the parser tries the token types that can start with the current character, in a fixed order. A
//! URL and a hyphenated word are returned whole and then again in parts. Failed searches for a host name, a path or the
//! end of a comment are remembered, so that the time is linear in the length of the text.

use crate::guard;
use unicode_normalization::char::is_combining_mark;

/// The OID of the parser in `pg_ts_parser`.
pub const OID: u32 = 3722;

macro_rules! token_types {
    ($($variant:ident = $number:literal, $alias:literal, $description:literal;)*) => {
        /// A token type. The discriminant is its `tokid`.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum TokenType {
            $(#[doc = $description] $variant = $number,)*
        }

        /// All token types with their aliases and descriptions, in the order of their numbers.
        pub const TOKEN_TYPES: &[(TokenType, &str, &str)] = &[$((TokenType::$variant, $alias, $description)),*];
    };
}

token_types! {
    AsciiWord = 1, "asciiword", "Word, all ASCII";
    Word = 2, "word", "Word, all letters";
    NumWord = 3, "numword", "Word, letters and digits";
    Email = 4, "email", "Email address";
    Url = 5, "url", "URL";
    Host = 6, "host", "Host";
    Scientific = 7, "sfloat", "Scientific notation";
    Version = 8, "version", "Version number";
    NumPart = 9, "hword_numpart", "Hyphenated word part, letters and digits";
    Part = 10, "hword_part", "Hyphenated word part, all letters";
    AsciiPart = 11, "hword_asciipart", "Hyphenated word part, all ASCII";
    Blank = 12, "blank", "Space symbols";
    Tag = 13, "tag", "XML tag";
    Protocol = 14, "protocol", "Protocol head";
    NumHyphenated = 15, "numhword", "Hyphenated word, letters and digits";
    AsciiHyphenated = 16, "asciihword", "Hyphenated word, all ASCII";
    Hyphenated = 17, "hword", "Hyphenated word, all letters";
    UrlPath = 18, "url_path", "URL path";
    File = 19, "file", "File or path name";
    Decimal = 20, "float", "Decimal notation";
    Signed = 21, "int", "Signed integer";
    Unsigned = 22, "uint", "Unsigned integer";
    Entity = 23, "entity", "XML entity";
}

/// The character classes of a database's `LC_CTYPE`.
#[derive(Clone, Copy, Debug)]
pub struct Ctype {
    /// The locale is `C`. Every character outside ASCII is then a letter without a case.
    pub ascii: bool,
}

impl Ctype {
    /// Digits outside ASCII count as letters, as in the GNU C library.
    fn is_letter(self, c: char) -> bool {
        match c.is_ascii() {
            true => c.is_ascii_alphabetic(),
            false => self.ascii || c.is_alphabetic() || c.is_numeric() && regex_syntax::is_word_character(c),
        }
    }

    pub(crate) fn is_alphanumeric(self, c: char) -> bool {
        c.is_ascii_digit() || self.is_letter(c)
    }

    pub(crate) fn is_space(self, c: char) -> bool {
        let is_non_breaking = matches!(c, '\u{85}' | '\u{a0}' | '\u{2007}' | '\u{202f}');
        c.is_whitespace() && (c.is_ascii() || !self.ascii && !is_non_breaking)
    }

    fn continues_word(self, c: char) -> bool {
        self.is_alphanumeric(c) || !c.is_ascii() && is_combining_mark(c)
    }
}

/// A token's type and the offset of its end.
type Match = (TokenType, usize);

/// What the parser returns before it looks for an unrelated token.
#[derive(Clone, Copy)]
enum Pending {
    Nothing,
    /// The parts of a hyphenated word.
    WordParts,
    /// The host of a URL, with the ends of the host and of the path.
    Host(usize, usize),
    /// The path of a URL, with its end.
    Path(usize),
}

/// An iterator over the tokens of a text.
pub(crate) struct Parser<'a> {
    text: &'a str,
    ctype: Ctype,
    at: usize,
    pending: Pending,
    /// Inside a `script` or `style` element, everything but tags is blank.
    in_script: bool,
    no_host_before: usize,
    no_path_before: usize,
    has_comment_end: bool,
}

impl<'a> Iterator for Parser<'a> {
    type Item = (TokenType, &'a str);

    fn next(&mut self) -> Option<Self::Item> {
        guard::work(200);
        let start = self.at;
        let first = self.char_at(start)?;
        let (ty, end) = match std::mem::replace(&mut self.pending, Pending::Nothing) {
            Pending::Host(end, path_end) => {
                self.pending = Pending::Path(path_end);
                (TokenType::Host, end)
            }
            Pending::Path(end) => (TokenType::UrlPath, end),
            Pending::WordParts if let Some(part) = self.word_part(start) => {
                self.pending = Pending::WordParts;
                part
            }
            Pending::WordParts | Pending::Nothing => self.token(start, first),
        };
        match ty {
            TokenType::AsciiHyphenated | TokenType::Hyphenated | TokenType::NumHyphenated => {
                self.pending = Pending::WordParts;
            }
            TokenType::Url => {
                self.pending = Pending::Host(self.skip_bytes(start, |byte| byte != b'/'), end);
            }
            _ => self.at = end,
        }
        Some((ty, &self.text[start..end]))
    }
}

impl<'a> Parser<'a> {
    pub(crate) fn new(text: &'a str, ctype: Ctype) -> Self {
        let (pending, in_script, has_comment_end) = (Pending::Nothing, false, true);
        Self { text, ctype, at: 0, pending, in_script, no_host_before: 0, no_path_before: 0, has_comment_end }
    }

    /// Returns the byte at an offset, or 0 at the end of the text.
    fn byte(&self, at: usize) -> u8 {
        self.text.as_bytes().get(at).copied().unwrap_or(0)
    }

    fn char_at(&self, at: usize) -> Option<char> {
        self.text.get(at..)?.chars().next()
    }

    fn is_at(&self, at: usize, test: impl Fn(Ctype, char) -> bool) -> bool {
        self.char_at(at).is_some_and(|c| test(self.ctype, c))
    }

    fn skip_bytes(&self, from: usize, test: impl Fn(u8) -> bool) -> usize {
        from + self.text.as_bytes()[from..].iter().take_while(|byte| test(**byte)).count()
    }

    fn skip_chars(&self, from: usize, test: impl Fn(char) -> bool) -> usize {
        self.text[from..].find(|c| !test(c)).map_or(self.text.len(), |length| from + length)
    }

    fn skip_digits(&self, from: usize) -> usize {
        self.skip_bytes(from, |byte| byte.is_ascii_digit())
    }

    fn skip_word(&self, from: usize) -> usize {
        self.skip_chars(from, |c| self.ctype.continues_word(c))
    }

    /// Returns the end of the digits that follow `separator`, if the text has both at this offset.
    fn digits_after(&self, at: usize, separator: u8) -> Option<usize> {
        (self.byte(at) == separator && self.byte(at + 1).is_ascii_digit()).then(|| self.skip_digits(at + 1))
    }

    fn token(&mut self, start: usize, first: char) -> Match {
        let found = match first {
            '<' => self.tag(start).map(|end| (TokenType::Tag, end)),
            _ if self.in_script => None,
            'a'..='z' | 'A'..='Z' => Some(self.ascii_word(start)),
            '0'..='9' => Some(self.unsigned(start)),
            '-' | '+' => self.signed(start),
            '&' => self.entity(start),
            '~' | '/' | '.' => self.path(start, PathState::Start),
            _ if self.ctype.is_letter(first) => Some(self.word(start)),
            _ => None,
        };
        found.unwrap_or_else(|| {
            let is_blank = |c| self.in_script || !matches!(c, '-' | '+' | '&' | '/') && !self.ctype.is_alphanumeric(c);
            (TokenType::Blank, self.skip_chars(start + first.len_utf8(), |c| c != '<' && is_blank(c)))
        })
    }

    /// Selects the type for a word of ASCII letters, of any letters, or with digits.
    fn classify(&self, start: usize, end: usize, [ascii, letters, with_digits]: [TokenType; 3]) -> Match {
        let word = &self.text[start..end];
        match word.bytes().any(|byte| byte.is_ascii_digit()) {
            true => (with_digits, end),
            false => (if word.is_ascii() { ascii } else { letters }, end),
        }
    }

    fn ascii_word(&mut self, start: usize) -> Match {
        let end = self.skip_bytes(start, |byte| byte.is_ascii_alphabetic());
        let longer = match self.byte(end) {
            b' ' => Some((TokenType::AsciiWord, end)),
            b':' if self.text[end..].starts_with("://") => Some((TokenType::Protocol, end + 3)),
            _ => self.address(end),
        };
        longer.unwrap_or_else(|| self.word(start))
    }

    /// Matches a word, or the email address, path or hyphenated word that it starts.
    fn word(&mut self, start: usize) -> Match {
        let types = [TokenType::AsciiWord, TokenType::Word, TokenType::NumWord];
        let (ty, end) = self.classify(start, self.skip_word(start), types);
        let longer = match self.byte(end) {
            b'-' => self.hyphenated(start, end),
            _ if ty == TokenType::Word => None,
            b'@' => self.email(end),
            b'.' | b'/' => self.path(end, PathState::Name).filter(|(_, path_end)| *path_end > end),
            _ => None,
        };
        longer.unwrap_or((ty, end))
    }

    /// Returns the end of the part of a hyphenated word at this offset. Digits alone are not a part.
    fn part_end(&self, start: usize) -> Option<usize> {
        let digits_end = self.skip_digits(start);
        let test = if digits_end > start { Ctype::continues_word } else { Ctype::is_letter };
        self.is_at(digits_end, test).then(|| self.skip_word(digits_end))
    }

    fn hyphenated(&self, start: usize, first_end: usize) -> Option<Match> {
        let next = |end: &usize| if self.byte(*end) == b'-' { self.part_end(end + 1) } else { None };
        let end = std::iter::successors(next(&first_end), next).last()?;
        Some(self.classify(start, end, [TokenType::AsciiHyphenated, TokenType::Hyphenated, TokenType::NumHyphenated]))
    }

    fn word_part(&self, start: usize) -> Option<Match> {
        if self.byte(start) == b'-' {
            return self.is_at(start + 1, Ctype::continues_word).then_some((TokenType::Blank, start + 1));
        }
        Some(self.classify(start, self.part_end(start)?, [TokenType::AsciiPart, TokenType::Part, TokenType::NumPart]))
    }

    fn unsigned(&mut self, start: usize) -> Match {
        let end = self.skip_digits(start);
        if let Some(found) = self.exponent(end).or_else(|| self.address(end)).or_else(|| self.fraction(end)) {
            return found;
        }
        if self.is_at(end, Ctype::continues_word) {
            return self.word(start);
        }
        let path = if self.byte(end) == b'/' { self.path(end, PathState::Start) } else { None };
        path.unwrap_or((TokenType::Unsigned, end))
    }

    fn signed(&self, start: usize) -> Option<Match> {
        let end = self.digits_after(start, self.byte(start))?;
        // A version number has no sign.
        Some(match self.exponent(end).or_else(|| self.fraction(end)) {
            Some((TokenType::Version, _)) => (TokenType::Blank, start + 1),
            longer => longer.unwrap_or((TokenType::Signed, end)),
        })
    }

    /// Matches the rest of a decimal or version number from its first dot.
    fn fraction(&self, dot: usize) -> Option<Match> {
        let end = self.digits_after(dot, b'.')?;
        let version = std::iter::successors(self.digits_after(end, b'.'), |end| self.digits_after(*end, b'.')).last();
        version.map(|end| (TokenType::Version, end)).or_else(|| self.exponent(end)).or(Some((TokenType::Decimal, end)))
    }

    fn exponent(&self, at: usize) -> Option<Match> {
        if !matches!(self.byte(at), b'e' | b'E') {
            return None;
        }
        let digits = at + 1 + usize::from(matches!(self.byte(at + 1), b'+' | b'-'));
        self.byte(digits).is_ascii_digit().then(|| (TokenType::Scientific, self.skip_digits(digits)))
    }

    /// Matches the rest of a host name, URL or email address, from an offset after the start of its first label.
    fn address(&mut self, from: usize) -> Option<Match> {
        if from < self.no_host_before {
            return None;
        }
        let (host_end, labels_end) = self.host(from);
        if self.byte(labels_end) == b'@'
            && let Some(email) = self.email(labels_end)
        {
            return Some(email);
        }
        self.no_host_before = labels_end;
        let host_end = host_end?;
        let is_url_byte = |byte: u8| byte.is_ascii_graphic() && !b"\"<>\\^`{|}".contains(&byte);
        Some(match self.byte(host_end) == b'/' && is_url_byte(self.byte(host_end + 1)) {
            true => (TokenType::Url, self.skip_bytes(host_end, is_url_byte)),
            false => (TokenType::Host, host_end),
        })
    }

    /// Scans labels joined by `.`, `-` or `_`. Returns the end of the longest host name, including its port, and the
    /// end of the labels. A host name ends with a dot and at least two letters.
    fn host(&self, from: usize) -> (Option<usize>, usize) {
        let skip_label = |from| self.skip_bytes(from, |byte| byte.is_ascii_alphanumeric());
        let (mut host_end, mut at) = (None, skip_label(from));
        while matches!(self.byte(at), b'.' | b'-' | b'_') && self.byte(at + 1).is_ascii_alphanumeric() {
            let end = skip_label(at + 1);
            if self.byte(at) == b'.' && end - at > 2 && self.text[at + 1..end].bytes().all(|c| !c.is_ascii_digit()) {
                host_end = Some(self.digits_after(end, b':').unwrap_or(end));
            }
            at = end;
        }
        (host_end, at)
    }

    /// Matches the rest of an email address from its `@`.
    fn email(&self, at: usize) -> Option<Match> {
        let digits_end = self.skip_digits(at + 1);
        if !self.byte(at + 1).is_ascii_alphanumeric() || digits_end > at + 1 && self.exponent(digits_end).is_some() {
            return None;
        }
        self.host(at + 1).0.map(|end| (TokenType::Email, end))
    }

    /// Matches the longest file name or path that continues at this offset.
    fn path(&mut self, from: usize, mut state: PathState) -> Option<Match> {
        if from < self.no_path_before && self.byte(from) == b'/' {
            return None;
        }
        let (mut at, mut end) = (from, None);
        loop {
            let byte = self.byte(at);
            let is_separator = || matches!(byte, 0 | b'/') || self.is_at(at, Ctype::is_space);
            if state == PathState::Name || state == PathState::Parent && is_separator() {
                end = Some(at);
            }
            let Some(next) = state.after(byte) else { break };
            (state, at) = (next, at + 1);
        }
        self.no_path_before = at;
        end.map(|end| (TokenType::File, end))
    }

    fn entity(&self, start: usize) -> Option<Match> {
        let (first, end) = match (self.byte(start + 1), self.byte(start + 2)) {
            (b'#', b'x' | b'X') => (start + 3, self.skip_bytes(start + 3, |byte| byte.is_ascii_hexdigit())),
            (b'#', _) => (start + 2, self.skip_digits(start + 2)),
            _ => (start + 1, self.xml_name(start + 1)?),
        };
        (end > first && self.byte(end) == b';').then_some((TokenType::Entity, end + 1))
    }

    fn xml_name(&self, start: usize) -> Option<usize> {
        let continues = |c| self.ctype.is_alphanumeric(c) || matches!(c, ':' | '_' | '.' | '-');
        matches!(self.byte(start), b'a'..=b'z' | b'A'..=b'Z' | b':' | b'_').then(|| self.skip_chars(start, continues))
    }

    /// Returns the end of the tag, declaration or comment that starts at this offset.
    fn tag(&mut self, start: usize) -> Option<usize> {
        let name_end = match (self.byte(start + 1), self.byte(start + 2)) {
            (b'!', b'-') if self.byte(start + 3) == b'-' && self.has_comment_end => {
                let length = self.text[start + 4..].find("-->");
                self.has_comment_end = length.is_some();
                return Some(start + 4 + length? + 3);
            }
            (b'!', b'D' | b'd') | (b'?', b'x') => return self.attributes(start + 3),
            (b'/', first) if first.is_ascii_alphabetic() => self.xml_name(start + 2)?,
            _ => self.xml_name(start + 1)?,
        };
        if self.byte(name_end) != b'>' && !self.is_at(name_end, Ctype::is_space) {
            return self.text[name_end..].starts_with("/>").then_some(name_end + 2);
        }
        let name = &self.text[start + 1..name_end];
        if ["script", "style"].iter().any(|element| name.trim_start_matches('/').eq_ignore_ascii_case(element)) {
            self.in_script = !name.starts_with('/');
        }
        self.attributes(name_end)
    }

    /// Returns the offset after the `>` that ends a tag's attributes.
    fn attributes(&self, from: usize) -> Option<usize> {
        let (mut quote, mut chars) = (None, self.text[from..].char_indices());
        // The character after an escaped one cannot start another escape.
        let mut follows_escape = false;
        while let Some((offset, c)) = chars.next() {
            let may_escape = !std::mem::take(&mut follows_escape);
            match (quote, c) {
                (Some(_), '\\') if may_escape => follows_escape = chars.next().is_some(),
                (Some(open), _) if c == open => quote = None,
                (Some(_), _) => {}
                (None, '>') => return Some(from + offset + 1),
                (None, '"' | '\'') => quote = Some(c),
                (None, _) if c.is_ascii_alphanumeric() || "=-_#/:.&?%~".contains(c) || self.ctype.is_space(c) => {}
                (None, _) => return None,
            }
        }
        None
    }
}

/// What the recognizer of file paths has read last.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PathState {
    Start,
    /// A dot at the start.
    LeadingDot,
    Slash,
    Tilde,
    /// A dot after a slash.
    SlashDot,
    /// The directory `..`.
    Parent,
    Name,
    /// A dot after a name.
    NameDot,
}

impl PathState {
    fn after(self, byte: u8) -> Option<PathState> {
        use PathState::{LeadingDot, Name, NameDot, Parent, Slash, SlashDot, Start, Tilde};
        let is_name = byte.is_ascii_alphanumeric() || byte == b'_';
        Some(match (self, byte) {
            (Slash | Tilde | SlashDot | Name | NameDot, _) if is_name => Name,
            (Name, b'-') => Name,
            (Start | LeadingDot | Tilde | SlashDot | Parent | Name, b'/') => Slash,
            (Start | Slash, b'~') => Tilde,
            (Start, b'.') => LeadingDot,
            (Slash, b'.') => SlashDot,
            (LeadingDot | SlashDot, b'.') => Parent,
            (Name, b'.') => NameDot,
            _ => return None,
        })
    }
}
