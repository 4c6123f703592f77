//! LISTEN, NOTIFY, UNLISTEN.

use super::{Parsed, Parser};
use crate::ast::ddl::Utility;
use crate::utility::PlainUtility;

impl Parser<'_> {
    pub(super) fn listen(&mut self) -> Parsed<Utility> {
        self.skip(1);
        Ok(Utility::Plain(PlainUtility::Listen(self.name()?.text.into_string())))
    }

    /// `UNLISTEN { name | * }`
    pub(super) fn unlisten(&mut self) -> Parsed<Utility> {
        self.skip(1);
        let channel = if self.eat_operator("*") { None } else { Some(self.name()?.text.into_string()) };
        Ok(Utility::Plain(PlainUtility::Unlisten(channel)))
    }

    /// `NOTIFY name [, 'payload']`
    pub(super) fn notify(&mut self) -> Parsed<Utility> {
        self.skip(1);
        let channel = self.name()?.text.into_string();
        let payload = if self.eat(',') { self.text_constant()?.into_string() } else { String::new() };
        Ok(Utility::Plain(PlainUtility::Notify { channel, payload }))
    }
}
