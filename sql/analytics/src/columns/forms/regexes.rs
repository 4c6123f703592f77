//! Forms of the regular expression functions, for a constant pattern and constant flags.

use std::sync::Arc;

use cairn_sql_types::functions::strings::PreparedRegex;
use cairn_sql_types::{Datum, SqlError, TypeId};

use super::{Args, Column, Compute};

pub(super) fn of(name: &str, args: &[TypeId]) -> Option<Compute> {
    if args.iter().any(|ty| *ty != TypeId::TEXT) {
        return None;
    }
    let compute: Compute = match (name, args.len()) {
        ("regexp_replace", 3 | 4) => replaced,
        ("substring", 2) => |args| part(args, PreparedRegex::substring),
        ("regexp_substr", 2) => |args| part(args, PreparedRegex::first),
        ("regexp_like", 3) => |args| each_text(args, |regex, text| regex.is_match(text).map(Datum::Bool)),
        ("regexp_count", 2) => |args| each_text(args, |regex, text| Ok(Datum::Int4(regex.count(text)? as i32))),
        ("regexp_match", 2 | 3) => |args| {
            each_text(args, |regex, text| {
                Ok(regex.groups(text)?.map_or(Datum::Null, |all| Datum::Array(Arc::new(all))))
            })
        },
        _ => return None,
    };
    Some(compute)
}

/// Compiles the second argument. The call may have flags at position `flags`.
fn prepared(args: &Args<'_>, flags: usize) -> Option<PreparedRegex> {
    let flags = if flags < args.columns.len() { args.constant_text(flags)? } else { "" };
    PreparedRegex::new(&args.context, args.constant_text(1)?, flags).ok()
}

fn replaced(args: &Args<'_>) -> Option<Column> {
    let (regex, with, mut buffer) = (prepared(args, 3)?, args.texts(2)?, String::new());
    args.to_texts(|text, row, out| {
        args.run.check_cancel().ok()?;
        buffer.clear();
        regex.replace(text, with.get(row), &mut buffer).ok()?;
        out.try_append_value(&buffer).ok()
    })
}

type FindPart = for<'a> fn(&PreparedRegex, &'a str) -> Result<Option<&'a str>, SqlError>;

fn part(args: &Args<'_>, find: FindPart) -> Option<Column> {
    let regex = prepared(args, 2)?;
    args.to_texts(|text, _, out| {
        args.run.check_cancel().ok()?;
        find(&regex, text).ok().map(|part| out.append_option(part))
    })
}

fn each_text(args: &Args<'_>, compute: fn(&PreparedRegex, &str) -> Result<Datum, SqlError>) -> Option<Column> {
    let (regex, text) = (prepared(args, 2).filter(|regex| !regex.is_global())?, args.texts(0)?);
    args.to_datums(|row| {
        args.run.check_cancel().ok()?;
        compute(&regex, text.get(row)).ok()
    })
}
