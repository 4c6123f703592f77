//! The functions of the extension `ltree`.

use super::args::Bytes;
use crate::datum::{Array, Datum};
use crate::error::{SqlError, SqlState};
use crate::functions::args::{Answer, Arg};
use crate::functions::declare::{f, functions, raw};
use crate::kernel::{Body, EvalContext};
use crate::large;
use crate::packed::ltree::{LabelQuery, PathPattern, canonical, check_levels, labels};
use crate::packed::packed;
use crate::text_search::CheckInterrupt;
use crate::text_search::parser::Ctype;
use crate::ty::TypeId;

/// The text of an `ltree`, `lquery` or `ltxtquery`.
#[derive(Clone, Copy)]
struct Path<'a>(&'a str);

impl<'a> Arg<'a> for Path<'a> {
    fn get(datum: Option<&'a Datum>) -> Result<Self, SqlError> {
        std::str::from_utf8(Bytes::get(datum)?.0).map(Path).map_err(|_| SqlError::internal("invalid ltree value"))
    }
}

fn join<'a>(parts: impl Iterator<Item = &'a str>) -> Result<Datum, SqlError> {
    let parts: Vec<&str> = parts.collect();
    check_levels(parts.len(), "ltree levels")?;
    Ok(packed(TypeId::LTREE, parts.join(".").into_bytes()))
}

/// Concatenates `ltree` and `text` arguments.
fn concat(context: &EvalContext<'_>, args: &[Datum]) -> Result<Datum, SqlError> {
    let ctype = Ctype { ascii: context.settings.ascii_ctype };
    let mut all = Vec::new();
    for arg in args {
        all.extend(labels(match arg {
            Datum::Text(text) => canonical(TypeId::LTREE, text, ctype).map(|_| &**text)?,
            path => Path::get(Some(path))?.0,
        }));
    }
    join(all.into_iter())
}

fn depth(path: Path<'_>) -> i64 {
    labels(path.0).count() as i64
}

fn slice(path: Path<'_>, start: i64, end: i64) -> Result<Datum, SqlError> {
    if start < 0 || start >= depth(path) || start > end {
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "invalid positions"));
    }
    join(labels(path.0).take(end as usize).skip(start as usize))
}

/// A negative offset or length counts from the end of the path. An offset before the start wraps around once.
fn subpath(path: Path<'_>, offset: i32, length: Option<i32>) -> Result<Datum, SqlError> {
    let from_end = |offset: i64| if offset < 0 { depth(path) + offset } else { offset };
    let start = from_end(from_end(offset.into()));
    let end =
        length.map(i64::from).map_or(depth(path), |length| if length < 0 { from_end(length) } else { start + length });
    slice(path, start, end)
}

/// Returns the position of the first occurrence of `part` from an offset on, or -1.
fn position(path: Path<'_>, part: Path<'_>, offset: i32) -> i32 {
    let skipped = if offset < 0 { (depth(path) + i64::from(offset)).max(0) } else { offset.into() } as usize;
    let rest: String = labels(path.0).skip(skipped).flat_map(|label| [".", label]).chain(["."]).collect();
    rest.find(&format!(".{}.", part.0)).map_or(-1, |at| (skipped + rest[..at].matches('.').count()) as i32)
}

/// Returns the elements of an array argument, or else the argument itself.
fn elements(arg: &Datum) -> Result<&[Datum], SqlError> {
    let Datum::Array(array) = arg else { return Ok(std::slice::from_ref(arg)) };
    match &**array {
        Array { dimensions, .. } if dimensions.len() > 1 => {
            Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "array must be one-dimensional"))
        }
        Array { elements, .. } if elements.iter().any(Datum::is_null) => {
            Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "array must not contain nulls"))
        }
        Array { elements, .. } => Ok(elements),
    }
}

/// Returns the longest path that is a proper ancestor of all arguments.
fn common_ancestor(_: &EvalContext<'_>, args: &[Datum]) -> Result<Datum, SqlError> {
    let mut common: Option<Vec<&str>> = None;
    for path in if let [array] = args { elements(array)? } else { args } {
        let mut own: Vec<&str> = labels(Path::get(Some(path))?.0).collect();
        if own.pop().is_none() {
            return Ok(Datum::Null);
        }
        own.truncate(common.map_or(own.len(), |common| common.iter().zip(&own).take_while(|(a, b)| a == b).count()));
        common = Some(own);
    }
    common.map(|common| join(common.into_iter())).answer()
}

fn is_ancestor(ancestor: &str, path: &str) -> bool {
    ancestor.is_empty() || path.strip_prefix(ancestor).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

// What a path must be, relative to the other operand of an operator.
const ANCESTOR: u8 = 0;
const DESCENDANT: u8 = 1;
const PATH_MATCH: u8 = 2;
const LABEL_MATCH: u8 = 3;

/// Returns the first of the paths that passes the test against any of the operands.
fn first_passing<'a>(
    test: u8,
    (paths, operands): (&'a Datum, &Datum),
    ctype: Ctype,
    check: CheckInterrupt<'_>,
) -> Result<Option<&'a Datum>, SqlError> {
    let operands = elements(operands)?;
    for datum in elements(paths)? {
        for operand in operands {
            let (path, operand) = (Path::get(Some(datum))?.0, Path::get(Some(operand))?.0);
            let passes = match test {
                ANCESTOR => is_ancestor(path, operand),
                DESCENDANT => is_ancestor(operand, path),
                PATH_MATCH => PathPattern::stored(operand)?.matches(path, ctype, check)?,
                _ => LabelQuery::stored(operand)?.matches(path, ctype, check)?,
            };
            if passes {
                return Ok(Some(datum));
            }
        }
    }
    Ok(None)
}

/// Implements the operators. The paths are the argument at position `PATHS`, and either argument may be an array. The
/// result is the first passing path if `EXTRACTS` is set, and otherwise whether there is one.
fn operator<const TEST: u8, const PATHS: usize, const EXTRACTS: bool>(
    context: &EvalContext<'_>,
    args: &[Datum],
) -> Result<Datum, SqlError> {
    let operands = (<&Datum>::get(args.get(PATHS))?, <&Datum>::get(args.get(1 - PATHS))?);
    let check = &mut large::interrupt_check(context.host);
    let found = first_passing(TEST, operands, Ctype { ascii: context.settings.ascii_ctype }, check)?;
    if EXTRACTS { found.answer() } else { found.is_some().answer() }
}

const CONTAINS: Body = raw(operator::<ANCESTOR, 0, false>);
const CONTAINED: Body = raw(operator::<DESCENDANT, 0, false>);
const MATCHES_PATH: Body = raw(operator::<PATH_MATCH, 0, false>);
const PATH_MATCHES: Body = raw(operator::<PATH_MATCH, 1, false>);
const MATCHES_LABELS: Body = raw(operator::<LABEL_MATCH, 0, false>);
const LABELS_MATCH: Body = raw(operator::<LABEL_MATCH, 1, false>);

functions! {
    9270001 ltree_cmp(LTREE, LTREE) -> INT4 = f!(|a: Bytes, b: Bytes| a.cmp(&b) as i32);
    9270002 ltree_lt(LTREE, LTREE) -> BOOL = f!(|a: Bytes, b: Bytes| a < b);
    9270003 ltree_le(LTREE, LTREE) -> BOOL = f!(|a: Bytes, b: Bytes| a <= b);
    9270004 ltree_eq(LTREE, LTREE) -> BOOL = f!(|a: Bytes, b: Bytes| a == b);
    9270005 ltree_ge(LTREE, LTREE) -> BOOL = f!(|a: Bytes, b: Bytes| a >= b);
    9270006 ltree_gt(LTREE, LTREE) -> BOOL = f!(|a: Bytes, b: Bytes| a > b);
    9270007 ltree_ne(LTREE, LTREE) -> BOOL = f!(|a: Bytes, b: Bytes| a != b);
    9270008 subltree(LTREE, INT4, INT4) -> LTREE =
        f!(|a: Path, start: i32, end: i32| slice(a, start.into(), end.into()));
    9270009 subpath(LTREE, INT4, INT4) -> LTREE =
        f!(|a: Path, offset: i32, length: i32| subpath(a, offset, Some(length)));
    9270010 subpath(LTREE, INT4) -> LTREE = f!(|a: Path, offset: i32| subpath(a, offset, None));
    9270011 index(LTREE, LTREE) -> INT4 = f!(|a: Path, b: Path| position(a, b, 0));
    9270012 index(LTREE, LTREE, INT4) -> INT4 = f!(|a: Path, b: Path, offset: i32| position(a, b, offset));
    9270013 nlevel(LTREE) -> INT4 = f!(|a: Path| depth(a) as i32);
    9270014 ltree2text(LTREE) -> TEXT = f!(|a: Path| a.0);
    9270015 text2ltree(TEXT) -> LTREE = raw(concat);
    9270016 ltree_addltree(LTREE, LTREE) -> LTREE = raw(concat);
    9270017 ltree_addtext(LTREE, TEXT) -> LTREE = raw(concat);
    9270018 ltree_textadd(TEXT, LTREE) -> LTREE = raw(concat);
    9270019 lca(LTREE_ARRAY) -> LTREE = raw(common_ancestor);
    9270020 lca(LTREE, LTREE) -> LTREE = raw(common_ancestor);
    9270043 lca(LTREE, LTREE, LTREE) -> LTREE = raw(common_ancestor);
    9270044 lca(LTREE, LTREE, LTREE, LTREE) -> LTREE = raw(common_ancestor);
    9270045 lca(LTREE, LTREE, LTREE, LTREE, LTREE) -> LTREE = raw(common_ancestor);
    9270046 lca(LTREE, LTREE, LTREE, LTREE, LTREE, LTREE) -> LTREE = raw(common_ancestor);
    9270047 lca(LTREE, LTREE, LTREE, LTREE, LTREE, LTREE, LTREE) -> LTREE = raw(common_ancestor);
    9270048 lca(LTREE, LTREE, LTREE, LTREE, LTREE, LTREE, LTREE, LTREE) -> LTREE = raw(common_ancestor);
    9270021 ltree_isparent(LTREE, LTREE) -> BOOL = CONTAINS;
    9270022 ltree_risparent(LTREE, LTREE) -> BOOL = CONTAINED;
    9270023 ltq_regex(LTREE, LQUERY) -> BOOL = MATCHES_PATH;
    9270024 ltq_rregex(LQUERY, LTREE) -> BOOL = PATH_MATCHES;
    9270025 lt_q_regex(LTREE, LQUERY_ARRAY) -> BOOL = MATCHES_PATH;
    9270026 lt_q_rregex(LQUERY_ARRAY, LTREE) -> BOOL = PATH_MATCHES;
    9270027 ltxtq_exec(LTREE, LTXTQUERY) -> BOOL = MATCHES_LABELS;
    9270028 ltxtq_rexec(LTXTQUERY, LTREE) -> BOOL = LABELS_MATCH;
    9270029 _ltree_isparent(LTREE_ARRAY, LTREE) -> BOOL = CONTAINS;
    9270030 _ltree_r_isparent(LTREE, LTREE_ARRAY) -> BOOL = CONTAINED;
    9270031 _ltree_risparent(LTREE_ARRAY, LTREE) -> BOOL = CONTAINED;
    9270032 _ltree_r_risparent(LTREE, LTREE_ARRAY) -> BOOL = CONTAINS;
    9270033 _ltq_regex(LTREE_ARRAY, LQUERY) -> BOOL = MATCHES_PATH;
    9270034 _ltq_rregex(LQUERY, LTREE_ARRAY) -> BOOL = PATH_MATCHES;
    9270035 _lt_q_regex(LTREE_ARRAY, LQUERY_ARRAY) -> BOOL = MATCHES_PATH;
    9270036 _lt_q_rregex(LQUERY_ARRAY, LTREE_ARRAY) -> BOOL = PATH_MATCHES;
    9270037 _ltxtq_exec(LTREE_ARRAY, LTXTQUERY) -> BOOL = MATCHES_LABELS;
    9270038 _ltxtq_rexec(LTXTQUERY, LTREE_ARRAY) -> BOOL = LABELS_MATCH;
    9270039 _ltree_extract_isparent(LTREE_ARRAY, LTREE) -> LTREE = raw(operator::<ANCESTOR, 0, true>);
    9270040 _ltree_extract_risparent(LTREE_ARRAY, LTREE) -> LTREE = raw(operator::<DESCENDANT, 0, true>);
    9270041 _ltq_extract_regex(LTREE_ARRAY, LQUERY) -> LTREE = raw(operator::<PATH_MATCH, 0, true>);
    9270042 _ltxtq_extract_exec(LTREE_ARRAY, LTXTQUERY) -> LTREE = raw(operator::<LABEL_MATCH, 0, true>);
}
