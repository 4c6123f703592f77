//! ALTER of tables, views, indexes, sequences and schemas.

use super::{Parsed, Parser};
use crate::ast::ddl::{AlterAction, Ddl, ObjectKind, ReplicaIdentity, SequenceOption, TriggerName, Tuning};
use crate::ast::{Name, ObjectName};
use crate::lexer::token::TokenKind;

impl Parser<'_> {
    /// `ENABLE [REPLICA | ALWAYS] TRIGGER`: how many words, and `pg_trigger.tgenabled`.
    fn trigger_state(&self) -> Option<(usize, char)> {
        let forms = [
            ("enable", "replica", 'R'),
            ("enable", "always", 'A'),
            ("enable", "trigger", 'O'),
            ("disable", "trigger", 'D'),
        ];
        let (_, second, letter) = forms.into_iter().find(|(first, second, _)| self.are_words(&[first, second]))?;
        let words = if second == "trigger" { 2 } else { 3 };
        (self.word_ahead(words - 1) == Some("trigger")).then_some((words, letter))
    }

    pub(super) fn alter(&mut self) -> Parsed<Ddl> {
        let pos = self.pos();
        self.skip(1);
        if self.are_words(&["default", "privileges"]) {
            return self.default_privileges();
        }
        if self.eat_words(&["large", "object"]) {
            let object = self.signed_integer()?;
            self.expect_words(&["owner", "to"])?;
            return Ok(Ddl::LargeObjectOwner(object, self.label()?));
        }
        let word = self.word_ahead(0).unwrap_or_default().to_owned();
        let kind = match &*word {
            "table" => ObjectKind::Table,
            "index" => ObjectKind::Index,
            "sequence" => ObjectKind::Sequence,
            "view" => ObjectKind::View,
            "schema" => ObjectKind::Schema,
            "materialized" => {
                self.skip(1);
                ObjectKind::Materialized
            }
            "statistics" => return self.alter_statistics(),
            "collation" => {
                self.skip(1);
                return self.alter_collation();
            }
            "type" | "domain" => {
                self.skip(1);
                return self.alter_type(word == "domain");
            }
            "function" | "routine" => return self.alter_function(),
            "trigger" => return self.alter_trigger(),
            "database" | "system" | "default" | "extension" | "policy" | "procedure" | "aggregate" | "operator" => {
                return self.unsupported_object("ALTER", &word, pos);
            }
            _ => return Err(self.unexpected()),
        };
        if kind == ObjectKind::Materialized && !self.is_word("view") {
            return Err(self.unexpected());
        }
        self.skip(1);
        let if_exists = kind != ObjectKind::Schema && self.eat_words(&["if", "exists"]);
        if kind == ObjectKind::Table {
            self.eat_word("only");
        }
        let name = self.object_name()?;
        self.eat_operator("*");
        if self.eat_words(&["rename", "to"]) {
            return Ok(Ddl::Rename { kind, name, if_exists, to: self.name()? });
        }
        if self.eat_words(&["set", "schema"]) {
            return Ok(Ddl::SetSchema { kind, name, if_exists, to: self.name()? });
        }
        if self.is_word("owner") {
            let actions = vec![self.alter_action()?];
            return Ok(Ddl::AlterTable { kind, name, if_exists, actions });
        }
        match kind {
            ObjectKind::Sequence => self.alter_sequence(name, if_exists),
            ObjectKind::Table | ObjectKind::View | ObjectKind::Materialized => {
                self.alter_relation(kind, name, if_exists)
            }
            ObjectKind::Index => self.alter_index(name, if_exists),
            ObjectKind::Schema => self.unsupported_object("ALTER", &word, pos),
        }
    }

    fn alter_sequence(&mut self, name: ObjectName, if_exists: bool) -> Parsed<Ddl> {
        if self.is_word("set") {
            let actions = vec![self.alter_action()?];
            return Ok(Ddl::AlterTable { kind: ObjectKind::Sequence, name, if_exists, actions });
        }
        let options = self.sequence_options()?;
        if options.is_empty() {
            return Err(self.unexpected());
        }
        Ok(Ddl::AlterSequence { name, if_exists, options })
    }

    fn alter_relation(&mut self, kind: ObjectKind, name: ObjectName, if_exists: bool) -> Parsed<Ddl> {
        let actions = if self.is_word("rename") { vec![self.rename()?] } else { self.list(Self::alter_action)? };
        Ok(Ddl::AlterTable { kind, name, if_exists, actions })
    }

    fn rename(&mut self) -> Parsed<AlterAction> {
        self.expect_word("rename")?;
        let constraint = self.eat_word("constraint");
        if !constraint {
            self.eat_word("column");
        }
        let from = self.name()?;
        self.expect_word("to")?;
        let to = self.name()?;
        Ok(if constraint { AlterAction::RenameConstraint { from, to } } else { AlterAction::RenameColumn { from, to } })
    }

    fn alter_action(&mut self) -> Parsed<AlterAction> {
        if let Some(action) = self.alter_constraint()? {
            return Ok(action);
        }
        let pos = self.pos();
        let word = self.word_ahead(0).unwrap_or_default().to_owned();
        match &*word {
            "add" => self.alter_add(),
            "drop" => self.alter_drop(),
            "alter" => self.alter_column(),
            "set" => self.alter_set(),
            "reset" => {
                self.skip(1);
                let names = self.storage_options()?.into_iter().map(|(name, _)| name);
                Ok(AlterAction::ResetOptions(names.collect()))
            }
            "owner" => {
                self.expect_words(&["owner", "to"])?;
                Ok(AlterAction::Owner(self.label()?))
            }
            "replica" => self.replica_identity(),
            "enable" | "disable" if self.trigger_state().is_some() => {
                let (words, letter) = self.trigger_state().ok_or_else(|| self.unexpected())?;
                self.skip(words);
                let which = match self.word_ahead(0) {
                    Some("all") => TriggerName::All,
                    Some("user") => TriggerName::Users,
                    _ => return Ok(AlterAction::SetTrigger(letter, TriggerName::One(self.name()?))),
                };
                self.skip(1);
                Ok(AlterAction::SetTrigger(letter, which))
            }
            // Without inheritance there is nothing to end.
            "enable" | "disable" | "inherit" | "attach" | "detach" | "validate" | "force" | "no" | "of" | "not" => {
                let second = self.word_ahead(1).unwrap_or_default().to_uppercase();
                self.unsupported(format!("ALTER TABLE {} {second}", word.to_uppercase()).trim_end(), pos)
            }
            _ => Err(self.unexpected()),
        }
    }

    /// Behind the table: `SET ...`
    fn alter_set(&mut self) -> Parsed<AlterAction> {
        let pos = self.pos();
        self.skip(1);
        if self.is('(') {
            return Ok(AlterAction::SetOptions(self.storage_options()?));
        }
        match self.word_ahead(0) {
            Some(word @ ("logged" | "unlogged")) => {
                let logged = word == "logged";
                self.skip(1);
                Ok(AlterAction::SetLogged(logged))
            }
            Some("without") => {
                self.skip(1);
                if !self.eat_word("cluster") {
                    self.expect_word("oids")?;
                }
                Ok(AlterAction::Nothing)
            }
            Some("tablespace") => {
                self.skip(1);
                match &*self.name()?.text {
                    "pg_default" => Ok(AlterAction::Nothing),
                    _ => self.unsupported("a tablespace", pos),
                }
            }
            Some("access") => {
                self.expect_words(&["access", "method"])?;
                self.name().map(AlterAction::SetEngine)
            }
            Some("using") => {
                self.skip(1);
                self.name().map(AlterAction::SetEngine)
            }
            Some("tier") => {
                self.skip(1);
                let tier = self.label()?;
                let distribution = if self.eat_word("distributed") { Some(self.distribution()?) } else { None };
                Ok(AlterAction::SetTier { tier, distribution })
            }
            _ => Err(self.unexpected()),
        }
    }

    fn replica_identity(&mut self) -> Parsed<AlterAction> {
        self.expect_words(&["replica", "identity"])?;
        if self.eat_words(&["using", "index"]) {
            return Ok(AlterAction::ReplicaIdentity(ReplicaIdentity::Index(self.name()?)));
        }
        let identity = match self.word_ahead(0) {
            Some("default") => ReplicaIdentity::Default,
            Some("full") => ReplicaIdentity::Full,
            Some("nothing") => ReplicaIdentity::Nothing,
            _ => return Err(self.unexpected()),
        };
        self.skip(1);
        Ok(AlterAction::ReplicaIdentity(identity))
    }

    fn alter_add(&mut self) -> Parsed<AlterAction> {
        self.skip(1);
        if let Some(constraint) = self.table_constraint()? {
            return Ok(AlterAction::AddConstraint(constraint));
        }
        self.eat_word("column");
        let if_not_exists = self.eat_words(&["if", "not", "exists"]);
        Ok(AlterAction::AddColumn { column: self.column_definition()?, if_not_exists })
    }

    fn alter_drop(&mut self) -> Parsed<AlterAction> {
        self.skip(1);
        let constraint = self.eat_word("constraint");
        if !constraint {
            self.eat_word("column");
        }
        let if_exists = self.eat_words(&["if", "exists"]);
        let name = self.name()?;
        let cascade = self.cascade();
        Ok(match constraint {
            true => AlterAction::DropConstraint { name, if_exists, cascade },
            false => AlterAction::DropColumn { name, if_exists, cascade },
        })
    }

    fn alter_column(&mut self) -> Parsed<AlterAction> {
        let pos = self.pos();
        self.skip(1);
        if self.is_word("constraint") {
            return self.unsupported("ALTER TABLE ALTER CONSTRAINT", pos);
        }
        self.eat_word("column");
        let column = self.name()?;
        if self.eat_words(&["set", "default"]) {
            return Ok(AlterAction::SetDefault { column, default: Some(self.expr()?) });
        }
        if self.eat_words(&["drop", "default"]) {
            return Ok(AlterAction::SetDefault { column, default: None });
        }
        if self.eat_words(&["set", "not", "null"]) {
            return Ok(AlterAction::SetNotNull { column, not_null: true });
        }
        if self.eat_words(&["drop", "not", "null"]) {
            return Ok(AlterAction::SetNotNull { column, not_null: false });
        }
        if self.eat_words(&["set", "data", "type"]) || self.eat_word("type") {
            return self.column_type(column);
        }
        if self.eat_words(&["drop", "identity"]) {
            return Ok(AlterAction::DropIdentity { column, if_exists: self.eat_words(&["if", "exists"]) });
        }
        if self.eat_words(&["drop", "expression"]) {
            return Ok(AlterAction::DropExpression { column, if_exists: self.eat_words(&["if", "exists"]) });
        }
        if self.eat_words(&["add", "generated"]) {
            let always = self.always()?;
            self.expect_words(&["as", "identity"])?;
            let options = self.identity_options()?;
            return Ok(AlterAction::AddIdentity { column, always, options });
        }
        if let Some(tuning) = self.column_tuning()? {
            return Ok(AlterAction::TuneColumn(column, tuning));
        }
        self.set_identity(column)
    }

    /// Behind TYPE.
    fn column_type(&mut self, column: Name) -> Parsed<AlterAction> {
        let ty = self.type_name()?;
        let collation = if self.eat_word("collate") { Some(self.any_name()?) } else { None };
        let using = if self.eat_word("using") { Some(self.expr()?) } else { None };
        Ok(AlterAction::SetType { column, ty, collation, using })
    }

    /// `ALWAYS` (true) or `BY DEFAULT`.
    pub(super) fn always(&mut self) -> Parsed<bool> {
        if self.eat_word("always") {
            return Ok(true);
        }
        self.expect_words(&["by", "default"])?;
        Ok(false)
    }

    /// `[ ( options ) ]` behind IDENTITY.
    pub(super) fn identity_options(&mut self) -> Parsed<Vec<SequenceOption>> {
        let mut options = Vec::new();
        if self.eat('(') {
            options = self.sequence_options()?;
            self.expect(')')?;
        }
        Ok(options)
    }

    /// `SET STATISTICS n`, `SET STORAGE s`, `SET COMPRESSION c`, `SET (...)`, `RESET (...)`
    fn column_tuning(&mut self) -> Parsed<Option<Tuning>> {
        if self.is_ahead(1, '(') && matches!(self.word_ahead(0), Some("set" | "reset")) {
            let set = self.is_word("set");
            self.skip(1);
            let options = self.storage_options()?;
            let names = || options.iter().map(|(name, _)| name.clone()).collect();
            return Ok(Some(if set { Tuning::Set(options) } else { Tuning::Reset(names()) }));
        }
        if !self.is_word("set") {
            return Ok(None);
        }
        let word = self.word_ahead(1).unwrap_or_default().to_owned();
        if !matches!(&*word, "statistics" | "storage" | "compression") {
            return Ok(None);
        }
        self.skip(2);
        Ok(Some(match &*word {
            "statistics" => Tuning::Statistics(self.signed_integer()?),
            "storage" => Tuning::Storage(self.label()?),
            _ => Tuning::Compression(self.label()?),
        }))
    }

    /// `SET GENERATED ALWAYS`, `SET INCREMENT BY 2`, `RESTART [WITH 5]`, one after the other
    fn set_identity(&mut self, column: Name) -> Parsed<AlterAction> {
        let mut always = None;
        let mut options = Vec::new();
        loop {
            if self.is_word("restart") {
                options.extend(self.sequence_option()?);
                continue;
            }
            if !self.is_word("set") {
                break;
            }
            self.skip(1);
            if self.eat_word("generated") {
                always = Some(self.always()?);
                continue;
            }
            match self.sequence_option()? {
                Some(option) => options.push(option),
                None => return Err(self.unexpected()),
            }
        }
        match always.is_none() && options.is_empty() {
            true => Err(self.unexpected()),
            false => Ok(AlterAction::SetIdentity { column, always, options }),
        }
    }

    /// Does a number come next, with or without a sign?
    pub(super) fn is_number(&self) -> bool {
        matches!(self.kind(), TokenKind::Integer(_)) || self.is_operator("-") || self.is_operator("+")
    }
}
