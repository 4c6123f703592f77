//! EXPLAIN and its options.

use cairn_sql_types::{SqlError, SqlState};

use super::query::starts_query;
use super::statement::statement;
use super::{Parsed, Parser};
use crate::ast::ddl::Utility;
use crate::lexer::token::Pos;
use crate::utility::ExplainFormat;

/// All options of EXPLAIN. [`Utility::Explain`] has only the first four.
#[doc(hidden)]
#[derive(Debug)]
pub struct ExplainOptions {
    analyze: bool,
    verbose: bool,
    costs: bool,
    format: ExplainFormat,
    /// Whether each node shows its times.
    pub timing: bool,
    /// SUMMARY, if it is written.
    pub summary: Option<bool>,
    /// The options that are on and have no effect.
    pub ineffective: Vec<String>,
}

/// Parses the options in the text of an EXPLAIN statement.
#[doc(hidden)]
pub fn parse_explain_options(text: &str) -> Result<ExplainOptions, SqlError> {
    options(&mut Parser::new(text)?)
}

/// `EXPLAIN [ANALYZE] [VERBOSE] statement`, `EXPLAIN (options) statement`
pub(super) fn explain(p: &mut Parser<'_>) -> Parsed<Utility> {
    let ExplainOptions { analyze, verbose, costs, format, .. } = options(p)?;
    Ok(Utility::Explain { analyze, verbose, format, costs, statement: Box::new(statement(p)?) })
}

fn options(p: &mut Parser<'_>) -> Parsed<ExplainOptions> {
    p.skip(1);
    let (mut analyze, mut verbose, mut costs) = (false, false, true);
    let (mut format, mut needs_analyze) = (ExplainFormat::Text, None);
    let (mut timing, mut summary, mut ineffective) = (true, None, Vec::new());
    if p.is('(') && !starts_query(p, 1) && !p.is_ahead(1, '(') {
        let options = p.parenthesized(|p| {
            let pos = p.pos();
            let name = p.label()?.text;
            let value = match p.is(',') || p.is(')') {
                true => None,
                false => Some(explain_value(p)?),
            };
            Ok((name, value, pos))
        })?;
        for (name, value, pos) in options {
            if &*name == "format" {
                format = explain_format(value.as_deref(), pos)?;
                continue;
            }
            if matches!(&*name, "generic_plan" | "memory" | "serialize") {
                if matches!(value.as_deref(), Some("off" | "false" | "0" | "none")) {
                    continue;
                }
                return p.unsupported(&format!("EXPLAIN option {}", name.to_uppercase()), pos);
            }
            let on = match value.as_deref().map(str::to_ascii_lowercase).as_deref() {
                None | Some("on" | "true" | "1") => true,
                Some("off" | "false" | "0") => false,
                Some(_) => return Err(refused(format!("{name} requires a Boolean value"), None)),
            };
            match &*name {
                "analyze" => analyze = on,
                "verbose" => verbose = on,
                "costs" => costs = on,
                "timing" => timing = on,
                "summary" => summary = Some(on),
                "wal" | "buffers" | "settings" => ineffective.extend(on.then(|| name.to_ascii_uppercase())),
                name => return Err(refused(format!("unrecognized EXPLAIN option \"{name}\""), Some(pos))),
            }
            if on && matches!(&*name, "timing" | "wal") {
                needs_analyze = Some(name.to_ascii_uppercase());
            }
        }
    } else {
        analyze = p.eat_word("analyze") || p.eat_word("analyse");
        verbose = p.eat_word("verbose");
    }
    if let Some(option) = needs_analyze.filter(|_| !analyze) {
        let message = format!("EXPLAIN option {option} requires ANALYZE");
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    Ok(ExplainOptions { analyze, verbose, costs, format, timing, summary, ineffective })
}

pub(super) fn explain_value(p: &mut Parser<'_>) -> Parsed<String> {
    use crate::lexer::token::TokenKind;
    let value = match p.kind().clone() {
        TokenKind::Word(text) | TokenKind::Quoted(text) | TokenKind::Text(text) | TokenKind::Integer(text) => text,
        _ => return Err(p.unexpected()),
    };
    p.skip(1);
    Ok(value.to_lowercase())
}

fn refused(message: String, pos: Option<Pos>) -> SqlError {
    let error = SqlError::new(SqlState::SYNTAX_ERROR, message);
    match pos {
        Some(pos) => error.at(pos + 1),
        None => error,
    }
}

fn explain_format(value: Option<&str>, pos: Pos) -> Parsed<ExplainFormat> {
    match value.map(str::to_ascii_lowercase).as_deref() {
        Some("text") => Ok(ExplainFormat::Text),
        Some("json") => Ok(ExplainFormat::Json),
        Some("xml") => Ok(ExplainFormat::Xml),
        Some("yaml") => Ok(ExplainFormat::Yaml),
        Some(other) => {
            let message = format!("unrecognized value for EXPLAIN option \"format\": \"{other}\"");
            Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message).at(pos + 1))
        }
        None => Err(refused("format requires a parameter".to_owned(), None)),
    }
}
