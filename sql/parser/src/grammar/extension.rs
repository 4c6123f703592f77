//! CREATE EXTENSION and DROP EXTENSION.

use super::{Parsed, Parser};
use crate::ast::ddl::Ddl;
use crate::lexer::token::TokenKind;

impl Parser<'_> {
    /// `EXTENSION [IF NOT EXISTS] name [WITH] [SCHEMA s] [VERSION v] [CASCADE]`
    pub(super) fn create_extension(&mut self) -> Parsed<Ddl> {
        self.skip(1);
        let if_not_exists = self.eat_words(&["if", "not", "exists"]);
        let name = self.name()?;
        self.eat_word("with");
        let mut schema = None;
        loop {
            if self.eat_word("schema") {
                schema = Some(self.name()?);
            } else if self.eat_word("version") {
                let pos = self.pos();
                let given = match self.kind().clone() {
                    TokenKind::Text(text) => {
                        self.skip(1);
                        text
                    }
                    _ => self.label()?.text,
                };
                let known = cairn_sql_catalog::extension::available(&name.text);
                if known.is_some_and(|known| known.version != &*given) {
                    return self.unsupported(&format!("version {given} of extension \"{}\"", name.text), pos);
                }
            } else if !self.eat_word("cascade") {
                return Ok(Ddl::CreateExtension { name, if_not_exists, schema });
            }
        }
    }

    /// `EXTENSION [IF EXISTS] name, ... [CASCADE | RESTRICT]`
    pub(super) fn drop_extension(&mut self) -> Parsed<Ddl> {
        self.skip(1);
        let if_exists = self.eat_words(&["if", "exists"]);
        let names = self.list(Self::name)?;
        let cascade = self.cascade();
        Ok(Ddl::DropExtensions { names, if_exists, cascade })
    }
}
