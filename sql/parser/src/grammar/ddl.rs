//! CREATE, ALTER, DROP, TRUNCATE.

use super::{Parsed, Parser};
use crate::ast::ddl::{Ddl, ObjectKind, Persistence};

impl Parser<'_> {
    pub(super) fn create(&mut self) -> Parsed<Ddl> {
        let start = self.pos();
        self.skip(1);
        let or_replace = self.eat_words(&["or", "replace"]);
        let pos = self.pos();
        let persistence = self.persistence();
        let word = self.word_ahead(0).unwrap_or_default().to_owned();
        if or_replace && !matches!(&*word, "view" | "recursive" | "function" | "trigger" | "constraint") {
            return self.unsupported_object("CREATE OR REPLACE", &word, pos);
        }
        if persistence != Persistence::Permanent && !matches!(&*word, "table" | "view" | "recursive" | "sequence") {
            return Err(self.unexpected());
        }
        match &*word {
            "table" => {
                self.skip(1);
                self.create_table(persistence)
            }
            "unique" => {
                self.skip(1);
                self.expect_word("index")?;
                self.create_index(true)
            }
            "index" => {
                self.skip(1);
                self.create_index(false)
            }
            "sequence" => {
                self.skip(1);
                let if_not_exists = self.eat_words(&["if", "not", "exists"]);
                let name = self.object_name()?;
                let temporary = persistence == Persistence::Temporary;
                Ok(Ddl::CreateSequence { name, if_not_exists, temporary, options: self.sequence_options()? })
            }
            "schema" => self.create_schema(),
            "extension" => self.create_extension(),
            "view" => {
                self.skip(1);
                self.create_view(or_replace, persistence, false)
            }
            "recursive" => {
                self.skip(1);
                self.expect_word("view")?;
                self.create_view(or_replace, persistence, true)
            }
            "statistics" => self.create_statistics(),
            "type" => {
                self.skip(1);
                self.create_type()
            }
            "domain" => {
                self.skip(1);
                self.create_domain()
            }
            "materialized" => {
                self.skip(1);
                self.expect_word("view")?;
                self.create_materialized()
            }
            "collation" => {
                self.skip(1);
                self.create_collation()
            }
            "function" => self.create_function(or_replace),
            "trigger" | "constraint" => self.create_trigger(or_replace),
            "procedure" | "user" | "database" | "rule" | "policy" | "aggregate" | "operator" | "cast"
            | "conversion" | "event" | "foreign" | "server" | "language" | "publication" | "subscription"
            | "tablespace" | "text" | "transform" | "access" => self.unsupported_object("CREATE", &word, start),
            _ => Err(self.unexpected()),
        }
    }

    /// `[LOCAL | GLOBAL] TEMP[ORARY]`, `UNLOGGED`
    pub(super) fn persistence(&mut self) -> Persistence {
        if self.eat_word("unlogged") {
            return Persistence::Unlogged;
        }
        let words = ["local", "global"].map(|scope| self.is_word(scope));
        let ahead = usize::from(words.contains(&true));
        match self.word_ahead(ahead) {
            Some("temp" | "temporary") => {
                self.skip(ahead + 1);
                Persistence::Temporary
            }
            _ => Persistence::Permanent,
        }
    }

    pub(super) fn unsupported_object<T>(&mut self, verb: &str, word: &str, pos: u32) -> Parsed<T> {
        self.unsupported(&format!("{verb} {}", word.to_uppercase()), pos)
    }

    fn create_schema(&mut self) -> Parsed<Ddl> {
        self.skip(1);
        let if_not_exists = self.eat_words(&["if", "not", "exists"]);
        let name = if self.is_word("authorization") { None } else { Some(self.name()?) };
        let owner = if self.eat_word("authorization") { Some(self.label()?) } else { None };
        Ok(Ddl::CreateSchema { name, if_not_exists, owner })
    }

    pub(super) fn drop_statement(&mut self) -> Parsed<Ddl> {
        self.skip(1);
        let word = self.word_ahead(0).unwrap_or_default().to_owned();
        if word == "extension" {
            return self.drop_extension();
        }
        let kind = match &*word {
            "table" => ObjectKind::Table,
            "index" => ObjectKind::Index,
            "sequence" => ObjectKind::Sequence,
            "view" => ObjectKind::View,
            "schema" => ObjectKind::Schema,
            "type" | "domain" => {
                self.skip(1);
                return self.drop_type(word == "domain");
            }
            "materialized" if self.word_ahead(1) == Some("view") => {
                self.skip(1);
                ObjectKind::Materialized
            }
            _ => return self.drop_things(),
        };
        self.skip(1);
        let concurrently = kind == ObjectKind::Index && self.eat_word("concurrently");
        let if_exists = self.eat_words(&["if", "exists"]);
        let names = self.list(Self::object_name)?;
        let cascade = self.cascade();
        Ok(Ddl::Drop { kind, names, if_exists, cascade, concurrently })
    }

    /// CASCADE (true), RESTRICT or nothing.
    pub(super) fn cascade(&mut self) -> bool {
        let cascade = self.eat_word("cascade");
        if !cascade {
            self.eat_word("restrict");
        }
        cascade
    }

    pub(super) fn truncate(&mut self) -> Parsed<Ddl> {
        self.skip(1);
        self.eat_word("table");
        let tables = self.list(|parser| {
            parser.eat_word("only");
            let name = parser.object_name()?;
            parser.eat_operator("*");
            Ok(name)
        })?;
        let restart_identity = self.eat_words(&["restart", "identity"]);
        if !restart_identity {
            self.eat_words(&["continue", "identity"]);
        }
        let cascade = self.cascade();
        Ok(Ddl::Truncate { tables, restart_identity, cascade })
    }
}
