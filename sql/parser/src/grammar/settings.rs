//! SET, RESET, SHOW, DISCARD.

use super::{Parsed, Parser};
use crate::ast::ddl::Utility;
use crate::lexer::token::TokenKind;
use crate::utility::{Discard, PlainUtility};

impl Parser<'_> {
    pub(super) fn set(&mut self) -> Parsed<Utility> {
        self.skip(1);
        if self.eat_words(&["session", "characteristics", "as", "transaction"]) {
            return Ok(Utility::Plain(PlainUtility::SetSessionCharacteristics(self.transaction_modes(true)?)));
        }
        let local = self.eat_word("local");
        if !local {
            self.eat_word("session");
        }
        match self.word_ahead(0) {
            Some("transaction") => {
                self.skip(1);
                if self.eat_word("snapshot") {
                    return Ok(Utility::Plain(PlainUtility::ImportSnapshot(self.text_constant()?.into_string())));
                }
                return Ok(Utility::Plain(PlainUtility::SetTransaction(self.transaction_modes(true)?)));
            }
            Some("constraints") => return self.set_constraints(),
            _ => {}
        }
        let (name, value) = self.set_clause()?;
        Ok(Utility::Plain(PlainUtility::Set { local, name, value }))
    }

    /// What follows SET: a name and its values; `None`: DEFAULT.
    pub(super) fn set_clause(&mut self) -> Parsed<(String, Option<Vec<String>>)> {
        let named = |name: &str, value| Ok((name.to_owned(), value));
        if self.eat_words(&["time", "zone"]) {
            return named("timezone", self.time_zone()?);
        }
        if self.eat_word("names") {
            let value = if self.eat_word("default") { None } else { Some(vec![self.text_constant()?.into_string()]) };
            return named("client_encoding", value);
        }
        if self.eat_word("schema") {
            return named("search_path", Some(vec![self.text_constant()?.into_string()]));
        }
        let assigned = self.word_ahead(1) == Some("to")
            || matches!(&self.ahead(1).kind, TokenKind::Operator(symbol) if &**symbol == "=");
        if !assigned {
            if self.eat_word("role") {
                return named("role", Some(vec![self.setting_value()?]));
            }
            // `SET SESSION AUTHORIZATION`, whose second word has been read for a scope.
            if self.eat_word("authorization") || self.eat_words(&["session", "authorization"]) {
                let value = if self.eat_word("default") { None } else { Some(vec![self.setting_value()?]) };
                return named("session_authorization", value);
            }
            if self.eat_words(&["xml", "option"]) {
                return named("xmloption", Some(vec![self.setting_value()?]));
            }
        }
        let name = self.setting_name()?;
        if !(self.eat_word("to") || self.eat_operator("=")) {
            if self.eat_words(&["from", "current"]) {
                return self.unsupported("SET ... FROM CURRENT", self.pos());
            }
            return Err(self.unexpected());
        }
        let value = match self.eat_word("default") {
            true => None,
            false => Some(self.list(Self::setting_value)?),
        };
        Ok((name, value))
    }

    /// `a` or `extension.a`, lower case.
    fn setting_name(&mut self) -> Parsed<String> {
        let mut name = self.name()?.text.into_string();
        while self.eat('.') {
            name.push('.');
            name.push_str(&self.name()?.text);
        }
        Ok(name.to_lowercase())
    }

    fn setting_value(&mut self) -> Parsed<String> {
        let sign = match () {
            () if self.eat_operator("-") => "-",
            () => {
                self.eat_operator("+");
                ""
            }
        };
        let value = match self.kind().clone() {
            TokenKind::Integer(text) | TokenKind::Decimal(text) => format!("{sign}{text}"),
            TokenKind::Text(text) | TokenKind::Word(text) | TokenKind::Quoted(text) if sign.is_empty() => {
                text.into_string()
            }
            _ => return Err(self.unexpected()),
        };
        self.skip(1);
        Ok(value)
    }

    /// `SET TIME ZONE 'x' | n | interval '..' | LOCAL | DEFAULT`
    fn time_zone(&mut self) -> Parsed<Option<Vec<String>>> {
        if self.eat_word("local") || self.eat_word("default") {
            return Ok(None);
        }
        if self.eat_word("interval") {
            let text = self.text_constant()?.into_string();
            let _ = self.eat_words(&["hour", "to", "minute"]) || self.eat_word("hour");
            // Hours east; a zone's name counts them west, as POSIX does.
            let west = match text.strip_prefix('-') {
                Some(hours) => format!("+{hours}"),
                None => format!("-{}", text.trim_start_matches('+')),
            };
            return Ok(Some(vec![west]));
        }
        Ok(Some(vec![self.setting_value()?]))
    }

    pub(super) fn reset(&mut self) -> Parsed<Utility> {
        self.skip(1);
        if self.eat_word("all") {
            return Ok(Utility::Plain(PlainUtility::Reset(None)));
        }
        let name = self.shown_name()?;
        Ok(Utility::Plain(PlainUtility::Reset(Some(name))))
    }

    pub(super) fn show(&mut self) -> Parsed<Utility> {
        self.skip(1);
        if self.eat_word("all") {
            return Ok(Utility::Plain(PlainUtility::Show(None)));
        }
        let name = self.shown_name()?;
        Ok(Utility::Plain(PlainUtility::Show(Some(name))))
    }

    pub(super) fn shown_name(&mut self) -> Parsed<String> {
        if self.eat_words(&["time", "zone"]) {
            return Ok("timezone".to_owned());
        }
        if self.eat_words(&["transaction", "isolation", "level"]) {
            return Ok("transaction_isolation".to_owned());
        }
        if self.eat_words(&["session", "authorization"]) {
            return Ok("session_authorization".to_owned());
        }
        self.setting_name()
    }

    pub(super) fn discard(&mut self) -> Parsed<Utility> {
        self.skip(1);
        let what = match self.word_ahead(0) {
            Some("all") => Discard::All,
            Some("plans") => Discard::Plans,
            Some("sequences") => Discard::Sequences,
            Some("temp" | "temporary") => Discard::Temp,
            _ => return Err(self.unexpected()),
        };
        self.skip(1);
        Ok(Utility::Discard(what))
    }
}
