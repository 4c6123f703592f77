//! CREATE STATISTICS, ALTER STATISTICS.

use super::{Parsed, Parser};
use crate::ast::ddl::{AlterStatistics, CreateStatistics, Ddl};

impl Parser<'_> {
    /// `STATISTICS [IF NOT EXISTS] name [(kinds)] ON columns FROM table`, behind CREATE
    pub(super) fn create_statistics(&mut self) -> Parsed<Ddl> {
        self.skip(1);
        let if_not_exists = self.eat_words(&["if", "not", "exists"]);
        let name = self.any_name()?;
        let kinds = if self.is('(') { self.parenthesized(Self::name)? } else { Vec::new() };
        self.expect_word("on")?;
        let items = self.list(Self::indexed)?;
        self.expect_word("from")?;
        let tables = self.list(|parser| {
            let table = parser.object_name()?;
            if parser.is_name() {
                parser.name()?;
            }
            Ok(table)
        })?;
        Ok(Ddl::CreateStatistics(Box::new(CreateStatistics { name, if_not_exists, kinds, items, tables })))
    }

    /// `STATISTICS [IF EXISTS] name action`, behind ALTER
    pub(super) fn alter_statistics(&mut self) -> Parsed<Ddl> {
        self.skip(1);
        let if_exists = self.eat_words(&["if", "exists"]);
        let name = self.any_name()?;
        let action = if self.eat_words(&["rename", "to"]) {
            AlterStatistics::Rename(self.name()?)
        } else if self.eat_words(&["owner", "to"]) {
            AlterStatistics::Owner(self.label()?)
        } else if self.eat_words(&["set", "schema"]) {
            AlterStatistics::Schema(self.name()?)
        } else {
            self.expect_words(&["set", "statistics"])?;
            AlterStatistics::Target(self.signed_integer()?)
        };
        Ok(Ddl::AlterStatistics { name, if_exists, action })
    }
}
