//! Forms of JSON extraction and containment. They call the kernels' own code on borrowed text.

use cairn_sql_types::functions::json::{self, Contained};
use cairn_sql_types::{Array, Datum, SqlError, TypeId};

use super::{Args, Column, Compute};

pub(super) fn of(name: &str, args: &[TypeId]) -> Option<Compute> {
    let [TypeId::JSON | TypeId::JSONB, ..] = args else { return None };
    let compute: Compute = match name {
        "json_object_field" | "json_object_field_text" => |args| by_key(args, json::member),
        "jsonb_object_field" | "jsonb_object_field_text" => |args| by_key(args, json::jsonb_member),
        "json_array_element" | "json_array_element_text" => |args| by_position(args, json::element),
        "jsonb_array_element" | "jsonb_array_element_text" => |args| by_position(args, json::jsonb_element),
        "json_extract_path" | "json_extract_path_text" | "jsonb_extract_path" | "jsonb_extract_path_text" => |args| {
            let path = constant_array(args)?;
            extracted(args, |text, _| json::follow(text, path))
        },
        "json_typeof" | "jsonb_typeof" => {
            |args| args.to_texts(|text, _, out| out.try_append_value(json::kind(text)).ok())
        }
        "json_array_length" | "jsonb_array_length" => |args| {
            let text = args.texts(0)?;
            args.to_integers(|row| json::length(text.get(row)).ok().map(i64::from))
        },
        "jsonb_contains" => |args| contains(args, 0, 1),
        "jsonb_contained" => |args| contains(args, 1, 0),
        "jsonb_exists" => |args| {
            let (text, key) = (args.texts(0)?, args.texts(1)?);
            args.to_booleans(|row| json::exists(text.get(row), key.get(row)).ok())
        },
        "jsonb_exists_any" => |args| has_keys(args, false),
        "jsonb_exists_all" => |args| has_keys(args, true),
        _ => return None,
    };
    Some(compute)
}

/// The text of a part of a JSON value, if the part exists.
type Part<'a> = Result<Option<&'a str>, SqlError>;

fn constant_array<'a>(args: &'a Args<'_>) -> Option<&'a Array> {
    match (args.constant(1)?, args.columns.len()) {
        (Datum::Array(array), 2) => Some(array),
        _ => None,
    }
}

/// Returns a part of the first argument: as text if that is the result type, and otherwise as JSON.
fn extracted(args: &Args<'_>, part: impl Fn(&str, usize) -> Part<'_>) -> Option<Column> {
    args.to_texts(|text, row, out| {
        let text = if args.types[0] == TypeId::JSON { json::readable(text).ok()? } else { text };
        match part(text, row).ok()? {
            Some(part) if args.ty == TypeId::TEXT => out.append_option(json::as_text(part).ok()?),
            part => out.append_option(part),
        }
        Some(())
    })
}

fn by_key(args: &Args<'_>, member: for<'a> fn(&'a str, &str) -> Part<'a>) -> Option<Column> {
    let key = args.texts(1)?;
    extracted(args, |text, row| member(text, key.get(row)))
}

fn by_position(args: &Args<'_>, element: fn(&str, i32) -> Part<'_>) -> Option<Column> {
    let position = args.integers(1)?;
    extracted(args, |text, row| element(text, position.get(row) as i32))
}

/// Tests whether argument `whole` contains argument `part`. A constant part is parsed once.
fn contains(args: &Args<'_>, whole: usize, part: usize) -> Option<Column> {
    let constant = args.constant_text(part).map(Contained::new).transpose().ok()?;
    let (whole, part) = (args.texts(whole)?, args.texts(part)?);
    args.to_booleans(|row| {
        args.run.check_cancel().ok()?;
        match &constant {
            Some(part) => part.is_in(whole.get(row)).ok(),
            None => Contained::new(part.get(row)).ok()?.is_in(whole.get(row)).ok(),
        }
    })
}

fn has_keys(args: &Args<'_>, all: bool) -> Option<Column> {
    let (text, keys) = (args.texts(0)?, constant_array(args)?);
    args.to_booleans(|row| {
        args.run.check_cancel().ok()?;
        json::exist(text.get(row), keys, all).ok()
    })
}
