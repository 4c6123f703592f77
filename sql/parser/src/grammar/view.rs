//! Views and materialized views.

use super::{Parsed, Parser};
use crate::ast::ddl::{CreateTable, CreateView, Ddl, Persistence, Span};
use crate::ast::{Name, Query};

impl Parser<'_> {
    /// Behind CREATE [OR REPLACE] [TEMPORARY] VIEW.
    pub(super) fn create_view(&mut self, or_replace: bool, persistence: Persistence, recursive: bool) -> Parsed<Ddl> {
        if persistence == Persistence::Unlogged {
            return Err(self.unexpected());
        }
        let name = self.object_name()?;
        let columns = if recursive { self.parenthesized(Self::name)? } else { self.view_columns()? };
        let options = if self.eat_word("with") { self.storage_options()? } else { Vec::new() };
        self.expect_word("as")?;
        let (query, text) = self.stored_query()?;
        let mut check = None;
        if self.eat_word("with") {
            check = Some(if self.eat_word("local") { "local" } else { "cascaded" });
            self.eat_word("cascaded");
            self.expect_words(&["check", "option"])?;
        }
        let temporary = persistence == Persistence::Temporary;
        Ok(Ddl::CreateView(CreateView { name, columns, or_replace, temporary, options, query, text, check, recursive }))
    }

    fn view_columns(&mut self) -> Parsed<Vec<Name>> {
        if self.is('(') { self.parenthesized(Self::name) } else { Ok(Vec::new()) }
    }

    /// A query and the range of its text.
    fn stored_query(&mut self) -> Parsed<(Box<Query>, Span)> {
        let start = self.pos();
        let query = Box::new(self.query()?);
        Ok((query, (start, self.previous_end())))
    }

    /// Behind CREATE MATERIALIZED VIEW.
    pub(super) fn create_materialized(&mut self) -> Parsed<Ddl> {
        let if_not_exists = self.eat_words(&["if", "not", "exists"]);
        let mut table = CreateTable::new(self.object_name()?, Persistence::Permanent);
        table.if_not_exists = if_not_exists;
        let columns = self.view_columns()?;
        self.table_clauses(&mut table)?;
        self.expect_word("as")?;
        let (query, text) = self.stored_query()?;
        let with_data = self.with_data();
        Ok(Ddl::CreateMaterialized { table, columns, query, text, with_data })
    }

    /// `[WITH [NO] DATA]`
    pub(super) fn with_data(&mut self) -> bool {
        if self.eat_words(&["with", "no", "data"]) {
            return false;
        }
        self.eat_words(&["with", "data"]);
        true
    }

    /// `REFRESH MATERIALIZED VIEW [CONCURRENTLY] name [WITH [NO] DATA]`
    pub(super) fn refresh(&mut self) -> Parsed<Ddl> {
        self.skip(1);
        self.expect_words(&["materialized", "view"])?;
        let concurrently = self.eat_word("concurrently");
        let name = self.object_name()?;
        Ok(Ddl::Refresh { name, concurrently, with_data: self.with_data() })
    }
}
