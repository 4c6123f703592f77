//! Type names. SQL-standard spellings are translated to their `pg_catalog` names.

use super::expr::expr;
use super::{Parsed, Parser};
use crate::ast::{Expr, ExprKind, Name, ObjectName, TypeName};
use crate::lexer::token::{Pos, TokenKind};

/// PostgreSQL's bits for interval fields in the range mask of a typmod.
mod field {
    pub(super) const MONTH: i32 = 1 << 1;
    pub(super) const YEAR: i32 = 1 << 2;
    pub(super) const DAY: i32 = 1 << 3;
    pub(super) const HOUR: i32 = 1 << 10;
    pub(super) const MINUTE: i32 = 1 << 11;
    pub(super) const SECOND: i32 = 1 << 12;
}

/// Parses a type name with optional SETOF and array dimensions.
pub(super) fn type_name(p: &mut Parser<'_>) -> Parsed<TypeName> {
    let setof = p.eat_word("setof");
    let mut ty = simple_type(p)?;
    ty.setof = setof;
    if ty.system && ty.name.last() == "interval" && ty.modifiers.is_empty() {
        interval_fields(p, &mut ty)?;
    }
    if p.eat_word("array") {
        ty.dimensions = 1;
        if p.eat('[') {
            p.signed_integer()?;
            p.expect(']')?;
        }
    }
    while p.is('[') && (p.is_ahead(1, ']') || p.is_ahead(2, ']')) {
        p.skip(1);
        if !p.is(']') {
            p.signed_integer()?;
        }
        p.expect(']')?;
        ty.dimensions += 1;
    }
    Ok(ty)
}

/// Parses a type name without array dimensions.
pub(super) fn simple_type(p: &mut Parser<'_>) -> Parsed<TypeName> {
    let pos = p.pos();
    if let TokenKind::Word(word) = p.kind().clone()
        && !p.is_ahead(1, '.')
        && let Some(ty) = sql_type(p, &word, pos)?
    {
        return Ok(ty);
    }
    let first = p.function_or_type_name()?;
    let name = p.object_name_from(first)?;
    let modifiers = type_modifiers(p)?;
    Ok(TypeName { name, system: false, modifiers, interval_fields: None, dimensions: 0, setof: false, pos })
}

fn type_modifiers(p: &mut Parser<'_>) -> Parsed<Vec<Expr>> {
    if p.is('(') { p.parenthesized(expr) } else { Ok(Vec::new()) }
}

/// Parses a type that has special syntax in the SQL standard. Returns `None` for any other type.
fn sql_type(p: &mut Parser<'_>, word: &str, pos: Pos) -> Parsed<Option<TypeName>> {
    let mut modifiers = Vec::new();
    let name = match word {
        "int" | "integer" => one_word_type(p, "int4"),
        "smallint" => one_word_type(p, "int2"),
        "bigint" => one_word_type(p, "int8"),
        "real" => one_word_type(p, "float4"),
        "boolean" => one_word_type(p, "bool"),
        "double" if p.word_ahead(1) == Some("precision") => {
            p.skip(2);
            "float8"
        }
        "float" => {
            p.skip(1);
            float_name(p)?
        }
        "decimal" | "dec" | "numeric" => {
            p.skip(1);
            modifiers = type_modifiers(p)?;
            "numeric"
        }
        "character" | "char" | "national" | "nchar" => {
            let (name, found) = character_type(p, word)?;
            modifiers = found;
            name
        }
        "varchar" => {
            p.skip(1);
            modifiers = type_modifiers(p)?;
            "varchar"
        }
        "bit" => {
            p.skip(1);
            let varying = p.eat_word("varying");
            modifiers = type_modifiers(p)?;
            if !varying && modifiers.is_empty() {
                modifiers.push(Expr { kind: ExprKind::Integer("1".into()), pos });
            }
            if varying { "varbit" } else { "bit" }
        }
        "time" | "timestamp" => {
            p.skip(1);
            modifiers = type_modifiers(p)?;
            datetime_type(p, word)?
        }
        "interval" => {
            p.skip(1);
            modifiers = type_modifiers(p)?;
            "interval"
        }
        _ => return Ok(None),
    };
    let name = ObjectName::of(vec![Name { text: name.into(), pos }]);
    Ok(Some(TypeName { name, system: true, modifiers, interval_fields: None, dimensions: 0, setof: false, pos }))
}

fn one_word_type(p: &mut Parser<'_>, name: &'static str) -> &'static str {
    p.skip(1);
    name
}

/// Parses the optional precision of `float(p)`, in bits, and returns the resulting type.
fn float_name(p: &mut Parser<'_>) -> Parsed<&'static str> {
    if !p.eat('(') {
        return Ok("float8");
    }
    let pos = p.pos();
    let digits = p.signed_integer()?;
    p.expect(')')?;
    let refuse = |message: &str| {
        let state = cairn_sql_types::SqlState::INVALID_PARAMETER_VALUE;
        Err(cairn_sql_types::SqlError::new(state, message).at(pos + 1))
    };
    match digits {
        i64::MIN..=0 => refuse("precision for type float must be at least 1 bit"),
        1..=24 => Ok("float4"),
        25..=53 => Ok("float8"),
        _ => refuse("precision for type float must be less than 54 bits"),
    }
}

/// `CHARACTER [VARYING] [(n)]`. Without a length, `char` means `char(1)`.
fn character_type(p: &mut Parser<'_>, word: &str) -> Parsed<(&'static str, Vec<Expr>)> {
    let pos = p.pos();
    p.skip(1);
    if word == "national" && !(p.eat_word("character") || p.eat_word("char")) {
        return Err(p.unexpected());
    }
    let varying = p.eat_word("varying");
    let modifiers = type_modifiers(p)?;
    if varying {
        return Ok(("varchar", modifiers));
    }
    let one = Expr { kind: ExprKind::Integer("1".into()), pos };
    Ok(("bpchar", if modifiers.is_empty() { vec![one] } else { modifiers }))
}

/// Parses an optional `{ WITH | WITHOUT } TIME ZONE` and returns the resulting type.
fn datetime_type(p: &mut Parser<'_>, word: &str) -> Parsed<&'static str> {
    let with = p.eat_words(&["with", "time", "zone"]);
    if !with {
        p.eat_words(&["without", "time", "zone"]);
    }
    Ok(match (word, with) {
        ("time", false) => "time",
        ("time", true) => "timetz",
        (_, false) => "timestamp",
        _ => "timestamptz",
    })
}

/// Parses the optional fields of an interval, such as `YEAR TO MONTH`.
pub(super) fn interval_fields(p: &mut Parser<'_>, ty: &mut TypeName) -> Parsed<()> {
    use field::{DAY, HOUR, MINUTE, MONTH, SECOND, YEAR};
    let order =
        [("year", YEAR), ("month", MONTH), ("day", DAY), ("hour", HOUR), ("minute", MINUTE), ("second", SECOND)];
    let position = |word: Option<&str>| order.iter().position(|(name, _)| Some(*name) == word);
    let Some(from) = position(p.word_ahead(0)) else { return Ok(()) };
    p.skip(1);
    let mut to = from;
    if p.is_word("to") {
        p.skip(1);
        to = position(p.word_ahead(0)).filter(|to| *to > from).ok_or_else(|| p.unexpected())?;
        if from == 0 && to != 1 || from == 1 {
            return Err(p.unexpected());
        }
        p.skip(1);
    }
    ty.interval_fields = Some(order[from..=to].iter().map(|(_, bit)| bit).sum());
    if to == 5 && p.is('(') {
        ty.modifiers = type_modifiers(p)?;
    }
    Ok(())
}
