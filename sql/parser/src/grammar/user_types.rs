//! CREATE TYPE, CREATE DOMAIN and what changes and drops them.

use super::{Parsed, Parser};
use crate::ast::ddl::{ConstraintKind, Ddl};
use crate::ast::user_types::{AlterAttribute, AlterType, AttributeDefinition, CreateDomain, TypeStatement};

impl Parser<'_> {
    /// CREATE TYPE. The parser stands behind TYPE.
    pub(super) fn create_type(&mut self) -> Parsed<Ddl> {
        let start = self.pos();
        let name = self.object_name()?;
        if !self.eat_word("as") {
            let what = if self.is('(') { "CREATE TYPE for a base type" } else { "CREATE TYPE for a shell type" };
            return self.unsupported(what, start);
        }
        if self.is_word("range") {
            return self.unsupported("CREATE TYPE ... AS RANGE", start);
        }
        if self.eat_word("enum") {
            self.expect('(')?;
            let labels = if self.is(')') { Vec::new() } else { self.list(Self::text_constant)? };
            self.expect(')')?;
            return Ok(Ddl::Type(TypeStatement::CreateEnum { name, labels }));
        }
        self.expect('(')?;
        let attributes = if self.is(')') { Vec::new() } else { self.list(Self::attribute)? };
        self.expect(')')?;
        Ok(Ddl::Type(TypeStatement::CreateComposite { name, attributes }))
    }

    fn attribute(&mut self) -> Parsed<AttributeDefinition> {
        let (name, ty) = (self.name()?, self.type_name()?);
        let collation = if self.eat_word("collate") { Some(self.object_name()?) } else { None };
        Ok(AttributeDefinition { name, ty, collation })
    }

    /// CREATE DOMAIN. The parser stands behind DOMAIN.
    pub(super) fn create_domain(&mut self) -> Parsed<Ddl> {
        let name = self.object_name()?;
        self.eat_word("as");
        let ty = self.type_name()?;
        let mut collation = None;
        let mut constraints = Vec::new();
        loop {
            if self.eat_word("collate") {
                collation = Some(self.object_name()?);
                continue;
            }
            match self.column_constraint()? {
                Some(constraint) => constraints.push(constraint),
                None => break,
            }
        }
        Ok(Ddl::Type(TypeStatement::CreateDomain(Box::new(CreateDomain { name, ty, collation, constraints }))))
    }

    /// DROP TYPE and DROP DOMAIN. The parser stands behind that word.
    pub(super) fn drop_type(&mut self, domain: bool) -> Parsed<Ddl> {
        let if_exists = self.eat_words(&["if", "exists"]);
        let names = self.list(Self::object_name)?;
        let cascade = self.cascade();
        Ok(Ddl::Type(TypeStatement::Drop { names, domain, if_exists, cascade }))
    }

    /// ALTER TYPE and ALTER DOMAIN. The parser stands behind that word.
    pub(super) fn alter_type(&mut self, domain: bool) -> Parsed<Ddl> {
        let name = self.object_name()?;
        let action = match domain {
            _ if self.eat_words(&["rename", "to"]) => AlterType::Rename(self.name()?),
            _ if self.eat_words(&["set", "schema"]) => AlterType::SetSchema(self.name()?),
            _ if self.eat_words(&["owner", "to"]) => AlterType::Owner(self.label()?),
            true => self.domain_action()?,
            false => self.type_action()?,
        };
        Ok(Ddl::Type(TypeStatement::Alter { name, domain, action }))
    }

    fn type_action(&mut self) -> Parsed<AlterType> {
        let pos = self.pos();
        if self.eat_words(&["add", "value"]) {
            let if_not_exists = self.eat_words(&["if", "not", "exists"]);
            let label = self.text_constant()?;
            let beside = match self.word_ahead(0) {
                Some("before") => Some(true),
                Some("after") => Some(false),
                _ => None,
            };
            self.skip(usize::from(beside.is_some()));
            let beside = match beside {
                Some(before) => Some((self.text_constant()?, before)),
                None => None,
            };
            return Ok(AlterType::AddValue { label, if_not_exists, beside });
        }
        if self.eat_words(&["rename", "value"]) {
            let from = self.text_constant()?;
            self.expect_word("to")?;
            return Ok(AlterType::RenameValue { from, to: self.text_constant()? });
        }
        if self.eat_words(&["rename", "attribute"]) {
            let from = self.name()?;
            self.expect_word("to")?;
            let to = self.name()?;
            self.cascade();
            return Ok(AlterType::RenameAttribute { from, to });
        }
        if self.is_word("set") && self.is_ahead(1, '(') {
            return self.unsupported("ALTER TYPE ... SET", pos);
        }
        Ok(AlterType::Attributes(self.list(Self::attribute_action)?))
    }

    fn attribute_action(&mut self) -> Parsed<AlterAttribute> {
        let action = match self.word_ahead(0) {
            Some("add") => {
                self.expect_words(&["add", "attribute"])?;
                AlterAttribute::Add(self.attribute()?)
            }
            Some("drop") => {
                self.expect_words(&["drop", "attribute"])?;
                let if_exists = self.eat_words(&["if", "exists"]);
                AlterAttribute::Drop { name: self.name()?, if_exists }
            }
            Some("alter") => {
                self.expect_words(&["alter", "attribute"])?;
                let name = self.name()?;
                self.eat_words(&["set", "data"]);
                self.expect_word("type")?;
                let ty = self.type_name()?;
                let collation = if self.eat_word("collate") { Some(self.object_name()?) } else { None };
                AlterAttribute::Type(AttributeDefinition { name, ty, collation })
            }
            _ => return Err(self.unexpected()),
        };
        self.cascade();
        Ok(action)
    }

    fn domain_action(&mut self) -> Parsed<AlterType> {
        if self.eat_words(&["set", "default"]) {
            return Ok(AlterType::SetDefault(Some(self.expr()?)));
        }
        if self.eat_words(&["drop", "default"]) {
            return Ok(AlterType::SetDefault(None));
        }
        if self.eat_words(&["set", "not", "null"]) {
            return Ok(AlterType::SetNotNull(true));
        }
        if self.eat_words(&["drop", "not", "null"]) {
            return Ok(AlterType::SetNotNull(false));
        }
        if self.eat_words(&["validate", "constraint"]) {
            return Ok(AlterType::ValidateConstraint(self.name()?));
        }
        if self.eat_words(&["rename", "constraint"]) {
            let from = self.name()?;
            self.expect_word("to")?;
            return Ok(AlterType::RenameConstraint { from, to: self.name()? });
        }
        if self.eat_words(&["drop", "constraint"]) {
            let if_exists = self.eat_words(&["if", "exists"]);
            let name = self.name()?;
            self.cascade();
            return Ok(AlterType::DropConstraint { name, if_exists });
        }
        self.expect_word("add")?;
        match self.table_constraint()? {
            Some(constraint) if matches!(constraint.kind, ConstraintKind::Check(_)) => {
                Ok(AlterType::AddConstraint(Box::new(constraint)))
            }
            _ => Err(self.unexpected()),
        }
    }
}
