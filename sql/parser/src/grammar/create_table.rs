//! CREATE TABLE, with Cairn's own clauses, and what ALTER TABLE shares with it: column definitions and constraints.

use cairn_sql_catalog::schema::{ForeignAction, OnCommit};
use cairn_sql_types::{SqlError, SqlState};

use super::{Parsed, Parser};
use crate::ast::Name;
use crate::ast::ddl::{
    ColumnDefinition, Constraint, ConstraintKind, CreateTable, Ddl, Distribution, Exclude, Foreign, Include,
    KeyOptions, Like, Persistence, Tuning,
};
use crate::lexer::token::TokenKind;

impl Parser<'_> {
    /// Behind CREATE [UNLOGGED] TABLE.
    pub(super) fn create_table(&mut self, persistence: Persistence) -> Parsed<Ddl> {
        let if_not_exists = self.eat_words(&["if", "not", "exists"]);
        let mut table = CreateTable::new(self.object_name()?, persistence);
        table.if_not_exists = if_not_exists;
        let pos = self.pos();
        if self.is_word("of") {
            return self.unsupported("CREATE TABLE OF", pos);
        }
        if self.are_words(&["partition", "of"]) {
            return self.unsupported("table partitioning", pos);
        }
        let mut names = Vec::new();
        if self.is('(') {
            match self.attempt(Self::column_names_then_as) {
                Some(found) => names = found,
                None => self.table_elements(&mut table)?,
            }
        }
        self.table_clauses(&mut table)?;
        if self.eat_word("as") {
            return self.create_table_as(table, names);
        }
        if !names.is_empty() {
            return Err(self.unexpected());
        }
        Ok(Ddl::CreateTable(table))
    }

    /// `(a, b)` of CREATE TABLE ... AS: names without types.
    fn column_names_then_as(&mut self) -> Parsed<Vec<Name>> {
        self.parenthesized(Self::name)
    }

    fn create_table_as(&mut self, table: CreateTable, columns: Vec<Name>) -> Parsed<Ddl> {
        let pos = self.pos();
        if self.is_word("execute") {
            return self.unsupported("CREATE TABLE AS EXECUTE", pos);
        }
        let query = Box::new(self.query()?);
        let with_data = self.with_data();
        Ok(Ddl::CreateTableAs { table, columns, query, with_data })
    }

    fn table_elements(&mut self, table: &mut CreateTable) -> Parsed<()> {
        self.expect('(')?;
        if self.eat(')') {
            return Ok(());
        }
        loop {
            if self.eat_word("like") {
                let like = self.like(table.columns.len())?;
                table.likes.push(like);
            } else {
                match self.table_constraint()? {
                    Some(constraint) => table.constraints.push(constraint),
                    None => table.columns.push(self.column_definition()?),
                }
            }
            if !self.eat(',') {
                return self.expect(')');
            }
        }
    }

    /// Behind LIKE: the table, and what is taken from it.
    fn like(&mut self, at: usize) -> Parsed<Like> {
        let source = self.object_name()?;
        let mut include = Include::default();
        while matches!(self.word_ahead(0), Some("including" | "excluding")) {
            let yes = self.is_word("including");
            self.skip(1);
            let all = self.is_word("all");
            match self.word_ahead(0) {
                Some("all" | "defaults" | "generated" | "identity" | "constraints" | "indexes" | "comments") => {}
                Some("compression" | "statistics" | "storage") => {}
                _ => return Err(self.unexpected()),
            }
            let parts = [
                ("defaults", &mut include.defaults),
                ("generated", &mut include.generated),
                ("identity", &mut include.identity),
                ("constraints", &mut include.constraints),
                ("indexes", &mut include.indexes),
                ("comments", &mut include.comments),
                ("compression", &mut include.compression),
                ("statistics", &mut include.statistics),
                ("storage", &mut include.storage),
            ];
            for (word, part) in parts {
                if all || self.is_word(word) {
                    *part = yes;
                }
            }
            self.skip(1);
        }
        Ok(Like { source, at, include })
    }

    /// Clauses behind the columns, in any order.
    pub(super) fn table_clauses(&mut self, table: &mut CreateTable) -> Parsed<()> {
        loop {
            let pos = self.pos();
            match self.word_ahead(0) {
                Some("inherits") => return self.unsupported("table inheritance", pos),
                Some("partition") => return self.unsupported("table partitioning", pos),
                Some("on") if self.are_words(&["on", "commit"]) => {
                    self.skip(2);
                    let actions = [
                        (["preserve", "rows"].as_slice(), OnCommit::PreserveRows),
                        (&["delete", "rows"], OnCommit::DeleteRows),
                        (&["drop"], OnCommit::Drop),
                    ];
                    let found = actions.iter().find(|(words, _)| self.eat_words(words));
                    table.on_commit = Some(found.ok_or_else(|| self.unexpected())?.1);
                }
                Some("using") => {
                    self.skip(1);
                    table.engine = Some(self.name()?);
                }
                Some("with") if self.is_ahead(1, '(') => {
                    self.skip(1);
                    table.options.extend(self.storage_options()?);
                }
                Some("without") if self.are_words(&["without", "oids"]) => self.skip(2),
                Some("option") if self.is_ahead(1, '(') => {
                    self.skip(1);
                    table.options.extend(self.storage_options()?);
                }
                Some("distributed") => {
                    self.skip(1);
                    table.distribution = Some(self.distribution()?);
                }
                Some("in") if self.word_ahead(1) == Some("tier") => {
                    self.skip(2);
                    // The usual one is called `default`.
                    table.tier = Some(self.label()?);
                }
                Some("tablespace") => {
                    self.skip(1);
                    let name = self.name()?;
                    if !matches!(&*name.text, "pg_default") {
                        return self.unsupported("a tablespace", pos);
                    }
                }
                _ => return Ok(()),
            }
        }
    }

    /// Behind DISTRIBUTED.
    pub(super) fn distribution(&mut self) -> Parsed<Distribution> {
        if self.eat_word("globally") {
            return Ok(Distribution::Globally);
        }
        self.expect_word("by")?;
        if self.eat_word("primary") {
            return self.expect_word("key").map(|()| Distribution::ByPrimaryKey);
        }
        self.parenthesized(Self::name).map(Distribution::By)
    }

    /// `( name [= value], ... )`
    pub(super) fn storage_options(&mut self) -> Parsed<Vec<(Name, Option<String>)>> {
        self.parenthesized(|parser| {
            let mut name = parser.label()?;
            while parser.eat('.') {
                let part = parser.label()?;
                name.text = format!("{}.{}", name.text, part.text).into();
            }
            let value = if parser.eat_operator("=") { Some(parser.option_value()?) } else { None };
            Ok((name, value))
        })
    }

    fn option_value(&mut self) -> Parsed<String> {
        let sign = if self.eat_operator("-") { "-" } else { "" };
        let text = match self.kind().clone() {
            TokenKind::Integer(text) | TokenKind::Decimal(text) | TokenKind::Text(text) => text,
            TokenKind::Word(text) | TokenKind::Quoted(text) if sign.is_empty() => text,
            _ => return Err(self.unexpected()),
        };
        self.skip(1);
        Ok(format!("{sign}{text}"))
    }

    pub(super) fn column_definition(&mut self) -> Parsed<ColumnDefinition> {
        let name = self.name()?;
        let ty = self.type_name()?;
        let mut column = ColumnDefinition { name, ty, collation: None, tuning: Vec::new(), constraints: Vec::new() };
        loop {
            let pos = self.pos();
            if self.eat_word("collate") {
                column.collation = Some((self.any_name()?, pos));
                continue;
            }
            if self.eat_word("compression") {
                column.tuning.push(Tuning::Compression(self.label()?));
                continue;
            }
            if self.eat_word("storage") {
                column.tuning.push(Tuning::Storage(self.label()?));
                continue;
            }
            match self.column_constraint()? {
                Some(constraint) => column.constraints.push(constraint),
                None => return Ok(column),
            }
        }
    }

    pub(super) fn column_constraint(&mut self) -> Parsed<Option<Constraint>> {
        let pos = self.pos();
        let name = if self.eat_word("constraint") { Some(self.name()?) } else { None };
        let mut options = KeyOptions::default();
        let kind = match self.word_ahead(0) {
            Some("not") if self.word_ahead(1) == Some("null") => {
                self.skip(2);
                ConstraintKind::NotNull
            }
            Some("null") => {
                self.skip(1);
                ConstraintKind::Null
            }
            Some("default") => {
                self.skip(1);
                ConstraintKind::Default(self.restricted_expr()?)
            }
            Some("check") => self.check()?,
            Some("primary") => {
                self.expect_words(&["primary", "key"])?;
                self.key_options(&mut options)?;
                ConstraintKind::PrimaryKey(Vec::new())
            }
            Some("unique") => {
                self.skip(1);
                options.nulls_equal = self.nulls_not_distinct();
                self.key_options(&mut options)?;
                ConstraintKind::Unique(Vec::new())
            }
            Some("references") => ConstraintKind::Foreign(self.references(Vec::new())?),
            Some("generated") => self.generated()?,
            _ if name.is_some() => return Err(self.unexpected()),
            _ => return Ok(None),
        };
        let attributes = self.column_attributes(&kind)?;
        Ok(Some(Constraint { name, kind, pos, attributes, options }))
    }

    /// A constraint of the table; `None` (without movement) when a column begins.
    pub(super) fn table_constraint(&mut self) -> Parsed<Option<Constraint>> {
        let pos = self.pos();
        if !matches!(self.word_ahead(0), Some("constraint" | "check" | "primary" | "unique" | "foreign" | "exclude")) {
            return Ok(None);
        }
        if self.is_word("exclude") && !self.is_ahead(1, '(') && self.word_ahead(1) != Some("using") {
            return Ok(None);
        }
        let name = if self.eat_word("constraint") { Some(self.name()?) } else { None };
        let mut options = KeyOptions::default();
        let kind = match self.word_ahead(0) {
            Some("check") => self.check()?,
            Some("primary") => {
                self.expect_words(&["primary", "key"])?;
                ConstraintKind::PrimaryKey(self.constraint_columns(&mut options)?)
            }
            Some("unique") => {
                self.skip(1);
                options.nulls_equal = self.nulls_not_distinct();
                ConstraintKind::Unique(self.constraint_columns(&mut options)?)
            }
            Some("foreign") => {
                self.expect_words(&["foreign", "key"])?;
                let columns = self.parenthesized(Self::name)?;
                ConstraintKind::Foreign(self.references(columns)?)
            }
            Some("exclude") => self.exclude(&mut options)?,
            _ => return Err(self.unexpected()),
        };
        let attributes = self.table_attributes(&kind)?;
        Ok(Some(Constraint { name, kind, pos, attributes, options }))
    }

    /// `EXCLUDE [USING method] (item WITH operator, ...) [INCLUDE ...] [WITH ...] [WHERE (predicate)]`
    fn exclude(&mut self, options: &mut KeyOptions) -> Parsed<ConstraintKind> {
        self.skip(1);
        let method = if self.eat_word("using") { Some(self.name()?) } else { None };
        let items = self.parenthesized(|parser| {
            let item = parser.index_item()?;
            parser.expect_word("with")?;
            Ok((item, parser.operator_name()?))
        })?;
        self.key_options(options)?;
        let mut predicate = None;
        if self.eat_word("where") {
            self.expect('(')?;
            predicate = Some(self.expr()?);
            self.expect(')')?;
        }
        Ok(ConstraintKind::Exclude(Box::new(Exclude { method, items, predicate })))
    }

    /// `(columns)`, or `USING INDEX name`, which leaves them empty.
    fn constraint_columns(&mut self, options: &mut KeyOptions) -> Parsed<Vec<Name>> {
        if self.eat_words(&["using", "index"]) {
            options.index = Some(self.name()?);
            return Ok(Vec::new());
        }
        let columns = self.parenthesized(Self::name)?;
        self.key_options(options)?;
        Ok(columns)
    }

    fn check(&mut self) -> Parsed<ConstraintKind> {
        self.skip(1);
        self.expect('(')?;
        let expr = self.expr()?;
        self.expect(')')?;
        Ok(ConstraintKind::Check(expr))
    }

    fn references(&mut self, columns: Vec<Name>) -> Parsed<Foreign> {
        self.expect_word("references")?;
        let target = self.object_name()?;
        let target_columns = if self.is('(') { self.parenthesized(Self::name)? } else { Vec::new() };
        let mut foreign = Foreign {
            columns,
            target,
            target_columns,
            on_delete: ForeignAction::NoAction,
            on_update: ForeignAction::NoAction,
            set_on_delete: Vec::new(),
            match_full: false,
        };
        loop {
            let pos = self.pos();
            if self.eat_word("match") {
                if self.eat_word("partial") {
                    // PostgreSQL's own words, and it has no other.
                    let message = "MATCH PARTIAL not yet implemented";
                    return Err(SqlError::unsupported_message(message).at(pos + 1));
                }
                foreign.match_full = self.eat_word("full");
                if !foreign.match_full {
                    self.expect_word("simple")?;
                }
                continue;
            }
            if self.eat_words(&["on", "delete"]) {
                foreign.on_delete = self.foreign_action()?;
                let sets = matches!(foreign.on_delete, ForeignAction::SetNull | ForeignAction::SetDefault);
                if sets && self.is('(') {
                    foreign.set_on_delete = self.parenthesized(Self::name)?;
                }
            } else if self.eat_words(&["on", "update"]) {
                foreign.on_update = self.foreign_action()?;
                if self.is('(') {
                    let message = "a column list with SET NULL is only supported for ON DELETE actions";
                    return Err(SqlError::unsupported_message(message).at(pos + 1));
                }
            } else {
                return Ok(foreign);
            }
        }
    }

    fn foreign_action(&mut self) -> Parsed<ForeignAction> {
        let actions = [
            (["no", "action"].as_slice(), ForeignAction::NoAction),
            (&["restrict"], ForeignAction::Restrict),
            (&["cascade"], ForeignAction::Cascade),
            (&["set", "null"], ForeignAction::SetNull),
            (&["set", "default"], ForeignAction::SetDefault),
        ];
        let found = actions.iter().find(|(words, _)| self.are_words(words));
        let Some((words, action)) = found else { return Err(self.unexpected()) };
        self.skip(words.len());
        Ok(*action)
    }

    /// `GENERATED ALWAYS | BY DEFAULT AS IDENTITY [(options)]`, `GENERATED ALWAYS AS (expression) STORED`
    fn generated(&mut self) -> Parsed<ConstraintKind> {
        self.skip(1);
        let pos = self.pos();
        let always = self.always()?;
        self.expect_word("as")?;
        if self.eat('(') {
            let expr = self.expr()?;
            self.expect(')')?;
            self.expect_word("stored")?;
            if !always {
                let message = "for a generated column, GENERATED ALWAYS must be specified";
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(pos + 1));
            }
            return Ok(ConstraintKind::Generated(expr));
        }
        self.expect_word("identity")?;
        Ok(ConstraintKind::Identity { always, options: self.identity_options()? })
    }
}
