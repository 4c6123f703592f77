//! Named arguments of built-in functions. A call such as `f(a => 1)` is rewritten in positional notation.

use cairn_sql_types::functions::{self, Missing, Parameters};
use cairn_sql_types::{SqlError, SqlState};

use super::bind_expr;
use crate::bind::{Binder, error_at, type_name};
use cairn_sql_parser::ast::{Argument, Call, Expr, ExprKind};
use cairn_sql_parser::lexer::token::Pos;

/// Returns the call in positional notation. Raises 42883 if no overload has these parameters.
pub(super) fn to_positional_call(binder: &mut Binder<'_>, call: &Call, name: &str, pos: Pos) -> Result<Call, SqlError> {
    let mut names: Vec<&str> = Vec::new();
    for arg in &call.args {
        match &arg.name {
            Some(found) if names.contains(&&*found.text) => {
                let message = format!("argument name \"{}\" used more than once", found.text);
                return Err(error_at(SqlState::SYNTAX_ERROR, message, found.pos));
            }
            Some(found) => names.push(&found.text),
            None if names.is_empty() => {}
            None => {
                let message = "positional argument cannot follow named argument";
                return Err(error_at(SqlState::SYNTAX_ERROR, message, arg.value.pos));
            }
        }
    }
    let known = functions::by_name(name).iter().filter_map(|function| functions::parameters(function.oid));
    // Prefer the overload with the fewest parameters, which needs the fewest defaults.
    let best = known.filter_map(|parameters| arrange_arguments(call, parameters, pos)).min_by_key(Vec::len);
    match best {
        Some(args) => Ok(Call { args, ..call.clone() }),
        None => Err(no_such_call(binder, call, name, pos)?),
    }
}

/// Returns an error such as `function make_interval(day => integer) does not exist`.
fn no_such_call(binder: &mut Binder<'_>, call: &Call, name: &str, pos: Pos) -> Result<SqlError, SqlError> {
    let mut shown = Vec::with_capacity(call.args.len());
    for arg in &call.args {
        let ty = type_name(bind_expr(binder, &arg.value)?.ty());
        shown.push(match &arg.name {
            Some(name) => format!("{} => {ty}", name.text),
            None => ty,
        });
    }
    let message = format!("function {name}({}) does not exist", shown.join(", "));
    let hint = "No function matches the given name and argument types. You might need to add explicit type casts.";
    Ok(error_at(SqlState::UNDEFINED_FUNCTION, message, pos).hint(hint))
}

/// Returns the arguments in parameter order, with defaults filled in, or `None` if they do not match.
fn arrange_arguments(call: &Call, parameters: Parameters, pos: Pos) -> Option<Vec<Argument>> {
    let mut places: Vec<Option<Expr>> = vec![None; parameters.names.len()];
    for (at, arg) in call.args.iter().enumerate() {
        let at = match &arg.name {
            None => at,
            Some(name) => parameters.names.iter().position(|known| **known == *name.text)?,
        };
        let place = places.get_mut(at)?;
        if place.replace(arg.value.clone()).is_some() {
            return None;
        }
    }
    let filled = places.into_iter().enumerate().map(|(at, place)| {
        let value = match place {
            Some(value) => value,
            None => Expr { kind: default_literal(parameters.default(at)?), pos },
        };
        Some(Argument { name: None, value })
    });
    filled.collect()
}

fn default_literal(missing: Missing) -> ExprKind {
    match missing {
        Missing::Integer(digits) => ExprKind::Integer(digits.into()),
        Missing::Bool(value) => ExprKind::Bool(value),
        Missing::Text(text) => ExprKind::Text(text.into()),
    }
}
