//! CREATE FUNCTION and ALTER FUNCTION.

use cairn_sql_types::{SqlError, SqlState};

use super::expr::expr;
use super::object::argument_types;
use super::types::type_name;
use super::{Parsed, Parser};
use crate::ast::ddl::Ddl;
use crate::ast::routine::{AlterRoutine, CreateRoutine, Mode, RoutineOptions, RoutineParameter};
use crate::lexer::token::TokenKind;

/// `FUNCTION ...`, after `CREATE [OR REPLACE]`.
pub(super) fn create_function(p: &mut Parser<'_>, or_replace: bool) -> Parsed<Ddl> {
    p.expect_word("function")?;
    let name = p.object_name()?;
    let parameters = routine_parameters(p)?;
    let mut routine = CreateRoutine { or_replace, name, parameters, ..CreateRoutine::default() };
    if p.eat_word("returns") {
        if p.eat_word("table") {
            let columns = p.parenthesized(|p| {
                let name = Some(p.function_or_type_name()?);
                Ok(RoutineParameter { name, ty: type_name(p)?, mode: Mode::Table, default: None })
            })?;
            routine.parameters.extend(columns);
            routine.set = true;
        } else {
            routine.set = p.eat_word("setof");
            routine.returns = Some(type_name(p)?);
        }
    }
    let mut seen: Vec<&'static str> = Vec::new();
    while !p.at_end() && !p.is(';') {
        let pos = p.pos();
        let what = routine_clause(p, &mut routine)?;
        if seen.contains(&what) {
            let message = "conflicting or redundant options";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(pos + 1));
        }
        seen.push(what);
    }
    Ok(Ddl::CreateRoutine(Box::new(routine)))
}

fn routine_clause(p: &mut Parser<'_>, routine: &mut CreateRoutine) -> Parsed<&'static str> {
    let pos = p.pos();
    if p.eat_word("language") {
        routine.language = Some(match p.kind().clone() {
            TokenKind::Word(name) | TokenKind::Quoted(name) | TokenKind::Text(name) => name,
            _ => return Err(p.unexpected()),
        });
        p.skip(1);
        return Ok("language");
    }
    if p.eat_word("as") {
        let TokenKind::Text(body) = p.kind().clone() else { return Err(p.unexpected()) };
        p.skip(1);
        if p.eat(',') {
            return p.unsupported("a function in a shared library", pos);
        }
        routine.body = Some(body);
        return Ok("as");
    }
    if p.is_word("return") || p.is_word("begin") {
        return p.unsupported("an unquoted function body", pos);
    }
    for word in ["window", "support", "transform", "set"] {
        if p.is_word(word) {
            return p.unsupported(&format!("{} in CREATE FUNCTION", word.to_uppercase()), pos);
        }
    }
    routine_option(p, &mut routine.options)?.ok_or_else(|| p.unexpected())
}

/// Parses one option that CREATE and ALTER FUNCTION share. Returns a key for detecting repeated options.
fn routine_option(p: &mut Parser<'_>, options: &mut RoutineOptions) -> Parsed<Option<&'static str>> {
    for (word, letter) in [("immutable", 'i'), ("stable", 's'), ("volatile", 'v')] {
        if p.eat_word(word) {
            options.volatility = Some(letter);
            return Ok(Some("volatility"));
        }
    }
    if p.eat_word("strict") || p.eat_words(&["returns", "null", "on", "null", "input"]) {
        options.strict = Some(true);
        return Ok(Some("strict"));
    }
    if p.eat_words(&["called", "on", "null", "input"]) {
        options.strict = Some(false);
        return Ok(Some("strict"));
    }
    let not = p.eat_words(&["not", "leakproof"]);
    if not || p.eat_word("leakproof") {
        options.leakproof = Some(!not);
        return Ok(Some("leakproof"));
    }
    p.eat_word("external");
    if p.eat_word("security") {
        options.definer = Some(p.eat_word("definer"));
        if options.definer == Some(false) {
            p.expect_word("invoker")?;
        }
        return Ok(Some("security"));
    }
    if p.eat_word("parallel") {
        let kinds = [("safe", 's'), ("restricted", 'r'), ("unsafe", 'u')];
        let Some((_, letter)) = kinds.into_iter().find(|(word, _)| p.eat_word(word)) else {
            let message = "parameter \"parallel\" must be SAFE, RESTRICTED, or UNSAFE";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        };
        options.parallel = Some(letter);
        return Ok(Some("parallel"));
    }
    for word in ["cost", "rows"] {
        if p.eat_word(word) {
            let (TokenKind::Integer(number) | TokenKind::Decimal(number)) = p.kind().clone() else {
                return Err(p.unexpected());
            };
            p.skip(1);
            let place = if word == "cost" { &mut options.cost } else { &mut options.rows };
            *place = Some(number);
            return Ok(Some(word));
        }
    }
    Ok(None)
}

fn routine_parameters(p: &mut Parser<'_>) -> Parsed<Vec<RoutineParameter>> {
    p.expect('(')?;
    if p.eat(')') {
        return Ok(Vec::new());
    }
    let parameters = p.list(routine_parameter)?;
    p.expect(')')?;
    Ok(parameters)
}

fn routine_parameter(p: &mut Parser<'_>) -> Parsed<RoutineParameter> {
    let pos = p.pos();
    let mut mode = parameter_mode(p);
    if p.is_word("variadic") {
        return p.unsupported("VARIADIC in CREATE FUNCTION", pos);
    }
    // The parameter is `name type` or only `type`. The first word is a name unless the next token ends the parameter or
    // continues a type.
    let ends = |p: &Parser<'_>, at: usize| {
        p.is_ahead(at, ',')
            || p.is_ahead(at, ')')
            || p.is_ahead(at, '(')
            || p.is_ahead(at, '[')
            || p.is_ahead(at, '.')
            || matches!(&p.ahead(at).kind, TokenKind::Operator(sign) if &**sign == "=")
            || matches!(p.word_ahead(at), Some("default" | "precision" | "varying" | "with" | "without"))
    };
    let name = if ends(p, 1) { None } else { Some(p.function_or_type_name()?) };
    if mode.is_none() && name.is_some() {
        mode = parameter_mode(p);
    }
    let ty = type_name(p)?;
    let has_default = p.eat_word("default") || p.eat_operator("=");
    let default = if has_default {
        let start = p.pos();
        expr(p)?;
        Some((start, p.previous_end()))
    } else {
        None
    };
    Ok(RoutineParameter { name, ty, mode: mode.unwrap_or(Mode::In), default })
}

fn parameter_mode(p: &mut Parser<'_>) -> Option<Mode> {
    if p.eat_word("inout") {
        return Some(Mode::InOut);
    }
    if p.eat_word("out") {
        return Some(Mode::Out);
    }
    if p.is_word("in") {
        p.skip(1);
        return Some(if p.eat_word("out") { Mode::InOut } else { Mode::In });
    }
    None
}

/// `{ FUNCTION | ROUTINE } ...`, after ALTER.
pub(super) fn alter_function(p: &mut Parser<'_>) -> Parsed<Ddl> {
    let kind = if p.eat_word("routine") { "routine" } else { "function" };
    if kind == "function" {
        p.expect_word("function")?;
    }
    let name = p.object_name()?;
    let args = if p.is('(') { Some(argument_types(p)?) } else { None };
    let pos = p.pos();
    let action = if p.eat_words(&["rename", "to"]) {
        AlterRoutine::Rename(p.name()?)
    } else if p.eat_words(&["owner", "to"]) {
        AlterRoutine::Owner(p.label()?)
    } else if p.eat_words(&["set", "schema"]) {
        AlterRoutine::Schema(p.name()?)
    } else {
        let mut options = RoutineOptions::default();
        while routine_option(p, &mut options)?.is_some() {}
        p.eat_word("restrict");
        if !p.at_end() && !p.is(';') {
            return p.unsupported("this form of ALTER FUNCTION", pos);
        }
        AlterRoutine::Options(options)
    };
    Ok(Ddl::AlterRoutine { kind, name, args, action })
}
