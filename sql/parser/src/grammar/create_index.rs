//! CREATE \[UNIQUE\] INDEX, and what it shares with keys and ON CONFLICT: what an index is over.

use super::{Parsed, Parser};
use crate::ast::ddl::{CreateIndex, Ddl, IndexItem, KeyOptions};
use crate::ast::{Expr, ExprKind};

impl Parser<'_> {
    /// Behind CREATE \[UNIQUE\] INDEX.
    pub(super) fn create_index(&mut self, unique: bool) -> Parsed<Ddl> {
        let concurrently = self.eat_word("concurrently");
        let (if_not_exists, name) = match self.eat_words(&["if", "not", "exists"]) {
            true => (true, Some(self.name()?)),
            false if self.is_word("on") => (false, None),
            false => (false, Some(self.name()?)),
        };
        self.expect_word("on")?;
        // Without partitions and inheritance there is nothing below a table.
        self.eat_word("only");
        let table = self.object_name()?;
        self.eat_operator("*");
        let method = if self.eat_word("using") { Some(self.name()?) } else { None };
        let columns = self.parenthesized(Self::index_item)?;
        let mut options = KeyOptions::default();
        if self.eat_word("include") {
            options.include = self.parenthesized(Self::index_item)?;
        }
        options.nulls_equal = self.nulls_not_distinct();
        self.index_storage(&mut options)?;
        let predicate = if self.eat_word("where") { Some(self.expr()?) } else { None };
        let index =
            CreateIndex { name, if_not_exists, unique, concurrently, table, method, columns, options, predicate };
        Ok(Ddl::CreateIndex(Box::new(index)))
    }

    /// `column | function(...) | (expression)`, then `[COLLATE c] [operator class [(...)]] [ASC | DESC] [NULLS FIRST | LAST]`.
    pub(super) fn index_item(&mut self) -> Parsed<IndexItem> {
        let expr = self.indexed()?;
        let mut item = IndexItem { expr, class: None, descending: None, nulls_first: None };
        if self.eat_word("collate") {
            let collation = self.any_name()?;
            let pos = item.expr.pos;
            item.expr = Expr { kind: ExprKind::Collate(Box::new(item.expr), collation), pos };
        }
        if !self.is_word("nulls") && !self.is_word("include") && self.is_name() {
            item.class = Some(self.any_name()?);
            let pos = self.pos();
            if self.is('(') {
                return self.unsupported("parameters of an operator class", pos);
            }
        }
        if self.eat_word("desc") {
            item.descending = Some(true);
        } else if self.eat_word("asc") {
            item.descending = Some(false);
        }
        if self.eat_words(&["nulls", "first"]) {
            item.nulls_first = Some(true);
        } else if self.eat_words(&["nulls", "last"]) {
            item.nulls_first = Some(false);
        }
        Ok(item)
    }

    /// A column's name, a function call, or any expression in parentheses.
    pub(super) fn indexed(&mut self) -> Parsed<Expr> {
        let pos = self.pos();
        if self.eat('(') {
            let expr = self.expr()?;
            self.expect(')')?;
            return Ok(expr);
        }
        if self.is_name() && !self.is_ahead(1, '(') && !self.is_ahead(1, '.') {
            return Ok(Expr { kind: ExprKind::Column(vec![self.name()?]), pos });
        }
        let expr = self.primary()?;
        match expr.kind {
            ExprKind::Column(_)
            | ExprKind::Star(_)
            | ExprKind::Null
            | ExprKind::Bool(_)
            | ExprKind::Integer(_)
            | ExprKind::Decimal(_)
            | ExprKind::Text(_)
            | ExprKind::Param(_) => Err(self.unexpected()),
            _ => Ok(expr),
        }
    }

    /// NULLS [NOT] DISTINCT
    pub(super) fn nulls_not_distinct(&mut self) -> bool {
        let equal = self.eat_words(&["nulls", "not", "distinct"]);
        if !equal {
            self.eat_words(&["nulls", "distinct"]);
        }
        equal
    }

    /// `[WITH (...)] [TABLESPACE name]`
    fn index_storage(&mut self, options: &mut KeyOptions) -> Parsed<()> {
        if self.is_word("with") && self.is_ahead(1, '(') {
            self.skip(1);
            options.storage = self.storage_options()?;
        }
        if self.eat_word("tablespace") {
            options.tablespace = Some(self.name()?);
        }
        Ok(())
    }

    /// Behind the columns of PRIMARY KEY and UNIQUE: `[INCLUDE (...)] [WITH (...)] [USING INDEX TABLESPACE name]`.
    pub(super) fn key_options(&mut self, options: &mut KeyOptions) -> Parsed<()> {
        if self.eat_word("include") {
            options.include = self.parenthesized(Self::index_item)?;
        }
        if self.is_word("with") && self.is_ahead(1, '(') {
            self.skip(1);
            options.storage = self.storage_options()?;
        }
        if self.eat_words(&["using", "index", "tablespace"]) {
            options.tablespace = Some(self.name()?);
        }
        Ok(())
    }
}
