//! `~` and the functions named `regexp_*`.

use std::rc::Rc;

use crate::datum::Array;
use crate::error::{SqlError, SqlState};
use crate::functions::array::{text_array, texts};
use crate::functions::declare::{f, functions, set};
use crate::guard;
use crate::kernel::EvalContext;

use super::regex::{Groups, Pattern, Regex, compiled};
use super::translate::Flags;

fn bad_parameter(message: String) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// Parses a flags argument. Also returns whether it contains `g`.
fn parse_flags(letters: &str) -> Result<(Flags, bool), SqlError> {
    let mut flags = Flags::default();
    let mut global = false;
    for letter in letters.chars() {
        match letter {
            'g' => global = true,
            _ => flags
                .set(letter)
                .ok_or_else(|| bad_parameter(format!("invalid regular expression option: \"{letter}\"")))??,
        }
    }
    Ok((flags, global))
}

/// Returns whether the pattern matches anywhere in the text, with the given flags.
pub(crate) fn matches_with(text: &str, pattern: &str, letters: &str, ascii_ctype: bool) -> Result<bool, SqlError> {
    compiled(Pattern::with_ctype(pattern, ascii_ctype), parse_flags(letters)?.0)?.is_match(text)
}

/// Parses the flags of a function that does not support `g`.
fn parse_local_flags(letters: &str, function: &str) -> Result<Flags, SqlError> {
    match parse_flags(letters)? {
        (flags, false) => Ok(flags),
        (_, true) => Err(bad_parameter(format!("{function}() does not support the \"global\" option"))),
    }
}

pub(super) fn is_match(text: &str, pattern: Pattern<'_>, ignore_case: bool) -> Result<bool, SqlError> {
    compiled(pattern, Flags { ignore_case, ..Flags::default() })?.is_match(text)
}

/// Compiles the pattern of `~`, or of `~*` if `ignore_case` is set, and returns a test for any number of texts.
pub fn regex_matcher(
    context: &EvalContext<'_>,
    pattern: &str,
    ignore_case: bool,
) -> Result<impl Fn(&str) -> Result<bool, SqlError> + use<>, SqlError> {
    let regex = PreparedRegex::new(context, pattern, if ignore_case { "i" } else { "" })?;
    Ok(move |text: &str| regex.is_match(text))
}

/// A compiled pattern with its flags, to apply to any number of texts.
pub struct PreparedRegex {
    regex: Rc<Regex>,
    is_global: bool,
}

impl PreparedRegex {
    /// Compiles a pattern with the flags argument of a `regexp_*` function.
    pub fn new(context: &EvalContext<'_>, pattern: &str, letters: &str) -> Result<Self, SqlError> {
        let (flags, is_global) = parse_flags(letters)?;
        Ok(Self { regex: compiled(Pattern::new(context, pattern), flags)?, is_global })
    }

    /// Returns whether the flags contain `g`, which only some functions accept.
    pub fn is_global(&self) -> bool {
        self.is_global
    }

    /// Computes `regexp_like`.
    pub fn is_match(&self, text: &str) -> Result<bool, SqlError> {
        self.regex.is_match(text)
    }

    /// Appends the result of `regexp_replace`.
    pub fn replace(&self, text: &str, with: &str, out: &mut String) -> Result<(), SqlError> {
        append_replaced(&self.regex, text, with, 0, usize::from(!self.is_global), out)
    }

    /// Computes `substring(text from pattern)`.
    pub fn substring<'a>(&self, text: &'a str) -> Result<Option<&'a str>, SqlError> {
        first_group(&self.regex, text)
    }

    /// Computes `regexp_substr`.
    pub fn first<'a>(&self, text: &'a str) -> Result<Option<&'a str>, SqlError> {
        Ok(self.regex.find(text, 0)?.and_then(|groups| whole(&groups)).map(|span| &text[span.range()]))
    }

    /// Computes `regexp_match`.
    pub fn groups(&self, text: &str) -> Result<Option<Array>, SqlError> {
        Ok(self.regex.find(text, 0)?.map(|groups| groups_array(text, &groups)))
    }

    /// Computes `regexp_count`.
    pub fn count(&self, text: &str) -> Result<usize, SqlError> {
        Ok(matches_of(&self.regex, text, 0)?.len())
    }
}

impl std::fmt::Debug for PreparedRegex {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PreparedRegex").finish_non_exhaustive()
    }
}

/// Returns where to resume after a match: at its end, or one character later if it was empty. Returns `None` past the
/// end of the text.
fn next_search(text: &str, whole: regex_automata::Span) -> Option<usize> {
    if whole.end > whole.start {
        return Some(whole.end);
    }
    text[whole.end..].chars().next().map(|c| whole.end + c.len_utf8())
}

/// Returns all matches from byte `from` on, in order.
fn all_matches(text: &str, pattern: Pattern<'_>, flags: Flags, from: usize) -> Result<Vec<Groups>, SqlError> {
    matches_of(&*compiled(pattern, flags)?, text, from)
}

fn matches_of(regex: &Regex, text: &str, from: usize) -> Result<Vec<Groups>, SqlError> {
    let mut found = Vec::new();
    let mut from = Some(from);
    while let Some(at) = from
        && let Some(groups) = regex.find(text, at)?
    {
        from = whole(&groups).and_then(|whole| next_search(text, whole));
        found.push(groups);
    }
    Ok(found)
}

fn whole(groups: &Groups) -> Option<regex_automata::Span> {
    groups.first().copied().flatten()
}

/// Implements `substring(text from pattern)`: returns the first group, or the whole match if the pattern has no groups.
fn substring<'a>(text: &'a str, pattern: Pattern<'_>) -> Result<Option<&'a str>, SqlError> {
    first_group(&*compiled(pattern, Flags::default())?, text)
}

fn first_group<'a>(regex: &Regex, text: &'a str) -> Result<Option<&'a str>, SqlError> {
    let found = regex.find(text, 0)?.and_then(|groups| groups[usize::from(regex.group_count() > 0)]);
    Ok(found.map(|span| &text[span.range()]))
}

/// Returns a match's groups as `text[]`, or the whole match if the pattern has no groups.
fn groups_array(text: &str, groups: &Groups) -> Array {
    let shown = if groups.len() > 1 { &groups[1..] } else { &groups[..] };
    text_array(shown.iter().map(|group| group.map(|span| &text[span.range()])))
}

pub(super) fn first_match(text: &str, pattern: Pattern<'_>, letters: &str) -> Result<Option<Array>, SqlError> {
    let flags = parse_local_flags(letters, "regexp_match")
        .map_err(|error| error.hint("Use the regexp_matches function instead."))?;
    Ok(compiled(pattern, flags)?.find(text, 0)?.map(|groups| groups_array(text, &groups)))
}

pub(super) fn matches(text: &str, pattern: Pattern<'_>, letters: &str) -> Result<Vec<Array>, SqlError> {
    let (flags, global) = parse_flags(letters)?;
    let found = match global {
        true => all_matches(text, pattern, flags, 0)?,
        false => compiled(pattern, flags)?.find(text, 0)?.into_iter().collect(),
    };
    Ok(found.iter().map(|groups| groups_array(text, groups)).collect())
}

/// Splits text at each match. Ignores empty matches at either end of the text or directly after another match.
pub(super) fn split<'a>(
    text: &'a str,
    pattern: Pattern<'_>,
    letters: &str,
    function: &str,
) -> Result<Vec<&'a str>, SqlError> {
    let flags = parse_local_flags(letters, function)?;
    let mut pieces = Vec::new();
    let mut from = 0;
    for groups in all_matches(text, pattern, flags, 0)? {
        let Some(whole) = whole(&groups) else { continue };
        if whole.start < text.len() && whole.end > from {
            pieces.push(&text[from..whole.start]);
            from = whole.end;
        }
    }
    pieces.push(&text[from..]);
    Ok(pieces)
}

/// Appends a replacement: `\1` to `\9` are groups, `\&` the match, `\\` a backslash.
fn append_replacement(out: &mut String, replacement: &str, text: &str, groups: &Groups) {
    if !replacement.contains('\\') {
        return guard::push_str(out, replacement);
    }
    guard::reserve_in(out.len(), out.capacity(), replacement.len());
    let mut rest = replacement.chars();
    while let Some(c) = rest.next() {
        if c != '\\' {
            out.push(c);
            continue;
        }
        let group = match rest.next() {
            Some('&') => 0,
            Some(digit @ '1'..='9') => digit as usize - '0' as usize,
            Some('\\') | None => {
                out.push('\\');
                continue;
            }
            Some(other) => {
                out.push('\\');
                out.push(other);
                continue;
            }
        };
        if let Some(span) = groups.get(group).copied().flatten() {
            guard::push_str(out, &text[span.range()]);
        }
    }
}

/// Replaces the n-th match at or after byte `from`, or all when `n` is 0.
fn replace(
    text: &str,
    pattern: Pattern<'_>,
    with: &str,
    flags: Flags,
    from: usize,
    n: usize,
) -> Result<String, SqlError> {
    let mut out = String::with_capacity(text.len());
    append_replaced(&*compiled(pattern, flags)?, text, with, from, n, &mut out)?;
    Ok(out)
}

fn append_replaced(
    regex: &Regex,
    text: &str,
    with: &str,
    from: usize,
    n: usize,
    out: &mut String,
) -> Result<(), SqlError> {
    let (mut copied, mut number, mut from) = (0, 0, Some(from));
    while let Some(at) = from
        && let Some(groups) = regex.find(text, at)?
        && let Some(whole) = whole(&groups)
    {
        number += 1;
        from = next_search(text, whole).filter(|_| number != n);
        if n == 0 || number == n {
            out.push_str(&text[copied..whole.start]);
            append_replacement(out, with, text, &groups);
            copied = whole.end;
        }
    }
    out.push_str(&text[copied..]);
    Ok(())
}

pub(super) fn replace_by_flags(
    text: &str,
    pattern: Pattern<'_>,
    with: &str,
    letters: &str,
) -> Result<String, SqlError> {
    if letters.starts_with(|c: char| c.is_ascii_digit()) {
        return Err(bad_parameter(format!("invalid regular expression option: \"{}\"", &letters[..1]))
            .hint("If you meant to use regexp_replace() with a start parameter, cast the fourth argument to integer explicitly."));
    }
    let (flags, global) = parse_flags(letters)?;
    replace(text, pattern, with, flags, 0, usize::from(!global))
}

/// Checks that an integer parameter is at least `min`.
fn at_least(min: i32, value: i32, name: &str) -> Result<usize, SqlError> {
    match value >= min {
        true => Ok(value as usize),
        false => Err(bad_parameter(format!("invalid value for parameter \"{name}\": {value}"))),
    }
}

/// Converts a character position starting from 1 to a byte offset. Returns `None` past the end of the text.
fn byte_offset(text: &str, start: i32) -> Result<Option<usize>, SqlError> {
    let skip = at_least(1, start, "start")? - 1;
    Ok(text.char_indices().map(|(at, _)| at).chain([text.len()]).nth(skip))
}

fn replace_from(
    text: &str,
    pattern: Pattern<'_>,
    with: &str,
    start: i32,
    n: Option<i32>,
    letters: Option<&str>,
) -> Result<String, SqlError> {
    let (flags, global) = parse_flags(letters.unwrap_or(""))?;
    let from = byte_offset(text, start)?;
    let n = match n {
        Some(n) => at_least(0, n, "n")?,
        None => usize::from(!global),
    };
    match from {
        Some(from) => replace(text, pattern, with, flags, from, n),
        None => Ok(text.to_owned()),
    }
}

fn count(text: &str, pattern: Pattern<'_>, start: i32, letters: &str) -> Result<i32, SqlError> {
    let from = byte_offset(text, start)?;
    let flags = parse_local_flags(letters, "regexp_count")?;
    from.map_or(Ok(0), |from| Ok(all_matches(text, pattern, flags, from)?.len() as i32))
}

/// The arguments that select a match and a group within it.
struct MatchSelector<'a> {
    start: i32,
    n: Option<i32>,
    letters: Option<&'a str>,
    group: Option<i32>,
}

fn nth_match(
    text: &str,
    pattern: Pattern<'_>,
    wanted: &MatchSelector<'_>,
    function: &str,
) -> Result<Option<regex_automata::Span>, SqlError> {
    let from = byte_offset(text, wanted.start)?;
    let n = at_least(1, wanted.n.unwrap_or(1), "n")?;
    let group = at_least(0, wanted.group.unwrap_or(0), "subexpr")?;
    let flags = parse_local_flags(wanted.letters.unwrap_or(""), function)?;
    let Some(from) = from else { return Ok(None) };
    let found = all_matches(text, pattern, flags, from)?;
    Ok(found.get(n - 1).and_then(|groups| groups.get(group).copied().flatten()))
}

fn substr<'a>(text: &'a str, pattern: Pattern<'_>, wanted: &MatchSelector<'_>) -> Result<Option<&'a str>, SqlError> {
    Ok(nth_match(text, pattern, wanted, "regexp_substr")?.map(|span| &text[span.range()]))
}

fn instr(text: &str, pattern: Pattern<'_>, end: Option<i32>, wanted: &MatchSelector<'_>) -> Result<i32, SqlError> {
    let end = end.unwrap_or(0);
    if end != 0 && end != 1 {
        return Err(bad_parameter(format!("invalid value for parameter \"endoption\": {end}")));
    }
    let found = nth_match(text, pattern, wanted, "regexp_instr")?;
    Ok(found.map_or(0, |span| {
        let at = if end == 1 { span.end } else { span.start };
        text[..at].chars().count() as i32 + 1
    }))
}

functions! {
    1254 textregexeq(TEXT, TEXT) -> BOOL = f!(context, |text: &str, pattern: &str| is_match(text, Pattern::new(context, pattern), false));
    1256 textregexne(TEXT, TEXT) -> BOOL = f!(context, |text: &str, pattern: &str| is_match(text, Pattern::new(context, pattern), false).map(|found| !found));
    1238 texticregexeq(TEXT, TEXT) -> BOOL = f!(context, |text: &str, pattern: &str| is_match(text, Pattern::new(context, pattern), true));
    1239 texticregexne(TEXT, TEXT) -> BOOL = f!(context, |text: &str, pattern: &str| is_match(text, Pattern::new(context, pattern), true).map(|found| !found));
    79 nameregexeq(NAME, TEXT) -> BOOL = f!(context, |text: &str, pattern: &str| is_match(text, Pattern::new(context, pattern), false));
    1252 nameregexne(NAME, TEXT) -> BOOL = f!(context, |text: &str, pattern: &str| is_match(text, Pattern::new(context, pattern), false).map(|found| !found));
    1240 nameicregexeq(NAME, TEXT) -> BOOL = f!(context, |text: &str, pattern: &str| is_match(text, Pattern::new(context, pattern), true));
    1241 nameicregexne(NAME, TEXT) -> BOOL = f!(context, |text: &str, pattern: &str| is_match(text, Pattern::new(context, pattern), true).map(|found| !found));
    1658 bpcharregexeq(BPCHAR, TEXT) -> BOOL = f!(context, |text: &str, pattern: &str| is_match(text, Pattern::new(context, pattern), false));
    1659 bpcharregexne(BPCHAR, TEXT) -> BOOL = f!(context, |text: &str, pattern: &str| is_match(text, Pattern::new(context, pattern), false).map(|found| !found));
    1656 bpcharicregexeq(BPCHAR, TEXT) -> BOOL = f!(context, |text: &str, pattern: &str| is_match(text, Pattern::new(context, pattern), true));
    1657 bpcharicregexne(BPCHAR, TEXT) -> BOOL = f!(context, |text: &str, pattern: &str| is_match(text, Pattern::new(context, pattern), true).map(|found| !found));
    2073 substring(TEXT, TEXT) -> TEXT = f!(context, |text: &str, pattern: &str| substring(text, Pattern::new(context, pattern)));
    2074 substring(TEXT, TEXT, TEXT) -> TEXT = f!(context, |text: &str, pattern: &str, escape: &str| substring(text, Pattern::new(context, &super::similar::rewrite(pattern, Some(escape))?)));
    6263 regexp_like(TEXT, TEXT) -> BOOL = f!(context, |text: &str, pattern: &str| is_match(text, Pattern::new(context, pattern), false));
    6264 regexp_like(TEXT, TEXT, TEXT) -> BOOL = f!(context, |text: &str, pattern: &str, flags: &str| compiled(Pattern::new(context, pattern), parse_local_flags(flags, "regexp_like")?)?.is_match(text));
    3396 regexp_match(TEXT, TEXT) -> TEXT_ARRAY = f!(context, |text: &str, pattern: &str| first_match(text, Pattern::new(context, pattern), ""));
    3397 regexp_match(TEXT, TEXT, TEXT) -> TEXT_ARRAY = f!(context, |text: &str, pattern: &str, flags: &str| first_match(text, Pattern::new(context, pattern), flags));
    2284 regexp_replace(TEXT, TEXT, TEXT) -> TEXT = f!(context, |text: &str, pattern: &str, with: &str| replace(text, Pattern::new(context, pattern), with, Flags::default(), 0, 1));
    2285 regexp_replace(TEXT, TEXT, TEXT, TEXT) -> TEXT = f!(context, |text: &str, pattern: &str, with: &str, flags: &str| replace_by_flags(text, Pattern::new(context, pattern), with, flags));
    6253 regexp_replace(TEXT, TEXT, TEXT, INT4) -> TEXT = f!(context, |text: &str, pattern: &str, with: &str, start: i32| replace_from(text, Pattern::new(context, pattern), with, start, None, None));
    6252 regexp_replace(TEXT, TEXT, TEXT, INT4, INT4) -> TEXT = f!(context, |text: &str, pattern: &str, with: &str, start: i32, n: i32| replace_from(text, Pattern::new(context, pattern), with, start, Some(n), None));
    6251 regexp_replace(TEXT, TEXT, TEXT, INT4, INT4, TEXT) -> TEXT = f!(context, |text: &str, pattern: &str, with: &str, start: i32, n: i32, flags: &str| replace_from(text, Pattern::new(context, pattern), with, start, Some(n), Some(flags)));
    2767 regexp_split_to_array(TEXT, TEXT) -> TEXT_ARRAY = f!(context, |text: &str, pattern: &str| texts(split(text, Pattern::new(context, pattern), "", "regexp_split_to_array")?));
    2768 regexp_split_to_array(TEXT, TEXT, TEXT) -> TEXT_ARRAY = f!(context, |text: &str, pattern: &str, flags: &str| texts(split(text, Pattern::new(context, pattern), flags, "regexp_split_to_array")?));
    6254 regexp_count(TEXT, TEXT) -> INT4 = f!(context, |text: &str, pattern: &str| count(text, Pattern::new(context, pattern), 1, ""));
    6255 regexp_count(TEXT, TEXT, INT4) -> INT4 = f!(context, |text: &str, pattern: &str, start: i32| count(text, Pattern::new(context, pattern), start, ""));
    6256 regexp_count(TEXT, TEXT, INT4, TEXT) -> INT4 = f!(context, |text: &str, pattern: &str, start: i32, flags: &str| count(text, Pattern::new(context, pattern), start, flags));
    6265 regexp_substr(TEXT, TEXT) -> TEXT = f!(context, |text: &str, pattern: &str| substr(text, Pattern::new(context, pattern), &MatchSelector { start: 1, n: None, letters: None, group: None }));
    6266 regexp_substr(TEXT, TEXT, INT4) -> TEXT = f!(context, |text: &str, pattern: &str, start: i32| substr(text, Pattern::new(context, pattern), &MatchSelector { start, n: None, letters: None, group: None }));
    6267 regexp_substr(TEXT, TEXT, INT4, INT4) -> TEXT = f!(context, |text: &str, pattern: &str, start: i32, n: Option<i32>| substr(text, Pattern::new(context, pattern), &MatchSelector { start, n, letters: None, group: None }));
    6268 regexp_substr(TEXT, TEXT, INT4, INT4, TEXT) -> TEXT = f!(context, |text: &str, pattern: &str, start: i32, n: Option<i32>, letters: Option<&str>| substr(text, Pattern::new(context, pattern), &MatchSelector { start, n, letters, group: None }));
    6269 regexp_substr(TEXT, TEXT, INT4, INT4, TEXT, INT4) -> TEXT = f!(context, |text: &str, pattern: &str, start: i32, n: Option<i32>, letters: Option<&str>, group: Option<i32>| substr(text, Pattern::new(context, pattern), &MatchSelector { start, n, letters, group }));
    6257 regexp_instr(TEXT, TEXT) -> INT4 = f!(context, |text: &str, pattern: &str| instr(text, Pattern::new(context, pattern), None, &MatchSelector { start: 1, n: None, letters: None, group: None }));
    6258 regexp_instr(TEXT, TEXT, INT4) -> INT4 = f!(context, |text: &str, pattern: &str, start: i32| instr(text, Pattern::new(context, pattern), None, &MatchSelector { start, n: None, letters: None, group: None }));
    6259 regexp_instr(TEXT, TEXT, INT4, INT4) -> INT4 = f!(context, |text: &str, pattern: &str, start: i32, n: Option<i32>| instr(text, Pattern::new(context, pattern), None, &MatchSelector { start, n, letters: None, group: None }));
    6260 regexp_instr(TEXT, TEXT, INT4, INT4, INT4) -> INT4 = f!(context, |text: &str, pattern: &str, start: i32, n: Option<i32>, end: Option<i32>| instr(text, Pattern::new(context, pattern), end, &MatchSelector { start, n, letters: None, group: None }));
    6261 regexp_instr(TEXT, TEXT, INT4, INT4, INT4, TEXT) -> INT4 = f!(context, |text: &str, pattern: &str, start: i32, n: Option<i32>, end: Option<i32>, letters: Option<&str>| instr(text, Pattern::new(context, pattern), end, &MatchSelector { start, n, letters, group: None }));
    6262 regexp_instr(TEXT, TEXT, INT4, INT4, INT4, TEXT, INT4) -> INT4 = f!(context, |text: &str, pattern: &str, start: i32, n: Option<i32>, end: Option<i32>, letters: Option<&str>, group: Option<i32>| instr(text, Pattern::new(context, pattern), end, &MatchSelector { start, n, letters, group }));
    2763 regexp_matches(TEXT, TEXT) -> TEXT_ARRAY = set!(TEXT_ARRAY "regexp_matches", context, |text: &str, pattern: &str| matches(text, Pattern::new(context, pattern), ""));
    2764 regexp_matches(TEXT, TEXT, TEXT) -> TEXT_ARRAY = set!(TEXT_ARRAY "regexp_matches", context, |text: &str, pattern: &str, flags: &str| matches(text, Pattern::new(context, pattern), flags));
    2765 regexp_split_to_table(TEXT, TEXT) -> TEXT = set!(TEXT "regexp_split_to_table", context, |text: &str, pattern: &str| split(text, Pattern::new(context, pattern), "", "regexp_split_to_table"));
    2766 regexp_split_to_table(TEXT, TEXT, TEXT) -> TEXT = set!(TEXT "regexp_split_to_table", context, |text: &str, pattern: &str, flags: &str| split(text, Pattern::new(context, pattern), flags, "regexp_split_to_table"));
}
