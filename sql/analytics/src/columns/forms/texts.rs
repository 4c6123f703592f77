//! Forms of string functions and pattern matching. They call the kernels' own code on borrowed strings.

use std::sync::Arc;

use cairn_sql_types::compare::unpadded;
use cairn_sql_types::functions::strings;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, TypeId, guard};
use datafusion::arrow::array::{AsArray, MAX_INLINE_VIEW_LEN, StringViewArray, StringViewBuilder};

use super::{Args, Column, Compute, Form};

pub(super) fn of(name: &str, args: &[TypeId]) -> Option<Form> {
    use TypeId as T;
    let cheap: Compute = match (name, args) {
        ("length" | "char_length" | "character_length", [T::TEXT]) => |args| match args.texts(0)?.is_ascii() {
            true => measured(args, |text| text.len() as i32),
            false => measured(args, strings::char_count),
        },
        ("length" | "char_length" | "character_length", [T::BPCHAR]) => {
            |args| measured(args, |text| strings::char_count(unpadded(text)))
        }
        ("octet_length", [T::TEXT | T::BPCHAR]) => |args| measured(args, |text| text.len() as i32),
        ("starts_with", [T::TEXT, T::TEXT]) => |args| {
            let (text, prefix) = (args.texts(0)?, args.texts(1)?);
            args.to_booleans(|row| Some(text.get(row).starts_with(prefix.get(row))))
        },
        _ => return building(name, args).or_else(|| searching(name, args)).map(Form::costly),
    };
    Some(Form::cheap(cheap))
}

/// Returns the forms whose result is a string.
fn building(name: &str, args: &[TypeId]) -> Option<Compute> {
    use TypeId as T;
    let compute: Compute = match (name, args) {
        ("text", [T::BPCHAR]) => |args| sliced(args, |text, _| Some(unpadded(text))),
        ("btrim", [T::TEXT]) => |args| sliced(args, |text, _| Some(text.trim_matches(' '))),
        ("ltrim", [T::TEXT]) => |args| sliced(args, |text, _| Some(text.trim_start_matches(' '))),
        ("rtrim", [T::TEXT]) => |args| sliced(args, |text, _| Some(text.trim_end_matches(' '))),
        ("left", [T::TEXT, T::INT4]) => |args| {
            let count = args.integers(1)?;
            sliced(args, |text, row| Some(strings::left(text, count.get(row) as i32)))
        },
        ("right", [T::TEXT, T::INT4]) => |args| {
            let count = args.integers(1)?;
            sliced(args, |text, row| Some(strings::right(text, count.get(row) as i32)))
        },
        ("substr" | "substring", [T::TEXT, T::INT4] | [T::TEXT, T::INT4, T::INT4]) => |args| {
            let start = args.integers(1)?;
            let length = if args.columns.len() > 2 { Some(args.integers(2)?) } else { None };
            let length = |row| length.as_ref().map(|length| length.get(row) as i32);
            let is_ascii = args.texts(0)?.is_ascii();
            sliced(args, |text, row| match (start.get(row) as i32, length(row)) {
                (start @ 1.., Some(length @ 0..)) if is_ascii => {
                    let start = text.len().min(start as usize - 1);
                    text.get(start..text.len().min(start + length as usize))
                }
                (start, length) => strings::substring(text, start, length).ok(),
            })
        },
        ("split_part", [T::TEXT, T::TEXT, T::INT4]) => |args| {
            let (delimiter, field) = (args.texts(1)?, args.integers(2)?);
            sliced(args, |text, row| strings::split_part(text, delimiter.get(row), field.get(row) as i32).ok())
        },
        ("lower", [T::TEXT]) => |args| in_case(args, str::make_ascii_lowercase, strings::lower_by_ctype),
        ("upper", [T::TEXT]) => |args| in_case(args, str::make_ascii_uppercase, strings::upper_by_ctype),
        ("||", [T::TEXT, T::TEXT]) => |args| {
            let more = args.texts(1)?;
            written(args, |text, row, out| {
                let parts = [text, more.get(row)];
                let bytes = parts[0].len() + parts[1].len();
                if bytes > out.capacity() {
                    // The column gets a copy of the buffer.
                    guard::reserve(2 * bytes);
                    out.reserve(bytes);
                }
                out.extend(parts);
            })
        },
        ("replace", [T::TEXT, T::TEXT, T::TEXT]) => |args| {
            let (from, to) = (args.constant_text(1).filter(|from| !from.is_empty())?, args.texts(2)?);
            written(args, |text, row, out| {
                let mut pieces = text.split(from);
                out.extend(pieces.next());
                pieces.for_each(|piece| {
                    guard::push_str(out, to.get(row));
                    out.push_str(piece);
                });
            })
        },
        _ => return None,
    };
    Some(compute)
}

/// Returns the forms that search a string.
fn searching(name: &str, args: &[TypeId]) -> Option<Compute> {
    let [TypeId::TEXT | TypeId::BPCHAR | TypeId::NAME, TypeId::TEXT] = args else { return None };
    let compute: Compute = match name {
        "strpos" | "position" => |args| {
            let (text, needle) = (args.texts(0)?, args.texts(1)?);
            args.to_integers(|row| Some(strings::position(text.get(row), needle.get(row)).into()))
        },
        "~~" => |args| like(args, true),
        "!~~" => |args| like(args, false),
        "~~*" => |args| ilike(args, true),
        "!~~*" => |args| ilike(args, false),
        "~" | "regexp_like" => |args| regex(args, false, true),
        "!~" => |args| regex(args, false, false),
        "~*" => |args| regex(args, true, true),
        "!~*" => |args| regex(args, true, false),
        _ => return None,
    };
    Some(compute)
}

/// A string argument.
pub(super) enum Texts<'a> {
    One(&'a str),
    Many(&'a StringViewArray),
}

impl<'a> Texts<'a> {
    #[inline]
    pub(super) fn get(&self, row: usize) -> &'a str {
        match *self {
            Self::One(text) => text,
            Self::Many(texts) => texts.value(row),
        }
    }

    /// Returns whether all strings are known to be ASCII. Buffers that the batch uses only a little of are not examined.
    fn is_ascii(&self) -> bool {
        /// The high bits of the bytes that a view holds inline.
        const HIGH_BITS: u128 = 0x8080_8080_8080_8080_8080_8080 << 32;
        let Self::Many(texts) = self else { return false };
        let (mut used, mut inline) = (0, 0);
        for view in texts.views() {
            used += *view as u32 as usize;
            inline |= if *view as u32 <= MAX_INLINE_VIEW_LEN { *view } else { 0 };
        }
        let buffers = texts.data_buffers();
        inline & HIGH_BITS == 0
            && buffers.iter().map(|buffer| buffer.len()).sum::<usize>() <= 4 * used
            && buffers.iter().all(|buffer| buffer.is_ascii())
    }
}

impl Args<'_> {
    pub(super) fn texts(&self, at: usize) -> Option<Texts<'_>> {
        match &self.columns[at] {
            Column::Same(Datum::Text(text)) => Some(Texts::One(text)),
            Column::Array(array) => array.as_string_view_opt().map(Texts::Many),
            _ => None,
        }
    }

    /// Builds a string result. `append` must append one value for each wanted row.
    #[inline]
    pub(super) fn to_strings(
        &self,
        mut append: impl FnMut(usize, &mut StringViewBuilder) -> Option<()>,
    ) -> Option<Column> {
        let mut out = StringViewBuilder::with_capacity(self.rows);
        for row in 0..self.rows {
            match self.is_wanted(row) {
                true => append(row, &mut out)?,
                false => out.append_null(),
            }
        }
        Some(Column::Array(Arc::new(out.finish())))
    }

    /// Like [`Self::to_strings`], but `append` also gets the first argument.
    #[inline]
    pub(super) fn to_texts(
        &self,
        mut append: impl FnMut(&str, usize, &mut StringViewBuilder) -> Option<()>,
    ) -> Option<Column> {
        let text = self.texts(0)?;
        self.to_strings(|row, out| append(text.get(row), row, out))
    }
}

fn measured(args: &Args<'_>, measure: impl Fn(&str) -> i32) -> Option<Column> {
    let text = args.texts(0)?;
    args.to_integers(|row| Some(measure(text.get(row)).into()))
}

/// Computes a function that returns a part of its first argument.
fn sliced(args: &Args<'_>, part: impl Fn(&str, usize) -> Option<&str>) -> Option<Column> {
    args.to_texts(|text, row, out| part(text, row).map(|part| out.append_value(part)))
}

/// Computes a function that writes its result into an empty buffer.
fn written(args: &Args<'_>, write: impl Fn(&str, usize, &mut String)) -> Option<Column> {
    let mut buffer = String::new();
    args.to_texts(|text, row, out| {
        // The results may be much larger than the arguments.
        args.run.check_cancel().ok()?;
        buffer.clear();
        write(text, row, &mut buffer);
        guard::reserve(buffer.len());
        out.try_append_value(&buffer).ok()
    })
}

fn in_case(args: &Args<'_>, ascii: fn(&mut str), any: fn(&EvalContext<'_>, &str) -> String) -> Option<Column> {
    written(args, |text, _, out| match text.is_ascii() {
        true => {
            out.push_str(text);
            ascii(out);
        }
        false => *out = any(&args.context, text),
    })
}

fn like(args: &Args<'_>, wanted: bool) -> Option<Column> {
    let (text, pattern) = (args.texts(0)?, args.texts(1)?);
    args.to_booleans(|row| {
        args.run.check_cancel().ok()?;
        Some(strings::like(text.get(row), pattern.get(row)).ok()? == wanted)
    })
}

/// Computes ILIKE with a constant pattern. The batch is lowered as one string, and only rows in which the pattern's
/// longest literal starts are matched.
fn ilike(args: &Args<'_>, wanted: bool) -> Option<Column> {
    let (pattern, _) = lowered(args, [args.constant_text(1)?].into_iter());
    let text = args.texts(0)?;
    let (all, ends) = lowered(args, (0..args.rows).map(|row| if args.is_wanted(row) { text.get(row) } else { "" }));
    let literal = pattern.split(['%', '_']).max_by_key(|part| part.len()).filter(|_| !pattern.contains('\\'));
    let literal = literal.unwrap_or_default();
    let (finder, is_search) = (memchr::memmem::Finder::new(literal), pattern == format!("%{literal}%"));
    let mut found = finder.find(all.as_bytes());
    args.to_booleans(|row| {
        let (start, end) = (row.checked_sub(1).map_or(0, |before| ends[before]), ends[row]);
        if found.is_some_and(|at| at < start) {
            found = finder.find(&all.as_bytes()[start..]).map(|at| start + at);
        }
        let has_literal = found.is_some_and(|at| at + literal.len() <= end);
        if is_search || !has_literal {
            return Some(has_literal == wanted);
        }
        args.run.check_cancel().ok()?;
        Some(strings::like(&all[start..end], &pattern).ok()? == wanted)
    })
}

/// Concatenates strings in lower case, and returns the end of each.
fn lowered<'a>(args: &Args<'_>, texts: impl Iterator<Item = &'a str> + Clone) -> (String, Vec<usize>) {
    let bytes = texts.clone().map(str::len).sum();
    guard::reserve(bytes);
    let mut all = String::with_capacity(bytes);
    let append = |all: &mut String, text: &str| {
        all.push_str(text);
        all.len()
    };
    let mut ends: Vec<usize> = texts.clone().map(|text| append(&mut all, text)).collect();
    if !(args.context.settings.ascii_ctype || all.is_ascii()) {
        all.clear();
        let lower = |text: &str| match text.is_ascii() {
            true => append(&mut all, text),
            false => append(&mut all, &strings::lower_by_ctype(&args.context, text)),
        };
        ends = texts.map(lower).collect();
    }
    all.make_ascii_lowercase();
    (all, ends)
}

/// Matches a constant regular expression.
fn regex(args: &Args<'_>, ignore_case: bool, wanted: bool) -> Option<Column> {
    let text = args.texts(0)?;
    let matches = strings::regex_matcher(&args.context, args.constant_text(1)?, ignore_case).ok()?;
    args.to_booleans(|row| {
        args.run.check_cancel().ok()?;
        Some(matches(text.get(row)).ok()? == wanted)
    })
}
