//! CREATE COLLATION and ALTER COLLATION.

use super::{Parsed, Parser};
use crate::ast::collation::{AlterCollation, CollationOption, CollationStatement};
use crate::ast::ddl::Ddl;
use crate::ast::{Name, ObjectName};

impl Parser<'_> {
    /// `[IF NOT EXISTS] name FROM other | ( option = value, ... )`. The parser stands behind COLLATION.
    pub(super) fn create_collation(&mut self) -> Parsed<Ddl> {
        let if_not_exists = self.eat_words(&["if", "not", "exists"]);
        let name = self.any_name()?;
        let pos = self.pos();
        let options = match self.eat_word("from") {
            true => vec![CollationOption { name: Name { text: "from".into(), pos }, value: self.any_name()? }],
            false => self.parenthesized(Self::collation_option)?,
        };
        Ok(Ddl::Collation(CollationStatement::Create { name, if_not_exists, options }))
    }

    fn collation_option(&mut self) -> Parsed<CollationOption> {
        let name = self.label()?;
        let pos = self.pos();
        let value = match self.eat_operator("=") {
            false => ObjectName { parts: vec![Name { text: "true".into(), pos }] },
            true => match self.attempt(Self::text_constant) {
                Some(text) => ObjectName { parts: vec![Name { text, pos }] },
                None if let Some(number) = self.attempt(Self::signed_integer) => {
                    ObjectName { parts: vec![Name { text: number.to_string().into(), pos }] }
                }
                None => self.any_name().or_else(|_| self.label().map(|word| ObjectName { parts: vec![word] }))?,
            },
        };
        Ok(CollationOption { name, value })
    }

    /// The parser stands behind COLLATION.
    pub(super) fn alter_collation(&mut self) -> Parsed<Ddl> {
        let name = self.any_name()?;
        let action = if self.eat_words(&["rename", "to"]) {
            AlterCollation::Rename(self.name()?)
        } else if self.eat_words(&["owner", "to"]) {
            AlterCollation::Owner(self.label()?)
        } else if self.eat_words(&["set", "schema"]) {
            AlterCollation::Schema(self.name()?)
        } else {
            self.expect_words(&["refresh", "version"])?;
            AlterCollation::RefreshVersion
        };
        Ok(Ddl::Collation(CollationStatement::Alter { name, action }))
    }
}
