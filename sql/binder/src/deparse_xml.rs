//! Prints the calls that the parser makes of SQL/XML expressions in their standard syntax, which PostgreSQL also reads.

use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::{Datum, SqlError};

use crate::tree::Expr;

/// Returns the operand if `expr` is the call that implements IS DOCUMENT.
pub(crate) fn document_operand(expr: &Expr) -> Option<&Expr> {
    match expr {
        Expr::Call { function, args, .. } if function.name == "cairn_xml_is_document" => args.first(),
        _ => None,
    }
}

/// Prints a call as a SQL/XML expression, or returns `None` if it is not one. `print` prints an argument.
pub(crate) fn xml_expression(
    name: &str,
    args: &[Expr],
    print: &dyn Fn(&Expr) -> Result<String, SqlError>,
) -> Result<Option<String>, SqlError> {
    let args = match (name, args) {
        ("xmlconcat", [Expr::Array { elements, .. }]) => &elements[..],
        ("xmlelement" | "xmlforest" | "xmlparse" | "xmlpi" | "xmlroot" | "xmlserialize", _) => args,
        _ => return Ok(None),
    };
    let texts = args.iter().map(print).collect::<Result<Vec<_>, _>>()?;
    Ok(arguments(name, args, &texts).map(|inner| format!("{}({inner})", name.to_uppercase())))
}

/// Returns the text between the parentheses. `texts` has the printed form of each argument.
fn arguments(name: &str, args: &[Expr], texts: &[String]) -> Option<String> {
    let mode = |is_document: bool| if is_document { "DOCUMENT" } else { "CONTENT" };
    Some(match (name, args) {
        ("xmlconcat", _) => texts.join(", "),
        ("xmlforest", _) => named_values(args, texts)?,
        ("xmlelement", [element, count, ..]) => {
            let content = 2 + 2 * usize::try_from(integer(count)?).ok()?;
            let mut parts = vec![format!("NAME {}", identifier(element)?)];
            if content > 2 {
                parts.push(format!("XMLATTRIBUTES({})", named_values(args.get(2..content)?, &texts[2..])?));
            }
            parts.extend_from_slice(&texts[content..]);
            parts.join(", ")
        }
        ("xmlparse", [_, Expr::Const(Datum::Bool(is_document), _)]) => format!("{} {}", mode(*is_document), texts[0]),
        ("xmlpi", [target]) => format!("NAME {}", identifier(target)?),
        ("xmlpi", [target, _]) => format!("NAME {}, {}", identifier(target)?, texts[1]),
        ("xmlroot", [_, version, standalone]) => {
            let version = if matches!(version, Expr::Const(Datum::Null, _)) { "NO VALUE" } else { texts[1].as_str() };
            let standalone = match integer(standalone)? {
                -1 => ", STANDALONE NO VALUE",
                0 => ", STANDALONE NO",
                1 => ", STANDALONE YES",
                _ => "",
            };
            format!("{}, VERSION {version}{standalone}", texts[0])
        }
        ("xmlserialize", [_, Expr::Const(Datum::Bool(is_document), _), limit @ ..]) => {
            let ty = match limit {
                [] => "text".to_owned(),
                [Expr::Const(Datum::Text(ty), _), length] => {
                    let ty = if &**ty == "bpchar" { "character" } else { "character varying" };
                    format!("{ty}({})", integer(length)?)
                }
                _ => return None,
            };
            format!("{} {} AS {ty}", mode(*is_document), texts[0])
        }
        _ => return None,
    })
}

/// Prints alternating names and values as `value AS name, ...`.
fn named_values(args: &[Expr], texts: &[String]) -> Option<String> {
    let item = |at: usize| Some(format!("{} AS {}", texts.get(at + 1)?, identifier(&args[at])?));
    Some((0..args.len()).step_by(2).map(item).collect::<Option<Vec<_>>>()?.join(", "))
}

fn integer(expr: &Expr) -> Option<i32> {
    match expr {
        Expr::Const(Datum::Int4(value), _) => Some(*value),
        Expr::Call { function, args, .. } if function.name == "int4um" => integer(args.first()?)?.checked_neg(),
        _ => None,
    }
}

/// Maps a constant XML name back to its SQL identifier: `a_x0020_b` becomes `"a b"`.
fn identifier(name: &Expr) -> Option<String> {
    let Expr::Const(Datum::Text(name), _) = name else { return None };
    let (mut out, mut rest) = (String::new(), &**name);
    while let Some((before, escape)) = rest.split_once("_x") {
        let (code, after) = escape.split_once('_')?;
        out.push_str(before);
        out.push(char::from_u32(u32::from_str_radix(code, 16).ok()?)?);
        rest = after;
    }
    out.push_str(rest);
    Some(quote_ident(&out))
}
