//! Options of CREATE and ALTER SEQUENCE and of identity columns.

use super::types::type_name;
use super::{Parsed, Parser};
use crate::ast::ddl::SequenceOption;

/// Parses any number of options, in any order.
pub(super) fn sequence_options(p: &mut Parser<'_>) -> Parsed<Vec<SequenceOption>> {
    let mut options = Vec::new();
    while let Some(option) = sequence_option(p)? {
        options.push(option);
    }
    Ok(options)
}

pub(super) fn sequence_option(p: &mut Parser<'_>) -> Parsed<Option<SequenceOption>> {
    let pos = p.pos();
    let Some(word) = p.word_ahead(0).map(str::to_owned) else { return Ok(None) };
    let negated = word == "no";
    let word = if negated { p.word_ahead(1).unwrap_or_default().to_owned() } else { word };
    if negated && !matches!(&*word, "minvalue" | "maxvalue" | "cycle") {
        return Ok(None);
    }
    let known = ["as", "increment", "minvalue", "maxvalue", "start", "restart", "cache", "cycle", "owned", "sequence"];
    if !known.contains(&&*word) {
        return Ok(None);
    }
    p.skip(1 + usize::from(negated));
    Ok(Some(match &*word {
        "as" => SequenceOption::As(type_name(p)?),
        "increment" => {
            p.eat_word("by");
            SequenceOption::Increment(p.signed_integer()?, pos)
        }
        "minvalue" if negated => SequenceOption::Min(None, pos),
        "minvalue" => SequenceOption::Min(Some(p.signed_integer()?), pos),
        "maxvalue" if negated => SequenceOption::Max(None, pos),
        "maxvalue" => SequenceOption::Max(Some(p.signed_integer()?), pos),
        "start" => {
            p.eat_word("with");
            SequenceOption::Start(p.signed_integer()?, pos)
        }
        "restart" => {
            let with = p.eat_word("with");
            let number = with || p.is_number();
            SequenceOption::Restart(if number { Some(p.signed_integer()?) } else { None }, pos)
        }
        "cache" => SequenceOption::Cache(p.signed_integer()?, pos),
        "cycle" => SequenceOption::Cycle(!negated, pos),
        "sequence" => {
            p.expect_word("name")?;
            SequenceOption::Name(p.any_name()?, pos)
        }
        _ => {
            p.expect_word("by")?;
            let owner = p.any_name()?;
            SequenceOption::OwnedBy(if owner.display() == "none" { None } else { Some(owner) }, pos)
        }
    }))
}
