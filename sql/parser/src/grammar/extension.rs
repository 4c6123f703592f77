//! CREATE EXTENSION and DROP EXTENSION.

use super::ddl::drop_behavior;
use super::{Parsed, Parser};
use crate::ast::ddl::Ddl;
use crate::lexer::token::TokenKind;

/// `EXTENSION [IF NOT EXISTS] name [WITH] [SCHEMA s] [VERSION v] [CASCADE]`
pub(super) fn create_extension(p: &mut Parser<'_>) -> Parsed<Ddl> {
    p.skip(1);
    let if_not_exists = p.eat_words(&["if", "not", "exists"]);
    let name = p.name()?;
    p.eat_word("with");
    let mut schema = None;
    loop {
        if p.eat_word("schema") {
            schema = Some(p.name()?);
        } else if p.eat_word("version") {
            let pos = p.pos();
            let given = match p.kind().clone() {
                TokenKind::Text(text) => {
                    p.skip(1);
                    text
                }
                _ => p.label()?.text,
            };
            let known = cairn_sql_catalog::extension::available(&name.text);
            if known.is_some_and(|known| known.version != &*given) {
                return p.unsupported(&format!("version {given} of extension \"{}\"", name.text), pos);
            }
        } else if !p.eat_word("cascade") {
            return Ok(Ddl::CreateExtension { name, if_not_exists, schema });
        }
    }
}

/// `EXTENSION [IF EXISTS] name, ... [CASCADE | RESTRICT]`
pub(super) fn drop_extension(p: &mut Parser<'_>) -> Parsed<Ddl> {
    p.skip(1);
    let if_exists = p.eat_words(&["if", "exists"]);
    let names = p.list(Parser::name)?;
    let cascade = drop_behavior(p);
    Ok(Ddl::DropExtensions { names, if_exists, cascade })
}
