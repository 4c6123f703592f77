//! `SIMILAR TO`: SQL's own regular expressions, rewritten as POSIX ones. The binder writes `a SIMILAR TO b ESCAPE c` as
//! `a ~ similar_to_escape(b, c)`, and `substring(a SIMILAR b ESCAPE c)` as `substring(a, similar_to_escape(b, c))`.

use crate::error::{SqlError, SqlState};
use crate::functions::declare::{f, functions};

fn bad_escape() -> SqlError {
    SqlError::new(SqlState::INVALID_ESCAPE_SEQUENCE, "invalid escape string")
        .hint("Escape string must be empty or one character.")
}

/// Translates a SIMILAR TO pattern. `%` becomes `.*`, `_` becomes `.`, and characters that are special only in POSIX
/// are escaped. Two escape-double-quote separators delimit the part that `substring` returns.
pub(super) fn rewrite(pattern: &str, escape: Option<&str>) -> Result<String, SqlError> {
    let escape = match escape {
        None => Some('\\'),
        Some("") => None,
        Some(text) => {
            let mut characters = text.chars();
            let escape = characters.next();
            if characters.next().is_some() {
                return Err(bad_escape());
            }
            escape
        }
    };
    let mut result = String::from("^(?:");
    let (mut after_escape, mut brackets, mut quotes) = (false, Brackets::default(), 0);
    for c in pattern.chars() {
        if after_escape {
            if c == '"' && brackets.depth == 0 {
                let part = match quotes {
                    0 => "){1,1}?(",
                    1 => "){1,1}(?:",
                    _ => return Err(too_many_quotes()),
                };
                result.push_str(part);
                quotes += 1;
            } else {
                result.push('\\');
                result.push(c);
                brackets.begun = Begun::WithElement;
            }
            after_escape = false;
        } else if Some(c) == escape {
            after_escape = true;
        } else if brackets.depth > 0 {
            if c == '\\' {
                result.push('\\');
            }
            result.push(c);
            brackets.take(c);
        } else {
            match c {
                '[' => {
                    result.push(c);
                    brackets = Brackets { depth: 1, begun: Begun::Empty };
                }
                '%' => result.push_str(".*"),
                '_' => result.push('.'),
                '(' => result.push_str("(?:"),
                '\\' | '.' | '^' | '$' => {
                    result.push('\\');
                    result.push(c);
                }
                c => result.push(c),
            }
        }
    }
    result.push_str(")$");
    Ok(result)
}

/// Tracks a bracket expression just enough to find its end: `[_[:alpha:]_]`, `[]a]`, `[^]a]`.
#[derive(Default)]
struct Brackets {
    /// The number of unclosed brackets. Inner ones belong to classes and collating elements.
    depth: usize,
    begun: Begun,
}

/// The position within a bracket expression. A `]` at the start, or after a leading `^`, is a literal.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Begun {
    #[default]
    Empty,
    Negated,
    WithElement,
}

impl Brackets {
    fn take(&mut self, c: char) {
        match c {
            ']' if self.begun == Begun::WithElement => self.depth -= 1,
            '[' => *self = Self { depth: self.depth + 1, begun: Begun::WithElement },
            '^' if self.begun == Begun::Empty => self.begun = Begun::Negated,
            _ => self.begun = Begun::WithElement,
        }
    }
}

fn too_many_quotes() -> SqlError {
    SqlError::new(
        SqlState::of(b"2200C"),
        "SQL regular expression may not contain more than two escape-double-quote separators",
    )
}

functions! {
    1987 similar_to_escape(TEXT) -> TEXT = f!(|pattern: &str| rewrite(pattern, None));
    1986 similar_to_escape(TEXT, TEXT) -> TEXT = f!(|pattern: &str, escape: &str| rewrite(pattern, Some(escape)));
    1623 similar_escape(TEXT, TEXT) -> TEXT [lax] = f!(|pattern: Option<&str>, escape: Option<&str>| pattern.map(|pattern| rewrite(pattern, escape)));
}
