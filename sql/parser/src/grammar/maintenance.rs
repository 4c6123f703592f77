//! REINDEX, CLUSTER, ALTER INDEX, and the actions of ALTER TABLE that are about constraints.

use super::{Parsed, Parser};
use crate::ast::ObjectName;
use crate::ast::ddl::{AlterAction, AlterIndex, ConstraintKind, Ddl, Foreign, Reindex, ReindexWhat};

impl Parser<'_> {
    /// `REINDEX [(options)] INDEX | TABLE | SCHEMA | DATABASE | SYSTEM [CONCURRENTLY] name`
    pub(super) fn reindex(&mut self) -> Parsed<Ddl> {
        self.skip(1);
        let mut concurrently =
            self.is('(') && self.maintenance_options("REINDEX", &["verbose", "concurrently", "tablespace"])?;
        let what = match self.word_ahead(0) {
            Some("index") => ReindexWhat::Index,
            Some("table") => ReindexWhat::Table,
            Some("schema") => ReindexWhat::Schema,
            Some("database") => ReindexWhat::Database,
            Some("system") => ReindexWhat::System,
            _ => return Err(self.unexpected()),
        };
        self.skip(1);
        concurrently |= self.eat_word("concurrently");
        Ok(Ddl::Reindex(Reindex { what, name: self.object_name()?, concurrently }))
    }

    /// `CLUSTER [VERBOSE | (options)] [table [USING index]]`, `CLUSTER index ON table`
    pub(super) fn cluster(&mut self) -> Parsed<Ddl> {
        self.skip(1);
        if self.is('(') {
            self.maintenance_options("CLUSTER", &["verbose"])?;
        } else {
            self.eat_word("verbose");
        }
        if !self.is_name() {
            return Ok(Ddl::Cluster { table: None, index: None });
        }
        let name = self.object_name()?;
        if self.eat_word("on") {
            let table = self.object_name()?;
            let index = name.parts.into_iter().next_back();
            return Ok(Ddl::Cluster { table: Some(table), index });
        }
        let index = if self.eat_word("using") { Some(self.name()?) } else { None };
        Ok(Ddl::Cluster { table: Some(name), index })
    }

    /// `(name [value], ...)`. Says whether CONCURRENTLY is on.
    fn maintenance_options(&mut self, command: &str, known: &[&str]) -> Parsed<bool> {
        let mut concurrently = false;
        self.parenthesized(|parser| {
            let option = parser.label()?;
            if !known.contains(&&*option.text) {
                let message = format!("unrecognized {command} option \"{}\"", option.text);
                let error = cairn_sql_types::SqlError::new(cairn_sql_types::SqlState::SYNTAX_ERROR, message);
                return Err(error.at(option.pos + 1));
            }
            let on = match parser.is(',') || parser.is(')') {
                true => true,
                false => !matches!(&*parser.label()?.text, "off" | "false"),
            };
            concurrently |= on && &*option.text == "concurrently";
            Ok(())
        })?;
        Ok(concurrently)
    }

    /// Behind ALTER INDEX name, where it is not RENAME.
    pub(super) fn alter_index(&mut self, name: ObjectName, if_exists: bool) -> Parsed<Ddl> {
        let pos = self.pos();
        let action = match (self.word_ahead(0), self.word_ahead(1)) {
            (Some("set"), Some("tablespace")) => {
                self.skip(2);
                AlterIndex::Tablespace(self.name()?)
            }
            (Some("set"), _) if self.is_ahead(1, '(') => {
                self.skip(1);
                AlterIndex::Set(self.storage_options()?)
            }
            (Some("reset"), _) if self.is_ahead(1, '(') => {
                self.skip(1);
                AlterIndex::Reset(self.storage_options()?)
            }
            (Some("attach"), _) => return self.unsupported("ALTER INDEX ATTACH PARTITION", pos),
            (Some("depends" | "no"), _) => return self.unsupported("ALTER INDEX DEPENDS ON EXTENSION", pos),
            (Some("alter"), _) => return self.unsupported("ALTER INDEX ALTER COLUMN", pos),
            _ => return Err(self.unexpected()),
        };
        Ok(Ddl::AlterIndex { name, if_exists, action })
    }

    /// ALTER CONSTRAINT, VALIDATE CONSTRAINT, CLUSTER ON, SET WITHOUT CLUSTER; `None`: another action.
    pub(super) fn alter_constraint(&mut self) -> Parsed<Option<AlterAction>> {
        if self.eat_words(&["alter", "constraint"]) {
            let name = self.name()?;
            // Only foreign keys can be altered, so what can stand here is what can stand behind one.
            let attributes = self.table_attributes(&ConstraintKind::Foreign(Foreign::default()))?;
            if attributes.not_valid {
                let message = "FOREIGN KEY constraints cannot be marked NOT VALID";
                return Err(cairn_sql_types::SqlError::unsupported_message(message));
            }
            return Ok(Some(AlterAction::AlterConstraint { name, deferral: attributes.deferral }));
        }
        if self.eat_words(&["validate", "constraint"]) {
            return Ok(Some(AlterAction::ValidateConstraint { name: self.name()? }));
        }
        if self.eat_words(&["cluster", "on"]) {
            return Ok(Some(AlterAction::ClusterOn(Some(self.name()?))));
        }
        if self.eat_words(&["set", "without", "cluster"]) {
            return Ok(Some(AlterAction::ClusterOn(None)));
        }
        Ok(None)
    }
}
