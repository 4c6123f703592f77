//! CREATE TRIGGER and ALTER TRIGGER.

use cairn_sql_catalog::trigger::Events;
use cairn_sql_types::{SqlError, SqlState};

use super::{Parsed, Parser};
use crate::ast::Name;
use crate::ast::ddl::Ddl;
use crate::ast::trigger::CreateTrigger;
use crate::lexer::token::TokenKind;

impl Parser<'_> {
    /// Behind CREATE [OR REPLACE].
    pub(super) fn create_trigger(&mut self, or_replace: bool) -> Parsed<Ddl> {
        let pos = self.pos();
        if self.is_word("constraint") {
            return self.unsupported("CREATE CONSTRAINT TRIGGER", pos);
        }
        self.expect_word("trigger")?;
        let name = self.name()?;
        let pos = self.pos();
        if self.is_word("instead") {
            return self.unsupported("an INSTEAD OF trigger", pos);
        }
        let before = self.eat_word("before");
        if !before {
            self.expect_word("after")?;
        }
        let (events, columns) = self.trigger_events()?;
        self.expect_word("on")?;
        let table = self.object_name()?;
        let pos = self.pos();
        if self.is_word("referencing") {
            return self.unsupported("REFERENCING in CREATE TRIGGER", pos);
        }
        let row = self.eat_word("for") && {
            self.eat_word("each");
            self.eat_word("row") || !self.eat_word("statement")
        };
        let condition = if self.eat_word("when") {
            self.expect('(')?;
            let condition = self.expr()?;
            self.expect(')')?;
            Some(condition)
        } else {
            None
        };
        self.expect_word("execute")?;
        if !self.eat_word("function") {
            self.expect_word("procedure")?;
        }
        let function = self.object_name()?;
        self.expect('(')?;
        let args = if self.is(')') { Vec::new() } else { self.list(Self::trigger_argument)? };
        self.expect(')')?;
        let trigger =
            CreateTrigger { or_replace, name, before, events, columns, table, row, condition, function, args };
        Ok(Ddl::CreateTrigger(Box::new(trigger)))
    }

    /// `INSERT OR UPDATE OF a, b`
    fn trigger_events(&mut self) -> Parsed<(Events, Vec<Name>)> {
        let (mut events, mut columns) = (Events::default(), Vec::new());
        loop {
            let pos = self.pos();
            let word = self.word_ahead(0).unwrap_or_default().to_owned();
            let event = match &*word {
                "insert" => &mut events.insert,
                "update" => &mut events.update,
                "delete" => &mut events.delete,
                "truncate" => return self.unsupported("a trigger for TRUNCATE", pos),
                _ => return Err(self.unexpected()),
            };
            if std::mem::replace(event, true) {
                let message = "duplicate trigger events specified";
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(pos + 1));
            }
            self.skip(1);
            if word == "update" && self.eat_word("of") {
                columns = self.list(Self::name)?;
            }
            if !self.eat_word("or") {
                return Ok((events, columns));
            }
        }
    }

    /// A text, a number or a word: the function finds it as text.
    fn trigger_argument(&mut self) -> Parsed<String> {
        let (TokenKind::Text(text)
        | TokenKind::Integer(text)
        | TokenKind::Decimal(text)
        | TokenKind::Word(text)
        | TokenKind::Quoted(text)) = self.kind().clone()
        else {
            return Err(self.unexpected());
        };
        self.skip(1);
        Ok(text.into())
    }

    /// Behind ALTER.
    pub(super) fn alter_trigger(&mut self) -> Parsed<Ddl> {
        self.expect_word("trigger")?;
        let name = self.name()?;
        self.expect_word("on")?;
        let table = self.object_name()?;
        let pos = self.pos();
        if !self.eat_words(&["rename", "to"]) {
            return self.unsupported("this form of ALTER TRIGGER", pos);
        }
        Ok(Ddl::RenameTrigger { name, table, to: self.name()? })
    }
}
