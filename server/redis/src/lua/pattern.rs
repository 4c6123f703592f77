//! Lua 5.1's patterns. A match can take exponential time, and Lua's own matcher cannot be interrupted. This one ends
//! with its script. `strings.lua` builds the functions of the string library on it.

use mlua::{Error, Lua, MultiValue, Result, Value};

use super::interpreter::check_running;

/// Bounds the recursion, which has at most one level for each byte.
const PATTERN_BYTES_MAX: usize = 4096;
const CAPTURES_MAX: usize = 32;
const STEPS_PER_CHECK: u32 = 4096;

/// Finds the first match from the 1-based position `from`. Returns its first and last position and its captures, or nil.
/// With `is_lenient` an unfinished capture is false, because it is an error only if the caller uses it.
pub(super) fn search(
    lua: &Lua,
    (text, pattern, from, is_plain, is_lenient): (mlua::String, mlua::String, usize, bool, bool),
) -> Result<MultiValue> {
    let (text, pattern) = (text.as_bytes(), pattern.as_bytes());
    let mut matcher = Matcher { lua, text: &text, captures: Vec::new(), steps: 0 };
    let from = from.saturating_sub(1);
    let found = match text.get(from..) {
        None => None,
        Some(rest) if is_plain || !pattern.iter().any(|byte| b"^$*+?.()[%-".contains(byte)) => {
            memchr::memmem::find(rest, &pattern).map(|at| (from + at, from + at + pattern.len()))
        }
        Some(_) => matcher.find(from, &pattern)?,
    };
    let Some((start, end)) = found else { return Ok(MultiValue::from_vec(vec![Value::Nil])) };
    let mut values = vec![Value::Number((start + 1) as f64), Value::Number(end as f64)];
    for capture in matcher.captures {
        values.push(match capture {
            Capture::Open(_) if is_lenient => Value::Boolean(false),
            Capture::Open(_) => return Err(Error::runtime("unfinished capture")),
            Capture::Position(at) => Value::Number((at + 1) as f64),
            Capture::Text(bytes) => Value::String(lua.create_string(bytes)?),
        });
    }
    Ok(MultiValue::from_vec(values))
}

#[derive(Clone, Copy)]
enum Capture<'a> {
    Open(usize),
    Position(usize),
    Text(&'a [u8]),
}

struct Matcher<'a> {
    lua: &'a Lua,
    text: &'a [u8],
    captures: Vec<Capture<'a>>,
    steps: u32,
}

impl<'a> Matcher<'a> {
    fn step(&mut self) -> Result<()> {
        self.steps = (self.steps + 1) % STEPS_PER_CHECK;
        if self.steps == 0 { check_running(self.lua, ()) } else { Ok(()) }
    }

    fn find(&mut self, from: usize, pattern: &[u8]) -> Result<Option<(usize, usize)>> {
        if pattern.len() > PATTERN_BYTES_MAX {
            return Err(Error::runtime("pattern too complex"));
        }
        let (pattern, last) = pattern.strip_prefix(b"^").map_or((pattern, self.text.len()), |rest| (rest, from));
        for start in from..=last {
            if let Some(end) = self.match_at(start, pattern)? {
                return Ok(Some((start, end)));
            }
        }
        Ok(None)
    }

    /// Returns the end of a match that starts at `at`. Without one, the captures are unchanged.
    fn match_at(&mut self, at: usize, pattern: &[u8]) -> Result<Option<usize>> {
        self.step()?;
        let text = self.text;
        let (end, rest) = match pattern {
            [] => return Ok(Some(at)),
            [b'$'] => return Ok((at == text.len()).then_some(at)),
            [b'(', b')', rest @ ..] => return self.open(Capture::Position(at), at, rest),
            [b'(', rest @ ..] => return self.open(Capture::Open(at), at, rest),
            [b')', rest @ ..] => return self.close(at, rest),
            [b'%', b'b', open, close, rest @ ..] => (self.balanced(at, *open, *close)?, rest),
            [b'%', b'b', ..] => return Err(Error::runtime("unbalanced pattern")),
            [b'%', b'f', b'[', ..] => {
                let (set, rest) = split_class(&pattern[2..])?;
                let has = |at: usize| class_contains(set, text.get(at).copied().unwrap_or(0));
                ((!has(at.wrapping_sub(1)) && has(at)).then_some(at), rest)
            }
            [b'%', b'f', ..] => return Err(Error::runtime("missing '[' after '%f' in pattern")),
            [b'%', digit @ b'0'..=b'9', rest @ ..] => {
                check_running(self.lua, ())?;
                match self.captures.get(usize::from(digit.wrapping_sub(b'1'))) {
                    Some(Capture::Text(earlier)) => {
                        (text[at..].starts_with(earlier).then_some(at + earlier.len()), rest)
                    }
                    Some(Capture::Position(_)) => (None, rest),
                    _ => return Err(Error::runtime("invalid capture index")),
                }
            }
            _ => return self.repeat(at, pattern),
        };
        end.map_or(Ok(None), |end| self.match_at(end, rest))
    }

    fn open(&mut self, capture: Capture<'a>, at: usize, rest: &[u8]) -> Result<Option<usize>> {
        if self.captures.len() == CAPTURES_MAX {
            return Err(Error::runtime("too many captures"));
        }
        self.captures.push(capture);
        let end = self.match_at(at, rest)?;
        self.captures.pop_if(|_| end.is_none());
        Ok(end)
    }

    fn close(&mut self, at: usize, rest: &[u8]) -> Result<Option<usize>> {
        let innermost = self.captures.iter().enumerate().rev().find_map(|(index, capture)| match capture {
            Capture::Open(start) => Some((index, *start)),
            _ => None,
        });
        let (index, start) = innermost.ok_or_else(|| Error::runtime("invalid pattern capture"))?;
        self.captures[index] = Capture::Text(&self.text[start..at]);
        let end = self.match_at(at, rest)?;
        if end.is_none() {
            self.captures[index] = Capture::Open(start);
        }
        Ok(end)
    }

    fn balanced(&mut self, at: usize, open: u8, close: u8) -> Result<Option<usize>> {
        let (text, mut depth) = (self.text, 1_usize);
        for (end, &byte) in (at + 2..).zip(text[at..].strip_prefix(&[open]).unwrap_or_default()) {
            self.step()?;
            depth = if byte == close { depth - 1 } else { depth + usize::from(byte == open) };
            if depth == 0 {
                return Ok(Some(end));
            }
        }
        Ok(None)
    }

    /// Matches a pattern that starts with a character class.
    fn repeat(&mut self, at: usize, pattern: &[u8]) -> Result<Option<usize>> {
        let ((class, after), text, mut end) = (split_class(pattern)?, self.text, at);
        let accepts = |at: usize| text.get(at).is_some_and(|byte| class_contains(class, *byte));
        let (least, most, rest) = match after {
            [b'-', rest @ ..] => loop {
                match self.match_at(end, rest)? {
                    None if accepts(end) => end += 1,
                    found => return Ok(found),
                }
            },
            [b'*', rest @ ..] => (0, usize::MAX, rest),
            [b'+', rest @ ..] => (1, usize::MAX, rest),
            [b'?', rest @ ..] => (0, 1, rest),
            rest => (1, 1, rest),
        };
        while end - at < most && accepts(end) {
            self.step()?;
            end += 1;
        }
        for next in (at + least..=end).rev() {
            if let found @ Some(_) = self.match_at(next, rest)? {
                return Ok(found);
            }
        }
        Ok(None)
    }
}

/// Splits a pattern after its first character class.
fn split_class(pattern: &[u8]) -> Result<(&[u8], &[u8])> {
    let width = |at: usize| if pattern.get(at) == Some(&b'%') { 2 } else { 1 };
    if pattern[0] != b'[' {
        return pattern.split_at_checked(width(0)).ok_or_else(|| Error::runtime("malformed pattern (ends with '%')"));
    }
    // The first member of a set may be a bracket.
    let mut at = if pattern.starts_with(b"[^") { 2 } else { 1 };
    while at < pattern.len() {
        at += width(at);
        if pattern.get(at) == Some(&b']') {
            return Ok(pattern.split_at(at + 1));
        }
    }
    Err(Error::runtime("malformed pattern (missing ']')"))
}

fn class_contains(class: &[u8], byte: u8) -> bool {
    match class {
        [b'.'] => true,
        [b'%', letter] => escape_contains(*letter, byte),
        [b'[', b'^', set @ .., _] => !set_contains(set, byte),
        [b'[', set @ .., _] => set_contains(set, byte),
        _ => class == [byte],
    }
}

fn set_contains(mut set: &[u8], byte: u8) -> bool {
    loop {
        let (contains, rest) = match set {
            [] => return false,
            [b'%', letter, rest @ ..] => (escape_contains(*letter, byte), rest),
            [first, b'-', last, rest @ ..] => ((*first..=*last).contains(&byte), rest),
            [literal, rest @ ..] => (*literal == byte, rest),
        };
        if contains {
            return true;
        }
        set = rest;
    }
}

fn escape_contains(letter: u8, byte: u8) -> bool {
    let contains = match letter.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => matches!(byte, b' ' | b'\t'..=b'\r'),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return letter == byte,
    };
    contains == letter.is_ascii_lowercase()
}
